//! Appending entries, deleting them, and reading the partitions merged by id.

use causality::{Dot, Dots, HybridTime, NodeId};
use codec::{Coded, coded_struct};
use smallvec::SmallVec;

use super::{MALFORMED, NewId, ReadStream, Stream, StreamError, StreamId, Trim, Writers, decode};
use crate::types::zset::Toward;
use crate::types::{Draft, TypeError};
use crate::{Cell, Family, ReadControl};

/// The memory limit for the entries of one reply, and the overhead per field.
const ANSWER_SIZE_MAX: usize = 128 << 20;
const FIELD_SIZE: usize = 48;

/// One entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its id.
    pub id: StreamId,
    /// Alternating fields and values; none for a pending entry that was deleted.
    pub fields: Vec<Vec<u8>>,
}
coded_struct!(Entry { id, fields });

/// An inclusive range of ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdRange {
    /// The lowest id.
    pub first: StreamId,
    /// The highest id.
    pub last: StreamId,
}
coded_struct!(IdRange { first, last });

/// Where an entry is stored. Clients that choose ids may give two entries the same one in two
/// datacenters; both are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EntryAddress {
    pub(super) id: StreamId,
    pub(super) node: NodeId,
}

/// The last stored entry of a partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tail {
    pub(super) place: EntryAddress,
    dot: Dot,
}

/// An entry with its metadata.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) entry: Entry,
    pub(super) node: NodeId,
    pub(super) dot: Dot,
    pub(super) time: HybridTime,
    /// The last entry of its partition when it was added.
    pub(super) previous: Option<Dot>,
}

/// Where to begin in each partition.
pub(super) type Starts = SmallVec<EntryAddress, 3>;

type Visit<'v> = dyn FnMut(EntryAddress, &Cell<'_>) -> Result<ReadControl, TypeError> + 'v;

impl Entry {
    /// Returns about how much memory it takes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.fields.iter().map(|field| FIELD_SIZE + field.len()).sum()
    }
}

impl IdRange {
    /// Every id.
    pub const ALL: Self = Self::from(StreamId::ZERO);

    /// Every id from `first` on.
    #[must_use]
    pub const fn from(first: StreamId) -> Self {
        Self { first, last: StreamId::MAX }
    }
}

impl EntryAddress {
    pub(super) fn of(column: &[u8]) -> Option<Self> {
        let (node, id) = column.strip_prefix(&[Family::StreamEntry as u8])?.split_first_chunk()?;
        let id = StreamId::from_bits(u128::from_be_bytes(id.try_into().ok()?));
        Some(Self { id, node: NodeId(u32::from_be_bytes(*node)) })
    }

    pub(super) fn column(self) -> [u8; 21] {
        let mut column = [Family::StreamEntry as u8; 21];
        column[1..5].copy_from_slice(&self.node.0.to_be_bytes());
        column[5..].copy_from_slice(&self.id.bits().to_be_bytes());
        column
    }
}

/// Drafts the cell of a new entry.
pub(super) fn insert(
    place: EntryAddress,
    previous: Option<Dot>,
    fields: &[Vec<u8>],
    draft: &mut Draft,
) {
    let size: usize = fields.iter().map(|field| field.len() + 2).sum();
    let mut payload = Vec::with_capacity(24 + size);
    previous.put(&mut payload);
    (fields.len() as u64).put(&mut payload);
    fields.iter().for_each(|field| field.put(&mut payload));
    draft.insert(place.column().to_vec(), Dots::new(), payload, None);
}

/// Adds an entry's size to the size of a reply; fails if the reply gets too large.
pub(super) fn grow(size: &mut usize, entry: &Entry) -> Result<(), StreamError> {
    *size += entry.size();
    if *size > ANSWER_SIZE_MAX { Err(StreamError::AnswerTooLarge) } else { Ok(()) }
}

