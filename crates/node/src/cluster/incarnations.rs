//! Incarnations: a node that finds its store rolled back begins a new one.
//!
//! A dot names one operation for ever, so a node must not mint as an actor of which peers know more
//! dots than it does. The store detects most restored backups and lost log tails; peers detect the
//! rest, because they still have what the node minted since. The evidence is a peer's clock with
//! unknown dots of this node's actor, a peer that has retired that actor, or a later incarnation in
//! the roster.
//!
//! Invariants: after such evidence the old actor mints nothing; the new incarnation is above all of
//! its own that the node has seen, and the driver persists it ([`crate::Outbox::incarnation`])
//! before any output of the turn leaves; no reads are served until the node has caught up with the
//! other owners.

use causality::{Actor, Clock, Counters, Incarnation, Millis, NodeId, Sealed};

use super::bootstrap::refill;
use super::transfers::Lack;
use super::views::adopt_roster;
use crate::context::Context;
use crate::effect::Effect;
use crate::fallbacks::actor::node_incarnation;
use crate::fallbacks::late::LAST_INCARNATION;
use crate::mutation::Mutation;
use crate::notice::Notice;
use crate::time::notice::ClockNotice;

/// How far write times may be ahead of cluster time; they follow peers' timestamps by that much.
const AHEAD_MS_MAX: u64 = 1_000;

/// Seconds from 1970 to 2020, where incarnations begin.
const EPOCH_SECONDS: u64 = 1_577_836_800;

/// The last incarnation derived from the time, in 2053; there is room for a million after it.
const LAST_MOMENT: u32 = LAST_INCARNATION - (1 << 20);

/// The largest step from one incarnation to the next, unless the time gives a higher one.
const INCARNATION_STEP_MAX: u64 = 256;

/// Begins a new incarnation if a peer's clock has dots of this node's actor that are unknown here.
pub(crate) fn detect_rollback(cx: &mut Context, peer: NodeId, shard: u16, clock: &Clock) {
    // A regained shard starts empty, without this node's earlier dots. Nothing is minted in it
    // until it is bootstrapped.
    if cx.transfers.is_bootstrapping(shard) {
        return;
    }
    let Some(replica) = cx.replicas.get(shard) else { return };
    let Some(shown) = clock.get(replica.actor()) else { return };
    let here = replica.clock().get(replica.actor());
    if here.is_some_and(|here| here.covers(shown)) || cx.is_mutated(Mutation::RollbackIgnored) {
        return;
    }
    // No incarnation that appears in the clock may be reused.
    let above = last_incarnation_in(cx, clock).unwrap_or_default();
    let unknown = shown.highest().saturating_sub(here.map_or(0, Counters::highest));
    cx.out.notices.push(Notice::RolledBack { shard, peer, unknown });
    begin_incarnation(cx, above, Lack::Forgotten);
}

/// Begins a new incarnation if a peer has retired this node's current actor.
pub(super) fn detect_own_retirement(cx: &mut Context, peer: NodeId, shard: u16, sealed: &Sealed) {
    let Some(replica) = cx.replicas.get(shard) else { return };
    if sealed.is_retired(replica.actor()) && !cx.is_mutated(Mutation::RollbackIgnored) {
        cx.out.notices.push(Notice::IncarnationRetired { shard, peer });
        begin_incarnation(cx, Incarnation::default(), Lack::Forgotten);
    }
}

/// Begins a new incarnation if the roster has a later one of this node than the current one.
pub(super) fn detect_newer_incarnation(cx: &mut Context, reported: Incarnation) {
    if reported > cx.config.incarnation && !cx.is_mutated(Mutation::RollbackIgnored) {
        cx.out.notices.push(Notice::IncarnationOutdated { reported });
        renew_incarnation(cx, reported, Lack::Forgotten);
    }
}

/// Begins a new incarnation if an earlier process has used the current one: this disk is a backup
/// that did not know of it. The tags have kept their dots apart, but neither can be retired so.
pub(super) fn detect_twin(cx: &mut Context) {
    let me = cx.config.actor();
    let is_twin = |actor: Actor| {
        (actor.node(), node_incarnation(actor)) == (me.node(), me.incarnation())
            && actor.tag() != me.tag()
    };
    if cx.replicas.values().any(|replica| replica.clock().iter().any(|it| is_twin(it.0))) {
        cx.out.notices.push(Notice::IncarnationOutdated { reported: me.incarnation() });
        begin_incarnation(cx, Incarnation::default(), Lack::Forgotten);
    }
}

/// Begins a new incarnation because one replica may lack, or is about to forget, its own dots.
pub(crate) fn begin_incarnation_for(cx: &mut Context, shard: u16) {
    cx.out.notices.push(Notice::IncarnationRenewed { shard });
    advance_incarnation(cx);
}

