//! The groups of one shard: found by hash in one step, walked in key order by scans.
//!
//! Groups live in numbered slots, which are sorted lazily when a scan needs it: new groups are
//! merged in, and the slots of removed groups are freed for reuse. A checkpoint sorts only the
//! groups that have changed, so that its cost does not grow with the memory.

use super::Epoch;
use super::few::Few;
use super::group::{Flag, Group};
use super::partitioned_index::PartitionedIndex;
use super::prefetch::touch_groups;
use super::slots::Slots;
use super::sorting::Sorting;

/// Removed groups are swept once they take about this fraction of the slots.
const GONE_PART_MAX: usize = 8;
const GONE_COUNT_MIN: usize = 16;
/// How many groups a scan prefetches at a time.
const TOUCHED_AT_ONCE: usize = 16;

/// All groups of one shard that are in memory.
#[derive(Debug, Default)]
pub(crate) struct ShardRows {
    /// All live rows of the shard are here; the tables need not be read.
    pub(crate) is_resident: bool,
    lookup: PartitionedIndex,
    slots: Slots,
    free: Vec<u32>,
    /// Slots by key, those of removed groups included.
    sorted: Vec<u32>,
    /// Slots not yet in `sorted`, in no order.
    unsorted: Vec<u32>,
    sorting: Option<Sorting>,
    /// The slots of the groups removed since the last sweep, and the memory of their keys.
    gone: Vec<u32>,
    gone_bytes: usize,
    /// The slots whose groups have changed since the last freeze. A slot may be listed twice, or
    /// hold another group by now.
    pub(super) changed: Vec<u32>,
    frozen: Frozen,
    /// The highest first bytes of any key that was ever here.
    prefix_max: u32,
}

/// The slots that the running checkpoint writes. No changed group is removed while it runs.
#[derive(Debug, Default)]
struct Frozen {
    slots: Vec<u32>,
    sorting: Option<Sorting>,
    is_sorted: bool,
}

impl ShardRows {
    pub(crate) fn new(is_resident: bool) -> Self {
        Self { is_resident, ..Self::default() }
    }

    pub(crate) fn find(&self, hash: u64, key: &[u8]) -> Option<u32> {
        self.lookup.find(hash, |slot| self.group(slot).key() == key)
    }

    /// If a slot holds the group with a key, notes its use and returns whether it is complete.
    #[inline]
    pub(super) fn use_at(&mut self, slot: u32, key: &[u8]) -> Option<bool> {
        Some(self.slots.get_mut(slot)?.use_as(key)? || self.is_resident)
    }

    /// As [`Self::use_at`], for a group that is found by its hash. Returns its slot too.
    #[inline]
    pub(super) fn find_and_use(&mut self, hash: u64, key: &[u8]) -> (Option<u32>, bool) {
        let mut is_complete = self.is_resident;
        let is_it = |slot| self.slots[slot].use_as(key).map(|it| is_complete |= it).is_some();
        (self.lookup.find(hash, is_it), is_complete)
    }

    /// Prefetches a hash's home bucket.
    pub(crate) fn touch_place(&self, hash: u64) {
        self.lookup.touch(hash);
    }

    /// Returns the first group that matches a hash, without comparing keys.
    pub(crate) fn likely(&self, hash: u64) -> Option<&Group> {
        self.lookup.find(hash, |_| true).map(|slot| self.group(slot))
    }

    pub(crate) fn group(&self, slot: u32) -> &Group {
        &self.slots[slot]
    }

    pub(crate) fn group_mut(&mut self, slot: u32) -> &mut Group {
        &mut self.slots[slot]
    }

    /// Returns a group that is about to change in an epoch.
    #[inline]
    pub(super) fn changing(&mut self, slot: u32, epoch: Epoch) -> &mut Group {
        let group = &mut self.slots[slot];
        if group.epoch() != epoch {
            self.changed.push(slot);
        }
        group
    }

    /// Adds a group that is not there yet.
    pub(crate) fn insert(&mut self, hash: u64, group: Group) -> u32 {
        self.prefix_max = self.prefix_max.max(prefix(group.key()));
        let slot = match self.free.pop() {
            Some(slot) => {
                self.slots[slot] = group;
                slot
            }
            None => self.slots.push(group),
        };
        self.lookup.insert(hash, slot);
        self.unsorted.push(slot);
        slot
    }

    pub(crate) fn remove(&mut self, hash: u64, slot: u32) -> Group {
        let group = &mut self.slots[slot];
        let gone = group.gone();
        self.gone_bytes += gone.bytes();
        let group = std::mem::replace(group, gone);
        self.lookup.remove(hash, slot);
        self.gone.push(slot);
        if self.gone.len() > GONE_COUNT_MIN + self.slots.len() / GONE_PART_MAX {
            self.sweep();
        }
        group
    }

    /// Whether every group is certain, without a look at any, to come before a key.
    pub(super) fn is_all_before(&self, key: &[u8]) -> bool {
        self.prefix_max < prefix(key)
    }

    /// Returns the memory of slots, order and hash table, used or not.
    pub(crate) fn overhead_bytes(&self) -> usize {
        self.slots.bytes()
            + self.lookup.bytes()
            + self.gone_bytes
            + (self.free.capacity() + self.sorted.capacity() + self.unsorted.capacity()) * 4
            + self.sorting.as_ref().map_or(0, Sorting::bytes)
    }

