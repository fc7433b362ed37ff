//! What one component of the node asks of the others.
//!
//! A component emits an effect instead of calling into its neighbours. The router delivers effects
//! in order as soon as the component returns; those that they cause come before the next one.

use causality::{Instant, NodeId};
use wire::{Batch, Outcome, Parts, RequestId, ShardOps};

use crate::cluster::levels::FallbackNode;
use crate::event::KeyOf;
use crate::fallbacks::ReplicaKind;
use crate::fetch::{Fetch, Fetched};

/// The largest unit that is replicated as one message; larger ones go in pieces.
pub(crate) const MESSAGE_SIZE_MAX: usize = 16 << 20;

/// Something that has happened in one component and concerns another.
#[derive(Debug)]
pub(crate) enum Effect {
    /// A client's write was applied here, and goes to the other owners.
    Replicate(Write),
    /// A background task has written. No hints are kept: the exchange repairs lost messages.
    Broadcast(ShardOps),
    /// This primary has fetched a page from another datacenter, which its followers lack too.
    PassOn(Parts),
    /// Operations of other nodes were applied: calls and operations may have waited for them.
    Applied { shard: u16 },
    /// Withdrawn operations of this node were applied again.
    Revived { shard: u16 },
    /// Acknowledges a write to its coordinator, after the writes that it has unblocked.
    Acknowledge { origin: NodeId, batch: Batch, outcome: Outcome },
    /// A unit has waited too long for its causes, which its sender has.
    CausesMissing { sender: NodeId, shard: u16 },
    /// The operations that a peer has named in answer to a fetch have come, or will not.
    Fetched { fetch: Fetch, fetched: Fetched, count: u64 },
    /// A read at one owner was chosen for read repair in the background.
    ReadSampled { shard: u16, keys: Vec<KeyOf> },
    /// A stream has trimmed entries whose rows can be reclaimed.
    StreamTrimmed(KeyOf),
    /// The rights of a bounded counter should be evened out among the datacenters.
    RightsUneven(KeyOf),
    /// Rows of a shard could not be read or decoded.
    DamageSuspected { shard: u16 },
    /// A snapshot sync has ended, for which repairs may have waited.
    SyncsEnded,
    /// A replica was handed off and deleted.
    ShardDropped { shard: u16 },
    /// A node is no longer a member.
    MemberRemoved(NodeId),
    /// This node mints as a new actor, whose counters start over.
    IncarnationBegan,
    /// The owners of shards have changed.
    OwnersChanged,
    /// This node has adopted another view.
    ViewChanged,
    /// A peer has announced this node's view, or a rank has changed: more answers may count.
    ViewConfirmed,
    /// A peer has lost data, so what it has acknowledged may be gone.
    PeerForgot(NodeId),
    /// A keyspace gets another home, or a member has made a step towards that.
    HomesChanged,
    /// This node is no longer primary of a shard.
    Deposed { shard: u16 },
    /// Another node was voted out as primary, and may never answer what was forwarded to it.
    PrimaryReplaced { former: NodeId, shard: u16 },
    /// An owner has all that this primary had at a claim, and has acknowledged these writes since.
    FollowerInSync { owner: NodeId, shard: u16, claim: RequestId, acknowledged: Vec<RequestId> },
}

/// The operations of one request, on their way to the other owners.
#[derive(Debug)]
pub(crate) struct Write {
    /// Their shards have the same owners.
    pub(crate) parts: Parts,
    pub(crate) kind: ReplicaKind,
    pub(crate) fallback_nodes: Vec<FallbackNode>,
    /// Operations that are unacknowledged by then become hints.
    pub(crate) deadline: Instant,
}
