//! Contacts: the peers to which this node speaks in every round, although nothing has happened.
//!
//! A node *watches* the other owners of its shards, and for a while any peer that it forwards calls
//! to. It tells them so with its view, and they keep up a flow of views, digests and claims, whose
//! absence it can judge. Of all other peers it knows only what gossip says. So the traffic of an
//! idle node depends on the number of its shards, and not on the size of the cluster.
//!
//! Changes still go to every peer at once. In case such a message is lost, each round also *visits*
//! one peer that is no contact.

use causality::{Instant, NodeId};

use super::liveness::Liveness;
use super::peer::{Peer, Watch};
use super::views::send_view;
use crate::context::Context;
use crate::mutation::Mutation;
use crate::timing::WATCH_MS;

/// Watches the peers that are needed now, lets go of those that are not, and moves the visit on.
pub(crate) fn review_contacts(cx: &mut Context) {
    watch_owners(cx);
    // Its announcement may have been lost, and its answers count for nothing without one.
    let view = Some(cx.view_hash());
    let is_unsure = |(_, peer): &(&NodeId, &Peer)| {
        let since = peer.linked_since.max(cx.membership.since);
        peer.is_linked && peer.view != view && since.plus(cx.config.exchange_interval_ms) <= cx.now
    };
    for node in Vec::from_iter(cx.peers.iter().filter(is_unsure).map(|(node, _)| *node)) {
        cx.watch(node);
    }
    // A silent peer stays watched, or it would be presumed alive again.
    let is_over = |(node, peer): &(&NodeId, &Peer)| {
        peer.watch.is_some_and(|watch| watch.needed_at.plus(WATCH_MS) <= cx.now)
            && (!peer.is_linked || cx.is_responsive(**node))
    };
    for node in Vec::from_iter(cx.peers.iter().filter(is_over).map(|(node, _)| *node)) {
        cx.peers.entry(node).and_modify(|peer| peer.watch = None);
        send_view(cx, node);
    }
    let last = cx.visited.unwrap_or(cx.config.me);
    let others = cx.peers.iter().filter(|(_, peer)| peer.is_linked && !peer.is_contact());
    let mut others = others.map(|(node, _)| *node);
    let first = others.clone().next();
    cx.visited = others.find(|node| *node > last).or(first);
}

/// Watches the owners of every shard of which this node has a replica, also as a fallback node.
pub(crate) fn watch_owners(cx: &mut Context) {
    let shards = cx.replicas.shards().chain(cx.fallbacks.shards());
    let mut owners = Vec::from_iter(shards.flat_map(|it| cx.topology.everyone(it)).copied());
    owners.sort_unstable();
    owners.dedup();
    for owner in owners {
        cx.watch(owner);
    }
}

impl Context {
    /// Begins to watch a peer, or goes on doing so.
    pub(crate) fn watch(&mut self, node: NodeId) {
        let needed_at = self.now;
        let Some(peer) = self.peers.get_mut(&node) else { return };
        if let Some(watch) = &mut peer.watch {
            watch.needed_at = needed_at;
            return;
        }
        let watch = Watch { since: self.heard_at(node), needed_at };
        self.peers.entry(node).and_modify(|peer| peer.watch = Some(watch));
        send_view(self, node);
    }

    pub(crate) fn is_watched(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.watch.is_some())
    }

    /// The contacts that have a link, and the peer that is visited in this round.
    pub(crate) fn contacts(&self) -> Vec<NodeId> {
        let is_due = |(node, peer): &(&NodeId, &Peer)| {
            peer.is_linked && (peer.is_contact() || self.visited == Some(**node))
        };
        self.peers.iter().filter(is_due).map(|(node, _)| *node).collect()
    }

    /// When a peer's silence began. One that is not watched has no reason to speak, so it counts as
    /// heard until gossip suspects it.
    pub(crate) fn heard_at(&self, node: NodeId) -> Instant {
        let Some(peer) = self.peers.get(&node) else { return Instant(0) };
        match peer.watch {
            _ if self.is_mutated(Mutation::UnwatchedTakenForSilent) => peer.last_heard,
            Some(watch) => peer.last_heard.max(watch.since),
            None if self.liveness(node) == Liveness::Up => self.now,
            None => peer.last_heard,
        }
    }
}
