//! What an archiver asks a node, as the argument of `STARLING ARCHIVE`, and what it is told.
//!
//! A node offers two things: its log in the order written, and pinned checkpoints. It does not know
//! what an archiver has.

use causality::{Actor, Clock, Dot, Millis, NodeId, Sealed};
use cells::Keyspace;
use codec::{Coded, DecodeError, Reader, coded_enum, coded_struct, put_slice, put_varint};
use sorted::VecMap;

use crate::control::HomeChoice;

/// The byte before a request. It changes with any of the encodings here.
const VERSION: u8 = 3;

/// A request of an archiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Asks for the present [`Head`], and for history to be kept.
    Head {
        /// [`Head::sealed_hash`] of the last one.
        sealed_hash: u64,
        /// `None` from an archiver that runs once.
        report: Option<Report>,
    },
    /// Asks for the next part of the log.
    Log {
        /// [`Head::actor`] of the head at `until`.
        actor: Actor,
        /// The position to begin at.
        from: u64,
        /// The position to end at.
        until: u64,
        /// The shards whose entries are wanted, in order.
        shards: Vec<u16>,
    },
    /// Pins the next checkpoint, for these shards.
    Pin(Vec<u16>),
    /// Asks for the [`Head`] of a pinned checkpoint.
    Pinned(u64),
    /// Asks for a page of a pinned checkpoint.
    Page {
        /// The pin.
        pin: u64,
        /// The shard.
        shard: u16,
        /// Counted from 0.
        number: u64,
    },
    /// Ends a pin.
    Unpin(u64),
    /// No archiver will come again: the history goes, and the report.
    Stop,
}
coded_enum!(Request {
    0 => Head { sealed_hash, report },
    1 => Log { actor, from, until, shards },
    2 => Pin(shards),
    3 => Pinned(pin),
    4 => Page { pin, shard, number },
    5 => Unpin(pin),
    6 => Stop,
});

impl Request {
    /// Returns the argument that asks it.
    #[must_use]
    pub fn to_argument(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        self.put(&mut out);
        out
    }

    /// Reads an argument.
    ///
    /// # Errors
    /// It is malformed, or of another release.
    pub fn from_argument(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::from_bytes(bytes.strip_prefix(&[VERSION]).ok_or(DecodeError::Unknown("version"))?)
    }
}

/// What a continuous archiver says of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The newest date that can be restored.
    pub restorable: Option<Millis>,
    /// Where it serves the feed of changes.
    pub changes_url: Option<String>,
    /// For how long the oldest object of the log has waited for its changes.
    pub feed_lag_ms: u64,
    /// In words, the objects that the archive needs and lacks.
    pub losses: Option<String>,
}
coded_struct!(Report { restorable, changes_url, feed_lag_ms, losses });

/// A node's answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// Where the log stands, or stood at a checkpoint.
    Head(Box<Head>),
    /// A part of one segment of the log.
    Log {
        /// Where it begins: later than was asked for, if segments are gone.
        start: u64,
        /// Where to go on.
        next: u64,
        /// Encoded [`Logged`] records.
        records: Vec<u8>,
    },
    /// The new pin.
    Pin(u64),
    /// Rows of a pinned checkpoint.
    Page {
        /// With the first page, the shard's state.
        state: Option<Vec<u8>>,
        /// The encoded rows.
        rows: Vec<u8>,
        /// Whether no rows follow.
        is_last: bool,
    },
    /// It is done.
    Done,
    /// Not yet: a flush, a checkpoint or an acknowledgement is awaited.
    Later,
    /// The node has restarted or rewound since the head, or the pin has ended.
    Outdated,
    /// The data cannot be read.
    Failed(String),
}
coded_enum!(Response {
    0 => Head(head),
    1 => Log { start, next, records },
    2 => Pin(pin),
    3 => Page { state, rows, is_last },
    4 => Done,
    5 => Later,
    6 => Outdated,
    7 => Failed(why),
});

