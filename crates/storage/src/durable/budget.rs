//! Memory and disk budgets: eviction, write stalls and refusals.
//!
//! Lack of memory never refuses a write: changes go to tables in the background, and while that
//! lags, the owner accepts no input ([`DurableStore::is_write_stalled`]). A store with nothing to
//! write out never stalls. When disk space is low, ordinary writes are refused before they begin
//! ([`crate::Store::admit`]), so that no operation stops half way.

use super::DurableStore;
use super::checkpoint::Checkpointing;
use super::compaction::Compaction;
use super::loads::Load;
use crate::disk::{reserve_space, reserved_bytes};
use crate::store::StoreError;

/// The fraction of the budget reserved for writes accepted between two stall checks.
const RESERVE_PART: usize = 16;
/// The memtable gets at least this fraction of the budget.
const ROWS_PART_MIN: usize = 4;
/// Bytes evicted at a time; more would delay a turn.
const ROOM_BYTES: usize = 2 << 20;
/// Eviction steps per inserted row, plus one for every `BYTES_PER_STEP` of its size.
const STEPS: usize = 64;
const BYTES_PER_STEP: usize = 16;
/// Eviction steps at the end of a turn.
const STEPS_OF_TURN: usize = 8192;
/// The disk reserve is this fraction of the minimum free space, up to a bound.
const DISK_RESERVE_PART: u64 = 8;
const DISK_RESERVE_BYTES_MAX: u64 = 32 << 20;
/// Turns between checks of free disk space.
const TURNS_PER_DISK_CHECK: u32 = 64;

/// The store's memory and disk usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Bytes of the memtable.
    pub rows_bytes: usize,
    /// Bytes of the cached blocks, indexes and filters.
    pub cache_bytes: usize,
    /// Bytes of the tables' outlines, the log's index and buffer, and unfinished tables.
    pub other_bytes: usize,
    /// Bytes of the rows changed since the last checkpoint began.
    pub changed_bytes: usize,
    /// Bytes of the log's segments.
    pub log_bytes: u64,
    /// Bytes of the segments that are kept for archivers.
    pub history_bytes: u64,
    /// Bytes of the table files.
    pub table_bytes: u64,
    /// How many tables there are.
    pub table_count: usize,
    /// Slots and rows examined for eviction since the store was opened.
    pub eviction_step_count: u64,
    /// Free disk space at the last check.
    pub disk_free_bytes: u64,
    /// Free space is below the watermark: ordinary writes are refused.
    pub is_disk_low: bool,
}

impl DurableStore {
    /// Returns the memory and disk usage.
    #[must_use]
    pub fn usage(&self) -> Usage {
        Usage {
            rows_bytes: self.memtable.bytes(),
            cache_bytes: self.caches.bytes(),
            other_bytes: self.other_bytes(),
            changed_bytes: self.memtable.changed_bytes(),
            log_bytes: self.log.bytes(),
            history_bytes: self.log.history_bytes(),
            table_bytes: self.tables.iter().map(|table| table.bytes()).sum(),
            table_count: self.tables.len(),
            eviction_step_count: self.memtable.eviction_step_count(),
            disk_free_bytes: self.disk_free_bytes,
            is_disk_low: self.is_disk_low(),
        }
    }

    /// Returns whether writes should stall because dirty rows exceed the memory budget.
    /// [`DurableStore::due_work`] then returns more work.
    #[must_use]
    pub fn is_write_stalled(&self) -> bool {
        let is_behind = self.checkpointing.is_some() || self.memtable.changed_count() > 0;
        let reserve = self.memory_bytes() / RESERVE_PART;
        // A transaction has a budget of its own, and no checkpoint could end the stall.
        // Nor could one that waits for acknowledgements, which a stall would keep out.
        is_behind
            && !self.is_in_transaction()
            && !self.checkpointing.as_ref().is_some_and(|running| running.is_written)
            && self.memtable.bytes() > self.rows_bytes_max + reserve / 2
    }

    /// Lowers the memory budget, or with `None` restores the configured one.
    pub fn limit_memory(&mut self, bytes: Option<usize>) {
        if std::mem::replace(&mut self.memory_limit, bytes) != bytes {
            self.share_memory();
        }
    }

