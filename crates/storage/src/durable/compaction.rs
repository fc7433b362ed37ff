//! Size-tiered compaction: tables adjacent in age are merged into one, in slices.
//!
//! Tables of one level have about the same size; four of them merge into one of the next level.
//! When all tables together are much larger than the oldest, or half of their bytes are under range
//! tombstones, all are merged. This bounds the disk space of dead rows.

use std::sync::Arc;

use super::DurableStore;
use super::checkpoint::Work;
use crate::store::{Row, StoreError};
use crate::table::{Blocks, Direction, Extent, Merge, Table, TableWriter, file_name};

/// This many tables of one level are merged.
const FAN_IN: usize = 4;

/// A running compaction.
#[derive(Debug)]
pub(super) struct Compaction {
    /// The numbers of the input tables.
    inputs: Vec<u64>,
    merge: Merge,
    writer: TableWriter,
    /// The oldest table is an input, so tombstones can be dropped.
    is_oldest: bool,
    /// Only the table's metadata is left to write.
    has_all_rows: bool,
}

impl Compaction {
    pub(super) fn memory_bytes(&self) -> usize {
        self.writer.memory_bytes()
    }
}

impl DurableStore {
    /// Merges tables until nothing is left to merge.
    ///
    /// # Errors
    /// As [`DurableStore::maintain`].
    pub fn compact_all(&mut self) -> Result<(), StoreError> {
        while self.maintain(usize::MAX)? == Work::More {}
        Ok(())
    }

    pub(super) fn compaction_slice(&mut self, bytes: usize) -> Result<Work, StoreError> {
        if self.compaction.is_none() {
            let Some((first, count)) = self.choose() else { return Ok(Work::Done) };
            if !self.has_space_to_compact(first, count)? {
                return Ok(Work::Done);
            }
            self.begin_compaction(first, count)?;
        }
        let mut compaction = self.compaction.take().expect("a merge was begun");
        if self.free_bytes()? < self.compaction_headroom() {
            compaction.writer.abandon(&mut *self.disk);
            self.failed_compaction_at = self.tables.first().map(|table| table.info.number);
            return Ok(Work::Done);
        }
        match self.compact_some(&mut compaction, bytes) {
            Ok(Work::More) => self.compaction = Some(compaction),
            Ok(Work::Done) => self.finish_compaction(compaction)?,
            Err(error) => {
                compaction.writer.abandon(&mut *self.disk);
                return Err(error);
            }
        }
        Ok(Work::More)
    }

    fn choose(&mut self) -> Option<(usize, usize)> {
        let all: u64 = self.tables.iter().map(|table| table.info.bytes()).sum();
        if self.dropped_bytes() > all / 2 || self.may_gain_space() {
            return Some((0, self.tables.len()));
        }
        choose(&self.tables)
    }

    /// Estimates the table bytes under range tombstones, which compaction would drop.
    fn dropped_bytes(&mut self) -> u64 {
        if let Some(bytes) = self.dropped_bytes {
            return bytes;
        }
        let dropped = self.tables.iter().map(|table| {
            let is_dropped =
                |shard, group: &[u8]| table.info.age < self.compaction_age_min(shard, group);
            table.dropped_bytes(is_dropped)
        });
        let bytes = dropped.sum();
        self.dropped_bytes = Some(bytes);
        bytes
    }

    /// Returns the minimum table age of the rows that compaction keeps. A dropped range applies
    /// only once it is in the manifest, together with the matching states.
    fn compaction_age_min(&self, shard: u16, group: &[u8]) -> u64 {
        self.range_tombstones
            .of_shard(shard)
            .max(self.manifest.range_tombstones.of_group(shard, group))
    }

    /// Whether space is low and a major compaction may free some. Its output size is unknown in
    /// advance, so one that ran out of space is not retried with the same tables.
    fn may_gain_space(&self) -> bool {
        let newest = self.tables.first().map(|table| table.info.number);
        self.is_disk_low() && may_hide_much(&self.tables) && self.failed_compaction_at != newest
    }

    /// Free space that compaction must leave.
    const fn compaction_headroom(&self) -> u64 {
        self.options.free_bytes_min / 16
    }

    pub(super) fn free_bytes(&mut self) -> Result<u64, StoreError> {
        let free = self.disk.free_bytes();
        free.map_err(|source| StoreError::Disk { doing: "checking free space", source })
    }

    /// Checked up front, because a compaction that runs out of space would be retried for ever.
    fn has_space_to_compact(&mut self, first: usize, count: usize) -> Result<bool, StoreError> {
        let free = self.free_bytes()?;
        if self.may_gain_space() {
            return Ok(free > 2 * self.compaction_headroom());
        }
        let bytes = self.tables[first..first + count].iter().map(|table| table.info.bytes());
        // Rows under range tombstones are not rewritten, so they need no space.
        let (bytes, dropped) = (bytes.sum::<u64>(), self.dropped_bytes());
        let written = bytes.saturating_sub(dropped);
        let is_worth_it = dropped > written;
        let margin =
            if is_worth_it { self.compaction_headroom() } else { self.options.free_bytes_min / 2 };
        Ok(free >= written + margin)
    }

