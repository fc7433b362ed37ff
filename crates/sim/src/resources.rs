//! What is finite in a run: bandwidth, queues, disks, processors and memory.

/// The resources of a cluster. All machines are alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resources {
    /// The bandwidth from one datacenter to another, which all their links share.
    pub wan_bytes_per_ms: Option<u64>,
    /// The bandwidth from a machine to the others of its datacenter.
    pub lan_bytes_per_ms: Option<u64>,
    /// A link that has this many bytes waiting for bandwidth drops further messages.
    pub send_queue_size: u64,
    /// How fast a disk writes. Flushes and reads wait for what was written before them.
    pub disk_bytes_per_ms: Option<u64>,
    /// The processor time of one event. Counted work, such as commands, costs in proportion.
    pub event_micros: u64,
    /// `maxmemory` and its policy.
    pub memory: Option<MemoryLimit>,
}

/// A value of `maxmemory`, with its policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryLimit {
    /// The limit, in bytes.
    pub bytes: u64,
    /// The policy, as Redis names it.
    pub policy: &'static str,
}

impl Resources {
    /// Nothing is scarce, and nothing but a flush takes time.
    pub const UNLIMITED: Self = Self {
        wan_bytes_per_ms: None,
        lan_bytes_per_ms: None,
        send_queue_size: u64::MAX,
        disk_bytes_per_ms: None,
        event_micros: 0,
        memory: None,
    };

    /// How many units of a host's counted work cost as much as an event.
    const WORK_PER_EVENT: u64 = 500;

    /// The processor time of some events and counted work.
    pub(crate) const fn micros_for(&self, events_count: u64, work: u64) -> u64 {
        self.event_micros * (events_count * Self::WORK_PER_EVENT + work) / Self::WORK_PER_EVENT
    }
}

impl MemoryLimit {
    /// Every policy that evicts.
    pub(crate) const POLICIES: [&str; 7] = [
        "allkeys-lru",
        "allkeys-lfu",
        "allkeys-random",
        "volatile-lru",
        "volatile-lfu",
        "volatile-random",
        "volatile-ttl",
    ];

    pub(crate) fn evicts_any_key(&self) -> bool {
        self.policy.starts_with("allkeys")
    }

    pub(crate) fn evicts_nothing(&self) -> bool {
        self.policy == "noeviction"
    }
}
