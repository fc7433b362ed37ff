//! Runs gossip, publishes this node's load and view, and reads what peers have published.
//!
//! Invariants: gossip runs inside [`Node::handle`](crate::Node::handle), with its deadlines among
//! the node's; liveness is an estimate that decides routing, never membership.

use causality::{Instant, NodeId};
use codec::{Coded, Reader, coded_struct};
use gossip::{Generation, Identity, Output};
use placement::ViewHash;
use wire::{ControlMessage, Rank, RosterHash, ShardId};

use super::membership::{LOAD_KEY, start_gossip};
use super::roster::SavedMembership;
use crate::context::Context;

/// After this many gossip rounds a view is settled even if a live member has not confirmed it.
pub(super) const SETTLE_ROUNDS: u64 = 30;

/// The grace period for contacting peers after a start or a change, in rounds.
const GRACE_ROUNDS: u64 = 3;

/// The gossip key under which a node publishes its view.
const VIEW_KEY: &str = "view";

/// The state that a node publishes through gossip.
#[derive(Clone, Copy, Debug)]
pub(super) struct Published {
    pub(super) view: ViewHash,
    roster: RosterHash,
    /// Whether all its shards are bootstrapped.
    pub(super) is_bootstrapped: bool,
    /// Whether it holds operations of past incarnations for other owners.
    keeps_retired_ops: bool,
    /// See [`has_outlived_earlier`].
    pub(super) has_outlived_earlier: bool,
}

coded_struct!(Published { view, roster, is_bootstrapped, keeps_retired_ops, has_outlived_earlier });

/// The membership state to save for the next incarnation.
pub(crate) fn saved_membership(cx: &Context) -> SavedMembership {
    // A replica that is about to be dropped may be gone when the next incarnation starts.
    let dropped = cx.transfers.given_up.keys().filter(|shard| cx.replicas.contains(**shard));
    let mut ranks = cx.ranks.own.clone();
    ranks.extend(dropped.map(|shard| (ShardId(*shard), Rank::None)));
    SavedMembership {
        ranks,
        roster: cx.membership.roster.clone(),
        base: cx.membership.base.clone(),
        bootstrapping: cx.transfers.lacking(),
        settled_until: cx.settling.until,
        unlinked: cx.membership.unlinked.clone(),
        removals: cx.losses.unconfirmed.saved(),
    }
}

/// Runs the gossip that is due.
pub(crate) fn gossip(cx: &mut Context, waiting_count: usize) {
    if cx.membership.next_deadline() <= cx.now {
        let load = waiting_count.bit_width();
        let value = [u8::try_from(load).unwrap_or(u8::MAX)];
        publish_value(cx, LOAD_KEY, &value);
        publish_view(cx);
        gossip_event(cx, gossip::Event::Woken);
    }
}

/// Sets a value that gossip spreads to every peer.
fn publish_value(cx: &mut Context, key: &str, value: &[u8]) {
    let published = cx.membership.gossip.set(key, value);
    published.expect("a few short keys with short values are within all bounds");
}

pub(crate) fn gossip_event(cx: &mut Context, event: gossip::Event) {
    let teller = match &event {
        gossip::Event::Received(message) => Some(message.sender.node),
        _ => None,
    };
    let mut outputs = Vec::new();
    cx.membership.gossip.handle(gossip::Millis(cx.now.0), event, &mut outputs);
    for output in outputs {
        match output {
            Output::Send { to, message } => cx.send(to, ControlMessage::Rumours(message).into()),
            Output::IdentityTaken { seen } => restart_above(cx, seen),
            Output::LivenessChanged { identity, .. } => {
                let is_rumour = teller.is_some_and(|teller| teller != identity.node);
                cx.counts.rumours_count += u64::from(is_rumour);
            }
            Output::ValueChanged { .. } => {}
        }
    }
}

/// Restarts gossip with a generation above the one that peers have seen. If the clock was earlier
/// at this start than at a previous one, they mistake this process for an old one.
fn restart_above(cx: &mut Context, seen: Identity) {
    let generation = Generation(cx.time().0.max(seen.generation.0.saturating_add(1)));
    let started = start_gossip(cx.now, &cx.config, generation, &cx.membership.roster);
    cx.membership.gossip = started.expect("the settings were checked at the first start");
}

