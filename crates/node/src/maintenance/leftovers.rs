//! Removes what deleted and expired keys leave behind, once no operation in flight needs it.
//!
//! An expired key of many cells is hidden by a record, which must stay for as long as something
//! that it hides may still arrive.
//!
//! - The cells that a record hides are removed when this replica has all that any owner minted
//!   until the expiry, plus a margin for clock skew: then no unknown write can have extended the
//!   key. The record itself stays until no member keeps anything older for owners, or for a day
//!   longer while some member cannot confirm that.
//! - The spent entries of counters are removed in the turn that finds them. The walk finds those
//!   that have come with a snapshot, or that a crash has left.
//! - The accounts of deleted bounded counters: [`super::accounts`].
//!
//! Everything is removed by ordinary operations, so that owners agree at every moment. The walk
//! over all keys repeats for ever, a few keys per round. It also notes the largest keys.

use std::collections::BTreeMap;

use causality::{Instant, Millis, SKEW_BOUND_MS};
use cells::types::key::{ReapLimits, exists, reap};
use cells::{Change, Draft, Family, KeyAddress, Keyspace, OwnedOp};
use replica::{LargestKeys, Leftover};
use wire::ShardId;

use super::accounts::DeadGenerations;
use super::orphans::remove_orphans;
use crate::anti_entropy::snapshot_sync::SnapshotSyncs;
use crate::context::Context;
use crate::effect::Effect;
use crate::execute::outcomes::mint;
use crate::ledger::tracking::track;
use crate::mutation::Mutation;

/// The most keys scanned per round.
const KEYS_PER_ROUND: usize = 256;

/// The most shards scanned per round.
const SHARDS_PER_ROUND: usize = 16;

/// A shard with more versions than this is read ahead, for so many rounds at most.
const READ_AHEAD_COUNT_MIN: u64 = 2_048;
const READ_AHEAD_ROUNDS_MAX: u8 = 3;

/// The most cells emptied per round, and the most scanned per key.
const EMPTIED_MAX: usize = 256;
const LOOKED_AT_MAX: usize = 4_096;

/// The shortest interval between the starts of two walks over all keys.
const WALK_PERIOD_MS: u64 = 60_000;

/// A generous bound on clock skew.
const MARGIN_MS: u64 = 10_000;

/// How long an expired key's record outlives its cells while some member cannot confirm.
const RECORD_KEPT_MS: u64 = 24 * 60 * 60 * 1_000;

/// Members regularly report that they hold nothing for other owners. One whose report lags by more
/// than this is not waited for.
const SOON_MS: u64 = 60_000;

/// The position of the scan over all keys.
#[derive(Debug, Default)]
pub(crate) struct Walk {
    due: Instant,
    shard: u16,
    at: Cursor,
    /// For how many rounds it has waited for the disk.
    waited_count: u8,
    dead: BTreeMap<u16, DeadGenerations>,
    /// The largest keys of each shard at its last walk, and those of the current shard so far.
    largest: BTreeMap<u16, LargestKeys>,
    largest_next: LargestKeys,
}

/// A position in a shard: the key and the column to resume at; `None` means the beginning.
#[derive(Clone, Debug, Default)]
struct Cursor {
    key: Option<Vec<u8>>,
    column: Option<Vec<u8>>,
}

/// Begins to read the next keys of a large shard from disk; returns whether there are such reads.
fn read_ahead(cx: &mut Context, shard: u16, at: &Cursor) -> bool {
    let replica =
        cx.replicas.get(shard).filter(|it| it.summary().element_count > READ_AHEAD_COUNT_MIN);
    replica.is_some_and(|replica| replica.read_leftovers_ahead(&mut cx.store, at.key.as_deref()))
}

impl Walk {
    /// The largest keys of the shards that are here, as the walk has last seen them.
    pub(crate) fn largest(&self, cx: &Context) -> LargestKeys {
        let here = self.largest.iter().filter(|(shard, _)| cx.replicas.get(**shard).is_some());
        let mut all = LargestKeys::default();
        here.flat_map(|(_, keys)| &keys.0).for_each(|key| all.offer(key));
        self.largest_next.0.iter().for_each(|key| all.offer(key));
        all
    }

