//! What travels in causal order: the units of live replication, and the pages of a log.

use causality::{Dot, Millis, NodeId};
use smallvec::SmallVec;

use crate::ids::{RequestId, ShardId};
use crate::link::Batch;
use crate::ops::Ops;
use crate::shard::OpsRequest;

/// What a turn, a transaction or a background step has written. It is applied whole or not at all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unit {
    /// The node that waits for the acknowledgements, if that is not the sender.
    pub origin: Option<NodeId>,
    /// The owners to which the receiver passes it on.
    pub targets: Vec<NodeId>,
    /// Consecutive ones with the same request are acknowledged once, under the last one's shard.
    pub parts: Parts,
}

/// The parts of a unit.
pub type Parts = SmallVec<ShardOps, 1>;

/// The dots that must be applied first. Each stands for all that its minter had; nearly always one.
pub type After = SmallVec<ShardDot, 1>;

/// Operations on one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardOps {
    /// The shard.
    pub shard: ShardId,
    /// Identifies the batch.
    pub request: RequestId,
    /// Their causes, which may be earlier parts of the same unit.
    pub after: After,
    /// The operations; the messages to all owners share them. A hint has none: it only names what
    /// the receiver lacks.
    pub ops: Ops,
}

/// Names an operation in the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardDot {
    /// Its shard.
    pub shard: ShardId,
    /// Its dot.
    pub dot: Dot,
}

/// What a node has of one of the shards for which it asks a peer's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardQuery {
    /// The shard.
    pub shard: ShardId,
    /// The node's clock. The budget of a page is the largest among its shards.
    pub query: OpsRequest,
}

/// The first operations of a log that a peer lacks, as they were logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogPage {
    /// Where it ends.
    pub end: PageEnd,
    /// The sender's incarnation. An earlier one may have had another log.
    pub incarnation: u32,
    /// When the sender last took something out of order, if its log may still show that; else 0.
    pub unordered_at: Millis,
    /// Operations that belong in it and are no longer in the log: the first of each actor.
    pub skipped: After,
    /// The operations, by shard.
    pub parts: Parts,
}

numbered! {
    /// Where a page of a log ends. The numbers are part of the format.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum PageEnd {
        /// At the end of the log.
        Log = 0,
        /// Between two units.
        Mark = 1,
        /// Within a unit: it must not be applied without the next page.
        Unit = 2,
        /// At once, because the hashes of retired actors differ: ask again with the full lists.
        SealedNeeded = 3,
    }
}

impl Unit {
    /// A unit for the receiver alone.
    #[must_use]
    pub const fn direct(parts: Parts) -> Self {
        Self { origin: None, targets: Vec::new(), parts }
    }
}

impl From<ShardOps> for Unit {
    fn from(part: ShardOps) -> Self {
        Self::direct(SmallVec::inline([part]))
    }
}

impl ShardOps {
    /// The operations of a batch.
    #[must_use]
    pub const fn new(Batch { shard, request }: Batch, after: After, ops: Ops) -> Self {
        Self { shard, request, after, ops }
    }

    /// What its acknowledgement names.
    #[must_use]
    pub const fn batch(&self) -> Batch {
        Batch { shard: self.shard, request: self.request }
    }

    /// About how many bytes it holds.
    #[must_use]
    pub fn size(&self) -> usize {
        self.ops.size() + size_of_val(&self.after[..])
    }
}