fn publish_view(cx: &mut Context) {
    let published = Published {
        view: cx.membership.view_hash,
        roster: cx.membership.roster_hash,
        is_bootstrapped: cx.transfers.is_bootstrapped(),
        keeps_retired_ops: keeps_retired_ops(cx),
        has_outlived_earlier: has_outlived_earlier(cx),
    };
    publish_value(cx, VIEW_KEY, &published.to_bytes());
}

/// What a node published last.
pub(super) fn published(cx: &Context, node: NodeId) -> Option<Published> {
    let value = cx.membership.gossip.get(node, VIEW_KEY)?;
    Published::read(&mut Reader::new(value)).ok()
}

/// Whether every other member has this node's roster, and so knows the same incarnations, and holds
/// no operations of past incarnations for other owners. It accepts no new ones either.
pub(crate) fn peers_keep_no_retired_ops(cx: &Context) -> bool {
    let mine = cx.membership.roster_hash;
    let keeps_nothing = |node| {
        let published = published(cx, node);
        published.is_some_and(|one| one.roster == mine && !one.keeps_retired_ops)
    };
    cx.other_members().all(keeps_nothing)
}

/// Whether a node has announced this node's view, on the link or through gossip.
pub(crate) fn has_view(cx: &Context, node: NodeId) -> bool {
    let mine = Some(cx.membership.view_hash);
    node == cx.config.me
        || cx.peers.get(&node).is_some_and(|peer| peer.view == mine)
        || published(cx, node).map(|one| one.view) == mine
}

/// Whether every owner has bootstrapped under the current view, and no earlier view serves reads.
pub(super) fn is_stable(cx: &Context) -> bool {
    let view = &cx.membership.roster.view;
    cx.topology.is_settled() && cx.membership.base == *view && view.is_at_rest()
}

/// Whether this node knows that no node serves reads under an earlier view. One that has begun in
/// the middle of a change has not seen the views before it.
///
/// A peer that has restarted or was away cannot ask the members that have left meanwhile, and
/// depends on this. It must not wait for the current change to end, which may need that very peer.
fn has_outlived_earlier(cx: &Context) -> bool {
    let view = &cx.membership.roster.view;
    cx.topology.is_settled() && (view.is_at_rest() || cx.membership.base != *view)
}

/// Whether every reachable member has adopted this node's view, or the wait has timed out.
pub(super) fn is_view_settled(cx: &Context, now: Instant) -> bool {
    let age = now.since(cx.membership.since);
    if age >= cx.rounds_ms(SETTLE_ROUNDS) {
        return true;
    }
    let grace = cx.rounds_ms(GRACE_ROUNDS);
    cx.other_members().all(|node| has_view(cx, node) || (age >= grace && !cx.seems_alive(node)))
}

/// Whether this node holds operations of past incarnations for other owners, or has yet to seal
/// the fallback actors of its own.
pub(crate) fn keeps_retired_ops(cx: &Context) -> bool {
    let replicas = cx.fallbacks.shards().filter_map(|shard| cx.fallbacks.replica(shard));
    let mut actors = replicas.flat_map(|replica| replica.clock().iter().map(|(actor, _)| actor));
    cx.fallbacks.minters().any(|actor| cx.is_over(actor))
        || actors.any(|actor| cx.is_past_fallback(actor))
}

/// Sends a control message, through another member if there is no direct link.
pub(crate) fn send_control(cx: &mut Context, to: NodeId, control: ControlMessage) {
    if cx.is_reachable(to) {
        cx.send(to, control.into());
        return;
    }
    let linked = |peer: &NodeId| cx.is_reachable(*peer) && cx.is_member(*peer);
    let linked: Vec<NodeId> = cx.peers.keys().copied().filter(linked).collect();
    let turn = cx.new_request().0 % linked.len().max(1) as u64;
    if let Some(by) = linked.get(usize::try_from(turn).expect("less than a length")) {
        let (from, control) = (cx.config.me, control.encode().into());
        cx.send(*by, ControlMessage::Relayed { from, to, control }.into());
    }
}
