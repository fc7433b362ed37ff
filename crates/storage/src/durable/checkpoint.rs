//! Checkpoints: the changed rows go to a new table, in slices, and the manifest commits it.
//!
//! A checkpoint captures the rows, states and log position at its start. What is written while it
//! runs belongs to the next one. If those rows have proposals, it ends only once they are
//! committed, so no write has to pause for it.

use std::sync::Arc;

use sorted::VecMap;

use super::DurableStore;
use crate::disk::give_back;
use crate::log;
use crate::manifest::Manifest;
use crate::memtable::Slice;
use crate::proposals::Proposal;
use crate::range_tombstones::Ranges;
use crate::store::{EntryId, StoreError};
use crate::table::{Table, TableInfo, TableWriter, file_name};

/// Write amplification: a changed byte is written once by the checkpoint and about twice by
/// compaction, each time with an index and a filter.
const WORK_PER_CHANGE: usize = 4;

/// The smallest slice that is worth the seek to resume.
const SLICE_BYTES: usize = 32 << 10;

/// More work than this, as after one large command, is spread: each turn does a part of what is
/// late. A fixed bound would fall behind for good if all commands were large.
const WHOLE_BYTES_MAX: usize = 2 << 20;
const SPREAD_PART: usize = 16;

/// The most changed bytes between checkpoints, however large the memory: some must be written
/// within one turn.
const CHANGED_BYTES_MAX: usize = 64 << 20;
/// The smallest slice while writes are stalled or refused, or a pin waits.
const URGENT_BYTES: usize = 256 << 10;

/// When disk space is low, this much log or this many changed rows trigger a checkpoint, which
/// frees the log and lets compaction drop deleted rows.
const LOG_BYTES_ON_LOW_DISK: u64 = 4 << 20;
const ROWS_ON_LOW_DISK: usize = 4096;
/// So does any change after this time: a few removals may be of much data.
const MS_ON_LOW_DISK: u64 = 2_000;
/// A dropped range, as of `FLUSHALL`, triggers one after this time on any disk: compaction frees it
/// only afterwards, and no further write may come.
const MS_AFTER_DROP: u64 = 30_000;

/// Whether there is background work left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Call again soon.
    More,
    /// Nothing to do until something is written.
    Done,
}

/// A checkpoint that is being written.
#[derive(Debug)]
pub(super) struct Checkpointing {
    log: log::Checkpoint,
    states: VecMap<u16, Arc<[u8]>>,
    ranges: Ranges,
    writer: TableWriter,
    /// The last proposals that its rows have, with their shards.
    proposals: Vec<(u16, EntryId)>,
    /// All rows are in the table.
    pub(super) is_written: bool,
}

impl Checkpointing {
    pub(super) fn drop_shard(&mut self, shard: u16) {
        self.states.remove(&shard);
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.writer.memory_bytes()
    }
}

impl DurableStore {
    /// Returns whether the owner should set the states of its shards and begin a checkpoint: much
    /// has changed, or much log would have to be replayed.
    #[must_use]
    pub fn is_checkpoint_due(&self) -> bool {
        // Another checkpoint would only carry the same proposals over again.
        let log_bytes =
            self.log.bytes_since(self.manifest.log.position).saturating_sub(self.carried_bytes);
        let age_ms = self.times.now.abs_diff(self.times.checkpointed);
        // A segment is freed only once a checkpoint has begun behind it.
        let has_new_segment = self.manifest.log.position.segment() < self.log.segment();
        self.checkpointing.is_none()
            && !self.is_in_transaction()
            && (self.is_checkpoint_asked
                || self.pins.is_any_pending()
                || self.is_write_stalled()
                || self.is_disk_low()
                    && (self.has_new_range_tombstone
                        || self.memtable.changed_count() >= ROWS_ON_LOW_DISK
                        || (self.memtable.changed_count() > 0 || has_new_segment)
                            && age_ms >= MS_ON_LOW_DISK
                        || log_bytes >= LOG_BYTES_ON_LOW_DISK)
                || self.has_new_range_tombstone && age_ms >= MS_AFTER_DROP
                || self.memtable.changed_bytes() >= self.changed_bytes_max()
                || log_bytes >= self.options.replay_bytes_max)
    }

