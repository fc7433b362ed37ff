//! The operation log: numbered segment files that only grow.
//!
//! Records are buffered and written once per turn. A new segment begins at every opening and when
//! one is long enough; all segments but the last are durable as a whole. A segment is removed when
//! a checkpoint covers it and none of its entries is still needed.
//!
//! After a failed write or flush the file's state is unknown: the log refuses all further calls,
//! and the store must be reopened. The exception is a full disk, if the partly written bytes can be
//! truncated; the turn then stays in the buffer.

mod checkpoint;
mod decisions;
mod flushing;
mod group_commit;
mod history;
mod index;
mod marks;
mod preallocation;
mod record;
mod recover;
mod replay;
mod segment;

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use codec::put_varint;
use sorted::VecMap;

use crate::by_shard::ByShard;
use crate::disk::{Disk, read_exact_at};
use crate::options::{FlushPolicy, Millis};
use crate::proposals::{Proposal, Undecided};
use crate::store::{EntryId, StoreError};
use index::ShardIndex;
use marks::Marks;
use record::{Body, HEADER_BYTES, Record};

pub(crate) use checkpoint::{Checkpoint, Forgotten, ShardMarks, Void};
use flushing::WrittenOffset;
pub use flushing::{FlushResult, PendingFlush};
pub use group_commit::GroupCommit;
use preallocation::Preallocation;
pub(crate) use record::Position;
pub(crate) use replay::Replay;

/// Once the buffer has this many bytes, it is written without waiting for the end of the turn.
const BUFFER_BYTES_MAX: usize = 1 << 20;

/// The most bytes synced inline when a segment is rolled.
const SYNCED_AT_ONCE: u32 = 256 << 10;

/// On a low disk a segment ends at this part of its size: the active one cannot be freed.
const LOW_DISK_PART: u32 = 16;

/// The log of one worker.
#[derive(Debug)]
pub(crate) struct Log {
    policy: FlushPolicy,
    segment_bytes: u32,
    pub(crate) is_disk_low: bool,
    run: u64,
    segments: BTreeMap<u32, Segment>,
    active: u32,
    shards: ByShard<ShardLog>,
    /// Unwritten records; their positions start at `written`.
    buffer: Vec<u8>,
    written: Position,
    synced: Position,
    /// The position in the last `Synced` record.
    stamped: Position,
    synced_at: Millis,
    /// The segment is full and will be rolled after the next flush.
    is_flush_wanted: bool,
    /// Up to here the log must be durable, whatever the policy.
    required: Position,
    /// A background flush is running.
    is_flushing: bool,
    /// How far the active segment is written, for that flush.
    written_offset: WrittenOffset,
    /// The active segment's file may be longer than what was written.
    preallocation: Preallocation,
    /// Segments to delete once the log is durable through the mark after their `DropSegment`.
    obsolete: Vec<(u32, Option<Position>)>,
    marks: Marks,
    history: history::History,
    /// The body of the next `Commits` record.
    unlogged_commits: Vec<u8>,
    /// In the order of their records.
    voids: Vec<Void>,
    /// The ends of the holes that recovery has reported. A replay passes over these only.
    known_holes: Vec<Position>,
    notes: VecMap<u16, Vec<u8>>,
    /// The disk had no room for a part of a transaction, which stays in the buffer.
    is_full: bool,
    is_failed: bool,
}

#[derive(Debug)]
struct Segment {
    name: String,
    /// The length of the valid data; for the active segment, of the written data.
    end: u32,
    /// The number of entries that a peer may still request.
    entries: u64,
}

#[derive(Debug, Default)]
struct ShardLog {
    index: ShardIndex,
    sequence: u32,
    marks: ShardMarks,
    undecided: Undecided,
}

impl ShardLog {
    fn void(&mut self, void: &Void, segments: &mut BTreeMap<u32, Segment>) {
        self.undecided.void(void.range);
        self.index.remove(void.range, |at| {
            segments.entry(at.segment()).and_modify(|segment| segment.entries -= 1);
        });
    }
}

