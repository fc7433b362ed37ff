//! The lag of the exchange: clocks are compared as of twice the replication delay ago.
//!
//! The delay is an operation's age when it arrives from its coordinator. It includes both transit
//! time and the skew of the minting clock, and the comparison must allow for both.

use causality::{HybridTime, Instant, Millis};
use replica::CUT_GRID_MS;

use super::histogram::Histogram;

/// The smallest lag; with less, a short stall of a machine would look like lost operations.
const LAG_MIN_MS: u64 = 200;

/// The largest lag; replicas remember the times of operations only a little longer than this.
const LAG_MAX_MS: u64 = 2_000;

/// Samples expire after one or two windows of this length.
const WINDOW_MS: u64 = 30_000;

/// The ages of operations on arrival.
#[derive(Debug, Default)]
pub(crate) struct Lag {
    ages: Histogram,
    ages_before: Histogram,
    next_window: Instant,
    lag_ms: u64,
}

impl Lag {
    /// Records the age of an operation that has arrived from its coordinator.
    #[inline]
    pub(crate) fn arrived(&mut self, now: Millis, minted: HybridTime, count: u64) {
        let age_ms = now.0.saturating_sub(minted.millis().0);
        // Older ones were held back while this node was away, and do not measure transit.
        if age_ms <= LAG_MAX_MS {
            self.ages.record_many(age_ms, count);
        }
    }

    /// Adapts the lag to the measured ages.
    pub(crate) fn turn(&mut self, now: Instant) {
        if now >= self.next_window {
            self.next_window = now.plus(WINDOW_MS);
            self.ages_before = std::mem::take(&mut self.ages);
        }
        self.lag_ms = 2 * self.ages.quantile(0.99).max(self.ages_before.quantile(0.99));
    }

    /// Returns how far in the past clocks are compared.
    pub(crate) fn lag_ms(&self) -> u64 {
        self.lag_ms.clamp(LAG_MIN_MS, LAG_MAX_MS)
    }

    /// Returns the time as of which clocks are compared: `now` minus the lag, rounded down.
    pub(crate) fn moment(&self, now: Millis) -> Millis {
        let moment = now.minus(self.lag_ms()).0;
        Millis(moment - moment % CUT_GRID_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_follows_observed_ages_within_its_bounds() {
        let mut lag = Lag::default();
        let start = Instant(1_000_000);
        let arrive = |lag: &mut Lag, now: Instant, age: u64| {
            lag.arrived(Millis(now.0), HybridTime::at(Millis(now.0 - age)), 100);
            lag.turn(now);
            lag.lag_ms()
        };
        assert_eq!(arrive(&mut lag, start, 1), LAG_MIN_MS);
        assert!((500..=560).contains(&arrive(&mut lag, start, 250)));
        assert_eq!(arrive(&mut lag, start, 2_000), LAG_MAX_MS);
        assert_eq!(arrive(&mut lag, start.plus(2 * WINDOW_MS), 60_000), LAG_MAX_MS);
        assert_eq!(arrive(&mut lag, start.plus(4 * WINDOW_MS), 60_000), LAG_MIN_MS);
        assert_eq!(lag.moment(Millis(10_250)), Millis(10_000));
    }
}
