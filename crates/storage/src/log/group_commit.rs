//! Group commit: how long a flush waits for more writers.
//!
//! Clients answered at the end of a flush will soon write again. A flush that begins at once misses
//! them, so writers split into alternating groups and each waits for two flushes. The next flush
//! therefore waits until as many writers are waiting as last time, but only for a fraction of a
//! flush's duration, so that a useless wait costs little.

use std::time::Duration;

/// The delay is this fraction of the last flush's duration, up to a bound.
const TIMEOUT_PART: u32 = 4;
const TIMEOUT_MAX: Duration = Duration::from_millis(1);

/// Derives the next flush's delay from the last flush.
#[derive(Clone, Copy, Debug, Default)]
pub struct GroupCommit {
    expected_count: usize,
    delay: Duration,
}

impl GroupCommit {
    /// Records a flush: its duration, and how many writers it served or are already waiting.
    pub fn ended(&mut self, took: Duration, count: usize) {
        self.expected_count = count;
        self.delay = (took / TIMEOUT_PART).min(TIMEOUT_MAX);
    }

    /// Returns the delay of the next flush; zero if no more writers are expected.
    #[must_use]
    pub fn delay(&self, waiting_count: usize) -> Duration {
        if waiting_count >= self.expected_count { Duration::ZERO } else { self.delay }
    }
}

#[cfg(test)]
mod tests {
    use super::GroupCommit;
    use std::time::Duration;

    const TOOK: Duration = Duration::from_micros(400);

    #[test]
    fn waits_a_quarter_of_the_flush_time_for_the_previous_group_size() {
        let mut pace = GroupCommit::default();
        assert_eq!(pace.delay(1), Duration::ZERO, "no previous flush");
        pace.ended(TOOK, 16);
        assert_eq!(pace.delay(15), TOOK / 4);
        assert_eq!(pace.delay(16), Duration::ZERO, "the group is complete");
        pace.ended(TOOK, 1);
        assert_eq!(pace.delay(1), Duration::ZERO, "a single writer does not wait");
        pace.ended(Duration::from_secs(1), 16);
        assert_eq!(pace.delay(1), Duration::from_millis(1), "the delay is capped");
    }
}
