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
//!
//! A transaction needs a mark before it only if a part of it is written while it is open. Most end
//! sooner, and are then one with the rest of their turn.

use std::collections::BTreeSet;
use std::io;

use super::Log;
use super::history::UNORDERED;
use super::record::{self, Body, MARK_BYTES, Position, Record};
use super::segment::file_name;
use crate::disk::Disk;
use crate::options::Options;
use crate::store::{EntryId, LogOrder};

/// One mark is remembered for so many bytes of log, or for a sixteenth of a segment.
const SPACING_MAX: u32 = 64 << 10;

/// Where the log stands between its marks.
#[derive(Debug, Default)]
pub(super) struct Marks {
    /// The end of the last mark.
    pub(super) last: Position,
    /// The cluster time for the next one, in milliseconds.
    pub(super) time: u64,
    /// Whether the next one says [`UNORDERED`], and whether the last one did.
    pub(super) is_unordered: bool,
    pub(super) was_unordered: bool,
    pub(super) is_in_transaction: bool,
    start: Option<TransactionStart>,
    pub(super) index: MarkIndex,
}

/// What precedes the open transaction, if the log did not end with a mark when that began.
#[derive(Clone, Copy, Debug)]
enum TransactionStart {
    /// A record in the buffer that is as long as a mark, and what that would hold.
    Reserved {
        at: Position,
        time: u64,
    },
    Marked,
}

impl Marks {
    pub(super) fn recovered(last: Position, index: MarkIndex, is_unordered: bool) -> Self {
        Self { last, is_unordered, was_unordered: is_unordered, index, ..Self::default() }
    }

    /// What the next mark holds.
    pub(super) const fn next(&self) -> u64 {
        if self.is_unordered { self.time | UNORDERED } else { self.time }
    }
}

/// The positions of some marks, in order. A peer's repair can pause at these.
#[derive(Debug, Default)]
pub(super) struct MarkIndex {
    spacing: u64,
    positions: Vec<Position>,
    /// The last mark that says [`UNORDERED`], whether or not it is among those.
    last_unordered: Option<Position>,
}

impl MarkIndex {
    pub(super) fn new(options: &Options) -> Self {
        let spacing = (options.segment_bytes / 16).min(SPACING_MAX).into();
        Self { spacing, positions: Vec::new(), last_unordered: None }
    }

    pub(super) fn note(&mut self, mark: Position, time: u64) {
        if time & UNORDERED != 0 {
            self.last_unordered = Some(mark);
        }
        if self.positions.last().is_none_or(|last| last.0 + self.spacing <= mark.0) {
            self.positions.push(mark);
        }
    }

    pub(super) fn forget(&mut self, segment: u32) {
        self.positions.retain(|mark| mark.segment() != segment);
    }
}

impl LogOrder for Log {
    fn position(&self, shard: u16, id: EntryId) -> Option<u64> {
        Some(self.shards.get(shard)?.index.find(id)?.0)
    }

    fn is_ascending(&self, shard: u16, actor: u64) -> bool {
        self.shards.get(shard).is_some_and(|held| held.index.is_ascending(actor))
    }

    fn mark_after(&self, position: u64) -> Option<u64> {
        let marks = &self.marks.index.positions;
        Some(marks.get(marks.partition_point(|mark| mark.0 <= position))?.0)
    }

    fn last_unordered_mark(&self) -> Option<u64> {
        self.marks.index.last_unordered.map(|mark| mark.0)
    }
}

impl Log {
    /// Keeps a place for a mark after what came before, and writes no other until the transaction
    /// ends.
    pub(crate) fn begin_transaction(&mut self) {
        if self.is_mark_due() {
            self.log_commits();
            self.stamp();
            let reserved = TransactionStart::Reserved { at: self.end(), time: self.marks.next() };
            self.marks.start = Some(reserved);
            // It repeats what is known, so nothing is lost if it gives way.
            self.push(0, Body::Synced { through: self.stamped });
        }
        self.marks.is_in_transaction = true;
    }

    /// Returns whether a mark has been put before the transaction.
    pub(crate) fn end_transaction(&mut self) -> bool {
        self.marks.is_in_transaction = false;
        let start = self.marks.start.take();
        // A script may try many writes that change nothing, each as a transaction's first.
        if let Some(TransactionStart::Reserved { at, .. }) = start
            && at.0 + MARK_BYTES == self.end().0
        {
            self.buffer.truncate((at.offset() - self.written.offset()) as usize);
        }
        matches!(start, Some(TransactionStart::Marked))
    }

    /// Puts the mark before an open transaction, because the buffer is about to be written.
    pub(super) fn mark_transaction(&mut self) {
        let Some(TransactionStart::Reserved { at, time }) = self.marks.start else { return };
        self.marks.start = Some(TransactionStart::Marked);
        let mut mark = Vec::new();
        record::encode(&mut mark, at, &Record { shard: 0, sequence: 0, body: Body::Mark { time } });
        let reserved = &mut self.buffer[(at.offset() - self.written.offset()) as usize..];
        assert_eq!(record::decode(reserved, at).map(|(_, size)| size), Some(mark.len()));
        reserved[..mark.len()].copy_from_slice(&mark);
        self.note_mark(Position(at.0 + mark.len() as u64), time);
    }

    fn is_mark_due(&self) -> bool {
        let Marks { last, is_unordered, was_unordered, is_in_transaction, .. } = self.marks;
        !is_in_transaction && (last < self.end() || is_unordered != was_unordered)
    }

    fn note_mark(&mut self, end: Position, time: u64) {
        self.marks.last = end;
        self.marks.was_unordered = time & UNORDERED != 0;
        self.marks.index.note(end, time);
    }

    pub(crate) const fn is_in_transaction(&self) -> bool {
        self.marks.is_in_transaction
    }

    pub(crate) const fn set_time(&mut self, time: u64) {
        self.marks.time = time;
    }

    pub(crate) const fn set_unordered(&mut self, is_unordered: bool) {
        self.marks.is_unordered = is_unordered;
    }

    pub(crate) const fn is_unordered(&self) -> bool {
        self.marks.is_unordered
    }

    /// Returns a position from which on all that was appended survives a crash, apart from an open
    /// transaction. A mark that is still to come lies beyond the end.
    pub(crate) fn promised_end(&self) -> Position {
        let is_marked = self.marks.is_in_transaction || self.marks.last == self.end();
        Position(self.end().0 + u64::from(!is_marked))
    }

    /// Appends a mark if there is news since the last one, unless a transaction is open.
    pub(crate) fn mark(&mut self) {
        if self.is_mark_due() {
            self.log_commits();
            self.stamp();
            self.push(0, Body::Mark { time: self.marks.next() });
            self.note_mark(self.end(), self.marks.next());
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