/// A mark in a node's log, and what its replicas held there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// The node's actor.
    pub actor: Actor,
    /// The mark's position.
    pub position: u64,
    /// Before this position the log has nothing that the clocks lack. An undecided proposal keeps
    /// it back.
    pub bookmark: u64,
    /// Cluster time.
    pub time: Millis,
    /// The clocks have all that a primary has written before this time. Its oldest uncommitted
    /// write keeps it back.
    pub complete_before: Millis,
    /// How far the calendar is ahead of it.
    pub calendar_ahead_ms: i64,
    /// The node may hold half a transaction, or an effect without its cause.
    pub is_unordered: bool,
    /// Transactions span shards.
    pub is_one_scope: bool,
    /// The node's view of its cluster.
    pub cluster: Cluster,
    /// The replicas that serve.
    pub shards: VecMap<u16, ShardHead>,
    /// The hash of `sealed`.
    pub sealed_hash: u64,
    /// Their retired actors; `None` if the request had this hash.
    pub sealed: Option<VecMap<u16, Sealed>>,
}
coded_struct!(Head {
    actor,
    position,
    bookmark,
    time,
    complete_before,
    calendar_ahead_ms,
    is_unordered,
    is_one_scope,
    cluster,
    shards,
    sealed_hash,
    sealed,
});

impl Head {
    /// Returns its time by the calendar.
    #[must_use]
    pub const fn date(&self) -> Millis {
        Millis(self.time.0.saturating_add_signed(self.calendar_ahead_ms))
    }
}

/// One replica at a mark.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardHead {
    /// Its clock, without retired actors.
    pub clock: Clock,
    /// The node has the shard's lease.
    pub is_primary: bool,
    /// `None` while its rows are not those of the clock.
    pub sum: Option<Sum>,
}
coded_struct!(ShardHead { clock, is_primary, sum });

/// What the rows of a clock add up to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sum {
    /// Versions that expired up to this time have been dropped.
    pub horizon: Millis,
    /// The halves of the sum over all live versions.
    pub digest: (u64, u64),
    /// How many live versions there are.
    pub element_count: u64,
}
coded_struct!(Sum { horizon, digest, element_count });

/// What a cluster has besides its data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    /// The hash of its name.
    pub id: u64,
    /// How many shards it has.
    pub shard_count: u16,
    /// The datacenter of each member, and its address for clients.
    pub members: VecMap<NodeId, (String, String)>,
    /// The homes of its keyspaces.
    pub homes: VecMap<Keyspace, HomeChoice>,
}
coded_struct!(Cluster { id, shard_count, members, homes });

/// A record of a node's log.
///
/// ```text
/// mark  = 0 | time varint | unordered 1 B
/// entry = shard + 1 varint | dot | record (length, bytes)
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Logged<'a> {
    /// Everything before is whole.
    Mark {
        /// Cluster time.
        time: Millis,
        /// As [`Head::is_unordered`].
        is_unordered: bool,
    },
    /// An operation.
    Entry {
        /// Its shard.
        shard: u16,
        /// Its dot.
        dot: Dot,
        /// The rest of it, as a replica logs it.
        record: &'a [u8],
    },
}

impl<'a> Logged<'a> {
    /// Appends the record.
    pub fn put(&self, out: &mut Vec<u8>) {
        match *self {
            Self::Mark { time, is_unordered } => {
                put_varint(out, 0);
                (time, is_unordered).put(out);
            }
            Self::Entry { shard, dot, record } => {
                put_varint(out, u64::from(shard) + 1);
                dot.put(out);
                put_slice(out, record);
            }
        }
    }

    /// Reads one record after another. The iterator ends after an error.
    pub fn all(bytes: &'a [u8]) -> impl Iterator<Item = Result<Self, DecodeError>> {
        let mut reader = Some(Reader::new(bytes));
        std::iter::from_fn(move || {
            let next = Self::read(reader.as_mut().filter(|reader| !reader.is_empty())?);
            reader.take_if(|_| next.is_err());
            Some(next)
        })
    }

    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let Some(shard) = reader.varint()?.checked_sub(1) else {
            let (time, is_unordered) = Coded::read(reader)?;
            return Ok(Self::Mark { time, is_unordered });
        };
        let shard = u16::try_from(shard).map_err(|_| DecodeError::Number)?;
        let dot = Dot::read(reader)?;
        Ok(Self::Entry { shard, dot, record: reader.slice("record", usize::MAX)? })
    }
}
