//! A small group in one allocation: a string, a counter, a small map or set.
//!
//! ```text
//! epoch 4 B | flags 1 B | key length | key | [reference 16 B] | records by column
//! ```
//!
//! So a lookup costs one cache miss. A row that is alone may have any size.

use std::ops::Range;

use super::group::{Column, Flag, Full, Wanted, Write};
use super::record::{self, Age, Record, Reference, Unpacked, is_same};
use super::{Epoch, LOADED};
use crate::splice::Splice;
use crate::store::{Opening, ScanControl};
use crate::table::Direction;

/// Few enough that walking and copying the rows costs less than a tree would.
const SIZE_MAX: usize = 1024;
const ROWS_MAX: usize = 32;

const FLAGS_AT: usize = size_of::<Epoch>();
const KEY_AT: usize = FLAGS_AT + 1;

/// A key with its flags, and some rows. The default fills a free slot: it is gone, and has no key.
#[derive(Debug, Default)]
pub(crate) struct Few {
    data: Box<[u8]>,
}

impl Few {
    /// Creates a group with at most one row.
    pub(super) fn new(key: &[u8], epoch: Epoch, row: Option<(&[u8], Option<&[u8]>)>) -> Self {
        let age = Age::of(epoch, epoch);
        let mut record = row.map(|(column, value)| Record::whole(age, column, value));
        let reference = row.and_then(|(column, value)| record::beginning(column.len(), value));
        let mut size = KEY_AT + record::length_size(key.len()) + key.len();
        if let Some((record, reference)) = record.as_mut().zip(reference) {
            record.pack(reference, reference);
            size += reference.len();
        }
        let mut data = Vec::with_capacity(size + record.as_ref().map_or(0, Record::size));
        data.extend(epoch.to_le_bytes());
        data.push(if reference.is_some() { Flag::HasReference as u8 } else { 0 });
        record::put_length(&mut data, key.len());
        data.extend_from_slice(key);
        if let Some(reference) = reference {
            data.extend(*reference);
        }
        if let Some(record) = record {
            record.put(&mut data);
        }
        Self { data: data.into() }
    }

    /// Returns the same key, epoch and flags.
    pub(super) fn without_rows(&self) -> Self {
        Self { data: self.data[..self.offset_of(self.rows().1)].into() }
    }

    pub(super) fn data(&self) -> &[u8] {
        &self.data
    }

    #[inline]
    pub(super) fn key(&self) -> &[u8] {
        self.split_at_key_end().0
    }

    #[inline]
    pub(super) fn epoch(&self) -> Epoch {
        self.data.first_chunk().map_or(LOADED, |bytes| Epoch::from_le_bytes(*bytes))
    }

    #[inline]
    pub(super) fn is(&self, flag: Flag) -> bool {
        self.data.get(FLAGS_AT).map_or(flag == Flag::Gone, |flags| flags & flag as u8 != 0)
    }

    #[inline]
    pub(super) fn mark(&mut self, flag: Flag, is_set: bool) {
        let flags = &mut self.data[FLAGS_AT];
        *flags = if is_set { *flags | flag as u8 } else { *flags & !(flag as u8) };
    }

    /// Moves on to a later epoch.
    #[inline(never)]
    pub(super) fn advance(&mut self, epoch: Epoch, flushed: Epoch) {
        let before = self.epoch();
        let mut at = self.offset_of(self.rows().1);
        while let Some(size) = Record::take(&mut &self.data[at..]).as_ref().map(Record::size) {
            record::grow_older(&mut self.data[at..], before, flushed);
            at += size;
        }
        self.data[..FLAGS_AT].copy_from_slice(&epoch.to_le_bytes());
    }

