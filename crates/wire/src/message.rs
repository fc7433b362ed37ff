//! All messages between peers, as one closed enum.
//!
//! Their numbers are those of [`Kind`](crate::Kind). What a message does is decided by its
//! receiver; the values that only replicas understand are in [`crate::shard`].

use api::UserTag;
use causality::{HybridTime, Incarnation, NodeId};
use merkle::{WalkRequest, WalkResponse};

use crate::clients::ClientMessage;
use crate::ids::{Challenge, ClockHash, ClusterId, Proof, RequestId, RootHash, ShardId};
use crate::ops::Ops;
use crate::shard::{
    CellsRequest, Comparison, FarSync, KeySum, LostVersion, OpsRequest, OpsResponse, Reinstate,
    Repair, Sealing, SnapshotId, Summary, VersionList,
};
use crate::stream::{Credit, LogPage, Payload, StreamFrame, StreamId, Subscription};
use crate::unit::{Parts, ShardDot, ShardOps, Unit};
use crate::version::ProtocolRange;

/// A message between two nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Opens a link, and proves that the sender knows the cluster's secret.
    Hello(Hello),
    /// Rejects a request.
    Refused {
        /// The request.
        request: RequestId,
        /// The machine-readable reason.
        reason: Reason,
        /// The human-readable reason, truncated to [`TEXT_SIZE_MAX`] when sent.
        text: String,
    },
    /// An encoded [`ControlMessage`](crate::ControlMessage): membership, liveness and the like.
    Gossip(Box<[u8]>),
    /// A message about the primaries of shards, encoded by the `node` crate.
    Primaries(Box<[u8]>),
    /// One of those that must not wait behind data: a claim, its confirmation, or a vote.
    Heartbeat(Box<[u8]>),
    /// The sender lives, but large data or a long command delays its other messages.
    Busy,
    /// Something for the receiver's clients. It is handled by the driver.
    Clients(ClientMessage),
    /// A client's request, passed on to a node that can coordinate it.
    Forward {
        /// Identifies the request.
        request: RequestId,
        /// Whose it is, so that users can take turns at the receiver.
        user: UserTag,
        /// The request, in an encoding opaque to this crate.
        bytes: Box<[u8]>,
    },
    /// The answer to [`Message::Forward`].
    Forwarded {
        /// The request.
        request: RequestId,
        /// The answer, in an encoding opaque to this crate; empty while the request waits for a
        /// script.
        bytes: Box<[u8]>,
    },
    /// A long [`Message::Forwarded`] has been taken off the link, so there is room for more.
    Taken {
        /// The request that it answered.
        request: RequestId,
    },
    /// Live replication: writes to apply together, after their causes.
    Unit(Unit),
    /// A step of the protocol by which a datacenter commits its primary's writes.
    Proposal {
        /// The step; opaque here.
        step: Box<[u8]>,
        /// Messages with the same one are of no use alone; 0 for one that stands alone.
        series: RequestId,
        /// The writes that it carries.
        parts: Parts,
    },
    /// A follower says how far it has come with those steps; opaque here.
    Held(Box<[u8]>),
    /// The answers to forwarded writes that follow, in case their primary is lost; opaque here.
    Receipts(Box<[u8]>),
    /// A question about writes whose primary was lost, or its answer; opaque here.
    Inquiry(Box<[u8]>),
    /// A part of a unit that is too large for one message; none is applied before all are.
    Piece {
        /// The request of the transaction's first piece.
        transaction: RequestId,
        /// How many pieces it has.
        count: u64,
        /// The part.
        part: ShardOps,
    },
    /// The answer to one request of a [`Message::Unit`].
    Acknowledged {
        /// The shard.
        shard: ShardId,
        /// The batch.
        request: RequestId,
        /// The result.
        outcome: Outcome,
    },
    /// The last of the receiver's operations that the sender has applied without a gap. It stands
    /// in for the acknowledgements of writes that have not arrived live.
    Applied(Vec<ShardDot>),
    /// Asks "are we equal?" for all shared shards at once.
    RootDigest {
        /// The sender's current time.
        now: HybridTime,
        /// The hash of the clocks of all shared shards.
        root: RootHash,
        /// Whether the sender's replicas are in causal order.
        is_ordered: bool,
    },
    /// Per-shard hashes, sent when the root hashes differ, or did in the round before.
    ShardDigests {
        /// The time of that round.
        now: HybridTime,
        /// One hash per shared shard, by shard.
        shards: Vec<ShardHash>,
    },
    /// Asks which operations the sender misses.
    OpsRequest {
        /// The shard.
        shard: ShardId,
        /// Identifies the request.
        request: RequestId,
        /// The sender's clock.
        query: OpsRequest,
    },
    /// The same for the operations on some keys; answered like [`Message::OpsRequest`].
    KeyOpsRequest {
        /// The shard.
        shard: ShardId,
        /// Identifies the request.
        request: RequestId,
        /// The read repair mode for the receiver.
        repair: Repair,
        /// For how many milliseconds the sender waits.
        timeout_ms: u64,
        /// The keys.
        keys: Vec<KeySum>,
        /// The sender's clock.
        query: OpsRequest,
    },
    /// The answer to [`Message::OpsRequest`].
    OpsResponse {
        /// The shard.
        shard: ShardId,
        /// The request that this answers.
        request: RequestId,
        /// The operations that the requester is missing.
        response: OpsResponse,
    },
    /// Opens a stream of the receiver's log.
    Subscribe(Subscription),
    /// A part of a stream.
    Frame(Box<StreamFrame>),
    /// Lets a stream go on.
    Credit(Credit),
    /// The sender is primary of the scopes that begin with these shards, and the receiver's
    /// datacenter has not subscribed to it.
    Invitation(Vec<ShardId>),
    /// Asks the receiver to pin a snapshot of a shard. It may be repeated.
    SnapshotRequest {
        /// The shard.
        shard: ShardId,
        /// Identifies the request.
        request: RequestId,
    },
    /// The answer to [`Message::SnapshotRequest`].
    SnapshotOpened {
        /// The shard.
        shard: ShardId,
        /// The request that this answers.
        request: RequestId,
        /// The snapshot.
        session: SnapshotId,
        /// Its clock and digests, as the replica stores them.
        state: Box<[u8]>,
    },
    /// Asks for a page of a snapshot, after those before it.
    PageRequest {
        /// The shard.
        shard: ShardId,
        /// The snapshot.
        session: SnapshotId,
        /// The page, counted from 0.
        number: u64,
        /// The runs of rows that the sender has, a bit for each.
        omitted: Box<[u8]>,
    },
    /// The answer to [`Message::PageRequest`].
    Page {
        /// The shard.
        shard: ShardId,
        /// The snapshot.
        session: SnapshotId,
        /// The page.
        number: u64,
        /// Whether it is the last.
        is_last: bool,
        /// Its rows, as the replica stores them.
        rows: Box<[u8]>,
    },
    /// Asks what a page of a snapshot has, after those before it.
    HashesRequest {
        /// The shard.
        shard: ShardId,
        /// The snapshot.
        session: SnapshotId,
        /// The page.
        number: u64,
    },
    /// The answer to [`Message::HashesRequest`].
    PageHashes {
        /// The shard.
        shard: ShardId,
        /// The snapshot.
        session: SnapshotId,
        /// The page.
        number: u64,
        /// Its range, and the hashes of its runs of rows.
        hashes: Box<[u8]>,
    },
    /// Tells an owner nearby that the sender copies a shard from another datacenter.
    FarSync {
        /// The shard.
        shard: ShardId,
        /// How far that is.
        state: FarSync,
    },
    /// Tells an owner nearby that a stream brings the sender a backlog from another datacenter.
    FarBacklog {
        /// The stream.
        stream: StreamId,
        /// Whether it brings all shards of its scope: none awaits a snapshot.
        has_all: bool,
    },
    /// Releases a snapshot.
    SnapshotClosed {
        /// The shard.
        shard: ShardId,
        /// The snapshot.
        session: SnapshotId,
        /// Its rows did not add up to its digests.
        is_damaged: bool,
    },
    /// The sender has no snapshot to give, or no longer.
    SnapshotRefused {
        /// The shard.
        shard: ShardId,
        /// The snapshot; `None` in answer to [`Message::SnapshotRequest`].
        session: Option<SnapshotId>,
    },
    /// Asks for the live versions of a range.
    CellsRequest {
        /// The shard.
        shard: ShardId,
        /// Identifies the request.
        request: RequestId,
        /// Which cells.
        query: CellsRequest,
    },
    /// A step of a walk over two hash trees.
    TreeRequest {
        /// The shard.
        shard: ShardId,
        /// Identifies the request.
        request: RequestId,
        /// The request.
        query: WalkRequest,
    },
    /// The answer to [`Message::TreeRequest`].
    TreeResponse {
        /// The shard.
        shard: ShardId,
        /// The request that this answers.
        request: RequestId,
        /// The answer.
        response: WalkResponse,
    },
    /// A summary of the sender's replica, for the receiver to compare with its own.
    Summary {
        /// The shard.
        shard: ShardId,
        /// Identifies the comparison.
        request: RequestId,
        /// The sender's clock and digest.
        summary: Summary,
    },
    /// Restores a version that the receiver has lost.
    Reinstate {
        /// The shard.
        shard: ShardId,
        /// Identifies the request.
        request: RequestId,
        /// The version.
        reinstate: Reinstate,
    },
    /// Hints to store for an unreachable owner. They are later delivered in a message of the same
    /// kind.
    Hints {
        /// Their shard.
        shard: ShardId,
        /// Identifies the batch; answered like a part of a [`Message::Unit`].
        request: RequestId,
        /// The owner they are for.
        target: NodeId,
        /// The operations.
        ops: Ops,
    },
    /// A step of retiring an actor.
    Sealing {
        /// The shard.
        shard: ShardId,
        /// Identifies the step.
        request: RequestId,
        /// The step.
        sealing: Sealing,
    },
    /// Requests status information. It is handled by the driver and changes nothing.
    StatusRequest {
        /// Identifies the request.
        request: RequestId,
        /// The request, in an encoding opaque to this crate.
        bytes: Box<[u8]>,
    },
    /// The answer to [`Message::StatusRequest`].
    StatusResponse {
        /// The request that this answers.
        request: RequestId,
        /// The answer, in an encoding opaque to this crate.
        bytes: Box<[u8]>,
    },
    /// The answer to [`Message::Summary`].
    SummaryResponse {
        /// The shard.
        shard: ShardId,
        /// The comparison.
        request: RequestId,
        /// How the sender's replica compares with the summary.
        comparison: Comparison,
    },
    /// The answer to [`Message::CellsRequest`] for the live replica instead of a snapshot.
    VersionList {
        /// The shard.
        shard: ShardId,
        /// The request that this answers.
        request: RequestId,
        /// The live versions in the requested range.
        list: VersionList,
    },
    /// Asks for versions that the sender has lost; each comes back as [`Message::Reinstate`].
    ReinstateRequest {
        /// The shard.
        shard: ShardId,
        /// Identifies the request.
        request: RequestId,
        /// The versions.
        versions: Vec<LostVersion>,
    },
}

