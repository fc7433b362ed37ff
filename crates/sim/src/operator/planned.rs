//! A member joins, the cluster is sharded, the member leaves and the cluster is united, while
//! nothing fails: no call fails, and none waits for long.

use api::{Level, Outcome};
use causality::{Millis, NodeId};
use fastrand::Rng;
use node::{MemberChange, RequestId};
use placement::MemberState;

use crate::actions::{self, Action, Place};
use crate::mutation::Mutation;
use crate::setup::{Delay, Setup};
use crate::trace::Trace;
use crate::world::World;

const GUEST: NodeId = NodeId(4);

/// Time for some round trips of up to 60 ms and an election; far below the request timeout.
const WAIT_MS_MAX: u64 = 900;

/// Three founders, with clients that each have one call under way.
struct Load<'a> {
    world: World<'a>,
    rng: Rng,
    open: [Option<Asked>; 12],
}

struct Asked {
    request: RequestId,
    since: Millis,
    is_script: bool,
    what: String,
}

impl Load<'_> {
    fn run_for(&mut self, span_ms: u64) -> Result<(), String> {
        for _ in 0..span_ms / 5 {
            for client in 0..self.open.len() {
                let asked = self.open[client].take().unwrap_or_else(|| self.ask(client % 3));
                let (what, took_ms) = (&asked.what, self.world.now.0 - asked.since.0);
                let read = |reply| if asked.is_script { actions::outcome_of(reply) } else { reply };
                match self.world.checked.remove(&asked.request).map(read) {
                    Some(Outcome::Failed(error)) => {
                        return Err(format!("{what} failed after {took_ms} ms: {error:?}"));
                    }
                    Some(_) if took_ms > WAIT_MS_MAX => {
                        return Err(format!("{what} took {took_ms} ms"));
                    }
                    Some(_) => {}
                    None => self.open[client] = Some(asked),
                }
            }
            self.world.run_for(5);
            self.world.verdict().map_err(|violation| violation.to_string())?;
        }
        Ok(())
    }

    /// Runs until the guest is in a state, and for as long after that as a call can wait.
    fn run_until(&mut self, state: MemberState) -> Result<(), String> {
        for _ in 0..600 {
            self.run_for(100).map_err(|error| format!("before {state}: {error}"))?;
            let members = self.world.machines[0].node().unwrap().members();
            if members.iter().any(|one| one.id == GUEST && one.state == state) {
                return self.run_for(3_000).map_err(|error| format!("when {state}: {error}"));
            }
        }
        Err(format!("never {state}"))
    }

    /// Shards the cluster or unites it, and runs for as long after that as a call can wait.
    fn reshard(&mut self) -> Result<(), String> {
        let revision = |load: &Self| load.world.machines[0].node().unwrap().settings().revision;
        let end = revision(self) + 2;
        self.world.reshard(0);
        for _ in 0..600 {
            self.run_for(100).map_err(|error| format!("before revision {end}: {error}"))?;
            if revision(self) == end {
                return self.run_for(3_000).map_err(|error| format!("at revision {end}: {error}"));
            }
        }
        Err(format!("never revision {end}"))
    }

    /// Reads a counter, increments it, or increments it in a script.
    fn ask(&mut self, at: usize) -> Asked {
        let (place, kind) = (Place::Counter(self.rng.u8(..16)), self.rng.u8(..3));
        let action = if kind == 0 { Action::Read { place } } else { Action::Add { place, by: 1 } };
        let mut call = actions::command(&action, (Level::LocalOne, Level::LocalQuorum), None);
        let is_script = kind == 2;
        if is_script {
            // As a surface does, it decides by the view in which the command arrives.
            let spans_all = self.world.machines[at].node().unwrap().has_one_primary();
            call = actions::scripted(&call, !spans_all, self.world.setup.shards).unwrap();
        }
        let what = format!("`{action}`{} at n{}", if is_script { " in Lua" } else { "" }, at + 1);
        Asked { request: self.world.begin_look(at, call), since: self.world.now, is_script, what }
    }
}

fn setup(seed: u64, mutation: Option<node::Mutation>) -> Setup {
    // As on a busy machine: links are fast, but now and then one stands still.
    let stalling = Delay { least_ms: 1, usual_ms: 1, most_ms: 150, late_permille: 20 };
    Setup {
        shards: 8,
        faults: vec!["members"],
        near: if seed % 2 == 1 { stalling } else { Delay::between(1, 29) },
        gossip_interval_ms: 100,
        mutation: mutation.map(Mutation::Node),
        ..Setup::default()
    }
}

fn join_and_leave(seed: u64, mutation: Option<node::Mutation>) -> Result<(), String> {
    let setup = setup(seed, mutation);
    let world = World::start(seed, &setup, Trace::new(None));
    let mut load = Load { world, rng: Rng::with_seed(seed), open: Default::default() };
    load.world.run_for(3_000);
    load.run_for(300)?;
    load.world.admit(0, 0, None, seed << 8);
    load.run_until(MemberState::Active)?;
    load.reshard()?;
    load.world.orders.dismissed.insert(GUEST);
    load.world.order(0, &MemberChange::Leave(GUEST)).ok_or("the guest may not leave")?;
    load.run_until(MemberState::Removed)?;
    load.reshard()
}

#[test]
#[ignore = "runs in CI"]
fn no_call_fails_or_stalls_while_a_member_joins_and_leaves() {
    let count = std::env::var("STARLING_SEEDS").map_or(8, |text| text.parse::<u64>().unwrap() / 10);
    for seed in 0..count {
        assert_eq!(join_and_leave(seed, None), Ok(()), "seed {seed}");
    }
}

/// The wrong rules of handovers.
pub(crate) fn mutants() -> [kit::Mutant; 3] {
    use node::Mutation as M;
    let all = [M::PrimaryOfAllAwaited, M::HandoverTakenForFailover, M::LostShardReleasedEarly];
    all.map(|mutation| {
        let name = format!("Node({mutation:?}) in a join and a leave");
        kit::Mutant::new(name, mutation, join_and_leave)
    })
}
