//! Measures the duration of turns, and which phase dominates the long ones.

use std::cell::{Cell, RefCell};

use node::{Histogram, Micros};

/// A turn longer than this causes noticeable latency.
const LONG_MICROS: u64 = 2_000;

/// The phases of a turn, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Commands of clients.
    Commands,
    /// Calls, and messages of peers.
    Events,
    /// Timers: anti-entropy, expiry, verification.
    Rounds,
    /// Writing the log, and checkpoints that cannot wait.
    Writing,
    /// Replies and messages.
    Sending,
    /// Checkpoints and compactions in the background.
    Upkeep,
}

impl Phase {
    /// All phases, with their names in metrics.
    pub(crate) const ALL: [(Self, &'static str); 6] = [
        (Self::Commands, "commands"),
        (Self::Events, "events"),
        (Self::Rounds, "rounds"),
        (Self::Writing, "writing"),
        (Self::Sending, "sending"),
        (Self::Upkeep, "upkeep"),
    ];
}

/// Turn durations since the node started.
#[derive(Debug, Default)]
pub(crate) struct Profile {
    /// How many events the node has handled.
    pub(crate) events_count: Cell<u64>,
    turns: RefCell<Histogram>,
    /// Long turns, by the phase that took longest.
    long: RefCell<[u64; Phase::ALL.len()]>,
    /// The current turn: when its last phase ended, and the duration of each phase.
    at: Cell<Micros>,
    phases: Cell<[u64; Phase::ALL.len()]>,
}

impl Profile {
    pub(super) fn begin(&self, now: Micros) {
        self.at.set(now);
        self.phases.set([0; Phase::ALL.len()]);
    }

    /// Charges the time since the last phase ended to this one.
    pub(super) fn end_phase(&self, phase: Phase, now: Micros) {
        let mut phases = self.phases.get();
        phases[phase as usize] += now.0.saturating_sub(self.at.replace(now).0);
        self.phases.set(phases);
    }

    pub(super) fn end(&self) {
        let phases = self.phases.get();
        let all = phases.iter().sum();
        self.turns.borrow_mut().record(all);
        if all > LONG_MICROS {
            let longest = phases.iter().enumerate().max_by_key(|(_, took)| **took);
            longest.into_iter().for_each(|(at, _)| self.long.borrow_mut()[at] += 1);
        }
    }

    /// How long turns took.
    pub(crate) fn turns(&self) -> Histogram {
        self.turns.borrow().clone()
    }

    /// Counts the turns of more than two milliseconds by the phase that took longest.
    pub(crate) fn long(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let long = *self.long.borrow();
        Phase::ALL.into_iter().map(move |(phase, name)| (name, long[phase as usize]))
    }
}
