//! Chooses fallback nodes for owners that are down, if sloppy quorums are enabled.
//!
//! The fallback nodes of a datacenter's owners are the next healthy nodes there in placement order.
//! So nodes that agree on members and liveness choose the same ones, and reads find the writes.

use causality::NodeId;

use crate::cluster::levels::FallbackNode;
use crate::cluster::liveness::Liveness;
use crate::context::Context;
use crate::mutation::Mutation;

/// Finds a fallback node for each owner that is down, one node for one owner; none in strict
/// mode.
pub(crate) fn fallback_nodes(cx: &Context, shard: u16) -> Vec<FallbackNode> {
    let mut found: Vec<FallbackNode> = Vec::new();
    if !cx.is_sloppy() && !cx.is_mutated(Mutation::FallbacksCountAsOwners) {
        return found;
    }
    for owner in cx.topology.owners(shard).iter() {
        if !is_down(cx, owner.node) {
            continue;
        }
        let mut nodes = cx.topology.successors(shard, owner.node).into_iter();
        let is_free = |node: &NodeId| found.iter().all(|fallback_node| fallback_node.node != *node);
        if let Some(node) = nodes.find(|node| is_free(node) && is_healthy(cx, *node)) {
            found.push(FallbackNode { node, owner: owner.node });
        } else {
            marks::hit!(no_fallback_node_left);
        }
    }
    found
}

/// The first healthy fallback node in this datacenter, for when no owner is reachable.
pub(crate) fn first_fallback_node(cx: &Context, shard: u16) -> NodeId {
    let nodes = cx.topology.successors(shard, cx.config.me);
    nodes.into_iter().find(|node| is_healthy(cx, *node)).unwrap_or(cx.config.me)
}

fn is_down(cx: &Context, node: NodeId) -> bool {
    node != cx.config.me && cx.liveness(node) == Liveness::Down
}

fn is_healthy(cx: &Context, node: NodeId) -> bool {
    node == cx.config.me || cx.liveness(node) == Liveness::Up
}

/// The fallback nodes of a shard that this node does not own, with this node among them.
pub(crate) fn fallback_nodes_with_me(cx: &Context, shard: u16) -> Vec<FallbackNode> {
    let mut fallback_nodes = fallback_nodes(cx, shard);
    let is_in = fallback_nodes.iter().any(|fallback_node| fallback_node.node == cx.config.me);
    if let (false, Some(last)) = (is_in, fallback_nodes.last_mut()) {
        last.node = cx.config.me;
    }
    fallback_nodes
}
