//! Consumer groups: their positions, their consumers, and the delivery of new entries.
//!
//! A position has an offset in each partition, so an entry that arrives late with a low id is still
//! delivered. Groups therefore never wait for another datacenter. Datacenters that have not
//! received each other's deliveries may both deliver an entry; none is skipped.

use causality::{Clock, Counters, Dot, Millis, NodeId};
use codec::{Coded, DecodeError, Reader, coded_struct, put_slice};

use super::entries::Stored;
use super::{
    CONSUMERS, Entry, GROUPS, IdRange, Merge, Offsets, PENDING, ReadStream, Stream, StreamError,
    StreamId, raise,
};
use crate::types::zset::Toward;
use crate::types::{Draft, TypeError};

/// A consumer's times are updated at most this often, so that polling writes little.
const SEEN_PRECISION_MS: u64 = 50;

/// The longest name of a group or a consumer, in bytes. Every pending entry holds both.
pub const NAME_SIZE_MAX: usize = 1024;

/// A consumer of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumer {
    /// The group.
    pub group: Vec<u8>,
    /// The consumer's name within the group.
    pub name: Vec<u8>,
}
coded_struct!(Consumer { group, name });

/// The position requested for a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupStart {
    /// Start after this id; `None` starts after the current local entries.
    pub after: Option<StreamId>,
    /// How many entries count as read, if that is known.
    pub read_count: Option<u64>,
}
coded_struct!(GroupStart { after, read_count });

/// What a group has delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Position {
    /// Incremented when the position is set explicitly, which wins over concurrent deliveries.
    epoch: u64,
    /// The offset of the partitions that have none of their own.
    start: StreamId,
    offsets: Offsets,
    /// The highest delivered id, as reported to clients.
    pub(super) last: StreamId,
    pub(super) read_count: Option<u64>,
}
coded_struct!(Position { epoch, start, offsets, last, read_count });

impl Position {
    /// The position after all entries up to an id.
    pub(super) const fn after(last: StreamId, read_count: Option<u64>) -> Self {
        Self { epoch: 0, start: last, offsets: Offsets::new(), last, read_count }
    }

    pub(super) fn offset(&self, node: NodeId) -> StreamId {
        self.offsets.get(&node).copied().unwrap_or_default().max(self.start)
    }

    /// Skips all entries up to an id; returns whether the position moved.
    pub(super) fn skip_to(&mut self, id: StreamId) -> bool {
        let is_ahead = id > self.last;
        if is_ahead {
            (self.start, self.last) = (id, id);
        }
        is_ahead
    }
}

impl Merge for Position {
    fn merge(mut self, other: Self) -> Self {
        if self.epoch != other.epoch {
            return if other.epoch > self.epoch { other } else { self };
        }
        raise(&mut self.offsets, other.offsets);
        Self {
            start: self.start.min(other.start),
            last: self.last.max(other.last),
            read_count: self.read_count.max(other.read_count),
            ..self
        }
    }
}

/// When a consumer has tried to read or claim last, and when it got an entry last.
#[derive(Clone, Copy, Debug)]
pub(super) struct Activity {
    pub(super) seen: Millis,
    pub(super) active: Option<Millis>,
}

/// It is the whole payload of its cell, which ends early if the consumer never got an entry.
impl Coded for Activity {
    fn put(&self, out: &mut Vec<u8>) {
        self.seen.put(out);
        self.active.iter().for_each(|active| active.put(out));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let seen = Millis::read(reader)?;
        Ok(Self { seen, active: (!reader.is_empty()).then(|| Millis::read(reader)).transpose()? })
    }
}

impl Merge for Activity {
    fn merge(self, other: Self) -> Self {
        Self { seen: self.seen.max(other.seen), active: self.active.max(other.active) }
    }
}

/// Whether a cell holds the position of a group.
#[must_use]
#[inline]
pub fn is_group_position(column: &[u8]) -> bool {
    column.starts_with(&GROUPS)
}

pub(super) fn group_column(group: &[u8]) -> Vec<u8> {
    [&GROUPS, group].concat()
}

/// The column prefix of a group's consumers or pending entries.
pub(super) fn below(kind: [u8; 2], group: &[u8]) -> Vec<u8> {
    let mut prefix = kind.to_vec();
    put_slice(&mut prefix, group);
    prefix
}

impl Consumer {
    fn column(&self) -> Vec<u8> {
        [below(CONSUMERS, &self.group).as_slice(), &self.name].concat()
    }
}

