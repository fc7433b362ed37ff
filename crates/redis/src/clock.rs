//! The clock readings with which a command runs.

use causality::{Instant, Millis};

/// The current time on each of the three clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// The monotonic clock, for timeouts.
    pub instant: Instant,
    /// Cluster time, for write timestamps and expiry.
    pub time: Millis,
    /// The wall time shown to clients: cluster time, unless most wall clocks were recently stepped.
    pub date: Millis,
}

impl Now {
    /// Sets all three clocks to the same time.
    #[must_use]
    pub const fn at(time: Millis) -> Self {
        Self { instant: Instant(time.0), time, date: time }
    }
}
