//! One writer's history, which bounds the values that a node may return.
//!
//! Each key has a single writer, which makes it easy to check: strings hold increasing numbers, set
//! members are never removed, and deleted keys are never written again. Only counters are shared:
//! each must lie between its acknowledged and its attempted increments.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The longest time that a node works on a write: its request timeout, and the grace after that.
const UNDER_WAY_MAX: Duration = Duration::from_millis(2_500);

/// How an attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AttemptResult {
    Acknowledged,
    /// No reply or an error reply: the write may or may not have been applied.
    InDoubt,
    /// The same, and at this time it may still be under way, so that a later write can overtake it.
    UnderWay(Instant),
}

/// What a writer does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Writes the next number to a string.
    Write { key: usize, number: u64 },
    /// Adds a member that was never added before.
    Add { key: usize, member: u64 },
    /// Adds one to a counter.
    Count { key: usize },
    /// Writes a key that will be deleted.
    Create { key: usize },
    /// Deletes the key from `Create`; it is never written again.
    Delete { key: usize },
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Number {
    pub(crate) acknowledged: u64,
    pub(crate) attempted: u64,
}

/// One writer's acknowledged and in-doubt writes.
#[derive(Debug, Default)]
pub(crate) struct Promises {
    pub(crate) writer: usize,
    pub(crate) strings: BTreeMap<usize, Number>,
    pub(crate) members: BTreeMap<usize, BTreeMap<u64, AttemptResult>>,
    pub(crate) counters: BTreeMap<usize, Number>,
    pub(crate) deleted: BTreeSet<usize>,
    /// A key that was written and whose deletion has not been acknowledged.
    created: Option<usize>,
    /// The strings with a write that may be under way, and until when. They are not written.
    resting: BTreeMap<usize, Instant>,
    next: u64,
    pub(crate) acknowledged_count: u64,
    pub(crate) in_doubt_count: u64,
}

const STRINGS_COUNT: usize = 150;
const SETS_COUNT: usize = 4;
pub(crate) const COUNTERS_COUNT: usize = 8;

impl Promises {
    pub(crate) fn new(writer: usize) -> Self {
        Self { writer, ..Self::default() }
    }

    pub(crate) fn decide(&mut self, rng: &mut fastrand::Rng, now: Instant) -> Action {
        self.next += 1;
        match rng.u32(..100) {
            0..50 => {
                self.resting.retain(|_, until| now < *until);
                let key = rng.usize(..STRINGS_COUNT);
                if self.resting.contains_key(&key) {
                    return Action::Count { key: key % COUNTERS_COUNT };
                }
                let held = self.strings.entry(key).or_default();
                held.attempted += 1;
                Action::Write { key, number: held.attempted }
            }
            50..70 => Action::Count { key: rng.usize(..COUNTERS_COUNT) },
            70..85 => Action::Add { key: rng.usize(..SETS_COUNT), member: self.next },
            _ => match self.created {
                Some(key) => Action::Delete { key },
                None => Action::Create { key: usize::try_from(self.next).expect("64 bits") },
            },
        }
    }

    pub(crate) fn ended(&mut self, action: &Action, result: AttemptResult) {
        let is_acknowledged = result == AttemptResult::Acknowledged;
        match result {
            AttemptResult::Acknowledged => self.acknowledged_count += 1,
            AttemptResult::InDoubt | AttemptResult::UnderWay(_) => self.in_doubt_count += 1,
        }
        match action {
            Action::Write { key, number } if is_acknowledged => {
                self.strings.entry(*key).or_default().acknowledged = *number;
            }
            Action::Write { key, .. } => {
                if let AttemptResult::UnderWay(at) = result {
                    self.resting.insert(*key, at + UNDER_WAY_MAX);
                }
            }
            Action::Add { key, member } => {
                self.members.entry(*key).or_default().insert(*member, result);
            }
            Action::Count { key } => {
                let held = self.counters.entry(*key).or_default();
                held.attempted += 1;
                held.acknowledged += u64::from(is_acknowledged);
            }
            // An in-doubt write may be applied after the delete, so such a key is not checked.
            Action::Create { key } => self.created = is_acknowledged.then_some(*key),
            Action::Delete { key } if is_acknowledged => {
                self.deleted.insert(*key);
                self.created = None;
            }
            Action::Delete { .. } => {}
        }
    }

    /// The command for an action.
    pub(crate) fn command(&self, action: &Action) -> Vec<String> {
        let text = |args: &[&str]| args.iter().map(|word| (*word).to_owned()).collect();
        match action {
            Action::Write { key, number } => {
                text(&["SET", &self.string_key(*key), &number.to_string()])
            }
            Action::Add { key, member } => {
                text(&["SADD", &self.set_key(*key), &member.to_string()])
            }
            Action::Count { key } => text(&["INCR", &counter_key(*key)]),
            Action::Create { key } => text(&["SET", &self.brief_key(*key), "brief"]),
            Action::Delete { key } => text(&["DEL", &self.brief_key(*key)]),
        }
    }

    pub(crate) fn string_key(&self, key: usize) -> String {
        format!("w{}:string{key}", self.writer)
    }

    pub(crate) fn set_key(&self, key: usize) -> String {
        format!("w{}:set{key}", self.writer)
    }

    pub(crate) fn brief_key(&self, key: usize) -> String {
        format!("w{}:brief{key}", self.writer)
    }
}

pub(crate) fn counter_key(key: usize) -> String {
    format!("counter{key}")
}
