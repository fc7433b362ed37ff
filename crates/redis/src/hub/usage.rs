//! Memory, CPU and keyspace statistics, and the eviction policy.
//!
//! Nothing is evicted unless `maxmemory` and `maxmemory-policy` ask for it, as in Redis.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use api::CacheSettings;
use causality::{Instant, NodeId};

/// Expiry statistics from a sample of a keyspace.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExpirySample {
    /// The sample size.
    pub key_count: u64,
    /// How many of the sampled keys have an expiry.
    pub expiring_count: u64,
    /// The sum of their remaining TTLs.
    pub ttl_sum_ms: u128,
}

/// The CPU time and the memory of the process.
#[derive(Clone, Copy, Debug)]
pub struct ProcessUsage {
    /// The time in user mode.
    pub user_ms: u64,
    /// The time in kernel mode.
    pub system_ms: u64,
    /// Its resident memory, in bytes.
    pub resident_size: u64,
}

/// Resource usage, as reported by the driver.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    /// The number of keys in each database.
    pub(crate) key_counts: [Cell<u64>; api::KEYSPACE_COUNT as usize],
    pub(crate) expiries: Cell<[ExpirySample; api::KEYSPACE_COUNT as usize]>,
    pub(crate) process: Cell<Option<ProcessUsage>>,
    pub(super) measured: Cell<Option<Instant>>,
    pub(super) cache: Cell<CacheSettings>,
    pub(crate) bytes: Cell<u64>,
    /// The size of expired keys that are still stored, which `bytes` leaves out.
    pub(crate) expired_bytes: Cell<u64>,
    pub(crate) peak_bytes: Cell<u64>,
    pub(crate) hit_count: Cell<u64>,
    pub(crate) miss_count: Cell<u64>,
    pub(crate) evicted_count: Cell<u64>,
    /// The expired keys since the start, and what that was at the last `CONFIG RESETSTAT`.
    pub(crate) expired_count: Cell<u64>,
    pub(crate) expired_count_reset: Cell<u64>,
    /// The operations that the node has applied, which stand for Redis's offset of replication.
    pub(crate) offset: Cell<u64>,
    /// How many of the node's writes each of its neighbours lacks.
    pub(super) behind_counts: RefCell<Vec<(NodeId, u64)>>,
}

impl Usage {
    /// The offset that is shown for another node.
    pub(crate) fn offset_of(&self, node: NodeId) -> u64 {
        let counts = self.behind_counts.borrow();
        let behind_count = counts.iter().find(|(id, _)| *id == node).map_or(0, |(_, count)| *count);
        self.offset.get().saturating_sub(behind_count)
    }
}

/// What the connections of a node have done since `CONFIG RESETSTAT`. The driver counts.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Reads of sockets.
    pub input: Transfers,
    /// Writes to them.
    pub output: Transfers,
    /// Connections beyond `maxclients`.
    pub rejected_count: Cell<u64>,
    /// Connections that were closed for too many unread replies.
    pub cut_off_count: Cell<u64>,
    /// The oldest first.
    samples: RefCell<VecDeque<(Instant, Totals)>>,
}

/// Calls that have moved bytes.
#[derive(Debug, Default)]
pub struct Transfers {
    pub(crate) count: Cell<u64>,
    pub(crate) bytes: Cell<u64>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) commands: u64,
    pub(crate) input_bytes: u64,
    pub(crate) output_bytes: u64,
}

/// Rates are over about this long, as in Redis.
const RATE_MS: u64 = 1_600;

impl Transfers {
    /// Counts one.
    #[inline]
    pub fn note(&self, size: usize) {
        self.count.update(|count| count + 1);
        self.bytes.update(|bytes| bytes + size as u64);
    }
}

impl Traffic {
    pub(super) fn sample(&self, now: Instant, commands: u64) {
        let mut samples = self.samples.borrow_mut();
        while samples.get(1).is_some_and(|(at, _)| now.since(*at) >= RATE_MS) {
            samples.pop_front();
        }
        let input_bytes = self.input.bytes.get();
        samples.push_back((
            now,
            Totals { commands, input_bytes, output_bytes: self.output.bytes.get() },
        ));
    }

    pub(crate) fn per_second(&self, of: fn(&Totals) -> u64) -> u64 {
        let samples = self.samples.borrow();
        let Some(((start, first), (end, last))) = samples.front().zip(samples.back()) else {
            return 0;
        };
        (of(last) - of(first)) * 1_000 / end.since(*start).max(1)
    }

    pub(super) fn reset(&self) {
        let Self { input, output, rejected_count, cut_off_count, samples } = self;
        for count in [
            &input.count,
            &input.bytes,
            &output.count,
            &output.bytes,
            rejected_count,
            cut_off_count,
        ] {
            count.set(0);
        }
        samples.borrow_mut().clear();
    }
}