/// The handshake. Each side sends its challenge, then a second hello with the proof for the
/// other's. The layout is the same in all protocol versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The versions that the sender supports.
    pub versions: ProtocolRange,
    /// The cluster it belongs to.
    pub cluster: ClusterId,
    /// The node's id.
    pub node: NodeId,
    /// Which of its incarnations this is.
    pub incarnation: Incarnation,
    /// The challenge for the receiver to answer.
    pub challenge: Challenge,
    /// The answer to the receiver's challenge; 0 before that was received.
    pub proof: Proof,
}

/// The hash of one shard's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardHash {
    /// The shard.
    pub shard: ShardId,
    /// The hash.
    pub hash: ClockHash,
}

numbered! {
    /// The result of replicating a batch of operations. The numbers are part of the format.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Outcome {
        /// The whole batch is applied, as durably as the sender's flush policy promises.
        Applied = 0,
        /// The sender is overloaded and promises nothing.
        Busy = 1,
        /// Some of the batch can never be applied here.
        Refused = 2,
    }
}

numbered! {
    /// Why a request is not answered. The numbers are part of the format.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Reason {
        /// There is no common protocol version.
        Version = 0,
        /// The sender is of another cluster, or does not know the secret.
        Cluster = 1,
        /// Overloaded; try again later.
        Busy = 2,
        /// The shard has no replica here.
        NotOwner = 3,
        /// The replica is in a snapshot sync and cannot be a source yet.
        Fetching = 4,
        /// The replica is damaged and cannot be a source until it is repaired.
        Damaged = 5,
        /// The snapshot is not, or no longer, held here.
        NoSession = 6,
        /// The request is invalid.
        Invalid = 7,
        /// The node is about to stop.
        Closing = 8,
        /// Another live process is already connected under the sender's node id.
        InUse = 9,
    }
}

