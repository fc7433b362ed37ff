//! Real time, for commands that measure a running cluster or wait for it.

use std::time::{Duration, Instant};

#[expect(clippy::disallowed_methods, reason = "commands run in real time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

#[expect(clippy::disallowed_methods, reason = "commands run in real time")]
pub(crate) fn sleep(duration: Duration) {
    std::thread::sleep(duration);
}
