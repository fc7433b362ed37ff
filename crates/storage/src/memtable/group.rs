//! The rows of one group in memory: a few in one allocation, or many in trees.
//!
//! Each row remembers the epoch of its last change; see the parent module.

#[cfg(test)]
mod tests;

use super::few::Few;
use super::many::Many;
use super::prefetch::touch_lines;
use super::record::{Unpacked, is_same};
use super::{Epoch, InTables};
use crate::splice::Splice;
use crate::store::{Opening, Ranking, ScanControl};
use crate::table::Direction;

/// A group and what is known of its rows.
#[derive(Debug)]
pub(crate) enum Group {
    Few(Few),
    Many(Box<Many>),
}

/// Four groups fit a cache line.
const _: () = assert!(size_of::<Group>() == 16);

/// What may hold for a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flag {
    /// Used since the clock hand last passed.
    Used = 1,
    /// All its live rows are here; the tables need not be read.
    Complete = 2,
    /// No table has rows of it; a removed row needs no tombstone.
    MemoryOnly = 4,
    /// Removed. Its key keeps the sorted slots searchable until the next sweep.
    Gone = 8,
    /// A reference follows its key.
    HasReference = 16,
}

/// A column, the epoch of its last change, and its value when it was not removed.
pub(crate) type Column<'a> = (&'a [u8], Epoch, Option<&'a [u8]>);

/// A row to be stored.
#[derive(Debug)]
pub(super) struct Write<'a> {
    pub(super) column: &'a [u8],
    /// `None` for a tombstone.
    pub(super) value: Option<&'a [u8]>,
    pub(super) epoch: Epoch,
    /// Rows of this epoch and before are clean.
    pub(super) flushed: Epoch,
    /// No table has a live row that the group lacks.
    pub(super) is_complete: bool,
}

/// A small group or a leaf would be too large with a row, and has not taken it.
#[derive(Debug)]
pub(super) struct Full;

/// The rows that a scan visits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    Live,
    All,
    ChangedAfter(Epoch),
}

impl Wanted {
    #[inline]
    pub(super) const fn has(self, epoch: Epoch, is_live: bool) -> bool {
        match self {
            Self::Live => is_live,
            Self::All => true,
            Self::ChangedAfter(flushed) => epoch > flushed,
        }
    }
}

/// A collection with more rows is evicted leaf by leaf.
const WHOLE_MAX: usize = 1024;

impl Group {
    /// Creates a group with one row.
    pub(super) fn new(key: &[u8], (column, epoch, value): Column<'_>, below: InTables) -> Self {
        let mut few = Few::new(key, epoch, Some((column, value)));
        few.mark(Flag::Used, true);
        few.mark(Flag::Complete, below == InTables::Absent);
        few.mark(Flag::MemoryOnly, below == InTables::Absent);
        Self::Few(few)
    }

