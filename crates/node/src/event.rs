//! A node's inputs and outputs.

use api::{Call, CallError, KeyChange, Level, Outcome, SessionId, UserTag};
use causality::{Incarnation, Instant, NodeId};
use cells::Keyspace;
use storage::ReadId;
use wire::Message;

use crate::cluster::levels::RunAs;
use crate::error::SettingsRefused;
use crate::notice::Notice;
use crate::time::cluster_clock::SavedTime;

/// Names a client's request until it is answered; chosen by the driver, unique while open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

impl RequestId {
    /// The bits of an id that are left for the driver's number. Those above name the user.
    pub const NUMBER_BITS: u32 = 48;

    /// The id of a user's request.
    #[must_use]
    pub const fn new(user: UserTag, number: u64) -> Self {
        Self((user.0 as u64) << Self::NUMBER_BITS | number)
    }

    /// The user whose request it is.
    #[must_use]
    pub const fn user(self) -> UserTag {
        UserTag((self.0 >> Self::NUMBER_BITS) as u16)
    }
}

/// Names a transaction until it is answered; chosen by the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct TransactionId(pub(crate) u64);

/// Names writes that are replicated together, until they have met their level or missed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnitId(pub u64);

/// The end of a unit for which the driver holds replies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Confirmation {
    /// The unit.
    pub unit: UnitId,
    /// Why its writes are in doubt, and their replies must not be sent.
    pub error: Option<CallError>,
}

/// An input to the node.
#[derive(Debug)]
pub enum Event {
    /// A client has sent a call.
    Called {
        /// The id for the reply.
        request: RequestId,
        /// The call.
        call: Call,
    },
    /// A peer has sent a message.
    Received {
        /// The sender.
        from: NodeId,
        /// The message.
        message: Message,
    },
    /// A link to a peer is ready for messages.
    LinkUp(NodeId),
    /// The link to a peer is gone; messages in flight may be lost.
    LinkDown(NodeId),
    /// A peer's port refuses connections: its process is gone, or a firewall pretends so.
    Gone(NodeId),
    /// A read that the store had asked for has ended.
    ReadEnded(ReadId),
    /// The time from `Node::next_deadline` has come.
    Woken,
}

/// The answer to a client's call.
#[derive(Debug)]
pub struct Reply {
    /// The id that came with the call.
    pub request: RequestId,
    /// The result.
    pub outcome: Outcome,
    /// Whether fallback nodes took part, or fewer owners than the level requires.
    pub is_sloppy: bool,
}

/// How many owners have a session's writes, for [`Node::begin_wait`](crate::Node::begin_wait).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitProgress {
    /// The session that waits.
    pub session: SessionId,
    /// The wait's id, as returned by `begin_wait`.
    pub wait: u64,
    /// How many owners have all the writes: the minimum over the shards written to.
    pub reached: u64,
}

/// What the driver has to do after a turn.
#[derive(Debug, Default)]
pub struct Outbox {
    /// Messages to peers; those to a peer without a link are dropped by the driver.
    pub sends: Vec<(NodeId, Message)>,
    /// Peers whose links the driver must reset, discarding what it has not delivered.
    pub resets: Vec<NodeId>,
    /// Answers to clients.
    pub replies: Vec<Reply>,
    /// The units that have ended. Like replies, they are valid only once the turn is flushed.
    pub confirmations: Vec<Confirmation>,
    /// Updated counts of waits. Like replies, they are valid only once the turn is flushed.
    pub waits: Vec<WaitProgress>,
    /// What has happened to keys, in order. Like replies, valid only once the turn is flushed.
    pub changes: Vec<KeyChange>,
    /// The same for the messages that transactions have published.
    pub publications: Vec<api::Publication>,
    /// Transactions that the driver must run, all of them and in this order.
    pub commands: Vec<AtomicCommand>,
    /// Commands of a peer's clients, which the driver must hand to [`crate::Node::run_bundle`].
    pub bundles: Vec<Bundle>,
    /// Notices for the operator.
    pub notices: Vec<Notice>,
    /// The node has begun a new incarnation. The driver must persist it before acting on anything
    /// else in this turn, and use it for later starts.
    pub incarnation: Option<Incarnation>,
    /// The store must make a checkpoint before the messages of this turn leave.
    pub is_checkpoint_due: bool,
    /// The driver must persist this for the next process, with the state of the monotonic clock.
    pub saved_time: Option<SavedTime>,
    /// The store failed while this shard applied an operation: the driver must stop the node.
    pub failed_shard: Option<u16>,
    /// The node's settings contradict those of its peers: the driver must stop it.
    pub refused: Option<SettingsRefused>,
}

