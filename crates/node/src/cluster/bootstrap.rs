//! Bootstrap and handoff: when a new owner may serve a shard, and when an old one may drop it.
//!
//! Rules:
//! - A replica is bootstrapped once it has everything that the previous owners in reach had after
//!   adopting the current view, if they are enough to earn it a rank ([`super::ranks`]). Only then
//!   does it serve reads. It counts towards completing a change when it ranks `Whole`.
//! - Where a shard loses copies, those that stay catch up in the same way, while they serve.
//! - A replica that is no longer owned is dropped once the view is settled and every owner is
//!   bootstrapped and durably has all its operations. Until then it keeps comparing clocks, and
//!   mints again what the owners refuse under a sealed actor ([`super::retired`]).
//!
//! The exchange and the snapshot sync do the fetching; this file decides when it is complete.

use causality::{Dot, Instant, NodeId};
use replica::{Replica, Settings};
use sorted::{VecMap, VecSet};
use storage::Store;
use wire::{Rank, ShardId};

use super::contacts::watch_owners;
use super::ranks::{announce_ranks, earned, has_lost_quorum, note_ranked};
use super::roster::incarnation_of;
use super::transfers::{Bootstrap, Lack, Transfers};
use crate::config::Config;
use crate::context::Context;
use crate::effect::Effect;
use crate::error::OpenError;
use crate::ledger::tracking::note_dropped;
use crate::mutation::Mutation;

/// For how many rounds of gossip an owner that gives a shard up is waited for while it is down.
pub(super) const ABSENCE_ROUNDS: u64 = 30;

/// For how many rounds of gossip a bootstrap waits for a superseded operation, which may be lost.
const DEPENDENCY_ROUNDS: u64 = 10;

/// Opens the replica of a shard that this node owns, or has owned.
pub(crate) fn open_replica(
    config: &Config,
    store: &mut dyn Store,
    shard: u16,
) -> Result<Replica, OpenError> {
    // The store's shards are the replicas, the fallback replicas, the roster, and the spares.
    let spare_shard = Some(2 * config.shard_count + 1 + shard);
    let read_at_open_max = config.verification.read_at_start_max;
    let bulk_clear_min = config.coordination.bulk_clear_min;
    let settings =
        Settings { spare_shard, read_at_open_max, bulk_clear_min, ..Settings::default() };
    let opened = Replica::open(shard, config.actor(), settings, store);
    opened.map_err(|source| OpenError::Shard { shard, source })
}

/// Resumes the transfers of the previous incarnation, with the ranks that it has saved.
pub(crate) fn resume_transfers(
    cx: &mut Context,
    incomplete: &VecMap<u16, Lack>,
    ranks: VecMap<ShardId, Rank>,
) {
    cx.transfers.is_unconfirmed = true;
    cx.ranks.own = ranks;
    let owned = cx.topology.shards_of(cx.config.me);
    for (shard, lack) in incomplete {
        if owned.contains(shard) {
            mark_bootstrapping(cx, *shard, *lack);
        } else if *lack == Lack::Forgotten {
            note_forgotten(cx, *shard);
        }
    }
    finish_bootstrap(cx);
    // A refill was interrupted: any other bootstrap that has brought something breaks the order.
    let is_refill = !cx.store.is_unordered()
        && cx.transfers.bootstrapping.keys().any(|shard| !cx.replicas[*shard].clock().is_empty());
    cx.transfers.bootstrapping.values_mut().for_each(|bootstrap| bootstrap.is_refill = is_refill);
    let left = cx.replicas.shards().filter(|shard| !owned.contains(shard));
    cx.transfers.leaving = left.map(|shard| (shard, VecMap::new())).collect();
    begin_catching_up(cx);
}