/// The file of a position's segment, and its offset there.
pub(crate) fn locate(position: u64) -> (String, u64) {
    let position = Position(position);
    (segment::file_name(position.segment()), position.offset().into())
}

impl Log {
    /// Appends an entry to the buffer.
    pub(crate) fn append(
        &mut self,
        disk: &mut dyn Disk,
        shard: u16,
        id: EntryId,
        record: &[u8],
    ) -> Result<(), StoreError> {
        self.make_room(disk)?;
        self.push_entry(shard, id, record, None);
        Ok(())
    }

    #[inline]
    fn push_entry(&mut self, shard: u16, id: EntryId, record: &[u8], kind: Option<Proposal>) {
        let at = self.end();
        let held = self.shards.get_or_default(shard);
        assert!(held.index.insert(id, at), "entry {id:?} of shard {shard} appended twice");
        if let Some(kind) = kind {
            held.undecided.push(id, kind);
        }
        self.push(shard, Body::Entry { id, record, is_proposal: kind.is_some() });
        let active = self.segments.get_mut(&self.active).expect("the active segment is listed");
        active.entries += 1;
    }

    /// Reads an entry back.
    pub(crate) fn entry(
        &self,
        disk: &mut dyn Disk,
        shard: u16,
        id: EntryId,
        into: &mut Vec<u8>,
    ) -> Result<bool, StoreError> {
        into.clear();
        let Some(at) = self.shards.get(shard).and_then(|held| held.index.find(id)) else {
            return Ok(false);
        };
        let damaged = || StoreError::Damaged { shard, what: format!("log entry {id:?}") };
        let mut read = Vec::new();
        let bytes = match at.0.checked_sub(self.written.0) {
            Some(offset) if at.segment() == self.active => {
                let offset = usize::try_from(offset).expect("the buffer is in memory");
                &self.buffer[offset..]
            }
            _ => {
                read = self.read_record(disk, at)?.ok_or_else(damaged)?;
                &read[..]
            }
        };
        let (found, _) = record::decode(bytes, at).ok_or_else(damaged)?;
        match found.body {
            Body::Entry { id: held, record, .. } if held == id && found.shard == shard => {
                into.extend_from_slice(record);
                drop(read);
                Ok(true)
            }
            _ => Err(damaged()),
        }
    }

    /// Forgets the entries of an actor up to and including a counter.
    pub(crate) fn forget(
        &mut self,
        disk: &mut dyn Disk,
        shard: u16,
        actor: u64,
        through: u64,
    ) -> Result<(), StoreError> {
        if self.shards.get(shard).is_none() {
            return Ok(());
        }
        self.make_room(disk)?;
        let before = self.end();
        let held = self.shards.get_or_default(shard);
        let mut count = 0_u64;
        let segments = &mut self.segments;
        held.index.forget(actor, through, before, |at| {
            count += 1;
            segments.entry(at.segment()).and_modify(|segment| segment.entries -= 1);
        });
        if count > 0 {
            held.marks.forget(Forgotten { actor, through, before });
            self.push(shard, Body::Forget { actor, through });
        }
        Ok(())
    }

    /// Discards everything logged for a shard so far.
    pub(crate) fn drop_shard(&mut self, disk: &mut dyn Disk, shard: u16) -> Result<(), StoreError> {
        self.make_room(disk)?;
        let before = self.end();
        let held = self.shards.get_or_default(shard);
        held.index.for_each(|_, at| {
            self.segments.entry(at.segment()).and_modify(|segment| segment.entries -= 1);
        });
        held.index = ShardIndex::default();
        held.undecided = Undecided::default();
        held.marks = ShardMarks { dropped: before, ..ShardMarks::default() };
        self.push(shard, Body::DropShard);
        Ok(())
    }

    /// Ends a turn: writes the buffer and flushes according to the policy.
    pub(crate) fn commit(&mut self, disk: &mut dyn Disk, now: Millis) -> Result<(), StoreError> {
        self.write_turn(disk)?;
        if self.is_flush_due(now) {
            self.synced_at = now;
            self.is_flush_wanted = false;
            self.sync(disk)?;
        }
        Ok(())
    }

