//! Looking up a row: in memory, then in the tables, newest first.
//!
//! A small group is read and cached whole. From then on memory alone answers for it, also about the
//! rows that it does not have.

use std::sync::Arc;

use super::DurableStore;
use super::last_lookup::Found;
use crate::memtable::{Hashed, InTables, RowLookup};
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
        match self.last_lookup.of(row) {
            Some(Found::Value) => return Ok(Some(&self.scratch)),
            Some(Found::Nothing) => return Ok(None),
            Some(Found::Live(slot)) => return Ok(self.memtable.value(row, slot)),
            None => {}
        }
        let at = self.hashed(row);
        match self.memtable.known(at, &mut self.scratch) {
            (RowLookup::Copied, _) => {
                self.last_lookup.remember(row, Found::Value);
                Ok(Some(&self.scratch))
            }
            (RowLookup::Missing, _) => {
                self.last_lookup.remember(row, Found::Nothing);
                Ok(None)
            }
            (RowLookup::Removed, _) => Ok(None),
            (RowLookup::Nothing, _) => self.look_up_in_tables(at),
            (RowLookup::Live, slot) => {
                self.last_lookup.remember(row, Found::Live(slot));
                Ok(self.memtable.value(row, slot))
            }
        }
    }

    #[inline(never)]
    fn look_up_in_tables(&mut self, at: Hashed<'_>) -> Result<Option<&[u8]>, StoreError> {
        if !self.memtable.knows_group(at) {
            // Damage next to the row is left to the reads that need what is damaged.
            match self.load_group(at) {
                Ok(Loaded::Whole) => return self.look_up(at.row),
                Ok(Loaded::Absent) => return Ok(None),
                Ok(Loaded::Nothing) | Err(_) => {}
            }
        }
        let Some(value) = self.find_in_tables(at)? else { return Ok(None) };
        if self.has_room_for(value.len()) {
            let slot = self.memtable.load(at, &value);
            return Ok(self.memtable.value(at.row, slot));
        }
        self.last_lookup.forget();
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
