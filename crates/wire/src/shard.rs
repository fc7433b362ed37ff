//! Messages between two replicas of one shard.

use causality::{Actor, Clock, Counters, Dot, Dots, HybridTime, Millis, Sealed};
use cells::{KeyAddress, Keyspace, OwnedCellAddress};

/// Asks a replica which operations the sender misses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpsRequest {
    /// The sender's applied clock, excluding retired actors.
    pub applied: Clock,
    /// The sender's applied dots of retired actors.
    pub sealed: SealedPart,
    /// The sender has dropped versions that expired up to this time.
    pub horizon: Millis,
    /// Whether the sender keeps causal order, which a snapshot would suspend.
    pub is_ordered: bool,
}

/// A replica's sealed clock (the dots of retired actors), which usually equals its peer's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SealedPart {
    /// Only its hash.
    Hash(u64),
    /// The full sealed clock.
    Whole(Sealed),
}

/// A key to fetch, with the requester's digest of the subtree that contains it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySum {
    /// The keyspace.
    pub keyspace: Keyspace,
    /// The key; not empty.
    pub key: Box<[u8]>,
    /// The depth of that subtree in the hash tree.
    pub depth: u8,
    /// The sum over the live versions of the key and of its neighbours in the tree.
    pub digest: u128,
    /// The hashes of the columns of the elements that a sampled read has read; none stands for all.
    pub read: Vec<u32>,
}

impl KeySum {
    /// Returns the key.
    #[must_use]
    pub const fn address(&self) -> KeyAddress<'_> {
        KeyAddress { keyspace: self.keyspace, key: &self.key }
    }
}

numbered! {
    /// The read repair mode for a stale owner. The numbers are part of the format.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Repair {
        /// No repair.
        No = 0,
        /// The owner answers, then fetches its missing operations from the requester.
        Later = 1,
        /// The owner fetches them before it answers.
        First = 2,
    }
}

/// The answer to [`OpsRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpsResponse {
    /// The names of the operations, which a stream then brings in the order of the log.
    Dots {
        /// The missing dots.
        dots: Clock,
        /// When the first operation on the requested keys was minted, if the keys were looked at.
        oldest: Option<HybridTime>,
        /// The sender has dropped versions that expired up to this time.
        horizon: Millis,
        /// The sender's retired actors, when the receiver's differ.
        sealed: Option<Sealed>,
    },
    /// The log no longer has the missing operations: a snapshot sync is needed.
    SnapshotNeeded,
    /// The log has them, but a snapshot is much smaller.
    SnapshotOffered,
    /// The hashes of the sealed clocks differ: ask again with the full sealed clock.
    SealedNeeded,
}

/// What two replicas compare to know whether they are equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Everything applied, retired actors included.
    pub clock: Clock,
    /// Versions that expired up to this time have been dropped.
    pub horizon: Millis,
    /// The sum over all live versions.
    pub digest: u128,
    /// How many live versions there are.
    pub element_count: u64,
}

/// How a replica compares with another one's [`Summary`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// The clocks, the horizons and the rows are equal.
    Equal,
    /// They are equal, but this replica knows that it has lost rows. Comparing cannot detect a loss
    /// on both sides.
    EqualWithLosses,
    /// The clocks or the horizons differ, so the rows cannot be compared.
    ClocksDiffer {
        /// The answering replica has dropped versions that expired up to this time.
        horizon: Millis,
    },
    /// Clocks and horizons are equal and the rows are not: one of the two has lost some.
    Different,
    /// The replica cannot compare: it is catching up, damaged or absent.
    Unable,
}

/// The current live versions in a range of a replica, without values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionList {
    /// Everything applied when the cells were read, retired actors included.
    pub clock: Clock,
    /// Versions that expired up to this time have been dropped.
    pub horizon: Millis,
    /// Where to continue; `None` when the range is done.
    pub next: Option<OwnedCellAddress>,
    /// The cells, in the order of the store, without values.
    pub cells: Vec<StateCell>,
}

/// A version that a replica has lost: its clock has the dot, but the row is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostVersion {
    /// The cell.
    pub cell: OwnedCellAddress,
    /// The operation that inserted it.
    pub dot: Dot,
}

/// Identifies a snapshot at its source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SnapshotId(pub u64);

codec::coded_struct!(SnapshotId { 0 });

/// One cell of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateCell {
    /// The cell.
    pub cell: OwnedCellAddress,
    /// Its live versions.
    pub versions: Vec<StateVersion>,
    /// Dots that were superseded before their operations arrived.
    pub gone: Dots,
}

/// One live version of a cell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateVersion {
    /// The operation that inserted it.
    pub dot: Dot,
    /// The time of the write.
    pub time: HybridTime,
    /// When it expires.
    pub expiry: Option<Millis>,
    /// The value; `None` if only metadata was requested.
    pub payload: Option<Box<[u8]>>,
}

/// Asks for cells within an inclusive range of key hashes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CellsRequest {
    /// The first key hash.
    pub first: u64,
    /// The last key hash.
    pub last: u64,
    /// Continue after this cell.
    pub after: Option<OwnedCellAddress>,
    /// Whether to include values.
    pub detail: Detail,
    /// Roughly how many bytes the answer may take.
    pub budget: u32,
}

/// How far a snapshot sync from another datacenter is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FarSync {
    /// It is under way.
    Running,
    /// The sender has the snapshot.
    Installed,
    /// It has been given up.
    Abandoned,
}

/// How much of each version is requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// Dots, times and expiries.
    Metadata,
    /// Values too.
    Values,
}

/// Restores a version that the receiver has lost: its clock has the dot, its rows do not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reinstate {
    /// Everything the sender had applied when it read the version live.
    pub clock: Clock,
    /// The cell.
    pub cell: OwnedCellAddress,
    /// The version, with its value.
    pub version: StateVersion,
}

/// The steps by which all replicas of a shard agree what a retired actor has minted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sealing {
    /// Accept no more new dots of the actor, and report which you have.
    Freeze {
        /// The retiring actor.
        actor: Actor,
        /// Higher ballots override lower ones.
        ballot: u64,
    },
    /// The answer to `Freeze`: the replica is frozen, and reports its dots.
    Frozen {
        /// The retiring actor.
        actor: Actor,
        /// The ballot answered.
        ballot: u64,
        /// The actor's dots applied here.
        counters: Counters,
    },
    /// Every replica is frozen; accept exactly these dots.
    Allow {
        /// The retiring actor.
        actor: Actor,
        /// The ballot.
        ballot: u64,
        /// The union of what all replicas have.
        counters: Counters,
    },
    /// The answer: everything allowed has been applied here.
    Complete {
        /// The retiring actor.
        actor: Actor,
        /// The ballot.
        ballot: u64,
    },
    /// Every replica is complete: the actor is sealed.
    Seal {
        /// The retiring actor.
        actor: Actor,
        /// The actor's final set of dots.
        counters: Counters,
    },
}