    /// Begins a checkpoint of the current rows and the states last set. Does nothing while one is
    /// running.
    ///
    /// # Errors
    /// The held proposals cannot be read; no checkpoint has begun.
    ///
    /// # Panics
    /// In a transaction, of which it would hold a part.
    pub fn begin_checkpoint(&mut self) -> Result<(), StoreError> {
        assert!(!self.is_in_transaction(), "a checkpoint begins at a mark");
        if self.checkpointing.is_some() {
            return Ok(());
        }
        let held = self.log.read_held(&mut *self.disk)?;
        self.log.mark();
        self.times.checkpointed = self.times.now;
        (self.is_checkpoint_asked, self.has_new_range_tombstone) = (false, false);
        let number = self.take_table_number();
        let age = self.next_age;
        self.next_age += 1;
        let writer = TableWriter::new(self.hash_seed, number, age, 0);
        self.begin_joining(age);
        self.pins.begin_checkpoint(self.log.last_mark());
        let (log, states) = (self.log.checkpoint(), self.states.clone());
        let ranges = self.range_tombstones.ranges.clone();
        let left = self.owed_bytes.saturating_sub(self.worked_bytes);
        let more = self.memtable.changed_bytes().saturating_mul(WORK_PER_CHANGE);
        (self.owed_bytes, self.worked_bytes) = (left.saturating_add(more), 0);
        self.memtable.freeze();
        self.log.carry_over(&held);
        self.carried_bytes = self.log.bytes_since(log.position);
        let applied = self.log.proposals(Proposal::Applied);
        let lasts = applied.filter_map(|(shard, range)| Some((shard, range.ids().next_back()?)));
        let proposals = lasts.collect();
        self.checkpointing =
            Some(Checkpointing { log, states, ranges, writer, proposals, is_written: false });
        Ok(())
    }

    /// Whether the rows have the effect of a proposal, so that [`Self::checkpoint`] cannot run.
    #[must_use]
    pub fn has_applied_proposals(&self) -> bool {
        self.log.proposals(Proposal::Applied).next().is_some()
    }

    /// Whether the running checkpoint has a proposal that is still undecided.
    pub(super) fn awaits_commits(&self) -> bool {
        let mut proposals = self.checkpointing.iter().flat_map(|running| &running.proposals);
        proposals.any(|(shard, id)| self.log.is_undecided(*shard, *id))
    }

    /// Returns how much background work is due by now, for [`DurableStore::maintain`]; 0 when it is
    /// too little for a slice. The work is paced by the writes between two checkpoints, so it keeps
    /// up with any write rate without long pauses.
    #[must_use]
    pub fn due_work(&self) -> usize {
        let begun = self.checkpointing.as_ref().map_or(&self.manifest.log, |running| &running.log);
        let log_bytes = u128::from(self.log.bytes_since(begun.position));
        let all = self.owed_bytes as u128;
        let by_log = all * log_bytes / u128::from(self.options.replay_bytes_max.max(1));
        let changed_max = self.changed_bytes_max().max(1) as u128;
        let by_changes = all * self.memtable.changed_bytes() as u128 / changed_max;
        let due = usize::try_from(by_log.max(by_changes)).unwrap_or(usize::MAX);
        let late = due.saturating_sub(self.worked_bytes);
        let late = late.min(WHOLE_BYTES_MAX).max(late / SPREAD_PART);
        if self.is_write_stalled() || self.is_disk_low() || self.pins.is_any_pending() {
            return late.max(URGENT_BYTES);
        }
        // What was dropped is freed a little in every turn.
        if late < SLICE_BYTES { usize::from(self.memtable.has_dropped()) } else { late }
    }

    /// Whether work that is not due should wait for the device. A table ends with a sync on the
    /// owner's thread, and flushes of the log queue behind it: both take as long as the backlog.
    #[must_use]
    pub fn is_disk_behind(&self) -> bool {
        self.disk.is_behind()
    }

    /// The dirty bytes that trigger a checkpoint. A limit leaves little room beside the live rows,
    /// and only a checkpoint frees tombstones.
    pub(super) fn changed_bytes_max(&self) -> usize {
        let part = if self.memory_limit.is_some() { 6 } else { 3 };
        CHANGED_BYTES_MAX.min(self.rows_bytes_max / part)
    }

    /// Does about `bytes` of background work: the running checkpoint first, then compaction.
    /// Passing [`DurableStore::due_work`] in each turn is enough to keep up.
    ///
    /// # Errors
    /// `Full`, `Disk` or `Damaged`: the checkpoint or compaction is aborted, nothing is lost.
    pub fn maintain(&mut self, bytes: usize) -> Result<Work, StoreError> {
        if self.memtable.free_dropped() && self.due_work() < SLICE_BYTES {
            return Ok(Work::More);
        }
        self.worked_bytes = self.worked_bytes.saturating_add(bytes);
        // If one step took all the bytes, large turns would write only checkpoints, and tables
        // would pile up.
        let mut left = bytes;
        let done = loop {
            let done = self.work(left.min(WHOLE_BYTES_MAX))?;
            left = left.saturating_sub(WHOLE_BYTES_MAX);
            let is_waiting = self.checkpointing.as_ref().is_some_and(|running| running.is_written);
            if left == 0 || done == Work::Done || is_waiting {
                break done;
            }
        };
        if done == Work::Done {
            self.owed_bytes = self.worked_bytes;
        }
        Ok(done)
    }