    /// Writes and flushes everything appended so far.
    pub(crate) fn flush(&mut self, disk: &mut dyn Disk) -> Result<(), StoreError> {
        self.log_commits();
        self.mark();
        self.write(disk)?;
        self.sync(disk)
    }

    /// Flushes the log and trims the preallocated zeros.
    pub(crate) fn close(&mut self, disk: &mut dyn Disk) -> Result<(), StoreError> {
        self.flush(disk)?;
        self.trim_zeros(disk)
    }

    fn trim_zeros(&mut self, disk: &mut dyn Disk) -> Result<(), StoreError> {
        let (name, end) = (&self.segments[&self.active].name, self.written.offset());
        if self.preallocation.is_beyond(end) {
            let trimmed = self.preallocation.trim(disk, name, end).and_then(|()| disk.sync(name));
            self.is_failed |= trimmed.is_err();
            trimmed.map_err(|source| StoreError::Disk { doing: "ending a log segment", source })?;
        }
        Ok(())
    }

    /// Schedules the deletion of segments before a checkpoint that have no live entries. Each is
    /// deleted once its `DropSegment` record is durable, so recovery does not report it as lost.
    pub(crate) fn release(
        &mut self,
        disk: &mut dyn Disk,
        checkpoint: Position,
    ) -> Result<(), StoreError> {
        let unneeded = self.segments.iter().filter(|(number, segment)| {
            **number < checkpoint.segment() && **number != self.active && segment.entries == 0
        });
        let going: BTreeSet<u32> = self.obsolete.iter().map(|(number, _)| *number).collect();
        let unneeded: Vec<u32> =
            unneeded.map(|(number, _)| *number).filter(|number| !going.contains(number)).collect();
        for segment in unneeded {
            self.make_room(disk)?;
            self.push(0, Body::DropSegment { segment });
            self.obsolete.push((segment, None));
        }
        Ok(())
    }

    /// Returns the position of the next record.
    pub(crate) fn end(&self) -> Position {
        let len = u32::try_from(self.buffer.len()).expect("a turn is written in parts");
        Position::new(self.active, self.written.offset() + len)
    }

    /// Returns the position up to which the log has been handed to the operating system.
    pub(crate) fn written(&self) -> Position {
        self.written
    }

    /// Returns the position up to which the log is durable.
    pub(crate) fn synced(&self) -> Position {
        self.synced
    }

    /// Returns the number of the active segment.
    pub(crate) fn segment(&self) -> u32 {
        self.active
    }

    /// Returns the log metadata for a checkpoint at the current end.
    pub(crate) fn checkpoint(&mut self) -> Checkpoint {
        let oldest = self.segments.keys().next().copied().unwrap_or(self.active);
        let oldest_kept = self.history.oldest().unwrap_or(oldest).min(oldest);
        self.voids.retain(|void| void.before.segment() >= oldest_kept);
        let marks = self.shards.iter().map(|(shard, held)| (shard, held.marks.since(oldest)));
        // Held proposals are about to be carried over. If the record that voids their old places
        // were damaged, they would pass for committed entries that the rows have.
        let held = self.proposals(Proposal::Held);
        let carried = held.map(|(shard, range)| Void { shard, range, before: self.end() });
        Checkpoint {
            position: self.end(),
            segments: self.segments.keys().copied().collect(),
            shards: marks.filter(|(_, marks)| *marks != ShardMarks::default()).collect(),
            voids: self.voids.iter().copied().chain(carried).collect(),
            notes: self.notes.clone(),
        }
    }

    /// Whether a shard was dropped at a position or after it.
    pub(crate) fn is_dropped_since(&self, shard: u16, position: Position) -> bool {
        let dropped = self.shards.get(shard).map(|held| held.marks.dropped).unwrap_or_default();
        dropped >= position && dropped > Position(0)
    }

