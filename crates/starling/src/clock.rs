//! Real time, for commands that measure a running cluster or wait for it.

use std::time::{Duration, Instant, SystemTime};

#[expect(clippy::disallowed_methods, reason = "commands run in real time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

#[expect(clippy::disallowed_methods, reason = "commands run in real time")]
pub(crate) fn sleep(duration: Duration) {
    std::thread::sleep(duration);
}

/// The time of day, in milliseconds since 1970.
#[expect(clippy::disallowed_methods, reason = "commands run in real time")]
pub(crate) fn date() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    since.as_millis().try_into().unwrap_or(u64::MAX)
}

/// Runs something beside the command, until that ends.
#[expect(clippy::disallowed_methods, reason = "commands run in real time")]
pub(crate) fn spawn(run: impl FnOnce() + Send + 'static) {
    std::thread::spawn(run);
}
