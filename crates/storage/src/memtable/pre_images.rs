//! Pre-images: the values that a shard's rows had when a checkpoint began, saved if a row changes
//! before the checkpoint has written it.
//!
//! They are stored contiguously, in arrival order, and are found by hash: saving one costs little
//! more than the copy. All are freed at once, with their shard.
//!
//! ```text
//! slot of the group 4 B | column length 4 B | value length 4 B, or REMOVED | column | value
//! ```

use super::HashSeed;
use super::partitioned_index::PartitionedIndex;

/// Rows begin at multiples of this.
const STEP: usize = 16;
const STEPS_PER_CHUNK: usize = 1 << 12;
/// A longer row has a chunk of its own.
const CHUNK_SIZE: usize = STEP * STEPS_PER_CHUNK;
/// The size of the first chunk; most shards have few pre-images.
const CHUNK_SIZE_MIN: usize = 1 << 10;
/// The value length that marks a tombstone.
const REMOVED: u32 = u32::MAX;
const HEAD_SIZE: usize = 12;

/// Rows by the slot of their group and their column.
#[derive(Debug)]
pub(super) struct PreImages {
    /// Maps to a chunk number and an offset in steps, packed into one number.
    lookup: PartitionedIndex,
    chunks: Vec<Vec<u8>>,
    chunk_bytes: usize,
}

/// A group's slot and a column. The slot is stable while the group has changed rows.
type Place<'a> = (u32, &'a [u8]);

impl PreImages {
    pub(super) fn new() -> Self {
        Self { lookup: PartitionedIndex::default(), chunks: Vec::new(), chunk_bytes: 0 }
    }

    /// Returns the memory held.
    pub(super) fn bytes(&self) -> usize {
        self.chunk_bytes + self.lookup.bytes()
    }

    /// Saves the pre-image of a row that has none yet.
    pub(super) fn add(&mut self, seed: HashSeed, place: Place<'_>, value: Option<&[u8]>) {
        let (slot, column) = place;
        let size = HEAD_SIZE + column.len() + value.map_or(0, <[u8]>::len);
        let has_room =
            |chunk: &Vec<u8>| chunk.len().next_multiple_of(STEP) + size <= chunk.capacity();
        if !self.chunks.last().is_some_and(has_room) {
            let usual = self.chunk_bytes.clamp(CHUNK_SIZE_MIN, CHUNK_SIZE);
            self.chunks.push(Vec::with_capacity(size.max(usual)));
            self.chunk_bytes += size.max(usual);
        }
        let number = self.chunks.len() - 1;
        let chunk = &mut self.chunks[number];
        chunk.resize(chunk.len().next_multiple_of(STEP), 0);
        let at = number * STEPS_PER_CHUNK + chunk.len() / STEP;
        for part in [slot, length(column), value.map_or(REMOVED, length)] {
            chunk.extend_from_slice(&part.to_le_bytes());
        }
        chunk.extend_from_slice(column);
        chunk.extend_from_slice(value.unwrap_or_default());
        let at = u32::try_from(at).expect("a shard keeps less than 64 GB");
        self.lookup.insert(hash(seed, place), at);
    }

    /// Returns a row's pre-image; the inner `None` is a tombstone.
    pub(super) fn get(&self, seed: HashSeed, place: Place<'_>) -> Option<Option<&[u8]>> {
        let is_it = |at| self.row(at).0 == place;
        let at = self.lookup.find(hash(seed, place), is_it)?;
        Some(self.row(at).1)
    }

    fn row(&self, at: u32) -> (Place<'_>, Option<&[u8]>) {
        let at = at as usize;
        let row = &self.chunks[at / STEPS_PER_CHUNK][at % STEPS_PER_CHUNK * STEP..];
        let (head, rest) = row.split_at(HEAD_SIZE);
        let part = |nth: usize| {
            let bytes = head[4 * nth..].first_chunk().expect("a head has three parts");
            u32::from_le_bytes(*bytes)
        };
        let (column, rest) = rest.split_at(part(1) as usize);
        let value = (part(2) != REMOVED).then(|| &rest[..part(2) as usize]);
        ((part(0), column), value)
    }
}

fn hash(HashSeed(seed): HashSeed, (slot, column): Place<'_>) -> u64 {
    HashSeed(seed ^ u64::from(slot)).hash(0, column)
}

fn length(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).expect("rows are shorter than 4 GB")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn agrees_with_an_ordered_map() {
        let (seed, mut rng) = (HashSeed(5), fastrand::Rng::with_seed(1));
        let (mut pre_images, mut model) = (PreImages::new(), BTreeMap::new());
        for _ in 0..20_000 {
            let place = (rng.u32(..300), vec![rng.u8(..); rng.usize(..3)]);
            let at = (place.0, &place.1[..]);
            assert_eq!(pre_images.get(seed, at), model.get(&place).map(Option::as_deref));
            model.entry(place).or_insert_with_key(|(slot, column)| {
                let size = if rng.u8(..100) == 0 { 3 * CHUNK_SIZE } else { 300 };
                let value = rng.bool().then(|| vec![rng.u8(..); rng.usize(..size)]);
                pre_images.add(seed, (*slot, column), value.as_deref());
                value
            });
        }
        for ((slot, column), value) in &model {
            assert_eq!(pre_images.get(seed, (*slot, column)), Some(value.as_deref()));
        }
        let held: usize = pre_images.chunks.iter().map(Vec::capacity).sum();
        assert_eq!(pre_images.chunk_bytes, held);
    }
}
