//! Marks: the boundaries in the log at which every transaction is whole.
//!
//! ```text
//! turn M | turn | turn M | turn M transaction... | ...transaction M transaction... | crash
//!                                                                 ^ recovery cuts here
//! ```
//!
//! Invariants: what is written outside a transaction ends with a mark; nothing is promised, no
//! checkpoint begins and no segment is removed on the strength of what follows the last one. So
//! recovery may cut the log there.

use std::collections::BTreeSet;
use std::io;

use super::Log;
use super::record::{Body, Position};
use super::segment::file_name;
use crate::disk::Disk;

/// Where the log stands between its marks.
#[derive(Debug, Default)]
pub(super) struct Marks {
    /// The end of the last mark.
    pub(super) last: Position,
    /// The cluster time for the next one, in milliseconds.
    pub(super) time: u64,
    pub(super) is_in_transaction: bool,
}

impl Log {
    /// Ends what came before with a mark, and writes no other until the transaction ends.
    pub(crate) fn begin_transaction(&mut self) {
        self.mark();
        self.marks.is_in_transaction = true;
    }

    pub(crate) const fn end_transaction(&mut self) {
        self.marks.is_in_transaction = false;
    }

    pub(crate) const fn is_in_transaction(&self) -> bool {
        self.marks.is_in_transaction
    }

    pub(crate) const fn set_time(&mut self, time: u64) {
        self.marks.time = time;
    }

    /// Returns a position from which on all that was appended survives a crash, apart from an open
    /// transaction. A mark that is still to come lies beyond the end.
    pub(crate) fn promised_end(&self) -> Position {
        let is_marked = self.marks.is_in_transaction || self.marks.last == self.end();
        Position(self.end().0 + u64::from(!is_marked))
    }

    /// Appends a mark if anything follows the last one, unless a transaction is open.
    pub(crate) fn mark(&mut self) {
        if !self.marks.is_in_transaction && self.marks.last < self.end() {
            self.stamp();
            self.push(0, Body::Mark { time: self.marks.time });
            self.marks.last = self.end();
            for (_, mark) in &mut self.obsolete {
                mark.get_or_insert(self.marks.last);
            }
        }
    }
}

/// Removes what follows a mark, last segment first: a crash meanwhile leaves a shorter tail.
pub(super) fn cut_after(
    disk: &mut dyn Disk,
    segments: &mut BTreeSet<u32>,
    mark: Position,
) -> io::Result<()> {
    for later in segments.split_off(&(mark.segment() + 1)).into_iter().rev() {
        disk.remove(&file_name(later))?;
        disk.sync_names()?;
    }
    let name = file_name(mark.segment());
    disk.cut(&name, u64::from(mark.offset()))?;
    disk.sync(&name)
}
