//! What opening a store found, for the owner to act on.
//!
//! Rules for the owner: a store may be an old copy or have lost its tail undetectably, so never
//! mint with the actors of an earlier run. If no checkpoint covers some damage, the affected shards
//! must be quarantined and fetched from peers. If one does, only log entries are lost, which can no
//! longer be served to peers.

/// What recovery found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The directory was empty.
    pub is_new: bool,
    /// The last run ended with `close`, and nothing changed since.
    pub is_clean: bool,
    /// Half written bytes at the end of the log, which were never acknowledged, were cut off.
    pub cut: Option<Cut>,
    /// How many records of a turn or a transaction that did not end were cut off.
    pub unfinished_count: u64,
    /// The log ends before a point that is known to have been durable.
    pub is_tail_lost: bool,
    /// The identity itself was damaged or missing.
    pub is_identity_lost: bool,
    /// Durable bytes that are now corrupt or missing.
    pub damage: Vec<Damage>,
    /// Files in which one of the two checksummed copies was damaged; nothing is lost.
    pub healed: Vec<String>,
}

/// The torn end of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The file that was cut.
    pub file: String,
    /// The offset of the cut.
    pub at: u64,
    /// The number of bytes cut off.
    pub bytes: u64,
    /// How many valid records, never acknowledged as durable, followed the tear.
    pub records: u64,
}

/// One damaged region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// A human-readable location.
    pub what: String,
    /// The shards that may have lost data.
    pub affected: Affected,
    /// A checkpoint has the effects of what was lost; only log entries are gone.
    pub is_covered: bool,
}

/// The shards that damage may affect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Affected {
    /// Unknown: any shard.
    All,
    /// Exactly these shards, possibly none.
    Shards(Vec<u16>),
}
