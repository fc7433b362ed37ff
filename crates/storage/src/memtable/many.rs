//! The rows of a large group: looked up by hash, scanned in order.
//!
//! Rows are stored in leaves, in order, and a hash table gives the leaf of each. So a lookup takes
//! three cache misses at any size, and prefetching overlaps those of several; a scan reads whole
//! leaves.

use std::collections::{BTreeMap, btree_map};
use std::hint::black_box;
use std::ops::Bound;
use std::slice;

use super::HashSeed;
use super::bytes::Bytes;
use super::column_key::ColumnKey;
use super::group::{Column, Epoch};
use super::leaf::{Leaf, LeafRow, SIZE_MAX};
use super::partitioned_index::PartitionedIndex;
use super::prefetch::touch_lines;

/// Rows by column.
#[derive(Debug)]
pub(crate) struct Many {
    pub(crate) group: Box<[u8]>,
    seed: HashSeed,
    /// The leaf of each row.
    lookup: PartitionedIndex,
    leaves: Vec<Leaf>,
    /// Leaves by their lower bound; the first leaf's bound is the empty column.
    order: BTreeMap<ColumnKey, u32>,
    free: Vec<u32>,
    removed_count: usize,
    /// Memory of keys and values.
    pub(crate) bytes: usize,
}

/// The rows within a range of columns, from either end.
pub(crate) struct ManyRows<'a> {
    leaves: &'a [Leaf],
    front: slice::Iter<'a, LeafRow>,
    between: btree_map::Range<'a, ColumnKey, u32>,
    back: slice::Iter<'a, LeafRow>,
}

/// A position between rows: the leaf's lower bound, the leaf, and the index in it.
type Place<'a> = (&'a ColumnKey, u32, usize);

