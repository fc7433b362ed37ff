//! Shard reports: a node that bootstraps or hands off a shard asks other owners for their clocks.

use causality::NodeId;
use placement::ViewHash;
use sorted::VecMap;
use wire::{ControlMessage, Rank, ReplicaStatus, ShardId, ShardReport};

use super::bootstrap::{
    drop_handed_off, finish_bootstrap, forget_old_answers, note_absences, sources,
};
use super::gossiping::{is_view_settled, send_control};
use super::transfers::{SourceReport, Transfers};
use crate::context::Context;
use crate::context::shard_state::ReplicaHealth;
use crate::ledger::tracking::note_held_by;
use crate::mutation::Mutation;

/// The most shards asked about in one message.
pub(crate) const SHARDS_PER_REQUEST: usize = 256;

/// Requests reports on bootstrapping shards from a newly linked peer, without waiting for the next
/// round, so that a new cluster serves reads as soon as its founders have met.
pub(crate) fn request_reports_from(cx: &mut Context, peer: NodeId) {
    let unheard = cx.transfers.bootstrapping.iter();
    let unheard = unheard.filter(|(_, bootstrapping)| bootstrapping.wants_report_of(peer));
    let wanted = unheard.filter(|(shard, _)| sources(cx, **shard).contains(&peer));
    let wanted: Vec<ShardId> = wanted.map(|(shard, _)| ShardId(*shard)).collect();
    request_reports(cx, VecMap::from([(peer, wanted)]));
}

/// Asks other owners what they hold of some shards.
pub(crate) fn request_reports(cx: &mut Context, questions: VecMap<NodeId, Vec<ShardId>>) {
    let view = cx.view_hash();
    for (node, all) in questions {
        for shards in all.chunks(SHARDS_PER_REQUEST).map(Vec::from) {
            cx.send(node, ControlMessage::ReportsRequest { view, shards }.into());
        }
    }
}

/// Whether a report to a peer waits until the proposals that are held here are decided. Only the
/// owners of this datacenter hold them for each other, and no other must depend on its majority.
pub(crate) fn awaits_proposals(cx: &Context, peer: NodeId, shard: u16) -> bool {
    cx.topology.is_near(peer) && cx.may_accept_terms(shard)
}

/// Reports on some shards, if both nodes use the same view. A shard without a `term_of` is left
/// out, and asked about again.
pub(crate) fn on_reports_request(
    cx: &mut Context,
    from: NodeId,
    view: ViewHash,
    shards: &[ShardId],
    term_of: impl Fn(&Context, u16) -> Option<(u64, NodeId)>,
) {
    if view != cx.view_hash() {
        return;
    }
    let report = |shard: &ShardId| {
        let replica = cx.replicas.get(shard.0);
        let status = match cx.health(shard.0) {
            None => ReplicaStatus::Absent,
            Some(ReplicaHealth::Healthy) => ReplicaStatus::Ready,
            // Its clock is valid, but its rows cannot be relied on.
            Some(_) => ReplicaStatus::Bootstrap,
        };
        // A replica is dropped only when all its owners have everything, so a former owner has
        // forgotten nothing that matters.
        let mut rank = if cx.is_starting() { Rank::None } else { cx.ranks.of(shard.0) };
        // A primary that has crashed only holds its last writes, for which it may have counted.
        let held = replica.map(replica::Replica::held).unwrap_or_default();
        if held.iter().any(|(actor, _)| actor.node() == cx.config.me) {
            rank = rank.min(Rank::Local);
        }
        let term = term_of(cx, shard.0);
        let term =
            if awaits_proposals(cx, from, shard.0) { term? } else { term.unwrap_or_default() };
        Some(ShardReport {
            shard: *shard,
            status,
            rank,
            clock: replica.map(|it| cx.finished_clock(shard.0, it)).unwrap_or_default(),
            element_count: replica.map_or(0, |replica| replica.summary().element_count),
            term,
        })
    };
    let reports = shards.iter().take(SHARDS_PER_REQUEST).filter_map(report).collect();
    cx.tell_who_has_forgotten(from);
    send_control(cx, from, ControlMessage::ReportsResponse { view, reports });
}

/// Handles a peer's reports on shards that this node bootstraps, hands off or has written to.
pub(crate) fn on_reports(cx: &mut Context, from: NodeId, reports: Vec<ShardReport>) {
    for report in reports {
        let ShardReport { shard, status, rank, clock, element_count, term } = report;
        if !cx.is_reachable(from) {
            if status == ReplicaStatus::Ready {
                note_held_by(cx, from, shard.0, &clock);
            }
            continue;
        }

        let incarnation = cx.incarnation_of(from);
        let Transfers { bootstrapping, catching_up, .. } = &mut cx.transfers;
        if let Some(bootstrapping) =
            bootstrapping.get_mut(&shard.0).or(catching_up.get_mut(&shard.0))
        {
            bootstrapping.element_count = bootstrapping.element_count.max(element_count);
            let clock = (status != ReplicaStatus::Absent).then_some(clock);
            // Keep the first report of each rank, or further writes would keep moving the target.
            if bootstrapping.reports.get(&from).is_none_or(|known| known.rank < rank) {
                let is_complete = status == ReplicaStatus::Ready;
                let report =
                    SourceReport { incarnation, at: cx.now, rank, is_complete, clock, term };
                bootstrapping.reports.insert(from, report);
            }
        } else if let Some(heard) = cx.transfers.leaving.get_mut(&shard.0)
            && status == ReplicaStatus::Ready
        {
            heard.insert(from, clock);
        }
    }
    finish_bootstrap(cx);
    if may_hand_off(cx) {
        drop_handed_off(cx);
    }
}

/// Whether this node has shards that it no longer owns, and the members in reach know that.
fn may_hand_off(cx: &Context) -> bool {
    !cx.transfers.leaving.is_empty() && is_view_settled(cx, cx.now)
}

/// Completes the bootstraps and handoffs that are ready, and requests reports for the rest.
pub(crate) fn move_shards(cx: &mut Context) {
    note_absences(cx);
    forget_old_answers(cx);
    finish_bootstrap(cx);
    let may_hand_off = may_hand_off(cx);
    if may_hand_off || cx.is_mutated(Mutation::DroppedEarly) {
        drop_handed_off(cx);
    }
    let mut questions: VecMap<NodeId, Vec<ShardId>> = VecMap::new();
    let serving = cx.transfers.catching_up.iter().filter(|(shard, _)| !cx.transfers.lacks(**shard));
    for (shard, bootstrapping) in cx.transfers.bootstrapping.iter().chain(serving) {
        let sources = sources(cx, *shard).into_iter();
        for node in sources.filter(|node| bootstrapping.wants_report_of(*node)) {
            questions.entry(node).or_default().push(ShardId(*shard));
        }
    }
    for shard in cx.transfers.leaving.keys().filter(|_| may_hand_off) {
        for node in cx.topology.final_owners(*shard) {
            questions.entry(node).or_default().push(ShardId(*shard));
        }
    }
    request_reports(cx, questions);
}
