//! Measures real CPU time and memory.

use std::time::{Duration, Instant};

use peak_alloc::PeakAlloc;

/// Counts allocated bytes.
#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

/// Measures real time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stopwatch(Instant);

impl Stopwatch {
    #[expect(clippy::disallowed_methods, reason = "experiments report their run time")]
    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }

    pub(crate) fn elapsed(self) -> Duration {
        self.0.elapsed()
    }
}

/// This thread's CPU time, or the elapsed time if the system does not report it.
pub(crate) fn cpu_time(since: Stopwatch) -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok();
    let nanos = text.and_then(|text| text.split(' ').next()?.parse().ok());
    nanos.map_or_else(|| since.elapsed(), Duration::from_nanos)
}

/// The bytes in use.
pub(crate) fn memory_in_use() -> u64 {
    MEMORY.current_usage() as u64
}

/// The bytes in use at most since the last call of [`watch_memory`].
pub(crate) fn memory_peak() -> u64 {
    MEMORY.peak_usage() as u64
}

/// Resets the peak.
pub(crate) fn watch_memory() {
    MEMORY.reset_peak_usage();
}
