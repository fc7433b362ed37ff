//! Which node subscribes for its datacenter, and where.
//!
//! Each node decides that from what it knows. Safety never rests on it: two subscribers only waste
//! bytes, and without any the exchange opens repair streams.

use causality::NodeId;
use sorted::VecMap;

use crate::cluster::levels::Nodes;
use crate::cluster::peer::Peer;
use crate::context::Context;
use crate::primaries::Primaries;

/// A peer that has been silent for this long is replaced, if another is heard.
const SILENCE_MS: u64 = 2_000;

/// The first shards of the scopes in which this node has replicas.
pub(super) fn scopes(cx: &Context) -> impl Iterator<Item = u16> {
    let count = if cx.topology.is_one_scope() { 1 } else { usize::MAX };
    cx.replicas.shards().take(count).map(|shard| cx.scope(shard).start)
}

/// The owners of a scope in each other datacenter.
pub(super) fn far_datacenters(cx: &Context, scope: u16) -> VecMap<usize, Nodes> {
    let mut datacenters: VecMap<usize, Nodes> = VecMap::new();
    for owner in cx.topology.all_owners(scope).iter().filter(|owner| !owner.is_local) {
        datacenters.entry(owner.datacenter).or_default().push(owner.node);
    }
    datacenters
}

/// The other owners of a scope in this datacenter.
pub(super) fn neighbours(cx: &Context, scope: u16) -> Nodes {
    let owners = cx.topology.all_owners(scope).iter();
    owners.filter(|it| it.is_local && it.node != cx.config.me).map(|it| it.node).collect()
}

pub(super) fn is_heard(cx: &Context, node: NodeId) -> bool {
    cx.is_responsive(node) || cx.is_heard_within(node, SILENCE_MS)
}

/// Whether this node should subscribe to some owners' datacenter. That is the primary, unless it
/// has no link there or no room on its disk; then it is the first owner that has both.
pub(super) fn is_subscriber(cx: &Context, primaries: &Primaries, scope: u16, far: &Nodes) -> bool {
    let me = cx.config.me;
    if cx.is_starting()
        || !cx.topology.is_owner(scope, me)
        || !far.iter().any(|node| cx.is_reachable(*node))
    {
        return false;
    }
    let primary = primaries.primary_of(cx.now, scope);
    let rank = |node| (!cx.fitness_of(node).has_room, primary != Some(node), node);
    // When a partition heals, the links of all neighbours come back at about the same time.
    let is_settled = |peer: &Peer| peer.is_linked && peer.linked_since.plus(SILENCE_MS) <= cx.now;
    let has_just_healed = !far.iter().filter_map(|node| cx.peers.get(node)).any(is_settled);
    let is_able = |node: &NodeId| {
        let Some(standing) = cx.peers.get(node).map(|peer| &peer.standing) else { return false };
        is_heard(cx, *node)
            && !standing.is_starting
            && (has_just_healed || !far.iter().all(|it| standing.unlinked.contains_key(it)))
    };
    neighbours(cx, scope).into_iter().filter(is_able).all(|node| rank(me) < rank(node))
}

/// Chooses the source among a datacenter's owners: its primary, or else any that is heard.
pub(super) fn choose_source(
    cx: &Context,
    owners: &Nodes,
    inviter: Option<NodeId>,
    current: Option<NodeId>,
) -> Option<NodeId> {
    let is_any_heard = owners.iter().any(|node| is_heard(cx, *node));
    let rank = |node: &NodeId| {
        let is_invited = is_any_heard && inviter == Some(*node);
        (!is_heard(cx, *node), !is_invited, current != Some(*node), *node)
    };
    owners.iter().copied().filter(|node| cx.is_reachable(*node)).min_by_key(rank)
}
