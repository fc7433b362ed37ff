//! Counts the work of a node's thread, so that a turn can end by count rather than by a clock.
//!
//! A unit is about ten nanoseconds: one Lua instruction. Whatever loops over a client's input
//! spends here, and stops at a [`Share`] to continue in a later turn. The same input always costs
//! the same.

use std::cell::Cell;

/// The work done since the node started.
#[derive(Debug, Default)]
pub struct Work(Cell<u64>);

/// An amount of work that may be done before others get their turn.
#[derive(Clone, Copy, Debug, Default)]
pub struct Share {
    end: u64,
}

impl Work {
    /// The share of each phase of a turn: about a millisecond.
    pub const PHASE: u64 = 100_000;

    /// The cost of a command, a call or a message, besides its bytes and elements.
    const STEP: u64 = 50;
    /// The cost of scanning one element of a key.
    const ELEMENT: u64 = 20;
    /// How many bytes are copied for one unit.
    const BYTES: u64 = 32;

    /// Counts units of work.
    #[inline]
    pub fn spend(&self, units: u64) {
        self.0.set(self.0.get().saturating_add(units));
    }

    /// Counts a command, a call or a message that has moved `size` bytes and touched `elements`.
    #[inline]
    pub fn spend_step(&self, size: usize, elements: u64) {
        self.spend(Self::STEP + size as u64 / Self::BYTES + elements * Self::ELEMENT);
    }

    /// The units counted so far.
    #[must_use]
    pub fn spent(&self) -> u64 {
        self.0.get()
    }

    /// Begins a share of so many units.
    #[must_use]
    pub fn share(&self, units: u64) -> Share {
        Share { end: self.spent().saturating_add(units) }
    }

    /// Whether a share is used up.
    #[must_use]
    #[inline]
    pub fn has_used(&self, share: Share) -> bool {
        self.spent() >= share.end
    }

    /// Counts the rest of a share as done.
    pub fn use_up(&self, share: Share) {
        self.0.set(self.spent().max(share.end));
    }
}
