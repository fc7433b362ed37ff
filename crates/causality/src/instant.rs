//! Readings of a monotonic clock.

/// A reading of a node's monotonic clock, in milliseconds. All timeouts use it, so wall clock jumps
/// do not affect them. It is not a date and is meaningless on other nodes; use
/// [`Millis`](crate::Millis) for those.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(pub u64);

impl Instant {
    /// Adds a duration, saturating.
    #[must_use]
    pub const fn plus(self, span_ms: u64) -> Self {
        Self(self.0.saturating_add(span_ms))
    }

    /// Subtracts a duration, saturating.
    #[must_use]
    pub const fn minus(self, span_ms: u64) -> Self {
        Self(self.0.saturating_sub(span_ms))
    }

    /// Returns how many milliseconds have passed since an earlier reading.
    #[must_use]
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}
