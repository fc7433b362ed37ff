//! What the driver reports of the node's use of resources, and the limit that it enforces.

use api::CacheSettings;
use causality::{Instant, NodeId};

use super::ClientHub;
use super::command_stats::SlowEntry;
use super::usage::{ExpirySample, ProcessUsage};

impl ClientHub {
    /// Returns `maxmemory` and its policy.
    #[must_use]
    pub const fn cache(&self) -> CacheSettings {
        self.usage.cache.get()
    }

    /// Records the node's key counts, which are added up by keyspace, and its data size.
    pub fn set_usage(&self, key_counts: impl Iterator<Item = (cells::Keyspace, u64)>, bytes: u64) {
        let sums = &self.usage.key_counts;
        sums.iter().for_each(|sum| sum.set(0));
        for (keyspace, count) in key_counts {
            let index = keyspace.0.checked_sub(1);
            if let Some(sum) = index.and_then(|index| sums.get(index as usize)) {
                sum.set(sum.get() + count);
            }
        }
        self.usage.bytes.set(bytes);
        self.usage.peak_bytes.update(|peak| peak.max(bytes));
    }

    /// Records the size of the expired keys that the node still stores.
    pub fn set_expired_size(&self, bytes: u64) {
        self.usage.expired_bytes.set(bytes);
    }

    /// Records how many operations the node has applied, and how many of them others lack.
    pub fn set_offsets(&self, offset: u64, behind_counts: impl Iterator<Item = (NodeId, u64)>) {
        self.usage.offset.set(offset);
        self.usage.behind_counts.replace(behind_counts.collect());
    }

    /// Notes the totals from which `INFO` has its rates. It is due several times a second.
    pub fn sample_traffic(&self, now: Instant) {
        self.traffic.sample(now, self.commands_count.get());
    }

    /// Refreshes the statistics that only `INFO` needs, unless they are recent.
    pub fn measure(
        &self,
        now: Instant,
        process: impl FnOnce() -> Option<ProcessUsage>,
        mut sample: impl FnMut(cells::Keyspace) -> ExpirySample,
    ) {
        if self.usage.measured.get().is_some_and(|then| now.since(then) < FRESH_MS) {
            return;
        }
        let mut expiries = self.usage.expiries.get();
        let keyspaces = api::keyspaces().zip(&self.usage.key_counts);
        for (found, ((keyspace, _), count)) in expiries.iter_mut().zip(keyspaces) {
            *found = if count.get() > 0 { sample(keyspace) } else { ExpirySample::default() };
        }
        self.usage.expiries.set(expiries);
        self.usage.process.set(process());
        self.usage.measured.set(Some(now));
    }

    /// Records how many expired keys the node has removed since its start.
    pub fn set_expired_count(&self, count: u64) {
        self.usage.expired_count.set(count);
    }

    /// Counts the reads that have found their key, and those that have not.
    pub fn count_lookups(&self, hit_count: u64, miss_count: u64) {
        self.usage.hit_count.update(|count| count + hit_count);
        self.usage.miss_count.update(|count| count + miss_count);
    }

    /// Returns the hits and the misses.
    #[must_use]
    pub const fn lookups(&self) -> [u64; 2] {
        [self.usage.hit_count.get(), self.usage.miss_count.get()]
    }

    /// Returns the latest entries of the slow log, the latest first.
    #[must_use]
    pub fn slow_log(&self, count_max: usize) -> Vec<SlowEntry> {
        self.statistics.borrow().slow.iter().take(count_max).cloned().collect()
    }

    /// Counts evicted keys.
    pub fn note_evicted(&self, count: u64) {
        self.usage.evicted_count.set(self.usage.evicted_count.get() + count);
    }
}

/// How long the statistics that only `INFO` needs are cached.
const FRESH_MS: u64 = 500;

#[cfg(test)]
mod tests {
    use api::EvictionPolicy;

    use super::*;

    #[test]
    fn keys_are_evicted_only_if_configured() {
        let hub = ClientHub::default();
        let set = |name, value| hub.set(name, value).expect("the parameter takes the value");
        set("maxmemory", "1mb");
        assert_eq!((hub.cache().bytes_max, hub.cache().policy), (Some(1 << 20), None));
        for (name, policy, is_volatile) in [
            ("allkeys-lru", EvictionPolicy::Lru, false),
            ("allkeys-random", EvictionPolicy::Random, false),
            ("volatile-ttl", EvictionPolicy::Ttl, true),
            ("volatile-lfu", EvictionPolicy::Lfu { log_factor: 10, decay_minutes: 1 }, true),
        ] {
            set("maxmemory-policy", name);
            assert_eq!((hub.cache().policy, hub.cache().is_volatile), (Some(policy), is_volatile));
        }
        set("maxmemory", "0");
        assert_eq!(hub.cache().bytes_max, None);
    }

    /// Sizes are unsigned, and reading one of 64 bits used to panic.
    #[test]
    fn the_largest_memory_limit_can_be_read() {
        let hub = ClientHub::default();
        hub.set("maxmemory", &u64::MAX.to_string()).expect("Redis takes it too");
        assert_eq!(hub.cache().bytes_max, Some(i64::MAX.unsigned_abs()));
    }
}
