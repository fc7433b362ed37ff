//! The store's log for archivers, and the disk space that its history may take.

use std::ops::Range;

use super::DurableStore;
use crate::history::{LogHistory, LogMark, Logged};
use crate::log::Position;
use crate::store::{Pin, ScanControl, StoreError};

impl DurableStore {
    /// Sets the cluster time, in milliseconds, that the log's next marks record.
    pub const fn set_time(&mut self, time: u64) {
        self.times.now = time;
        self.log.set_time(time);
    }

    /// Keeps up to so many bytes of the log that recovery and peers no longer need.
    pub const fn keep_history(&mut self, bytes_max: u64) {
        self.log.keep_history(bytes_max);
    }

    /// Leaves the history half of the space above twice the watermark, so that it is gone before
    /// anything is refused. Returns the freed bytes.
    pub(super) fn trim_history(&mut self, free_bytes: u64) -> u64 {
        let all = free_bytes.saturating_add(self.log.history_bytes());
        let room = all.saturating_sub(self.options.free_bytes_min.saturating_mul(2)) / 2;
        self.log.trim_history(&mut *self.disk, room)
    }
}

impl LogHistory for DurableStore {
    fn mark(&mut self) -> u64 {
        self.log.mark();
        self.log.last_mark().position
    }

    fn mark_of(&self, pin: Pin) -> Option<LogMark> {
        self.pins.mark_of(pin)
    }

    fn read(
        &mut self,
        span: Range<u64>,
        size: usize,
        visit: &mut dyn FnMut(Logged<'_>) -> ScanControl,
    ) -> Result<Option<Range<u64>>, StoreError> {
        if self.flushed().number() < span.end {
            return Ok(None);
        }
        let span = Position(span.start)..Position(span.end);
        let read = self.log.read_span(&mut *self.disk, span, size, visit)?;
        Ok(Some(read.start.0..read.end.0))
    }
}