    /// Returns the memory budget in force.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.options.memory_bytes.min(self.memory_limit.unwrap_or(usize::MAX))
    }

    /// Evicts all that can be read again, as if memory had been short.
    pub fn drop_caches(&mut self) {
        self.memtable.evict(0, usize::MAX);
        self.caches.resize(0, 0);
        self.share_memory();
    }

    /// Makes room for one more row.
    pub(super) fn make_room(&mut self, bytes: usize) {
        if self.memtable.bytes() > self.rows_bytes_max {
            self.evict(STEPS + bytes / BYTES_PER_STEP);
        }
    }

    /// Evicts clean rows until the memtable is slightly under its budget.
    fn evict(&mut self, steps_max: usize) {
        if self.memtable.free_dropped() {
            return;
        }
        let room = ROOM_BYTES.min(self.rows_bytes_max / 16);
        self.memtable.evict(self.rows_bytes_max - room, steps_max);
    }

    /// Splits the memory left by outlines and buffers between the caches and the memtable. Indexes
    /// and filters get what they need, up to half: without them each lookup reads several times.
    pub(super) fn share_memory(&mut self) {
        let reserve = self.memory_bytes() / RESERVE_PART;
        let rest = self.memory_bytes().saturating_sub(self.other_bytes() + reserve);
        let wanted: usize = self.tables.iter().map(|table| table.partition_bytes()).sum();
        let partition_bytes = wanted.min(rest / 2);
        let rest = rest - partition_bytes;
        // A limit is made to fit the rows, and no block is looked up while they do.
        let has_all_rows = self.memory_limit.is_some() && self.memtable.has_kept_all();
        let block_bytes = if self.tables.is_empty() || has_all_rows { 0 } else { rest / 4 };
        self.caches.resize(block_bytes, partition_bytes);
        self.rows_bytes_max = (rest - block_bytes).max(self.memory_bytes() / ROWS_PART_MIN);
    }

    /// Enforces the budgets at the end of a turn.
    pub(super) fn enforce_budgets(&mut self) -> Result<(), StoreError> {
        if self.memtable.bytes() > self.rows_bytes_max {
            self.evict(STEPS_OF_TURN);
        }
        self.memtable.free_dropped();
        self.memtable.free_emptied(STEPS_OF_TURN);
        self.turns_since_disk_check += 1;
        if self.turns_since_disk_check >= TURNS_PER_DISK_CHECK {
            self.check_disk()?;
        }
        Ok(())
    }

    /// Refreshes the free space, deletes unneeded segments and restores the disk reserve.
    pub(super) fn check_disk(&mut self) -> Result<(), StoreError> {
        self.turns_since_disk_check = 0;
        let free = self.free_bytes()?;
        let free = free.saturating_add(self.trim_history(free));
        self.disk_free_bytes = free.saturating_add(reserved_bytes(&mut *self.disk));
        self.log.is_disk_low = self.is_disk_low();
        if self.is_disk_low() {
            self.pins.give_back_space(&mut *self.disk);
        }
        // Entries before the last checkpoint may have been forgotten since.
        self.log.release(&mut *self.disk, self.manifest.log.position)?;
        // On a disk that is already short, compaction needs most of what is left.
        let spare = self.reserve_bytes().min(self.disk_free_bytes / DISK_RESERVE_PART);
        if spare > 0 {
            // Some file systems cannot preallocate; a full disk then stalls writes.
            let _ = reserve_space(&mut *self.disk, spare);
        }
        self.share_memory();
        Ok(())
    }

    /// The size of the disk reserve.
    pub(super) fn reserve_bytes(&self) -> u64 {
        (self.options.free_bytes_min / DISK_RESERVE_PART).min(DISK_RESERVE_BYTES_MAX)
    }

    pub(super) fn is_disk_low(&self) -> bool {
        self.disk_free_bytes < self.options.free_bytes_min
    }

    fn other_bytes(&self) -> usize {
        let tables = self.tables.iter().map(|table| table.memory_bytes());
        let states = self.states.values().map(|state| state.len());
        let checkpointing = self.checkpointing.as_ref().map_or(0, Checkpointing::memory_bytes);
        let compactions = self.compactions.iter().map(Compaction::memory_bytes);
        let writers = compactions.chain(self.loads.values().map(Load::memory_bytes));
        let all = tables.chain(states).chain(writers).sum::<usize>() + checkpointing;
        all + self.log.memory_bytes() + self.range_tombstones.ranges.bytes()
    }
}
