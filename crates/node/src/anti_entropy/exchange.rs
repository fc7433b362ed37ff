//! The exchange schedule: clocks are compared with the other owners at every round.
//!
//! A round carries one hash over the clocks of the shards that the two nodes compare. While nothing
//! is missing, that is all. Otherwise the per-shard hashes follow, and each side asks for what it
//! lacks, shard by shard, from one peer at a time. Equal hashes also prove what the peer has: logs
//! are pruned, and the ledger marks writes as converged.
//!
//! Clocks are compared as of a recent time (now minus the lag), so that operations in flight are
//! not mistaken for missing ones. That time is sent with the round, so both sides use one cutoff.

mod fetches;
mod offers;
mod pairs;
mod unlinked;

use causality::{Counters, HybridTime, Millis, NodeId};
use wire::shard::{OpsRequest, OpsResponse, SealedPart};
use wire::{ClockHash, Message, RootHash, ShardHash, ShardId};

use super::Rpc;
use super::snapshot_sync::SnapshotSyncs;
use crate::cluster::incarnations::detect_rollback;
use crate::cluster::retired::learn_sealed;
use crate::cluster::views::send_view;
use crate::context::Context;
use crate::effect::Effect;
use crate::fetch::{Fetch, Fetched, UNAWAITED, fetch_shard};
use crate::ledger::tracking::{note_covered, note_held_by};
use fetches::{Moment, OpenFetches, Wanted};
use offers::Offers;
use unlinked::probe_unlinked;

/// How many times `ops_given_max` a peer must lack in all shards together to be far behind.
const FAR_BEHIND_FACTOR: u64 = 1_024;

/// The open fetches and snapshot offers of the exchange.
#[derive(Debug, Default)]
pub(crate) struct Exchange {
    pub(crate) fetches: OpenFetches,
    offers: Offers,
}

impl Exchange {
    pub(crate) fn on_shard_digests(
        &mut self,
        cx: &mut Context,
        snapshot_syncs: &SnapshotSyncs,
        from: NodeId,
        at: HybridTime,
        theirs: &[ShardHash],
    ) {
        let (mut equal, mut differing) = (Vec::new(), Vec::new());
        for shard in theirs {
            let Some(hash) = clock_hash(cx, shard.shard.0, at.millis()) else { continue };
            let list = if hash == shard.hash { &mut equal } else { &mut differing };
            list.push(shard.shard.0);
        }
        cx.counts.exchange.rounds_differing += u64::from(!differing.is_empty());
        note_equal(cx, from, equal, at.millis());
        if let Some(peer) = cx.peers.get_mut(&from) {
            peer.shards_differing = differing.len();
        }
        // A damaged replica accepts no operations, and a syncing one gets them with its snapshot.
        differing.retain(|shard| !cx.is_damaged(*shard) && !snapshot_syncs.has(*shard));
        if !cx.store.has_room_for_copies() {
            return;
        }
        for shard in differing {
            self.fetches.want(Wanted { shard, peer: from }, moment(cx));
        }
        self.begin_fetches(cx);
    }

    fn begin_fetches(&mut self, cx: &mut Context) {
        while let Some(Wanted { shard, peer }) = self.fetches.begin_next(moment(cx)) {
            fetch_shard(cx, Fetch::new(peer, shard, UNAWAITED));
        }
    }

    /// Continues a partial fetch, or starts the next queued one.
    pub(crate) fn on_fetched(&mut self, cx: &mut Context, fetch: Fetch, fetched: Fetched) {
        // Under load, the clocks of an owner that gets writes only this way are never found equal.
        if matches!(fetched, Fetched::Completely { .. })
            && let Some(since) = self.fetches.open_since(fetch.shard, fetch.peer)
        {
            let until = cx.ledger.lag.moment(cx.time().minus(cx.now.since(since)));
            if let Some(peer) = cx.peers.get_mut(&fetch.peer) {
                peer.note_caught_up(fetch.shard, until);
            }
        }
        if fetched == Fetched::Partly {
            fetch_shard(cx, fetch);
        } else {
            self.fetches.end(fetch.shard, fetch.peer);
            self.begin_fetches(cx);
        }
    }

