//! Stream operations, their outcomes, and the wire encoding of both.

use causality::{Clock, NodeId};
pub use cells::types::stream::{
    Claim, Claimed, Consumer, ConsumerInfo, Deliveries, EarlierDeliveries, Entry, GroupInfo,
    GroupStart, IdRange, Keep, NAME_SIZE_MAX, NewId, Pending, PendingFilter, References,
    StreamCopy, StreamError, StreamId, StreamInfo, Trim, Watermark,
};
use codec::{coded_enum, coded_struct};

/// An operation on a stream. Each variant names the [`StreamOutcome`] or plain outcome it returns.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are described with their variants")]
pub enum StreamOperation {
    /// Appends an entry and trims. Returns `Added`, or `Nothing` if no stream exists or is created.
    Add { id: NewId, fields: Vec<Vec<u8>>, trim: Option<Trim>, creates: bool },
    /// Trims the stream. Returns the number of removed entries as `Integer`.
    Trim(Trim),
    /// Deletes entries. Returns the number that existed as `Integer`.
    Delete(Vec<StreamId>),
    /// Deletes entries, or those that `group` acknowledges now. Returns `Integers`: for each id 1,
    /// -1 if it is absent, or 2 if a group still needs it.
    DeleteWith { ids: Vec<StreamId>, references: References, group: Option<Vec<u8>> },
    /// Sets the last id and, if given, the added count and highest deleted id. Returns `Done`.
    SetLastId { last: StreamId, added_count: Option<u64>, max_deleted: Option<StreamId> },
    /// Returns the number of entries as `Integer`.
    Length,
    /// Returns the local `Entries` in a range, ignoring the watermark; `Nothing` without a stream.
    Range { range: IdRange, is_reversed: bool, limit: u64 },
    /// Returns the next entries for a reader as `Read`.
    Read { from: ReadFrom, limit: u64, reads: StreamReads },
    /// The primary of `beside`'s datacenter waits for `clock` and writes a fence. Returns `Fenced`.
    Fence { beside: NodeId, clock: Clock },
    /// Waits for a watermark's operations, stores it, and reads up to it. Returns `Read`.
    ReadTo { after: StreamId, limit: u64, watermark: Watermark },
    /// Creates a group, and a missing stream if `creates` is set. Returns `Done`.
    CreateGroup { group: Vec<u8>, start: GroupStart, creates: bool },
    /// Sets the position of a group. Returns `Done`.
    MoveGroup { group: Vec<u8>, start: GroupStart },
    /// Removes a group. Returns `Integer` 1 if it existed, else 0.
    DestroyGroup(Vec<u8>),
    /// Returns `Done` if the group exists, and fails otherwise.
    ExpectGroup(Vec<u8>),
    /// Adds a consumer. Returns `Integer` 1 if it is new, else 0.
    CreateConsumer(Consumer),
    /// Removes a consumer. Returns the number of its pending entries as `Integer`.
    RemoveConsumer(Consumer),
    /// Delivers entries that the group has not delivered yet, after those that have been pending
    /// for `idle_ms`. Returns `Entries`, or with that option `Delivered`.
    Deliver { by: Consumer, limit: u64, needs_acknowledgement: bool, idle_ms: Option<u64> },
    /// Redelivers a consumer's pending entries. Returns `Entries`.
    DeliverAgain { by: Consumer, after: StreamId, limit: u64 },
    /// Acknowledges entries. Returns the number that were pending as `Integer`.
    Acknowledge { group: Vec<u8>, ids: Vec<StreamId> },
    /// Takes pending entries from their consumers. Returns their number as `Integer`.
    Release { group: Vec<u8>, ids: Vec<StreamId>, deliveries: Deliveries, is_forced: bool },
    /// Returns a group's pending entries as `Pending`.
    Pending { group: Vec<u8>, filter: PendingFilter },
    /// Claims entries by id. Returns `Claimed`.
    Claim { claim: Claim, ids: Vec<StreamId> },
    /// Claims idle pending entries, starting at `first`. Returns `Claimed`.
    ClaimIdle { claim: Claim, first: StreamId, limit: u64 },
    /// Returns the stream's statistics as `Info`.
    Info,
    /// Describes one group or all, with up to `limit` pending entries per list. Returns `Groups`.
    Groups { only: Option<Vec<u8>>, limit: u64 },
    /// Returns the whole stream as `Copy`.
    Copy,
    /// Replaces the key, of any type, with a stream. Returns `Done`.
    Replace(StreamCopy),
}
coded_enum!(StreamOperation {
    0 => Add { id, fields, trim, creates },
    1 => Trim(trim),
    2 => Delete(ids),
    3 => SetLastId { last, added_count, max_deleted },
    4 => Length,
    5 => Range { range, is_reversed, limit },
    6 => Read { from, limit, reads },
    7 => Fence { beside, clock },
    8 => ReadTo { after, limit, watermark },
    9 => CreateGroup { group, start, creates },
    10 => MoveGroup { group, start },
    11 => DestroyGroup(group),
    12 => ExpectGroup(group),
    13 => CreateConsumer(by),
    14 => RemoveConsumer(by),
    15 => Deliver { by, limit, needs_acknowledgement, idle_ms },
    16 => DeliverAgain { by, after, limit },
    17 => Acknowledge { group, ids },
    18 => Pending { group, filter },
    19 => Claim { claim, ids },
    20 => ClaimIdle { claim, first, limit },
    21 => Info,
    22 => Groups { only, limit },
    23 => Copy,
    24 => Replace(copy),
    25 => DeleteWith { ids, references, group },
    26 => Release { group, ids, deliveries, is_forced },
});