impl<R: ReadStream> Stream<'_, R> {
    /// Appends an entry and trims; returns its id and how many entries were trimmed. Refuses an id
    /// that is not above the last one.
    pub fn add(
        &mut self,
        id: NewId,
        writers: Writers,
        fields: &[Vec<u8>],
        trim: Option<Trim>,
        draft: &mut Draft,
    ) -> Result<(StreamId, u64), TypeError> {
        let node = draft.actor().node();
        let id = id.choose(self.header.last, self.cells.now(), node, writers)?;
        self.remove_orphaned_marks(draft)?;
        self.header.last = id;
        let trimmed_count = trim.map_or(Ok(0), |trim| self.trim(trim, Some(id), draft))?;
        if trimmed_count == 0 || trimmed_count <= self.length()? {
            let tail = self.tails.iter().find(|tail| tail.place.node == node);
            insert(EntryAddress { id, node }, tail.map(|tail| tail.dot), fields, draft);
        }
        Ok((id, trimmed_count))
    }

    /// Deletes entries by distinct ids; returns how many existed.
    pub fn delete(&mut self, ids: &[StreamId], draft: &mut Draft) -> Result<u64, TypeError> {
        let mut count = 0;
        for id in ids {
            let removed_count = self.remove_entry(*id, draft)?;
            if removed_count > 0 {
                self.header.max_deleted = self.header.max_deleted.max(*id);
                count += removed_count;
            }
        }
        if count > 0 {
            self.write_header(count, draft)?;
        }
        Ok(count)
    }

    /// Removes an id from every partition; returns how many had it.
    pub(super) fn remove_entry(
        &mut self,
        id: StreamId,
        draft: &mut Draft,
    ) -> Result<u64, TypeError> {
        let mut count = 0;
        for place in self.starts(|_| Some(id)) {
            count += u64::from(place.id == id && self.remove(&place.column(), draft)?);
        }
        Ok(count)
    }

    /// Returns the first or the last entries of a range.
    pub fn range(
        &mut self,
        range: IdRange,
        toward: Toward,
        limit: u64,
    ) -> Result<Vec<Entry>, TypeError> {
        let starts = match toward {
            Toward::Up => self.starts(|_| Some(range.first)),
            Toward::Down => self.ends(range.last),
        };
        let stored = self.collect(starts, range, toward, limit)?;
        Ok(stored.into_iter().map(|stored| stored.entry).collect())
    }

    /// Returns the entry with the highest id.
    pub fn last_entry(&mut self) -> Result<Option<Entry>, TypeError> {
        Ok(self.range(IdRange::ALL, Toward::Down, 1)?.into_iter().next())
    }

    pub(super) fn first_entry(&mut self) -> Result<Option<Entry>, TypeError> {
        Ok(self.range(IdRange::ALL, Toward::Up, 1)?.into_iter().next())
    }

    /// Returns the entries with an id: nearly always one or none.
    pub(super) fn find(&mut self, id: StreamId) -> Result<Vec<Entry>, TypeError> {
        self.range(IdRange { first: id, last: id }, Toward::Up, 1)
    }

    /// Reads entries up to a limit. Entries with the same id stay together, beyond the limit if
    /// need be: a reader that resumes after that id would miss one.
    pub(super) fn collect(
        &mut self,
        starts: Starts,
        range: IdRange,
        toward: Toward,
        limit: u64,
    ) -> Result<Vec<Stored>, TypeError> {
        let (mut all, mut size) = (Vec::<Stored>::new(), 0);
        self.visit(starts, toward, &mut |EntryAddress { id, node }, cell| {
            let is_twin = all.last().is_some_and(|last| last.entry.id == id);
            if all.len() as u64 >= limit && !is_twin || id < range.first || id > range.last {
                return Ok(ReadControl::Stop);
            }
            let version = cell.winner().ok_or(MALFORMED)?;
            let (previous, fields) = decode(version.payload)?;
            let entry = Entry { id, fields };
            grow(&mut size, &entry)?;
            all.push(Stored { entry, node, dot: version.dot, time: version.time, previous });
            Ok(ReadControl::Continue)
        })?;
        Ok(all)
    }

    /// The start of a forward scan in each partition that has entries at or after `first(node)`.
    pub(super) fn starts(&self, first: impl Fn(NodeId) -> Option<StreamId>) -> Starts {
        let start = |Tail { place, .. }: &Tail| {
            let id = first(place.node)?.max(self.trimmed.through_in(place.node).next()?);
            (id <= place.id).then_some(EntryAddress { id, ..*place })
        };
        self.tails.iter().filter_map(start).collect()
    }

    /// The start of a reverse scan in each partition.
    pub(super) fn ends(&self, last: StreamId) -> Starts {
        self.tails
            .iter()
            .map(|tail| EntryAddress { id: last.min(tail.place.id), ..tail.place })
            .collect()
    }

    /// Visits entries in id order, merging the partitions. A partition is scanned until another has
    /// the next id, so a range costs one seek for each change of partition.
    pub(super) fn visit(
        &mut self,
        mut heads: Starts,
        toward: Toward,
        visit: &mut Visit<'_>,
    ) -> Result<(), TypeError> {
        let order = |one: &EntryAddress, other: &EntryAddress| match toward {
            Toward::Up => one.cmp(other),
            Toward::Down => other.cmp(one),
        };
        let mut control = ReadControl::Continue;
        while control == ReadControl::Continue {
            heads.sort_unstable_by(|one, other| order(other, one));
            let Some(head) = heads.pop() else { break };
            let trimmed = self.trimmed.through_in(head.node);
            let tails = &self.tails;
            let step = |column: &[u8], cell: &Cell<'_>| {
                let is_shown = |place: &EntryAddress| place.node == head.node && place.id > trimmed;
                let Some(place) = EntryAddress::of(column).filter(is_shown) else {
                    return Ok(ReadControl::Stop);
                };
                if heads.last().is_some_and(|next| order(next, &place).is_lt()) {
                    heads.push(place);
                    return Ok(ReadControl::Stop);
                }
                control = visit(place, cell)?;
                let is_last = toward == Toward::Up && tails.iter().any(|tail| tail.place == place);
                Ok(if is_last { ReadControl::Stop } else { control })
            };
            match toward {
                Toward::Up => self.cells.scan(&[], &head.column(), step)?,
                Toward::Down => self.cells.scan_back(&head.column(), step)?,
            }
        }
        Ok(())
    }

    /// Finds the partitions, with one seek each.
    pub(super) fn read_tails(&mut self) -> Result<(), TypeError> {
        let mut from = Some(NodeId(u32::MAX));
        while let Some(node) = from
            && let Some(tail) = self.last_up_to(EntryAddress { id: StreamId::MAX, node })?
        {
            from = tail.place.node.0.checked_sub(1).map(NodeId);
            self.tails.push(tail);
        }
        Ok(())
    }

    /// The last stored entry at or before `place`, in that partition or one that sorts before it.
    pub(super) fn last_up_to(&mut self, place: EntryAddress) -> Result<Option<Tail>, TypeError> {
        let mut found = None;
        self.cells.scan_back(&place.column(), |column, cell| {
            let dot = cell.winner().map(|version| version.dot);
            found = EntryAddress::of(column).zip(dot).map(|(place, dot)| Tail { place, dot });
            Ok(ReadControl::Stop)
        })?;
        Ok(found)
    }
}
