//! The table of peers: added by membership or gossip, dropped on removal.
//!
//! Gossip never changes membership. A discovered node is monitored, and may be evicted to make
//! room for a member.

use causality::NodeId;

use super::Gossip;
use crate::event::Output;
use crate::ids::Identity;
use crate::liveness::{Liveness, Origin};
use crate::timers::Timer;

impl Gossip {
    /// Adds a member, unless it was removed before, or the table is full of members.
    pub(super) fn add_peer(&mut self, node: NodeId) {
        if let Some(peer) = self.peers.get_mut(node) {
            peer.origin = Origin::Configured;
            return;
        }
        if node == self.me.node || self.removed.contains(&node) {
            return;
        }
        if self.peers.len() >= self.config.node_count_max {
            let Some(evicted) = self.peers.evictable() else { return };
            self.forget(evicted);
        }
        self.peers.insert(node, Origin::Configured, None);
    }

    /// Forgets a peer for good. It stays known if no more removals can be remembered.
    pub(super) fn remove_peer(&mut self, node: NodeId) {
        if node != self.me.node && self.removed.len() < self.config.removed_count_max {
            self.removed.insert(node);
            self.forget(node);
        }
    }

    fn forget(&mut self, node: NodeId) {
        self.peers.remove(node);
        self.store.remove(node);
        self.rumors.forget(node);
        self.timers.clear(Timer::Suspicion(node));
        self.probe = self.probe.take().filter(|probe| probe.target.node != node);
    }

    /// Adds a node to the table or advances its generation, if allowed. Returns whether the table
    /// has this identity now.
    pub(super) fn discover(&mut self, identity: Identity, out: &mut Vec<Output>) -> bool {
        let Identity { node, generation } = identity;
        assert_ne!(node, self.me.node, "a node does not meet itself");
        match self.peers.get(node).map(|peer| peer.generation) {
            Some(Some(known)) if known >= generation => return known == generation,
            Some(_) => self.reset_restarted(identity, out),
            None if !self.may_discover(node) => return false,
            None => self.peers.insert(node, Origin::Discovered, Some(generation)),
        }
        self.store.renew(identity);
        true
    }

    /// Resets a restarted node. Its liveness is unknown until new heartbeats arrive.
    fn reset_restarted(&mut self, identity: Identity, out: &mut Vec<Output>) {
        let before = self.liveness(identity.node);
        self.peers.restart(identity.node, identity.generation);
        self.rumors.forget(identity.node);
        self.timers.clear(Timer::Suspicion(identity.node));
        if before != Liveness::Unknown {
            out.push(Output::LivenessChanged { identity, liveness: Liveness::Unknown });
        }
    }

    /// Whether a node is in the table or could be added.
    pub(super) fn may_discover(&self, node: NodeId) -> bool {
        let has_room = self.peers.len() < self.config.node_count_max;
        let is_known = node == self.me.node || self.peers.get(node).is_some();
        is_known || (has_room && !self.removed.contains(&node))
    }
}