impl Outbox {
    /// Empties it for the next turn, keeping capacity for at most `count_max` messages and replies.
    pub fn clear(&mut self, count_max: usize) {
        let Self {
            sends,
            resets,
            replies,
            confirmations,
            waits,
            changes,
            publications,
            commands,
            bundles,
            notices,
            incarnation,
            is_checkpoint_due,
            saved_time,
            failed_shard,
            refused,
        } = self;
        commands.clear();
        bundles.clear();
        sends.clear();
        sends.shrink_to(count_max);
        replies.clear();
        replies.shrink_to(count_max);
        confirmations.clear();
        waits.clear();
        changes.clear();
        changes.shrink_to(count_max);
        publications.clear();
        publications.shrink_to(count_max);
        notices.clear();
        resets.clear();
        *refused = None;
        (*incarnation, *is_checkpoint_due, *saved_time, *failed_shard) = (None, false, None, None);
    }
}

/// A transaction that the driver must run now.
#[derive(Debug)]
pub struct AtomicCommand {
    pub(crate) id: TransactionId,
    /// The command, as encoded by the surface that received it; empty if it has begun in place.
    pub command: Vec<u8>,
    /// The only shard that it may use: it was sent to the primary of all shards, and there is none
    /// any more.
    pub confined_to: Option<u16>,
    /// Whether its client is in another datacenter.
    pub is_from_afar: bool,
    /// Whether the driver has ended it early. It is then not run again at another primary.
    pub is_killed: bool,
    /// The session, if the client is connected to this node.
    pub(crate) session: Option<SessionId>,
    pub(crate) reply_to: ReplyTo,
}

/// The commands that a follower has forwarded together.
#[derive(Debug)]
pub struct Bundle {
    /// The user of all its commands.
    pub user: UserTag,
    /// The segments, each with its length.
    pub(crate) bytes: Vec<u8>,
    /// Its only shard, unless it is for the primary of all.
    pub(crate) shard: Option<u16>,
    pub(crate) level: Level,
    pub(crate) reply_to: ReplyTo,
}

impl Bundle {
    /// The session in which the driver runs each segment.
    pub const SESSION: SessionId = SessionId(u64::MAX);
}

/// Who waits for the outcome of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Requester {
    /// A client of this node.
    Client(RequestId),
    /// The peer that forwarded it, under a number that this node has given the call.
    Peer(u64),
    /// The clients whose commands were forwarded together, by the request of the first.
    Bundle(RequestId),
    /// The calls that have joined a unit of a turn.
    Unit(UnitId),
    /// A committed transaction, for its writes to one shard; or a bundle, for one of its units.
    Transaction(TransactionId),
    /// A transaction that has not run yet, for what it reads of one shard.
    Gathering(TransactionId),
    /// What moves the rights of a bounded counter.
    Mover(u64),
    /// The leader of a shard of a linearizable keyspace.
    Group(u64),
}

/// Where a call's reply goes, its deadline, and what the reply promises.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplyTo {
    pub(crate) requester: Requester,
    pub(crate) deadline: Instant,
    /// A fallback node has taken part, or the read phase reached too few owners.
    pub(crate) is_sloppy: bool,
    pub(crate) run_as: RunAs,
}

/// A key of a keyspace.
pub type KeyOf = (Keyspace, Vec<u8>);
