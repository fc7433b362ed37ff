//! Real time: sleeping and polling.

use std::time::{Duration, Instant};

/// The polling interval.
const INTERVAL: Duration = Duration::from_millis(20);

#[expect(clippy::disallowed_methods, reason = "real processes take real time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

#[expect(clippy::disallowed_methods, reason = "real processes take real time")]
pub(crate) fn sleep(span: Duration) {
    std::thread::sleep(span);
}

pub(crate) fn seconds(span: u64) -> Duration {
    Duration::from_secs(span)
}

/// Polls until `probe` returns a value; the timeout error names `what`.
pub(crate) fn until<T>(
    what: &str,
    timeout: Duration,
    mut probe: impl FnMut() -> Option<T>,
) -> anyhow::Result<T> {
    let start = now();
    loop {
        if let Some(found) = probe() {
            return Ok(found);
        }
        anyhow::ensure!(start.elapsed() < timeout, "timed out after {timeout:?}: {what}");
        sleep(INTERVAL);
    }
}
