//! A node's status, shared by all interfaces that report it.

use causality::{Actor, Clock, Dot, Instant, NodeId};
use storage::Store;
use wire::shard::Summary;

use crate::anti_entropy::read_repair::RepairCounts;
use crate::anti_entropy::verification::report::VerificationStatus;
use crate::backlogs::BacklogStatus;
use crate::calls::WaitingCounts;
use crate::cluster::liveness::Liveness;
use crate::context::{Delivered, ExchangeCounts, LeftoverCounts};
use crate::forwarding::HedgeCounts;
use crate::node::Node;
use crate::order::CausalOrder;
use crate::primaries::PrimaryCounts;
use crate::replication::hints::HintCounts;

/// The hints and fallback replicas that a node holds for other owners.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HandoffStatus {
    /// Statistics of hints since the node started.
    pub hints: HintCounts,
    /// Hints that wait for their owners.
    pub hint_count: usize,
    /// The bytes of their operations.
    pub hint_bytes: u64,
    /// The number of fallback replicas.
    pub fallback_count: usize,
    /// The bytes of their undelivered operations.
    pub fallback_bytes: u64,
}

/// A node's current status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The node's id.
    pub id: NodeId,
    /// Its datacenter.
    pub datacenter: String,
    /// How many shards it has a replica of, including those being handed off.
    pub shard_count: usize,
    /// How many live versions it holds.
    pub element_count: u64,
    /// The calls that wait.
    pub waiting: WaitingCounts,
    /// How far causal order holds here.
    pub causal_order: CausalOrder,
    /// How the operations of other nodes have arrived.
    pub delivered: Delivered,
    /// Statistics of the exchange.
    pub exchange: ExchangeCounts,
    /// The writes that wait for the links to other datacenters.
    pub backlogs: Vec<BacklogStatus>,
    /// Hints and fallback replicas.
    pub handoff: HandoffStatus,
    /// The status of verification.
    pub verification: VerificationStatus,
    /// Reads that were hedged to a second owner.
    pub hedges: HedgeCounts,
    /// Statistics of primaries.
    pub primaries: PrimaryCounts,
    /// Shards of which this node is primary.
    pub primary_count: usize,
    /// Requests of peers that were dropped, because they had timed out in the queue.
    pub late_count: u64,
    /// Changes of a member's liveness that this node has heard from another member.
    pub rumours_count: u64,
    /// Incarnations begun since startup because peers knew more of the previous one than this node.
    pub incarnations_begun: u64,
    /// Calls that have waited for rows to be read from disk.
    pub disk_waits: u64,
    /// Statistics of read repair.
    pub repairs: RepairCounts,
    /// The cleanup after deleted and expired keys.
    pub leftovers: LeftoverCounts,
    /// The other nodes.
    pub peers: Vec<PeerStatus>,
}

/// A peer, as this node sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// The peer's id.
    pub id: NodeId,
    /// Whether the link to it is up.
    pub is_linked: bool,
    /// Its liveness.
    pub liveness: Liveness,
    /// When its last message arrived.
    pub last_heard: Instant,
    /// Whether it is expected to speak in every round. The silence of others says nothing.
    pub is_watched: bool,
    /// Since when it has had no link, also across restarts; `None` for the first seconds.
    pub unlinked_since: Option<causality::Millis>,
    /// How many shared shards differed when clocks were compared last.
    pub shards_differing: usize,
}

impl Node<dyn Store> {
    /// Returns the node's current status.
    #[must_use]
    pub fn status(&self) -> Status {
        let elements = self.cx.replicas.values().map(|replica| replica.summary().element_count);
        let known = self.cx.peers.iter();
        let known = known.filter(|(id, peer)| peer.is_linked || self.cx.is_member(**id));
        let peers = known.map(|(id, peer)| PeerStatus {
            id: *id,
            is_linked: peer.is_linked,
            liveness: self.cx.liveness(*id),
            last_heard: peer.last_heard,
            is_watched: peer.watch.is_some(),
            unlinked_since: self.cx.membership.unlinked.get(id).copied(),
            shards_differing: peer.shards_differing,
        });
        Status {
            id: self.cx.config.me,
            datacenter: self.cx.config.datacenter.clone(),
            shard_count: self.cx.replicas.values().count(),
            element_count: elements.sum(),
            waiting: self.coordinator.calls.counts(),
            causal_order: self.causal_order(),
            delivered: self.cx.counts.delivered,
            exchange: self.cx.counts.exchange,
            backlogs: self.cx.backlog_statuses(),
            handoff: self.handoff(),
            verification: self.anti_entropy.verification.verification(&self.cx),
            hedges: self.coordinator.forwards.counts,
            primaries: self.coordinator.primaries.counts,
            primary_count: self.coordinator.primaries.primary_count(),
            late_count: self.cx.counts.late_count,
            rumours_count: self.cx.counts.rumours_count,
            incarnations_begun: self.cx.counts.incarnations_begun,
            disk_waits: self.cx.counts.disk_waits,
            repairs: self.anti_entropy.repairs.counts,
            leftovers: self.cx.counts.leftovers,
            peers: peers.collect(),
        }
    }

    /// Returns this node's id.
    #[must_use]
    pub const fn id(&self) -> NodeId {
        self.cx.config.me
    }

    /// How many writes of this node some owner is not known to have.
    #[must_use]
    pub const fn open_writes(&self) -> u64 {
        self.cx.ledger.open_writes()
    }

    /// How many writes of this node a peer is not known to have.
    #[must_use]
    pub fn writes_behind(&self, peer: NodeId) -> u64 {
        self.cx.ledger.writes_behind(peer)
    }

    /// Returns each shard's clock, without the retired actors.
    #[must_use]
    pub fn open_clocks(&self) -> Vec<(u16, Clock)> {
        self.cx.replicas.iter().map(|(shard, replica)| (shard, replica.clock().clone())).collect()
    }

    /// Returns whether an operation of a shard of this node has been applied here.
    #[must_use]
    pub fn has_applied(&self, shard: u16, dot: Dot) -> bool {
        self.cx.replicas.get(shard).is_some_and(|replica| replica.is_applied(dot))
    }

    /// Returns whether an actor mints no more in a shard of this node, as its owners have agreed.
    #[must_use]
    pub fn has_retired(&self, shard: u16, actor: Actor) -> bool {
        self.cx.replicas.get(shard).is_some_and(|replica| replica.sealed().is_retired(actor))
    }

    /// Returns whether this node is still fetching a shard that it owns.
    #[must_use]
    pub fn is_fetching(&self, shard: u16) -> bool {
        self.cx.transfers.is_bootstrapping(shard)
    }

    /// Returns what it keeps for other nodes.
    #[must_use]
    pub fn handoff(&self) -> HandoffStatus {
        let (hint_count, hint_bytes) = self.replication.hints.waiting();
        let (fallback_count, fallback_bytes) = (self.cx.fallbacks.len(), self.cx.fallbacks.bytes());
        HandoffStatus {
            hints: self.replication.hints.counts,
            hint_count,
            hint_bytes,
            fallback_count,
            fallback_bytes,
        }
    }

    /// Returns what two owners of a shard must agree on, shard by shard.
    #[must_use]
    pub fn shard_summaries(&self) -> Vec<(u16, Summary)> {
        self.cx.replicas.iter().map(|(shard, replica)| (shard, replica.summary())).collect()
    }
}