    /// Returns what stays in the slot when this group is removed.
    pub(super) fn gone(&self) -> Self {
        let mut few = Few::new(self.key(), self.epoch(), None);
        few.mark(Flag::Gone, true);
        Self::Few(few)
    }

    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        self.head().key()
    }

    /// The newest epoch of any row.
    #[inline]
    pub(super) fn epoch(&self) -> Epoch {
        self.head().epoch()
    }

    #[inline]
    pub(super) fn is(&self, flag: Flag) -> bool {
        self.head().is(flag)
    }

    #[inline]
    pub(super) fn mark(&mut self, flag: Flag, is_set: bool) {
        self.head_mut().mark(flag, is_set);
    }

    /// If this is the group with a key, notes its use and returns whether it is complete.
    #[inline]
    pub(super) fn use_as(&mut self, key: &[u8]) -> Option<bool> {
        let head = self.head_mut();
        if head.is(Flag::Gone) || head.key() != key {
            return None;
        }
        head.mark(Flag::Used, true);
        Some(head.is(Flag::Complete))
    }

    /// Prefetches the start of the group's data.
    pub(super) fn fetch(&self) {
        touch_lines(self.head().data());
    }

    /// The memory used, excluding the slot itself.
    #[inline]
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Few(few) => allocated(few.data().len()),
            Self::Many(many) => many.totals.bytes,
        }
    }

    /// Returns the epoch of a row's last change and its value, if the row is in memory.
    pub(super) fn row<'a>(
        &'a mut self,
        column: &[u8],
        room: &'a mut Unpacked,
    ) -> Option<(Epoch, Option<&'a [u8]>)> {
        match self {
            Self::Few(few) => few.row(column, room),
            Self::Many(many) => many.row(column, room),
        }
    }

    /// Inserts or overwrites a row and returns its previous epoch.
    pub(super) fn set(
        &mut self,
        (column, epoch, value): Column<'_>,
        flushed: Epoch,
    ) -> Option<Epoch> {
        let head = self.head_mut();
        let write = Write { column, value, epoch, flushed, is_complete: head.is(Flag::Complete) };
        if epoch > head.epoch() {
            head.advance(epoch, flushed);
        }
        loop {
            match self {
                Self::Many(many) => return many.set(&write),
                Self::Few(few) => match few.set(&write) {
                    Ok(before) => return before,
                    Err(Full) => *self = Self::Many(Many::of(few, flushed)),
                },
            }
        }
    }

    /// Changes a row that is larger than a page, and so has an allocation to itself.
    pub(super) fn splice(
        &mut self,
        column: &[u8],
        splice: &Splice<'_>,
        epoch: Epoch,
        flushed: Epoch,
    ) {
        if epoch > self.epoch() {
            self.head_mut().advance(epoch, flushed);
        }
        match self {
            Self::Few(few) => few.splice_only(splice),
            Self::Many(many) => many.splice(column, splice, flushed),
        }
    }

    /// Whether a row of a large group has come since the last checkpoint began, and so can go
    /// without a tombstone. Most elements of a queue, and most entries of an index, are gone before
    /// the next. The last row is not among them: a checkpoint may still need its group.
    pub(super) fn is_new(&mut self, column: &[u8], epoch: Epoch) -> bool {
        let Self::Many(many) = self else { return false };
        many.len() > 1 && many.is_new(column, epoch)
    }

    #[inline]
    pub(super) fn opening(&self) -> Opening<'_> {
        match self {
            Self::Few(few) => few.opening(),
            Self::Many(many) => many.opening(),
        }
    }

    /// Returns the ranks of the live rows, unless they are few.
    pub(crate) fn ranking(&self) -> Option<&dyn Ranking> {
        if let Self::Many(many) = self { Some(&**many) } else { None }
    }

    /// Visits rows from a column on (inclusive). Returns whether the visitor has stopped.
    #[inline]
    pub(crate) fn scan(
        &self,
        from: &[u8],
        direction: Direction,
        wanted: Wanted,
        visit: impl FnMut(Column<'_>) -> ScanControl,
    ) -> ScanControl {
        match self {
            Self::Few(few) => few.scan(from, direction, wanted, visit),
            Self::Many(many) => many.scan(from, direction, wanted, visit),
        }
    }

    pub(super) fn has_only_tombstones(&self) -> bool {
        match self {
            Self::Few(few) => !few.is(Flag::Gone) && few.has_only_tombstones(),
            Self::Many(many) => many.live_count() == 0,
        }
    }

    /// Returns the group if it is large enough to be evicted leaf by leaf.
    pub(super) fn large(&mut self) -> Option<&mut Many> {
        let Self::Many(many) = self else { return None };
        (many.len() > WHOLE_MAX).then_some(many)
    }

    /// Drops the tombstones that are already in a table.
    pub(super) fn remove_tombstones(&mut self, flushed: Epoch) {
        let epoch = self.epoch();
        match self {
            Self::Few(few) => {
                few.remove_if(|row| row.rest.is_none() && row.age.epoch(epoch) <= flushed);
            }
            Self::Many(many) => many.remove_tombstones(flushed),
        }
    }

    /// Removes a row without a tombstone. True if no rows are left.
    pub(super) fn take(&mut self, column: &[u8]) -> bool {
        match self {
            Self::Few(few) => few.remove_if(|row| is_same(row.column, column)),
            Self::Many(many) => {
                many.remove(column);
                many.len() == 0
            }
        }
    }

    #[inline]
    fn head(&self) -> &Few {
        match self {
            Self::Few(few) => few,
            Self::Many(many) => &many.head,
        }
    }

    #[inline]
    fn head_mut(&mut self) -> &mut Few {
        match self {
            Self::Few(few) => few,
            Self::Many(many) => &mut many.head,
        }
    }
}

/// Estimates the memory that an allocator uses for `bytes`: it has four size classes per doubling,
/// which are at least 16 bytes apart.
pub(super) const fn allocated(bytes: usize) -> usize {
    let last = bytes.wrapping_sub(1);
    let below_step = usize::MAX >> ((last | 127).leading_zeros() + 3);
    (last | below_step).wrapping_add(1)
}
