//! Adjacent rows of a large group, as a slotted page.
//!
//! ```text
//! data  the prefix of all columns | records without it, in the order of their arrival
//! slot  the first six bytes of the column after the prefix | offset of the record 2 B
//! ```
//!
//! Slots are in the order of the columns, so a search compares integers and then mostly one record.
//! A replaced record stays until the page is rebuilt.
//!
//! Invariant: a row that is larger than a page is alone in its leaf, so offsets are small.

use std::hint::black_box;

use super::Epoch;
use super::group::{Column, Full, Wanted, Write, allocated};
use super::heads::{between, head, shared_len};
use super::record::{self, Age, Record, Reference, Unpacked};
use crate::splice::Splice;
use crate::store::ScanControl;
use crate::table::Direction;

/// A bit for each row of a leaf.
type RowSet = u64;

pub(super) const ROWS_MAX: usize = RowSet::BITS as usize;
pub(super) const SIZE_MAX: usize = 8 << 10;
/// A row with another prefix makes each record longer by at most this.
const PREFIX_MAX: usize = 96;
/// A scan puts a column of up to this length together on the stack.
const JOINED_MAX: usize = 128;
/// A page grows by at least this many slots, and by this many bytes if its rows are that large.
const GROWTH_ROWS: usize = 8;
const GROWTH_SIZE: usize = 512;

const OFFSET_BITS: u64 = 0xffff;

/// The index of a row, or the one at which it would be inserted.
pub(super) type Found = Result<usize, usize>;

/// Rows in order.
#[derive(Debug, Default)]
pub(super) struct Leaf {
    slots: Vec<u64>,
    data: Vec<u8>,
    /// All zeros until a value is packed.
    reference: Reference,
    /// The rows that are no tombstones.
    live: RowSet,
    /// The newest epoch of any row.
    pub(super) epoch: Epoch,
    /// The bytes of replaced and removed records.
    garbage_size: u16,
    prefix_len: u8,
}

