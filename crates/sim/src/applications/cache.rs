//! A steady stream of cached values. It fills memory, or the cable between two datacenters.
//!
//! Nothing is promised of the values. The names of the keys tell which have a TTL, so that every
//! eviction can be judged.

use fastrand::Rng;

use crate::setup::Setup;
use crate::workload::Workload;

/// How many keys there are where memory is no limit.
const KEYS_COUNT: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CacheJob {
    key: usize,
    ttl_ms: Option<u64>,
    value_size: usize,
}

impl CacheJob {
    pub(super) fn draw(rng: &mut Rng, number: usize, setup: &Setup) -> Self {
        let key = if setup.resources.memory.is_some() { number } else { number % KEYS_COUNT };
        let ttl_ms = match rng.u8(..16) {
            0 => None,
            1 | 2 => Some(3_600_000),
            _ => Some(rng.u64(300..Workload::CACHE_TTL_MS_MAX)),
        };
        Self { key, ttl_ms, value_size: setup.cached_value_size }
    }

    pub(super) fn command(self) -> String {
        let value = "v".repeat(self.value_size);
        match self.ttl_ms {
            Some(ttl_ms) => format!("SET cached{} {value} PX {ttl_ms}", self.key),
            None => format!("SET kept{} {value}", self.key),
        }
    }
}

/// Whether a key of the cache has a TTL.
pub(super) fn has_ttl(key: &str) -> bool {
    key.starts_with("cached")
}
