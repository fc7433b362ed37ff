//! The table of peers: added by membership or gossip, dropped on removal.
//!
//! Gossip never changes membership. A discovered node is reported and monitored, and may be evicted
//! to make room for a member.

use super::Gossip;
use crate::ids::{Identity, NodeId};
use crate::liveness::{Liveness, Origin};
use crate::outbox::{Outbox, Output, Refusal};
use crate::timers::Timer;

/// The result of looking up an identity from a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Discovery {
    /// It is in the table with this generation, possibly just added.
    Current,
    /// The table has a newer generation.
    Stale,
    /// It was removed from the cluster.
    Removed,
    /// There is no room for it.
    Full,
}

impl Gossip {
    pub(super) fn add_peer(&mut self, node: NodeId, out: &mut Outbox) {
        if let Some(peer) = self.peers.get_mut(node) {
            peer.origin = Origin::Configured;
            return;
        }
        let refusal = match self.add_peer_refusal(node) {
            Some(refusal) => refusal,
            None => return self.peers.insert(node, Origin::Configured, None, self.now),
        };
        out.push(Output::Refused { node, refusal });
    }

    fn add_peer_refusal(&mut self, node: NodeId) -> Option<Refusal> {
        if node == self.me.node {
            return Some(Refusal::Myself);
        }
        if self.removed.contains(&node) {
            return Some(Refusal::Removed);
        }
        if self.peers.len() >= self.config.node_count_max {
            match self.peers.evictable() {
                Some(evicted) => self.forget(evicted),
                None => return Some(Refusal::PeersFull),
            }
        }
        None
    }

    pub(super) fn remove_peer(&mut self, node: NodeId, out: &mut Outbox) {
        if node == self.me.node {
            return out.push(Output::Refused { node, refusal: Refusal::Myself });
        }
        let is_full = self.removed.len() >= self.config.removed_count_max;
        if is_full && !self.removed.contains(&node) {
            return out.push(Output::Refused { node, refusal: Refusal::RemovedFull });
        }
        self.removed.insert(node);
        self.forget(node);
    }

    fn forget(&mut self, node: NodeId) {
        self.peers.remove(node);
        self.store.remove(node);
        self.rumors.forget(node);
        self.timers.clear(Timer::Suspicion(node));
        self.probe = self.probe.take().filter(|probe| probe.target.node != node);
    }

    /// Adds a node to the table or advances its generation, if allowed.
    pub(super) fn discover(&mut self, identity: Identity, out: &mut Outbox) -> Discovery {
        let Identity { node, generation } = identity;
        assert_ne!(node, self.me.node, "a node does not meet itself");
        match self.peers.get(node).map(|peer| peer.generation) {
            Some(Some(known)) if known == generation => return Discovery::Current,
            Some(Some(known)) if known > generation => return Discovery::Stale,
            Some(_) => self.reset_restarted(identity, out),
            None if self.removed.contains(&node) => return Discovery::Removed,
            None if self.peers.len() >= self.config.node_count_max => return Discovery::Full,
            None => {
                self.peers.insert(node, Origin::Discovered, Some(generation), self.now);
            }
        }
        self.store.renew(identity);
        out.push(Output::Met(identity));
        Discovery::Current
    }

    /// Resets a restarted node. Its liveness is unknown until new heartbeats arrive.
    fn reset_restarted(&mut self, identity: Identity, out: &mut Outbox) {
        let before = self.liveness(identity.node);
        self.peers.restart(identity.node, identity.generation, self.now);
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
