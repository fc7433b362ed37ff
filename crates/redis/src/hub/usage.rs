//! Memory, CPU and keyspace statistics, and the eviction policy.
//!
//! Nothing is evicted unless `maxmemory` and `maxmemory-policy` ask for it, as in Redis.

use std::cell::Cell;

use api::CacheSettings;
use causality::Instant;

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
    pub(crate) evicted_count: Cell<u64>,
    /// The expired keys since the start, and what that was at the last `CONFIG RESETSTAT`.
    pub(crate) expired_count: Cell<u64>,
    pub(crate) expired_count_reset: Cell<u64>,
}