impl Many {
    pub(super) fn new<'a>(
        group: &[u8],
        seed: HashSeed,
        rows: impl Iterator<Item = Column<'a>>,
    ) -> Self {
        let mut many = Self {
            group: group.into(),
            seed,
            lookup: PartitionedIndex::new(),
            leaves: vec![Leaf::new()],
            order: BTreeMap::from([(ColumnKey::new(&[]), 0)]),
            free: Vec::new(),
            removed_count: 0,
            bytes: group.len(),
        };
        for row in rows {
            many.set(row);
        }
        many
    }

    pub(super) const fn len(&self) -> usize {
        self.lookup.len()
    }

    pub(super) fn get(&self, column: &[u8]) -> Option<Column<'_>> {
        let (leaf, at) = self.find(self.hash(column), column)?;
        Some(self.leaf(leaf).rows()[at].row())
    }

    /// All rows, in order.
    pub(super) fn rows(&self) -> impl Iterator<Item = Column<'_>> {
        self.order.values().flat_map(|leaf| self.leaf(*leaf).rows()).map(LeafRow::row)
    }

    /// Prefetches rows by column hash, one level at a time, so that the cache misses overlap.
    pub(super) fn fetch(wanted: &[(&Self, u64)]) {
        wanted.iter().for_each(|(many, hash)| many.lookup.touch(*hash));
        let leaves = wanted.iter().filter_map(|(many, hash)| {
            many.lookup.find(*hash, |_| true).map(|leaf| (many.leaf(leaf), *hash))
        });
        let leaves: Vec<_> = leaves.collect();
        leaves.iter().for_each(|(leaf, _)| leaf.touch());
        let rows = leaves.iter().flat_map(|(leaf, hash)| leaf.likely(*hash));
        let rows: Vec<&LeafRow> = rows.collect();
        black_box(rows.iter().fold(0, |all, stored| all ^ stored.epoch));
        rows.iter().filter_map(|stored| stored.value.as_deref()).for_each(touch_lines);
    }

    /// The rows within a range, which must not end before it begins.
    pub(super) fn range(&self, (start, end): (Bound<&[u8]>, Bound<&[u8]>)) -> ManyRows<'_> {
        let place = |column, is_behind| self.place(&ColumnKey::new(column), is_behind);
        let (first, of_first, front) = match start {
            Bound::Included(column) => place(column, false),
            Bound::Excluded(column) => place(column, true),
            Bound::Unbounded => self.place(&ColumnKey::new(&[]), false),
        };
        let (last, of_last, back) = match end {
            Bound::Included(column) => place(column, true),
            Bound::Excluded(column) => place(column, false),
            Bound::Unbounded => self.end(),
        };
        let (of_first, of_last) = (self.leaf(of_first).rows(), self.leaf(of_last).rows());
        let (front, between, back) = if first == last {
            (&of_first[front..back], btree_map::Range::default(), &[][..])
        } else {
            let between = self.order.range((Bound::Excluded(first), Bound::Excluded(last)));
            (&of_first[front..], between, &of_last[..back])
        };
        ManyRows { leaves: &self.leaves, front: front.iter(), between, back: back.iter() }
    }

    /// Inserts or overwrites a row, and returns the epoch of its previous change.
    pub(super) fn set(&mut self, row: Column<'_>) -> Option<Epoch> {
        let (column, epoch, value) = row;
        let hash = self.hash(column);
        self.removed_count += usize::from(value.is_none());
        let Some((leaf, at)) = self.find(hash, column) else {
            let stored = LeafRow::new(row);
            self.bytes += stored.bytes();
            self.insert(hash, stored);
            return None;
        };
        let stored = self.leaves[leaf as usize].row_mut(at);
        let (removed, bytes) = (usize::from(stored.value.is_none()), stored.bytes());
        Bytes::replace(&mut stored.value, value);
        self.bytes = self.bytes + stored.bytes() - bytes;
        self.removed_count -= removed;
        Some(std::mem::replace(&mut stored.epoch, epoch))
    }

    /// Frees about `count` rows of a group that is no longer used. Returns whether any are left.
    pub(super) fn free_some(&mut self, count: usize) -> bool {
        let kept = self.leaves.len().saturating_sub(count / SIZE_MAX);
        for leaf in self.leaves.drain(kept..) {
            self.bytes -= leaf.rows().iter().map(LeafRow::bytes).sum::<usize>();
            self.order.pop_last();
        }
        kept > 0
    }

    pub(super) fn remove(&mut self, column: &[u8]) {
        if let Some((leaf, at)) = self.find(self.hash(column), column) {
            self.take(leaf, at);
        }
    }

    /// Evicts clean rows after a column, examining at most `rows_max`. Returns the number examined,
    /// and where to resume.
    pub(super) fn release(
        &mut self,
        flushed: Epoch,
        behind: Bound<&[u8]>,
        rows_max: usize,
    ) -> (usize, Option<Box<[u8]>>) {
        let mut looked_at = self.range((behind, Bound::Unbounded));
        let next: Vec<_> = looked_at.by_ref().take(rows_max).collect();
        let count = next.len();
        let stopped = looked_at.next().and(next.last()).map(|(column, _, _)| (*column).into());
        let clean = next.into_iter().filter(|(_, epoch, _)| *epoch <= flushed);
        let clean: Vec<ColumnKey> = clean.map(|(column, _, _)| ColumnKey::new(column)).collect();
        for column in clean {
            self.remove(column.as_bytes());
        }
        (count, stopped)
    }

    pub(super) fn remove_tombstones(&mut self, flushed: Epoch) {
        for leaf in 0..number(self.leaves.len()) {
            for at in (0..self.leaf(leaf).rows().len()).rev() {
                if self.removed_count == 0 {
                    return;
                }
                let stored = &self.leaf(leaf).rows()[at];
                if stored.value.is_none() && stored.epoch <= flushed {
                    self.take(leaf, at);
                }
            }
        }
    }

    /// Inserts a new row, splitting its leaf if it is full.
    fn insert(&mut self, hash: u64, stored: LeafRow) {
        let (_, leaf, at) = self.place(&stored.column, false);
        if self.leaf(leaf).rows().len() < SIZE_MAX {
            self.lookup.insert(hash, leaf);
            self.leaves[leaf as usize].insert(at, hash, stored);
            return;
        }
        // When appending, start a new leaf, so that sequential inserts fill their leaves.
        let is_last = at == SIZE_MAX && self.end().1 == leaf;
        let kept = if is_last { SIZE_MAX } else { SIZE_MAX / 2 };
        let rest = self.leaves[leaf as usize].split_off(kept);
        let next = self.free.pop().unwrap_or_else(|| number(self.leaves.len()));
        let moved = rest.rows().iter().map(|stored| self.hash(stored.column.as_bytes()));
        let moved: Vec<u64> = moved.collect();
        moved.iter().for_each(|hash| self.lookup.touch(*hash));
        moved.iter().for_each(|hash| self.lookup.replace(*hash, leaf, next));
        let from = rest.rows().first().unwrap_or(&stored).column.clone();
        self.order.insert(from, next);
        match self.leaves.get_mut(next as usize) {
            Some(free) => *free = rest,
            None => self.leaves.push(rest),
        }
        self.insert(hash, stored);
    }

    /// Takes a row out of its leaf.
    fn take(&mut self, leaf: u32, at: usize) {
        let stored = self.leaves[leaf as usize].remove(at);
        self.lookup.remove(self.hash(stored.column.as_bytes()), leaf);
        self.bytes -= stored.bytes();
        self.removed_count -= usize::from(stored.value.is_none());
        if self.leaf(leaf).rows().is_empty() {
            let (from, _, _) = self.place(&stored.column, false);
            // The first leaf stays, so that every column maps to a leaf.
            if !from.as_bytes().is_empty() {
                let from = from.clone();
                self.order.remove(&from);
                self.free.push(leaf);
            }
        }
    }

    fn hash(&self, column: &[u8]) -> u64 {
        self.seed.hash_column(column)
    }

    /// The leaf of a row, and its index there.
    fn find(&self, hash: u64, column: &[u8]) -> Option<(u32, usize)> {
        let mut place = None;
        let leaf = self.lookup.find(hash, |leaf| {
            place = self.leaf(leaf).find(hash, column);
            place.is_some()
        });
        leaf.zip(place)
    }

    /// The position just before a column, or just after it.
    fn place(&self, column: &ColumnKey, is_behind: bool) -> Place<'_> {
        let mut up_to = self.order.range(..=column);
        let (from, leaf) = up_to.next_back().expect("there is a leaf for every column");
        let is_before =
            |stored: &LeafRow| stored.column < *column || is_behind && stored.column == *column;
        (from, *leaf, self.leaf(*leaf).rows().partition_point(is_before))
    }

    /// The position after the last row.
    fn end(&self) -> Place<'_> {
        let (from, leaf) = self.order.last_key_value().expect("there is a leaf for every column");
        (from, *leaf, self.leaf(*leaf).rows().len())
    }

    fn leaf(&self, leaf: u32) -> &Leaf {
        &self.leaves[leaf as usize]
    }
}

