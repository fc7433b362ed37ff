//! Whether the process has stalled: stopped by a signal, or frozen with its machine.
//!
//! Requests of clients that disconnected during the stall are abandoned. Executing them late could
//! undo what the clients have done at another node since.

use std::cell::Cell;

use causality::Instant;
use node::Micros;

use crate::clock;

/// How late a turn begins at most while the process runs, also on a machine with far too much to
/// do. Clients that half-close a connection and wait would be taken for gone otherwise.
const LATE_MS_MAX: u64 = 500;

/// For how long after a standstill what is read may have waited through it.
const DRAINING_MS: u64 = 100;

thread_local! {
    /// When the thread that serves should begin its next turn at the latest.
    static DUE: Cell<Option<Instant>> = const { Cell::new(None) };
    /// The last standstill: since when, and when it was over.
    static LAST: Cell<Option<(Instant, Instant)>> = const { Cell::new(None) };
}

/// Notes that the thread rests, and until when at the latest.
pub(crate) fn rest_until(due: Option<Instant>) {
    let now = clock::now();
    DUE.set(due.map(|due| due.max(now)));
}

/// Notes that the thread goes on.
pub(crate) fn go_on() {
    let now = clock::now();
    if let Some(due) = DUE.take().filter(|due| now.since(*due) > LATE_MS_MAX) {
        LAST.set(Some((due, now)));
    }
}

/// Since when what is read now may have waited, if the process has just stood still.
pub(crate) fn since() -> Option<Instant> {
    let now = clock::now();
    let present = DUE.get().filter(|due| now.since(*due) > LATE_MS_MAX);
    let last = LAST.get().filter(|(_, end)| now.since(*end) <= DRAINING_MS);
    present.or(last.map(|(since, _)| since))
}

/// When what is read now may have arrived.
pub(crate) fn arrived() -> Micros {
    since().map_or_else(clock::steady, Micros::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_that_is_late_tells_of_a_standstill() {
        let now = clock::now();
        rest_until(Some(now.plus(50)));
        assert_eq!(since(), None);
        go_on();
        assert_eq!(since(), None);
        rest_until(Some(now.minus(5_000)));
        assert_eq!(since(), None, "what is overdue is done now");
        let long_ago = now.minus(5_000);
        DUE.set(Some(long_ago));
        assert_eq!(since(), Some(long_ago), "the thread has not gone on yet");
        go_on();
        assert_eq!(since(), Some(long_ago), "what is read first has waited too");
        assert!(arrived() <= Micros::from_millis(long_ago));
    }
}
