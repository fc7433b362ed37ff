//! The rows of a large group: a tree for each family, which is the first byte of a column.
//!
//! The columns of a family share a prefix and their values look alike, which a tree needs to be
//! small and quick. And the metadata, which every command reads, is found without a search.

use super::Epoch;
use super::few::Few;
use super::group::{Column, Wanted, Write, allocated};
use super::leaf::Leaf;
use super::record::Unpacked;
use super::tree::{EditLeaf, Totals, Tree};
use crate::splice::Splice;
use crate::store::{Opening, Ranking, ScanControl};
use crate::table::Direction;

/// The memory of an empty tree, with the column that it remembers.
const FAMILY_BYTES: usize = size_of::<Family>() + 32;

/// Rows by column.
#[derive(Debug)]
pub(crate) struct Many {
    /// The key, epoch and flags. It has no rows.
    pub(super) head: Few,
    /// In order.
    families: Vec<Family>,
    pub(super) totals: Totals,
}

#[derive(Debug)]
struct Family {
    /// `None` for the empty column.
    first: Option<u8>,
    tree: Tree,
}

impl Many {
    #[cold]
    pub(super) fn of(few: &Few, flushed: Epoch) -> Box<Self> {
        let head = few.without_rows();
        let bytes = allocated(size_of::<Self>()) + allocated(head.data().len());
        let mut many = Self { head, families: Vec::new(), totals: Totals { rows_count: 0, bytes } };
        few.scan(&[], Direction::Up, Wanted::All, |(column, epoch, value)| {
            many.set(&Write { column, value, epoch, flushed, is_complete: false });
            ScanControl::Continue
        });
        Box::new(many)
    }

    /// Counts the rows, with tombstones.
    pub(super) const fn len(&self) -> usize {
        self.totals.rows_count
    }

    pub(super) fn live_count(&self) -> usize {
        self.families.iter().map(|family| family.tree.live_count).sum()
    }

