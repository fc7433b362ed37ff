//! Measures real CPU time and memory.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use peak_alloc::PeakAlloc;

/// Counts allocated bytes.
#[global_allocator]
pub(crate) static MEMORY: PeakAlloc = PeakAlloc;

/// This thread's CPU time, or the time since the first call if the system does not report it.
#[expect(clippy::disallowed_methods, reason = "experiments report their run time")]
pub(crate) fn cpu_time() -> Duration {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok();
    let nanos = text.and_then(|text| text.split(' ').next()?.parse().ok());
    nanos.map_or_else(|| START.elapsed(), Duration::from_nanos)
}
