//! Tests every level against every count of live owners, with three owners in each of two
//! datacenters. A call succeeds exactly when its level can be met. An acknowledged write is on as
//! many disks as its level requires, and a refused one on none.

use api::{Call, CallError, CallOrder, Level, Outcome};
use storage::Crash;

use crate::actions::{self, Action, Place};
use crate::check;
use crate::setup::{Delay, Setup};
use crate::trace::Trace;
use crate::world::World;

const PLACE: Place = Place::Register(0);
const WRITE: Action = Action::Write { place: PLACE, number: 7 };

/// The first datacenter has one more node than copies; it owns nothing and gets the calls.
fn setup() -> Setup {
    Setup {
        datacenters: vec![4, 3],
        shards: 1,
        clients: 0,
        fault_every_ms: None,
        near: Delay::between(1, 2),
        far: Delay::between(5, 10),
        ..Setup::default()
    }
}

/// Whether a level can be met with these counts of live owners.
fn can_be_met(level: Level, local: usize, remote: usize) -> bool {
    match level {
        Level::Any => true,
        Level::One => local + remote >= 1,
        Level::Two => local + remote >= 2,
        Level::Three => local + remote >= 3,
        Level::Quorum => local + remote >= 4,
        Level::LocalOne => local >= 1,
        Level::LocalQuorum => local >= 2,
        Level::EachQuorum => local >= 2 && remote >= 2,
        Level::All => local + remote == 6,
    }
}

/// A cluster of which only some owners are up.
struct Demonstration<'a> {
    world: World<'a>,
    asked: usize,
    owners: Vec<usize>,
    is_up: Vec<bool>,
}

impl<'a> Demonstration<'a> {
    fn new(setup: &'a Setup) -> Self {
        let world = World::start(1, setup, Trace::new(None));
        let owners = world.machines[0].node().expect("it is up").owners();
        let owners: Vec<usize> = owners[0].iter().map(|id| world.index(*id)).collect();
        let asked = (0..4).find(|at| !owners.contains(at)).expect("three of four own it");
        let is_up = vec![true; owners.len()];
        let mut this = Self { world, asked, owners, is_up };
        this.run(2_000);
        this
    }

    fn run(&mut self, span_ms: u64) {
        self.world.run_for(span_ms);
        assert_eq!(self.world.violation, None);
    }

    /// Crashes all but `local` owners in the first datacenter and `remote` in the second.
    fn leave(&mut self, local: usize, remote: usize) {
        let mut left = [local, remote];
        for index in 0..self.owners.len() {
            let at = self.owners[index];
            let left = &mut left[usize::from(at >= 4)];
            self.is_up[index] = *left > 0;
            match left.checked_sub(1) {
                Some(less) => *left = less,
                None => self.world.crash(at, Crash::Power),
            }
        }
        self.run(100);
    }

    fn ask(&mut self, at: usize, action: &Action, levels: (Level, Level)) -> Outcome {
        let call = actions::command(action, levels, None);
        self.world
            .look(at, Call { order: CallOrder::Near, ..call })
            .expect("every call is answered")
    }

    /// Counts the live owners that have the write.
    fn copies(&mut self) -> usize {
        let up: Vec<usize> =
            self.owners.iter().zip(&self.is_up).filter(|(_, up)| **up).map(|(at, _)| *at).collect();
        let look = Action::Read { place: PLACE };
        let mut shows = |at| self.ask(at, &look, (Level::One, Level::One)) == shown();
        up.into_iter().filter(|at| shows(*at)).count()
    }

    /// Brings all nodes back, lets them converge, and reads the result.
    fn heal(&mut self) -> Outcome {
        for at in self.owners.clone() {
            self.world.boot(at);
        }
        for _ in 0..200 {
            self.run(500);
            if check::unsettled_reason(&self.world).is_none() {
                return self.ask(
                    self.asked,
                    &Action::Read { place: PLACE },
                    (Level::All, Level::All),
                );
            }
        }
        panic!("not converged after 100 seconds: {:?}", check::unsettled_reason(&self.world));
    }
}

fn shown() -> Outcome {
    Outcome::Value(b"7".into())
}

fn is_refused(outcome: &Outcome) -> bool {
    let Outcome::Failed(error) = outcome else { return false };
    match error {
        CallError::NotEnoughReplicas { .. } | CallError::NoOwner => true,
        // A forwarded call returns its error as text.
        CallError::Elsewhere(text) => text.starts_with("level "),
        _ => false,
    }
}

fn every_state(check: impl Fn(Level, usize, usize)) {
    for level in Level::all() {
        for local in 0..=3 {
            for remote in 0..=3 {
                check(level, local, remote);
            }
        }
    }
}

#[test]
#[ignore = "runs in CI"]
fn writes_succeed_exactly_when_their_level_can_be_met() {
    every_state(|level, local, remote| {
        let (setup, what) = (setup(), format!("{level}, {local} and {remote} owners up"));
        let mut demonstration = Demonstration::new(&setup);
        demonstration.leave(local, remote);
        let asked = demonstration.asked;
        let outcome = demonstration.ask(asked, &WRITE, (Level::One, level));
        if can_be_met(level, local, remote) {
            assert_eq!(outcome, Outcome::Done, "{what}");
            let needed = if level == Level::Any { 0 } else { setup.copies(level) as usize };
            assert!(demonstration.copies() >= needed, "{what}");
            assert_eq!(demonstration.heal(), shown(), "{what}");
        } else {
            assert!(is_refused(&outcome), "{what}: {outcome:?}");
            assert_eq!(demonstration.heal(), Outcome::Nothing, "{what}");
        }
    });
}

#[test]
#[ignore = "runs in CI"]
fn reads_are_answered_exactly_when_their_level_can_be_met() {
    every_state(|level, local, remote| {
        // `any` is for writes alone.
        if level == Level::Any {
            return;
        }
        let (setup, what) = (setup(), format!("{level}, {local} and {remote} owners up"));
        let mut demonstration = Demonstration::new(&setup);
        let asked = demonstration.asked;
        let written = demonstration.ask(asked, &WRITE, (Level::One, Level::All));
        assert_eq!(written, Outcome::Done, "{what}");
        demonstration.leave(local, remote);
        let look = Action::Read { place: PLACE };
        let outcome = demonstration.ask(asked, &look, (level, Level::One));
        if can_be_met(level, local, remote) {
            assert_eq!(outcome, shown(), "{what}");
        } else {
            assert!(is_refused(&outcome), "{what}: {outcome:?}");
        }
    });
}
