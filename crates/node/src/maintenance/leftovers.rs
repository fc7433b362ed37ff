//! Finds what races and crashes have left behind, which no index lists.
//!
//! - The spent entries of counters are noted in the turn that makes them. The walk finds those
//!   that have come with a snapshot, or that a crash has left.
//! - The accounts of deleted bounded counters: [`super::accounts`].
//! - The edits of documents that were dropped: [`super::dropped_edits`].
//!
//! Everything is removed by ordinary operations, so that owners agree at every moment. The walk
//! over all keys repeats for ever, a few keys per round. It also notes the largest keys.

use causality::Instant;
use cells::KeyAddress;
use replica::{LargestKeys, Leftover};
use sorted::VecMap;

use super::accounts::DeadGenerations;
use super::dropped_edits::DroppedEdits;
use crate::anti_entropy::AntiEntropy;
use crate::context::Context;
use crate::effect::Effect;
use crate::primaries::Primaries;

/// The most keys scanned per round.
const KEYS_PER_ROUND: usize = 256;

/// The most shards scanned per round.
const SHARDS_PER_ROUND: usize = 16;

/// A shard with more versions than this is read ahead, for so many rounds at most.
const READ_AHEAD_COUNT_MIN: u64 = 2_048;
const READ_AHEAD_ROUNDS_MAX: u8 = 3;

/// The most cells emptied per round.
const EMPTIED_MAX: usize = 256;

/// The shortest interval between the starts of two walks over all keys, unless verification is
/// more frequent.
const WALK_PERIOD_MS: u64 = 60_000;

/// The position of the scan over all keys.
#[derive(Debug, Default)]
pub(crate) struct Walk {
    due: Instant,
    shard: u16,
    at: Cursor,
    /// For how many rounds it has waited for the disk.
    waited_count: u8,
    dead: VecMap<u16, DeadGenerations>,
    /// For the shards that this node maintains.
    dropped: VecMap<u16, DroppedEdits>,
    /// The largest keys of each shard at its last walk, and those of the current shard so far.
    largest: VecMap<u16, LargestKeys>,
    largest_next: LargestKeys,
}

/// The key in a shard to resume at; `None` means the beginning.
type Cursor = Option<Vec<u8>>;

/// Begins to read the next keys of a large shard from disk; returns whether there are such reads.
fn read_ahead(cx: &mut Context, shard: u16, at: Option<&[u8]>) -> bool {
    let replica =
        cx.replicas.get(shard).filter(|it| it.summary().element_count > READ_AHEAD_COUNT_MIN);
    replica.is_some_and(|replica| replica.read_leftovers_ahead(&mut cx.store, at))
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
    pub(crate) fn remove_leftovers(
        &mut self,
        cx: &mut Context,
        primaries: &Primaries,
        AntiEntropy { snapshot_syncs, verification, .. }: &AntiEntropy,
    ) {
        if cx.now < self.due || !cx.may_remove_by_time() {
            return;
        }
        let mut left = KEYS_PER_ROUND;
        for _ in 0..SHARDS_PER_ROUND {
            let at = self.at.take();
            let Some(shard) = cx.replicas.first_from(self.shard) else {
                self.shard = 0;
                self.dropped.retain(|shard, _| cx.replicas.contains(*shard));
                cx.counts.leftovers.dropped_edits =
                    self.dropped.values().map(DroppedEdits::count).sum();
                self.due =
                    self.due.plus(WALK_PERIOD_MS.min(cx.config.verification.period_ms)).max(cx.now);
                return;
            };
            let at = if shard == self.shard { at } else { None };
            if self.waited_count < READ_AHEAD_ROUNDS_MAX && read_ahead(cx, shard, at.as_deref()) {
                (self.shard, self.at, self.waited_count) = (shard, at, self.waited_count + 1);
                return;
            }
            self.waited_count = 0;
            if !cx.maintains(shard) {
                self.dropped.remove(&shard);
            } else if at.is_none() {
                self.dropped.entry(shard).or_default().begin_walk(cx, verification, shard);
            }
            let (passed, next) = if snapshot_syncs.is_comparable(cx, shard) {
                self.walk_shard(cx, primaries, shard, at.as_deref(), left)
            } else {
                (0, None)
            };
            left -= passed.min(left);
            cx.counts.leftovers.passed += passed as u64;
            self.shard = if next.is_some() { shard } else { shard + 1 };
            if next.is_some() {
                read_ahead(cx, shard, next.as_deref());
                self.at = next;
                return;
            }
        }
    }

    /// Returns the number of keys scanned in a shard, and where to resume.
    fn walk_shard(
        &mut self,
        cx: &mut Context,
        primaries: &Primaries,
        shard: u16,
        at: Option<&[u8]>,
        count_max: usize,
    ) -> (usize, Cursor) {
        if !cx.serves(shard) {
            return (0, None);
        }
        let Some(replica) = cx.replicas.get(shard) else { return (0, None) };
        if at.is_none() {
            self.largest_next.0.clear();
        }
        // Unreadable rows are left to verification.
        let Ok(found) = replica.find_leftovers(&mut cx.store, at, count_max) else {
            return (0, None);
        };
        found.largest.0.iter().for_each(|key| self.largest_next.offer(key));
        let mut minted = 0;
        let mut swept = 0;
        for leftover in &found.keys {
            if swept >= EMPTIED_MAX {
                return (count_max, Some(leftover.place.clone()));
            }
            note_leftovers(cx, shard, leftover);
            let key = KeyAddress { keyspace: leftover.keyspace, key: &leftover.key };
            if let Some(dropped) = self.dropped.get_mut(&shard).filter(|_| leftover.has_contents) {
                swept += dropped.sweep(cx, shard, key);
            }
            if leftover.has_accounts && (cx.maintains(shard) || primaries.leads(cx.now, shard)) {
                minted += self.dead.entry(shard).or_default().purge(cx, primaries, shard, key);
            }
            if minted >= EMPTIED_MAX {
                // Enough for this round; the walk comes back to this key.
                return (count_max, Some(leftover.place.clone()));
            }
        }
        if found.next.is_none() {
            self.dropped.entry(shard).and_modify(|dropped| dropped.end_walk(cx));
            self.largest.insert(shard, std::mem::take(&mut self.largest_next));
            if self.dead.get_mut(&shard).is_some_and(|dead| dead.end_walk(cx, shard)) {
                self.dead.remove(&shard);
            }
        }
        (found.passed, found.next)
    }
}

/// Hands a key's marks and spent entries to the tasks that remove them.
fn note_leftovers(cx: &mut Context, shard: u16, found: &Leftover) {
    let key = KeyAddress { keyspace: found.keyspace, key: &found.key };
    if found.has_marks {
        cx.emit(Effect::StreamTrimmed((key.keyspace, key.key.to_vec())));
    }
    if let Some(replica) = cx.replicas.get_mut(shard).filter(|_| found.has_spent) {
        // Unreadable rows are left to verification.
        let _ = replica.find_spent(&mut cx.store, key);
    }
}
