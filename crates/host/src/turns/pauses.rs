//! Why this node's turns or their output are late, and what that excuses.
//!
//! | cause | found by | what follows |
//! |---|---|---|
//! | a long turn that works, a large message | [`Watch`] | the node is *busy* |
//! | a large flush, a write stall | [`Delay`] | the same |
//! | the process was stopped or frozen | [`Stall`] | it drops what clients have given up on |
//!
//! A busy node tells its peers, which put off elections and timeouts. A disk that hangs is no
//! excuse: a write is given only the time that its size explains. A stalled node has been silent,
//! and running its clients' requests late could undo what they have done at another node since.

use std::cell::Cell;
use std::time::Duration;

use causality::Instant;
use node::Micros;

/// The longest wait that writes explain, and so the longest that a hung disk delays a failover.
const EXCUSE_MAX: Duration = Duration::from_secs(5);

/// How often a node that is busy says so.
pub const BUSY_INTERVAL: Duration = Duration::from_millis(150);

/// The speed of a slow disk: 10 MB a second.
const BYTES_PER_MICRO: u64 = 10;

/// How long a slow disk takes for so many bytes.
const fn writing_time(size: u64) -> Duration {
    Duration::from_micros(size / BYTES_PER_MICRO)
}

/// A turn that starts later than this counts as a stall. Mere overload must stay below it, or
/// clients that half-close and wait for replies would be dropped.
const LATE_MS_MAX: u64 = 500;

/// Input read within this time after a stall may have arrived during the stall. Turns do not count:
/// no socket is read during them, and those after a stall have much to catch up on.
const DRAINING_MS: u64 = 100;

/// The same holds until this many turns have ended, however long they take to come: on a busy
/// machine the thread may spend all of that time waiting for a processor. Sockets are polled
/// between turns, and a connection that has yet to be accepted needs several polls.
const DRAINING_TURNS: u8 = 6;

/// An idle node runs those turns at this interval. Its own timers could spread them over seconds.
const DRAINING_INTERVAL: Duration = Duration::from_millis(DRAINING_MS / DRAINING_TURNS as u64);

/// The last stall of the process.
#[derive(Debug, Default)]
pub(crate) struct Stall {
    /// The deadline of the next turn.
    due: Cell<Option<Instant>>,
    /// The start and end of the last stall.
    last: Cell<Option<(Instant, Instant)>>,
    /// What is left of [`DRAINING_TURNS`].
    turns_left: Cell<u8>,
}

impl Stall {
    /// Records that the thread sleeps until `due` at the latest.
    pub(crate) fn sleep_begins(&self, now: Instant, due: Option<Instant>) {
        self.sleep_ended(now);
        self.due.set(due.map(|due| due.max(now)));
    }

    /// Records that the thread has woken, and detects a stall.
    pub(crate) fn sleep_ended(&self, now: Instant) {
        if let Some(due) = self.due.take().filter(|due| now.since(*due) > LATE_MS_MAX) {
            self.record(due, now);
        }
    }

    /// Detects a stall in the middle of a turn, where a busy node spends most of its time.
    pub(crate) fn turn_ended(&self, began: Instant, now: Instant, busy_time: Duration) {
        // Other tasks may run, and read sockets, before the thread goes to sleep.
        self.due.set(Some(now));
        let took_ms = now.since(began);
        if u128::from(took_ms.saturating_sub(LATE_MS_MAX)) > busy_time.as_millis() {
            self.record(began, now);
        } else {
            self.last.set(self.last.get().map(|(since, end)| (since, end.plus(took_ms))));
            self.turns_left.update(|left| left.saturating_sub(1));
        }
    }

    /// Returns the start of the stall, if the process has just stalled.
    pub(crate) fn since(&self, now: Instant) -> Option<Instant> {
        let present = self.due.get().filter(|due| now.since(*due) > LATE_MS_MAX);
        let is_draining = |end| self.turns_left.get() > 0 || now.since(end) <= DRAINING_MS;
        let last = self.last.get().filter(|(_, end)| is_draining(*end));
        present.or(last.map(|(since, _)| since))
    }

    /// When the next turn is due for the sake of the last stall.
    pub(crate) fn next_turn(&self, now: Micros) -> Option<Micros> {
        (self.turns_left.get() > 0).then(|| now + DRAINING_INTERVAL)
    }

    fn record(&self, since: Instant, end: Instant) {
        self.last.set(Some((since, end)));
        self.turns_left.set(DRAINING_TURNS);
    }
}