    /// Scans the next few keys, and removes leftovers that are no longer needed.
    pub(crate) fn remove_leftovers(&mut self, cx: &mut Context, snapshot_syncs: &SnapshotSyncs) {
        if cx.now < self.due || !cx.may_remove_by_time() {
            return;
        }
        let mut left = KEYS_PER_ROUND;
        for _ in 0..SHARDS_PER_ROUND {
            let at = std::mem::take(&mut self.at);
            let Some(shard) = cx.replicas.first_from(self.shard) else {
                self.shard = 0;
                self.due = self.due.plus(WALK_PERIOD_MS).max(cx.now);
                return;
            };
            let at = if shard == self.shard { at } else { Cursor::default() };
            if self.waited_count < READ_AHEAD_ROUNDS_MAX && read_ahead(cx, shard, &at) {
                (self.shard, self.at, self.waited_count) = (shard, at, self.waited_count + 1);
                return;
            }
            self.waited_count = 0;
            let (passed, next) = self.walk_shard(cx, snapshot_syncs, shard, at, left);
            left -= passed.min(left);
            cx.counts.leftovers.passed += passed as u64;
            self.shard = if next.is_some() { shard } else { shard + 1 };
            if let Some(next) = next {
                read_ahead(cx, shard, &next);
                self.at = next;
                return;
            }
        }
    }

    /// Returns the number of keys scanned in a shard, and where to resume.
    fn walk_shard(
        &mut self,
        cx: &mut Context,
        snapshot_syncs: &SnapshotSyncs,
        shard: u16,
        at: Cursor,
        count_max: usize,
    ) -> (usize, Option<Cursor>) {
        if !cx.serves(shard) || !snapshot_syncs.is_comparable(cx, shard) {
            return (0, None);
        }
        // Those that the replay of the log has found.
        remove_orphans(cx, shard);
        let Some(replica) = cx.replicas.get(shard) else { return (0, None) };
        if at.key.is_none() {
            self.largest_next.0.clear();
        }
        // Unreadable rows are left to verification.
        let Ok(found) = replica.find_leftovers(&mut cx.store, at.key.as_deref(), count_max) else {
            return (0, None);
        };
        found.largest.0.iter().for_each(|key| self.largest_next.offer(key));
        let (mut column, mut minted) = (at.column, 0);
        for leftover in &found.keys {
            let from = column.take().filter(|_| at.key.as_ref() == Some(&leftover.place));
            let (more, next) = purge_key(cx, shard, leftover, from.as_deref());
            minted += more;
            if leftover.has_accounts && cx.maintains(shard) {
                let key = KeyAddress { keyspace: leftover.keyspace, key: &leftover.key };
                minted += self.dead.entry(shard).or_default().purge(cx, shard, key);
            }
            if minted >= EMPTIED_MAX || next.is_some() {
                // Enough for this round; the walk comes back to this key.
                let key = Some(leftover.place.clone());
                return (count_max, Some(Cursor { key, column: next }));
            }
        }
        if found.next.is_none() {
            self.largest.insert(shard, std::mem::take(&mut self.largest_next));
            if self.dead.get_mut(&shard).is_some_and(|dead| dead.end_walk(cx, shard)) {
                self.dead.remove(&shard);
            }
        }
        (found.passed, found.next.map(|key| Cursor { key: Some(key), column: None }))
    }
}

