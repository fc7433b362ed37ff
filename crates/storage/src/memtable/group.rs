//! The rows of one group in memory: a single row, a few in one allocation, or many in leaves.
//!
//! Most groups are plain keys with one row, so that row shares one allocation with its group.
//! Each row remembers the epoch of its last change; see the parent module.

use std::cmp::Ordering;
use std::hint::black_box;
use std::ops::{Bound, Range};

use super::column_key::is_same;
use super::few::{Few, FewRows};
use super::many::{Many, ManyRows};
use super::one::One;
use super::prefetch::touch_lines;
use super::{HashSeed, InTables};
use crate::store::{FirstRows, ScanControl};
use crate::table::Direction;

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

/// The most rows examined to find the first live ones.
const OPENING_MAX: usize = 8;
/// A collection with more rows is evicted row by row.
const WHOLE_MAX: usize = 1024;

/// Exactly two groups fit a cache line.
const _: () = assert!(size_of::<Group>() == 32);

impl Group {
    #[inline]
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

    pub(crate) fn value(&self, column: &[u8]) -> Option<&[u8]> {
        self.row(column)?.1
    }

    /// Returns the epoch of a row's last change and its value, if the row is in memory.
    pub(crate) fn row(&self, column: &[u8]) -> Option<(Epoch, Option<&[u8]>)> {
        match &self.body {
            Body::One(one) => {
                let (held, value) = one.row();
                is_same(held, column).then_some((self.epoch, value))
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
            if is_same(held, column) {
                one.set(value);
                return Some(std::mem::replace(&mut self.epoch, epoch));
            }
            std::hint::cold_path();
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
        many.set(row, if self.is_complete { InTables::Absent } else { InTables::Possible })
    }

    /// Whether a row of a large group has come since the last checkpoint began, and so can go
    /// without a tombstone. Most elements of a queue, and most entries of an index, are gone before
    /// the next. The last row is not among them: a checkpoint may still need its group.
    pub(crate) fn is_new(&self, column: &[u8], epoch: Epoch) -> bool {
        matches!(&self.body, Body::Many(many) if many.len() > 1 && many.is_new(column, epoch))
    }

    /// Returns the first two live rows; `None` if too many tombstones precede them.
    pub(crate) fn opening(&self) -> Option<FirstRows<'_>> {
        #[inline(never)]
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
            Body::Many(many) => many.opening().or_else(|| first(many.rows())),
            Body::Gone(_) => None,
        }
    }

    /// Walks the rows from `start` on; removed rows are `None`.
    pub(crate) fn columns(&self, start: Bound<&[u8]>, direction: Direction) -> Columns<'_> {
        match (&self.body, direction) {
            (Body::One(one), _) => {
                let (column, value) = one.row();
                let is_ahead = !is_passed(column, start, direction);
                Columns::One(is_ahead.then_some((column, self.epoch, value)))
            }
            (Body::Few(few), Direction::Up) => Columns::Few(few.rows_from(start, direction)),
            (Body::Few(few), Direction::Down) => Columns::FewBack(few.rows_from(start, direction)),
            (Body::Many(many), _) => Columns::Many(many.rows_from(start, direction)),
            (Body::Gone(_), _) => Columns::One(None),
        }
    }

    pub(crate) fn has_only_tombstones(&self) -> bool {
        match &self.body {
            Body::One(one) => one.row().1.is_none(),
            Body::Few(few) => few.rows().all(|(_, _, value)| value.is_none()),
            Body::Many(many) => many.removed_count == many.len(),
            Body::Gone(_) => false,
        }
    }

    /// Whether no run of tombstones can be long.
    pub(crate) fn has_few_tombstones(&self) -> bool {
        !matches!(&self.body, Body::Many(many) if many.removed_count > OPENING_MAX)
    }

    /// Visits the live rows from a column on.
    #[inline]
    pub(crate) fn scan(
        &self,
        from: &[u8],
        direction: Direction,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanControl,
    ) {
        let goes_on = |(column, _, value): Column<'_>| {
            value.is_none_or(|value| visit(column, value) == ScanControl::Continue)
        };
        if let Body::Many(many) = &self.body {
            many.rows_from(Bound::Included(from), direction).all(goes_on);
        } else {
            self.columns(Bound::Included(from), direction).all(goes_on);
        }
    }

    /// Counts the live rows in a range of columns; `None` unless that is quicker than a walk.
    pub(crate) fn count(&self, columns: Range<&[u8]>, count_max: usize) -> Option<usize> {
        if let Body::Many(many) = &self.body { many.count(columns, count_max) } else { None }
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
pub(super) const fn allocated(bytes: usize) -> usize {
    let last = bytes.wrapping_sub(1);
    let below_step = usize::MAX >> ((last | 63).leading_zeros() + 3);
    (last | below_step).wrapping_add(1)
}

/// A column, the epoch of its last change, and its value when it was not removed.
pub(crate) type Column<'a> = (&'a [u8], Epoch, Option<&'a [u8]>);

/// An iterator over the rows of a group.
pub(crate) enum Columns<'a> {
    One(Option<Column<'a>>),
    Few(FewRows<'a>),
    FewBack(FewRows<'a>),
    Many(ManyRows<'a>),
}

impl<'a> Iterator for Columns<'a> {
    type Item = Column<'a>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::One(one) => one.take(),
            Self::Few(rows) => rows.next(),
            Self::FewBack(rows) => rows.next_back(),
            Self::Many(rows) => rows.next(),
        }
    }
}

/// Whether a walk that begins at `start` has a column behind it.
#[inline]
pub(super) fn is_passed(column: &[u8], start: Bound<&[u8]>, direction: Direction) -> bool {
    let behind = if direction == Direction::Up { Ordering::Less } else { Ordering::Greater };
    // The first byte decides between the families of a key.
    let order = |start: &[u8]| column.first().cmp(&start.first()).then_with(|| column.cmp(start));
    match start {
        Bound::Included(start) => order(start) == behind,
        Bound::Excluded(start) => order(start) != behind.reverse(),
        Bound::Unbounded => false,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn there_are_four_size_classes_for_each_doubling() {
        for size in 0..10_000_usize {
            let step = (size.next_power_of_two() / 8).max(8);
            assert_eq!(super::allocated(size), size.next_multiple_of(step));
        }
    }
}