    /// Prepares to read the entries of some shards again, from a position to the end.
    pub(crate) fn replay_since(&self, position: Position, shards: &[u16]) -> Replay {
        let from = |shard: u16, held: &ShardLog| {
            if shards.contains(&shard) { held.marks.dropped } else { Position(u64::MAX) }
        };
        let skipped = self.shards.iter().map(|(shard, held)| (shard, from(shard, held))).collect();
        let ends = self.segments.iter().map(|(number, held)| (*number, held.end)).collect();
        Replay::new(position, ends, skipped, &self.voids, &self.known_holes, Vec::new())
            .followed_by(&self.buffer)
    }

    /// Counts the bytes of all segments.
    pub(crate) fn bytes(&self) -> u64 {
        let written = self.segments.values().map(|segment| u64::from(segment.end));
        written.sum::<u64>() + self.buffer.len() as u64
    }

    /// Counts the bytes from a position to the end.
    pub(crate) fn bytes_since(&self, position: Position) -> u64 {
        let later = self.segments.range(position.segment()..).map(|(_, held)| u64::from(held.end));
        let skipped = if self.segments.contains_key(&position.segment()) {
            u64::from(position.offset())
        } else {
            0
        };
        (later.sum::<u64>() + self.buffer.len() as u64).saturating_sub(skipped)
    }

    /// Estimates the memory held.
    pub(crate) fn memory_bytes(&self) -> usize {
        let shards = self.shards.iter().map(|(_, held)| held.index.bytes() + 128);
        shards.sum::<usize>() + self.buffer.capacity()
    }

    fn push(&mut self, shard: u16, body: Body<'_>) {
        let at = self.end();
        let mut record = Record { shard, sequence: 0, body };
        if record.is_counted() {
            let held = self.shards.get_or_default(shard);
            record.sequence = held.sequence;
            held.sequence = held.sequence.wrapping_add(1);
        }
        record::encode(&mut self.buffer, at, &record);
    }

    fn make_room(&mut self, disk: &mut dyn Disk) -> Result<(), StoreError> {
        self.check_usable()?;
        let is_in_transaction = self.is_in_transaction();
        if self.buffer.len() < BUFFER_BYTES_MAX || self.is_full && is_in_transaction {
            return Ok(());
        }
        match self.write(disk) {
            // A transaction that has begun is not stopped halfway.
            Err(StoreError::Full { .. }) if is_in_transaction => {
                self.is_full = true;
                Ok(())
            }
            written => written.and_then(|()| self.roll_if_long(disk)),
        }
    }

    /// Records how far the log is durable, if that has changed.
    fn stamp(&mut self) {
        if self.synced > self.stamped {
            self.push(0, Body::Synced { through: self.synced });
            self.stamped = self.synced;
        }
    }

    fn check_usable(&self) -> Result<(), StoreError> {
        if self.is_failed {
            let source = io::Error::other("the log failed before; open the store again");
            return Err(StoreError::Disk { doing: "using the log", source });
        }
        Ok(())
    }

    fn write(&mut self, disk: &mut dyn Disk) -> Result<(), StoreError> {
        self.check_usable()?;
        if self.buffer.is_empty() {
            return Ok(());
        }
        self.mark_transaction();
        if self.marks.last < self.end() {
            self.stamp();
        }
        let active = self.segments.get_mut(&self.active).expect("the active segment is listed");
        let written = self.preallocation.write(disk, &active.name, active.end, &mut self.buffer);
        if let Err(source) = written {
            let is_full = source.kind() == io::ErrorKind::StorageFull;
            let is_undone =
                is_full && self.preallocation.trim(disk, &active.name, active.end).is_ok();
            if is_undone {
                return Err(StoreError::Full { what: "disk" });
            }
            self.is_failed = true;
            return Err(StoreError::Disk { doing: "writing the log", source });
        }
        self.written = self.end();
        self.written_offset.set(self.written.offset());
        self.buffer.clear();
        self.is_full = false;
        self.segments.entry(self.active).and_modify(|held| held.end = self.written.offset());
        Ok(())
    }

    fn sync(&mut self, disk: &mut dyn Disk) -> Result<(), StoreError> {
        self.check_usable()?;
        if self.synced < self.written {
            let name = &self.segments[&self.active].name;
            if let Err(source) = disk.sync(name) {
                self.is_failed = true;
                return Err(StoreError::Disk { doing: "flushing the log", source });
            }
            self.synced = self.written;
        }
        self.remove_obsolete(disk)
    }

