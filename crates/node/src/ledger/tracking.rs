//! Feeds the ledger: minted writes, peers' clocks, restarts and changes of owners.

use causality::{Actor, Clock, Counters, Dot, NodeId};
use cells::OpList;
use replica::Replica;
use sorted::VecMap;
use wire::{Message, RequestId, ShardDot, ShardId};

use super::histogram::Micros;
use super::open::Minted;
use crate::cluster::liveness::Liveness;
use crate::context::Context;

/// Tracks a request's operations, whose dots are consecutive.
pub(crate) fn track(cx: &mut Context, shard: u16, request: RequestId, ops: &OpList) {
    let (Some(first), Some(last)) = (ops.first(), ops.last_dot()) else { return };
    let owners = cx.topology.others(shard);
    let owners = owners.iter().map(|owner| owner.node);
    let (first, last, at) = (first.dot, last.counter, cx.steady_time());
    let minted = Minted { request, last, count: last + 1 - first.counter, at, is_resumed: false };
    cx.ledger.minted((shard, first.actor), owners, minted);
}

/// Counts operations minted in a shard that has no other owner, whose reply waits for nothing.
#[inline]
pub(crate) fn track_unreplicated(cx: &mut Context, shard: u16, count: usize) {
    let is_ahead = cx.replicas.get(shard).is_some_and(Replica::is_ahead);
    assert!(!is_ahead, "no write is answered before its commit");
    cx.ledger.minted_alone(count as u64);
}

/// Tracks what earlier incarnations of this node have minted and not seen converge.
pub(crate) fn track_after_restart(cx: &mut Context) {
    let actors = cx
        .replicas
        .iter()
        .flat_map(|(shard, replica)| replica.clock().iter().map(move |(actor, _)| (shard, actor)));
    let mine: Vec<_> = actors.filter(|(_, actor)| actor.node() == cx.config.me).collect();
    mine.into_iter().for_each(|(shard, actor)| track_again(cx, shard, actor));
}

/// Tracks an actor's writes by what its replica holds, in place of what the ledger has.
pub(crate) fn track_again(cx: &mut Context, shard: u16, actor: Actor) {
    cx.ledger.lost((shard, actor));
    let Some(replica) = cx.replicas.get(shard) else { return };
    let Some(counters) = replica.clock().get(actor) else { return };
    let confirmed = replica.confirmed_through(actor);
    for run in counters.spans().filter(|run| run.last > confirmed) {
        let (first, last) = (run.first.max(confirmed + 1), run.last);
        let dot = Dot::new(actor, first);
        // If the log is truncated or unreadable, only the write's time is lost.
        let time = replica.time_of(&mut cx.store, dot).ok().flatten();
        let age_ms = time.map_or(0, |time| cx.time().minus(time.millis().0).0);
        let at = Micros::from_millis(cx.now.minus(age_ms));
        let minted =
            Minted { request: RequestId(0), last, count: last + 1 - first, at, is_resumed: true };
        let owners = cx.topology.other_owners(shard);
        cx.ledger.minted((shard, actor), owners.iter().copied(), minted);
    }
}

pub(crate) fn note_level_met(cx: &mut Context, shard: u16, request: RequestId) {
    cx.ledger.level_met(cx.steady_time(), shard, request);
}

pub(crate) fn note_covered(cx: &mut Context, from: NodeId, shard: u16, clock: &Clock) {
    let now = cx.steady_time();
    cx.ledger.covered(now, shard, from, clock);
}

/// Tells the writers in other datacenters how far this node has come, if operations have arrived in
/// pages since the last round. Those are not acknowledged, and the exchange compares each shard
/// with each remote owner only every few seconds.
pub(crate) fn report_replayed(cx: &mut Context) {
    let count = cx.counts.delivered.total() - cx.counts.delivered.live;
    if std::mem::replace(&mut cx.ledger.replayed_count, count) == count {
        return;
    }
    let mut lasts: VecMap<NodeId, Vec<ShardDot>> = VecMap::new();
    for (shard, replica) in cx.replicas.iter().filter(|(shard, _)| cx.is_complete(*shard)) {
        for (actor, counters) in replica.clock().iter() {
            let writer = actor.node();
            if counters.base() > 0 && cx.is_reachable(writer) && !cx.topology.is_near(writer) {
                let dot = Dot::new(actor, counters.base());
                lasts.entry(writer).or_default().push(ShardDot { shard: ShardId(shard), dot });
            }
        }
    }
    lasts.into_iter().for_each(|(writer, lasts)| cx.send(writer, Message::Applied(lasts)));
}

pub(crate) fn on_replayed(cx: &mut Context, from: NodeId, lasts: &[ShardDot]) {
    for ShardDot { shard, dot } in lasts {
        let mut clock = Clock::new();
        clock.insert_all(dot.actor, &Counters::up_to(dot.counter));
        note_covered(cx, from, shard.0, &clock);
    }
}

/// Closes the writes of a dropped replica by its owners' reported clocks: no exchange will cover
/// the shard at this node again.
pub(crate) fn note_dropped(cx: &mut Context, shard: u16, heard: &VecMap<NodeId, Clock>) {
    let owners = cx.topology.final_owners(shard);
    cx.ledger.change_owners(cx.steady_time(), shard, &owners);
    heard.iter().for_each(|(owner, clock)| note_covered(cx, *owner, shard, clock));
}

/// Updates the ledger after changes of owners. A retired incarnation no longer appears in clocks,
/// so its writes are closed here: it could be retired only because all owners have them.
///
/// Writes of an earlier incarnation are lost if all disks that had them are. They are then in no
/// owner's clock and will never be confirmed, so they are forgotten.
pub(crate) fn update_ledger_owners(cx: &mut Context) {
    let now = cx.steady_time();
    cx.ledger.tidy_up();
    for (shard, actor) in cx.ledger.open_actors() {
        let Some(replica) = cx.replicas.get(shard) else { continue };
        let Some(counters) = replica.sealed().get(actor) else {
            let is_lost = actor != replica.actor() && replica.clock().get(actor).is_none();
            if is_lost && is_equal_everywhere(cx, shard) {
                cx.ledger.lost((shard, actor));
            }
            continue;
        };
        let mut clock = Clock::new();
        clock.insert_all(actor, counters);
        for owner in cx.topology.other_owners(shard) {
            cx.ledger.covered(now, shard, owner, &clock);
        }
    }
    for shard in cx.ledger.open_shards() {
        let owners = cx.topology.other_owners(shard);
        cx.ledger.change_owners(now, shard, &owners);
    }
}

/// Whether this replica is complete, and every other owner is up and has an equal clock.
fn is_equal_everywhere(cx: &Context, shard: u16) -> bool {
    let is_equal = |owner: &NodeId| {
        let peer = cx.peers.get(owner).filter(|peer| peer.shards_differing == 0);
        peer.is_some() && cx.liveness(*owner) == Liveness::Up
    };
    !cx.transfers.lacks(shard)
        && !cx.is_damaged(shard)
        && cx.topology.other_owners(shard).iter().all(is_equal)
}

/// Records an owner's clock, which lets the log be pruned and the ledger close writes.
pub(crate) fn note_held_by(cx: &mut Context, from: NodeId, shard: u16, clock: &Clock) {
    if let Some(replica) = cx.replicas.get_mut(shard) {
        replica.report(from, clock.clone());
        note_covered(cx, from, shard, clock);
    }
}
