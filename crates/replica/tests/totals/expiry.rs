//! Real replicas show what the specification of expiry says, after every step of random histories
//! with cuts that outlast the deadlines. The specification is that of the reference model.

#[expect(dead_code, reason = "the reference model has more checks")]
#[path = "../../../cells/tests/types/resets/commands.rs"]
mod commands;
#[path = "../../../cells/tests/types/resets/history.rs"]
mod history;

use std::collections::BTreeMap;

use causality::{Millis, SKEW_BOUND_MS};
use cells::KeyAddress;
use cells::types::key::ReapLimits;
use cells::types::{Draft, History as Writers, TypeError, key, logins, map, string};
use fastrand::Rng;
use replica::Reader;

use self::commands::{Command, Field, NEVER, Options, STRING, Time, Totals, View};
use self::history::{Act, Deed, Event, Events, History};
use crate::{BUSY_KEY, OWNERS, Side};

const FIELD: &[u8] = b"f";

/// What plays the part of the specification's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    String,
    Hash,
    Field,
}

/// The numbers by field, and the deadline.
type Shown = (BTreeMap<Field, i64>, Time);

struct World {
    subject: Subject,
    options: Options,
    sides: Vec<Side>,
    /// The events that each side has.
    known: Vec<Events>,
    events: Vec<Event>,
    now: Millis,
}

fn finite(deadline: Time) -> Option<Millis> {
    (deadline != NEVER).then_some(Millis(deadline))
}

const fn amount(Totals { plus, minus }: Totals) -> i64 {
    plus.cast_signed() - minus.cast_signed()
}

fn numbers(view: &View) -> Shown {
    let fields = view.fields.iter();
    let number = |it: &commands::Shown| it.value.unwrap_or(0).cast_signed() + amount(it.counted);
    (fields.map(|(field, shown)| (*field, number(shown))).collect(), view.deadline)
}

impl Subject {
    fn run(
        self,
        command: Command,
        cells: &mut Reader<'_>,
        draft: &mut Draft,
    ) -> Result<(), TypeError> {
        let text = |value: u64| value.to_string().into_bytes();
        match (self, command) {
            (Self::Field, Command::Set { value, deadline }) => {
                map::set_until(cells, FIELD, &text(value), finite(deadline), draft)
            }
            (Self::Field, Command::Add { by, .. }) => {
                map::increment(cells, FIELD, amount(by), draft).map(drop)
            }
            (Self::Field, Command::Delete) => map::remove(cells, FIELD, draft).map(drop),
            (Self::Field, Command::Expire { deadline }) => {
                let is_change = deadline != NEVER || map::expiry(cells, FIELD)? != Some(None);
                if is_change { map::expire(cells, FIELD, finite(deadline), draft) } else { Ok(()) }
            }
            (_, Command::Set { value, deadline }) => {
                string::set(cells, &text(value), finite(deadline), draft)
            }
            (Self::String, Command::Add { by, .. }) => {
                string::increment(cells, amount(by), draft).map(drop)
            }
            (_, Command::Add { field, by }) => {
                map::increment(cells, &[field], amount(by), draft).map(drop)
            }
            (_, Command::Put { field, value }) => {
                map::set(cells, &[field], &text(value), draft).map(drop)
            }
            (_, Command::Remove { field }) => map::remove(cells, &[field], draft).map(drop),
            (_, Command::Delete) => {
                key::delete(cells, draft).and_then(|_| logins::log_out(cells, draft))
            }
            (_, Command::Expire { deadline: NEVER }) => key::persist(cells, draft).map(drop),
            (_, Command::Expire { deadline }) => {
                key::expire(cells, Millis(deadline), draft).map(drop)
            }
        }
    }

    fn show(self, cells: &mut Reader<'_>) -> Option<Shown> {
        let number = |text: Vec<u8>| String::from_utf8(text).unwrap().parse().unwrap();
        let only = |text| BTreeMap::from([(STRING, number(text))]);
        let (fields, expiry) = match self {
            Self::String => (only(string::get(cells).unwrap()?), key::expiry(cells).unwrap()),
            Self::Field => {
                (only(map::get(cells, FIELD).unwrap()?), map::expiry(cells, FIELD).unwrap()?)
            }
            Self::Hash => {
                let all = map::fields(cells).unwrap().into_iter();
                (
                    all.map(|it| (it.name[0], number(it.value))).collect(),
                    key::expiry(cells).unwrap(),
                )
            }
        };
        (!fields.is_empty()).then(|| (fields, expiry.map_or(NEVER, |at| at.0)))
    }

    fn random_command(self, rng: &mut Rng, now: Millis, count: u64) -> Command {
        let deadline = if rng.u8(..5) == 0 { NEVER } else { now.0 + rng.u64(1..3_000) };
        let field = if self == Self::Hash { rng.u8(..6) } else { STRING };
        let (plus, minus) = if rng.bool() { (1 << count, 0) } else { (0, 1 << count) };
        match (rng.u8(..12), self) {
            (0, _) => Command::Delete,
            (1..=3, _) => Command::Expire { deadline },
            (4 | 5, Self::Hash) => Command::Remove { field },
            (6..=8, Self::Hash) => Command::Put { field, value: count },
            (4..=6, Self::String | Self::Field) => Command::Set { value: count, deadline },
            _ => Command::Add { field, by: Totals { plus, minus } },
        }
    }
}

impl World {
    fn history(&self, at: usize) -> History {
        let known = self.events.iter().filter(|event| self.known[at] & event.id != 0);
        History::of(&known.copied().collect::<Vec<_>>(), self.options)
    }

