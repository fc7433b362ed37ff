//! Cluster queries for drivers, and commands for operators.

use causality::{Instant, Millis, NodeId};
use placement::{MemberState, PrimaryMode, SettingsRecord, ViewHash};
use sorted::VecSet;
use storage::Store;
use wire::Roster;

use super::Node;
use crate::anti_entropy::verification::full_repair::{Repair, RepairError};
use crate::anti_entropy::verification::rebuilding::AcceptError;
use crate::anti_entropy::verification::report::VerificationStatus;
use crate::cluster::bootstrap::note_checkpoint;
use crate::cluster::changes::{ChangeError, Forecast, MemberChange, change_members, forecast};
use crate::cluster::liveness::Liveness;
use crate::cluster::progress::{Progress, progress};
use crate::context::shard_state::ReplicaHealth;
use crate::maintenance::tasks::BackgroundTask;
use crate::order::CausalOrder;
use crate::primaries::PrimaryCounts;
use crate::primaries::has_one_primary;

impl Node<dyn Store> {
    /// Returns how far causal order holds at this node.
    #[must_use]
    pub const fn causal_order(&self) -> CausalOrder {
        match self.cx.order.unordered_at() {
            Some(_) => CausalOrder::Suspended,
            None if self.orders_all_shards() => CausalOrder::Cluster,
            None => CausalOrder::Shard,
        }
    }

    /// Whether that is [`CausalOrder::Suspended`].
    #[must_use]
    pub const fn is_unordered(&self) -> bool {
        self.cx.order.unordered_at().is_some()
    }

    /// Whether causal order holds across all shards, and not only within each.
    #[must_use]
    pub const fn orders_all_shards(&self) -> bool {
        self.cx.topology.is_one_scope()
    }

    /// The clock of each replica, without retired actors.
    pub fn clocks(&self) -> impl Iterator<Item = (u16, &causality::Clock)> {
        self.cx.replicas.iter().map(|(shard, replica)| (shard, replica.clock()))
    }

    /// How many operations its replicas have applied, also before a restart. Nodes with the same
    /// shards and the same data have the same count.
    #[must_use]
    pub fn applied_count(&self) -> u64 {
        let counts = self.cx.replicas.iter().map(|(_, replica)| replica.whole_clock().dot_count());
        counts.fold(0, u64::saturating_add)
    }

    /// Whether an actor is the one that mints here now.
    #[must_use]
    pub fn mints_as(&self, actor: causality::Actor) -> bool {
        self.cx.config.actor() == actor
    }

    /// Whether a transaction that has written is suspended.
    #[must_use]
    pub fn has_unfinished_writes(&self) -> bool {
        self.cx.has_unfinished_writes()
    }

    /// Says that the cluster is new, or that the lost shards of this node begin empty. A cluster is
    /// founded once all founders have met, unless this process ends before. The driver must wake
    /// the node.
    pub fn found(&mut self, now: Instant) {
        if !self.cx.awaits_founding() {
            return;
        }
        if self.cx.was_founded() {
            self.cx.give_up_lost_shards();
        } else if std::mem::replace(&mut self.cx.membership.may_found, true) {
            return;
        }
        self.cx.next_round = now;
    }

    /// Whether the cluster has served, and some member may still have data.
    #[must_use]
    pub fn is_founded(&self) -> bool {
        self.cx.was_founded() && !self.cx.have_all_forgotten()
    }

    /// Whether some shards of this node serve only after [`Self::found`].
    #[must_use]
    pub fn awaits_founding(&self) -> bool {
        self.cx.awaits_founding()
    }

    /// Counts the shards of this node that all their owners have lost.
    #[must_use]
    pub fn lost_shards_count(&self) -> usize {
        self.cx.lost_shards().count()
    }

    /// Whether this node and all peers in reach count for every level, as far as it knows.
    #[must_use]
    pub fn are_all_whole(&self) -> bool {
        self.cx.are_all_whole()
    }

