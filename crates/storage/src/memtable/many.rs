//! The rows of a large group: looked up by hash, scanned in order.
//!
//! Rows are stored in leaves, in order, and a hash table gives the leaf of each. So a lookup takes
//! three cache misses at any size, and prefetching overlaps those of several; a scan reads whole
//! leaves.

use std::cell::Cell;
use std::collections::{BTreeMap, btree_map};
use std::hint::black_box;
use std::ops::{Bound, Range};
use std::slice;

use super::bytes::Bytes;
use super::column_key::{ColumnKey, LEAST};
use super::group::{Column, Epoch};
use super::leaf::{Leaf, LeafRow, SIZE_MAX};
use super::partitioned_index::PartitionedIndex;
use super::prefetch::touch_lines;
use super::{HashSeed, InTables};
use crate::store::FirstRows;
use crate::table::Direction;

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
    pub(super) removed_count: usize,
    /// Where the row was that was found last. A write reads its row twice before it replaces it.
    recent: Cell<(u32, usize)>,
    /// Memory of keys and values.
    pub(crate) bytes: usize,
}

/// The rows from a column on, in one direction.
pub(crate) struct ManyRows<'a> {
    many: &'a Many,
    direction: Direction,
    rows: slice::Iter<'a, LeafRow>,
    /// The lower bound of the first leaf.
    first: &'a ColumnKey,
    /// The leaves beyond it. Most walks end before they need them.
    further: Option<btree_map::Range<'a, ColumnKey, u32>>,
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
            order: BTreeMap::from([(LEAST.clone(), 0)]),
            free: Vec::new(),
            removed_count: 0,
            recent: Cell::default(),
            bytes: group.len(),
        };
        for row in rows {
            many.set(row, InTables::Possible);
        }
        many
    }

    pub(super) const fn len(&self) -> usize {
        self.lookup.len()
    }

    pub(super) fn get(&self, column: &[u8]) -> Option<Column<'_>> {
        let (leaf, at) = self.find(column).ok()?;
        Some(self.leaf(leaf).rows()[at].row())
    }

    /// All rows, in order.
    pub(super) fn rows(&self) -> impl Iterator<Item = Column<'_>> {
        self.order.values().flat_map(|leaf| self.leaf(*leaf).rows()).map(LeafRow::row)
    }

    /// The first two rows, if they are live and in one leaf.
    #[inline]
    pub(super) fn opening(&self) -> Option<FirstRows<'_>> {
        let [first, second] = self.leaf(0).rows().first_chunk()?;
        Some([
            Some((first.column.as_bytes(), first.value.as_deref()?)),
            Some((second.column.as_bytes(), second.value.as_deref()?)),
        ])
    }

    /// Counts the live rows in a range of columns, by whole leaves where it can. `None` if that
    /// would pass more than `count_max` rows.
    pub(super) fn count(&self, columns: Range<&[u8]>, count_max: usize) -> Option<usize> {
        let [start, end] = [columns.start, columns.end].map(ColumnKey::new);
        let mut count = 0;
        let mut passed_count = 0;
        for (index, (from, leaf)) in self.order.range(..=&end).rev().enumerate() {
            let mut rows = self.leaf(*leaf).rows();
            if index == 0 {
                rows = &rows[..rows.partition_point(|row| row.column < end)];
            }
            let is_first = *from <= start;
            if is_first {
                rows = &rows[rows.partition_point(|row| row.column < start)..];
            }
            passed_count += rows.len();
            count += match self.removed_count {
                0 => rows.len(),
                _ => rows.iter().filter(|row| row.value.is_some()).count(),
            };
            if is_first || passed_count > count_max {
                break;
            }
        }
        (passed_count <= count_max).then_some(count)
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

    /// Walks the rows from `start` on.
    pub(super) fn rows_from(&self, start: Bound<&[u8]>, direction: Direction) -> ManyRows<'_> {
        let is_up = direction == Direction::Up;
        let (first, leaf, at) = match start {
            Bound::Included(column) => self.place(&ColumnKey::new(column), !is_up),
            Bound::Excluded(column) => self.place(&ColumnKey::new(column), is_up),
            Bound::Unbounded if is_up => (&LEAST, 0, 0),
            Bound::Unbounded => self.end(),
        };
        let (lower, upper) = self.leaf(leaf).rows().split_at(at);
        let rows = if is_up { upper } else { lower }.iter();
        ManyRows { many: self, direction, rows, first, further: None }
    }

    /// Inserts or overwrites a row, and returns the epoch of its previous change. `below`
    /// says whether a table may have a row that is not here.
    pub(super) fn set(&mut self, row: Column<'_>, below: InTables) -> Option<Epoch> {
        let (column, epoch, value) = row;
        self.removed_count += usize::from(value.is_none());
        let (leaf, at) = match self.find(column) {
            Ok(found) => found,
            Err(hash) => {
                let stored = LeafRow::new(row, below == InTables::Absent);
                self.bytes += stored.bytes();
                self.insert(hash, stored);
                return None;
            }
        };
        let stored = self.leaves[leaf as usize].row_mut(at);
        let (removed, bytes) = (usize::from(stored.value.is_none()), stored.bytes());
        Bytes::replace(&mut stored.value, value);
        self.bytes = self.bytes + stored.bytes() - bytes;
        self.removed_count -= removed;
        stored.is_new &= stored.epoch == epoch;
        Some(std::mem::replace(&mut stored.epoch, epoch))
    }

    /// Whether a row was added in an epoch, and is in no table.
    pub(super) fn is_new(&self, column: &[u8], epoch: Epoch) -> bool {
        let stored = self.find(column).map(|(leaf, at)| &self.leaf(leaf).rows()[at]);
        stored.is_ok_and(|stored| stored.is_new && stored.epoch == epoch)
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
        if let Ok((leaf, at)) = self.find(column) {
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
        let mut looked_at = self.rows_from(behind, Direction::Up);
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
        self.split_and_insert((leaf, at), hash, stored);
    }

    #[cold]
    fn split_and_insert(&mut self, (leaf, at): (u32, usize), hash: u64, stored: LeafRow) {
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

    /// The leaf of a row and its index there, or the hash of a column that has no row.
    #[inline]
    fn find(&self, column: &[u8]) -> Result<(u32, usize), u64> {
        // The first row of a collection is its metadata, which every command reads.
        let (leaf, at) = if column.len() == 1 { (0, 0) } else { self.recent.get() };
        if self.leaves.get(leaf as usize).is_some_and(|leaf| leaf.has_at(at, column)) {
            return Ok((leaf, at));
        }
        self.find_by_hash(column)
    }

    fn find_by_hash(&self, column: &[u8]) -> Result<(u32, usize), u64> {
        let (hash, mut place) = (self.hash(column), None);
        let leaf = self.lookup.find(hash, |leaf| {
            place = self.leaf(leaf).find(hash, column);
            place.is_some()
        });
        leaf.zip(place).inspect(|found| self.recent.set(*found)).ok_or(hash)
    }

    /// The position just before a column, or just after it.
    fn place(&self, column: &ColumnKey, is_behind: bool) -> Place<'_> {
        let is_before = |stored: &LeafRow| match is_behind {
            true => stored.column <= *column,
            false => stored.column < *column,
        };
        // Queues, streams and indexes by time are used at their ends, which need no search.
        if let [first, second, ..] = self.leaf(0).rows()
            && !is_before(second)
        {
            return (&LEAST, 0, usize::from(is_before(first)));
        }
        let end @ (last, leaf, _) = self.end();
        let (from, leaf) = if last <= column {
            if self.leaf(leaf).rows().last().is_none_or(is_before) {
                return end;
            }
            (last, leaf)
        } else if self.leaf(0).rows().last().is_some_and(|stored| *column <= stored.column) {
            (&LEAST, 0)
        } else {
            let found = self.order.range(..=column).next_back();
            found.map(|(from, leaf)| (from, *leaf)).expect("there is a leaf for every column")
        };
        (from, leaf, self.leaf(leaf).rows().partition_point(is_before))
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

impl ManyRows<'_> {
    fn enter_next_leaf(&mut self) -> Option<()> {
        let (Many { order, .. }, first) = (self.many, Bound::Excluded(self.first));
        let (_, leaf) = match self.direction {
            Direction::Up => {
                self.further.get_or_insert_with(|| order.range((first, Bound::Unbounded))).next()
            }
            Direction::Down => {
                let further = || order.range((Bound::Unbounded, first));
                self.further.get_or_insert_with(further).next_back()
            }
        }?;
        self.rows = self.many.leaf(*leaf).prefetched_rows().iter();
        Some(())
    }
}

impl<'a> Iterator for ManyRows<'a> {
    type Item = Column<'a>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let is_up = self.direction == Direction::Up;
            match if is_up { self.rows.next() } else { self.rows.next_back() } {
                Some(stored) => return Some(stored.row()),
                None => self.enter_next_leaf()?,
            }
        }
    }
}

