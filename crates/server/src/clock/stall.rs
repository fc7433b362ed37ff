//! Whether the process has stalled: stopped by a signal, or frozen with its machine.
//!
//! Requests of clients that disconnected during the stall are abandoned. Executing them late could
//! undo what the clients have done at another node since.

use std::cell::Cell;

use causality::Instant;
use node::Micros;

use crate::clock;

/// A turn that starts later than this counts as a stall. Mere overload must stay below it, or
/// clients that half-close and wait for replies would be dropped.
const LATE_MS_MAX: u64 = 500;

/// Input read within this time after a stall may have arrived during the stall.
const DRAINING_MS: u64 = 100;

thread_local! {
    /// The deadline of the next turn.
    static DUE: Cell<Option<Instant>> = const { Cell::new(None) };
    /// The start and end of the last stall.
    static LAST: Cell<Option<(Instant, Instant)>> = const { Cell::new(None) };
}

/// Records that the thread sleeps until `due` at the latest.
pub(crate) fn sleep_begins(due: Option<Instant>) {
    let now = clock::now();
    DUE.set(due.map(|due| due.max(now)));
}

/// Records that the thread has woken, and detects a stall.
pub(crate) fn sleep_ended() {
    let now = clock::now();
    if let Some(due) = DUE.take().filter(|due| now.since(*due) > LATE_MS_MAX) {
        LAST.set(Some((due, now)));
    }
}

/// Returns the start of the stall, if the process has just stalled.
pub(crate) fn since() -> Option<Instant> {
    let now = clock::now();
    let present = DUE.get().filter(|due| now.since(*due) > LATE_MS_MAX);
    let last = LAST.get().filter(|(_, end)| now.since(*end) <= DRAINING_MS);
    present.or(last.map(|(since, _)| since))
}

/// The earliest time at which input that is read now may have arrived.
pub(crate) fn arrived() -> Micros {
    since().map_or_else(clock::steady, Micros::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_turn_reports_a_stall() {
        let now = clock::now();
        sleep_begins(Some(now.plus(50)));
        assert_eq!(since(), None);
        sleep_ended();
        assert_eq!(since(), None);
        sleep_begins(Some(now.minus(5_000)));
        assert_eq!(since(), None, "what is overdue is done now");
        let long_ago = now.minus(5_000);
        DUE.set(Some(long_ago));
        assert_eq!(since(), Some(long_ago), "the thread has not resumed");
        sleep_ended();
        assert_eq!(since(), Some(long_ago), "what is read first has waited too");
        assert!(arrived() <= Micros::from_millis(long_ago));
    }
}
