//! Looking up a row: in memory, then in the tables, newest first.
//!
//! A small group is read and cached whole. From then on memory alone answers for it, also about the
//! rows that it does not have.

use std::sync::Arc;

use super::DurableStore;
use crate::memtable::{Hashed, InTables, Located};
use crate::range_tombstones::RangeTombstones;
use crate::store::{Row, StoreError};
use crate::table::{Blocks, Caches, Direction, Table, row_hash};

/// A group with more rows than this, tombstones included, is cached row by row.
const WHOLE_COUNT_MAX: usize = 16;
/// So is one that has further rows after this many bytes.
const WHOLE_BYTES_MAX: usize = 4096;

/// What has become of a group that was to be cached whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loaded {
    Whole,
    /// It has no live row.
    Absent,
    /// It is too large, or memory is short.
    Nothing,
}

impl DurableStore {
    #[inline]
    pub(super) fn look_up(&mut self, row: Row<'_>) -> Result<Option<&[u8]>, StoreError> {
        let located = self.memtable.locate(row);
        if located.is_complete {
            return Ok(self.memtable.value(located));
        }
        self.look_up_in_part(located)
    }

    /// Looks up a row of a group that may have further rows in the tables.
    #[inline(never)]
    fn look_up_in_part(&mut self, located: Located<'_>) -> Result<Option<&[u8]>, StoreError> {
        let at = located.at;
        if self.memtable.has_row(located) {
            return Ok(self.memtable.value(located));
        }
        if self.memtable.group(located).is_none() {
            // Damage next to the row is left to the reads that need what is damaged.
            match self.load_group(at) {
                Ok(Loaded::Whole) => return self.look_up(at.row),
                Ok(Loaded::Absent) => return Ok(None),
                Ok(Loaded::Nothing) | Err(_) => {}
            }
        }
        let Some(value) = self.find_in_tables(at)? else { return Ok(None) };
        if self.has_room_for(value.len()) {
            self.memtable.load(at, &value);
            let located = self.memtable.locate(at.row);
            return Ok(self.memtable.value(located));
        }
        self.scratch = value;
        Ok(Some(&self.scratch))
    }

    /// Caches a group of which nothing is in memory, if it is small.
    #[inline(never)]
    pub(super) fn load_group(&mut self, at: Hashed<'_>) -> Result<Loaded, StoreError> {
        let start = Row { column: &[], ..at.row };
        let Some(mut merge) = self.seek_group(start, Direction::Up)? else {
            return Ok(Loaded::Absent);
        };
        let mut blocks = Blocks { disk: &mut *self.disk, caches: Some(&mut self.caches) };
        let (mut rows, mut count, mut bytes) = (Vec::new(), 0, 0);
        while let Some((row, value)) = merge.row().filter(|(row, _)| row.group == start.group) {
            if count == WHOLE_COUNT_MAX || bytes > WHOLE_BYTES_MAX {
                return Ok(Loaded::Nothing);
            }
            (count, bytes) = (count + 1, bytes + value.map_or(0, <[u8]>::len));
            rows.extend(value.map(|value| (row.column.to_vec(), value.to_vec())));
            merge.step(&mut blocks)?;
        }
        if rows.is_empty() {
            return Ok(Loaded::Absent);
        }
        if !self.has_room_for(bytes) {
            return Ok(Loaded::Nothing);
        }
        self.memtable.load_group(at, &rows);
        Ok(Loaded::Whole)
    }

    fn has_room_for(&mut self, bytes: usize) -> bool {
        self.make_room(bytes);
        self.memtable.bytes() <= self.rows_bytes_max
    }

    fn find_in_tables(&mut self, at: Hashed<'_>) -> Result<Option<Vec<u8>>, StoreError> {
        let hash = row_hash(at.hash, at.row.column);
        let mut blocks = Blocks { disk: &mut *self.disk, caches: Some(&mut self.caches) };
        for table in tables_of_group(&self.tables, &self.range_tombstones, at.row) {
            if let Some(found) = table.get(&mut blocks, at.row, hash)? {
                return Ok(found);
            }
        }
        Ok(None)
    }
}

/// Returns the tables in which no range tombstone hides the group of a row, newest first.
pub(super) fn tables_of_group<'a>(
    tables: &'a [Arc<Table>],
    range_tombstones: &RangeTombstones,
    row: Row<'_>,
) -> impl Iterator<Item = &'a Arc<Table>> + use<'a> {
    let age_min = range_tombstones.of_group(row.shard, row.group);
    tables.iter().take_while(move |table| table.info.age >= age_min)
}

/// Returns whether any table may have rows of a group, without reading.
pub(super) fn below(
    tables: &[Arc<Table>],
    range_tombstones: &RangeTombstones,
    caches: &Caches,
    at: Hashed<'_>,
) -> InTables {
    let mut tables = tables_of_group(tables, range_tombstones, at.row);
    match tables.any(|table| table.may_have_group_unread(caches, at.row, at.hash)) {
        true => InTables::Possible,
        false => InTables::Absent,
    }
}
