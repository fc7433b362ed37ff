//! Reads that go on in the background, so that a later lookup finds its blocks in the caches.
//!
//! They are values, as flushes are: the owner runs each on any thread, and hands the result back.
//! Nothing depends on them. A lookup reads for itself whatever it still misses, and reports errors.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;

use super::DurableStore;
use super::lookup::tables_of_group;
use crate::disk::ReadTask;
use crate::memtable::Hashed;
use crate::store::{ReadId, Row};
use crate::table::{Attempt, Direction, Extent, INLINE_BYTES_MAX, Piece, Table};

/// The most reads that run at once, and their bytes. Others wait their turn.
const RUNNING_COUNT_MAX: usize = 32;
const RUNNING_BYTES_MAX: usize = 32 << 20;

/// Adjacent pieces are read together, up to this many bytes once they are expanded.
const JOINED_BYTES_MAX: usize = 128 << 10;

/// A read to run on any thread; see [`DurableStore::begin_read`].
pub struct PendingRead {
    id: ReadId,
    task: Option<ReadTask>,
}

/// What a [`PendingRead`] has read; nothing if it failed.
#[derive(Debug)]
pub struct ReadResult {
    id: ReadId,
    bytes: Option<Vec<u8>>,
}

/// The reads that wait or run.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// By the table's number and the offset.
    ids: BTreeMap<(u64, u64), ReadId>,
    runs: BTreeMap<ReadId, Run>,
    waiting: VecDeque<ReadId>,
    running_bytes: usize,
    last_id: u64,
    buffer: Vec<u8>,
}

/// Adjacent pieces of a table.
#[derive(Debug)]
struct Run {
    table: u64,
    offset: u64,
    len: usize,
    plain_len: usize,
    pieces: Vec<Piece>,
}

impl PendingRead {
    /// Reads; it waits for the disk.
    #[must_use]
    pub fn run(self) -> ReadResult {
        ReadResult { id: self.id, bytes: self.task.and_then(|task| task().ok()) }
    }
}

impl fmt::Debug for PendingRead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PendingRead({})", self.id.0)
    }
}

impl Reads {
    /// Queues the read of a piece, unless it is under way.
    fn ask(&mut self, table: u64, piece: Piece) -> ReadId {
        let (offset, len) = (piece.place.offset, piece.place.len as usize);
        let plain_len = piece.place.plain_len as usize;
        *self.ids.entry((table, offset)).or_insert_with(|| {
            let goes_on = |run: &Run| {
                (run.table, run.offset + run.len as u64) == (table, offset)
                    && run.plain_len + plain_len <= JOINED_BYTES_MAX
            };
            if !self.waiting.back().is_some_and(|last| goes_on(&self.runs[last])) {
                self.last_id += 1;
                self.waiting.push_back(ReadId(self.last_id));
            }
            let begun = || Run { table, offset, len: 0, plain_len: 0, pieces: Vec::new() };
            let run = self.runs.entry(ReadId(self.last_id)).or_insert_with(begun);
            run.len += len;
            run.plain_len += plain_len;
            run.pieces.push(piece);
            ReadId(self.last_id)
        })
    }
}

impl DurableStore {
    /// Returns the next read that [`Store::read_ahead`](crate::Store::read_ahead) has asked for, to
    /// be run on any thread and handed to [`DurableStore::end_read`].
    pub fn begin_read(&mut self) -> Option<PendingRead> {
        let reads = &mut self.reads;
        let running_count = reads.runs.len() - reads.waiting.len();
        if running_count >= RUNNING_COUNT_MAX || reads.running_bytes >= RUNNING_BYTES_MAX {
            return None;
        }
        let id = reads.waiting.pop_front()?;
        let run = &reads.runs[&id];
        reads.running_bytes += run.len;
        let table = self.tables.iter().find(|table| table.info.number == run.table);
        let task = table.map(|table| self.disk.read_task(table.name(), run.offset, run.len));
        Some(PendingRead { id, task: task.and_then(Result::ok) })
    }

    /// Caches what was read. Returns the read, for those that wait for it.
    ///
    /// # Panics
    /// If it is another store's.
    pub fn end_read(&mut self, ReadResult { id, bytes }: ReadResult) -> ReadId {
        let run = self.reads.runs.remove(&id).expect("a read ends once");
        self.reads.running_bytes -= run.len;
        let table = self.tables.iter().find(|table| table.info.number == run.table);
        let mut rest = bytes.as_deref().unwrap_or_default();
        for piece in run.pieces {
            self.reads.ids.remove(&(run.table, piece.place.offset));
            if let Some((table, stored)) = table.zip(rest.split_off(..piece.place.len as usize)) {
                table.keep_piece(&mut self.caches, piece, stored);
            }
        }
        id
    }