    /// Has each side write and report, so that the others know their logs to be complete.
    fn introduce(&mut self) {
        let other = KeyAddress { key: b"other", ..BUSY_KEY };
        for from in 0..self.sides.len() {
            self.sides[from].run(other, self.now, |cells, it| string::set(cells, b"", None, it));
            let replica = &self.sides[from].replica;
            let (node, clock) = (replica.actor().node(), replica.clock().clone());
            for to in (0..self.sides.len()).filter(|to| *to != from) {
                self.pull(from, to);
                let Side { replica, store, .. } = &mut self.sides[to];
                replica.report(node, clock.clone());
                replica.prune_log(store, &OWNERS, &OWNERS).unwrap();
            }
        }
    }

    fn record(&mut self, at: usize, deeds: Vec<Deed>) {
        let actor = self.sides[at].replica.actor();
        for Deed { act, deadline } in deeds {
            let id = 1 << self.events.len();
            let saw = self.known[at];
            self.events.push(Event { id, saw, actor, time: self.now.0, act, deadline });
            self.known[at] |= id;
        }
    }

    fn run(&mut self, at: usize, command: Command) {
        let deeds = self.history(at).deeds(self.now.0, command, 1 << self.events.len());
        self.record(at, deeds);
        let subject = self.subject;
        let run = |cells: &mut Reader<'_>, draft: &mut Draft| subject.run(command, cells, draft);
        if matches!(command, Command::Expire { .. }) {
            self.sides[at].draft(BUSY_KEY, self.now, run);
        } else {
            self.sides[at].run(BUSY_KEY, self.now, run);
        }
    }

    fn pull(&mut self, from: usize, to: usize) {
        let Ok([source, receiver]) = self.sides.get_disjoint_mut([from, to]) else { return };
        receiver.pull(self.now, source);
        receiver.settle_at(self.now);
        self.known[to] |= self.known[from];
    }

    /// Reaps what the index lists, as a node that has no room does: memory comes back without a
    /// message.
    fn reap(&mut self, at: usize) {
        let Side { replica, store, .. } = &mut self.sides[at];
        let (listed, _) =
            replica.find_expired(store, BUSY_KEY.keyspace, (&[], self.now), 9).unwrap();
        for expiration in listed {
            let side = &mut self.sides[at];
            let limits = ReapLimits { until: self.now, born_after: None, may_state: true };
            let draft = side.reap(expiration.cell.borrow(), limits);
            let act = match draft.changes().iter().find_map(|change| change.insert.as_ref()) {
                Some((_, at)) => Deed { act: Act::Setting, deadline: at.map_or(NEVER, |at| at.0) },
                None if draft.is_empty() => continue,
                None => Deed { act: Act::Delete { logins: 0 }, deadline: NEVER },
            };
            self.record(at, vec![act]);
        }
        let is_gone = self.history(at).view(self.now.0).is_none();
        let count = self.sides[at].replica.summary().element_count;
        assert!(!is_gone || count == 1, "only the other key is left");
    }

    fn check(&mut self, context: &str) {
        for at in 0..self.sides.len() {
            let specified = self.history(at).view(self.now.0).as_ref().map(numbers);
            let Side { replica, store, .. } = &mut self.sides[at];
            let shown = self.subject.show(&mut replica.reader(store, BUSY_KEY, self.now).unwrap());
            assert_eq!(shown, specified, "{context}, side {at}: {:#?}", self.events);
        }
    }
}

fn random_run(subject: Subject, seed: u64) {
    let rng = &mut Rng::with_seed(seed);
    let states_creation = subject != Subject::Field && rng.bool();
    let writers = if states_creation { Writers::Remote } else { Writers::Shared };
    let deletes_win = subject == Subject::String && rng.bool();
    let count = rng.u32(2..=3);
    let mut world = World {
        subject,
        options: Options {
            states_creation,
            deletes_win,
            slack: SKEW_BOUND_MS,
            ..Options::default()
        },
        sides: (1..=count).map(|node| Side { writers, deletes_win, ..Side::new(node) }).collect(),
        known: vec![0; count as usize],
        events: Vec::new(),
        now: Millis(1_000_000),
    };
    world.introduce();
    let pulls_percent = [5, 20, 40][rng.usize(..3)];
    for step in 0..40 {
        world.now = world.now.plus(if rng.u8(..4) == 0 { rng.u64(1..2_000) } else { 1 });
        let (at, other) = (rng.usize(..count as usize), rng.usize(..count as usize));
        match rng.u8(..100) {
            chance if chance < pulls_percent => world.pull(other, at),
            90.. => world.reap(at),
            _ => world.run(at, subject.random_command(rng, world.now, step)),
        }
        world.check(&format!("{subject:?}, seed {seed}, step {step}"));
    }
}

#[test]
fn replicas_show_what_the_specification_says() {
    for seed in 0..1_500 {
        [Subject::String, Subject::Hash, Subject::Field]
            .into_iter()
            .for_each(|it| random_run(it, seed));
    }
}

#[test]
fn a_renewal_that_races_a_delete_does_not_stay_until_its_deadline() {
    let now = Millis(1_000);
    let [mut deleter, mut renewer] = [1, 2].map(Side::new);
    deleter.run(BUSY_KEY, now, |cells, draft| {
        Subject::Hash.run(Command::Put { field: 0, value: 1 }, cells, draft)
    });
    renewer.pull(now, &mut deleter);
    deleter.run(BUSY_KEY, now, |cells, draft| Subject::Hash.run(Command::Delete, cells, draft));
    let renewal = Command::Expire { deadline: 86_400_000 };
    renewer.draft(BUSY_KEY, now, |cells, draft| Subject::Hash.run(renewal, cells, draft));
    deleter.pull(now, &mut renewer);
    deleter.reap_all(now.plus(1));
    assert_eq!(deleter.replica.summary().element_count, 0);
}
