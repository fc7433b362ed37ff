//! The messages of a stream: a subscription to a peer's log, the frames, and the credit for them.

use causality::{Millis, NodeId};

use crate::ids::{RequestId, ShardId};
use crate::shard::OpsRequest;
use crate::unit::{After, Parts, Unit};

/// Names a stream between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamId {
    /// The first shard of its scope.
    pub shard: ShardId,
    /// Two nodes have at most one stream of each kind for a scope.
    pub kind: StreamKind,
    /// Chosen by the subscriber. A stream with a higher one replaces this stream.
    pub request: RequestId,
}

numbered! {
    /// How long a stream lasts. The numbers are part of the format.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub enum StreamKind {
        /// After the backlog it goes on with live writes.
        Standing = 0,
        /// It ends with the backlog.
        Repair = 1,
    }
}

/// Asks for all that the subscriber lacks of a scope. A repeated one only advances the cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    /// The stream.
    pub stream: StreamId,
    /// The last shard of its scope.
    pub last_shard: ShardId,
    /// One member of each datacenter whose writes reach the subscriber by another path.
    pub skip: Vec<NodeId>,
    /// The shards whose backlog is wanted. Live writes are sent for the whole scope.
    pub shards: Vec<ShardQuery>,
}

/// What a subscriber has of one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardQuery {
    /// The shard.
    pub shard: ShardId,
    /// The subscriber's clock.
    pub query: OpsRequest,
}

/// One message of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamFrame {
    /// The stream.
    pub stream: StreamId,
    /// How many frames with data precede it.
    pub number: u64,
    /// Unless it is 0, the subscriber returns it at once: the source paces its link by that.
    pub receipt: u64,
    /// What it carries.
    pub payload: Payload,
}

/// What a frame of a stream carries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// A live write.
    Unit(Unit),
    /// The next part of the backlog.
    Page(LogPage),
    /// A part of an encoded frame that would hold up the link for too long.
    Chunk(Box<[u8]>),
    /// No data. Its number shows whether a frame was lost.
    Probe,
    /// The source does not have this stream.
    Unknown,
    /// The hashes of retired actors differ: subscribe again with the full lists.
    SealedNeeded,
}

/// The next operations of a log that a subscriber lacks, as they were logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogPage {
    /// Where it ends.
    pub end: PageEnd,
    /// When the source last took something out of order, if its log may still show that; else 0.
    pub unordered_at: Millis,
    /// Operations that belong in it and are no longer in the log: the first of each actor.
    pub truncated: After,
    /// The operations. A part that names causes follows skipped operations in the log, and the
    /// parts before it may be applied without it.
    pub parts: Parts,
}

numbered! {
    /// Where a page of a log ends. The numbers are part of the format.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum PageEnd {
        /// At the end of the log.
        Log = 0,
        /// Between two units.
        Mark = 1,
        /// Within a unit: it must not be applied without the next page.
        Unit = 2,
    }
}

/// Tells a source how far its subscriber has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Credit {
    /// The stream.
    pub stream: StreamId,
    /// How many frames have arrived.
    pub arrived_count: u64,
    /// How many of them no longer wait to be applied.
    pub taken_count: u64,
    /// That of the frame which it answers, or 0.
    pub receipt: u64,
    /// When that frame has arrived, in milliseconds of the subscriber's monotonic clock.
    pub arrived_ms: u64,
    /// What else the source should do.
    pub demand: Demand,
}

numbered! {
    /// What a subscriber asks of its source. The numbers are part of the format.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Demand {
        /// Go on.
        More = 0,
        /// Show that the stream is intact.
        Probe = 1,
        /// End the stream.
        End = 2,
    }
}