/// The maximum size in bytes of a refusal's text.
pub const TEXT_SIZE_MAX: usize = 1024;

impl Message {
    /// The parts of a unit or of a page of a log.
    #[must_use]
    #[inline]
    pub fn parts(&self) -> &[ShardOps] {
        match self {
            Self::Unit(Unit { parts, .. }) | Self::Proposal { parts, .. } => parts,
            Self::Frame(frame) => match &frame.payload {
                Payload::Unit(Unit { parts, .. }) | Payload::Page(LogPage { parts, .. }) => parts,
                _ => &[],
            },
            Self::Piece { part, .. } => std::slice::from_ref(part),
            _ => &[],
        }
    }

    /// The operations that a write, a hint or a page of a log carries, each with its shard.
    pub fn ops(&self) -> impl Iterator<Item = (ShardId, cells::Op<'_>)> {
        self.op_lists().flat_map(|(shard, ops)| ops.iter().map(move |op| (shard, op)))
    }

    /// The same, as they are listed.
    pub fn op_lists(&self) -> impl Iterator<Item = (ShardId, &Ops)> {
        let hinted =
            if let Self::Hints { shard, ops, .. } = self { Some((*shard, ops)) } else { None };
        hinted.into_iter().chain(self.parts().iter().map(|part| (part.shard, &part.ops)))
    }
}