    /// Counts the slots, of which some may be empty.
    pub(crate) fn slot_count(&self) -> usize {
        self.slots.len()
    }

    /// Brings the order up to date.
    pub(crate) fn sort(&mut self) {
        if !self.gone.is_empty() {
            self.sweep();
        }
        let mut left = usize::MAX;
        while !self.unsorted.is_empty() {
            self.sort_some(&mut left);
        }
    }

    /// Sorts incrementally, for about `left` bytes of work. True once the groups present at the
    /// start are sorted.
    pub(crate) fn sort_some(&mut self, left: &mut usize) -> bool {
        if self.sorting.is_none() && self.unsorted.is_empty() {
            return true;
        }
        let (old, new) = (&self.sorted, &mut self.unsorted);
        let sorting = self.sorting.get_or_insert_with(|| Sorting::new(new.len(), old.len()));
        if !sorting.step(&self.slots, old, new, left) {
            return false;
        }
        if let Some(sorting) = self.sorting.take() {
            let (sorted, count) = sorting.finish();
            self.sorted = sorted;
            self.unsorted.drain(..count);
        }
        true
    }

    /// Counts the groups that the next scan must sort.
    pub(super) const fn unsorted_count(&self) -> usize {
        self.unsorted.len()
    }

    /// Sets the changed groups aside for a checkpoint.
    pub(super) fn freeze(&mut self) {
        self.frozen = Frozen { slots: std::mem::take(&mut self.changed), ..Frozen::default() };
    }

    /// Ends a freeze, and returns its slots.
    pub(super) fn thaw(&mut self) -> Vec<u32> {
        std::mem::take(&mut self.frozen).slots
    }

    /// Sorts the frozen groups that are newer than `flushed`, for about `left` bytes of work. True
    /// once they are sorted.
    pub(super) fn sort_frozen(&mut self, flushed: Epoch, left: &mut usize) -> bool {
        let (groups, Frozen { slots, sorting, is_sorted }) = (&self.slots, &mut self.frozen);
        if *is_sorted {
            return true;
        }
        let under_way = sorting.get_or_insert_with(|| {
            let is_dirty = |group: &Group| !group.is(Flag::Gone) && group.epoch() > flushed;
            slots.retain(|slot| is_dirty(&groups[*slot]));
            Sorting::new(slots.len(), 0)
        });
        *is_sorted = under_way.step(groups, &[], slots, left);
        if let Some(done) = sorting.take_if(|_| *is_sorted) {
            *slots = done.finish().0;
            slots.dedup();
        }
        *is_sorted
    }

    /// Returns the index of the first frozen group at or after a key.
    pub(super) fn frozen_place(&self, key: &[u8]) -> usize {
        self.frozen.slots.partition_point(|slot| self.group(*slot).key() < key)
    }

    /// Returns the slot of the frozen group with an index.
    pub(super) fn frozen_at(&self, place: usize) -> Option<u32> {
        self.touched_at(&self.frozen.slots, place)
    }

    /// Takes the last slots away, in a shard that is no longer used.
    pub(super) fn pop_page(&mut self) -> Option<Vec<Group>> {
        self.slots.pop_page()
    }

    /// Returns the index in `sorted` of the first group at or after a key.
    pub(crate) fn place(&self, key: &[u8]) -> usize {
        self.sorted.partition_point(|slot| self.group(*slot).key() < key)
    }

    /// Returns the slots of the groups within a range of keys, as of the last sort.
    pub(crate) fn slots_between(&self, from: &[u8], to: &[u8]) -> Vec<u32> {
        let places = self.place(from)..self.place(to).max(self.place(from));
        let there = self.sorted[places].iter().filter(|slot| !self.group(**slot).is(Flag::Gone));
        there.copied().collect()
    }

    /// Returns the slot at an index of `sorted`.
    pub(crate) fn at_place(&self, place: usize) -> Option<u32> {
        self.touched_at(&self.sorted, place)
    }

    /// Adjacent groups are far apart in memory, so they are prefetched in batches.
    fn touched_at(&self, order: &[u32], place: usize) -> Option<u32> {
        let slot = order.get(place).copied()?;
        if place.is_multiple_of(TOUCHED_AT_ONCE) {
            let next = order[place..].iter().take(TOUCHED_AT_ONCE);
            touch_groups(next.map(|slot| self.group(*slot)), Group::fetch);
        }
        Some(slot)
    }

    fn sweep(&mut self) {
        self.sorting = None;
        self.gone_bytes = 0;
        // A group's own flag would cost a cache miss.
        let mut is_there = vec![true; self.slots.len()];
        for slot in std::mem::take(&mut self.gone) {
            is_there[slot as usize] = false;
            self.slots[slot] = Group::Few(Few::default());
            self.free.push(slot);
        }
        self.sorted.retain(|slot| is_there[*slot as usize]);
        self.unsorted.retain(|slot| is_there[*slot as usize]);
    }
}

/// The first bytes of a key as a number: of two keys, that with the lower one comes first.
fn prefix(key: &[u8]) -> u32 {
    u32::from_be_bytes(std::array::from_fn(|at| key.get(at).copied().unwrap_or(0)))
}
