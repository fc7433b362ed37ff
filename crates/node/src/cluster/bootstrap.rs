//! Bootstrap and handoff: when a new owner may serve a shard, and when an old one may drop it.
//!
//! Rules:
//! - A replica is bootstrapped once it has everything that the previous owners had after adopting
//!   the current view. Only then does it serve reads and count towards completing a change. An
//!   owner that is down may be skipped if a majority has reported.
//! - Where a shard loses copies, those that stay catch up in the same way, while they serve.
//! - A replica that is no longer owned is dropped once the view is settled and every owner is
//!   bootstrapped and durably has all its operations. Until then it keeps comparing clocks, and
//!   mints again what the owners refuse under a sealed actor ([`super::retired`]).
//!
//! The exchange and the snapshot sync do the fetching; this file decides when it is complete.

use std::collections::{BTreeMap, BTreeSet};

use causality::{Clock, Dot, Incarnation, Instant, NodeId};
use replica::{Replica, Settings};
use storage::Store;

use super::transfers::{Bootstrap, Transfers};
use crate::config::{Config, Origin};
use crate::context::Context;
use crate::effect::Effect;
use crate::error::OpenError;
use crate::ledger::tracking::note_dropped;
use crate::mutation::Mutation;

/// For how many rounds of gossip an owner must have been down before it is skipped.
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

/// Resumes the transfers of the previous incarnation; `bootstrapping` lists its incomplete shards.
/// A node without saved state bootstraps every shard, even as a founder: it cannot distinguish a
/// first start from a lost disk.
pub(crate) fn resume_transfers(cx: &mut Context, bootstrapping: Option<&BTreeSet<u16>>) {
    cx.transfers.is_unconfirmed = true;
    let owned = cx.topology.shards_of(cx.config.me);
    let is_incomplete = |shard: &u16| bootstrapping.is_none_or(|it| it.contains(shard));
    begin_bootstrap(cx, owned.iter().copied().filter(is_incomplete));
    // A refill was interrupted: any other bootstrap that has brought something breaks the order.
    let is_refill = !cx.store.is_unordered()
        && cx.transfers.bootstrapping.keys().any(|shard| !cx.replicas[*shard].clock().is_empty());
    cx.transfers.bootstrapping.values_mut().for_each(|bootstrap| bootstrap.is_refill = is_refill);
    let left = cx.replicas.shards().filter(|shard| !owned.contains(shard));
    cx.transfers.leaving = left.map(|shard| (shard, BTreeMap::new())).collect();
    begin_catching_up(cx);
}

/// Marks the shards that this node keeps while they lose copies.
fn begin_catching_up(cx: &mut Context) {
    let is_kept = |shard: &u16| {
        cx.topology.keepers(*shard).any(|node| node == cx.config.me)
            && !cx.is_mutated(Mutation::ShrunkWithoutCatchingUp)
    };
    let kept = cx.replicas.shards().filter(is_kept);
    cx.transfers.catching_up = kept.map(|shard| (shard, Bootstrap::default())).collect();
}

/// Marks shards as bootstrapping.
pub(crate) fn begin_bootstrap(cx: &mut Context, shards: impl IntoIterator<Item = u16>) {
    for shard in shards {
        cx.transfers.count_shard(cx.now, shard);
        cx.transfers.bootstrapping.insert(shard, Bootstrap::default());
    }
    // A shard without other sources is complete at once.
    finish_bootstrap(cx);
}

/// Bootstraps every shard again, because the store was rolled back. A replica that was complete
/// still counts as one source when other owners stay down.
pub(super) fn refill(cx: &mut Context) {
    let mut owned = cx.topology.shards_of(cx.config.me);
    owned.retain(|shard| !cx.transfers.lacks(*shard));
    begin_bootstrap(cx, owned.iter().copied());
    for shard in owned {
        if let Some(bootstrapping) = cx.transfers.bootstrapping.get_mut(&shard) {
            (bootstrapping.was_complete, bootstrapping.is_refill) = (true, true);
        }
    }
}

/// Opens newly owned shards, and starts the handoff of those that are no longer owned.
pub(super) fn shards_changed(cx: &mut Context) {
    let me = cx.config.me;
    let mut owned: BTreeSet<u16> = cx.topology.shards_of(me).into_iter().collect();
    if cx.is_mutated(Mutation::DroppedEarly) {
        owned.retain(|shard| cx.topology.final_owners(*shard).contains(&me));
    }
    let left = std::mem::take(&mut cx.transfers.leaving);
    let bootstrapping = &cx.transfers.bootstrapping;
    let given_up = cx.replicas.shards().filter(|shard| !owned.contains(shard));
    let given_up = given_up.filter(|shard| !left.contains_key(shard));
    let complete = given_up.filter(|shard| !bootstrapping.contains_key(shard));
    cx.transfers.left_complete.extend(complete);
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
    begin_bootstrap(cx, gained);
    cx.transfers.bootstrapping.retain(|shard, _| owned.contains(shard));
    for (shard, bootstrapping) in &mut cx.transfers.bootstrapping {
        bootstrapping.reports.clear();
        cx.transfers.given_up.remove(shard);
        bootstrapping.was_complete |= cx.transfers.left_complete.remove(shard);
    }
    let kept = cx.replicas.shards().filter(|shard| !owned.contains(shard));
    cx.transfers.leaving = kept.map(|shard| (shard, BTreeMap::new())).collect();
    begin_catching_up(cx);
    cx.unstable.extend(cx.replicas.shards());
    cx.emit(Effect::OwnersChanged);
    // The bootstrap state is saved together with the view.
    cx.out.is_checkpoint_due = true;
}