/// Marks the shards that this node keeps while they lose copies, and those that rank only `Local`.
fn begin_catching_up(cx: &mut Context) {
    let me = cx.config.me;
    let is_kept = |shard: u16| cx.topology.keepers(shard).any(|node| node == me);
    let is_rising =
        |shard: u16| cx.ranks.of(shard) == Rank::Local && cx.topology.is_owner(shard, me);
    let behind = cx.replicas.shards().filter(|shard| is_kept(*shard) || is_rising(*shard));
    cx.transfers.catching_up = behind.map(|shard| (shard, Bootstrap::default())).collect();
}

/// Begins to bootstrap shards.
pub(crate) fn begin_bootstrap(cx: &mut Context, shards: impl IntoIterator<Item = u16>, lack: Lack) {
    shards.into_iter().for_each(|shard| mark_bootstrapping(cx, shard, lack));
    // A shard without other sources is complete at once.
    finish_bootstrap(cx);
}

fn mark_bootstrapping(cx: &mut Context, shard: u16, lack: Lack) {
    cx.transfers.count_shard(cx.now, shard);
    cx.transfers.bootstrapping.insert(shard, Bootstrap { lack, ..Bootstrap::default() });
    cx.transfers.catching_up.entry(shard).and_modify(|it| it.reports.clear());
    if lack == Lack::Forgotten {
        note_forgotten(cx, shard);
    }
}

fn note_forgotten(cx: &mut Context, shard: u16) {
    cx.ranks.set(shard, Rank::None);
    cx.emit(Effect::Forgot { shard });
}

/// Bootstraps every shard again, because peers have operations that the store has lost.
pub(super) fn refill(cx: &mut Context, lack: Lack) {
    for shard in Vec::from_iter(cx.replicas.shards()) {
        if cx.topology.is_owner(shard, cx.config.me) && !cx.transfers.lacks(shard) {
            mark_bootstrapping(cx, shard, lack);
            cx.transfers.bootstrapping.entry(shard).and_modify(|it| it.is_refill = true);
        } else if lack == Lack::Forgotten {
            note_forgotten(cx, shard);
        }
    }
    finish_bootstrap(cx);
}

/// Opens newly owned shards, and starts the handoff of those that are no longer owned.
pub(super) fn shards_changed(cx: &mut Context) {
    let me = cx.config.me;
    let mut owned: VecSet<u16> = cx.topology.shards_of(me).into_iter().collect();
    if cx.is_mutated(Mutation::DroppedEarly) {
        owned.retain(|shard| cx.topology.final_owners(*shard).contains(&me));
    }
    let left = std::mem::take(&mut cx.transfers.leaving);
    let gained = owned.iter().copied();
    let gained: Vec<u16> =
        gained.filter(|shard| !cx.replicas.contains(*shard) || left.contains_key(shard)).collect();
    for shard in gained.iter().copied().filter(|shard| !left.contains_key(shard)) {
        match open_replica(&cx.config, &mut cx.store, shard) {
            Ok(replica) => drop(cx.replicas.insert(shard, replica)),
            // The store has failed; the driver finds out when it ends the turn.
            Err(_) => continue,
        }
    }
    if gained.iter().any(|shard| !left.contains_key(shard)) {
        cx.note_emptied();
    }
    for shard in gained {
        // A replica that regains a shard has forgotten nothing, and remains its own witness.
        let lack = if left.contains_key(&shard) { Lack::Missed } else { Lack::Forgotten };
        mark_bootstrapping(cx, shard, lack);
    }
    cx.transfers.bootstrapping.retain(|shard, _| owned.contains(shard));
    for (shard, bootstrapping) in &mut cx.transfers.bootstrapping {
        bootstrapping.reports.clear();
        cx.transfers.given_up.remove(shard);
    }
    let kept = cx.replicas.shards().filter(|shard| !owned.contains(shard));
    cx.transfers.leaving = kept.map(|shard| (shard, VecMap::new())).collect();
    watch_owners(cx);
    begin_catching_up(cx);
    finish_bootstrap(cx);
    cx.unstable.extend(cx.replicas.shards());
    cx.emit(Effect::OwnersChanged);
    // The bootstrap state is saved together with the view.
    cx.out.is_checkpoint_due = true;
}

