//! What travels in causal order: the units of live replication.

use causality::{Dot, NodeId};
use smallvec::SmallVec;

use crate::ids::{RequestId, ShardId};
use crate::link::Batch;
use crate::ops::Ops;

/// What a turn, a transaction or a background step has written. It is applied whole or not at all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unit {
    /// The node that waits for the acknowledgements, if that is not the sender.
    pub origin: Option<NodeId>,
    /// How it has reached the sender.
    pub path: Path,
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
    /// The operations; the messages to all owners share them. A question has none: it is
    /// acknowledged when its causes are applied.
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

numbered! {
    /// What has delivered an operation from a log. The numbers are part of the format.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Path {
        /// It was sent when it was written.
        Live = 0,
        /// It was kept in the log, and replayed.
        Backlog = 1,
        /// A read has found it missing.
        ReadRepair = 2,
        /// A comparison of clocks has found it missing.
        Exchange = 3,
    }
}

impl Unit {
    /// A unit for the receiver alone.
    #[must_use]
    pub const fn direct(parts: Parts) -> Self {
        Self { origin: None, path: Path::Live, parts }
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
