//! Contacts: the peers to which this node speaks in every round, although nothing has happened.
//!
//! A node *watches* the other owners of its shards, and for a while any peer that it forwards calls
//! to. It tells them so with its view, and they keep up a flow of views and digests, whose absence
//! it can judge. The primaries of its shards, and those that it calls, it also *follows*: they send
//! it their claims. Of all other peers it knows only what gossip says. So the traffic of an idle
//! node depends on the number of its shards, and not on the size of the cluster.
//!
//! Changes still go to every peer. In case such a message is lost, each round also *visits* one
//! peer, which gets a view, a digest and a claim.

use causality::{Instant, NodeId};
use sorted::CompactSort as _;

use super::liveness::Liveness;
use super::peer::{Peer, Watch};
use super::ranks::spread_ranks;
use super::views::send_view;
use crate::context::Context;
use crate::effect::Effect;
use crate::timing::WATCH_MS;

/// Watches the peers that are needed now, lets go of those that are not, and moves the visit on.
pub(crate) fn review_contacts(cx: &mut Context) {
    watch_owners(cx);
    spread_ranks(cx);
    // Its announcement may have been lost, and its answers count for nothing without one.
    let view = Some(cx.view_hash());
    let is_unsure = |(_, peer): &(&NodeId, &Peer)| {
        let since = peer.linked_since.max(cx.membership.since);
        peer.is_linked && peer.view != view && since.plus(cx.config.exchange_interval_ms) <= cx.now
    };
    for node in Vec::from_iter(cx.peers.iter().filter(is_unsure).map(|(node, _)| *node)) {
        cx.watch(node);
    }
    for node in Vec::from_iter(cx.peers.iter().filter_map(|(node, it)| it.watch.map(|_| *node))) {
        let_go(cx, node);
    }
    let last = cx.visited.unwrap_or(cx.config.me);
    let mut others = cx.peers.iter().filter(|(_, peer)| peer.is_linked).map(|(node, _)| *node);
    let first = others.clone().next();
    cx.visited = others.find(|node| *node > last).or(first);
}

/// Ends as much of a watch as is no longer needed. That of a silent peer stays, or the peer would
/// be presumed alive again.
fn let_go(cx: &mut Context, node: NodeId) {
    let is_silent = cx.is_reachable(node) && !cx.is_responsive(node);
    let is_over = |at: Instant| at.plus(WATCH_MS) <= cx.now && !is_silent;
    let Some(Peer { watch, .. }) = cx.peers.get_mut(&node) else { return };
    if watch.take_if(|it| is_over(it.needed_at)).is_some()
        || watch.as_mut().and_then(|it| it.followed_at.take_if(|at| is_over(*at))).is_some()
    {
        send_view(cx, node);
    }
}

/// Watches the owners of every shard of which this node has a replica, also as a fallback node.
pub(crate) fn watch_owners(cx: &mut Context) {
    let shards = cx.replicas.shards().chain(cx.fallbacks.shards());
    let mut owners = Vec::from_iter(shards.flat_map(|it| cx.topology.everyone(it)).copied());
    owners.compact_sort();
    owners.dedup();
    for owner in owners {
        cx.watch(owner);
    }
}

impl Context {
    /// Begins to watch a peer, or goes on doing so.
    fn watch(&mut self, node: NodeId) {
        self.renew_watch(node, None);
    }

    /// The same, with its claims.
    pub(crate) fn follow(&mut self, node: NodeId) {
        self.renew_watch(node, Some(self.now));
    }

    fn renew_watch(&mut self, node: NodeId, followed_at: Option<Instant>) {
        let Some(old) = self.peers.get(&node).map(|peer| peer.watch) else { return };
        let watch = Watch {
            since: old.map_or_else(|| self.heard_at(node), |old| old.since),
            needed_at: self.now,
            followed_at: followed_at.or(old.and_then(|old| old.followed_at)),
        };
        self.peers.entry(node).and_modify(|peer| peer.watch = Some(watch));
        let begins_following = followed_at.is_some() && old.and_then(|it| it.followed_at).is_none();
        if begins_following {
            self.emit(Effect::Followed(node));
        }
        if old.is_none() || begins_following {
            send_view(self, node);
        }
    }

    pub(crate) fn is_followed(&self, node: NodeId) -> bool {
        self.peers.get(&node).and_then(|peer| peer.watch?.followed_at).is_some()
    }

    /// Whether a peer is sent every claim, also if it owns none of the claimed shards here.
    pub(crate) fn wants_claims(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.standing.is_following)
            || !self.shares_view(node)
    }

    pub(crate) fn is_watched(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.watch.is_some())
    }

    pub(crate) fn is_contact(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(Peer::is_contact)
    }

    /// Whether a peer owns a shard of which this node has a replica.
    pub(crate) fn shares_a_shard_with(&self, node: NodeId) -> bool {
        self.replicas.shards().any(|shard| self.topology.is_owner(shard, node))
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
            Some(watch) => peer.last_heard.max(watch.since),
            None if self.liveness(node) == Liveness::Up => self.now,
            None => peer.last_heard,
        }
    }
}