    /// The datacenters in which a majority of some shard's owners has lost its data, or was given
    /// up, each with the last time of that.
    pub fn lost_quorums(&self) -> impl Iterator<Item = (&str, Millis)> {
        let losses = self.cx.membership.roster.past.losses.iter();
        losses.filter_map(|(name, shards)| Some((name.as_str(), *shards.values().max()?)))
    }

    /// Returns cluster time.
    #[must_use]
    pub fn time(&self, now: Instant) -> Millis {
        self.cx.time_at(now)
    }

    /// Returns a node's liveness. It is used for routing, never to decide membership.
    #[must_use]
    pub fn liveness(&self, node: NodeId) -> Liveness {
        self.cx.liveness(node)
    }

    /// Returns the load that a node has gossiped: the bit length of its number of pending calls, so
    /// that the value changes only when that number doubles or halves.
    #[must_use]
    pub fn load(&self, node: NodeId) -> Option<u8> {
        self.cx.load(node)
    }

    /// Returns whether a node can be reached, perhaps through others only.
    #[must_use]
    pub fn seems_alive(&self, node: NodeId) -> bool {
        self.cx.seems_alive(node)
    }

    /// Returns whether a node is a member, or was one.
    #[must_use]
    pub fn has_member(&self, node: NodeId) -> bool {
        self.cx.has_member(node)
    }

    /// Returns the hash of this node's current view.
    #[must_use]
    pub const fn view_hash(&self) -> ViewHash {
        self.cx.view_hash()
    }

    /// This node's own membership state.
    #[must_use]
    pub fn own_state(&self) -> MemberState {
        self.cx.own_state()
    }

    /// Whether this node serves reads of a shard, instead of forwarding them.
    #[must_use]
    pub fn serves(&self, shard: u16) -> bool {
        self.cx.serves(shard)
    }

    /// Returns the worst condition that applies to a shard's replica; `None` without a replica.
    #[must_use]
    pub fn health(&self, shard: u16) -> Option<ReplicaHealth> {
        self.cx.health(shard)
    }

    /// Whether the node has just started, and does not serve yet.
    #[must_use]
    pub const fn is_starting(&self) -> bool {
        self.cx.is_starting()
    }

    /// Predicts the effect of a change.
    ///
    /// # Errors
    /// The change would be refused, even if data loss is accepted.
    pub fn forecast(&self, now: Instant, change: &MemberChange) -> Result<Forecast, ChangeError> {
        forecast(&self.cx, now, change)
    }

    /// Begins a membership change in the node's next turn; returns its forecast and the new roster.
    /// The change then proceeds automatically; [`Node::progress`] reports on it.
    ///
    /// # Errors
    /// The change was refused; nothing was changed.
    pub fn change_members(
        &mut self,
        now: Instant,
        change: &MemberChange,
    ) -> Result<(Forecast, Roster), ChangeError> {
        self.cx.now = now;
        change_members(&mut self.cx, change)
    }

    /// Returns the progress of this node's bootstraps and handoffs.
    #[must_use]
    pub fn progress(&self) -> Progress {
        progress(&self.cx)
    }

    /// Notes that a checkpoint of the current states is durable, so that a later incarnation knows
    /// which shards are being dropped.
    pub fn note_checkpoint(&mut self) {
        note_checkpoint(&mut self.cx);
    }

    /// The primary of a shard in this node's datacenter, as far as this node knows.
    #[must_use]
    pub fn primary_of(&self, now: Instant, shard: u16) -> Option<NodeId> {
        self.coordinator.primaries.primary_of(now, shard)
    }

    /// Statistics of primaries since the node started.
    #[must_use]
    pub const fn primary_counts(&self) -> PrimaryCounts {
        self.coordinator.primaries.counts
    }

    /// Returns a number that changes whenever a shard gets another primary.
    #[must_use]
    pub const fn primaries_version(&self) -> u64 {
        self.coordinator.primaries.primaries_version()
    }

    /// Whether commands may use any keys together. Not in a sharded cluster, even while it is so
    /// small that one node is primary of all shards: the next node must change nothing.
    #[must_use]
    pub fn has_one_primary(&self) -> bool {
        self.settings().now.primaries == PrimaryMode::One && has_one_primary(&self.cx)
    }