    /// Runs the waiting reads on this thread, once the device has been told of them all.
    pub(super) fn run_reads(&mut self) {
        for run in self.reads.runs.values() {
            if let Some(table) = self.tables.iter().find(|table| table.info.number == run.table) {
                self.disk.will_read(table.name(), run.offset, run.len);
            }
        }
        while let Some(read) = self.begin_read() {
            self.end_read(read.run());
        }
    }

    /// Asks for what an attempt has missed, and for what its scan would have read next.
    pub(super) fn read_missed(
        &mut self,
        Attempt { size, missed, scan }: Attempt,
    ) -> Option<ReadId> {
        let is_new = |(table, piece): &(u64, Piece)| {
            !self.reads.ids.contains_key(&(*table, piece.place.offset))
        };
        // Otherwise it has come back before all that was read ahead for it.
        let scan = scan.filter(|_| missed.iter().any(is_new));
        let size = size.min(self.caches.share_bytes());
        let ahead = scan.and_then(|(at, direction, extent)| match extent {
            Extent::Group => self.begin_group_reads(at.row(), direction, size),
            _ => self.begin_scan_reads(at.row(), size / 2),
        });
        missed.into_iter().map(|(table, piece)| self.reads.ask(table, piece)).max().max(ahead)
    }

    /// Asks for the next blocks of a group, in equal parts from its tables; returns the last read.
    fn begin_group_reads(&mut self, from: Row<'_>, way: Direction, size: usize) -> Option<ReadId> {
        let hash = self.hashed(from).hash;
        let Self { tables, range_tombstones, caches, reads, .. } = self;
        let tables = tables_of_group(tables, range_tombstones, from);
        let tables: Vec<_> =
            tables.filter(|table| table.may_have_group_unread(caches, from, hash)).collect();
        let mut last = None;
        for table in &tables {
            let share = (size / tables.len()) as u64;
            for piece in table.missing_pieces(caches, from, (way, Extent::Group), share) {
                last = last.max(Some(reads.ask(table.info.number, piece)));
            }
        }
        last
    }

    /// Asks for the next blocks of each table, in proportion to its size; returns the last read.
    pub(super) fn begin_scan_reads(&mut self, from: Row<'_>, size: usize) -> Option<ReadId> {
        let Self { tables, caches, reads, .. } = self;
        let of_shard = || tables.iter().filter(|table| table.has_shard(from.shard));
        let all_bytes: u64 = of_shard().map(|table| table.bytes()).sum();
        let mut last = None;
        for table in of_shard() {
            // With a margin, since rows are not spread evenly.
            let share = 2 * size as u64 / (all_bytes / table.bytes().max(1)).max(1);
            for piece in table.missing_pieces(caches, from, (Direction::Up, Extent::Shard), share) {
                last = last.max(Some(reads.ask(table.info.number, piece)));
            }
        }
        last
    }

    /// Asks for what each table would have to read next for a row; returns the last such read.
    pub(super) fn begin_reads(&mut self, at: Hashed<'_>) -> Option<ReadId> {
        if self.memtable.knows_row(at.row) {
            return None;
        }
        let Self { tables, range_tombstones, caches, reads, disk, .. } = self;
        let mut read_ahead = |table: &Arc<Table>| {
            // The head of a partition, and then a block.
            for _ in 0..2 {
                let piece = table.missing_piece(caches, at.row, at.hash)?;
                let (offset, len) = (piece.place.offset, piece.place.len as usize);
                reads.buffer.resize(len.min(INLINE_BYTES_MAX), 0);
                // What the operating system has cached is quicker read than handed to a thread.
                if len > INLINE_BYTES_MAX
                    || reads.ids.contains_key(&(table.info.number, offset))
                    || !disk.read_if_cached(table.name(), offset, &mut reads.buffer)
                {
                    return Some(reads.ask(table.info.number, piece));
                }
                table.keep_piece(caches, piece, &reads.buffer);
            }
            None
        };
        tables_of_group(tables, range_tombstones, at.row).filter_map(&mut read_ahead).max()
    }
}
