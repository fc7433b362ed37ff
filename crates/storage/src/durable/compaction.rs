//! Size-tiered compaction: tables adjacent in age are merged into one, in slices.
//!
//! Tables of one level have about the same size; four of them merge into one of the next level.
//! When all tables together are much larger than the oldest, or half of their bytes are under range
//! tombstones, all are merged. This bounds the disk space of dead rows. While a compaction runs,
//! others may begin among the newer tables.
//!
//! On a low disk there is no room for a second copy of the rows that stay. Then all tables are
//! merged *in parts*: each is committed as a table of its own, the inputs get their start behind
//! it, and the space before that is freed. Parts and inputs have no address in common.

use std::ops::Range;
use std::sync::Arc;

use sorted::VecMap;

use super::DurableStore;
use super::checkpoint::Work;
use crate::store::{Row, StoreError};
use crate::table::{Blocks, Direction, Extent, Merge, PARTITION_BYTES, Start, Table, TableWriter};

/// This many tables of one level are merged.
const FAN_IN: usize = 4;

/// While the disk is low, all tables are merged this often if any row may be dead.
const MS_ON_LOW_DISK: u64 = 10_000;

/// A seek counts as rewriting this much.
const SEEK_BYTES: u64 = 4096;

/// A running compaction.
#[derive(Debug)]
pub(super) struct Compaction {
    /// The numbers of the input tables.
    inputs: Vec<u64>,
    merge: Merge,
    writer: TableWriter,
    /// The oldest table is an input, so tombstones can be dropped.
    is_oldest: bool,
    /// The size at which the writer's table is committed as a part.
    part_bytes_max: u64,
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
        // Freeing space would end the pins, and the checkpoint of each new one would start another
        // compaction: no backup would finish. So pins go first, unless little room is left.
        let waits = self.pins.is_any() && self.free_bytes()? >= 4 * self.compaction_headroom();
        if waits && self.is_disk_low() {
            return Ok(Work::Done);
        }
        if let Some(inputs) = self.choose()? {
            self.begin_compaction(inputs)?;
        }
        let next = self.compactions.iter().position(|it| !waits || it.part_bytes_max == u64::MAX);
        let Some(mut compaction) = next.and_then(|next| self.compactions.remove(next)) else {
            return Ok(Work::Done);
        };
        if self.free_bytes()? < self.compaction_headroom() {
            compaction.writer.abandon(&mut *self.disk);
            self.fruitless_age = Some(self.next_age);
            return Ok(if self.compactions.is_empty() { Work::Done } else { Work::More });
        }
        match self.compact_some(&mut compaction, bytes) {
            Ok(Work::More) if compaction.writer.len() >= compaction.part_bytes_max => {
                self.commit_part(compaction)?;
            }
            Ok(Work::More) => self.compactions.push_back(compaction),
            Ok(Work::Done) => self.finish_compaction(compaction)?,
            Err(error) => {
                compaction.writer.abandon(&mut *self.disk);
                return Err(error);
            }
        }
        Ok(Work::More)
    }

    /// Picks adjacent tables to compact, among those that are newer than any being compacted.
    fn choose(&mut self) -> Result<Option<Range<usize>>, StoreError> {
        let all = 0..self.tables.len();
        if self.compactions.is_empty()
            && self.is_much_dead()
            && (self.has_space_for(all.clone())?
                || self.may_gain_space() && self.free_bytes()? > 2 * self.compaction_headroom())
        {
            return Ok(Some(all));
        }
        let is_free = |table: &&Arc<Table>| {
            self.compactions.iter().all(|running| !running.inputs.contains(&table.info.number))
        };
        let levels = self.tables.iter().take_while(is_free).map(|table| table.info.level);
        let Some(run) = full_level(levels) else { return Ok(None) };
        Ok(self.has_space_for(run.clone())?.then_some(run))
    }

    /// Whether merging all tables is likely to free much space.
    fn is_much_dead(&mut self) -> bool {
        let all: u64 = self.tables.iter().map(|table| table.bytes()).sum();
        let oldest = self.tables.last().map_or(0, |table| table.bytes());
        self.tables.len() >= FAN_IN && all - oldest > oldest + oldest / 2
            || self.dropped_bytes() > all / 2
            || self.may_gain_space()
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

    /// Whether space is low and a major compaction may free some.
    fn may_gain_space(&self) -> bool {
        let is_time = self.tables.len() > 1
            && self.times.now.abs_diff(self.times.compacted) >= MS_ON_LOW_DISK;
        self.is_disk_low()
            && (is_time || may_hide_much(&self.tables))
            && self.fruitless_age != Some(self.next_age)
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
    fn has_space_for(&mut self, inputs: Range<usize>) -> Result<bool, StoreError> {
        let free = self.free_bytes()?;
        let bytes = self.tables[inputs].iter().map(|table| table.bytes());
        // Rows under range tombstones are not rewritten, so they need no space.
        let (bytes, dropped) = (bytes.sum::<u64>(), self.dropped_bytes());
        let written = bytes.saturating_sub(dropped);
        let is_worth_it = dropped > written;
        let margin = match is_worth_it || self.is_disk_low() {
            true => self.compaction_headroom(),
            false => self.options.free_bytes_min / 2,
        };
        Ok(free >= written + margin)
    }

    fn begin_compaction(&mut self, inputs: Range<usize>) -> Result<(), StoreError> {
        let is_oldest = inputs.end == self.tables.len();
        if is_oldest {
            self.times.compacted = self.times.now;
        }
        let mut part_bytes_max = u64::MAX;
        if !self.has_space_for(inputs.clone())? {
            self.fruitless_age = Some(self.next_age);
            let bytes = self.part_bytes_max()?;
            // Otherwise parts would take more space than they free. What stays may still fit.
            if bytes >= unfreed_bytes_max(&self.tables)
                && self.tables[0].free_front(&mut *self.disk).is_ok()
            {
                part_bytes_max = bytes;
            }
        }
        let inputs = &self.tables[inputs];
        let age = inputs[0].info.age;
        let level = inputs.iter().map(|table| table.info.level).max().unwrap_or(0) + 1;
        let numbers = inputs.iter().map(|table| table.info.number).collect();
        let start = Row { shard: 0, group: &[], column: &[] };
        let mut blocks = Blocks { disk: &mut *self.disk, caches: None };
        let tables = inputs.iter().map(Arc::clone);
        let extent = Extent::Except(&self.range_tombstones);
        let merge = Merge::seek(&mut blocks, tables, start, Direction::Up, extent)?;
        let writer = TableWriter::new(self.hash_seed, self.take_table_number(), age, level);
        let compaction = Compaction { inputs: numbers, merge, writer, is_oldest, part_bytes_max };
        self.compactions.push_front(compaction);
        Ok(())
    }

    /// Half of the room, so that removals are logged and checkpointed meanwhile.
    fn part_bytes_max(&mut self) -> Result<u64, StoreError> {
        Ok((self.free_bytes()?.saturating_sub(self.compaction_headroom()) / 2).max(1))
    }

    fn compact_some(
        &mut self,
        compaction: &mut Compaction,
        bytes: usize,
    ) -> Result<Work, StoreError> {
        let mut end = compaction.writer.plain_len().saturating_add(bytes as u64);
        while compaction.writer.plain_len() < end
            && compaction.writer.len() < compaction.part_bytes_max
        {
            // Like a scrub: damage that no scrub finds would stop this compaction for good.
            let mut blocks = Blocks { disk: &mut *self.disk, caches: None };
            if compaction.merge.skip_range(&mut blocks, &self.manifest.range_tombstones.ranges)? {
                end = end.saturating_sub(SEEK_BYTES);
                continue;
            }
            let Some((row, value)) = compaction.merge.row() else { return Ok(Work::Done) };
            let age_min = self.range_tombstones.of_shard(row.shard);
            let is_dropped = compaction.merge.age().is_some_and(|age| age < age_min);
            if !is_dropped && (value.is_some() || !compaction.is_oldest) {
                compaction.writer.add(&mut *self.disk, row, value)?;
            } else {
                // Reading a row costs about a quarter of rewriting it.
                let size = row.group.len() + row.column.len() + value.map_or(0, <[u8]>::len);
                end = end.saturating_sub(size as u64 / 4 + 1);
            }
            let mut blocks = Blocks { disk: &mut *self.disk, caches: None };
            compaction.merge.step(&mut blocks)?;
        }
        Ok(Work::More)
    }

    /// Commits what has been written, and goes on with a new table.
    fn commit_part(&mut self, mut compaction: Compaction) -> Result<(), StoreError> {
        let Some(start) = compaction.merge.row().map(|(row, _)| Start::from(row)) else {
            return self.finish_compaction(compaction);
        };
        let next = compaction.writer.successor(self.take_table_number());
        let written = std::mem::replace(&mut compaction.writer, next);
        let rest = |table: &Arc<Table>| Some(Arc::new(table.starting_at(&start)));
        let inputs = self.commit(written, &compaction.inputs, rest)?;
        self.pins.end_holding(&mut *self.disk, &inputs);
        for table in inputs {
            // On failure the space runs out, which ends the compaction.
            let _ = table.starting_at(&start).free_front(&mut *self.disk);
        }
        compaction.part_bytes_max = self.part_bytes_max()?;
        self.compactions.push_back(compaction);
        self.check_disk()
    }

    fn finish_compaction(&mut self, compaction: Compaction) -> Result<(), StoreError> {
        let replaced = self.commit(compaction.writer, &compaction.inputs, |_| None)?;
        self.pins.retire(&mut *self.disk, replaced);
        self.share_memory();
        Ok(())
    }

    /// Puts a new table and the rest of each input in place of the inputs, and returns those.
    fn commit(
        &mut self,
        writer: TableWriter,
        inputs: &[u64],
        rest: impl Fn(&Arc<Table>) -> Option<Arc<Table>>,
    ) -> Result<Vec<Arc<Table>>, StoreError> {
        let merged = writer.finish(&mut *self.disk)?.map(Arc::new);
        let info = merged.as_ref().map(|table| table.info);
        let mut tables = self.tables.clone();
        let is_input = |table: &Arc<Table>| inputs.contains(&table.info.number);
        let place = tables.iter().position(is_input).expect("inputs stay until they are merged");
        let replaced: Vec<_> = tables.extract_if(.., |table| is_input(table)).collect();
        tables.splice(place..place, merged.into_iter().chain(replaced.iter().filter_map(rest)));
        let (log, states) = (self.manifest.log.clone(), self.manifest.states.clone());
        let ranges = self.manifest.range_tombstones.ranges.clone();
        let outcome = self.install(tables, log, states, ranges);
        self.discard_if_full(&outcome, info);
        outcome?;
        self.seek_cache.clear();
        Ok(replaced)
    }
}

/// What inputs may keep of the rows before their start: a partition of its shard each. Tables of
/// one age have different rows, so only one of them has that.
fn unfreed_bytes_max(tables: &[Arc<Table>]) -> u64 {
    let mut by_shard = VecMap::<u16, u64>::new();
    for age in tables.chunk_by(|one, next| one.info.age == next.info.age) {
        let mut largest = VecMap::<u16, u32>::new();
        for (shard, len) in age.iter().flat_map(|table| table.partition_sizes()) {
            largest.entry(shard).and_modify(|most| *most = len.max(*most)).or_insert(len);
        }
        for (shard, len) in largest {
            *by_shard.entry(shard).or_default() += u64::from(len).min(PARTITION_BYTES);
        }
    }
    by_shard.into_values().max().unwrap_or(0)
}

/// Whether the newer tables have enough rows to overwrite or delete most of the oldest one.
fn may_hide_much(tables: &[Arc<Table>]) -> bool {
    let Some((oldest, newer)) = tables.split_last() else { return false };
    let rows: u64 = newer.iter().map(|table| table.info.rows).sum();
    rows * 2 > oldest.info.rows
}

/// The level of tables of this size, given the size of those that checkpoints write.
pub(super) fn level_of(bytes: u64, checkpoint_bytes: usize) -> u64 {
    let times = bytes / checkpoint_bytes.max(1) as u64;
    times.checked_ilog(FAN_IN as u64).map_or(0, u64::from)
}

/// Finds the newest tables that fill a level. A table that a load has put behind a larger one
/// counts with that, since it would never get neighbours of its own level.
fn full_level(levels: impl Iterator<Item = u64>) -> Option<Range<usize>> {
    let (mut run, mut highest) = (0..0, 0);
    for level in levels {
        if level > highest {
            if run.len() >= FAN_IN {
                break;
            }
            (run.start, highest) = (run.end, level);
        }
        run.end += 1;
    }
    (run.len() >= FAN_IN).then_some(run)
}