    /// Does one step, which ends early with its table.
    pub(super) fn work(&mut self, bytes: usize) -> Result<Work, StoreError> {
        if self.checkpointing.is_some() {
            let outcome = self.checkpoint_slice(bytes);
            if outcome.is_err() {
                self.abort_checkpoint();
            }
            outcome?;
            return Ok(Work::More);
        }
        if self.compaction_slice(bytes)? == Work::More || self.memtable.free_dropped() {
            return Ok(Work::More);
        }
        Ok(if self.memtable.sort_ahead(bytes) { Work::More } else { Work::Done })
    }

    /// Finishes any running checkpoint, then runs a new one to completion. The owner waits for it,
    /// so it may use the disk reserve.
    ///
    /// # Errors
    /// As [`DurableStore::maintain`], and `Undecided`.
    pub fn checkpoint(&mut self) -> Result<(), StoreError> {
        if self.has_applied_proposals() {
            return Err(StoreError::Undecided);
        }
        match self.run_checkpoint() {
            Err(StoreError::Full { .. }) if give_back(&mut *self.disk) => self.run_checkpoint(),
            outcome => outcome,
        }
    }

    fn run_checkpoint(&mut self) -> Result<(), StoreError> {
        while self.checkpointing.is_some() {
            self.work(usize::MAX)?;
        }
        self.begin_checkpoint()?;
        while self.checkpointing.is_some() {
            self.work(usize::MAX)?;
        }
        Ok(())
    }

    fn checkpoint_slice(&mut self, bytes: usize) -> Result<(), StoreError> {
        let Some(checkpointing) = &mut self.checkpointing else { return Ok(()) };
        let (writer, disk) = (&mut checkpointing.writer, &mut *self.disk);
        if !checkpointing.is_written {
            let slice = self.memtable.frozen(bytes, |row, value| writer.add(disk, row, value))?;
            checkpointing.is_written = matches!(slice, Slice::Last);
        }
        if checkpointing.is_written && !self.awaits_commits() {
            self.end_checkpoint()?;
        }
        Ok(())
    }

    fn end_checkpoint(&mut self) -> Result<(), StoreError> {
        let Some(ended) = self.checkpointing.take() else { return Ok(()) };
        let Checkpointing { log, states, ranges, writer, .. } = ended;
        let table = writer.finish(&mut *self.disk)?.map(Arc::new);
        let info = table.as_ref().map(|table| table.info);
        let older = self.joining_tables().chain(self.tables.iter().cloned());
        let tables = table.into_iter().chain(older).collect();
        let position = log.position;
        let outcome = self.install(tables, log, states, ranges);
        self.discard_if_full(&outcome, info);
        outcome?;
        self.memtable.freeze_done();
        self.end_joining();
        self.pins.end_checkpoint(&self.tables, &self.manifest);
        self.log.release(&mut *self.disk, position)?;
        self.share_memory();
        Ok(())
    }

    pub(super) fn abort_checkpoint(&mut self) {
        self.memtable.freeze_failed();
        if let Some(checkpointing) = self.checkpointing.take() {
            checkpointing.writer.abandon(&mut *self.disk);
        }
    }

    /// Atomically commits a set of tables with its log position, states and range tombstones.
    pub(super) fn install(
        &mut self,
        tables: Vec<Arc<Table>>,
        log: log::Checkpoint,
        states: VecMap<u16, Arc<[u8]>>,
        ranges: Ranges,
    ) -> Result<(), StoreError> {
        // The tables may contain the effects of anything logged so far.
        self.flush()?;
        let oldest = tables.last().map_or(u64::MAX, |table| table.info.age);
        let start_of = |table: &Arc<Table>| Some((table.info.number, table.start()?.into()));
        // Nothing changes in memory until the manifest is written, since that may fail.
        let mut manifest = Manifest {
            log,
            states,
            run: self.identity.run,
            tables: tables.iter().map(|table| table.info).collect(),
            starts: tables.iter().filter_map(start_of).collect(),
            range_tombstones: self.range_tombstones.clone(),
            next_table: self.next_table,
            next_age: self.next_age,
            ..self.manifest
        };
        // Dropped ranges must be as of the checkpoint, like rows and states. Dropped shards are in
        // the log, so they may be newer.
        manifest.range_tombstones.ranges = ranges;
        manifest.range_tombstones.forget(oldest);
        manifest.write(&mut *self.disk)?;
        self.manifest = manifest;
        self.range_tombstones.forget(oldest);
        self.tables = tables;
        self.dropped_bytes = None;
        self.identity.durable = self.log.synced();
        self.is_identity_changed = true;
        Ok(())
    }

    /// Removes a new table if committing it failed for lack of space. After other errors the
    /// manifest may list it, so it must stay.
    pub(super) fn discard_if_full(
        &mut self,
        outcome: &Result<(), StoreError>,
        info: Option<TableInfo>,
    ) {
        if let (Err(StoreError::Full { .. }), Some(info)) = (outcome, info) {
            // On failure the next open removes the file.
            let _ = self.disk.remove(&file_name(info.number));
        }
    }

    pub(super) fn take_table_number(&mut self) -> u64 {
        self.next_table += 1;
        self.next_table - 1
    }
}
