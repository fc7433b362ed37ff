//! A [`HashIndex`] that grows a part at a time, so that no insert waits for a full rehash.

use super::hash_index::HashIndex;

/// The average partition size at which another partition is split off. The allocator reuses blocks
/// of this size well.
const ENTRIES_PER_PART: usize = 1 << 9;

/// The other bits that are stored of a hash must find its bucket.
const PARTS_MAX: usize = 1 << 12;

/// A hash table partitioned by some bits of the hash.
#[derive(Debug)]
pub(super) struct PartitionedIndex {
    /// Linear hashing: partition `i + 2^k` is split off partition `i`.
    parts: Vec<HashIndex>,
    /// Has a bit for each in the number of the last partition.
    mask: usize,
    count: usize,
    bytes: usize,
}

impl Default for PartitionedIndex {
    fn default() -> Self {
        Self { parts: vec![HashIndex::default()], mask: 0, count: 0, bytes: 0 }
    }
}

impl PartitionedIndex {
    /// Returns the memory held.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn insert(&mut self, hash: u64, slot: u32) {
        self.count += 1;
        if self.count > self.parts.len() * ENTRIES_PER_PART && self.parts.len() < PARTS_MAX {
            std::hint::cold_path();
            let bit = (self.parts.len() + 1).next_power_of_two() / 2;
            let divided = self.parts.len() - bit;
            self.bytes -= self.parts[divided].bytes();
            let half = self.parts[divided].split_off(bit);
            self.bytes += self.parts[divided].bytes() + half.bytes();
            self.mask |= bit;
            self.parts.push(half);
        }
        let part = self.part(hash);
        let part = &mut self.parts[part];
        self.bytes -= part.bytes();
        part.insert(hash, slot);
        self.bytes += part.bytes();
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
        let part = HashIndex::bits(hash) & self.mask;
        if part < self.parts.len() { part } else { part & self.mask >> 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_found_after_partitions_split() {
        let mut rng = fastrand::Rng::with_seed(3);
        let mut parts = PartitionedIndex::default();
        let hashes: Vec<u64> = (0..5 * ENTRIES_PER_PART + 9).map(|_| rng.u64(..)).collect();
        let all = || hashes.iter().copied().zip(0..);
        all().for_each(|(hash, slot)| parts.insert(hash, slot));
        assert_eq!(parts.parts.len(), 6);
        assert_eq!(parts.bytes(), parts.parts.iter().map(HashIndex::bytes).sum::<usize>());
        for (hash, slot) in all() {
            assert_eq!(parts.find(hash, |found| found == slot), Some(slot));
            parts.remove(hash, slot);
            assert_eq!(parts.find(hash, |found| found == slot), None);
        }
    }
}