/// Where a read starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFrom {
    /// After an id.
    After(StreamId),
    /// After the stream's last id.
    End,
    /// At the last entry.
    LastEntry,
}
coded_enum!(ReadFrom { 0 => After(id), 1 => End, 2 => LastEntry });

/// Which entries a stream read may return.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StreamReads {
    /// Only entries up to the watermark, so that the reader misses none.
    #[default]
    Complete,
    /// All local entries. The reader misses any that arrive later with lower ids.
    Fast,
}
coded_enum!(StreamReads { 0 => Complete, 1 => Fast });

/// The fences that are needed before more entries can be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fences {
    /// An owner in each datacenter; none if one is out of reach.
    pub beside: Vec<NodeId>,
    /// The datacenter that is out of reach.
    pub absent: Option<String>,
    /// The operations that each primary must apply before it writes its fence.
    pub clock: Clock,
}
coded_struct!(Fences { beside, absent, clock });

/// The result of a stream operation.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is described by its operation")]
pub enum StreamOutcome {
    Added { id: StreamId, trimmed_count: u64 },
    Entries(Vec<Entry>),
    Read { after: StreamId, entries: Vec<Entry>, fences: Option<Fences> },
    Fenced(Watermark),
    Pending(Vec<Pending>),
    Claimed(Claimed),
    Info(StreamInfo),
    Groups(Vec<GroupInfo>),
    Copy(StreamCopy),
    Delivered { entries: Vec<Entry>, claims: Vec<EarlierDeliveries> },
}
coded_enum!(StreamOutcome {
    0 => Added { id, trimmed_count },
    1 => Entries(entries),
    2 => Read { after, entries, fences },
    3 => Fenced(watermark),
    4 => Pending(pending),
    5 => Claimed(claimed),
    6 => Info(info),
    7 => Groups(groups),
    8 => Copy(copy),
    9 => Delivered { entries, claims },
});

impl StreamReads {
    /// Returns its name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Complete => "complete",
            Self::Fast => "fast",
        }
    }

    /// Finds a mode by its name, ignoring case.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [Self::Complete, Self::Fast].into_iter().find(|one| name.eq_ignore_ascii_case(one.name()))
    }
}

impl StreamOperation {
    /// Returns the clock that a replica must reach before executing this. Only fences and
    /// watermarks have one, and they change nothing that a client can see.
    #[must_use]
    pub const fn awaited_clock(&self) -> Option<&Clock> {
        match self {
            Self::Fence { clock, .. } | Self::ReadTo { watermark: Watermark { clock, .. }, .. } => {
                Some(clock)
            }
            _ => None,
        }
    }
}

impl StreamOutcome {
    /// Returns its approximate size in memory, in bytes.
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Entries(entries)
            | Self::Delivered { entries, .. }
            | Self::Read { entries, .. }
            | Self::Claimed(Claimed { entries, .. }) => entries.iter().map(Entry::size).sum(),
            Self::Copy(copy) => copy.entries().map(Entry::size).sum(),
            Self::Added { .. } | Self::Fenced(_) => 0,
            Self::Pending(_) | Self::Info(_) | Self::Groups(_) => {
                codec::Coded::to_bytes(self).len()
            }
        }
    }
}

impl From<StreamOperation> for crate::Operation {
    fn from(operation: StreamOperation) -> Self {
        Self::Stream(Box::new(operation))
    }
}

impl From<StreamOutcome> for crate::Outcome {
    fn from(outcome: StreamOutcome) -> Self {
        Self::Stream(Box::new(outcome))
    }
}