    /// The epoch of a row's last change, and its value.
    #[inline]
    pub(super) fn row<'a>(
        &'a self,
        column: &[u8],
        room: &'a mut Unpacked,
    ) -> Option<(Epoch, Option<&'a [u8]>)> {
        let (reference, rows) = self.rows();
        let record = Records(rows).find(|record| is_same(record.column, column))?;
        Some((record.age.epoch(self.epoch()), record.value(reference, room)))
    }

    #[inline]
    pub(super) fn opening(&self) -> Opening<'_> {
        Opening::of(Records(self.rows().1).filter_map(|it| Some((it.column, it.rest?))))
    }

    pub(super) fn has_only_tombstones(&self) -> bool {
        Records(self.rows().1).all(|record| record.rest.is_none())
    }

    pub(super) fn scan(
        &self,
        from: &[u8],
        direction: Direction,
        wanted: Wanted,
        mut visit: impl FnMut(Column<'_>) -> ScanControl,
    ) -> ScanControl {
        let (reference, rows) = self.rows();
        let container = self.epoch();
        let mut room = Unpacked::default();
        let goes_on = |record: Record<'_>| {
            let epoch = record.age.epoch(container);
            !wanted.has(epoch, record.rest.is_some())
                || visit((record.column, epoch, record.value(reference, &mut room)))
                    == ScanControl::Continue
        };
        ScanControl::continue_if(match direction {
            Direction::Up => Records(rows_from(rows, from)).all(goes_on),
            Direction::Down => {
                let mut passed = Vec::with_capacity(ROWS_MAX);
                passed.extend(Records(rows).take_while(|it| !is_before(from, it.column)));
                passed.into_iter().rev().all(goes_on)
            }
        })
    }

    /// Writes a row of the group's epoch or a clean one. Returns its previous epoch, if it existed.
    #[inline]
    pub(super) fn set(&mut self, write: &Write<'_>) -> Result<Option<Epoch>, Full> {
        let epoch = self.epoch();
        let mut record = Record::whole(Age::of(write.epoch, epoch), write.column, write.value);
        let beginning = record::beginning(write.column.len(), write.value);
        if let Some(beginning) = beginning.filter(|_| !self.is(Flag::HasReference)) {
            self.add_reference(beginning);
        }
        let (reference, all) = self.rows();
        if let Some(beginning) = beginning {
            record.pack(beginning, reference);
        }
        // Most writes replace a row, and equality is much cheaper to test than order.
        let mut rows = all;
        for _ in 0..ROWS_MAX {
            let start = rows;
            let Some(held) = Record::take(&mut rows) else {
                let at = self.offset_of(rows_from(all, write.column));
                return self.splice(at..at, &record).map(|()| None);
            };
            if is_same(held.column, write.column) {
                let before = held.age.epoch(epoch);
                let place = self.offset_of(start)..self.offset_of(rows);
                if record.fits(&held) {
                    record.overwrite(&mut self.data[place]);
                } else {
                    self.splice(place, &record)?;
                }
                return Ok(Some(before));
            }
        }
        Err(Full)
    }

    /// Changes a long row, which is the only one.
    pub(super) fn splice_only(&mut self, splice: &Splice<'_>) {
        let start = self.offset_of(self.rows().1);
        let mut data = Vec::from(std::mem::take(&mut self.data));
        record::splice_last(&mut data, start, splice);
        self.data = data.into();
    }

    /// Removes rows without leaving tombstones. Returns whether none is left.
    pub(super) fn remove_if(&mut self, is_removed: impl Fn(&Record<'_>) -> bool) -> bool {
        let start = self.offset_of(self.rows().1);
        let mut at = start;
        while let Some(record) = Record::take(&mut &self.data[at..]) {
            let end = at + record.size();
            if is_removed(&record) {
                self.data = [&self.data[..at], &self.data[end..]].concat().into();
            } else {
                at = end;
            }
        }
        at == start
    }

    #[inline(never)]
    fn splice(&mut self, place: Range<usize>, record: &Record<'_>) -> Result<(), Full> {
        let size = self.data.len() - place.len() + record.size();
        if size > SIZE_MAX && place.len() < self.rows().1.len() {
            return Err(Full);
        }
        let mut data = Vec::with_capacity(size);
        data.extend_from_slice(&self.data[..place.start]);
        record.put(&mut data);
        if place.end < self.data.len() {
            data.extend_from_slice(&self.data[place.end..]);
        }
        self.data = data.into();
        Ok(())
    }

    #[cold]
    fn add_reference(&mut self, reference: &Reference) {
        let (head, rows) = self.data.split_at(self.offset_of(self.rows().1));
        self.data = [head, reference, rows].concat().into();
        self.mark(Flag::HasReference, true);
    }

    #[inline]
    fn split_at_key_end(&self) -> (&[u8], &[u8]) {
        let mut data = &self.data[KEY_AT..];
        let len = record::take_length(&mut data);
        data.split_at(len)
    }

    /// The reference and the records.
    #[inline]
    fn rows(&self) -> (&Reference, &[u8]) {
        let rows = self.split_at_key_end().1;
        if self.is(Flag::HasReference) {
            rows.split_first_chunk().expect("the reference follows the key")
        } else {
            (&[0; _], rows)
        }
    }

    fn offset_of(&self, tail: &[u8]) -> usize {
        self.data.len() - tail.len()
    }
}

/// Walks records that lie side by side.
struct Records<'a>(&'a [u8]);

impl<'a> Iterator for Records<'a> {
    type Item = Record<'a>;

    #[expect(clippy::inline_always, reason = "a search needs only a part of each record")]
    #[inline(always)]
    fn next(&mut self) -> Option<Record<'a>> {
        Record::take(&mut self.0)
    }
}

/// Skips the records before a column.
#[inline(never)]
fn rows_from<'a>(mut rows: &'a [u8], column: &[u8]) -> &'a [u8] {
    let mut after = rows;
    while Record::take(&mut after).is_some_and(|record| is_before(record.column, column)) {
        rows = after;
    }
    rows
}

/// The first byte decides between the families of a key.
#[inline]
fn is_before(one: &[u8], other: &[u8]) -> bool {
    one.first().cmp(&other.first()).then_with(|| one.cmp(other)).is_lt()
}
