//! A machine's monotonic and wall clocks. Both drift; the wall clock also has a skew and may jump.

use causality::{Instant, Millis};

/// The monotonic reading at boot.
const BASE: u64 = 1 << 40;

#[derive(Clone, Debug)]
pub(crate) struct Clock {
    start: Millis,
    /// When the machine was started.
    booted: Millis,
    ahead_ms: i64,
    drift_ppm: i64,
    moved_ms: i64,
}

impl Clock {
    pub(crate) const fn new(start: Millis, ahead_ms: i64, drift_ppm: i64) -> Self {
        Self { start, booted: start, ahead_ms, drift_ppm, moved_ms: 0 }
    }

    /// The wall clock at a true time.
    pub(crate) fn wall(&self, now: Millis) -> Millis {
        let ahead_ms = self.ahead_ms + self.moved_ms + self.gained_ms(self.start, now);
        Millis(now.0.saturating_add_signed(ahead_ms))
    }

    /// The monotonic clock at a true time.
    pub(crate) fn monotonic(&self, now: Millis) -> Instant {
        let passed_ms = now.0 - self.booted.0;
        Instant((BASE + passed_ms).saturating_add_signed(self.gained_ms(self.booted, now)))
    }

    /// The earliest true time from `now` on at which the monotonic clock reaches `shown`.
    pub(crate) fn moment_of(&self, shown: Instant, now: Millis) -> Millis {
        let mut moment = now;
        loop {
            let missing = shown.since(self.monotonic(moment));
            if missing == 0 {
                break;
            }
            moment = moment.plus(missing);
        }
        // A fast clock reaches `shown` earlier, so step back.
        while moment > now && self.monotonic(moment.minus(1)) >= shown {
            moment = moment.minus(1);
        }
        moment
    }

    /// Offsets the wall clock, replacing any earlier jump.
    pub(crate) const fn jump(&mut self, by_ms: i64) {
        self.moved_ms = by_ms;
    }

    /// Whether a jump is in effect.
    pub(crate) const fn is_set_wrong(&self) -> bool {
        self.moved_ms != 0
    }

    pub(crate) const fn booted(&self) -> Millis {
        self.booted
    }

    /// Resets the monotonic clock, as a reboot does.
    pub(crate) const fn boot(&mut self, now: Millis) {
        self.booted = now;
    }

    fn gained_ms(&self, since: Millis, now: Millis) -> i64 {
        let passed_ms = i64::try_from(now.0 - since.0).unwrap_or(i64::MAX);
        passed_ms.saturating_mul(self.drift_ppm) / 1_000_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reading_maps_to_its_earliest_time() {
        let start = Millis(1_000_000);
        for drift in [0, 300, -300, 10_000] {
            let clock = Clock::new(start, 50, drift);
            for wait in [0, 1, 7, 1_000, 123_456] {
                let shown = clock.monotonic(start).plus(wait);
                let moment = clock.moment_of(shown, start);
                assert!(clock.monotonic(moment) >= shown, "{drift} {wait}");
                assert!(moment == start || clock.monotonic(moment.minus(1)) < shown);
            }
        }
    }
}
