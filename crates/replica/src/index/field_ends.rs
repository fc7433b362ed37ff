//! The fields of a map that expire, in the order of their ends: derived rows beside the fields.
//!
//! The key's metadata counts a field until it is deleted. Those that have ended by now are the
//! first of these rows, so a map is counted without reading the others.
//!
//! A small map also has each of those fields in the shard's [index of deadlines](super::expiry).
//! A large one, which has sums, is listed only once, so that it can be dropped without a look at
//! its fields. A field that a race has left only settings is in the shard's index either way.

use causality::Millis;
use cells::types::deadline::{self, Deadline, NEVER};
use cells::{Cell, CellAddress, Family, KeyAddress};
use storage::{Row, ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::layout::{Index, group_of, put_deadline_column};
use crate::index::expiry::Expiration;
use crate::index::key_metadata::KeyMetadata;
use crate::open_key::Key;
use crate::read::reader::Reader;
use crate::replica::Replica;
use crate::write::edit::{CellSummary, Edit, Listed};

const END_COLUMN: u8 = 0xf1;

/// The end of a field without a value, and the first of any other.
pub(crate) const ALWAYS: Millis = Millis(0);
const FIRST_END: Millis = Millis(1);

/// How a shard lists the fields of a map that expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Listing {
    EachField,
    FirstField,
}

impl Listing {
    pub(crate) const fn of(metadata: &KeyMetadata) -> Self {
        if metadata.sums.is_some() { Self::FirstField } else { Self::EachField }
    }
}

/// From when a field's live cell is hidden. One that a race has left only settings always is.
pub(crate) fn end_of(cell: &Cell<'_>) -> Option<Millis> {
    deadline::of_cell(Family::MapField, cell).map_or(Some(ALWAYS), Deadline::finite)
}

fn end_column(end: Millis, subkey: &[u8]) -> Vec<u8> {
    [&[END_COLUMN][..], &end.0.to_be_bytes(), subkey].concat()
}

impl Replica {
    /// Follows a change of a field's deadline.
    #[inline(never)]
    pub(crate) fn index_field(
        &mut self,
        store: &mut dyn Store,
        key: &Key,
        &Edit { address, before, after, .. }: &Edit<'_>,
    ) -> Result<(), ReplicaError> {
        let is_large = Listing::of(&key.metadata) == Listing::FirstField;
        let listed =
            |it: &CellSummary| it.deadline.filter(|_| !is_large || it.field_end == Some(ALWAYS));
        self.index_deadline(store, address, listed(before), listed(after))?;
        let first = if is_large { self.first_end(store, address.key)? } else { None };
        self.index_field_end(store, &key.group, address, before.field_end, after.field_end)?;
        let mut ends = before.field_end.into_iter().chain(after.field_end);
        if is_large && ends.any(|end| end <= first.unwrap_or(NEVER)) {
            self.list_large_map(store, address.key, first, Listed::No)?;
            self.list_fields(store, address.key, Listing::FirstField, Listed::Yes)?;
        }
        Ok(())
    }

    /// Adds a map's fields to the indexes of the shard, or removes them.
    #[cold]
    pub(crate) fn list_fields(
        &mut self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
        listing: Listing,
        listed: Listed,
    ) -> Result<(), ReplicaError> {
        if listing == Listing::FirstField {
            let first = self.first_end(store, key)?;
            return self.list_large_map(store, key, first, listed);
        }
        for field in self.ending_fields(store, key, (&[], NEVER), usize::MAX)? {
            put_deadline_column(field.at, field.cell.borrow(), &mut self.scratch.index);
            self.list(store, Index::Deadlines(key.keyspace), listed)?;
        }
        Ok(())
    }

    fn list_large_map(
        &mut self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
        first: Option<Millis>,
        listed: Listed,
    ) -> Result<(), ReplicaError> {
        let Some(first) = first else { return Ok(()) };
        put_deadline_column(first, CellAddress { key, column: &[] }, &mut self.scratch.index);
        self.list(store, Index::LargeMaps(key.keyspace), listed)
    }

    fn first_end(
        &self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
    ) -> Result<Option<Millis>, ReplicaError> {
        Ok(self.ending_fields(store, key, (&[], NEVER), 1)?.first().map(|first| first.at))
    }

    /// Moves a field's row to its new end.
    pub(crate) fn index_field_end(
        &self,
        store: &mut dyn Store,
        group: &[u8],
        field: CellAddress<'_>,
        before: Option<Millis>,
        after: Option<Millis>,
    ) -> Result<(), ReplicaError> {
        let shard = self.rows;
        if let Some(end) = before {
            store.delete(Row { shard, group, column: &end_column(end, field.subkey()) })?;
        }
        if let Some(end) = after {
            store.put(Row { shard, group, column: &end_column(end, field.subkey()) }, &[])?;
        }
        Ok(())
    }

    /// Returns the fields of a map that have a value and end by a time, from a position in the
    /// index of deadlines on.
    pub(crate) fn ending_fields(
        &self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
        (from, until): (&[u8], Millis),
        count_max: usize,
    ) -> Result<Vec<Expiration>, ReplicaError> {
        let at = from.first_chunk().map_or(ALWAYS, |bytes| Millis(u64::from_be_bytes(*bytes)));
        let at = at.max(FIRST_END);
        let mut own = Vec::new();
        put_deadline_column(at, CellAddress { key, column: &[Family::MapField as u8] }, &mut own);
        let first = match from.strip_prefix(&own[..]) {
            Some(subkey) => end_column(at, subkey),
            None => end_column(at.plus(u64::from(*own < *from)), &[]),
        };
        self.scan_ends(store, key, (&first, until), count_max)
    }

    /// Returns the fields of a map that have only settings.
    pub(crate) fn valueless_fields(
        &self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
    ) -> Result<Vec<Expiration>, ReplicaError> {
        self.scan_ends(store, key, (&[END_COLUMN], ALWAYS), usize::MAX)
    }

    fn scan_ends(
        &self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
        (column, until): (&[u8], Millis),
        count_max: usize,
    ) -> Result<Vec<Expiration>, ReplicaError> {
        let read = |column: &[u8]| {
            let (end, subkey) = column.strip_prefix(&[END_COLUMN])?.split_first_chunk()?;
            let at = Millis(u64::from_be_bytes(*end));
            let cell = CellAddress { key, column: &Family::MapField.column(subkey) }.into();
            (at <= until).then_some(Expiration { at, cell })
        };
        let mut found = Vec::new();
        let from = Row { shard: self.rows, group: &group_of(key), column };
        store.scan_group(from, &mut |column, _| {
            let Some(field) = read(column) else { return ScanControl::Stop };
            found.push(field);
            if found.len() < count_max { ScanControl::Continue } else { ScanControl::Stop }
        })?;
        Ok(found)
    }
}

impl Reader<'_> {
    /// Counts the fields that are stored, but hidden at a time.
    pub(crate) fn count_ended_fields(&mut self, now: Millis) -> Result<u64, ReplicaError> {
        let behind = end_column(now.plus(1), &[]);
        let group = &self.open.0.key.group;
        let from = Row { shard: self.replica.rows, group, column: &[END_COLUMN] };
        let mut count = 0;
        self.store.scan_group(from, &mut |column, _| {
            if *column >= *behind {
                return ScanControl::Stop;
            }
            count += 1;
            ScanControl::Continue
        })?;
        Ok(count)
    }
}
