//! Whether the process has stalled: stopped by a signal, or frozen with its machine.
//!
//! Requests of clients that disconnected during the stall are abandoned. Executing them late could
//! undo what the clients have done at another node since.

use std::cell::Cell;
use std::time::Duration;

use causality::Instant;

/// A turn that starts later than this counts as a stall. Mere overload must stay below it, or
/// clients that half-close and wait for replies would be dropped.
const LATE_MS_MAX: u64 = 500;

/// Input read within this time after a stall may have arrived during the stall. Turns do not count:
/// no socket is read during them, and those after a stall have much to catch up on.
const DRAINING_MS: u64 = 100;

/// The last stall of the process.
#[derive(Debug, Default)]
pub(crate) struct Stall {
    /// The deadline of the next turn.
    due: Cell<Option<Instant>>,
    /// The start and end of the last stall.
    last: Cell<Option<(Instant, Instant)>>,
}

impl Stall {
    /// Records that the thread sleeps until `due` at the latest.
    pub(crate) fn sleep_begins(&self, now: Instant, due: Option<Instant>) {
        self.due.set(due.map(|due| due.max(now)));
    }

    /// Records that the thread has woken, and detects a stall.
    pub(crate) fn sleep_ended(&self, now: Instant) {
        if let Some(due) = self.due.take().filter(|due| now.since(*due) > LATE_MS_MAX) {
            self.last.set(Some((due, now)));
        }
    }

    /// Detects a stall in the middle of a turn, where a busy node spends most of its time.
    pub(crate) fn turn_ended(&self, began: Instant, now: Instant, busy_time: Duration) {
        let took_ms = now.since(began);
        if u128::from(took_ms.saturating_sub(LATE_MS_MAX)) > busy_time.as_millis() {
            self.last.set(Some((began, now)));
        } else {
            self.last.set(self.last.get().map(|(since, end)| (since, end.plus(took_ms))));
        }
    }

    /// Returns the start of the stall, if the process has just stalled.
    pub(crate) fn since(&self, now: Instant) -> Option<Instant> {
        let present = self.due.get().filter(|due| now.since(*due) > LATE_MS_MAX);
        let last = self.last.get().filter(|(_, end)| now.since(*end) <= DRAINING_MS);
        present.or(last.map(|(since, _)| since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_that_hangs_is_a_stall_and_one_that_works_is_not() {
        let stall = Stall::default();
        stall.turn_ended(Instant(0), Instant(5_000), Duration::from_secs(5));
        assert_eq!(stall.since(Instant(5_000)), None);
        stall.turn_ended(Instant(5_000), Instant(9_000), Duration::from_secs(1));
        assert_eq!(stall.since(Instant(9_000)), Some(Instant(5_000)));
        stall.turn_ended(Instant(9_000), Instant(9_400), Duration::ZERO);
        assert_eq!(stall.since(Instant(9_400)), Some(Instant(5_000)), "nothing was read yet");
        assert_eq!(stall.since(Instant(9_401 + DRAINING_MS)), None);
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
        assert_eq!(stall.since(late), Some(now), "what is read first has waited too");
        assert_eq!(stall.since(late.plus(DRAINING_MS + 1)), None);
    }
}
