//! Sorts new groups into the order of their shard, incrementally.
//!
//! A merge sort: runs of new slots are sorted in place, then merged with the existing order. Groups
//! added meanwhile wait for the next sort. A sweep restarts it.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::hint::black_box;
use std::ops::Range;

use super::heads::{head, shared_len};
use super::prefetch::touch_groups;
use super::slots::Slots;

/// Groups per run.
const RUN_LEN: usize = 128;
/// Groups prefetched at a time.
const TOUCHED_AT_ONCE: usize = 16;
/// The work, in bytes, of sorting one group, or of copying `COPIED_PER_GROUP` sorted ones.
const GROUP_BYTES: usize = 256;
const COPIED_PER_GROUP: usize = 64;

/// A sort in progress.
#[derive(Debug)]
pub(super) struct Sorting {
    /// How many new slots are being sorted.
    count: usize,
    /// How many of them are in sorted runs.
    sorted_count: usize,
    /// The unmerged part of each run.
    runs: Vec<Range<usize>>,
    /// The abbreviated next key of each run, and the run's number.
    heads: BinaryHeap<Reverse<(u64, usize)>>,
    /// The length of the common prefix of all new keys.
    shared: usize,
    /// How many slots of the existing order are merged.
    taken: usize,
    /// How many of them were prefetched.
    touched: usize,
    merged: Vec<u32>,
}

impl Sorting {
    pub(super) fn new(count: usize, old_count: usize) -> Self {
        Self {
            count,
            sorted_count: 0,
            runs: Vec::new(),
            heads: BinaryHeap::new(),
            shared: usize::MAX,
            taken: 0,
            touched: 0,
            merged: Vec::with_capacity(old_count + count),
        }
    }

    /// Does about `left` bytes of work. True when the sort is done.
    pub(super) fn step(
        &mut self,
        slots: &Slots,
        old: &[u32],
        new: &mut [u32],
        left: &mut usize,
    ) -> bool {
        while self.sorted_count < self.count {
            if *left == 0 {
                return false;
            }
            self.sort_run(slots, new);
            *left = left.saturating_sub(RUN_LEN * GROUP_BYTES);
        }
        while !self.heads.is_empty() {
            if *left == 0 {
                return false;
            }
            let slot = self.take_first(slots, new);
            let key = slots[slot].key();
            self.touch_ahead(slots, old);
            let rest = &old[self.taken..];
            let count = count_before(rest, |held| slots[held].key() < key);
            self.merged.extend_from_slice(&rest[..count]);
            self.merged.push(slot);
            self.taken += count;
            *left = left.saturating_sub((1 + count / COPIED_PER_GROUP) * GROUP_BYTES);
        }
        self.merged.extend_from_slice(&old[self.taken..]);
        true
    }

    /// Returns the new order, and how many new slots are in it.
    pub(super) fn finish(self) -> (Vec<u32>, usize) {
        (self.merged, self.count)
    }

    pub(super) fn bytes(&self) -> usize {
        let (runs, heads) = (self.runs.capacity(), self.heads.capacity());
        self.merged.capacity() * 4 + (runs + heads) * size_of::<Range<usize>>()
    }

    fn sort_run(&mut self, slots: &Slots, new: &mut [u32]) {
        let end = self.count.min(self.sorted_count + RUN_LEN);
        let run = self.sorted_count..end;
        let shared = sort_slots(slots, &mut new[run.clone()]);
        let key = |place: usize| slots[new[place]].key();
        let across = shared_len(key(0), key(self.sorted_count));
        self.shared = self.shared.min(shared).min(across);
        self.runs.push(run);
        self.sorted_count = end;
        if end == self.count {
            (0..self.runs.len()).for_each(|run| self.advance(run, slots, new));
        }
    }

    /// Takes the slot with the least key of all runs.
    fn take_first(&mut self, slots: &Slots, new: &[u32]) -> u32 {
        let Reverse((head, mut first)) = self.heads.pop().expect("some run has a next key");
        let key = |run: usize| slots[new[self.runs[run].start]].key();
        let mut others = Vec::new();
        while self.heads.peek().is_some_and(|Reverse((other, _))| *other == head) {
            let Reverse((_, mut other)) = self.heads.pop().expect("it was seen just now");
            if key(other) < key(first) {
                std::mem::swap(&mut first, &mut other);
            }
            others.push(Reverse((head, other)));
        }
        self.heads.extend(others);
        let slot = new[self.runs[first].start];
        self.runs[first].start += 1;
        self.advance(first, slots, new);
        slot
    }

    /// Pushes a run's next key onto the heap.
    fn advance(&mut self, number: usize, slots: &Slots, new: &[u32]) {
        let run = self.runs[number].clone();
        if run.start.is_multiple_of(TOUCHED_AT_ONCE) {
            touch(slots, &new[run.clone()]);
        }
        if let Some(next) = new[run].first() {
            let head = head(slots[*next].key(), self.shared);
            self.heads.push(Reverse((head, number)));
        }
    }

