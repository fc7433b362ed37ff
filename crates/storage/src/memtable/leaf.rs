//! Adjacent rows of a large group, in one allocation.
//!
//! A one-byte tag from each column's hash is stored too, so that a lookup rarely compares more than
//! one column.

use std::hint::black_box;

use super::bytes::Bytes;
use super::column_key::{ColumnKey, is_same};
use super::group::{Column, Epoch, allocated};
use super::prefetch::touch_lines;

/// The most rows in a leaf; an insert shifts half of them on average.
pub(super) const SIZE_MAX: usize = 32;

/// Rows in order.
#[derive(Debug)]
pub(super) struct Leaf {
    tags: [u8; SIZE_MAX],
    rows: Vec<LeafRow>,
}

/// One row, in its own cache line.
#[derive(Debug)]
#[repr(align(64))]
pub(super) struct LeafRow {
    pub(super) column: ColumnKey,
    pub(super) epoch: Epoch,
    /// It was added in that epoch, and no table had it then.
    pub(super) is_new: bool,
    /// `None` for a tombstone.
    pub(super) value: Option<Value>,
}

/// A value. Short ones, such as the row of a set member, are inline.
pub(super) type Value = Bytes<22>;

const _: () = assert!(size_of::<LeafRow>() == 64);
/// The memory of a row with its share of leaf and hash table, excluding heap columns and values.
const ROW_BYTES: usize = 108;

impl Leaf {
    pub(super) const fn new() -> Self {
        Self { tags: [0; SIZE_MAX], rows: Vec::new() }
    }

    pub(super) fn rows(&self) -> &[LeafRow] {
        &self.rows
    }

    /// The rows, prefetched so that their cache misses overlap.
    pub(super) fn prefetched_rows(&self) -> &[LeafRow] {
        black_box(self.rows.iter().fold(0, |all, row| all ^ row.epoch));
        self.rows.iter().filter_map(|row| row.value.as_deref()).for_each(touch_lines);
        &self.rows
    }

    pub(super) fn row_mut(&mut self, at: usize) -> &mut LeafRow {
        &mut self.rows[at]
    }

    pub(super) fn find(&self, hash: u64, column: &[u8]) -> Option<usize> {
        self.places(hash).find(|at| self.has_at(*at, column))
    }

    #[inline]
    pub(super) fn has_at(&self, at: usize, column: &[u8]) -> bool {
        self.rows.get(at).is_some_and(|row| is_same(row.column.as_bytes(), column))
    }

    /// The rows whose tag matches a hash.
    pub(super) fn likely(&self, hash: u64) -> impl Iterator<Item = &LeafRow> {
        self.places(hash).map(|at| &self.rows[at])
    }

    /// The indexes of the rows with a hash's tag, and rarely of another. It compares eight tags at
    /// a time: for so few, `memchr` takes three times as long.
    fn places(&self, hash: u64) -> impl Iterator<Item = usize> {
        const ONES: u64 = u64::from_ne_bytes([1; 8]);
        /// Multiplying by it gathers the lowest bit of each byte in the highest byte.
        const GATHER: u64 = 0x0102_0408_1020_4080;
        let words = self.tags.as_chunks().0.iter().rev();
        let found = words.fold(0, |found, word| {
            let differing = u64::from_le_bytes(*word) ^ (ONES * u64::from(tag(hash)));
            let equal = (differing.wrapping_sub(ONES) & !differing) >> 7 & ONES;
            found << 8 | equal.wrapping_mul(GATHER) >> 56
        });
        let mut left = found & ((1 << self.rows.len()) - 1);
        std::iter::from_fn(move || {
            let at = (left > 0).then(|| left.trailing_zeros() as usize)?;
            left &= left - 1;
            Some(at)
        })
    }

    /// Prefetches the leaf.
    pub(super) fn touch(&self) {
        black_box((self.tags[0], self.rows.len()));
    }

    pub(super) fn insert(&mut self, at: usize, hash: u64, row: LeafRow) {
        self.tags.copy_within(at..self.rows.len(), at + 1);
        self.tags[at] = tag(hash);
        self.rows.insert(at, row);
    }

    pub(super) fn remove(&mut self, at: usize) -> LeafRow {
        self.tags.copy_within(at + 1..self.rows.len(), at);
        let row = self.rows.remove(at);
        if self.rows.len() * 4 <= self.rows.capacity() {
            self.rows.shrink_to(self.rows.len() * 2);
        }
        row
    }

    /// Keeps the rows before `at`, and returns a leaf with the others.
    pub(super) fn split_off(&mut self, at: usize) -> Self {
        let mut rest = Self::new();
        rest.tags[..self.rows.len() - at].copy_from_slice(&self.tags[at..self.rows.len()]);
        rest.rows = self.rows.split_off(at);
        rest
    }
}

impl LeafRow {
    pub(super) fn new((column, epoch, value): Column<'_>, is_new: bool) -> Self {
        Self { column: ColumnKey::new(column), epoch, is_new, value: value.map(Value::new) }
    }

    #[inline]
    pub(super) fn row(&self) -> Column<'_> {
        (self.column.as_bytes(), self.epoch, self.value.as_deref())
    }

    /// Memory held, estimated.
    pub(super) fn bytes(&self) -> usize {
        let column = self.column.as_bytes();
        let elsewhere = if ColumnKey::is_short(column) { 0 } else { allocated(column.len()) };
        ROW_BYTES + elsewhere + allocated(self.value.as_ref().map_or(0, Bytes::heap_size))
    }
}

#[expect(clippy::cast_possible_truncation, reason = "hash tables use the upper bytes")]
const fn tag(hash: u64) -> u8 {
    hash as u8
}