/// Forgets reports that are old or from an earlier incarnation: the source may have lost the data.
pub(super) fn forget_old_answers(cx: &mut Context) {
    let incarnations: BTreeMap<NodeId, Incarnation> =
        cx.peers.keys().map(|node| (*node, cx.incarnation_of(*node))).collect();
    let oldest = cx.now.minus(cx.rounds_ms(ABSENCE_ROUNDS));
    let Transfers { bootstrapping, catching_up, .. } = &mut cx.transfers;
    for bootstrapping in bootstrapping.values_mut().chain(catching_up.values_mut()) {
        bootstrapping.reports.retain(|node, heard| {
            heard.at >= oldest
                && incarnations
                    .get(node)
                    .is_none_or(|incarnation| *incarnation == heard.incarnation)
        });
    }
}

/// Ends the bootstrap of the shards that are now complete.
pub(super) fn finish_bootstrap(cx: &mut Context) {
    let shards = cx.transfers.bootstrapping.keys().copied();
    let complete: Vec<u16> = shards.filter(|shard| is_bootstrapped(cx, *shard)).collect();
    for shard in &complete {
        cx.transfers.bootstrapping.remove(shard);
    }
    // Save it, or the next incarnation must prove it again, perhaps after the sources are lost.
    cx.membership.is_unsaved |= !complete.is_empty() && cx.transfers.bootstrapping.is_empty();
    let mut catching_up = std::mem::take(&mut cx.transfers.catching_up);
    catching_up.retain(|shard, state| !has_caught_up(cx, *shard, state));
    cx.transfers.catching_up = catching_up;
}

/// Whether a replica that stays has everything that the owners reported under the current view.
/// Half of them have every write of a majority.
fn has_caught_up(cx: &Context, shard: u16, Bootstrap { reports, .. }: &Bootstrap) -> bool {
    let mut owners = sources(cx, shard);
    owners.push(cx.config.me);
    let is_heard = |node: &NodeId| *node == cx.config.me || reports.contains_key(node);
    let is_half = |some: &[NodeId]| 2 * some.iter().filter(|it| is_heard(it)).count() >= some.len();
    let local: Vec<_> = owners.iter().copied().filter(|it| is_in_my_datacenter(cx, *it)).collect();
    let mut reported = reports.values().filter_map(|heard| heard.clock.as_ref());
    owners.iter().all(|node| is_heard(node) || is_long_absent(cx, *node))
        && is_half(&owners)
        && is_half(&local)
        && cx.replicas.get(shard).is_none_or(|it| reported.all(|one| it.covers_except_retired(one)))
}

/// Whether the replica has everything that the previous owners reported under the current view.
fn is_bootstrapped(cx: &Context, shard: u16) -> bool {
    if cx.is_mutated(Mutation::ServedBeforeReady) || trusts_an_empty_store(cx) {
        return true;
    }
    let (Some(bootstrapping), Some(replica)) =
        (cx.transfers.bootstrapping.get(&shard), cx.replicas.get(shard))
    else {
        return false;
    };
    let mut sources = sources(cx, shard);
    let me = cx.config.me;
    let reported = bootstrapping.reports.values().filter_map(|heard| heard.clock.as_ref());
    let is_new = replica.clock().is_empty() && reported.clone().all(Clock::is_empty);
    // In a new cluster all replicas are empty, so this node is as good a source as any.
    if (bootstrapping.was_complete || is_new) && cx.topology.earlier_owners(shard).contains(&me) {
        sources.push(me);
    }
    let is_responsive = |node: &NodeId| *node == me || bootstrapping.reports.contains_key(node);
    let heard: Vec<NodeId> = sources.iter().copied().filter(is_responsive).collect();
    let mut missing = sources.iter().filter(|node| !is_responsive(node));
    let are_enough = missing.clone().next().is_none()
        || (missing.all(|node| is_long_absent(cx, *node)) && is_majority(cx, &heard, &sources));
    let is_awaited = |(dot, since): &(Dot, Instant)| {
        cx.now.since(*since) < cx.rounds_ms(DEPENDENCY_ROUNDS)
            && (replica.may_arrive(*dot) || replica.has_gap_before(*dot))
    };
    are_enough
        && !bootstrapping.dependencies.values().any(is_awaited)
        && reported.clone().all(|clock| replica.covers_except_retired(clock))
}

fn trusts_an_empty_store(cx: &Context) -> bool {
    cx.is_mutated(Mutation::DiskLossIgnored)
        && cx.membership.is_new
        && matches!(cx.config.gossip.origin, Origin::Founder)
}

/// Whether `heard` is a majority of all sources and of those in this datacenter, so that it
/// overlaps every earlier quorum.
fn is_majority(cx: &Context, heard: &[NodeId], sources: &[NodeId]) -> bool {
    let is_local = |node: &&NodeId| is_in_my_datacenter(cx, **node);
    let local = (heard.iter().filter(is_local).count(), sources.iter().filter(is_local).count());
    heard.len() * 2 > sources.len() && (local.0 * 2 > local.1 || local.1 == 0)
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
        cx.transfers.left_complete.remove(&shard);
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
    let absent: BTreeSet<NodeId> =
        cx.peers.keys().copied().filter(|node| !cx.seems_alive(*node)).collect();
    for (node, peer) in &mut cx.peers {
        peer.absent_since = match absent.contains(node) {
            true => peer.absent_since.or(Some(cx.now)),
            false => None,
        };
    }
}

fn is_in_my_datacenter(cx: &Context, node: NodeId) -> bool {
    let view = &cx.membership.roster.view;
    let datacenter = |node: NodeId| view.get(node).map(|one| &one.datacenter);
    datacenter(node) == datacenter(cx.config.me)
}