impl Leaf {
    pub(super) const fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) const fn live_count(&self) -> usize {
        self.live.count_ones() as usize
    }

    pub(super) const fn live_before(&self, at: usize) -> usize {
        (self.live & below(at)).count_ones() as usize
    }

    pub(super) const fn is_live(&self, at: usize) -> bool {
        self.live >> at & 1 == 1
    }

    /// The column of the live row with a rank.
    pub(super) fn live_column(&self, rank: usize) -> Option<Vec<u8>> {
        Some(self.column(indexes(self.live).nth(rank)?))
    }

    pub(super) fn column(&self, at: usize) -> Vec<u8> {
        [self.prefix(), self.record(at).column].concat()
    }

    /// The memory held. Capacities are sizes of the allocator.
    pub(super) const fn bytes(&self) -> usize {
        self.slots.capacity() * size_of::<u64>() + self.data.capacity()
    }

    /// The column and value of a live row that is alone, and whose column is one byte.
    #[inline]
    pub(super) fn only(&self) -> Option<(&[u8], &[u8])> {
        let record = (self.len() == 1 && self.prefix_len == 1).then(|| self.record(0))?;
        record.column.is_empty().then_some((self.prefix(), record.rest?))
    }

    #[inline]
    pub(super) fn row<'a>(
        &'a self,
        at: usize,
        room: &'a mut Unpacked,
    ) -> (Epoch, Option<&'a [u8]>) {
        let record = self.record(at);
        (record.age.epoch(self.epoch), record.value(&self.reference, room))
    }

    pub(super) fn is_new(&self, at: usize, epoch: Epoch) -> bool {
        self.epoch == epoch && self.record(at).age == Age::New
    }

    pub(super) fn find(&self, column: &[u8]) -> Found {
        let Some(rest) = column.strip_prefix(self.prefix()) else {
            return Err(if column < self.prefix() { 0 } else { self.len() });
        };
        let head = head(column, self.prefix_len.into());
        let (start, ties) = between(&self.slots, head & !OFFSET_BITS, head | OFFSET_BITS);
        let order = |slot: &u64| self.record_of(*slot).column.cmp(rest);
        let found = ties.binary_search_by(order);
        found.map(|at| start + at).map_err(|at| start + at)
    }

    /// Prefetches the slots and the prefix.
    pub(super) fn touch(&self) {
        black_box(self.slots.iter().step_by(8).fold(0, |all, slot| all ^ slot));
        black_box(self.data.first().copied());
    }

    /// Prefetches the record that a column is likely to have, or else the place for a new one.
    pub(super) fn touch_row(&self, column: &[u8]) {
        let head = head(column, self.prefix_len.into());
        let (_, ties) = between(&self.slots, head & !OFFSET_BITS, head | OFFSET_BITS);
        black_box(ties.first().map_or(self.data.last(), |it| self.data.get(offset(*it))).copied());
    }

    /// Visits the rows from a column on, or all.
    #[inline]
    pub(super) fn scan(
        &self,
        from: Option<&[u8]>,
        direction: Direction,
        wanted: Wanted,
        visit: &mut impl FnMut(Column<'_>) -> ScanControl,
    ) -> ScanControl {
        let mut left = if wanted == Wanted::Live { self.live } else { below(self.len()) };
        left &= match (from.map(|from| self.find(from)), direction) {
            (None, _) => RowSet::MAX,
            (Some(Ok(at) | Err(at)), Direction::Up) => !below(at),
            (Some(Ok(at)), Direction::Down) => below(at + 1),
            (Some(Err(at)), Direction::Down) => below(at),
        };
        let prefix = self.prefix();
        let mut room = Unpacked::default();
        let mut long;
        let mut joined = [0; JOINED_MAX];
        joined[..prefix.len()].copy_from_slice(prefix);
        while left != 0 {
            let at = if direction == Direction::Up { left.trailing_zeros() } else { left.ilog2() };
            left ^= 1 << at;
            let record = self.record(at as usize);
            let epoch = record.age.epoch(self.epoch);
            if !wanted.has(epoch, true) {
                continue;
            }
            let column = if let Some(column) = joined.get_mut(..prefix.len() + record.column.len())
            {
                column[prefix.len()..].copy_from_slice(record.column);
                &*column
            } else {
                long = self.column(at as usize);
                &long
            };
            let value = record.value(&self.reference, &mut room);
            if visit((column, epoch, value)) == ScanControl::Stop {
                return ScanControl::Stop;
            }
        }
        ScanControl::Continue
    }

    /// Writes a row and returns its previous epoch, if it existed.
    #[inline]
    pub(super) fn set(&mut self, found: Found, write: &Write<'_>) -> Result<Option<Epoch>, Full> {
        if write.epoch > self.epoch {
            self.advance(write.epoch, write.flushed);
        }
        let mut age = Age::of(write.epoch, self.epoch);
        let at = match found {
            Ok(at) => at,
            Err(_) if self.len() == ROWS_MAX || !self.has_room(0, write) => return Err(Full),
            Err(at) => {
                let is_new = write.is_complete && age == Age::Latest;
                self.insert(at, if is_new { Age::New } else { age }, write);
                return Ok(None);
            }
        };
        let mut record = self.pack(age, write);
        let start = offset(self.slots[at]);
        let mut after = &self.data[start..];
        let held = Record::take(&mut after).expect("a slot has a record");
        let place = start..self.data.len() - after.len();
        let before = held.age.epoch(self.epoch);
        if (held.age, age) == (Age::New, Age::Latest) {
            age = Age::New;
            record.age = age;
        }
        if record.fits(&held) {
            record.overwrite(&mut self.data[place]);
        } else if record.rest.is_none() && self.len() > 1 {
            let freed_size = record::bury(&mut self.data[place], age);
            self.live &= !(1 << at);
            self.add_garbage(freed_size);
        } else if self.has_room(place.len(), write) {
            self.remove(at);
            self.insert(at, age, write);
        } else {
            return Err(Full);
        }
        Ok(Some(before))
    }

    /// Changes a long row, which is the only one.
    pub(super) fn splice_only(&mut self, splice: &Splice<'_>, epoch: Epoch, flushed: Epoch) {
        let [slot] = self.slots[..] else { unreachable!("a row larger than a page is alone") };
        if epoch > self.epoch {
            self.advance(epoch, flushed);
        }
        record::splice_last(&mut self.data, offset(slot), splice);
    }

    #[inline(never)]
    pub(super) fn remove(&mut self, at: usize) {
        if self.len() == 1 {
            *self = Self { epoch: self.epoch, ..Self::default() };
            return;
        }
        let size = self.record(at).size();
        self.slots.remove(at);
        self.live = self.live & below(at) | self.live >> 1 & !below(at);
        self.add_garbage(size);
    }

    #[inline]
    fn add_garbage(&mut self, size: usize) {
        self.garbage_size += u16::try_from(size).expect("a long row is alone");
        if usize::from(self.garbage_size) > (self.data.len() / 4 * 3).max(GROWTH_SIZE) {
            *self = self.part(RowSet::MAX, PREFIX_MAX);
        }
    }

    /// Removes the rows that a table has; with `keeps_live`, only the tombstones among them.
    pub(super) fn remove_clean(&mut self, flushed: Epoch, keeps_live: bool) {
        let rows = indexes(below(self.len()) & if keeps_live { !self.live } else { RowSet::MAX });
        let clean = rows.filter(|at| self.record(*at).age.epoch(self.epoch) <= flushed);
        let clean = clean.fold(0, |all: RowSet, at| all | 1 << at);
        if clean != 0 {
            *self = self.part(!clean, PREFIX_MAX);
        }
    }

    /// Keeps the rows before `at`, and returns a leaf with the others.
    pub(super) fn split_off(&mut self, at: usize) -> Self {
        if at == 0 {
            return std::mem::take(self);
        }
        let upper = self.part(!below(at), PREFIX_MAX);
        if at < self.len() {
            *self = self.part(below(at), PREFIX_MAX);
        }
        upper
    }

    /// Whether a row fits in place of so many bytes.
    #[inline]
    fn has_room(&self, freed_size: usize, write: &Write<'_>) -> bool {
        let kept = self.data.len() - usize::from(self.garbage_size) - freed_size;
        let size = write.column.len() + write.value.map_or(0, <[u8]>::len);
        kept + size <= SIZE_MAX || kept == usize::from(self.prefix_len)
    }

    #[inline(never)]
    fn insert(&mut self, at: usize, age: Age, write: &Write<'_>) {
        // Between two rows, it has their prefix.
        let is_foreign = (at == 0 || at == self.len()) && !write.column.starts_with(self.prefix());
        if is_foreign || self.slots.is_empty() {
            self.adapt_prefix(write.column);
        }
        let mut record = self.pack(age, write);
        let size = record.size();
        if size > self.data.capacity() - self.data.len() || self.len() == self.slots.capacity() {
            self.grow(size);
            // The page may have another reference now.
            record = self.pack(age, write);
        }
        let slot = self.next_slot(head(write.column, self.prefix_len.into()));
        self.slots.insert(at, slot);
        let is_live = RowSet::from(write.value.is_some());
        self.live = self.live & below(at) | is_live << at | (self.live & !below(at)) << 1;
        record.put(&mut self.data);
    }

    /// Returns the record for a row that has the prefix.
    #[inline]
    fn pack<'a>(&mut self, age: Age, write: &Write<'a>) -> Record<'a> {
        let mut record = Record::whole(age, &write.column[self.prefix_len.into()..], write.value);
        self.pack_value(&mut record);
        record
    }

    #[inline]
    fn pack_value(&mut self, record: &mut Record<'_>) {
        let beginning = self.beginning(record).filter(|it| **it != Reference::default());
        if let Some(beginning) = beginning {
            if self.reference == Reference::default() {
                self.reference = *beginning;
            }
            record.pack(beginning, &self.reference);
        }
    }

    /// The beginning of a value that is whole, but worth packing.
    #[inline]
    fn beginning<'a>(&self, record: &Record<'a>) -> Option<&'a Reference> {
        let column_len = usize::from(self.prefix_len) + record.column.len();
        record::beginning(column_len, record.rest).filter(|_| !record.is_packed())
    }

    #[cold]
    fn adapt_prefix(&mut self, column: &[u8]) {
        if self.slots.is_empty() {
            self.begin(&column[..column.len().min(PREFIX_MAX)], 1, 0);
        } else {
            *self = self.part(RowSet::MAX, shared_len(self.prefix(), column));
        }
    }

    /// Allocates an empty page.
    fn begin(&mut self, prefix: &[u8], rows_count: usize, rows_size: usize) {
        self.prefix_len = u8::try_from(prefix.len()).expect("a prefix is short");
        reserve(&mut self.slots, rows_count);
        reserve(&mut self.data, prefix.len() + rows_size);
        self.data.extend_from_slice(prefix);
    }

    /// Makes room for a record, and keeps the prefix.
    #[cold]
    fn grow(&mut self, size: usize) {
        if usize::from(self.garbage_size) > self.data.len() / 4 {
            *self = self.part(RowSet::MAX, self.prefix_len.into());
        }
        let more_count = self.len().min(GROWTH_ROWS).min(ROWS_MAX - self.len());
        if self.len() == self.slots.capacity() {
            reserve(&mut self.slots, more_count);
        }
        let size_max = size + size_of::<Reference>() + 1;
        if size_max > self.data.capacity() - self.data.len() {
            let room = GROWTH_SIZE.min(SIZE_MAX.saturating_sub(self.data.len()));
            reserve(&mut self.data, (size * more_count / 2).min(room).max(size_max));
        }
    }

    #[cold]
    fn advance(&mut self, epoch: Epoch, flushed: Epoch) {
        for slot in &self.slots {
            record::grow_older(&mut self.data[offset(*slot)..], self.epoch, flushed);
        }
        self.epoch = epoch;
    }

    /// Builds a page of some of the rows, with the longest prefix up to a bound.
    #[cold]
    fn part(&self, rows: RowSet, prefix_max: usize) -> Self {
        let mut part = Self { epoch: self.epoch, ..Self::default() };
        let mut records = Vec::with_capacity(self.len());
        records.extend(indexes(rows & below(self.len())).map(|at| self.record(at)));
        let Some((first, last)) = records.first().zip(records.last()) else { return part };
        let common = &first.column[..shared_len(first.column, last.column).min(PREFIX_MAX)];
        let mut prefix = [self.prefix(), common].concat();
        prefix.truncate(prefix_max);
        let lost = self.prefix().get(prefix.len()..).unwrap_or_default();
        let gained = prefix.len().saturating_sub(self.prefix_len.into());
        let size = records.iter().map(|it| it.size() + lost.len() - gained).sum();
        part.begin(&prefix, records.len(), size);

        // Once most rows are another writer's, as after a failover, one of those is the reference.
        let mut whole = records.iter().filter_map(|record| self.beginning(record));
        let other = whole.nth(records.len() / 2);
        part.reference = *other.unwrap_or(&self.reference);
        let mut column = lost.to_vec();
        let mut room = Unpacked::default();
        for (at, mut record) in records.iter().copied().enumerate() {
            record.column = &record.column[gained..];
            if !lost.is_empty() {
                column.truncate(lost.len());
                column.extend_from_slice(record.column);
                record.column = &column;
            }
            if other.is_some() {
                let value = record.value(&self.reference, &mut room);
                record = Record::whole(record.age, record.column, value);
                part.pack_value(&mut record);
            }
            part.slots.push(part.next_slot(head(record.column, 0)));
            part.live |= RowSet::from(record.rest.is_some()) << at;
            record.put(&mut part.data);
        }
        part.data.shrink_to(allocated(part.data.len()));
        part
    }

    #[inline]
    fn next_slot(&self, head: u64) -> u64 {
        head & !OFFSET_BITS | u64::from(u16::try_from(self.data.len()).expect("pages are small"))
    }

    #[inline]
    fn prefix(&self) -> &[u8] {
        &self.data[..self.prefix_len.into()]
    }

    #[inline]
    fn record(&self, at: usize) -> Record<'_> {
        self.record_of(self.slots[at])
    }

    #[expect(clippy::inline_always, reason = "each caller needs only a part of it")]
    #[inline(always)]
    fn record_of(&self, slot: u64) -> Record<'_> {
        Record::take(&mut &self.data[offset(slot)..]).expect("a slot has a record")
    }
}

/// Grows a vector by at least `count` items, to a size that the allocator has.
pub(super) fn reserve<T>(items: &mut Vec<T>, count: usize) {
    let capacity = allocated((items.len() + count) * size_of::<T>()) / size_of::<T>();
    items.reserve_exact(capacity - items.len());
}

const fn offset(slot: u64) -> usize {
    (slot & OFFSET_BITS) as usize
}

const fn below(at: usize) -> RowSet {
    if at < ROWS_MAX { !(RowSet::MAX << at) } else { RowSet::MAX }
}

fn indexes(mut rows: RowSet) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let at = (rows != 0).then(|| rows.trailing_zeros() as usize)?;
        rows &= rows - 1;
        Some(at)
    })
}