/// Removes what is left of one key, as far as that is safe. Returns how many operations that took,
/// and the column to resume at, if any.
pub(super) fn purge_key(
    cx: &mut Context,
    shard: u16,
    found: &Leftover,
    from: Option<&[u8]>,
) -> (usize, Option<Vec<u8>>) {
    let key = KeyAddress { keyspace: found.keyspace, key: &found.key };
    if found.has_marks {
        cx.emit(Effect::StreamTrimmed((key.keyspace, key.key.to_vec())));
    }
    let limits = reap_limits(cx, shard);
    let is_reaped = found.has_expiry && cx.maintains(shard);
    let Some(replica) = cx.replicas.get_mut(shard) else { return (0, None) };
    if found.has_spent {
        // Unreadable rows are left to verification.
        let _ = replica.find_spent(&mut cx.store, key);
    }
    if !is_reaped {
        return (0, None);
    }
    let mut draft = Draft::new(replica.next_dot());
    let Ok(mut stored) = replica.stored_reader(&mut cx.store, key) else { return (0, None) };
    // Malformed cells are left to an operator.
    let Ok(next) = reap(&mut stored, from, limits, &mut draft) else { return (0, None) };
    if draft.is_empty() {
        return (0, next);
    }
    let is_data = |change: &Change| change.column != [Family::KeyExpiry as u8];
    let has_expired = next.is_none()
        && (draft.clears_key() || draft.changes().iter().any(is_data))
        && key.keyspace != Keyspace::OWN
        && exists(&mut stored) == Ok(true);
    let count = mint_unawaited(cx, shard, key, draft);
    cx.counts.leftovers.expired += u64::from(has_expired && count > 0);
    (count, next.filter(|_| count > 0))
}

/// Mints a background write and broadcasts it; returns the number of operations.
pub(super) fn mint_unawaited(
    cx: &mut Context,
    shard: u16,
    key: KeyAddress<'_>,
    draft: Draft,
) -> usize {
    let time = cx.time();
    // A write would settle the key's tentative ones.
    let is_due = |replica: &&mut replica::Replica| !draft.is_empty() && !replica.has_tentative(key);
    let Some(replica) = cx.replicas.get_mut(shard).filter(is_due) else {
        return 0;
    };
    // On failure, a later scan retries.
    let Ok(ops) = mint(replica, &mut cx.store, time, key, draft) else { return 0 };
    let count = ops.len();
    cx.counts.leftovers.removed += count as u64;
    broadcast(cx, shard, ops);
    count
}

/// Sends what this node has minted in the background to the other owners.
pub(super) fn broadcast(cx: &mut Context, shard: u16, ops: Vec<OwnedOp>) {
    cx.unstable.insert(shard);
    let request = cx.new_request();
    track(cx, shard, request, &ops);
    let Some(last) = ops.last() else { return };
    let after = cx.take_causes(shard, last.dot);
    let batch = wire::Batch { shard: ShardId(shard), request };
    cx.emit(Effect::Broadcast(wire::ShardOps::new(batch, after, ops.into())));
}

fn reap_limits(cx: &Context, shard: u16) -> ReapLimits {
    let time = cx.time();
    let complete_until = if cx.is_mutated(Mutation::ReapedByClock) {
        time
    } else {
        cx.complete_until(cx.now, shard).min(time).minus(MARGIN_MS)
    };
    let settled_until = settled_until(cx, shard);
    let forget_before = complete_until.minus(RECORD_KEPT_MS).max(settled_until);
    // If the record can go soon too, wait: one operation then removes everything.
    let is_soon = complete_until.minus(settled_until.0).0 < SOON_MS;
    let complete_until = match is_soon && !cx.is_mutated(Mutation::ReapedByClock) {
        true => complete_until.min(settled_until.minus(SKEW_BOUND_MS)),
        false => complete_until,
    };
    ReapLimits { complete_until, forget_before, count_max: EMPTIED_MAX, visit_max: LOOKED_AT_MAX }
}

/// The time before which no write to a shard can still arrive, from an owner or a fallback node.
pub(super) fn settled_until(cx: &Context, shard: u16) -> Millis {
    let handed_over = cx
        .other_members()
        .map(|id| cx.peers.get(&id).map_or(Millis(0), |peer| peer.handed_over))
        .chain([cx.handed_over_until(cx.time())]);
    let complete = cx.complete_until(cx.now, shard).min(cx.time());
    handed_over.fold(complete, Millis::min).minus(MARGIN_MS)
}
