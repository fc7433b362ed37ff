//! The machine's clocks: the one place where they are read.

use std::future::pending;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use causality::{Instant, Millis};
use node::Micros;
use rustix::time::{ClockId, clock_gettime};
use tokio::time::sleep_until;

/// Goes on while the machine sleeps, and never jumps.
#[cfg(target_os = "linux")]
const MONOTONIC: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const MONOTONIC: ClockId = ClockId::Monotonic;

/// What the monotonic clock shows when the machine starts: what has never happened was long ago.
const START: Micros = Micros::from_millis(Instant(1 << 40));

/// Returns what the monotonic clock shows.
pub(crate) fn now() -> Instant {
    Instant(steady().0 / 1_000)
}

/// Returns what the monotonic clock shows, in microseconds.
pub(crate) fn steady() -> Micros {
    let time = clock_gettime(MONOTONIC);
    let since_start =
        time.tv_sec.cast_unsigned() * 1_000_000 + time.tv_nsec.cast_unsigned() / 1_000;
    Micros(START.0 + since_start)
}

/// Returns what the wall clock shows; one set before 1970 shows 1970. It jumps when it is set, so
/// it is only for people, certificates, and the node to compare with those of the others.
pub(crate) fn wall() -> Millis {
    #[expect(clippy::disallowed_methods, reason = "the driver is where time comes from")]
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Millis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Returns what people call a moment that is over.
pub(crate) fn date(moment: Instant) -> Millis {
    wall().minus(now().since(moment))
}

/// Returns how long to wait until `deadline`; nothing when it has passed.
pub(crate) fn until(deadline: Instant) -> Duration {
    Duration::from_millis(deadline.since(now()))
}

/// Waits for a moment; for ever when there is none.
pub(crate) async fn reach(moment: Option<tokio::time::Instant>) {
    match moment {
        Some(moment) => sleep_until(moment).await,
        None => pending().await,
    }
}