/// Forgets reports that are old or from an earlier incarnation: the source may have lost the data.
pub(super) fn forget_old_answers(cx: &mut Context) {
    let oldest = cx.now.minus(cx.rounds_ms(ABSENCE_ROUNDS));
    let Transfers { bootstrapping, catching_up, .. } = &mut cx.transfers;
    for bootstrapping in bootstrapping.values_mut().chain(catching_up.values_mut()) {
        bootstrapping.reports.retain(|node, heard| {
            heard.at >= oldest && heard.incarnation == incarnation_of(&cx.membership.roster, *node)
        });
    }
}

/// Ends the bootstrap of the shards that are now complete, and raises ranks.
pub(super) fn finish_bootstrap(cx: &mut Context) {
    let shards = cx.transfers.bootstrapping.iter();
    let complete = shards.map(|(shard, bootstrap)| (*shard, rank_after(cx, *shard, bootstrap)));
    let complete: Vec<(u16, Rank)> = complete.filter(|(_, rank)| *rank > Rank::None).collect();
    let shards = complete.iter().map(|(shard, _)| *shard);
    let lost: Vec<u16> = shards.filter(|shard| has_lost_quorum(cx, *shard)).collect();
    for (shard, rank) in &complete {
        if let Some(bootstrap) = cx.transfers.bootstrapping.remove(shard) {
            cx.emit(Effect::Bootstrapped { shard: *shard, term: latest_term(cx, &bootstrap) });
        }
        cx.ranks.set(*shard, *rank);
        if *rank == Rank::Local {
            cx.transfers.catching_up.insert(*shard, Bootstrap::default());
        }
    }
    if !complete.is_empty() {
        note_ranked(cx, &lost);
    }
    // Save it, or the next incarnation must prove it again, perhaps after the sources are lost.
    cx.membership.is_unsaved |= !complete.is_empty() && cx.transfers.bootstrapping.is_empty();
    let serving = cx.transfers.catching_up.iter().filter(|(shard, _)| !cx.transfers.lacks(**shard));
    let whole = serving.filter(|(shard, state)| rank_after(cx, **shard, state) == Rank::Whole);
    for shard in Vec::from_iter(whole.map(|(shard, _)| *shard)) {
        cx.transfers.catching_up.remove(&shard);
        cx.ranks.set(shard, Rank::Whole);
    }
    announce_ranks(cx);
}

/// The latest term that a complete replica in this datacenter has reported.
fn latest_term(cx: &Context, bootstrap: &Bootstrap) -> (u64, NodeId) {
    let reports = bootstrap.reports.iter();
    let near = reports.filter(|(node, report)| report.is_complete && cx.topology.is_near(**node));
    near.map(|(_, report)| report.term).max().unwrap_or_default()
}

/// The rank with which a bootstrap may end now; `None` if it must go on.
fn rank_after(cx: &Context, shard: u16, bootstrap: &Bootstrap) -> Rank {
    if cx.is_mutated(Mutation::ServedBeforeReady) {
        return Rank::Whole;
    }
    let Some(replica) = cx.replicas.get(shard) else { return Rank::None };
    let is_unheard = |node: &NodeId| !bootstrap.reports.contains_key(node);
    // A retired actor is no longer in the clock, which would look like a gap.
    let is_awaited = |(dot, since): &(Dot, Instant)| {
        cx.now.since(*since) < cx.rounds_ms(DEPENDENCY_ROUNDS)
            && !replica.sealed().is_retired(dot.actor)
            && (replica.may_arrive(*dot) || replica.has_gap_before(*dot))
    };
    let mut reported = bootstrap.reports.values().filter_map(|heard| heard.clock.as_ref());
    if sources(cx, shard).into_iter().filter(is_unheard).any(|node| is_asked(cx, shard, node))
        || bootstrap.dependencies.values().any(is_awaited)
        || !reported.all(|clock| replica.covers_except_retired(clock))
    {
        return Rank::None;
    }
    match earned(cx, shard, bootstrap) {
        rank if bootstrap.lack == Lack::Unlogged => rank.max(cx.ranks.of(shard)),
        // A new owner is of no use before the change is complete.
        Rank::Local if !cx.topology.is_reader(shard, cx.config.me) => Rank::None,
        rank => rank,
    }
}

