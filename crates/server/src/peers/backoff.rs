//! Reconnection backoff: exponential, bounded, with jitter.

use std::time::Duration;

const FIRST_MS: u64 = 100;
const LAST_MS: u64 = 1_000;

#[derive(Debug)]
pub(super) struct Backoff {
    rng: fastrand::Rng,
    span_ms: u64,
}

impl Backoff {
    pub(super) fn new(seed: u64) -> Self {
        Self { rng: fastrand::Rng::with_seed(seed), span_ms: FIRST_MS }
    }

    /// Resets the delay after a successful connection.
    pub(super) const fn reset(&mut self) {
        self.span_ms = FIRST_MS;
    }

    /// Returns the next delay, with jitter so that two nodes do not reconnect in step.
    pub(super) fn next(&mut self) -> Duration {
        let wait = self.rng.u64(self.span_ms / 2..=self.span_ms);
        self.span_ms = (self.span_ms * 2).min(LAST_MS);
        Duration::from_millis(wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_a_limit_with_jitter() {
        let mut backoff = Backoff::new(1);
        for span in [100, 200, 400, 800, 1000, 1000] {
            let wait = backoff.next();
            assert!(Duration::from_millis(span / 2) <= wait, "{wait:?}");
            assert!(wait <= Duration::from_millis(span), "{wait:?}");
        }
        backoff.reset();
        assert!(backoff.next() <= Duration::from_millis(100));
        assert_ne!(Backoff::new(1).next(), Backoff::new(2).next());
    }
}
