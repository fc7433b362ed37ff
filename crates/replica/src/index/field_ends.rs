//! The fields of a map that expire, in the order of their ends: derived rows beside the fields.
//!
//! The key's metadata counts a field until it is deleted. Those that have ended by now are the
//! first of these rows, so a map is counted without reading the others.

use causality::Millis;
use cells::types::deadline::{self, Deadline};
use cells::{Cell, CellAddress, Family};
use storage::{Row, ScanControl, Store};

use crate::error::ReplicaError;
use crate::read::reader::Reader;
use crate::replica::Replica;

const END_COLUMN: u8 = 0xf1;

/// From when a field's live cell is hidden. One that a race has left only settings always is.
pub(crate) fn end_of(cell: &Cell<'_>) -> Option<Millis> {
    deadline::of_cell(Family::MapField, cell).map_or(Some(Millis(0)), Deadline::finite)
}

fn end_column(end: Millis, subkey: &[u8]) -> Vec<u8> {
    [&[END_COLUMN][..], &end.0.to_be_bytes(), subkey].concat()
}

impl Replica {
    /// Moves a field's row to its new end.
    #[inline(never)]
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

    /// Returns the columns of a key's fields that have an end.
    pub(crate) fn expiring_fields(
        &self,
        store: &mut dyn Store,
        group: &[u8],
    ) -> Result<Vec<Vec<u8>>, ReplicaError> {
        let mut columns = Vec::new();
        store.scan_group(
            Row { shard: self.rows, group, column: &[END_COLUMN] },
            &mut |column, _| {
                let subkey =
                    column.strip_prefix(&[END_COLUMN]).and_then(|it| it.get(size_of::<u64>()..));
                columns.extend(subkey.map(|subkey| Family::MapField.column(subkey)));
                if subkey.is_some() { ScanControl::Continue } else { ScanControl::Stop }
            },
        )?;
        Ok(columns)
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