impl<'a> Iterator for ManyRows<'a> {
    type Item = Column<'a>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(stored) = self.front.next() {
                return Some(stored.row());
            }
            let Some((_, leaf)) = self.between.next() else {
                return self.back.next().map(LeafRow::row);
            };
            self.front = self.leaves[*leaf as usize].prefetched_rows().iter();
        }
    }
}

impl DoubleEndedIterator for ManyRows<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(stored) = self.back.next_back() {
                return Some(stored.row());
            }
            let Some((_, leaf)) = self.between.next_back() else {
                return self.front.next_back().map(LeafRow::row);
            };
            self.back = self.leaves[*leaf as usize].prefetched_rows().iter();
        }
    }
}

fn number(leaf: usize) -> u32 {
    u32::try_from(leaf).expect("memory holds fewer leaves")
}

#[cfg(test)]
mod tests {
    use std::ops::RangeBounds;

    use super::*;

    type Model = BTreeMap<Vec<u8>, (Epoch, Option<Vec<u8>>)>;

    fn check(many: &Many, model: &Model, range: (Bound<&[u8]>, Bound<&[u8]>)) {
        let stored: Vec<Column<'_>> = (model.iter())
            .filter(|(column, _)| range.contains(&column[..]))
            .map(|(column, (epoch, value))| (&column[..], *epoch, value.as_deref()))
            .collect();
        assert_eq!(many.range(range).collect::<Vec<_>>(), stored);
        let mut back: Vec<_> = many.range(range).rev().collect();
        back.reverse();
        assert_eq!(back, stored);
    }

    #[test]
    fn agrees_with_an_ordered_map() {
        for seed in 0..8 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let mut many = Many::new(b"group", HashSeed(seed), [].into_iter());
            let mut model = Model::new();
            for epoch in 1..6_000 {
                let mut column = rng.u16(..4_000).to_be_bytes().to_vec();
                column.resize(if rng.u8(..20) == 0 { 60 } else { 2 }, 0);
                if rng.u8(..4) == 0 {
                    many.remove(&column);
                    model.remove(&column);
                } else {
                    let value = rng.bool().then(|| vec![1; rng.usize(..60)]);
                    let before = many.set((&column, epoch, value.as_deref()));
                    let known = model.insert(column.clone(), (epoch, value));
                    assert_eq!(before, known.map(|(epoch, _)| epoch));
                }
                let stored = model.get(&column).map(|(epoch, value)| (*epoch, value.as_deref()));
                assert_eq!(many.get(&column).map(|(_, epoch, value)| (epoch, value)), stored);
                assert_eq!(many.len(), model.len());
                if epoch % 1_000 == 0 {
                    let bound = [rng.u8(..9)];
                    check(&many, &model, (Bound::Unbounded, Bound::Excluded(&bound)));
                    check(&many, &model, (Bound::Included(&bound), Bound::Included(&[9, 1])));
                    many.remove_tombstones(epoch / 2);
                    model.retain(|_, (stored, value)| value.is_some() || *stored > epoch / 2);
                    check(&many, &model, (Bound::Excluded(&bound), Bound::Unbounded));
                }
            }
            let (looked_at, stopped) = many.release(2_000, Bound::Unbounded, 500);
            assert_eq!(looked_at, 500);
            let last = model.keys().nth(499).cloned();
            assert_eq!(stopped.as_deref(), last.as_deref());
            let is_kept = |column: &Vec<u8>, stored| stored > 2_000 || Some(column) > last.as_ref();
            model.retain(|column, (stored, _)| is_kept(column, *stored));
            check(&many, &model, (Bound::Unbounded, Bound::Unbounded));
            let _ = many.release(Epoch::MAX, Bound::Unbounded, usize::MAX);
            assert_eq!((many.len(), many.bytes, many.removed_count), (0, b"group".len(), 0));
        }
    }

    #[test]
    fn sequential_inserts_fill_their_leaves() {
        let mut many = Many::new(b"group", HashSeed(1), [].into_iter());
        for column in 0..10 * SIZE_MAX as u64 {
            many.set((&column.to_be_bytes(), 1, None));
        }
        assert_eq!(many.leaves.len(), 10);
    }
}
