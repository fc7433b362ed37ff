//! Removes what deleted and expired keys leave behind, once no operation in flight needs it.
//!
//! An expired key of many cells is hidden by a record; a counter that was reset is hidden by
//! floors. Both must stay for as long as something that they hide may still arrive:
//!
//! - The cells that a record hides are removed when this replica has all that any owner minted
//!   until the expiry, plus a margin for clock skew: then no unknown write can have extended the
//!   key. The record itself stays until no member keeps anything older for owners, or for a day
//!   longer while some member cannot confirm that.
//! - The entry of a counter is removed when its floor hides all of it: by its owner, which alone
//!   writes to it, or by any owner once its owner is retired.
//! - The floor of one of this node's births (the dots that identify entries) is removed when every
//!   owner has everything that was minted until the entry was seen gone: no copy of the entry can
//!   arrive then, under any dot. Floors of retired actors stay: decision 0015.
//! - The accounts of deleted bounded counters: [`super::accounts`].
//!
//! Everything is removed by ordinary operations, so that owners agree at every moment. The walk
//! over all keys repeats for ever, a few keys per round. It also notes the largest keys.

use std::collections::{BTreeMap, BTreeSet};

use causality::{Actor, Dot, Instant, Millis, SKEW_BOUND_MS};
use cells::types::counter::{Fate, sweep};
use cells::types::key::{ReapLimits, exists, reap};
use cells::{Change, Draft, Family, KeyAddress, Keyspace};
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

/// The most births per shard that wait for their floors to be removed.
const ORPHANS_MAX: usize = 1_024;

/// The position of the scan over all keys.
#[derive(Debug, Default)]
pub(crate) struct Walk {
    due: Instant,
    shard: u16,
    at: Cursor,
    /// For how many rounds it has waited for the disk.
    waited_count: u8,
    orphans: BTreeMap<u16, Orphans>,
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

/// This node's births in one shard of which only floors were left at the last walk.
#[derive(Debug, Default)]
struct Orphans {
    births: BTreeSet<u64>,
    /// This node's highest counter at that time.
    minted: u64,
    /// The births found by the current walk, and the highest counter when the last was found.
    next: BTreeSet<u64>,
    minted_next: u64,
}

/// The inputs that decide whether a counter's entry or floor may be removed.
struct BirthRules {
    me: Actor,
    settled: BTreeSet<u64>,
    is_leader: bool,
    is_careless: bool,
}

impl BirthRules {
    fn fate(&self, birth: Dot, is_retired: bool) -> Fate {
        if self.is_careless && (birth.actor == self.me || is_retired) {
            Fate::Settled
        } else if birth.actor == self.me {
            if self.settled.contains(&birth.counter) { Fate::Settled } else { Fate::Owned }
        } else if is_retired && self.is_leader {
            Fate::Owned
        } else {
            Fate::Kept
        }
    }
}

impl Orphans {
    fn note(&mut self, births: impl Iterator<Item = u64>, minted: u64) {
        self.minted_next = minted;
        let room = ORPHANS_MAX.saturating_sub(self.next.len());
        self.next.extend(births.take(room));
    }

    /// Finishes a scan; returns whether no orphans remain.
    fn end(&mut self) -> bool {
        self.births = std::mem::take(&mut self.next);
        self.minted = self.minted_next;
        self.births.is_empty()
    }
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
            self.orphans.entry(shard).or_default().next.clear();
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
            let (more, next) = self.purge_key(cx, shard, leftover, from.as_deref());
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
            self.end_walk_of(shard);
            if self.dead.get_mut(&shard).is_some_and(|dead| dead.end_walk(cx, shard)) {
                self.dead.remove(&shard);
            }
        }
        (found.passed, found.next.map(|key| Cursor { key: Some(key), column: None }))
    }

    /// Forgets the orphaned births, whose counters belong to the previous actor.
    pub(crate) fn forget_orphans(&mut self) {
        self.orphans.clear();
    }

    fn end_walk_of(&mut self, shard: u16) {
        self.largest.insert(shard, std::mem::take(&mut self.largest_next));
        let orphans = &mut self.orphans;
        if orphans.get_mut(&shard).is_some_and(Orphans::end) {
            orphans.remove(&shard);
        }
    }

    /// Removes what is left of one key, as far as that is safe. Returns how many operations that
    /// took, and the column to resume at, if any.
    pub(super) fn purge_key(
        &mut self,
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
        let known = BirthRules {
            me: cx.config.actor(),
            settled: match found.has_floors {
                false => BTreeSet::new(),
                true => self.settled_births(cx, shard),
            },
            is_leader: cx.maintains(shard),
            is_careless: cx.is_mutated(Mutation::FloorsForgotten),
        };
        let Some(replica) = cx.replicas.get_mut(shard) else { return (0, None) };
        let mut draft = Draft::new(replica.next_dot());
        let Ok(mut stored) = replica.stored_reader(&mut cx.store, key) else { return (0, None) };
        let mut next = None;
        // Malformed cells are left to an operator.
        if found.has_expiry && known.is_leader {
            match reap(&mut stored, from, limits, &mut draft) {
                Ok(more) => next = more,
                Err(_) => return (0, None),
            }
        }
        let is_data = |change: &Change| change.column != [Family::KeyExpiry as u8];
        // A counter that was deleted before its expiry has rows too, but did not exist.
        let has_expired = next.is_none()
            && (draft.clears_key() || draft.changes().iter().any(is_data))
            && key.keyspace != Keyspace::OWN
            && exists(&mut stored) == Ok(true);
        if found.has_floors && draft.is_empty() {
            let sealed = replica.sealed();
            let fate = |birth: Dot| known.fate(birth, sealed.is_retired(birth.actor));
            let from = from.unwrap_or_default();
            let Ok(swept) = sweep(&mut stored, from, LOOKED_AT_MAX, fate, &mut draft) else {
                return (0, None);
            };
            next = next.into_iter().chain(swept.next).min();
            let mine = swept.orphans.into_iter().filter(|birth| birth.actor == known.me);
            if let Some(orphans) = self.orphans.get_mut(&shard) {
                orphans.note(mine.map(|birth| birth.counter), replica.next_dot().counter - 1);
            }
        }
        if draft.is_empty() {
            return (0, next);
        }
        let count = mint_unawaited(cx, shard, key, draft);
        cx.counts.leftovers.expired += u64::from(has_expired && count > 0);
        (count, next.filter(|_| count > 0))
    }

    /// This node's births of which only floors are left, and of which no copy can arrive any more.
    fn settled_births(&self, cx: &Context, shard: u16) -> BTreeSet<u64> {
        let (Some(orphans), Some(replica)) = (self.orphans.get(&shard), cx.replicas.get(shard))
        else {
            return BTreeSet::new();
        };
        let everyone = cx.topology.everyone(shard);
        let everywhere = replica.stable_base(replica.actor(), everyone);
        if everywhere >= orphans.minted { orphans.births.clone() } else { BTreeSet::new() }
    }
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
    cx.unstable.insert(shard);
    let request = cx.new_request();
    track(cx, shard, request, &ops);
    let Some(last) = ops.last() else { return 0 };
    let after = cx.take_causes(shard, last.dot);
    let batch = wire::Batch { shard: ShardId(shard), request };
    cx.emit(Effect::Broadcast(wire::ShardOps::new(batch, after, ops.into())));
    count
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