    fn roll_if_long(&mut self, disk: &mut dyn Disk) -> Result<(), StoreError> {
        let part = if self.is_disk_low { LOW_DISK_PART } else { 1 };
        if self.written.offset() < self.segment_bytes / part {
            return Ok(());
        }
        let synced = if self.synced.segment() == self.active { self.synced.offset() } else { 0 };
        let is_much = self.written.offset() - synced > SYNCED_AT_ONCE;
        if is_much && self.written.offset() < self.segment_bytes.saturating_mul(3) / 2 {
            // The next background flush makes most of it durable first.
            self.is_flush_wanted = true;
            return Ok(());
        }
        assert!(self.buffer.is_empty(), "a segment ends between turns");
        self.sync(disk)?;
        self.trim_zeros(disk)?;
        self.start_segment(disk, self.active + 1, self.written)
    }

    /// Creates a segment durably and makes it the active one.
    fn start_segment(
        &mut self,
        disk: &mut dyn Disk,
        number: u32,
        previous_end: Position,
    ) -> Result<(), StoreError> {
        let mut sequences = Vec::new();
        for (shard, held) in self.shards.iter().filter(|(_, held)| held.sequence > 0) {
            put_varint(&mut sequences, u64::from(shard));
            put_varint(&mut sequences, u64::from(held.sequence));
        }
        let body = Body::Start { run: self.run, previous_end, sequences: &sequences };
        let mut bytes = Vec::new();
        let record = Record { shard: 0, sequence: 0, body };
        record::encode(&mut bytes, Position::new(number, 0), &record);
        // The segments before a checkpoint may go, so its own needs a mark.
        let is_at_mark = self.marks.last == previous_end;
        if is_at_mark {
            let at = Position(Position::new(number, 0).0 + bytes.len() as u64);
            let body = Body::Mark { time: self.marks.next() };
            record::encode(&mut bytes, at, &Record { body, ..record });
        }
        let name = segment::file_name(number);
        let written = disk
            .append(&name, &bytes)
            .and_then(|()| disk.sync(&name))
            .and_then(|()| disk.sync_names());
        if let Err(source) = written {
            let is_full = source.kind() == io::ErrorKind::StorageFull;
            // The active segment keeps growing until there is room for another. If a power loss
            // brought this one back, recovery would take the active one to have ended here.
            if is_full
                && self.segments.contains_key(&self.active)
                && disk.remove(&name).and_then(|()| disk.sync_names()).is_ok()
            {
                return Ok(());
            }
            self.is_failed = true;
            return Err(StoreError::Disk { doing: "starting a log segment", source });
        }
        let end = u32::try_from(bytes.len()).expect("a start record is short");
        self.segments.insert(number, Segment { name, end, entries: 0 });
        self.active = number;
        self.written_offset = WrittenOffset::new(end);
        self.preallocation = Preallocation::new(self.policy, self.segment_bytes, end);
        self.written = Position::new(number, end);
        self.synced = self.written;
        if is_at_mark {
            (self.marks.last, self.marks.was_unordered) = (self.written, self.marks.is_unordered);
        }
        Ok(())
    }

    fn read_record(
        &self,
        disk: &mut dyn Disk,
        at: Position,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        let failed = |source| StoreError::Disk { doing: "reading the log", source };
        let Some(segment) = self.segments.get(&at.segment()) else { return Ok(None) };
        let mut bytes = vec![0; 512.max(HEADER_BYTES)];
        let offset = u64::from(at.offset());
        let count = disk.read_at(&segment.name, offset, &mut bytes).map_err(failed)?;
        let header = bytes[..count].first_chunk();
        let Some(len) = header.and_then(record::claimed_len) else { return Ok(None) };
        if len > count {
            if offset + len as u64 > u64::from(segment.end) {
                return Ok(None);
            }
            bytes = read_exact_at(disk, &segment.name, offset, len).map_err(failed)?;
        }
        bytes.truncate(len);
        Ok(Some(bytes))
    }
}
