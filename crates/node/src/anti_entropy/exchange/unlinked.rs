//! Owners without a direct link request each other's clocks through a third node.
//!
//! Writes reach such an owner through the exchange with a third owner. Without these requests the
//! writer would not learn of it: while the link is down, convergence would stay unknown and the log
//! would grow.

use causality::NodeId;
use wire::{ControlMessage, ShardId};

use crate::cluster::gossiping::send_control;
use crate::cluster::shard_reports::SHARDS_PER_REQUEST;
use crate::context::Context;

/// Asks the owners that cannot be reached whether they have what was written here.
pub(super) fn probe_unlinked(cx: &mut Context) {
    let is_asked = |peer: &NodeId| {
        !cx.is_reachable(*peer) && cx.is_member(*peer) && cx.ledger.writes_behind(*peer) > 0
    };
    let unlinked: Vec<NodeId> = cx.peers.keys().copied().filter(is_asked).collect();
    if unlinked.is_empty() {
        return;
    }
    // The open shards may not fit into one request, so each round starts at a different one.
    let mut open: Vec<ShardId> = cx.ledger.open_shards().into_iter().map(ShardId).collect();
    let first = cx.next_request % open.len().max(1) as u64;
    open.rotate_left(usize::try_from(first).expect("less than a length"));
    let owned_by = |peer: &NodeId| {
        let owners = |shard: &ShardId| cx.topology.other_owners(shard.0).contains(peer);
        open.iter().copied().filter(owners).collect::<Vec<_>>()
    };
    let questions: Vec<_> = unlinked.into_iter().map(|peer| (peer, owned_by(&peer))).collect();
    let view = cx.view_hash();
    for (peer, mut shards) in questions {
        shards.truncate(SHARDS_PER_REQUEST);
        send_control(cx, peer, ControlMessage::ReportsRequest { view, shards });
    }
}
