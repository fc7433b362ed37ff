//! The host's platform on an operating system: Tokio's tasks and timers, and the machine's clocks.

use std::rc::Rc;
use std::time::Duration;

use causality::Millis;
use host::platform::{Platform, Task};
use node::Micros;
use redis::ProcessUsage;
use tokio::task::{spawn_blocking, spawn_local, yield_now};

use crate::clock;
use crate::tls;

/// The unit of times in `/proc`.
const TICK_MS: u64 = 10;
const RELEASE_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct System;

pub(crate) fn platform() -> Rc<dyn Platform> {
    Rc::new(System)
}

impl Platform for System {
    fn steady(&self) -> Micros {
        clock::steady()
    }

    fn wall(&self) -> Millis {
        clock::wall()
    }

    fn processor_clock(&self) -> fn() -> Millis {
        clock::thread_time
    }

    fn sleep_until(&self, moment: Micros) -> Task<'static> {
        Box::pin(tokio::time::sleep(Duration::from_micros(moment.since(clock::steady()))))
    }

    fn yield_now(&self) -> Task<'static> {
        // Tokio's yield ends at any wake-up of its task, perhaps before the sockets are polled, and
        // dozens of long turns could then pass without a heartbeat being read. Nothing else wakes
        // a task of its own.
        let yielded = spawn_local(yield_now());
        Box::pin(async { yielded.await.expect("it does not panic, and is never aborted") })
    }

    fn spawn(&self, task: Task<'static>) {
        spawn_local(task);
    }

    #[expect(clippy::disallowed_methods, reason = "a thread of its own, which may wait")]
    fn offload(&self, pause: Duration, job: Box<dyn FnOnce() + Send>) -> Task<'static, Duration> {
        let done = spawn_blocking(move || {
            if !pause.is_zero() {
                std::thread::sleep(pause);
            }
            let start = std::time::Instant::now();
            job();
            start.elapsed()
        });
        Box::pin(async { done.await.expect("a job does not panic, and is never aborted") })
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        tls::fill_random(bytes);
    }

    fn process(&self) -> (u32, Option<ProcessUsage>) {
        (std::process::id(), process_usage())
    }
}

/// Returns freed memory to the operating system. The allocator does that only in the course of
/// other work, so a quiet node would keep all that a `FLUSHALL` has freed.
pub(crate) async fn release_memory() -> ! {
    loop {
        tokio::time::sleep(RELEASE_INTERVAL).await;
        // On another thread: it visits all pages of its caller, and the node's thread has most.
        _ = spawn_blocking(|| mimalloc::collect(false)).await;
    }
}

/// `None` if there is no `/proc`.
fn process_usage() -> Option<ProcessUsage> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The program's name may contain spaces. `utime` is the twelfth field after it.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let mut next = || Some(fields.next()?.parse::<u64>().ok()? * TICK_MS);
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let resident = status.lines().find_map(|line| line.strip_circumfix("VmRSS:", "kB"));
    let resident_size = resident?.trim().parse::<u64>().ok()? * 1024;
    Some(ProcessUsage { user_ms: next()?, system_ms: next()?, resident_size })
}
