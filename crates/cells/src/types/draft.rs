//! The changes of one command, in the order in which they will be minted.
//!
//! Some payloads and columns contain their own dot (counter births, list positions), so a draft
//! starts with the first dot and counts up. The replica gives the operations consecutive dots from
//! there, the clear first, and mints nothing else in between.

use causality::{Actor, Clock, Dot, Dots, Millis};
use codec::Slices;

use super::birth::Birth;
use super::counter::SharedWriter;
use super::key::part_of;
use crate::{Change, Family, ReadCells, ReadControl, TypeError};

/// A clear reads all of its key, so it takes the place of no fewer removals than this part of it.
const GATHERED_PART_MIN: u64 = 16;

/// Room for so many changes is made with the first.
const CHANGES_COUNT_USUAL: usize = 8;

/// The bytes that are packed together, and freed together once they are minted.
const PACKED_SIZE_MAX: usize = 64 << 10;

/// Changes of one key that are minted together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Draft {
    next: Dot,
    scope: Scope,
    history: History,
    deletes_win: bool,
    shared_writer: Option<SharedWriter>,
    gathered_min: u64,
    changes: Vec<Change>,
    /// Set if it writes a collection anew.
    packed: Option<Vec<Packed>>,
    /// The deadline and the birth that the key keeps, although it is deleted and written anew.
    kept_deadline: Option<Millis>,
    kept_birth: Option<Birth>,
    /// The changes begin by deleting the key.
    is_deleted: bool,
}

/// Elements that follow one of a draft's changes. That is an element of the same family, and they
/// get its expiry. They supersede nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packed {
    /// The index of that change.
    pub after: usize,
    /// Their columns and payloads in turn.
    pub cells: Slices,
}

/// Whether another node may have changed or removed the visible data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum History {
    /// As `Remote`, and a majority of some datacenter is out of reach now. So a new key records its
    /// [birth](super::birth), and need not be kept for that datacenter once it has expired.
    Apart,
    /// As `Shared`, and another datacenter may create the same key without knowing of this one.
    Remote,
    /// Others may have, and their changes may still arrive.
    Shared,
    /// No other node ever had the key.
    Own,
}

impl History {
    /// Whether another node may create the same key without knowing of this one.
    #[must_use]
    pub const fn has_namesakes(self) -> bool {
        matches!(self, Self::Apart | Self::Remote)
    }
}

/// Whether the key is cleared before the changes.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Scope {
    Cells,
    Range(Box<RangeClear>),
    WholeKey,
    /// The whole key, except the versions with these dots.
    AllBut(Box<Clock>),
}

/// A clear of specific versions in a contiguous range of cells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeClear {
    /// The column of the clear, which encodes the range.
    pub column: Vec<u8>,
    /// The dots of the versions to remove.
    pub covered: Clock,
}

impl Draft {
    /// Starts a draft whose first operation will get the dot `next`.
    #[must_use]
    pub const fn new(next: Dot) -> Self {
        Self {
            next,
            scope: Scope::Cells,
            history: History::Shared,
            deletes_win: false,
            shared_writer: None,
            gathered_min: u64::MAX,
            changes: Vec::new(),
            packed: None,
            kept_deadline: None,
            kept_birth: None,
            is_deleted: false,
        }
    }

    /// Sets whether other nodes may have changed the key.
    #[must_use]
    pub const fn with_history(mut self, history: History) -> Self {
        self.history = history;
        self
    }

    /// Sets whether a new string gets a [login](super::logins), by which its delete beats
    /// concurrent overwrites.
    #[must_use]
    pub const fn with_deletes_winning(mut self, deletes_win: bool) -> Self {
        self.deletes_win = deletes_win;
        self
    }

    /// Sets whose entries its increments continue, if not those of its actor.
    #[must_use]
    pub const fn with_shared_writer(mut self, writer: Option<SharedWriter>) -> Self {
        self.shared_writer = writer;
        self
    }

    /// Sets from how many removals on one clear takes their place.
    #[must_use]
    pub const fn with_gathered_min(mut self, count: u64) -> Self {
        self.gathered_min = count;
        self
    }

