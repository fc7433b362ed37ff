//! Group commit: how long a flush waits for more writers.
//!
//! Clients answered at the end of a flush will soon write again. A flush that begins at once misses
//! them, and each client waits for two flushes instead of one: writers fall apart into groups that
//! wait for each other. So the next flush waits until as many have come as there were, but only for
//! a part of what a flush takes, so that waiting in vain costs little.

use std::time::Duration;

/// The part of a flush's time that the next one waits, and for how long at most.
const TIMEOUT_PART: u32 = 4;
const TIMEOUT_MAX: Duration = Duration::from_millis(1);

/// What the last flush says about the next one.
#[derive(Clone, Copy, Debug, Default)]
pub struct FlushPace {
    expected_count: usize,
    delay: Duration,
}

impl FlushPace {
    /// Takes note of a flush: how long it took, and how many it served or wait already.
    pub fn ended(&mut self, took: Duration, count: usize) {
        self.expected_count = count;
        self.delay = (took / TIMEOUT_PART).min(TIMEOUT_MAX);
    }

    /// Returns for how long the next flush waits when so many wait for it: not at all when no other
    /// writer is expected.
    #[must_use]
    pub fn delay(&self, waiting_count: usize) -> Duration {
        if waiting_count >= self.expected_count { Duration::ZERO } else { self.delay }
    }
}

#[cfg(test)]
mod tests {
    use super::FlushPace;
    use std::time::Duration;

    const TOOK: Duration = Duration::from_micros(400);

    #[test]
    fn waits_a_quarter_for_as_many_as_there_were() {
        let mut pace = FlushPace::default();
        assert_eq!(pace.delay(1), Duration::ZERO, "nothing is known yet");
        pace.ended(TOOK, 16);
        assert_eq!(pace.delay(15), TOOK / 4);
        assert_eq!(pace.delay(16), Duration::ZERO, "all are here");
        pace.ended(TOOK, 1);
        assert_eq!(pace.delay(1), Duration::ZERO, "whoever is alone has nobody to wait for");
        pace.ended(Duration::from_secs(1), 16);
        assert_eq!(pace.delay(1), Duration::from_millis(1), "a slow disk is no reason");
    }
}