    /// Prefetches the next groups of the existing order, unless most will be skipped.
    fn touch_ahead(&mut self, slots: &Slots, old: &[u32]) {
        if self.taken >= self.touched && old.len() < self.count * TOUCHED_AT_ONCE {
            touch(slots, &old[self.taken..]);
            self.touched = self.taken + TOUCHED_AT_ONCE;
        }
    }
}

/// Prefetches the next keys.
fn touch(slots: &Slots, next: &[u32]) {
    let next = next.iter().take(TOUCHED_AT_ONCE).map(|slot| &slots[*slot]);
    touch_groups(next, |group| {
        black_box(group.key().first());
    });
}

/// Sorts slots by key and returns the length of the common prefix. To avoid cache misses, most
/// comparisons use an abbreviated key stored with the slot.
fn sort_slots(slots: &Slots, these: &mut [u32]) -> usize {
    let key = |slot: u32| slots[slot].key();
    let Some(first) = these.first().map(|slot| key(*slot)) else { return usize::MAX };
    these.chunks(TOUCHED_AT_ONCE).for_each(|next| touch(slots, next));
    let shared =
        these.iter().fold(first.len(), |shared, slot| shared_len(&first[..shared], key(*slot)));
    let mut heads: Vec<(u64, u32)> =
        these.iter().map(|slot| (head(key(*slot), shared), *slot)).collect();
    heads.sort_unstable_by(|(one, slot), (other, other_slot)| {
        one.cmp(other).then_with(|| key(*slot).cmp(key(*other_slot)))
    });
    for (place, (_, slot)) in these.iter_mut().zip(heads) {
        *place = slot;
    }
    shared
}

/// Counts the leading slots for which `is_before` holds, by galloping search.
fn count_before(slots: &[u32], is_before: impl Fn(u32) -> bool) -> usize {
    let mut reach = 1;
    while reach < slots.len() && is_before(slots[reach]) {
        reach *= 2;
    }
    let end = slots.len().min(reach + 1);
    slots[..end].partition_point(|slot| is_before(*slot))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::InTables;
    use super::super::group::{Flag, Group};
    use super::super::shard::ShardRows;

    fn group(key: &[u8]) -> Group {
        Group::new(key, (b"", 1, Some(b"value")), InTables::Absent)
    }

    /// Keys of several lengths with a common prefix; some are prefixes of others.
    fn random_key(rng: &mut fastrand::Rng) -> Vec<u8> {
        let mut key = b"shared:".to_vec();
        for _ in 0..rng.usize(1..12) {
            key.push(rng.u8(..3));
        }
        key
    }

    fn order(rows: &ShardRows) -> Vec<Vec<u8>> {
        let slots = (0..).map_while(|place| rows.at_place(place));
        let there = slots.map(|slot| rows.group(slot)).filter(|group| !group.is(Flag::Gone));
        there.map(|group| group.key().to_vec()).collect()
    }

    #[test]
    fn many_new_groups_are_sorted_in_bounded_steps() {
        const GROUPS: usize = 50_000;
        const BYTES: usize = 32 << 10;
        let mut rows = ShardRows::new(true);
        for number in 0..GROUPS as u64 {
            let hash = number.wrapping_mul(0x9E37_79B9_7F4A_7C15);
            rows.insert(hash, group(&hash.to_be_bytes()));
        }
        let mut calls = 1;
        while !rows.sort_some(&mut { BYTES }) {
            calls += 1;
        }
        // Each is sorted into a run once and merged once.
        let least = 2 * GROUPS * super::GROUP_BYTES / BYTES;
        assert!((least..least + 10).contains(&calls), "{calls} calls, {least} at least");
        assert!(order(&rows).is_sorted() && order(&rows).len() == GROUPS);
    }

    #[test]
    fn incremental_sorting_tolerates_concurrent_changes() {
        for seed in 0..10 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let mut rows = ShardRows::new(true);
            let mut model: BTreeMap<Vec<u8>, (u64, u32)> = BTreeMap::new();
            for _ in 0..8 {
                let wanted = model.clone();
                while !rows.sort_some(&mut rng.usize(..60_000)) {
                    for _ in 0..rng.usize(..300) {
                        let key = random_key(&mut rng);
                        if let Some((hash, slot)) = model.remove(&key) {
                            rows.remove(hash, slot);
                        } else {
                            let hash = rng.u64(..);
                            model.insert(key.clone(), (hash, rows.insert(hash, group(&key))));
                        }
                    }
                    if rng.u8(..20) == 0 {
                        rows.sort();
                    }
                }
                let order = order(&rows);
                assert!(order.is_sorted(), "seed {seed}");
                // A key that was removed and reinserted is a new group.
                let mut still = wanted.iter().filter(|(key, held)| model.get(*key) == Some(held));
                let is_here = |key: &Vec<u8>| order.binary_search(key).is_ok();
                assert!(still.all(|(key, _)| is_here(key)), "seed {seed}");
                for _ in 0..rng.usize(..3000) {
                    let (key, hash) = (random_key(&mut rng), rng.u64(..));
                    if !model.contains_key(&key) {
                        model.insert(key.clone(), (hash, rows.insert(hash, group(&key))));
                    }
                }
            }
            rows.sort();
            assert_eq!(order(&rows), model.into_keys().collect::<Vec<_>>(), "seed {seed}");
        }
    }
}
