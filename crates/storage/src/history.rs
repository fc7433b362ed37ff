//! The log as an archiver reads it: in the order written, also where no peer needs it any more.

use std::ops::Range;

use crate::store::{EntryId, Pin, ScanControl, StoreError};

/// A place in the log at which every transaction is whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogMark {
    /// The position after it. Positions keep their meaning across restarts.
    pub position: u64,
    /// The cluster time, in milliseconds.
    pub time: u64,
    /// What the owner had said with [`crate::Store::set_unordered`].
    pub is_unordered: bool,
}

/// A record of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Logged<'a> {
    /// An entry, even if it has been forgotten or discarded since.
    Entry {
        /// Its shard.
        shard: u16,
        /// Its id.
        id: EntryId,
        /// The record as it was appended.
        record: &'a [u8],
    },
    /// A mark.
    Mark(LogMark),
}

/// A log that can be read in order.
pub trait LogHistory {
    /// Ends the log with a mark, unless a transaction is open, and returns the last one's position.
    fn mark(&mut self) -> u64;

    /// Returns the mark at which a pinned checkpoint began.
    fn mark_of(&self, pin: Pin) -> Option<LogMark>;

    /// Visits about `size` bytes of the first segment that has any of a span. Returns the positions
    /// read, up to the record at which `visit` has stopped; `None` if the span is not flushed yet.
    /// Segments that are gone are skipped, so the high half of a position is of interest: it is
    /// the segment's number.
    ///
    /// # Errors
    /// `Damaged` also if no record begins where the span does.
    fn read(
        &mut self,
        span: Range<u64>,
        size: usize,
        visit: &mut dyn FnMut(Logged<'_>) -> ScanControl,
    ) -> Result<Option<Range<u64>>, StoreError>;
}
