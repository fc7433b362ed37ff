//! A [`HashIndex`] that grows a part at a time, so that no insert waits for a full rehash.

use super::hash_index::HashIndex;

/// The average partition size at which another partition is split off.
const ENTRIES_PER_PART: usize = 1 << 14;

/// A hash table partitioned by some bits of the hash.
#[derive(Debug)]
pub(super) struct PartitionedIndex {
    /// Linear hashing: partition `i + 2^k` is split off partition `i`.
    parts: Vec<HashIndex>,
    count: usize,
}

impl PartitionedIndex {
    pub(super) fn new() -> Self {
        Self { parts: vec![HashIndex::default()], count: 0 }
    }

    /// Counts the entries.
    pub(super) const fn len(&self) -> usize {
        self.count
    }

    pub(super) fn insert(&mut self, hash: u64, slot: u32) {
        self.count += 1;
        if self.count > self.parts.len() * ENTRIES_PER_PART {
            let bit = (self.parts.len() + 1).next_power_of_two() / 2;
            let divided = self.parts.len() - bit;
            let half = self.parts[divided].split_off(bit);
            self.parts.push(half);
        }
        let part = self.part(hash);
        self.parts[part].insert(hash, slot);
    }

    /// Points an existing entry to another slot.
    pub(super) fn replace(&mut self, hash: u64, slot: u32, next: u32) {
        let part = self.part(hash);
        self.parts[part].replace(hash, slot, next);
    }

    pub(super) fn remove(&mut self, hash: u64, slot: u32) {
        let part = self.part(hash);
        self.parts[part].remove(hash, slot);
        self.count -= 1;
    }

    pub(super) fn find(&self, hash: u64, is_it: impl FnMut(u32) -> bool) -> Option<u32> {
        self.parts[self.part(hash)].find(hash, is_it)
    }

    /// Prefetches a hash's home bucket.
    pub(super) fn touch(&self, hash: u64) {
        self.parts[self.part(hash)].touch(hash);
    }

    fn part(&self, hash: u64) -> usize {
        let size = self.parts.len().next_power_of_two();
        let part = HashIndex::bits(hash) & (size - 1);
        if part < self.parts.len() { part } else { part - size / 2 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_found_after_partitions_split() {
        let mut rng = fastrand::Rng::with_seed(3);
        let mut parts = PartitionedIndex::new();
        let hashes: Vec<u64> = (0..5 * ENTRIES_PER_PART + 9).map(|_| rng.u64(..)).collect();
        let all = || hashes.iter().copied().zip(0..);
        all().for_each(|(hash, slot)| parts.insert(hash, slot));
        assert_eq!(parts.parts.len(), 6);
        for (hash, slot) in all() {
            assert_eq!(parts.find(hash, |found| found == slot), Some(slot));
            parts.replace(hash, slot, u32::MAX - 1);
            assert_eq!(parts.find(hash, |found| found == slot), None);
            parts.remove(hash, u32::MAX - 1);
        }
    }
}