    #[inline(never)]
    pub(super) fn row<'a>(
        &'a mut self,
        column: &[u8],
        room: &'a mut Unpacked,
    ) -> Option<(Epoch, Option<&'a [u8]>)> {
        let (leaf, at) = self.seek(column)?;
        Some(leaf.row(at, room))
    }

    /// Whether a row was added in an epoch, and is in no table.
    pub(super) fn is_new(&mut self, column: &[u8], epoch: Epoch) -> bool {
        self.seek(column).is_some_and(|(leaf, at)| leaf.is_new(at, epoch))
    }

    #[inline]
    pub(super) fn opening(&self) -> Opening<'_> {
        let mut live = self.families.iter().filter(|family| family.tree.live_count > 0);
        let Some(first) = live.next() else { return Opening::Empty };
        let Some((column, value)) = first.tree.only() else { return Opening::Unknown };
        Opening::Row { column, value, next_family: live.next().and_then(|next| next.first) }
    }

    pub(super) fn tree(&self, column: &[u8]) -> Option<&Tree> {
        Some(&self.families[self.family_of(column)?].tree)
    }

    #[inline]
    pub(super) fn scan(
        &self,
        from: &[u8],
        direction: Direction,
        wanted: Wanted,
        mut visit: impl FnMut(Column<'_>) -> ScanControl,
    ) -> ScanControl {
        let first = from.first().copied();
        let is_up = direction == Direction::Up;
        let mut families = self.families.iter();
        while let Some(family) = if is_up { families.next() } else { families.next_back() } {
            if family.first != first && (family.first < first) == is_up {
                continue;
            }
            let from = (family.first == first && (from.len() > 1 || !is_up)).then_some(from);
            let control = family.tree.scan(from, direction, wanted, &mut |leaf, from| {
                leaf.scan(from, direction, wanted, &mut visit)
            });
            if control == ScanControl::Stop {
                return control;
            }
        }
        ScanControl::Continue
    }

    /// Inserts or overwrites a row, and returns the epoch of its previous change.
    #[inline(never)]
    pub(super) fn set(&mut self, write: &Write<'_>) -> Option<Epoch> {
        let at = self.family_of(write.column).unwrap_or_else(|| self.add_family(write.column));
        self.families[at].tree.set(write, &mut self.totals)
    }

    /// Changes a long row, in the epoch of the group.
    pub(super) fn splice(&mut self, column: &[u8], splice: &Splice<'_>, flushed: Epoch) {
        let at = self.family_of(column).expect("the row exists");
        let (leaf, _) = self.families[at].tree.seek(column);
        self.totals.bytes -= leaf.bytes();
        leaf.splice_only(splice, self.head.epoch(), flushed);
        self.totals.bytes += leaf.bytes();
    }

    pub(super) fn remove(&mut self, column: &[u8]) {
        if let Some(at) = self.family_of(column) {
            self.families[at].tree.remove(column, &mut self.totals);
        }
    }

    /// Evicts clean rows from the leaf of a column on, examining about `rows_max`. Returns the
    /// number examined, and where to resume unless the end was reached.
    pub(super) fn release(
        &mut self,
        flushed: Epoch,
        from: &[u8],
        rows_max: usize,
    ) -> (usize, Option<Vec<u8>>) {
        let mut count = 0;
        let mut next = None;
        self.prune(from, &mut |leaf| {
            if count + leaf.len() > rows_max && count > 0 && leaf.len() > 0 {
                next = Some(leaf.column(0));
                return ScanControl::Stop;
            }
            count += leaf.len();
            leaf.remove_clean(flushed, false);
            ScanControl::Continue
        });
        (count, next)
    }

    /// Frees `count` leaves of a group that is no longer used. Returns whether any rows are left.
    pub(super) fn free_some(&mut self, mut count: usize) -> bool {
        self.prune(&[], &mut |leaf| {
            count -= usize::from(std::mem::take(leaf).len() > 0);
            ScanControl::continue_if(count > 0)
        });
        self.len() > 0
    }

    pub(super) fn remove_tombstones(&mut self, flushed: Epoch) {
        if self.live_count() < self.len() {
            self.prune(&[], &mut |leaf| {
                leaf.remove_clean(flushed, true);
                ScanControl::Continue
            });
        }
    }

    fn prune(&mut self, from: &[u8], edit: &mut EditLeaf<'_>) {
        let mut later = self.families.iter_mut().filter(|it| it.first >= from.first().copied());
        later.all(|it| it.tree.prune(from, &mut self.totals, edit) == ScanControl::Continue);
    }

    #[inline]
    fn seek(&mut self, column: &[u8]) -> Option<(&Leaf, usize)> {
        let at = self.family_of(column)?;
        let (leaf, found) = self.families[at].tree.seek(column);
        Some((leaf, found.ok()?))
    }

    #[inline]
    fn family_of(&self, column: &[u8]) -> Option<usize> {
        self.families.iter().position(|family| family.first == column.first().copied())
    }

    #[cold]
    fn add_family(&mut self, column: &[u8]) -> usize {
        let first = column.first().copied();
        let at = self.families.partition_point(|family| family.first < first);
        self.families.reserve_exact(1);
        self.families.insert(at, Family { first, tree: Tree::default() });
        self.totals.bytes += FAMILY_BYTES;
        at
    }
}

impl Ranking for Many {
    fn count(&self, family: u8) -> u64 {
        self.tree(&[family]).map_or(0, |tree| tree.live_count as u64)
    }

    fn rank_of(&self, column: &[u8]) -> u64 {
        self.tree(column).map_or(0, |tree| tree.rank_of(column) as u64)
    }

    fn column_with_rank(&self, family: u8, rank: u64) -> Option<Vec<u8>> {
        self.tree(&[family])?.column_with_rank(usize::try_from(rank).ok()?)
    }
}