    pub(crate) fn on_ops_request(&mut self, cx: &mut Context, rpc: Rpc, query: &OpsRequest) {
        let Rpc { peer: from, shard, request } = rpc;
        // A read must not count an owner that is still bootstrapping.
        if request != UNAWAITED && cx.transfers.is_bootstrapping(shard.0) {
            return;
        }
        let moment = cx.ledger.lag.moment(cx.time());
        detect_rollback(cx, from, shard.0, &query.applied);
        note_covered(cx, from, shard.0, &query.applied);
        // Sealed actors are also learnt here. A node that hands a shard off never fetches it, and
        // one that is copying a snapshot may have no difference left to fetch afterwards.
        if let SealedPart::Whole(sealed) = &query.sealed {
            learn_sealed(cx, from, shard.0, sealed);
        }
        let Some(replica) = cx.replicas.get_mut(shard.0) else { return };
        // The request's clock shows what the peer has; the log is pruned by it.
        replica.report(from, query.applied.clone());
        if request == UNAWAITED && self.offers_snapshot(cx, from, shard.0, query) {
            return rpc.send_ops(cx, OpsResponse::SnapshotOffered);
        }
        let Some(replica) = cx.replicas.get_mut(shard.0) else { return };
        let response =
            replica.serve_dots(&mut cx.store, query, (request == UNAWAITED).then_some(moment));
        match response {
            Ok(response) => rpc.send_ops(cx, response),
            Err(error) if error.is_damage() => cx.emit(Effect::DamageSuspected { shard: shard.0 }),
            Err(_) => {}
        }
    }

    /// Decides whether to offer a peer a snapshot instead of operations.
    pub(super) fn offers_snapshot(
        &mut self,
        cx: &Context,
        peer: NodeId,
        shard: u16,
        query: &OpsRequest,
    ) -> bool {
        let Some(replica) = cx.replicas.get(shard) else { return false };
        let missing_count = replica.clock().count_beyond(&query.applied);
        let is_smaller = missing_count > cx.config.coordination.ops_given_max
            && missing_count > replica.summary().element_count;
        let keeps_order = query.is_ordered && cx.topology.is_one_scope();
        // After a long partition this node first fetches what the peer has. A peer that took the
        // snapshot could not tell which increments in it had raced its own clears.
        is_smaller
            && (!keeps_order || is_far_behind(cx, peer))
            && cx.is_writable(shard)
            && !replica.has_losses()
            && query.applied.count_beyond(replica.clock()) <= cx.config.coordination.ops_given_max
            && self.offers.begin(cx.now, peer, shard)
    }
}

/// Whether a peer lacks so much of all shards that snapshots are worth their price: one shard is
/// then ahead of the others, and causal order is suspended.
fn is_far_behind(cx: &Context, peer: NodeId) -> bool {
    let (mut missing_count, mut element_count) = (0, 0);
    for replica in cx.replicas.values() {
        let unconfirmed = |(actor, counters): (_, &Counters)| {
            counters.highest().saturating_sub(replica.confirmed_through(actor))
        };
        missing_count += match replica.reported_by(peer) {
            Some(theirs) => replica.clock().count_beyond(theirs),
            None => replica.clock().iter().map(unconfirmed).sum(),
        };
        element_count += replica.summary().element_count;
    }
    missing_count > element_count.max(FAR_BEHIND_FACTOR * cx.config.coordination.ops_given_max)
}

/// Compares clocks with every contact.
pub(crate) fn begin_exchange(cx: &mut Context) {
    cx.ledger.lag.turn(cx.now);
    for peer in cx.contacts() {
        // Resent every round: an overloaded link drops messages, including this one.
        send_view(cx, peer);
        send_digest(cx, peer);
    }
    probe_unlinked(cx);
}

