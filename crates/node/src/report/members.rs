//! The members and the clocks, as this node sees them.

use causality::NodeId;
use placement::{Epoch, Member, MemberState};
use storage::Store;
use wire::Roster;

use crate::cluster::gossiping::has_view;
use crate::cluster::liveness::Liveness;
use crate::node::Node;
use crate::time::cluster_clock::ClockStatus;

/// A member, as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The member's id.
    pub id: NodeId,
    /// Its membership state.
    pub state: MemberState,
    /// The datacenter it is in.
    pub datacenter: String,
    /// The rack it is in.
    pub rack: String,
    /// Where clients connect, if known.
    pub redis: String,
    /// Where peers connect, if known.
    pub peers: String,
    /// Its other ports for clients.
    pub ports: api::RolePorts,
    /// Its liveness.
    pub liveness: Liveness,
    /// Whether it uses the view of this node.
    pub agrees: bool,
}

impl Node<dyn Store> {
    /// Returns all current and former members, including this node, sorted by id.
    #[must_use]
    pub fn members(&self) -> Vec<MemberStatus> {
        let roster = &self.cx.membership.roster;
        let member = |one: &Member| {
            let id = one.id;
            let contact = roster.contacts.get(&id).cloned().unwrap_or_default();
            MemberStatus {
                id,
                state: one.state,
                datacenter: one.datacenter.clone(),
                rack: one.rack.clone(),
                redis: contact.redis,
                peers: contact.peers,
                ports: contact.ports,
                liveness: self.cx.liveness(id),
                agrees: has_view(&self.cx, id),
            }
        };
        roster.view.members().map(member).collect()
    }

    /// Returns the other members that have not left, in ascending order.
    pub fn other_members(&self) -> impl Iterator<Item = NodeId> {
        self.cx.other_members()
    }

    /// Returns every node that has been a member, or has had a link to this one.
    pub fn known_peers(&self) -> impl Iterator<Item = NodeId> {
        self.cx.peers.keys().copied()
    }

    /// Returns whether this node has a link to a peer.
    #[must_use]
    pub fn is_linked_to(&self, peer: NodeId) -> bool {
        self.cx.is_reachable(peer)
    }

    /// Returns a number that grows with every change of the roster.
    #[must_use]
    pub const fn members_version(&self) -> u64 {
        self.cx.membership.version
    }

    /// Returns the roster, to send to a node that is admitted.
    #[must_use]
    pub fn roster(&self) -> Roster {
        self.cx.membership.roster.clone()
    }

    /// Returns whether no change of members or settings is under way.
    #[must_use]
    pub fn is_at_rest(&self) -> bool {
        self.cx.membership.roster.view.is_at_rest()
    }

    /// Returns how often the view has changed.
    #[must_use]
    pub const fn view_epoch(&self) -> Epoch {
        self.cx.membership.roster.view.epoch()
    }

    /// The owners that serve reads, for every shard in ascending order.
    #[must_use]
    pub fn owners(&self) -> Vec<Vec<NodeId>> {
        let owners = |shard| self.cx.topology.owners(shard).iter().map(|one| one.node).collect();
        (0..self.cx.topology.shard_count()).map(owners).collect()
    }

    /// Whether the owners from before the last change are known to have adopted it, so that a
    /// former owner may be stopped for good.
    #[must_use]
    pub fn is_view_acknowledged(&self) -> bool {
        self.cx.topology.is_settled()
    }

    /// Returns how far the majority of wall clocks is ahead of cluster time.
    #[must_use]
    pub const fn calendar_ahead_ms(&self) -> i64 {
        self.cx.clock.calendar_ahead_ms()
    }

    /// Returns how this node's clocks compare with those of the others.
    #[must_use]
    pub fn clock_status(&self) -> ClockStatus {
        self.cx.clock.status()
    }
}
