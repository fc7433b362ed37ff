//! Caches of recently read blocks and partitions, each within a byte budget.
//!
//! They use second-chance (CLOCK) eviction. What they hold of a removed table is never used again,
//! and so goes first.

use std::sync::Arc;

use hashbrown::HashMap;

use super::block::Block;
use super::index::Place;
use super::outline::Partition;
use super::reading::Attempt;

/// A table's number, and the offset of a block or the number of a partition.
type Key = (u64, u64);

/// The memory of a slot and its entry in the map.
const SLOT_BYTES: usize = 64;

/// Partitions have a cache of their own, since one is worth a hundred blocks.
#[derive(Debug, Default)]
pub(crate) struct Caches {
    pub(super) blocks: Cache<Block>,
    pub(super) partitions: Cache<Partition>,
    /// While there is one, a miss that would wait for the disk is an error.
    pub(crate) attempt: Option<Attempt>,
}

#[derive(Debug)]
pub(super) struct Cache<T> {
    /// It is never iterated.
    places: HashMap<Key, usize>,
    slots: Vec<Slot<T>>,
    hand: usize,
    bytes: usize,
    bytes_max: usize,
}

#[derive(Debug)]
struct Slot<T> {
    key: Key,
    item: Arc<T>,
    bytes: usize,
    is_used: bool,
}

impl Caches {
    /// Changes the budgets.
    pub(crate) fn resize(&mut self, block_bytes: usize, partition_bytes: usize) {
        self.blocks.resize(block_bytes);
        self.partitions.resize(partition_bytes);
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.blocks.bytes + self.partitions.bytes
    }

    /// The most bytes of blocks that one reader may bring in.
    pub(crate) const fn share_bytes(&self) -> usize {
        self.blocks.bytes_max / 4
    }

    /// Whether a block is small enough to be cached.
    pub(super) const fn may_keep_block(&self, place: Place) -> bool {
        place.plain_len as usize <= self.share_bytes()
    }
}

impl<T> Default for Cache<T> {
    fn default() -> Self {
        Self { places: HashMap::new(), slots: Vec::new(), hand: 0, bytes: 0, bytes_max: 0 }
    }
}

impl<T> Cache<T> {
    pub(super) fn get(&mut self, key: Key) -> Option<Arc<T>> {
        let slot = &mut self.slots[*self.places.get(&key)?];
        slot.is_used = true;
        Some(Arc::clone(&slot.item))
    }

    pub(super) fn insert(&mut self, key: Key, item: &Arc<T>, bytes: usize) {
        let bytes = bytes + SLOT_BYTES;
        if bytes > self.bytes_max || self.places.contains_key(&key) {
            return;
        }
        while self.bytes + bytes > self.bytes_max {
            self.evict();
        }
        self.bytes += bytes;
        self.places.insert(key, self.slots.len());
        self.slots.push(Slot { key, item: Arc::clone(item), bytes, is_used: false });
    }

    /// As [`Cache::get`], but it does not count as a use.
    pub(super) fn peek(&self, key: Key) -> Option<&Arc<T>> {
        Some(&self.slots[*self.places.get(&key)?].item)
    }

    fn resize(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
        while self.bytes > self.bytes_max {
            self.evict();
        }
    }

    fn evict(&mut self) {
        loop {
            if self.hand >= self.slots.len() {
                self.hand = 0;
            }
            if !std::mem::take(&mut self.slots[self.hand].is_used) {
                break;
            }
            self.hand += 1;
        }
        let slot = self.slots.swap_remove(self.hand);
        self.bytes -= slot.bytes;
        self.places.remove(&slot.key);
        if let Some(moved) = self.slots.get(self.hand) {
            self.places.insert(moved.key, self.hand);
            // It is the newest, and may have been read ahead for a call that has yet to run.
            self.hand += 1;
        }
    }
}
