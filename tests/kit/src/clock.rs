//! Real time: sleeping and polling.

use std::time::{Duration, Instant};

/// How long a test waits for what takes a moment.
pub const TIMEOUT: Duration = seconds(10);

/// The polling interval.
const INTERVAL: Duration = Duration::from_millis(10);

/// Polls until `probe` gives something; panics with `what` when it has not in time.
#[track_caller]
pub fn until<T>(what: &str, timeout: Duration, probe: impl FnMut() -> Option<T>) -> T {
    let Some(found) = poll(timeout, probe) else { panic!("timed out after {timeout:?}: {what}") };
    found
}

/// Polls until `probe` gives something, or the time is over.
pub fn poll<T>(timeout: Duration, mut probe: impl FnMut() -> Option<T>) -> Option<T> {
    let start = now();
    loop {
        let found = probe();
        if found.is_some() || start.elapsed() >= timeout {
            return found;
        }
        sleep(INTERVAL);
    }
}

/// Reads the monotonic clock.
#[expect(clippy::disallowed_methods, reason = "real processes take real time")]
pub fn now() -> Instant {
    Instant::now()
}

/// Lets time pass.
#[expect(clippy::disallowed_methods, reason = "real processes take real time")]
pub fn sleep(span: Duration) {
    std::thread::sleep(span);
}

/// So many seconds.
pub const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}