/// Begins a new incarnation if local writes carry future timestamps. Later writes would get still
/// later ones, and win over newer writes of other nodes until that time has come.
pub(super) fn check_write_times(cx: &mut Context) {
    let latest = cx.replicas.values().map(|replica| replica.last_time().millis()).max();
    let ahead_ms = latest.unwrap_or_default().minus(cx.time().0).0;
    if ahead_ms > AHEAD_MS_MAX && cx.clock.is_agreed() {
        cx.out.notices.push(Notice::Clock(ClockNotice::WrittenAhead { ahead_ms }));
        advance_incarnation(cx);
    }
}

/// Resets expiry horizons that are in the future: peers may still have the removed data, and new
/// writes must not count as expired.
pub(super) fn check_horizons(cx: &mut Context) {
    if !cx.clock.is_agreed() {
        return;
    }
    let time = cx.time();
    let ahead = cx.replicas.iter_mut().filter_map(|(_, replica)| replica.rewind_horizon(time));
    let ahead_ms = ahead.max().unwrap_or_default();
    if ahead_ms > 0 {
        cx.out.notices.push(Notice::Clock(ClockNotice::RemovedAhead { ahead_ms }));
    }
}

/// Begins a new incarnation, and keeps serving the local data.
pub(crate) fn advance_incarnation(cx: &mut Context) {
    switch_incarnation(cx, Incarnation::default());
    announce_incarnation(cx);
}

/// Begins a new incarnation after a rollback: the local data is stale.
pub(crate) fn begin_incarnation(cx: &mut Context, above: Incarnation, lack: Lack) {
    renew_incarnation(cx, above, lack);
    announce_incarnation(cx);
}

/// Announces the new incarnation, so that peers can retire the old one.
fn announce_incarnation(cx: &mut Context) {
    let roster = cx.membership.roster.clone();
    adopt_roster(cx, roster);
}

fn renew_incarnation(cx: &mut Context, above: Incarnation, lack: Lack) {
    cx.counts.incarnations_begun += 1;
    switch_incarnation(cx, above);
    // The local data is stale: it is not served until it has caught up, even after a restart.
    refill(cx, lack);
}

fn switch_incarnation(cx: &mut Context, above: Incarnation) {
    let next = next_incarnation(cx, above);
    cx.config.incarnation = next;
    let (me, time) = (cx.config.actor(), cx.time());
    cx.replicas
        .iter_mut()
        .map(|(_, replica)| replica)
        .for_each(|replica| replica.reincarnate(time, me));
    cx.fallbacks.begin_incarnation(time, me);
    cx.emit(Effect::IncarnationBegan);
    cx.out.incarnation = Some(next);
    cx.out.is_checkpoint_due = true;
}

/// Returns an incarnation above `above` and above every one known locally.
fn next_incarnation(cx: &Context, above: Incarnation) -> Incarnation {
    let clocks = cx.replicas.values().map(replica::Replica::whole_clock);
    let clocks = clocks.chain(cx.fallbacks.clocks().map(|(_, clock)| clock));
    let used = clocks.filter_map(|clock| last_incarnation_in(cx, &clock));
    let known = used.max().unwrap_or_default().max(above).max(cx.config.incarnation);
    incarnation_after(known, cx.time())
}

/// The highest of this node's incarnations that appears in a clock.
pub(crate) fn last_incarnation_in(cx: &Context, clock: &Clock) -> Option<Incarnation> {
    last_incarnation_of(cx.config.me, clock)
}

/// Returns the highest of a node's incarnations that appears in a clock.
#[must_use]
pub fn last_incarnation_of(node: NodeId, clock: &Clock) -> Option<Incarnation> {
    let mine = clock.iter().map(|(actor, _)| actor).filter(|actor| actor.node() == node);
    let incarnations = mine.map(node_incarnation);
    incarnations.filter(|incarnation| incarnation.0 <= LAST_INCARNATION).max()
}

/// Returns the incarnation for a start at `now`. Incarnations count seconds, so that a node does
/// not reuse one that it has no record of.
#[must_use]
pub fn incarnation_at(now: Millis) -> Incarnation {
    let seconds = (now.0 / 1_000).saturating_sub(EPOCH_SECONDS);
    Incarnation(u32::try_from(seconds).unwrap_or(LAST_MOMENT).clamp(1, LAST_MOMENT))
}

/// Returns an incarnation after `known`. That may be in the future if a clock was wrong. Then the
/// step varies, because a restored backup does not know which were used since.
#[must_use]
pub fn incarnation_after(known: Incarnation, now: Millis) -> Incarnation {
    let spread = if incarnation_at(now) < known { now.0 % INCARNATION_STEP_MAX } else { 0 };
    let step = u32::try_from(spread).unwrap_or_default() + 1;
    let next = known.0.saturating_add(step).min(LAST_INCARNATION);
    incarnation_at(now).max(Incarnation(next))
}
