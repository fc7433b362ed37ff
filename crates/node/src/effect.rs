//! What one component of the node asks of the others.
//!
//! A component emits an effect instead of calling into its neighbours. The router delivers effects
//! in order as soon as the component returns; those that they cause come before the next one.

use causality::{Clock, Instant, NodeId};
use wire::{Batch, Message, Outcome, Parts, RequestId, ShardOps, StreamId};

use crate::cluster::levels::{FallbackNode, Nodes};
use crate::event::KeyOf;
use crate::fallbacks::ReplicaKind;
use crate::fetch::{Backlog, Fetch, Fetched};
use crate::ledger::sample::Sample;

/// Something that has happened in one component and concerns another.
#[derive(Debug)]
pub(crate) enum Effect {
    /// A write was applied here, and goes to the other owners.
    Replicate(Write),
    /// A proposal of this primary is committed, and goes to the owners that do not follow it.
    Committed(Commit),
    /// The writes that are committed from here on are one transaction.
    TransactionBegins,
    TransactionEnds,
    /// A follower has applied a committed proposal.
    AppliedAt {
        owner: NodeId,
        batch: Batch,
    },
    /// A call that has changed nothing may have seen the proposals of its shard's scope.
    TailSeen {
        shard: u16,
        call: RequestId,
    },
    /// The proposals for which a read has waited are decided.
    Decided(Waiter),
    /// This node is no longer primary, and cannot tell what becomes of these calls' proposals.
    Abandoned(Vec<RequestId>),
    /// This node has won the vote in some shards.
    Elected,
    /// A majority has accepted this node's term, so it is primary.
    Opened,
    /// Operations of other nodes were applied: calls and operations may have waited for them.
    Applied {
        shard: u16,
    },
    /// Acknowledges a write to its coordinator, after the writes that it has unblocked.
    Acknowledge {
        origin: NodeId,
        batch: Batch,
        outcome: Outcome,
    },
    /// A unit has waited too long for its causes, which its sender has.
    CausesMissing {
        sender: NodeId,
        shard: u16,
    },
    /// A proposal or an election waits until this node has what a peer in its datacenter has.
    Behind {
        peer: NodeId,
        backlog: Backlog,
    },
    /// A peer has named operations in answer to a fetch. They get some time to come by themselves.
    Missing {
        fetch: Fetch,
        dots: Clock,
        delay_ms: u64,
    },
    /// A repair stream has brought all that a peer had of some shards.
    Repaired {
        peer: NodeId,
        stream: StreamId,
        shards: Vec<u16>,
    },
    /// A peer's log no longer has what this node lacks of a shard.
    LogTruncated {
        peer: NodeId,
        shard: u16,
    },
    /// The operations that a peer has named in answer to a fetch have come, or will not.
    Fetched {
        fetch: Fetch,
        fetched: Fetched,
        count: u64,
    },
    /// A read at one owner was chosen for read repair in the background.
    ReadSampled(SampledRead),
    /// The writes that it had missed are here.
    ReadRepaired(Box<Sample>),
    /// A stream has trimmed entries whose rows can be reclaimed.
    StreamTrimmed(KeyOf),
    /// The rights of a bounded counter should be evened out among the datacenters.
    RightsUneven(KeyOf),
    /// Rows of a shard could not be read or decoded.
    DamageSuspected {
        shard: u16,
    },
    /// A snapshot sync has ended, for which repairs may have waited.
    SyncsEnded,
    /// A replica is new, or has lost data: it may lack proposals that it has held.
    Forgot {
        shard: u16,
    },
    /// A replica has caught up with its sources, and with the latest term that they have reported.
    Bootstrapped {
        shard: u16,
        term: (u64, NodeId),
    },
    /// A replica was handed off and deleted.
    ShardDropped {
        shard: u16,
    },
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
    /// This node has asked a peer for its claims.
    Followed(NodeId),
    /// A peer has lost data, so what it has acknowledged may be gone.
    PeerForgot(NodeId),
    /// A keyspace gets another home, or a member has made a step towards that.
    HomesChanged,
    /// This node is no longer primary of a shard.
    Deposed {
        shard: u16,
    },
    /// A component is done with a call, or needs one run.
    Next(Box<crate::calls::next::Next>),
    /// Another node was voted out as primary, and may never answer what was forwarded to it.
    PrimaryReplaced {
        former: NodeId,
        shard: u16,
    },
}

/// The operations of one request, on their way to the other owners.
#[derive(Debug)]
pub(crate) struct Write {
    /// Their shards have the same owners.
    pub(crate) parts: Parts,
    pub(crate) kind: ReplicaKind,
    pub(crate) fallback_nodes: Vec<FallbackNode>,
    /// Until when its call waits. A background write has none.
    pub(crate) deadline: Option<Instant>,
    pub(crate) need: Need,
    /// Whether its level may need owners in other datacenters.
    pub(crate) counts_remote_owners: bool,
    /// About how many bytes its operations have.
    pub(crate) size: usize,
}

/// What a read at one owner has read.
#[derive(Debug)]
pub(crate) struct SampledRead {
    pub(crate) shard: u16,
    pub(crate) keys: Vec<KeyOf>,
    /// See [`wire::shard::KeySum::read`].
    pub(crate) elements: Vec<u32>,
    /// The call, if it reads a part of its key that no list of elements describes.
    pub(crate) partial: Option<Box<api::Call>>,
}

/// What a primary's write needs of its followers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// It merges like a write of any node, and may arrive late.
    Nothing,
    /// A majority must hold it before it takes effect.
    Held,
    /// Its level also counts owners that have applied it.
    Applied,
}

/// A write that has been committed.
#[derive(Debug)]
pub(crate) struct Commit {
    pub(crate) write: Write,
    /// The followers that get it as a proposal, and those of them that hold it already.
    pub(crate) following: Nodes,
    pub(crate) holders: Nodes,
}

/// A read that waits for proposals.
#[derive(Debug)]
pub(crate) enum Waiter {
    /// A call at this node.
    Call(RequestId),
    /// A peer's request, and when it arrived.
    Peer { from: NodeId, message: Box<Message>, arrived: Instant },
}

impl Write {
    /// A write for which no call waits.
    pub(crate) fn background(parts: Parts) -> Self {
        let size = parts.iter().map(ShardOps::size).sum();
        let kind = ReplicaKind::Owned;
        Self {
            parts,
            kind,
            fallback_nodes: Vec::new(),
            deadline: None,
            need: Need::Nothing,
            counts_remote_owners: false,
            size,
        }
    }

    /// The request of the call that waits for it.
    pub(crate) fn request(&self) -> Option<RequestId> {
        self.deadline.and(self.parts.last()).map(|part| part.request)
    }
}
