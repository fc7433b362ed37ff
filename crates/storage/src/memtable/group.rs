//! The rows of one group in memory: a single row, a few in one allocation, or many in leaves.
//!
//! Most groups are plain keys with one row, so that row shares one allocation with its group.
//! Each row remembers the epoch of its last change; see the parent module.

use std::hint::black_box;
use std::ops::{Bound, RangeBounds};

use super::HashSeed;
use super::few::{Few, FewRows};
use super::many::{Many, ManyRows};
use super::one::One;
use super::prefetch::touch_lines;
use crate::store::FirstRows;

/// The number of checkpoints begun. Each row is stamped with the epoch of its last change.
pub(crate) type Epoch = u32;

/// The epoch of rows that came from the tables.
pub(crate) const LOADED: Epoch = 0;

/// A group and what is known of its rows.
#[derive(Debug)]
pub(crate) struct Group {
    /// The newest epoch of any row.
    pub(crate) epoch: Epoch,
    /// Used since the clock hand last passed.
    pub(crate) is_used: bool,
    /// All live rows of the group are here; the tables need not be read.
    pub(crate) is_complete: bool,
    /// No table has rows of the group; a removed row needs no tombstone.
    pub(crate) is_memory_only: bool,
    pub(crate) body: Body,
}

#[derive(Debug)]
pub(crate) enum Body {
    One(One),
    Few(Few),
    Many(Box<Many>),
    /// A removed group. Its key keeps the sorted slots searchable until the next sweep.
    Gone(Box<[u8]>),
}

/// The result of a row lookup in the memtable.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RowLookup {
    /// It is in memory.
    Live,
    /// It is in memory and short: its value was copied to the caller.
    Copied,
    Removed,
    /// The collection is completely in memory and does not have it.
    Missing,
    Nothing,
}

/// The longest value that is copied rather than looked up twice.
const SHORT_SIZE_MAX: usize = 1024;
/// The most rows examined to find the first live ones.
const OPENING_MAX: usize = 8;
/// A collection with more rows is evicted row by row.
const WHOLE_MAX: usize = 1024;

/// Exactly two groups fit a cache line.
const _: () = assert!(size_of::<Group>() == 32);

impl Group {
    pub(crate) fn key(&self) -> &[u8] {
        match &self.body {
            Body::One(one) => one.group(),
            Body::Few(few) => few.group(),
            Body::Many(many) => &many.group,
            Body::Gone(key) => key,
        }
    }

    /// Prefetches the start of the group's data.
    pub(crate) fn fetch(&self) {
        match &self.body {
            Body::One(one) => one.fetch(),
            Body::Few(few) => touch_lines(few.data()),
            Body::Many(many) => {
                black_box(many.bytes);
            }
            Body::Gone(_) => {}
        }
    }

    const fn is_collection(&self) -> bool {
        matches!(self.body, Body::Few(_) | Body::Many(_))
    }

    pub(crate) fn is_gone(&self) -> bool {
        matches!(self.body, Body::Gone(_))
    }

    /// The memory used, excluding the slot itself.
    pub(crate) fn bytes(&self) -> usize {
        match &self.body {
            Body::One(one) => allocated(one.capacity()),
            Body::Few(few) => allocated(few.len()),
            Body::Many(many) => many.bytes,
            Body::Gone(key) => key.len(),
        }
    }

    /// Looks up a row. A short value of a large group is copied to `short`, which is cheaper than a
    /// second lookup.
    pub(crate) fn known(&self, column: &[u8], short: &mut Vec<u8>) -> RowLookup {
        match self.row(column) {
            Some((_, Some(value)))
                if matches!(self.body, Body::Many(_)) && value.len() <= SHORT_SIZE_MAX =>
            {
                short.clear();
                short.extend_from_slice(value);
                RowLookup::Copied
            }
            Some((_, Some(_))) => RowLookup::Live,
            Some((_, None)) => RowLookup::Removed,
            None if self.is_complete && self.is_collection() => RowLookup::Missing,
            None if self.is_complete => RowLookup::Removed,
            None => RowLookup::Nothing,
        }
    }

    pub(crate) fn value(&self, column: &[u8]) -> Option<&[u8]> {
        self.row(column)?.1
    }

    /// Returns the epoch of a row's last change and its value, if the row is in memory.
    pub(crate) fn row(&self, column: &[u8]) -> Option<(Epoch, Option<&[u8]>)> {
        match &self.body {
            Body::One(one) => {
                let (held, value) = one.row();
                (held == column).then_some((self.epoch, value))
            }
            Body::Few(few) => few.row(column),
            Body::Many(many) => {
                let (_, epoch, value) = many.get(column)?;
                Some((epoch, value))
            }
            Body::Gone(_) => None,
        }
    }