fn number(leaf: usize) -> u32 {
    u32::try_from(leaf).expect("memory holds fewer leaves")
}

#[cfg(test)]
mod tests {
    use super::*;

    type Model = BTreeMap<Vec<u8>, (Epoch, Option<Vec<u8>>)>;

    fn check(many: &Many, model: &Model, start: Bound<&[u8]>) {
        let stored = |range| {
            let rows = model.range::<[u8], _>(range);
            rows.map(|(column, (epoch, value))| (&column[..], *epoch, value.as_deref()))
        };
        if let Bound::Included(from) = start {
            let to = &[from.first().map_or(1, |byte| byte + 2)][..];
            let live =
                stored((start, Bound::Unbounded)).filter(|row| row.0 < to && row.2.is_some());
            assert_eq!(many.count(from..to, usize::MAX), Some(live.count()));
        }
        assert!(many.rows_from(start, Direction::Up).eq(stored((start, Bound::Unbounded))));
        assert!(many.rows_from(start, Direction::Down).eq(stored((Bound::Unbounded, start)).rev()));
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
                    let before = many.set((&column, epoch, value.as_deref()), InTables::Absent);
                    let known = model.insert(column.clone(), (epoch, value));
                    assert_eq!(before, known.map(|(epoch, _)| epoch));
                }
                let stored = model.get(&column).map(|(epoch, value)| (*epoch, value.as_deref()));
                assert_eq!(many.get(&column).map(|(_, epoch, value)| (epoch, value)), stored);
                assert_eq!(many.len(), model.len());
                if epoch % 1_000 == 0 {
                    let ends = [model.keys().next(), model.keys().last(), Some(&column)];
                    for bound in ends.into_iter().flatten().chain([&vec![], &vec![rng.u8(..20)]]) {
                        check(&many, &model, Bound::Included(bound));
                        check(&many, &model, Bound::Excluded(bound));
                    }
                    many.remove_tombstones(epoch / 2);
                    model.retain(|_, (stored, value)| value.is_some() || *stored > epoch / 2);
                    check(&many, &model, Bound::Excluded(&column));
                }
            }
            let (looked_at, stopped) = many.release(2_000, Bound::Unbounded, 500);
            assert_eq!(looked_at, 500);
            let last = model.keys().nth(499).cloned();
            assert_eq!(stopped.as_deref(), last.as_deref());
            let is_kept = |column: &Vec<u8>, stored| stored > 2_000 || Some(column) > last.as_ref();
            model.retain(|column, (stored, _)| is_kept(column, *stored));
            check(&many, &model, Bound::Unbounded);
            let _ = many.release(Epoch::MAX, Bound::Unbounded, usize::MAX);
            assert_eq!((many.len(), many.bytes, many.removed_count), (0, b"group".len(), 0));
        }
    }

    #[test]
    fn sequential_inserts_fill_their_leaves() {
        let mut many = Many::new(b"group", HashSeed(1), [].into_iter());
        for column in 0..10 * SIZE_MAX as u64 {
            many.set((&column.to_be_bytes(), 1, None), InTables::Absent);
        }
        assert_eq!(many.leaves.len(), 10);
    }
}