/// The delay of the output that is held.
#[derive(Debug, Default)]
pub(super) struct Delay {
    /// Until when its size explains the flush that is under way.
    pub(super) flush_due: Option<Micros>,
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

/// What another thread has seen of the node's in one [`BUSY_INTERVAL`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Activity {
    /// A turn has begun.
    pub has_turned: bool,
    /// The thread runs, or waits for a processor.
    pub is_computing: bool,
    /// A large message has made progress.
    pub has_sent_large: bool,
    /// All that the thread has ever handed to the operating system.
    pub written_size: u64,
}

/// Judges a node from outside, since it cannot speak for itself during a turn.
#[derive(Debug, Default)]
pub struct Watch {
    written_size: u64,
    /// How long a slow disk would still take for that. A turn waits for the disk when it ends a
    /// segment of the log, or a table.
    backlog: Duration,
}

impl Watch {
    /// Ends an interval, and returns whether the peers must be told that the node is busy.
    pub fn is_busy(&mut self, activity: Activity) -> bool {
        let Activity { has_turned, is_computing, has_sent_large, written_size } = activity;
        let before = std::mem::replace(&mut self.written_size, written_size);
        let backlog = self.backlog + writing_time(written_size.saturating_sub(before));
        self.backlog = backlog.min(EXCUSE_MAX).saturating_sub(BUSY_INTERVAL);
        has_sent_large || !has_turned && (is_computing || !self.backlog.is_zero())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run_draining_turns(stall: &Stall, now: Instant) {
        (0..DRAINING_TURNS).for_each(|_| stall.turn_ended(now, now, Duration::ZERO));
    }

    #[test]
    fn a_stall_outlasts_a_wait_for_a_processor() {
        let stall = Stall::default();
        stall.turn_ended(Instant(0), Instant(3_000), Duration::ZERO);
        let later = Instant(3_000 + 3 * DRAINING_MS);
        assert_eq!(stall.since(later), Some(Instant(0)), "no socket was polled yet");
        run_draining_turns(&stall, later);
        assert_eq!(stall.since(later), None);
    }

    #[test]
    fn a_turn_that_hangs_is_a_stall_and_one_that_works_is_not() {
        let stall = Stall::default();
        stall.turn_ended(Instant(0), Instant(5_000), Duration::from_secs(5));
        assert_eq!(stall.since(Instant(5_000)), None);
        stall.turn_ended(Instant(5_000), Instant(9_000), Duration::from_secs(1));
        assert_eq!(stall.since(Instant(9_000)), Some(Instant(5_000)));
        stall.turn_ended(Instant(9_000), Instant(9_400), Duration::ZERO);
        run_draining_turns(&stall, Instant(9_400));
        assert_eq!(stall.since(Instant(9_400)), Some(Instant(5_000)), "nothing was read yet");
        assert_eq!(stall.since(Instant(9_401 + DRAINING_MS)), None);
    }

    #[test]
    fn a_stall_between_a_turn_and_its_sleep_is_one_too() {
        let stall = Stall::default();
        stall.turn_ended(Instant(0), Instant(1), Duration::ZERO);
        assert_eq!(stall.since(Instant(3_000)), Some(Instant(1)));
        stall.sleep_begins(Instant(3_000), Some(Instant(3_000)));
        assert_eq!(stall.since(Instant(3_001)), Some(Instant(1)));
    }

    #[test]
    fn a_late_turn_reports_a_stall() {
        let (stall, now) = (Stall::default(), Instant(10_000));
        stall.sleep_begins(now, Some(now.plus(50)));
        assert_eq!(stall.since(now), None);
        stall.sleep_ended(now.plus(50));
        assert_eq!(stall.since(now.plus(50)), None);
        stall.sleep_begins(now, Some(now.minus(5_000)));
        assert_eq!(stall.since(now), None, "what is overdue is done now");
        let late = now.plus(5_000);
        assert_eq!(stall.since(late), Some(now), "the thread has not resumed");
        stall.sleep_ended(late);
        run_draining_turns(&stall, late);
        assert_eq!(stall.since(late), Some(now), "what is read first has waited too");
        assert_eq!(stall.since(late.plus(DRAINING_MS + 1)), None);
    }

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

    /// For how many intervals a turn is excused that hangs after ten in which `size` was written.
    fn excused_count(size: u64) -> usize {
        let mut watch = Watch::default();
        let having_written = |written_size| Activity { written_size, ..Activity::default() };
        (1..=10).for_each(|count| _ = watch.is_busy(having_written(count * size)));
        (0..100).filter(|_| watch.is_busy(having_written(10 * size))).count()
    }

    #[test]
    fn only_a_backlog_of_writes_excuses_a_turn_that_waits() {
        assert_eq!([4_000, 1_000_000, 3_000_000, 1 << 30].map(excused_count), [0, 0, 9, 32]);
    }
}
