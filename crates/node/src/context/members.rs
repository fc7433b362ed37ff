//! Membership queries that all components use.

use causality::{Actor, Incarnation, NodeId};
use placement::{MemberState, ViewHash};

use super::Context;
use crate::cluster::levels::Owners;
use crate::cluster::liveness::Liveness;
use crate::cluster::membership::LOAD_KEY;
use crate::cluster::roster;
use crate::fallbacks::actor::{is_fallback_actor, node_incarnation};
use crate::fallbacks::late::is_late_actor;
use crate::mutation::Mutation;

/// The gossip rounds in which a node that was taken for down has shown that it is not.
const REFUTING_ROUNDS: u64 = 4;

/// After so many rounds of silence, a peer that gossip has never seen alive is down.
const SILENT_ROUNDS: u64 = 20;

impl Context {
    pub(crate) fn linked_peers(&self) -> Vec<NodeId> {
        self.peers.iter().filter(|(_, peer)| peer.is_linked).map(|(id, _)| *id).collect()
    }

    pub(crate) fn is_reachable(&self, node: NodeId) -> bool {
        node == self.config.me || self.peers.get(&node).is_some_and(|peer| peer.is_linked)
    }

    /// Whether a linked peer has been [heard](Self::heard_at) recently.
    pub(crate) fn is_responsive(&self, node: NodeId) -> bool {
        let pause_ms = self.config.exchange_interval_ms.max(self.config.gossip.interval_ms);
        self.is_heard_within(node, 2 * pause_ms)
    }

    pub(crate) fn is_heard_within(&self, node: NodeId, span_ms: u64) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.is_linked)
            && self.now < self.heard_at(node).plus(span_ms)
    }

    /// Whether a peer that should speak in every round has not for many.
    fn has_fallen_silent(&self, node: NodeId) -> bool {
        let Some(peer) = self.peers.get(&node).filter(|peer| peer.watch.is_some()) else {
            return false;
        };
        let since = self.heard_at(node).max(peer.linked_since);
        self.now.since(since) > self.rounds_ms(SILENT_ROUNDS)
    }

    /// Returns a node's liveness. It is used for routing, never to decide membership.
    pub(crate) fn liveness(&self, node: NodeId) -> Liveness {
        let seems = match self.own_state().is_out() {
            // Members do not gossip with a node that was removed. It still hands its data off to
            // them.
            true => gossip::Liveness::Unknown,
            false => match self.membership.gossip.liveness(node) {
                // Gossip suspects only a peer that it has seen alive.
                gossip::Liveness::Unknown if self.has_fallen_silent(node) => gossip::Liveness::Down,
                known => known,
            },
        };
        // A node answers no probe during a long command, and refutes the rumour only afterwards.
        let was_busy = || {
            let busy_at = self.peers.get(&node).and_then(|peer| peer.busy_at);
            // If this node has been busy too, the peer's later word may be unread.
            let is_unread = |at| self.pauses.is_busy_since(at, self.now);
            busy_at.is_some_and(|at| {
                self.now.since(at) < self.rounds_ms(REFUTING_ROUNDS) || is_unread(at)
            })
        };
        let is_excused = seems == gossip::Liveness::Down && was_busy();
        Liveness::of(
            self.is_reachable(node),
            if is_excused { gossip::Liveness::Suspect } else { seems },
        )
    }

    /// Returns the load that a node has gossiped: the bit length of its number of pending calls, so
    /// that the value changes only when that number doubles or halves.
    pub(crate) fn load(&self, node: NodeId) -> Option<u8> {
        let value = self.membership.gossip.get(node, LOAD_KEY)?;
        value.first().copied()
    }

    /// Returns whether a node can be reached, perhaps through others only.
    pub(crate) fn seems_alive(&self, node: NodeId) -> bool {
        let seems = self.membership.gossip.liveness(node);
        self.is_reachable(node)
            || matches!(seems, gossip::Liveness::Alive | gossip::Liveness::Suspect)
    }

    /// The other members, except removed ones.
    pub(crate) fn other_members(&self) -> impl Iterator<Item = NodeId> {
        roster::other_members(&self.membership.roster, self.config.me)
    }

    pub(crate) fn is_member(&self, node: NodeId) -> bool {
        let member = self.membership.roster.view.get(node);
        member.is_some_and(|member| !member.state.is_out())
    }

    /// Returns whether a node is a member, or was one.
    pub(crate) fn has_member(&self, node: NodeId) -> bool {
        self.membership.roster.view.get(node).is_some()
    }

    /// Returns the hash of this node's current view.
    pub(crate) const fn view_hash(&self) -> ViewHash {
        self.membership.view_hash
    }

    /// This node's own membership state.
    pub(crate) fn own_state(&self) -> MemberState {
        let own = self.membership.roster.view.get(self.config.me);
        own.map_or(MemberState::Removed, |own| own.state)
    }

    /// Whether a node has announced this node's view on the current link, so its answers count.
    pub(crate) fn shares_view(&self, node: NodeId) -> bool {
        let view = Some(self.view_hash());
        node == self.config.me || self.peers.get(&node).is_some_and(|peer| peer.view == view)
    }

    /// The owner sets in each of which a write must meet its level.
    pub(crate) fn write_sets(&self, shard: u16) -> &[Owners] {
        let sets = self.topology.sets(shard);
        if self.is_mutated(Mutation::LevelInOldOwnersOnly) {
            return sets.get(..1).unwrap_or_default();
        }
        sets
    }

    /// The incarnation that a node has announced; 0 if it has announced none.
    pub(crate) fn incarnation_of(&self, node: NodeId) -> Incarnation {
        if node == self.config.me {
            return self.config.incarnation;
        }
        roster::incarnation_of(&self.membership.roster, node)
    }

    /// Whether an actor has minted for fallback replicas in an earlier incarnation of its node.
    pub(crate) fn is_past_fallback(&self, actor: Actor) -> bool {
        is_fallback_actor(actor) && node_incarnation(actor) < self.incarnation_of(actor.node())
    }

    /// Whether an actor is the one under which a node's present incarnation mints.
    pub(crate) fn is_present_actor_of(&self, node: NodeId, actor: Actor) -> bool {
        actor.node() == node
            && !is_fallback_actor(actor)
            && !is_late_actor(actor)
            && actor.incarnation() >= self.incarnation_of(node)
    }

    /// Whether an actor provably mints no more dots.
    pub(crate) fn is_over(&self, actor: Actor) -> bool {
        let (node, incarnation) = (actor.node(), actor.incarnation());
        if actor == self.config.actor() {
            return false;
        }
        let is_past = !is_fallback_actor(actor) && incarnation < self.incarnation_of(node);
        is_past || is_late_actor(actor) || self.has_member(node) && !self.is_member(node)
    }
}
