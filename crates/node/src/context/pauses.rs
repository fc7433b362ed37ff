//! Pauses: the one place where a node finds that it has not run for a while, and what that excuses.
//!
//! | what has happened | what follows |
//! |---|---|
//! | no event for [`DOUBT_MS`] | the rest of that time is not its primaries' silence |
//! | no event for [`LEAP_MS`] | its clock may have jumped: it doubts the time until peers agree |
//! | it, or a node nearby, is *busy* | calls and tenures last up to [`PATIENCE_MS`] longer |
//!
//! Only the driver can tell work from a hang, so it says when a node is busy. Nothing here extends
//! a lease.

use causality::Instant;

use super::{Context, PATIENCE_MS};
use crate::timing::DOUBT_MS;

/// A longer pause is taken for a suspended machine, or a jump of its monotonic clock.
const LEAP_MS: u64 = 30_000;

/// When this node last ran, and when nodes of its datacenter were busy.
#[derive(Debug)]
pub(crate) struct Pauses {
    awake_at: Instant,
    busy_since: Instant,
    busy_until: Instant,
}

/// A time without any event, although timers were due.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pause {
    /// A part of each pause does count as its primaries' silence, so that a node which pauses again
    /// and again still votes in the end.
    pub(crate) excused_ms: u64,
    pub(crate) is_leap: bool,
}

impl Pauses {
    pub(crate) const fn new(now: Instant) -> Self {
        Self { awake_at: now, busy_since: Instant(0), busy_until: Instant(0) }
    }

    /// Notes an event, and returns the pause that it ends.
    #[inline]
    pub(crate) fn wake(&mut self, now: Instant) -> Option<Pause> {
        let idle_ms = now.since(std::mem::replace(&mut self.awake_at, now));
        Some(Pause { excused_ms: idle_ms.checked_sub(DOUBT_MS)?, is_leap: idle_ms > LEAP_MS })
    }

    pub(crate) fn is_busy(&self, now: Instant) -> bool {
        now < self.busy_until
    }

    /// Whether nodes have been busy without a break from some time until now.
    pub(crate) fn is_busy_since(&self, since: Instant, now: Instant) -> bool {
        self.busy_since <= since && self.is_busy(now)
    }

    /// Whether messages may be late or unread.
    pub(crate) fn is_delayed(&self, now: Instant) -> bool {
        self.is_busy(now) || now.since(self.awake_at) >= DOUBT_MS
    }
}

impl Context {
    /// Notes that large data or a long command has delayed messages in this datacenter.
    pub(crate) fn note_busy(&mut self, since: Instant) {
        marks::hit!(busy_period_noted);
        if self.pauses.busy_until <= since {
            self.pauses.busy_since = since;
        }
        // What has queued up meanwhile is handled first, and grows with the delay.
        let backlog_ms = self.now.since(self.pauses.busy_since).min(PATIENCE_MS) / 4;
        self.pauses.busy_until = self.deadline().plus(backlog_ms);
    }

    /// Returns when a wait with this deadline ends: later, while a node is busy.
    pub(crate) fn due(&self, deadline: Instant) -> Instant {
        deadline.max(self.pauses.busy_until.min(deadline.plus(PATIENCE_MS)))
    }

    /// Returns what is left of a peer's timeout after the time in the queue; `None` if nothing.
    pub(crate) fn time_left(&mut self, timeout_ms: u64) -> Option<u64> {
        // The peer has been told that this node is busy, and still waits.
        let is_excused = self.pauses.is_busy(self.now) && self.waited_ms < PATIENCE_MS;
        if is_excused {
            return Some(timeout_ms);
        }
        let left = timeout_ms.checked_sub(self.waited_ms).filter(|left| *left > 0);
        if left.is_none() {
            marks::hit!(request_expired_in_queue);
            self.counts.late_count += 1;
        }
        left
    }
}
