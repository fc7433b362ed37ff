//! How long turns take, and what long ones were held up by.

use std::cell::{Cell, RefCell};

use node::{Histogram, Micros};

use crate::clock;

/// A turn longer than this causes noticeable latency.
const LONG_MICROS: u64 = 2_000;

/// The parts of a turn, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// Commands of clients.
    Commands,
    /// Calls, and messages of peers.
    Events,
    /// What is done now and then: comparing, expiring, verifying.
    Rounds,
    /// Writing the log, and checkpoints that cannot wait.
    Writing,
    /// Replies and messages.
    Sending,
    /// Checkpoints and merges in the background.
    Upkeep,
}

impl Part {
    /// All of them, with their names in metrics.
    pub(crate) const ALL: [(Self, &'static str); 6] = [
        (Self::Commands, "commands"),
        (Self::Events, "events"),
        (Self::Rounds, "rounds"),
        (Self::Writing, "writing"),
        (Self::Sending, "sending"),
        (Self::Upkeep, "upkeep"),
    ];
}

/// What turns have taken since the node started.
#[derive(Debug, Default)]
pub(crate) struct Profile {
    turns: RefCell<Histogram>,
    /// Long turns, by the part that took longest.
    long: RefCell<[u64; Part::ALL.len()]>,
    /// The present turn: when its last part ended, and what its parts have taken.
    at: Cell<Micros>,
    parts: Cell<[u64; Part::ALL.len()]>,
}

impl Profile {
    pub(super) fn begin(&self) {
        self.at.set(clock::steady());
        self.parts.set([0; Part::ALL.len()]);
    }

    /// What was done since the last part ended was a part of this kind.
    pub(super) fn pass(&self, part: Part) {
        let now = clock::steady();
        let mut parts = self.parts.get();
        parts[part as usize] += now.0.saturating_sub(self.at.replace(now).0);
        self.parts.set(parts);
    }

    pub(super) fn end(&self) {
        let parts = self.parts.get();
        let all = parts.iter().sum();
        self.turns.borrow_mut().record(all);
        if all > LONG_MICROS {
            let longest = parts.iter().enumerate().max_by_key(|(_, took)| **took);
            longest.into_iter().for_each(|(at, _)| self.long.borrow_mut()[at] += 1);
        }
    }

    /// How long turns took.
    pub(crate) fn turns(&self) -> Histogram {
        self.turns.borrow().clone()
    }

    /// Counts the turns of more than two milliseconds by the part that took longest.
    pub(crate) fn long(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let long = *self.long.borrow();
        Part::ALL.into_iter().map(move |(part, name)| (name, long[part as usize]))
    }
}