    pub(crate) const fn gathered_min(&self) -> u64 {
        self.gathered_min
    }

    /// Returns whose entries its increments continue, if not those of its actor.
    #[must_use]
    pub const fn shared_writer(&self) -> Option<SharedWriter> {
        self.shared_writer
    }

    pub(crate) const fn deletes_win(&self) -> bool {
        self.deletes_win
    }

    /// Returns whether other nodes may have changed the key.
    #[must_use]
    pub const fn history(&self) -> History {
        self.history
    }

    /// Asks for a clear of the whole key, minted before every change.
    pub fn clear_key(&mut self) {
        self.clear(Scope::WholeKey);
    }

    /// Takes back the delete of the key, unless something has been written since. The draft is then
    /// empty, and must stay so.
    pub fn undo_lone_delete(&mut self) {
        if self.is_deleted && self.changes.iter().all(|change| change.insert.is_none()) {
            *self = Self::new(self.next);
        }
    }

    /// Records that the key is deleted, so that what the draft writes next makes a new key.
    pub(crate) const fn note_deleted(&mut self) {
        self.is_deleted = true;
    }

    pub(crate) const fn is_deleted(&self) -> bool {
        self.is_deleted
    }

    /// Gives the key that the draft writes anew the life of the one that it has deleted.
    pub(crate) const fn keep_life(&mut self, birth: Birth, deadline: Option<Millis>) {
        self.kept_birth = Some(birth);
        self.kept_deadline = deadline;
    }

    pub(crate) const fn kept_birth(&self) -> Option<Birth> {
        self.kept_birth
    }

    pub(crate) const fn kept_deadline(&self) -> Option<Millis> {
        self.kept_deadline
    }

    /// Asks for one operation that removes versions between two columns of the same size.
    pub(crate) fn clear_range(&mut self, first: &[u8], last: &[u8], covered: Clock) {
        assert_eq!(first.len(), last.len(), "the column of the clear is split in the middle");
        let column = Family::Clear.column(&[first, last].concat());
        self.clear(Scope::Range(Box::new(RangeClear { column, covered })));
    }

    /// Asks for one operation that removes the versions with these dots, unless the key is deleted.
    pub(crate) fn clear_dots(&mut self, covered: Clock) {
        if !covered.is_empty() && !self.is_deleted {
            self.clear_range(&[], &[], covered);
        }
    }

    /// Asks for a clear that spares some versions. None may be a counter's entry: its earlier
    /// versions are covered, so it would count as reset.
    pub(crate) fn clear_all_but(&mut self, mut spared: Vec<Dot>) {
        spared.sort_unstable();
        self.clear(Scope::AllBut(Box::new(spared.into_iter().collect())));
    }

    /// Whether one clear would take the place of `count` removals from `total` elements. A command
    /// that knows this beforehand needs only their dots, for [`Self::clear_versions`].
    #[must_use]
    pub const fn gathers(&self, count: u64, total: u64) -> bool {
        count >= self.gathered_min && count >= total / GATHERED_PART_MIN && !self.has_clear()
    }

    /// Asks for a clear of exactly these versions. The draft must be empty.
    pub fn clear_versions(&mut self, mut dots: Vec<Dot>) {
        dots.sort_unstable();
        self.clear_range(&[], &[], dots.into_iter().collect());
    }

    /// Makes one clear of a draft's removals, if there are enough of them from a list, a set, a
    /// sorted set or a document. The clear names the same versions, and is one operation.
    ///
    /// # Errors
    /// Reading failed.
    pub fn gather_removals(&mut self, cells: &mut impl ReadCells) -> Result<(), TypeError> {
        if (self.changes.len() as u64) < self.gathered_min || self.has_clear() {
            return Ok(());
        }
        self.gather(cells)
    }

