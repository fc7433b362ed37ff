//! The machine's clocks: the one place where they are read.

use std::future::pending;
use std::time::{SystemTime, UNIX_EPOCH};

use causality::{Instant, Millis};
use node::Micros;
use rustix::time::{ClockId, clock_gettime};
use tokio::time::sleep_until;

/// Advances during suspend, and never jumps.
#[cfg(target_os = "linux")]
const MONOTONIC: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const MONOTONIC: ClockId = ClockId::Monotonic;

/// The monotonic time at boot. It is large, so that a zero timestamp is far in the past.
const START: Micros = Micros::from_millis(Instant(1 << 40));

/// Returns the monotonic time in milliseconds.
pub(crate) fn now() -> Instant {
    steady().instant()
}

/// Returns the monotonic time in microseconds.
pub(crate) fn steady() -> Micros {
    let time = clock_gettime(MONOTONIC);
    let since_start =
        time.tv_sec.cast_unsigned() * 1_000_000 + time.tv_nsec.cast_unsigned() / 1_000;
    Micros(START.0 + since_start)
}

/// Returns the processor time that the calling thread has used. It takes a system call.
pub(crate) fn thread_time() -> Millis {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Millis(time.tv_sec.cast_unsigned() * 1_000 + time.tv_nsec.cast_unsigned() / 1_000_000)
}

/// Returns the wall time, or 0 before 1970. It can jump, so it is used only for display, for
/// certificates, and for comparing clocks between nodes.
pub(crate) fn wall() -> Millis {
    #[expect(clippy::disallowed_methods, reason = "the driver is where time comes from")]
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Millis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Sleeps until `moment`; for ever if it is `None`.
pub(crate) async fn reach(moment: Option<tokio::time::Instant>) {
    match moment {
        Some(moment) => sleep_until(moment).await,
        None => pending().await,
    }
}
