//! What this node's replica of a shard may do at the moment: it is decided here and nowhere else.

use api::Level;
use causality::NodeId;
use replica::{Condition, Replica};

use super::Context;

/// What a replica may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShardState {
    /// This node has no replica of the shard.
    Absent,
    /// Its rows are untrusted: it still serves its log to peers, and will be rebuilt.
    Quarantined,
    /// The store failed while it applied an operation. Only a restart, which replays the log,
    /// mends it.
    Failed,
    /// It is being fetched from other owners, which serve reads meanwhile. It accepts writes.
    Bootstrapping,
    /// Other nodes own the shard now: it hands over what they lack.
    HandingOff,
    /// It is complete and accepts writes; it serves reads once the membership change is over.
    Pending,
    /// It is complete, but the node has just started and peers may know more of its history.
    Unconfirmed,
    /// It serves reads and accepts writes.
    Serving,
}

/// Whether a replica's data can be relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaHealth {
    /// It is complete, as far as is known.
    Healthy,
    /// It is being fetched.
    Bootstrap,
    /// Some versions were lost, and are not known to be fully restored.
    Repairing,
    /// Its rows are untrusted: it is not used.
    Damaged,
}

/// In so many rounds an owner is compared with each of the others, even if a few are lost.
const STUCK_ROUNDS: u64 = 5;

impl Context {
    /// Returns what the replica of a shard may do.
    #[inline(never)]
    fn shard_state(&self, shard: u16) -> ShardState {
        let Some(condition) = self.replicas.get(shard).map(Replica::condition) else {
            return ShardState::Absent;
        };
        if condition == Condition::Quarantined {
            marks::hit!(shard_quarantined);
            ShardState::Quarantined
        } else if condition == Condition::Broken {
            ShardState::Failed
        } else if self.transfers.lacks(shard) {
            ShardState::Bootstrapping
        } else if !self.topology.is_reader(shard, self.config.me) {
            if self.transfers.is_leaving(shard) {
                ShardState::HandingOff
            } else {
                ShardState::Pending
            }
        } else if self.transfers.is_unconfirmed() {
            ShardState::Unconfirmed
        } else {
            ShardState::Serving
        }
    }

    /// Whether this node serves reads of a shard, instead of forwarding them.
    pub(crate) fn serves(&self, shard: u16) -> bool {
        self.topology.reads_all() && self.transfers.has_all() && self.is_writable(shard)
            || self.shard_state(shard) == ShardState::Serving
    }

    /// Whether this node serves every shard of the cluster.
    pub(crate) fn serves_all(&self) -> bool {
        // Every script asks this, so what holds for all shards at once is not asked of each.
        let serves = |shard| self.is_writable(shard) || self.serves(shard);
        self.topology.reads_all()
            && self.transfers.has_all()
            && (0..self.topology.shard_count()).all(serves)
    }

    /// Whether the replica serves reads, or will once startup or a membership change is over.
    pub(crate) fn will_serve(&self, shard: u16) -> bool {
        matches!(
            self.shard_state(shard),
            ShardState::Serving | ShardState::Unconfirmed | ShardState::Pending
        )
    }

    /// Whether the replica takes operations: it is not damaged.
    pub(crate) fn is_writable(&self, shard: u16) -> bool {
        self.replicas.get(shard).is_some_and(|one| one.condition() == Condition::Serving)
    }

    /// Whether a term can still decide the proposals that the replica holds.
    pub(crate) fn may_accept_terms(&self, shard: u16) -> bool {
        self.is_writable(shard) && self.topology.is_owner(shard, self.config.me)
    }

    /// Whether the replica is writable and bootstrapped, whether or not it serves reads.
    pub(crate) fn is_complete(&self, shard: u16) -> bool {
        self.is_writable(shard) && !self.transfers.is_bootstrapping(shard)
    }

    /// The shards whose replicas wait to be rebuilt.
    pub(crate) fn quarantined_shards(&self) -> Vec<u16> {
        let is_quarantined = |(_, one): &(u16, &Replica)| one.condition() == Condition::Quarantined;
        self.replicas.iter().filter(is_quarantined).map(|(shard, _)| shard).collect()
    }

    /// Tells the driver to stop if a replica has failed.
    pub(crate) fn report_failed_shard(&mut self) {
        let mut replicas = self.replicas.iter().chain(self.fallbacks.replicas());
        let failed = replicas.find(|(_, one)| one.condition() == Condition::Broken);
        self.out.failed_shard = failed.map(|(shard, _)| shard);
    }

    /// Whether the rows of a shard are untrusted.
    pub(crate) fn is_damaged(&self, shard: u16) -> bool {
        self.shard_state(shard) == ShardState::Quarantined
    }

    /// Returns the worst condition that applies to a shard's replica; `None` without a replica.
    pub(crate) fn health(&self, shard: u16) -> Option<ReplicaHealth> {
        let replica = self.replicas.get(shard)?;
        // A replica that the store has failed is not healthy either, until the node stops for it.
        Some(if replica.condition() != Condition::Serving {
            ReplicaHealth::Damaged
        } else if replica.has_losses() {
            ReplicaHealth::Repairing
        } else if self.transfers.is_bootstrapping(shard) {
            ReplicaHealth::Bootstrap
        } else {
            ReplicaHealth::Healthy
        })
    }

    /// Whether this node is the one owner that maintains a shard. Two at once are harmless.
    ///
    /// That is an owner which serves, has room, and has the fewest dead links: behind one dead
    /// link, only the third datacenter can compare itself with both others.
    pub(crate) fn maintains(&self, shard: u16) -> bool {
        let owners = self.topology.owners(shard);
        // An owner that is never found equal has no evidence for a removal.
        let stuck_ms = self.config.limits.reaping_patience_ms + self.rounds_ms(STUCK_ROUNDS);
        let is_stuck = |node: NodeId| {
            node != self.config.me && self.complete_from(node, shard).plus(stuck_ms) < self.time()
        };
        let rank = |node: &NodeId| {
            let standing = self.peers.get(node).map(|peer| &peer.standing);
            let is_starting = standing.map_or_else(|| self.is_starting(), |it| it.is_starting);
            let serves = !is_starting && self.is_witness(*node, shard, Level::EachQuorum);
            let unlinked = standing.map_or(&self.membership.unlinked, |it| &it.unlinked);
            let dead_count = owners.iter().filter(|it| unlinked.contains_key(&it.node)).count();
            // The choice varies by shard, to spread the work.
            let spread = (node.0 ^ u32::from(shard)).wrapping_mul(0x9E37_79B1);
            (!serves || is_stuck(*node), !self.fitness_of(*node).has_room, dead_count, spread)
        };
        let able = owners.iter().map(|owner| owner.node).filter(|node| self.is_reachable(*node));
        able.min_by_key(rank) == Some(self.config.me)
    }
}