    #[cold]
    fn gather(&mut self, cells: &mut impl ReadCells) -> Result<(), TypeError> {
        let family = |change: &Change| Family::of_column(&change.column);
        let is_removal = |change: &Change| {
            let is_plain = matches!(
                family(change),
                Some(Family::ListItem | Family::SetMember | Family::ZsetMember)
            ) || family(change).is_some_and(Family::is_inside_document);
            is_plain && change.insert.is_none()
        };
        let Some(removed_from) = self.changes.first().and_then(family) else { return Ok(()) };
        // Other changes would get other dots, and may contain their own.
        let count = self.changes.len() as u64;
        if self.changes.iter().all(is_removal) && self.gathers(count, cells.count(removed_from)?) {
            self.next.counter -= count;
            let dots = self.changes.drain(..).flat_map(|one| one.removed).collect();
            self.clear_versions(dots);
        }
        Ok(())
    }

    fn clear(&mut self, scope: Scope) {
        assert!(self.is_empty(), "a clear comes first, or the dots would not fit");
        self.scope = scope;
        self.next.counter += 1;
    }

    /// Says that a new collection takes the place of the deleted key. Its elements are [`Packed`].
    pub fn begin_collection(&mut self) {
        assert!(self.is_deleted, "the old elements are gone");
        self.packed = Some(Vec::new());
    }

    /// Adds a change; it will get the dot that [`Draft::next_dot`] returned before the call.
    pub fn push(&mut self, change: Change) {
        self.next.counter += 1;
        if self.packed.is_some() {
            return self.push_packing(change);
        }
        if self.changes.capacity() == 0 {
            self.changes = Vec::with_capacity(CHANGES_COUNT_USUAL);
        }
        self.changes.push(change);
    }

    #[cold]
    fn push_packing(&mut self, change: Change) {
        if !self.pack(&change) {
            self.changes.push(change);
        }
    }

    /// Packs a change if it is like the one before; returns whether it did.
    fn pack(&mut self, change: &Change) -> bool {
        let (Some(packed), Some(head)) = (&mut self.packed, self.changes.last()) else {
            return false;
        };
        let (Some((payload, expiry)), Some((_, head_expiry))) = (&change.insert, &head.insert)
        else {
            return false;
        };
        let family = part_of(change).filter(|family| family.is_collection());
        let is_alike = family.is_some() && family == part_of(head) && expiry == head_expiry;
        if !is_alike || !change.removed.is_empty() {
            return false;
        }
        let after = self.changes.len() - 1;
        if packed.last().is_none_or(|last| last.after != after) {
            packed.push(Packed { after, cells: Slices::new() });
        }
        let last = packed.last_mut().filter(|last| last.cells.size() < PACKED_SIZE_MAX);
        last.map(|last| last.cells.extend([&change.column, payload])).is_some()
    }

    /// Returns the versions that a write to a cell supersedes. The elements of a new collection
    /// need not name any if the key is cleared, or had no cells.
    #[inline]
    pub(crate) fn superseded(
        &self,
        cells: &mut impl ReadCells,
        column: &[u8],
    ) -> Result<Dots, TypeError> {
        if self.packed.is_some() && (self.has_clear() || self.is_first_an_insert()) {
            return Ok(Dots::new());
        }
        cells.live_dots(column)
    }

    /// Whether the key had no cells to remove.
    fn is_first_an_insert(&self) -> bool {
        self.changes.first().is_some_and(|first| first.insert.is_some())
    }

    /// Adds a change that inserts a version.
    pub(crate) fn insert(
        &mut self,
        column: Vec<u8>,
        removed: Dots,
        payload: Vec<u8>,
        expiry: Option<Millis>,
    ) {
        self.push(Change { column, removed, insert: Some((payload, expiry)) });
    }

    /// Adds a change that writes a value. It takes the place of a removal in the same cell just
    /// before it, which is how an expired value is deleted.
    pub(crate) fn write(
        &mut self,
        column: Vec<u8>,
        mut removed: Dots,
        payload: Vec<u8>,
        expiry: Option<Millis>,
    ) {
        let is_removal = |last: &mut Change| last.insert.is_none() && last.column == column;
        if let Some(removal) = self.changes.pop_if(is_removal) {
            self.next.counter -= 1;
            removed.extend(removal.removed);
            removed.sort_unstable();
            removed.dedup();
        }
        self.insert(column, removed, payload, expiry);
    }

