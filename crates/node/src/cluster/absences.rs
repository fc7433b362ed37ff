//! Since when a member has got nothing: what was born later, it cannot have renewed.
//!
//! Each node saves and announces since when it has had no link to a member. That holds across its
//! restarts, because a node that is down sends nothing. Any owner passes writes on, so the latest
//! of their times counts.

use causality::{Millis, NodeId};

use super::views::send_view;
use crate::context::Context;

/// A link that is back within this time costs no checkpoint and no announcement.
const BRIEF_MS: u64 = 5_000;

/// Notes the watched members whose links have been down for a while.
pub(crate) fn note_unlinked(cx: &mut Context) {
    cx.is_apart = lacks_a_majority(cx);
    let time = cx.time();
    let mut unlinked = cx.membership.unlinked.clone();
    for (node, peer) in cx.peers.iter_mut().filter(|(_, peer)| !peer.is_linked) {
        let span_ms = cx.now.since(*peer.unlinked_since.get_or_insert(cx.now));
        if span_ms >= BRIEF_MS && peer.watch.is_some() && cx.clock.is_certain() {
            unlinked.entry(*node).or_insert(time.minus(span_ms));
        }
    }
    unlinked.retain(|node, _| cx.is_member(*node));
    if unlinked != cx.membership.unlinked {
        cx.membership.unlinked = unlinked;
        cx.store.ask_for_checkpoint();
        tell_contacts(cx);
    }
}

/// Ends a member's absence. Clients do not wait for the checkpoint: if this node crashes before it,
/// the later times of the other owners still hold.
pub(crate) fn note_linked(cx: &mut Context, node: NodeId) {
    cx.peers.entry(node).or_default().unlinked_since = None;
    cx.is_apart = cx.is_apart && lacks_a_majority(cx);
    if cx.membership.unlinked.remove(&node).is_some() {
        cx.store.ask_for_checkpoint();
        tell_contacts(cx);
    }
}

/// Forgets the beginnings of all absences, after cluster time has stepped. Those that last are
/// noted again, in the new time.
pub(super) fn forget_absences(cx: &mut Context) {
    if !std::mem::take(&mut cx.membership.unlinked).is_empty() {
        cx.store.ask_for_checkpoint();
        tell_contacts(cx);
    }
}

/// Whether half of some datacenter's owners, or more, are out of reach.
fn lacks_a_majority(cx: &Context) -> bool {
    let lacks_in = |shard| {
        let owners = cx.topology.all_owners(shard);
        owners.iter().filter(|absent| !cx.is_reachable(absent.node)).any(|absent| {
            let there = owners.iter().filter(|owner| owner.datacenter == absent.datacenter);
            2 * there.clone().filter(|owner| cx.is_reachable(owner.node)).count() <= there.count()
        })
    };
    cx.peers.values().any(|peer| !peer.is_linked) && cx.replicas.shards().any(lacks_in)
}

fn tell_contacts(cx: &mut Context) {
    for peer in cx.contacts() {
        send_view(cx, peer);
    }
}

/// Returns since when no owner in reach has had a link to any owner out of reach.
pub(crate) fn cut_off_since(cx: &Context, shard: u16) -> Option<Millis> {
    let owners = cx.topology.everyone(shard);
    let mut since = None;
    for owner in owners.iter().filter(|owner| cx.is_reachable(**owner)) {
        let peer = cx.peers.get(owner);
        let unlinked = peer.map_or(&cx.membership.unlinked, |peer| &peer.standing.unlinked);
        for absent in owners.iter().filter(|owner| !cx.is_reachable(**owner)) {
            since = since.max(Some(*unlinked.get(absent)?));
        }
    }
    since
}
