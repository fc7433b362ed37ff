//! The stream: entries in the order of their ids, and consumer groups that hand them out.
//!
//! Each node that appends has a partition of its own, in which ids only rise; readers see the
//! partitions merged. So an entry that arrives late from another datacenter is still at the end of
//! its partition, and a position is one offset for each partition.
//!
//! ```text
//! family        subkey                              payload
//! StreamEntry   node 4 B | id 16 B, big-endian      dot of the entry before | fields and values
//! StreamState   0                                   header
//!               1 | group                           position
//!               2 | size, group | consumer          when it was seen last, and got an entry
//!               3 | size, group | id 16 B | 0 or 1  first delivery, or a later one
//! StreamMark    0                                   trimmed entries that are still stored
//!               1 | node 4 B                        fence
//!               2 | node 4 B                        watermark
//! ```
//!
//! A stream exists while it has entries or state. Marks are bookkeeping and do not count.

mod copying;
mod entries;
mod groups;
mod holders;
mod id;
mod info;
mod pending;
mod references;
mod tracing;
mod trimming;
mod watermark;

use causality::NodeId;
use codec::{Coded, coded_enum, coded_struct};
use smallvec::SmallVec;
use sorted::VecMap;
use thiserror::Error;

use super::{Draft, TypeError};
use crate::{Cell, Family, ReadControl};
pub use copying::StreamCopy;
use entries::Tail;
pub use entries::{Entry, IdRange};
pub use groups::{Consumer, GroupStart, NAME_SIZE_MAX, is_group_position};
pub use holders::{Delivery, DeliveryCell, ReadStream};
pub use id::{NewId, StreamId, Writers};
pub use info::{ConsumerInfo, GroupInfo, StreamInfo};
pub use pending::{Claim, Claimed, Deliveries, EarlierDeliveries, Pending, PendingFilter};
pub use references::References;
pub use tracing::{name_cell, show_version};
use trimming::Trimmed;
pub use trimming::{Keep, Trim, leaves_trimmed};
pub use watermark::{Committed, Watermark};

const HEADER: [u8; 2] = [Family::StreamState as u8, 0];
const GROUPS: [u8; 2] = [Family::StreamState as u8, 1];
const CONSUMERS: [u8; 2] = [Family::StreamState as u8, 2];
const PENDING: [u8; 2] = [Family::StreamState as u8, 3];
const TRIMMED: [u8; 2] = [Family::StreamMark as u8, 0];
const FENCES: [u8; 2] = [Family::StreamMark as u8, 1];
const WATERMARKS: [u8; 2] = [Family::StreamMark as u8, 2];

/// An id in each partition.
type Offsets = VecMap<NodeId, StreamId>;

/// Why a command on a stream was refused, in Redis's words. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[expect(missing_docs, reason = "each is described by its message")]
pub enum StreamError {
    #[error("no such key")]
    NoStream,
    #[error("no such consumer group")]
    NoGroup,
    #[error("Consumer Group name already exists")]
    GroupExists,
    #[error("The ID specified in XADD is equal or smaller than the target stream top item")]
    IdTooSmall,
    #[error("The stream has exhausted the last possible ID, unable to add more items")]
    IdsExhausted,
    #[error("The ID specified in XSETID is smaller than the target stream top item")]
    BelowTop,
    #[error("The ID specified in XSETID is smaller than current max_deleted_entry_id")]
    BelowDeleted,
    #[error("The entries_added specified in XSETID is smaller than the target stream length")]
    FewerThanLength,
    #[error("the answer exceeds the maximum allowed size: ask for fewer entries")]
    AnswerTooLarge,
}
coded_enum!(StreamError {
    0 => NoStream,
    1 => NoGroup,
    2 => GroupExists,
    3 => IdTooSmall,
    4 => IdsExhausted,
    5 => BelowTop,
    6 => BelowDeleted,
    7 => FewerThanLength,
    8 => AnswerTooLarge,
});

/// Metadata about removed entries. Appending does not write it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Header {
    last: StreamId,
    max_deleted: StreamId,
    removed_count: u64,
}
coded_struct!(Header { last, max_deleted, removed_count });

/// The payload of a cell whose concurrent versions are read as one.
trait Merge: Coded {
    fn merge(self, other: Self) -> Self;

    fn of(cell: &Cell<'_>) -> Result<Option<Self>, TypeError> {
        cell.live.iter().try_fold(None, |merged: Option<Self>, version| {
            let next = decode(version.payload)?;
            Ok(Some(match merged {
                Some(merged) => merged.merge(next),
                None => next,
            }))
        })
    }
}

impl Merge for Header {
    fn merge(self, other: Self) -> Self {
        Self {
            last: self.last.max(other.last),
            max_deleted: self.max_deleted.max(other.max_deleted),
            removed_count: self.removed_count.max(other.removed_count),
        }
    }
}

/// A view of one stream for the duration of one command. It does not see the changes that the
/// command has drafted.
///
/// Every method fails on a read error or malformed cells; other errors are documented.
#[derive(Debug)]
pub struct Stream<'r, R> {
    cells: &'r mut R,
    exists: bool,
    /// Its `last` is the highest id among the stored header, the entries, trim offsets and fences.
    header: Header,
    tails: SmallVec<Tail, 3>,
    trimmed: Trimmed,
    has_new_consumer: bool,
}