    /// Adds a change that only removes, unless `removed` is empty.
    pub(crate) fn remove(&mut self, column: Vec<u8>, removed: Dots) {
        if !removed.is_empty() {
            self.push(Change { column, removed, insert: None });
        }
    }

    /// Adds a change that supersedes the visible versions of a cell; returns whether it had none.
    pub(crate) fn overwrite(
        &mut self,
        cells: &mut impl ReadCells,
        column: Vec<u8>,
        payload: Vec<u8>,
        expiry: Option<Millis>,
    ) -> Result<bool, TypeError> {
        let removed = self.superseded(cells, &column)?;
        let is_new = removed.is_empty();
        self.insert(column, removed, payload, expiry);
        Ok(is_new)
    }

    /// Adds a change that removes the visible versions of a cell; returns whether it had any.
    pub(crate) fn delete(
        &mut self,
        cells: &mut impl ReadCells,
        column: Vec<u8>,
    ) -> Result<bool, TypeError> {
        let removed = cells.live_dots(&column)?;
        let was_there = !removed.is_empty();
        self.remove(column, removed);
        Ok(was_there)
    }

    /// Does the same for every cell whose column begins with `prefix`.
    pub(crate) fn delete_all(
        &mut self,
        cells: &mut impl ReadCells,
        prefix: &[u8],
    ) -> Result<(), TypeError> {
        cells.scan_prefix(prefix, |rest, cell| {
            self.remove([prefix, rest].concat(), cell.dots());
            Ok(ReadControl::Continue)
        })
    }

    /// Returns the dot of the next change.
    #[must_use]
    pub const fn next_dot(&self) -> Dot {
        self.next
    }

    /// Returns the minting actor.
    #[must_use]
    pub const fn actor(&self) -> Actor {
        self.next.actor
    }

    /// Returns whether the key must be cleared before the changes are made.
    #[must_use]
    pub const fn clears_key(&self) -> bool {
        matches!(self.scope, Scope::WholeKey)
    }

    /// Returns whether it begins with a clear, of the key or of a part.
    #[must_use]
    pub const fn has_clear(&self) -> bool {
        !matches!(self.scope, Scope::Cells)
    }

    /// Returns the clear that must be minted before the changes, given the replica's clock.
    pub fn first_clear(&self, applied: impl FnOnce() -> Clock) -> Option<RangeClear> {
        match &self.scope {
            Scope::Cells => None,
            Scope::Range(range) => Some(RangeClear::clone(range)),
            Scope::AllBut(spared) => {
                let covered = applied().difference(spared);
                Some(RangeClear { column: Family::Clear.column(&[]), covered })
            }
            Scope::WholeKey => {
                Some(RangeClear { column: Family::Clear.column(&[]), covered: applied() })
            }
        }
    }

    /// Counts the changes so far.
    #[must_use]
    #[inline]
    pub fn change_count(&self) -> usize {
        let Some(packed) = &self.packed else { return self.changes.len() };
        std::hint::cold_path();
        self.changes.len() + packed.iter().map(|it| it.cells.len() / 2).sum::<usize>()
    }

    /// Returns the changes so far, except those that are [`Packed`].
    #[must_use]
    pub fn changes(&self) -> &[Change] {
        &self.changes
    }

    pub(crate) fn changes_mut(&mut self) -> &mut [Change] {
        &mut self.changes
    }

    /// Hands over the changes that are packed.
    #[inline]
    pub const fn take_packed(&mut self) -> Option<Vec<Packed>> {
        self.packed.take()
    }

    /// Hands the other changes over to be minted.
    #[must_use]
    #[inline]
    pub fn into_changes(self) -> Vec<Change> {
        assert!(self.packed.is_none(), "the packed ones have been taken");
        self.changes
    }

    /// Returns whether it removes a part of the key, and writes nothing.
    pub(crate) fn only_removes(&self) -> bool {
        !self.is_deleted && !self.is_empty() && self.changes.iter().all(|it| it.insert.is_none())
    }

    /// Returns whether there is no change and no clear.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        !self.has_clear() && self.changes.is_empty()
    }
}
