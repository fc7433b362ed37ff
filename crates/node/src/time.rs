//! Two kinds of time, which the compiler keeps apart.
//!
//! [`Instant`] is a reading of the node's monotonic clock: all timeouts use it, so a wall clock
//! that jumps delays nothing and ends nothing early. [`Millis`] is cluster time: when data was
//! written and when it expires. All nodes agree on it, whatever their wall clocks show; see
//! [`cluster_clock`].

pub(crate) mod cluster_clock;
pub(crate) mod notice;

use causality::{Instant, Millis};

use cluster_clock::KeptTime;

/// What a driver's clocks show when it opens a node.
#[derive(Clone, Copy, Debug)]
pub struct Clocks {
    /// The monotonic clock.
    pub now: Instant,
    /// The wall clock.
    pub wall: Millis,
    /// What an earlier process has kept, unless the monotonic clock has begun again since.
    pub kept: Option<KeptTime>,
}

impl Clocks {
    /// The clocks of a driver that has only one.
    #[must_use]
    pub const fn at(time: Millis) -> Self {
        Self { now: Instant(time.0), wall: time, kept: None }
    }

    /// Returns when the node starts, as far as that is known before it has heard from others.
    pub(crate) fn started(&self) -> Millis {
        let kept = self.kept.map(|kept| Millis(self.now.0.saturating_add_signed(kept.ahead_ms)));
        kept.unwrap_or(self.wall)
    }
}
