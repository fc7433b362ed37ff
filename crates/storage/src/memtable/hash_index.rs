//! An open-addressing hash table from key hash to slot; a lookup touches one cache line.
//!
//! An entry is the upper half of the hash and the slot. It uses linear probing with backward-shift
//! deletion. Buckets are ordered by hash, so growing is one sequential pass that touches neither
//! slots nor keys.

use super::group::allocated;

/// Marks an empty bucket; slots are stored plus one.
const EMPTY: u64 = 0;
/// The maximum load, in eighths. Beyond it the array grows by a quarter or more.
const EIGHTHS_MAX: usize = 6;

/// Maps hashes to slot numbers.
#[derive(Debug, Default)]
pub(crate) struct HashIndex {
    entries: Vec<u64>,
    count: usize,
}

impl HashIndex {
    /// Adds a slot that is not there yet.
    pub(crate) fn insert(&mut self, hash: u64, slot: u32) {
        if (self.count + 1) * 8 > self.entries.len() * EIGHTHS_MAX {
            self.grow();
        }
        self.put(entry(hash, slot));
        self.count += 1;
    }

    /// Returns the first slot stored under `hash` for which `is_it` is true.
    pub(crate) fn find(&self, hash: u64, mut is_it: impl FnMut(u32) -> bool) -> Option<u32> {
        if self.entries.is_empty() {
            return None;
        }
        let mut place = self.home(half(hash));
        loop {
            let stored = self.entries[place];
            if stored == EMPTY {
                return None;
            }
            if stored >> 32 == half(hash) && is_it(slot(stored)) {
                return Some(slot(stored));
            }
            place = self.next(place);
        }
    }

    /// Prefetches a hash's home bucket.
    pub(crate) fn touch(&self, hash: u64) {
        std::hint::black_box(self.entries.get(self.home(half(hash))).copied());
    }

    /// Removes an existing entry.
    pub(crate) fn remove(&mut self, hash: u64, slot: u32) {
        let mut hole = self.place_of(hash, slot);
        let mut place = hole;
        loop {
            place = self.next(place);
            let stored = self.entries[place];
            if stored == EMPTY {
                break;
            }
            // An entry at least as far from its home as from the hole may move into the hole.
            if self.distance(self.home(stored >> 32), place) >= self.distance(hole, place) {
                self.entries[hole] = stored;
                hole = place;
            }
        }
        self.entries[hole] = EMPTY;
        self.count -= 1;
    }

    /// Moves the entries with `bit` set in their [`HashIndex::bits`] to a new table.
    pub(crate) fn split_off(&mut self, bit: usize) -> Self {
        let len = self.entries.len() / 2;
        let [mut kept, mut taken] = [0; 2].map(|count| Self { entries: buckets(len), count });
        for stored in self.entries.iter().filter(|stored| **stored != EMPTY) {
            let half = if Self::bits(*stored) & bit == 0 { &mut kept } else { &mut taken };
            half.insert(stored & !u64::from(u32::MAX), slot(*stored));
        }
        *self = kept;
        taken
    }

    /// The stored half of a hash. Its low bits barely affect the bucket.
    pub(crate) const fn bits(hash: u64) -> usize {
        (hash >> 32) as u32 as usize
    }

    /// Returns the memory held.
    pub(crate) fn bytes(&self) -> usize {
        self.entries.capacity() * size_of::<u64>()
    }

    fn grow(&mut self) {
        let len = self.entries.len() + self.entries.len() / 4;
        let old = std::mem::replace(&mut self.entries, buckets(len));
        for stored in old.into_iter().filter(|stored| *stored != EMPTY) {
            self.put(stored);
        }
    }

    fn put(&mut self, entry: u64) {
        let mut place = self.home(entry >> 32);
        while self.entries[place] != EMPTY {
            place = self.next(place);
        }
        self.entries[place] = entry;
    }

    fn place_of(&self, hash: u64, slot: u32) -> usize {
        let wanted = entry(hash, slot);
        let mut place = self.home(half(hash));
        while self.entries[place] != wanted {
            assert!(self.entries[place] != EMPTY, "slot {slot} is not under its hash");
            place = self.next(place);
        }
        place
    }

    fn home(&self, half: u64) -> usize {
        ((half * self.entries.len() as u64) >> 32) as usize
    }

    fn next(&self, place: usize) -> usize {
        if place + 1 == self.entries.len() { 0 } else { place + 1 }
    }

    /// The probe distance between two buckets.
    fn distance(&self, from: usize, to: usize) -> usize {
        if to >= from { to - from } else { to + self.entries.len() - from }
    }
}

/// At least `len` empty buckets, and as many as fill a block of the allocator. It may take the room
/// of one for alignment.
fn buckets(len: usize) -> Vec<u64> {
    vec![EMPTY; allocated((len + 1).max(8) * size_of::<u64>()) / size_of::<u64>() - 1]
}

fn entry(hash: u64, slot: u32) -> u64 {
    half(hash) << 32 | (u64::from(slot) + 1)
}

fn half(hash: u64) -> u64 {
    hash >> 32
}

#[expect(clippy::cast_possible_truncation, reason = "the lower half is the slot")]
fn slot(entry: u64) -> u32 {
    (entry as u32).wrapping_sub(1)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::HashIndex;

    /// Hashes with few distinct upper halves, so that probe runs are long and wrap around.
    fn hash(rng: &mut fastrand::Rng, spread: u64) -> u64 {
        let half = u64::from(u32::MAX) - rng.u64(..spread);
        half << 32 | rng.u64(..4)
    }

    #[test]
    fn agrees_with_an_ordered_map() {
        for seed in 0..200 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let spread = 1 << rng.u32(1..32);
            let mut lookup = HashIndex::default();
            let mut model: BTreeMap<u32, u64> = BTreeMap::new();
            for slot in 0..300 {
                if rng.u8(..3) == 0 && !model.is_empty() {
                    let nth = rng.usize(..model.len());
                    let (&slot, &hash) = model.iter().nth(nth).expect("below the count");
                    lookup.remove(hash, slot);
                    model.remove(&slot);
                } else {
                    let hash = hash(&mut rng, spread);
                    lookup.insert(hash, slot);
                    model.insert(slot, hash);
                }
                for (slot, hash) in &model {
                    let found = lookup.find(*hash, |found| found == *slot);
                    assert_eq!(found, Some(*slot), "seed {seed}");
                }
                let hash = hash(&mut rng, spread);
                let found = lookup.find(hash, |slot| model.get(&slot) == Some(&hash));
                let is_known = model.values().any(|stored| *stored == hash);
                assert_eq!(found.is_some(), is_known, "seed {seed}");
            }
        }
    }

    #[test]
    fn the_greatest_slot_and_hash_are_kept() {
        let mut lookup = HashIndex::default();
        assert_eq!(lookup.find(0, |_| true), None);
        lookup.insert(u64::MAX, u32::MAX - 1);
        lookup.insert(0, 0);
        assert_eq!(lookup.find(u64::MAX, |_| true), Some(u32::MAX - 1));
        assert_eq!(lookup.find(0, |_| true), Some(0));
        lookup.remove(u64::MAX, u32::MAX - 1);
        assert_eq!(lookup.find(u64::MAX, |_| true), None);
        assert_eq!(lookup.find(0, |_| true), Some(0));
    }
}