impl<R: ReadStream> Stream<'_, R> {
    /// Creates a group, and the stream if there is none. Refuses a name that is taken.
    pub fn create_group(
        &mut self,
        group: &[u8],
        start: GroupStart,
        draft: &mut Draft,
    ) -> Result<(), TypeError> {
        if self.get::<Position>(&group_column(group))?.is_some() {
            return Err(StreamError::GroupExists.into());
        }
        self.remove_orphaned_marks(draft)?;
        // Another datacenter may have used a group of this name while it was destroyed.
        self.empty_group(group, draft)?;
        self.put(group_column(group), &self.position_at(start, 0), draft)
    }

    /// Sets the position of a group.
    pub fn move_group(
        &mut self,
        group: &[u8],
        start: GroupStart,
        draft: &mut Draft,
    ) -> Result<(), TypeError> {
        let epoch = self.position(group)?.epoch.saturating_add(1);
        self.put(group_column(group), &self.position_at(start, epoch), draft)
    }

    /// Removes a group; returns whether it existed.
    pub fn destroy_group(&mut self, group: &[u8], draft: &mut Draft) -> Result<bool, TypeError> {
        self.expect_stream()?;
        let was_there = self.remove(&group_column(group), draft)?;
        if was_there {
            self.empty_group(group, draft)?;
            // Writing the header keeps the stream in existence if the group was its only cell.
            self.write_header(0, draft)?;
        }
        Ok(was_there)
    }

    /// Adds a consumer; returns whether it is new.
    pub fn create_consumer(&mut self, by: &Consumer, draft: &mut Draft) -> Result<bool, TypeError> {
        self.expect_group(&by.group)?;
        let is_new = self.get::<Activity>(&by.column())?.is_none();
        if is_new {
            self.note_seen(by, false, draft)?;
        }
        Ok(is_new)
    }

    /// Removes a consumer with its pending entries; returns how many those were.
    pub fn remove_consumer(&mut self, by: &Consumer, draft: &mut Draft) -> Result<u64, TypeError> {
        self.expect_group(&by.group)?;
        self.remove(&by.column(), draft)?;
        let pending = self.pending_of(by, StreamId::ZERO, u64::MAX)?;
        let ids: Vec<StreamId> = pending.iter().map(|pending| pending.id).collect();
        self.acknowledge(&by.group, &ids, draft)
    }

    /// Delivers new entries and advances the group. [`Stream::add_pending`] makes them pending.
    /// What the same read has `claimed` counts against the limit.
    pub fn deliver(
        &mut self,
        by: &Consumer,
        limit: u64,
        claimed: &[Entry],
        draft: &mut Draft,
    ) -> Result<Vec<Entry>, TypeError> {
        let mut position = self.position(&by.group)?;
        let room = limit.saturating_sub(claimed.len() as u64);
        let next = if room == 0 { Vec::new() } else { self.undelivered(&position, room)? };
        self.note_seen(by, !next.is_empty() || !claimed.is_empty(), draft)?;
        if next.is_empty() {
            return Ok(Vec::new());
        }
        let extent = self.extent_with_first()?;
        for Stored { entry, node, .. } in &next {
            position.read_count = extent.count_read(&position, entry.id);
            position.offsets.insert(*node, entry.id);
            position.last = position.last.max(entry.id);
        }
        self.put(group_column(&by.group), &position, draft)?;
        Ok(next.into_iter().map(|stored| stored.entry).collect())
    }

    /// Fails unless the group exists.
    pub fn expect_group(&mut self, group: &[u8]) -> Result<(), TypeError> {
        self.position(group).map(|_| ())
    }

    pub(super) fn position(&mut self, group: &[u8]) -> Result<Position, TypeError> {
        self.expect_stream()?;
        Ok(self.get(&group_column(group))?.ok_or(StreamError::NoGroup)?)
    }

    /// Notes that a consumer has tried to read or claim; `is_active` if it got an entry.
    pub(super) fn note_seen(
        &mut self,
        by: &Consumer,
        is_active: bool,
        draft: &mut Draft,
    ) -> Result<(), TypeError> {
        let (column, now) = (by.column(), self.cells.now());
        let before = self.get::<Activity>(&column)?;
        let noted = before.and_then(|it| if is_active { it.active } else { Some(it.seen) });
        if noted.is_some_and(|noted| now.0.abs_diff(noted.0) < SEEN_PRECISION_MS) {
            return Ok(());
        }
        self.has_new_consumer |= before.is_none();
        let active = if is_active { Some(now) } else { before.and_then(|it| it.active) };
        self.put(column, &Activity { seen: now, active }, draft)
    }

    /// Returns whether an operation on this stream has created a consumer since it was opened.
    #[must_use]
    pub const fn has_new_consumer(&self) -> bool {
        self.has_new_consumer
    }

    /// The next entries after a position. A partition is read only up to its first gap, or its
    /// offset would skip the entries that have not arrived yet.
    fn undelivered(&mut self, position: &Position, limit: u64) -> Result<Vec<Stored>, TypeError> {
        let mut starts = self.starts(|node| position.offset(node).next());
        loop {
            let mut next = self.collect(starts.clone(), IdRange::ALL, Toward::Up, limit)?;
            let has_gap = |one: &Stored| one.previous.is_some_and(|dot| !self.has_through(dot));
            match next.iter().position(has_gap) {
                Some(0) => starts.retain(|start| start.node != next[0].node),
                gap => {
                    next.truncate(gap.unwrap_or(next.len()));
                    return Ok(next);
                }
            }
        }
    }

    fn has_through(&self, dot: Dot) -> bool {
        let mut clock = Clock::new();
        clock.insert_all(dot.actor, &Counters::up_to(dot.counter));
        self.cells.has_all(&clock)
    }

    fn position_at(&self, GroupStart { after, read_count }: GroupStart, epoch: u64) -> Position {
        let tails = self.tails.iter().filter(|_| after.is_none());
        let offsets = tails.map(|tail| (tail.place.node, tail.place.id)).collect();
        let (start, last) = (after.unwrap_or_default(), after.unwrap_or(self.header.last));
        Position { epoch, start, offsets, last, read_count }
    }

    fn empty_group(&mut self, group: &[u8], draft: &mut Draft) -> Result<(), TypeError> {
        draft.delete_all(self.cells, &below(CONSUMERS, group))?;
        draft.delete_all(self.cells, &below(PENDING, group))
    }
}
