//! Forecasts when the disk will be full, from periodic samples of free space.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use causality::Instant;

use crate::shared::Shared;

/// How often free space is checked, and after how many checks a sample is kept.
const INTERVAL: Duration = Duration::from_secs(1);
const CHECKS_PER_SAMPLE: usize = 10;
/// The samples of one hour.
const SAMPLES_COUNT: usize = 360;
/// The minimum sampling period for a forecast: free space fluctuates with every compaction.
const SPAN_MIN_MS: u64 = 5 * 60 * 1_000;

/// Free space of the last hour.
#[derive(Debug, Default)]
pub(crate) struct FreeSpace {
    samples: RefCell<VecDeque<(Instant, u64)>>,
}

impl FreeSpace {
    fn note(&self, now: Instant, free: u64) {
        let mut samples = self.samples.borrow_mut();
        if samples.len() == SAMPLES_COUNT {
            samples.pop_front();
        }
        samples.push_back((now, free));
    }

    /// Estimates the milliseconds until only `free_min` bytes are free; `None` if free space is not
    /// shrinking or was sampled too briefly.
    pub(crate) fn full_in_ms(&self, free_min: u64) -> Option<u64> {
        let samples = self.samples.borrow();
        let ((start, before), (end, free)) = (samples.front()?, samples.back()?);
        let span = end.since(*start);
        let gone = before.checked_sub(*free).filter(|gone| *gone > 0 && span >= SPAN_MIN_MS)?;
        let left = u128::from(free.saturating_sub(free_min));
        u64::try_from(left * u128::from(span) / u128::from(gone)).ok()
    }
}

/// Samples free space for ever.
pub(crate) async fn watch(shared: Rc<Shared>) {
    loop {
        shared.space.note(shared.platform.now(), shared.usage().disk_free_bytes);
        for _ in 0..CHECKS_PER_SAMPLE {
            shared.limit_history();
            shared.platform.sleep(INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_usage_predicts_when_the_disk_is_full() {
        let space = FreeSpace::default();
        let minute = 60_000;
        space.note(Instant(0), 1_000);
        space.note(Instant(minute), 900);
        assert_eq!(space.full_in_ms(0), None, "too short a time");
        space.note(Instant(10 * minute), 800);
        assert_eq!(space.full_in_ms(600), Some(10 * minute));
        assert_eq!(space.full_in_ms(900), Some(0), "it is over already");
        space.note(Instant(11 * minute), 1_000);
        assert_eq!(space.full_in_ms(600), None);
        (0..1_000).for_each(|at| space.note(Instant(at), 5));
        assert_eq!(space.samples.borrow().len(), SAMPLES_COUNT);
    }
}
