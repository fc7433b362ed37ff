//! Asynchronous log flushes: the owner runs the flush elsewhere and is notified when it ends.
//!
//! One flush runs at a time and covers everything written before it starts, so a slow disk batches
//! more turns per flush. A segment is synced inline when it is rolled; a background flush of it
//! that finishes later changes nothing.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use super::{Log, Position};
use crate::disk::{Disk, SyncTask};
use crate::options::{FlushPolicy, Millis};
use crate::store::StoreError;

/// How far a segment is written, for the thread that flushes it.
#[derive(Clone, Debug)]
pub(super) struct WrittenOffset(Arc<AtomicU32>);

impl WrittenOffset {
    pub(super) fn new(offset: u32) -> Self {
        Self(Arc::new(AtomicU32::new(offset)))
    }

    /// Records that the bytes before an offset were handed to the operating system.
    pub(super) fn set(&self, offset: u32) {
        self.0.store(offset, Ordering::Release);
    }

    fn get(&self) -> u32 {
        self.0.load(Ordering::Acquire)
    }
}

/// A flush that has to be run, on any thread.
pub struct PendingFlush {
    task: SyncTask,
    segment: u32,
    written_offset: WrittenOffset,
}

/// The result of a flush, to be passed back to the store.
#[derive(Debug)]
pub struct FlushResult {
    outcome: io::Result<()>,
    through: Position,
}

impl PendingFlush {
    /// Runs the flush, blocking until it is done.
    #[must_use]
    pub fn run(self) -> FlushResult {
        // Read before the flush begins: what is written while it runs may not be in it.
        let through = Position::new(self.segment, self.written_offset.get());
        FlushResult { outcome: (self.task)(), through }
    }
}

impl fmt::Debug for PendingFlush {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingFlush").field("segment", &self.segment).finish_non_exhaustive()
    }
}

impl Log {
    /// Writes the buffer without flushing it.
    pub(crate) fn write_turn(&mut self, disk: &mut dyn Disk) -> Result<(), StoreError> {
        self.mark();
        self.write(disk)?;
        self.roll_if_long(disk)?;
        self.remove_obsolete(disk)
    }

    /// Returns the flush that the policy asks for, unless one is under way.
    pub(crate) fn begin_flush(
        &mut self,
        disk: &mut dyn Disk,
        now: Millis,
    ) -> Result<Option<PendingFlush>, StoreError> {
        self.check_usable()?;
        if self.is_flushing || self.synced >= self.written || !self.is_flush_due(now) {
            return Ok(None);
        }
        let task = disk.sync_task(&self.segments[&self.active].name).map_err(|source| {
            self.is_failed = true;
            StoreError::Disk { doing: "flushing the log", source }
        })?;
        self.synced_at = now;
        self.is_flush_wanted = false;
        self.is_flushing = true;
        Ok(Some(PendingFlush {
            task,
            segment: self.active,
            written_offset: self.written_offset.clone(),
        }))
    }

    /// Records a finished flush.
    pub(crate) fn end_flush(
        &mut self,
        disk: &mut dyn Disk,
        ended: FlushResult,
    ) -> Result<(), StoreError> {
        self.check_usable()?;
        self.is_flushing = false;
        if let Err(source) = ended.outcome {
            self.is_failed = true;
            return Err(StoreError::Disk { doing: "flushing the log", source });
        }
        self.synced = self.synced.max(ended.through);
        self.remove_obsolete(disk)
    }

    pub(crate) fn require_flush(&mut self) {
        self.required = self.promised_end();
    }

    pub(crate) fn is_flush_required(&self) -> bool {
        self.synced < self.required
    }

    pub(super) fn is_flush_due(&self, now: Millis) -> bool {
        match self.policy {
            _ if self.is_flush_wanted || self.is_flush_required() => true,
            FlushPolicy::Always => true,
            FlushPolicy::Interval(every) => now.0.abs_diff(self.synced_at.0) >= every.0,
            FlushPolicy::Os => false,
        }
    }
}