impl<'r, R: ReadStream> Stream<'r, R> {
    /// Opens the stream of a key; where there is none it reads as empty.
    pub fn open(cells: &'r mut R) -> Result<Self, TypeError> {
        let families = cells.families();
        let (header, tails, trimmed) = Default::default();
        let mut stream =
            Self { cells, exists: false, header, tails, trimmed, has_new_consumer: false };
        if families.may_have(Family::StreamEntry) {
            stream.read_tails()?;
        }
        stream.exists = !stream.tails.is_empty();
        if families.may_have(Family::StreamState) {
            stream.header = stream.get(&HEADER)?.unwrap_or_default();
            stream.exists = stream.exists || stream.cells.count(Family::StreamState)? > 0;
        }
        let tails = stream.tails.iter().map(|tail| tail.place.id);
        stream.header.last = tails.fold(stream.header.last, StreamId::max);
        if stream.exists && families.may_have(Family::StreamMark) {
            stream.trimmed = stream.get(&TRIMMED)?.unwrap_or_default();
            let trimmed = stream.trimmed.through.values().copied();
            let last = trimmed.fold(stream.header.last, StreamId::max);
            stream.header.last = last.max(stream.highest_fence()?);
        }
        Ok(stream)
    }

    /// Sets the last id and, if given, the count of all entries ever added and the highest deleted
    /// id. Refuses values that contradict the entries.
    pub fn set_last_id(
        &mut self,
        last: StreamId,
        added_count: Option<u64>,
        max_deleted: Option<StreamId>,
        draft: &mut Draft,
    ) -> Result<(), TypeError> {
        self.expect_stream()?;
        if last < self.header.max_deleted {
            return Err(StreamError::BelowDeleted.into());
        }
        // Trimmed entries keep their ids until their rows are reclaimed.
        let is_below_trimmed = self.trimmed.through.values().any(|id| last < *id);
        if is_below_trimmed || self.last_entry()?.is_some_and(|top| last < top.id) {
            return Err(StreamError::BelowTop.into());
        }
        if let Some(added_count) = added_count {
            let removed_count = added_count.checked_sub(self.length()?);
            self.header.removed_count = removed_count.ok_or(StreamError::FewerThanLength)?;
        }
        if last < self.header.last {
            draft.delete_all(self.cells, &FENCES)?;
            draft.delete_all(self.cells, &WATERMARKS)?;
        }
        self.header.last = last;
        self.header.max_deleted = max_deleted.unwrap_or(self.header.max_deleted);
        self.write_header(0, draft)
    }

    /// Counts the entries.
    pub fn length(&mut self) -> Result<u64, TypeError> {
        Ok(self.cells.count(Family::StreamEntry)?.saturating_sub(self.trimmed.count))
    }

    /// Returns whether the stream exists, even if it is empty.
    #[must_use]
    pub const fn exists(&self) -> bool {
        self.exists
    }

    /// Returns the id that a new entry has to exceed.
    #[must_use]
    pub const fn last_id(&self) -> StreamId {
        self.header.last
    }

    fn expect_stream(&self) -> Result<(), StreamError> {
        if self.exists { Ok(()) } else { Err(StreamError::NoStream) }
    }

    /// Removes marks that were written while the stream was being deleted elsewhere.
    fn remove_orphaned_marks(&mut self, draft: &mut Draft) -> Result<(), TypeError> {
        if !self.exists && self.cells.families().may_have(Family::StreamMark) {
            draft.delete_all(self.cells, &[Family::StreamMark as u8])?;
        }
        Ok(())
    }

    /// Writes the header, counting `removed_count` more removed entries.
    fn write_header(&mut self, removed_count: u64, draft: &mut Draft) -> Result<(), TypeError> {
        let removed_count = self.header.removed_count.saturating_add(removed_count);
        self.put(HEADER.to_vec(), &Header { removed_count, ..self.header }, draft)
    }

    fn get<T: Merge>(&mut self, column: &[u8]) -> Result<Option<T>, TypeError> {
        self.cells.read(column, T::of)?
    }

    /// Returns all cells whose columns begin with `prefix`, each with the remainder of its column.
    fn get_all<T: Merge>(&mut self, prefix: &[u8]) -> Result<Vec<(Vec<u8>, T)>, TypeError> {
        let mut all = Vec::new();
        self.cells.scan_prefix(prefix, |name, cell| {
            all.extend(T::of(cell)?.map(|value| (name.to_vec(), value)));
            Ok(ReadControl::Continue)
        })?;
        Ok(all)
    }

    fn put(
        &mut self,
        column: Vec<u8>,
        value: &impl Coded,
        draft: &mut Draft,
    ) -> Result<(), TypeError> {
        draft.overwrite(self.cells, column, value.to_bytes(), None).map(|_| ())
    }

    /// Empties a cell; returns whether it held anything.
    fn remove(&mut self, column: &[u8], draft: &mut Draft) -> Result<bool, TypeError> {
        draft.delete(self.cells, column.to_vec())
    }
}

const MALFORMED: TypeError = TypeError::Malformed(Family::StreamState);

fn decode<T: Coded>(payload: &[u8]) -> Result<T, TypeError> {
    T::from_bytes(payload).map_err(|_| MALFORMED)
}

/// Merges `others` into `offsets`, keeping the higher offset for each partition.
fn raise(offsets: &mut Offsets, others: Offsets) {
    for (node, id) in others {
        offsets.entry(node).and_modify(|held| *held = id.max(*held)).or_insert(id);
    }
}
