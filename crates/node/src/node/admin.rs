//! What a driver may ask about the cluster, and what operators may order.

use std::collections::BTreeSet;

use causality::{Instant, Millis, NodeId};
use placement::{MemberState, ViewHash};
use storage::Store;
use wire::Roster;

use super::Node;
use crate::anti_entropy::verification::full_repair::{Repair, RepairError};
use crate::anti_entropy::verification::rebuilding::AcceptError;
use crate::anti_entropy::verification::report::VerificationStatus;
use crate::cluster::bootstrap::{note_kept, progress};
use crate::cluster::changes::{ChangeError, Forecast, MemberChange, change_members, forecast};
use crate::cluster::liveness::Liveness;
use crate::cluster::transfers::Progress;
use crate::context::shard_state::Soundness;
use crate::maintenance::tasks::Work;
use crate::primaries::has_one_primary;

impl Node<dyn Store> {
    /// Returns cluster time.
    #[must_use]
    pub fn time(&self, now: Instant) -> Millis {
        self.cx.time_at(now)
    }

    /// Says how a node seems to be: for routing, never for deciding who is a member.
    #[must_use]
    pub fn liveness(&self, node: NodeId) -> Liveness {
        self.cx.liveness(node)
    }

    /// Says how busy a node said it is, if it did: how many bits the number of its waiting calls
    /// takes, so that it is told anew only when it has doubled or halved.
    #[must_use]
    pub fn load(&self, node: NodeId) -> Option<u8> {
        self.cx.load(node)
    }

    /// Says whether a node can be reached, perhaps through others only.
    #[must_use]
    pub fn seems_alive(&self, node: NodeId) -> bool {
        self.cx.seems_alive(node)
    }

    /// Says whether a node is a member, or was one.
    #[must_use]
    pub fn has_member(&self, node: NodeId) -> bool {
        self.cx.has_member(node)
    }

    /// Returns the hash of the view by which this node acts.
    #[must_use]
    pub const fn view_hash(&self) -> ViewHash {
        self.cx.view_hash()
    }

    /// How far this node itself is on its way in or out.
    #[must_use]
    pub fn own_state(&self) -> MemberState {
        self.cx.own_state()
    }

    /// Whether reads of a shard are answered here, not handed on.
    #[must_use]
    pub fn serves(&self, shard: u16) -> bool {
        self.cx.serves(shard)
    }

    /// Says whether what is here of a shard can be built on, the worst of it first; nothing when it
    /// is not held here.
    #[must_use]
    pub fn soundness(&self, shard: u16) -> Option<Soundness> {
        self.cx.soundness(shard)
    }

    /// Returns up to which moment the writes of every owner of a shard are here; 0 when that of
    /// some owner is not known at all.
    #[must_use]
    pub fn complete_until(&self, now: Instant, shard: u16) -> Millis {
        self.cx.complete_until(now, shard)
    }

    /// Whether the node has just started, and does not serve yet.
    #[must_use]
    pub const fn is_starting(&self) -> bool {
        self.cx.is_starting()
    }

    /// Says what a change would do.
    ///
    /// # Errors
    /// The change would be refused, whatever loss is accepted.
    pub fn forecast(&self, now: Instant, change: &MemberChange) -> Result<Forecast, ChangeError> {
        forecast(&self.cx, now, change)
    }

    /// Begins a change with the node's next turn, and returns what it will do and what is known
    /// of the members then. It goes on by itself; [`Node::progress`] says how far it is.
    ///
    /// # Errors
    /// Says why it was refused; nothing was changed.
    pub fn change_members(
        &mut self,
        now: Instant,
        change: &MemberChange,
    ) -> Result<(Forecast, Roster), ChangeError> {
        self.cx.now = now;
        change_members(&mut self.cx, change)
    }

    /// How far the shards are that this node fetches or gives up.
    #[must_use]
    pub fn progress(&self) -> Progress {
        progress(&self.cx)
    }

    /// A checkpoint with the states as they are now is durable: a later incarnation knows what is
    /// to be dropped.
    pub fn note_kept(&mut self) {
        note_kept(&mut self.cx);
    }

    /// The primary of a shard in this node's datacenter, as far as this node knows.
    #[must_use]
    pub fn primary_of(&self, now: Instant, shard: u16) -> Option<NodeId> {
        self.coordinator.primaries.primary_of(now, shard)
    }

    /// Changes whenever a shard has another primary.
    #[must_use]
    pub const fn primaries_version(&self) -> u64 {
        self.coordinator.primaries.primaries_version()
    }

    /// Whether the same node is to be primary of all shards in this datacenter, whoever is at the
    /// moment.
    #[must_use]
    pub fn has_one_primary(&self) -> bool {
        has_one_primary(&self.cx)
    }

    /// Gives every shard to another node from now on, since this one is about to stop.
    pub const fn resign(&mut self) {
        self.coordinator.primaries.resign();
    }

    /// Whether calls of others still rest on this node as their primary, and somebody could follow.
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

    /// Takes what is left here of a shard in doubt for the truth, because a person says so: the way
    /// out when no owner of it is sound. The others are emptied and fetch it from here; what was
    /// lost at all of them is lost. Returns how many versions are left. The driver must make a
    /// checkpoint next, and wake the node.
    ///
    /// # Errors
    /// The shard is not in doubt here, or the store failed. It is as it was.
    pub fn accept_rows(&mut self, now: Instant, shard: u16) -> Result<u64, AcceptError> {
        self.cx.now = now;
        self.anti_entropy.verification.accept_rows(&mut self.cx, shard)
    }

    /// Begins to repair shards of this node, or all of them. The driver wakes the node next.
    ///
    /// # Errors
    /// One is under way, or a shard is not owned here. Nothing has begun.
    pub fn begin_repair(
        &mut self,
        now: Instant,
        shards: Option<&BTreeSet<u16>>,
    ) -> Result<Repair, RepairError> {
        self.cx.now = now;
        self.anti_entropy.verification.begin_repair(&self.cx, shards)
    }

    /// The repairs since the node started, the last sixteen of them, oldest first.
    pub fn repairs(&self) -> impl Iterator<Item = Repair> + '_ {
        self.anti_entropy.verification.repairs()
    }

    /// How far the shards of this node are verified.
    #[must_use]
    pub fn verification(&self) -> VerificationStatus {
        self.anti_entropy.verification.verification(&self.cx)
    }

    /// What is under way, and what has ended lately, oldest first.
    pub fn works(&self) -> impl Iterator<Item = Work> {
        self.maintenance.works.works()
    }
}
