//! What the driver reports of the node's use of resources, and the limit that it enforces.

use api::EvictionPolicy;
use causality::Instant;

use super::ClientHub;
use super::usage::{Eviction, ExpirySample, ProcessUsage};

impl ClientHub {
    /// Returns `maxmemory`, if it is set.
    #[must_use]
    pub fn bytes_max(&self) -> Option<u64> {
        let bytes_max = self.settings.borrow().number("maxmemory");
        Some(u64::try_from(bytes_max).unwrap_or(u64::MAX)).filter(|bytes| *bytes > 0)
    }

    /// Returns the eviction settings; `None` if eviction is off.
    #[must_use]
    pub fn eviction(&self) -> Option<Eviction> {
        let settings = self.settings.borrow();
        let samples = usize::try_from(settings.number("maxmemory-samples")).unwrap_or(usize::MAX);
        let leaving = match settings.get("maxmemory-policy")? {
            "allkeys-random" => EvictionPolicy::Any,
            "allkeys-lru" | "allkeys-lfu" => EvictionPolicy::Oldest(samples.min(SAMPLES_MAX)),
            "noeviction" => return None,
            _ => EvictionPolicy::Ending,
        };
        Some(Eviction { bytes_max: self.bytes_max()?, leaving })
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

    /// Counts an evicted key.
    pub fn note_evicted(&self) {
        self.usage.evicted_count.set(self.usage.evicted_count.get() + 1);
    }
}

/// How long the statistics that only `INFO` needs are cached.
const FRESH_MS: u64 = 500;

/// The cap on `maxmemory-samples`.
const SAMPLES_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_evicted_only_if_configured() {
        let hub = ClientHub::default();
        let set = |name, value| hub.set(name, value).expect("the parameter takes the value");
        assert_eq!(hub.eviction(), None);
        set("maxmemory", "1mb");
        assert_eq!(hub.eviction(), None, "the policy is noeviction");
        for (policy, leaving) in [
            ("allkeys-lru", EvictionPolicy::Oldest(5)),
            ("allkeys-random", EvictionPolicy::Any),
            ("volatile-ttl", EvictionPolicy::Ending),
            ("volatile-lfu", EvictionPolicy::Ending),
        ] {
            set("maxmemory-policy", policy);
            assert_eq!(hub.eviction(), Some(Eviction { bytes_max: 1 << 20, leaving }));
        }
        set("maxmemory", "0");
        assert_eq!(hub.eviction(), None);
    }

    /// Sizes are unsigned, and reading one of 64 bits used to panic.
    #[test]
    fn the_largest_memory_limit_can_be_read() {
        let hub = ClientHub::default();
        hub.set("maxmemory", &u64::MAX.to_string()).expect("Redis takes it too");
        assert_eq!(hub.eviction(), None);
    }
}
