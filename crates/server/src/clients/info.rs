//! The expensive fields of `INFO`, which are measured only on request.

use causality::Millis;
use cells::Keyspace;
use redis::{CpuTime, ExpirySample, Now};
use storage::ScanControl;

use super::Clients;
use crate::clock;

/// How long the keys of one keyspace are sampled.
const SAMPLING_MICROS: u64 = 2_000;
/// The unit of times in `/proc`.
const TICK_MS: u64 = 10;

impl Clients {
    pub(super) fn measure_for_info(&self, now: Now) {
        self.hub.measure(now.instant, cpu_time, |keyspace| self.sample(keyspace, now.time));
    }

    fn sample(&self, keyspace: Keyspace, now: Millis) -> ExpirySample {
        let (mut node, mut sample) = (self.shared.node.borrow_mut(), ExpirySample::default());
        if node.key_count_of(keyspace) == 0 {
            return sample;
        }
        let deadline = clock::steady().0 + SAMPLING_MICROS;
        node.sample_expiries((keyspace, now), &mut |expiry| {
            sample.key_count += 1;
            if let Some(expiry) = expiry {
                sample.expiring_count += 1;
                sample.ttl_sum_ms += u128::from(expiry.minus(now.0).0);
            }
            if clock::steady().0 < deadline { ScanControl::Continue } else { ScanControl::Stop }
        });
        sample
    }
}

/// `None` if there is no `/proc`.
fn cpu_time() -> Option<CpuTime> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The program's name may contain spaces. `utime` is the twelfth field after it.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let mut next = || Some(fields.next()?.parse::<u64>().ok()? * TICK_MS);
    Some(CpuTime { user_ms: next()?, system_ms: next()? })
}
