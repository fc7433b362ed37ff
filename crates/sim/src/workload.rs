//! The kinds of clients. Several run side by side, each in databases of its own.

/// What some clients of a run do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Workload {
    /// Single calls from the mix, whose history is checked.
    Calls,
    /// Applications that were written for one Redis.
    Applications,
    /// Pipelines, keyspace events, caches and blocked clients, on connections that stay open.
    Connections,
    /// Sessions and rate limiters.
    Sessions,
    /// Shops that sell from bounded counters.
    Stock,
    /// Editors of one text.
    Editors,
    /// A bitmap and large collections.
    Large,
    /// JSON documents.
    Documents,
    /// Keys with short TTLs that are renewed, persisted, saved again and edited.
    Renewals,
    /// Counters that are incremented and reset.
    Counters,
    /// Passwords that are granted, revoked and tried.
    Users,
    /// A steady stream of cached values, which fills memory or the link between datacenters.
    Cache,
}

impl Workload {
    /// The clients of a run's second workload are numbered from here, those of its third from twice
    /// this, and so on.
    pub(crate) const CLIENTS_MAX: u32 = 1 << 20;

    /// The mean time between two writes of [`Self::Cache`].
    pub(crate) const CACHE_EVERY_MS: u64 = 80;
    /// The longest TTL of its short-lived keys.
    pub(crate) const CACHE_TTL_MS_MAX: u64 = 3_000;

    /// The database of the keys of which something is promised. `Applications` and `Connections`
    /// share databases 0 to 2, and so never meet. The demands of a lasting fault use 8 and 9.
    pub(crate) const fn database(self) -> u32 {
        match self {
            Self::Applications | Self::Connections | Self::Users => 0,
            Self::Calls => 3,
            Self::Sessions => 4,
            Self::Stock => 5,
            Self::Editors => 6,
            Self::Large => 7,
            Self::Documents => 10,
            Self::Renewals => 11,
            Self::Counters => 12,
            Self::Cache => 13,
        }
    }

    /// The same as a keyspace.
    pub(crate) const fn keyspace(self) -> cells::Keyspace {
        cells::Keyspace(self.database() + 1)
    }
}

/// The database of keys of which nothing is promised, and which any client may flush.
pub(crate) const SCRATCH_DATABASE: u32 = 14;