    fn begin_compaction(&mut self, first: usize, count: usize) -> Result<(), StoreError> {
        let inputs = &self.tables[first..first + count];
        let rows: u64 = inputs.iter().map(|table| table.info.rows).sum();
        let age = inputs[0].info.age;
        let level = inputs.iter().map(|table| table.info.level).max().unwrap_or(0) + 1;
        let numbers = inputs.iter().map(|table| table.info.number).collect();
        let start = Row { shard: 0, group: &[], column: &[] };
        let mut blocks = Blocks { disk: &mut *self.disk, cache: None };
        let tables = inputs.iter().map(Arc::clone);
        let merge = Merge::seek(&mut blocks, tables, start, Direction::Up, Extent::Everything)?;
        let is_oldest = first + count == self.tables.len();
        let number = self.take_table_number();
        let row_count = usize::try_from(rows).unwrap_or(usize::MAX);
        let writer = TableWriter::new(self.hash_seed, number, age, level, row_count);
        self.compaction =
            Some(Compaction { inputs: numbers, merge, writer, is_oldest, has_all_rows: false });
        Ok(())
    }

    fn compact_some(
        &mut self,
        compaction: &mut Compaction,
        bytes: usize,
    ) -> Result<Work, StoreError> {
        if compaction.has_all_rows {
            return compaction.writer.write_footer_some(&mut *self.disk, bytes);
        }
        let mut end = compaction.writer.len().saturating_add(bytes as u64);
        while compaction.writer.len() < end {
            let Some((row, value)) = compaction.merge.row() else {
                compaction.has_all_rows = true;
                break;
            };
            let age_min = self.compaction_age_min(row.shard, row.group);
            let is_dropped = compaction.merge.age().is_some_and(|age| age < age_min);
            if !is_dropped && (value.is_some() || !compaction.is_oldest) {
                compaction.writer.add(&mut *self.disk, row, value)?;
            } else {
                // Reading a row costs about a quarter of rewriting it.
                let size = row.group.len() + row.column.len() + value.map_or(0, <[u8]>::len);
                end = end.saturating_sub(size as u64 / 4 + 1);
            }
            let mut blocks = Blocks { disk: &mut *self.disk, cache: None };
            compaction.merge.step(&mut blocks)?;
        }
        Ok(Work::More)
    }

    fn finish_compaction(&mut self, compaction: Compaction) -> Result<(), StoreError> {
        let Compaction { inputs, writer, .. } = compaction;
        let merged = writer.finish().map(Arc::new);
        let info = merged.as_ref().map(|table| table.info);
        let mut tables = self.tables.clone();
        let is_input = |table: &Arc<Table>| inputs.contains(&table.info.number);
        let place = tables.iter().position(is_input).expect("inputs stay until they are merged");
        let replaced: Vec<_> = tables.extract_if(.., |table| is_input(table)).collect();
        if let Some(merged) = merged {
            tables.insert(place, merged);
        }
        let (log, states) = (self.manifest.log.clone(), self.manifest.states.clone());
        let ranges = self.manifest.range_tombstones.ranges.clone();
        let outcome = self.install(tables, log, states, ranges);
        self.discard_if_full(&outcome, info);
        outcome?;
        for table in replaced {
            self.cache.remove_table(table.info.number);
            self.seek_cache.clear();
            // On failure the next open removes the file.
            let _ = self.disk.remove(&file_name(table.info.number));
        }
        self.share_memory();
        Ok(())
    }
}

/// Whether the newer tables have enough rows to overwrite or delete most of the oldest one.
fn may_hide_much(tables: &[Arc<Table>]) -> bool {
    let Some((oldest, newer)) = tables.split_last() else { return false };
    let rows: u64 = newer.iter().map(|table| table.info.rows).sum();
    rows * 2 > oldest.info.rows
}

/// Picks adjacent tables to compact: the index of the first, and the count.
fn choose(tables: &[Arc<Table>]) -> Option<(usize, usize)> {
    let bytes = |table: &Arc<Table>| table.info.bytes();
    let oldest = tables.last().map_or(0, bytes);
    let newer: u64 = tables.iter().map(bytes).sum::<u64>() - oldest;
    if tables.len() >= FAN_IN && newer > oldest + oldest / 2 {
        return Some((0, tables.len()));
    }
    let mut first = 0;
    while first < tables.len() {
        let level = tables[first].info.level;
        let run = tables[first..].iter().take_while(|table| table.info.level == level).count();
        if run >= FAN_IN {
            return Some((first, run));
        }
        first += run;
    }
    None
}