    /// Returns the cluster's settings.
    #[must_use]
    pub const fn settings(&self) -> &SettingsRecord {
        self.cx.membership.roster.view.settings()
    }

    /// Begins to hand the primary role of every shard over, because this node is about to stop.
    pub const fn resign(&mut self) {
        self.coordinator.primaries.resign();
    }

    /// Asks the primary of all shards to hand them to this node. Returns whether it has them;
    /// until then the request must be repeated.
    pub fn take_over(&mut self, now: Instant) -> bool {
        let primaries = &mut self.coordinator.primaries;
        primaries.note_wanted(now, self.cx.config.me);
        primaries.leads_all(now)
    }

    /// Whether peers still depend on this node as primary, and another owner could succeed it.
    #[must_use]
    pub fn is_awaited_as_primary(&self) -> bool {
        self.coordinator.primaries.is_awaited_as_primary(&self.cx)
    }

    /// The owners of every shard, in the order in which clients should try them: the primary in
    /// this node's datacenter, the others there, and those of other datacenters.
    #[must_use]
    pub fn owners_for_clients(&self) -> Vec<Vec<NodeId>> {
        self.coordinator.primaries.owners_for_clients(&self.cx)
    }

    /// Accepts the remaining rows of a damaged shard as correct, on an operator's order: the way
    /// out when no owner is sound. The other owners empty their replicas and fetch this one; data
    /// lost at all owners stays lost. Returns the number of versions left. The driver must make a
    /// checkpoint next, and wake the node.
    ///
    /// # Errors
    /// The shard is not damaged here, or the store failed. Nothing was changed.
    pub fn accept_rows(&mut self, now: Instant, shard: u16) -> Result<u64, AcceptError> {
        self.cx.now = now;
        self.anti_entropy.verification.accept_rows(&mut self.cx, shard)
    }

    /// Identifies the calls that wait for other owners.
    pub fn pending_calls(&self) -> impl Iterator<Item = wire::RequestId> {
        self.coordinator.calls.requests()
    }

    /// Has a shard scrubbed soon, because the driver could not read some of its rows.
    pub fn suspect_damage(&mut self, shard: u16) {
        if !self.cx.is_damaged(shard) {
            self.anti_entropy.verification.suspect(shard);
        }
    }

    /// Starts a repair of the given shards, or of all owned ones. The driver must wake the node.
    ///
    /// # Errors
    /// Another repair is running, or a shard is not owned here. Nothing was started.
    pub fn begin_repair(
        &mut self,
        now: Instant,
        shards: Option<&VecSet<u16>>,
    ) -> Result<Repair, RepairError> {
        self.cx.now = now;
        self.anti_entropy.verification.begin_repair(&self.cx, shards)
    }

    /// The most recent repairs since the node started, oldest first.
    pub fn repairs(&self) -> impl Iterator<Item = Repair> + '_ {
        self.anti_entropy.verification.repairs()
    }

    /// Where the last comparison that found lost rows has found them.
    #[must_use]
    pub const fn last_descent(&self) -> Option<&crate::Descent> {
        self.anti_entropy.verification.last_descent.as_ref()
    }

    /// Drops the rows of a key as a faulty disk would: the clock still has their writes, so only a
    /// Merkle comparison finds them. Returns false, and drops nothing, while writes are under way.
    pub fn lose_key(&mut self, key: cells::KeyAddress<'_>) -> bool {
        let shard = self.cx.topology.shard_of(key.key);
        let is_busy = self.coordinator.is_in_transaction();
        match self.cx.replicas.get_mut(shard) {
            Some(replica) if is_busy || replica.has_undecided() => false,
            Some(replica) => replica.lose_key(&mut self.cx.store, key).is_ok(),
            None => true,
        }
    }

    /// Returns the status of verification for this node's shards.
    #[must_use]
    pub fn verification(&self) -> VerificationStatus {
        self.anti_entropy.verification.verification(&self.cx)
    }

    /// The running and recently finished background tasks, oldest first.
    pub fn tasks(&self) -> impl Iterator<Item = BackgroundTask> {
        self.maintenance.tasks.tasks()
    }
}
