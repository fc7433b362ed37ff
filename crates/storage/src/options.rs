//! The options of a store.

/// Milliseconds on a clock of the caller's; only differences matter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Millis(pub u64);

/// When written records are made durable, and with that what an acknowledgement promises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushPolicy {
    /// At the end of every turn that wrote something: acknowledged means durable.
    Always,
    /// At the end of a turn, at most once per interval: a power failure costs at most this much, a
    /// killed process nothing.
    Interval(Millis),
    /// Left to the operating system: a power failure costs its write-back delay.
    Os,
}

/// The settings of a store.
#[derive(Clone, Debug)]
pub struct Options {
    /// The cluster that the data belongs to; another cluster's directory is refused.
    pub cluster: u128,
    /// A random id for a new directory, which also seeds its hashes. Ignored for an existing one.
    pub store: u128,
    /// When records become durable.
    pub flush: FlushPolicy,
    /// A log segment ends when it is at least this long.
    pub segment_bytes: u32,
    /// The total memory budget.
    pub memory_bytes: usize,
    /// Below this much free space ordinary writes are refused.
    pub free_bytes_min: u64,
    /// A checkpoint is due when this much log would have to be replayed.
    pub replay_bytes_max: u64,
    /// Above this size the log is too large: see [`crate::Store::is_log_too_large`].
    pub log_bytes_max: u64,
    /// A load of this size gets a table of its own; a smaller one goes through the memtable.
    pub load_bytes_min: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            cluster: 0,
            store: 0,
            flush: FlushPolicy::Always,
            segment_bytes: 32 << 20,
            memory_bytes: 256 << 20,
            free_bytes_min: 256 << 20,
            replay_bytes_max: 256 << 20,
            log_bytes_max: u64::MAX,
            load_bytes_min: 256 << 10,
        }
    }
}