pub(crate) fn send_digest(cx: &mut Context, peer: NodeId) {
    let moment = cx.ledger.lag.moment(cx.time());
    let root = root_of(&shard_hashes(cx, peer, moment));
    let now = HybridTime::at(moment);
    let is_ordered = cx.order.unordered_at().is_none() && cx.transfers.has_all();
    cx.send(peer, Message::RootDigest { now, root, is_ordered });
}

pub(crate) fn on_root_digest(
    cx: &mut Context,
    from: NodeId,
    at: HybridTime,
    root: RootHash,
    is_ordered: bool,
) {
    let moment = at.millis();
    let lived_until = cx.now.minus(cx.time().minus(moment.0).0);
    if let Some(peer) = cx.peers.get_mut(&from) {
        peer.lived_until = peer.lived_until.max(lived_until);
    }
    let shards = shard_hashes(cx, from, moment);
    let is_equal = root == root_of(&shards);
    // The peer has found our last digest different. If ours always comes just before we catch up,
    // and its own just after, only an answer tells it of any shard that is equal.
    let has_differed = cx.peers.get(&from).is_some_and(|peer| peer.shards_differing > 0);
    if is_equal {
        let compared: Vec<u16> = shards.iter().map(|shard| shard.shard.0).collect();
        if is_ordered {
            cx.note_equal_to_ordered(&compared, moment);
        }
        note_equal(cx, from, compared, moment);
    }
    if !is_equal || has_differed {
        cx.send(from, Message::ShardDigests { now: at, shards });
    }
}

const fn moment(cx: &Context) -> Moment {
    Moment { now: cx.now, waited_ms: cx.waited_ms }
}

/// Records that a peer's clocks were equal as of `moment`: each side has the other's writes.
fn note_equal(cx: &mut Context, peer: NodeId, shards: Vec<u16>, moment: Millis) {
    // The peer's time may be ahead of ours, but it cannot have writes from the future.
    let until = moment.min(cx.time());
    if let Some(peer) = cx.peers.get_mut(&peer) {
        peer.shards_differing = 0;
        shards.iter().for_each(|shard| peer.note_complete(*shard, until));
    }
    for shard in shards {
        if (cx.unstable.contains(shard) || cx.ledger.is_open(shard))
            && let Some(replica) = cx.replicas.get_mut(shard)
        {
            let clock = replica.clock_before(moment);
            note_held_by(cx, peer, shard, &clock);
        }
    }
}

/// Hashes the clocks of the shards that are compared with a peer, as they were at a moment.
fn shard_hashes(cx: &mut Context, peer: NodeId, moment: Millis) -> Vec<ShardHash> {
    let shards = cx.replicas.shards().collect();
    let mut hashes = Vec::new();
    let turn = pairs::Turn::at(moment, cx.config.exchange_interval_ms);
    for shard in pairs::compared_shards(&cx.topology, shards, cx.config.me, peer, turn) {
        if let Some(hash) = clock_hash(cx, shard, moment) {
            hashes.push(ShardHash { shard: ShardId(shard), hash });
        }
    }
    hashes
}

/// Hashes a shard's clock as it was at a moment. Equal hashes say that both nodes have all writes
/// up to then, so one with an undecided proposal of that time equals no other.
fn clock_hash(cx: &mut Context, shard: u16, moment: Millis) -> Option<ClockHash> {
    let hash = cx.replicas.get_mut(shard)?.clock_hash_before(moment);
    let is_undecided = cx.undecided_since.get(&shard).is_some_and(|since| *since < moment);
    let own = u64::from(cx.config.me.0).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    Some(ClockHash::of(if is_undecided { hash ^ own } else { hash }))
}

fn root_of(shards: &[ShardHash]) -> RootHash {
    let mut bytes = Vec::with_capacity(shards.len() * 10);
    for shard in shards {
        bytes.extend_from_slice(&shard.shard.0.to_le_bytes());
        bytes.extend_from_slice(&shard.hash.bits().to_le_bytes());
    }
    RootHash(xxhash_rust::xxh3::xxh3_64(&bytes))
}