    /// Inserts or overwrites a row and returns its previous epoch. Large groups hash with `seed`.
    pub(crate) fn set(
        &mut self,
        seed: HashSeed,
        column: &[u8],
        value: Option<&[u8]>,
        epoch: Epoch,
    ) -> Option<Epoch> {
        self.is_used = true;
        let row = (column, epoch, value);
        if let Body::One(one) = &mut self.body {
            let (held, before) = one.row();
            if held == column {
                one.set(value);
                return Some(std::mem::replace(&mut self.epoch, epoch));
            }
            let first = (held, self.epoch, before);
            self.body = match Few::new(one.group(), first) {
                Some(few) => Body::Few(few),
                None => Body::Many(Box::new(Many::new(one.group(), seed, std::iter::once(first)))),
            };
        }
        self.epoch = self.epoch.max(epoch);
        if let Body::Few(few) = &mut self.body {
            if let Some(before) = few.set(row) {
                return before;
            }
            self.body = Body::Many(Box::new(Many::new(few.group(), seed, few.rows())));
        }
        let Body::Many(many) = &mut self.body else {
            unreachable!("a group that is gone is not found")
        };
        many.set(row)
    }

    /// Returns the first two live rows; `None` if too many tombstones precede them.
    pub(crate) fn opening(&self) -> Option<FirstRows<'_>> {
        fn first<'a>(mut rows: impl Iterator<Item = Column<'a>>) -> Option<FirstRows<'a>> {
            let mut live = [None; 2];
            let mut count = 0;
            for _ in 0..OPENING_MAX {
                let Some((column, _, value)) = rows.next() else { return Some(live) };
                if let Some(value) = value {
                    live[count] = Some((column, value));
                    count += 1;
                }
                if count == live.len() {
                    return Some(live);
                }
            }
            None
        }
        match &self.body {
            Body::One(one) => {
                let (column, value) = one.row();
                Some([value.map(|value| (column, value)), None])
            }
            Body::Few(few) => first(few.rows()),
            Body::Many(many) => first(many.rows()),
            Body::Gone(_) => None,
        }
    }

    /// Walks the rows within a range of columns; removed rows are `None`.
    pub(crate) fn columns(&self, range: (Bound<&[u8]>, Bound<&[u8]>)) -> Columns<'_> {
        match &self.body {
            Body::One(one) => {
                let (column, value) = one.row();
                let is_in = range.contains(column);
                Columns::One(is_in.then_some((column, self.epoch, value)))
            }
            Body::Few(few) => Columns::Few(few.range(range)),
            Body::Many(many) if !is_empty(&range) => Columns::Many(many.range(range)),
            _ => Columns::One(None),
        }
    }

    /// Returns whether the group is large enough to be evicted row by row.
    pub(crate) fn is_large(&self) -> bool {
        matches!(&self.body, Body::Many(many) if many.len() > WHOLE_MAX)
    }

    /// Evicts clean rows after a column, examining at most `rows_max`. Returns the number examined,
    /// and where to resume unless the end was reached.
    pub(crate) fn release(
        &mut self,
        flushed: Epoch,
        behind: Option<&[u8]>,
        rows_max: usize,
    ) -> (usize, Option<Box<[u8]>>) {
        let Body::Many(many) = &mut self.body else { return (0, None) };
        let (before, start) = (many.len(), behind.map_or(Bound::Unbounded, Bound::Excluded));
        let released = many.release(flushed, start, rows_max.min(WHOLE_MAX));
        if many.len() < before {
            self.is_complete = false;
        }
        released
    }

    /// Drops the tombstones that are already in a table.
    pub(crate) fn remove_tombstones(&mut self, flushed: Epoch) {
        match &mut self.body {
            Body::Few(few) => few.remove_tombstones(flushed),
            Body::Many(many) => many.remove_tombstones(flushed),
            Body::One(_) | Body::Gone(_) => {}
        }
    }

    /// Removes a row without a tombstone. True if no rows are left.
    pub(crate) fn take(&mut self, column: &[u8]) -> bool {
        match &mut self.body {
            Body::One(one) => one.row().0 == column,
            Body::Few(few) => few.take(column),
            Body::Many(many) => {
                many.remove(column);
                many.len() == 0
            }
            Body::Gone(_) => false,
        }
    }
}

/// Estimates the memory that an allocator uses for `bytes`: it has four size classes per doubling.
pub(super) fn allocated(bytes: usize) -> usize {
    let step = (bytes.next_power_of_two() / 8).max(8);
    bytes.next_multiple_of(step)
}

/// A column, the epoch of its last change, and its value when it was not removed.
pub(crate) type Column<'a> = (&'a [u8], Epoch, Option<&'a [u8]>);

/// An iterator over the rows of a group, from either end.
pub(crate) enum Columns<'a> {
    One(Option<Column<'a>>),
    Few(FewRows<'a>),
    Many(ManyRows<'a>),
}

impl<'a> Iterator for Columns<'a> {
    type Item = Column<'a>;

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::One(one) => one.take(),
            Self::Few(rows) => rows.next(),
            Self::Many(rows) => rows.next(),
        }
    }
}

impl DoubleEndedIterator for Columns<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        match self {
            Self::One(one) => one.take(),
            Self::Few(rows) => rows.next_back(),
            Self::Many(rows) => rows.next_back(),
        }
    }
}

/// Returns whether a range's bounds are reversed, or equal and both exclusive.
fn is_empty(range: &(Bound<&[u8]>, Bound<&[u8]>)) -> bool {
    match range {
        (Bound::Excluded(start), Bound::Excluded(end)) => start >= end,
        (Bound::Included(start) | Bound::Excluded(start), Bound::Included(end))
        | (Bound::Included(start), Bound::Excluded(end)) => start > end,
        _ => false,
    }
}
