//! Whether large data holds up the node's output, so that its peers must be told that it is busy.
//!
//! A disk that hangs is no excuse: a flush is given only the time that its size explains.

use std::time::Duration;

use node::Micros;

/// How often a node that is busy says so.
pub const BUSY_INTERVAL: Duration = Duration::from_millis(150);

/// The speed of a slow disk: 10 MB a second.
const BYTES_PER_MICRO: u64 = 10;

/// How long a slow disk takes for so many bytes.
#[must_use]
pub const fn writing_time(size: u64) -> Duration {
    Duration::from_micros(size / BYTES_PER_MICRO)
}

/// The delay of the output that is held.
#[derive(Debug, Default)]
pub(super) struct Delay {
    /// Until when its size explains the flush that is under way.
    flush_due: Option<Micros>,
    /// When to tell the peers, if the delay lasts.
    pub(super) report_at: Option<Micros>,
}

impl Delay {
    pub(super) fn begin_flush(&mut self, now: Micros, size: u64) {
        self.flush_due = Some(now + writing_time(size));
    }

    pub(super) const fn end_flush(&mut self) {
        (self.flush_due, self.report_at) = (None, None);
    }

    /// Notes the end of a turn; returns whether a report is due. In a write stall the node takes no
    /// events, because it has much to write to its tables.
    pub(super) fn end_turn(&mut self, now: Micros, is_write_stalled: bool) -> bool {
        if !is_write_stalled && self.flush_due.is_none_or(|due| due <= now) {
            self.report_at = None;
            return false;
        }
        let is_due = self.report_at.take_if(|at| *at <= now).is_some();
        self.report_at.get_or_insert(now + BUSY_INTERVAL);
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How often the peers are told in the five seconds for which a flush hangs.
    fn reports_count(size: u64) -> usize {
        let mut delay = Delay::default();
        delay.begin_flush(Micros(0), size);
        (0..500).filter(|step| delay.end_turn(Micros(step * 10_000), false)).count()
    }

    #[test]
    fn only_its_size_excuses_a_slow_flush() {
        assert_eq!([4_000, 1_000_000, 20_000_000].map(reports_count), [0, 0, 13]);
    }
}
