//! Two kinds of time, which the compiler keeps apart.
//!
//! [`Instant`] is a reading of the node's monotonic clock: all timeouts use it, so a wall clock
//! that jumps delays nothing and ends nothing early. [`Millis`] is cluster time: when data was
//! written and when it expires. All nodes agree on it, whatever their wall clocks show; see
//! [`cluster_clock`].

pub(crate) mod cluster_clock;
pub(crate) mod notice;
pub(crate) mod pace;

use causality::{Instant, Millis};

use cluster_clock::SavedTime;

/// A driver's clock readings when it opens a node.
#[derive(Clone, Copy, Debug)]
pub struct Clocks {
    /// The monotonic clock.
    pub now: Instant,
    /// The wall clock.
    pub wall: Millis,
    /// The time saved by an earlier process, unless the machine has rebooted since.
    pub kept: Option<SavedTime>,
}

impl Clocks {
    /// The clocks of a driver that has only one.
    #[must_use]
    pub const fn at(time: Millis) -> Self {
        Self { now: Instant(time.0), wall: time, kept: None }
    }

    /// Returns the start time, as estimated before any peer has answered.
    pub(crate) fn started(&self) -> Millis {
        let kept = self.kept.map(|kept| Millis(self.now.0.saturating_add_signed(kept.ahead_ms)));
        kept.unwrap_or(self.wall)
    }
}
