//! The memory limit, eviction policies, and the use of keys that they go by.

/// Redis's `maxmemory` and the parameters around it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheSettings {
    /// The limit on the size of a node's data.
    pub bytes_max: Option<u64>,
    /// `None` if writes are refused at the limit.
    pub policy: Option<EvictionPolicy>,
    /// Only keys with an expiry are evicted.
    pub is_volatile: bool,
    /// How many keys are examined for each that is evicted.
    pub samples_count: u8,
}

/// Which keys are evicted first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionPolicy {
    /// Any.
    Random,
    /// The least recently used.
    Lru,
    /// The least frequently used.
    Lfu {
        /// `lfu-log-factor`.
        log_factor: u32,
        /// `lfu-decay-time`.
        decay_minutes: u32,
    },
    /// Those that expire next.
    Ttl,
}

/// An operation on what a node remembers of a key's use. It changes no data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UseOperation {
    /// Returns the idle time in milliseconds and the frequency as `Integers`, or `Nothing`.
    Get,
    /// Counts as a use. Returns `Integer` 1 if the key exists, else 0.
    Touch,
    /// Replaces both, and returns the same.
    Set {
        /// The time since the last use.
        idle_ms: u64,
        /// Up to 255; `None` for that of a new key.
        frequency: Option<u16>,
    },
}
codec::coded_enum!(UseOperation { 0 => Get, 1 => Touch, 2 => Set { idle_ms, frequency } });

/// How the calls of a transaction differ from others, as far as the cache goes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Exemptions {
    /// They do not count as uses of their keys.
    pub no_touch: bool,
    /// They may write above the limit.
    pub allow_oom: bool,
}