/// Whether a source's report is waited for, even if the others are enough. An owner that gives the
/// shard up may have writes below a quorum, which no read would find afterwards.
fn is_asked(cx: &Context, shard: u16, node: NodeId) -> bool {
    cx.is_responsive(node) || is_leaving(cx, shard, node) && !is_long_absent(cx, node)
}

pub(super) fn is_leaving(cx: &Context, shard: u16, node: NodeId) -> bool {
    cx.topology.is_reader(shard, node) && !cx.topology.final_owners(shard).contains(&node)
}

/// The other members that may have data of a shard: its owners in the base view, and those before
/// the current change.
pub(crate) fn sources(cx: &Context, shard: u16) -> Vec<NodeId> {
    let mut sources = cx.topology.earlier_owners(shard);
    sources.retain(|node| *node != cx.config.me && cx.is_member(*node));
    sources
}

/// Notes that a checkpoint of the current states is durable, so that a later incarnation knows
/// which shards are being dropped.
pub(crate) fn note_checkpoint(cx: &mut Context) {
    for is_kept in cx.transfers.given_up.values_mut().filter(|is_kept| !**is_kept) {
        (*is_kept, cx.transfers.may_go) = (true, true);
    }
}

/// Drops the shards whose handoff a checkpoint has recorded since the last turn.
pub(crate) fn drop_checkpointed(cx: &mut Context) {
    if std::mem::take(&mut cx.transfers.may_go) {
        drop_handed_off(cx);
    }
}

/// Drops the replicas whose data every owner has, once a checkpoint records the intent.
pub(super) fn drop_handed_off(cx: &mut Context) {
    let shards = cx.transfers.leaving.keys().copied();
    let over: Vec<u16> = shards.filter(|shard| may_drop(cx, *shard)).collect();
    for shard in over {
        let is_kept = cx.transfers.given_up.entry(shard).or_default();
        if !*is_kept {
            cx.out.is_checkpoint_due = true;
            continue;
        }
        let heard = cx.transfers.leaving.remove(&shard).unwrap_or_default();
        cx.ranks.own.remove(&ShardId(shard));
        note_dropped(cx, shard, &heard);
        // If this fails, the shard is dropped at the next start.
        let _ = cx.replicas.remove(shard).map(|mut replica| replica.destroy(&mut cx.store));
        cx.emit(Effect::ShardDropped { shard });
        cx.unstable.remove(shard);
    }
}

fn may_drop(cx: &Context, shard: u16) -> bool {
    if cx.is_mutated(Mutation::DroppedEarly) {
        return true;
    }
    let (Some(heard), Some(replica)) = (cx.transfers.leaving.get(&shard), cx.replicas.get(shard))
    else {
        return false;
    };
    let here = replica.whole_clock();
    let owners = cx.topology.final_owners(shard);
    let has_all = |node: &NodeId| heard.get(node).is_some_and(|clock| clock.covers(&here));
    !owners.is_empty() && owners.iter().all(has_all)
}

/// Whether a node has been down for so long that it is skipped.
pub(super) fn is_long_absent(cx: &Context, node: NodeId) -> bool {
    let since = cx.peers.get(&node).and_then(|peer| peer.absent_since);
    since.is_some_and(|since| cx.now.since(since) >= cx.rounds_ms(ABSENCE_ROUNDS))
}

pub(super) fn note_absences(cx: &mut Context) {
    let unlinked = cx.peers.iter().filter(|(_, peer)| !peer.is_linked).map(|(node, _)| *node);
    let absent: VecSet<NodeId> = unlinked.filter(|node| !cx.seems_alive(*node)).collect();
    for (node, peer) in &mut cx.peers {
        peer.absent_since = match absent.contains(node) {
            true => peer.absent_since.or(Some(cx.now)),
            false => None,
        };
    }
}
