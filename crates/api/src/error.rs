//! The errors that a call returns to the client.

use cells::TypeError;
use codec::coded_enum;
use thiserror::Error;

use crate::streams::StreamError;
use crate::{JsonError, Level, TextError};

/// Why a call failed. Each variant says what state remains.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum CallError {
    /// The key holds another type. Nothing was written.
    #[error("Operation against a key holding the wrong kind of value")]
    WrongType,
    /// The value is not an integer, or would leave the range of one. Nothing was written.
    #[error("value is not an integer or out of range")]
    NotAnInteger,
    /// An increment would leave the range of 64 bits. Nothing was written.
    #[error("increment or decrement would overflow")]
    Overflow,
    /// The value is not a number. Nothing was written.
    #[error("value is not a valid float")]
    NotANumber,
    /// The resulting score would be NaN. Nothing was written.
    #[error("resulting score is not a number (NaN)")]
    NotAScore,
    /// The key holds a string where a `HyperLogLog` is wanted. Nothing was written.
    #[error("Key is not a valid HyperLogLog string value.")]
    NotASketch,
    /// The key holds a `HyperLogLog` where a string is wanted. Unlike `WrongType`, it must not be
    /// taken for an absent key, since Redis would have found a string. Nothing was written.
    #[error(
        "the key holds a HyperLogLog, which is no string in Starling: use PFCOUNT, COPY or DUMP"
    )]
    IsASketch,
    /// There is no such key. Nothing was written.
    #[error("no such key")]
    NoSuchKey,
    /// A stream command failed. Nothing was written.
    #[error(transparent)]
    Stream(StreamError),
    /// A command on a text failed. Nothing was written.
    #[error(transparent)]
    Text(TextError),
    /// An operation on a document was refused. Nothing was written.
    #[error(transparent)]
    Json(Box<JsonError>),
    /// A bounded counter has the units, but this datacenter could not get the rights to them.
    /// Nothing was taken.
    #[error("the units exist, but another datacenter holds the rights to them")]
    NoRights,
    /// The order or the level of a write cannot keep a bounded counter's bound. Nothing was
    /// written.
    #[error(
        "a bounded counter can be written only by a primary, at a level that includes local_quorum"
    )]
    BoundedUnordered,
    /// This would copy or revive the rights of a bounded counter. Nothing was written.
    #[error("{what} is not supported for a bounded counter")]
    NotForBounded {
        /// What was attempted.
        what: String,
    },
    /// The string would grow beyond its limit. Nothing was written.
    #[error("string exceeds maximum allowed size (proto-max-bulk-len)")]
    StringTooLong,
    /// The result would be NaN or infinite. Nothing was written.
    #[error("increment would produce NaN or Infinity")]
    NotFinite,
    /// The index is outside the list. Nothing was written.
    #[error("index out of range")]
    NoSuchIndex,
    /// Repeated inserts at one spot have made the list position too long. Nothing was written.
    #[error("too many insertions at this position of the list: rewrite the list")]
    PositionTooLong,
    /// The write would exceed the sibling limit. Nothing was written.
    #[error("{count} concurrent values, at most {limit}: resolve them with their context")]
    TooManySiblings {
        /// The number of siblings after the write.
        count: usize,
        /// The maximum number of siblings.
        limit: usize,
    },
    /// The context was issued for another key or by another cluster, or was changed. Nothing was
    /// written.
    #[error("this context was not issued for this key by this cluster: read the key again")]
    BadContext,
    /// Another request on the key had this idempotency key. Nothing was written.
    #[error("the idempotency key was used for another request")]
    IdempotencyKeyReused,
    /// The request was executed exactly once, now or in an earlier attempt, but its reply was not
    /// kept.
    #[error("the request was already executed, but its reply was too large to store")]
    AnswerNotKept,
    /// The user's receipts have reached their limit. Nothing was written.
    #[error("the replies stored for this user's idempotency keys have reached `receipt_bytes_max`")]
    TooManyReceipts,
    /// Too few owners answered in time, or could be reached.
    #[error(
        "level {level} needs {needed} of {owners}, {answered} answered{}",
        if *is_written { "; the write may still take effect" } else { "" }
    )]
    NotEnoughReplicas {
        /// The requested level.
        level: Level,
        /// How many owners the level requires.
        needed: usize,
        /// How many owners there are.
        owners: usize,
        /// How many answered.
        answered: usize,
        /// Whether a write was made, and may still spread. If not, nothing was written.
        is_written: bool,
    },
    /// The key is empty; the empty key is reserved to address a keyspace. Nothing was written.
    #[error("the key is empty")]
    EmptyKey,
    /// The node is overloaded. Nothing was written.
    #[error("the node is busy; try again")]
    Busy,
    /// A long-running script blocks the key. Nothing was written.
    #[error("Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.")]
    HeldUp,
    /// The call would read or write more elements than the node allows. Nothing was written.
    #[error(
        "the command involves more elements than command_elements_max allows; use smaller batches"
    )]
    TooManyElements,
    /// An operation has used up its processor time. Nothing was written.
    #[error("the command took longer than command_time_max_ms allows; nothing was written")]
    OutOfTime,
    /// A size is over its limit. Nothing was written.
    #[error("{what} exceeds the maximum allowed size")]
    TooLarge {
        /// What is too large, such as the key or the value.
        what: String,
    },
    /// No owner of the key can be reached, and this node is not an owner. Nothing was written.
    #[error("no replica of the key can be reached")]
    NoOwner,
    /// The owners have no primary for the key at the moment. Nothing was written.
    #[error("the key has no primary at the moment; try again")]
    NoPrimary,
    /// This node knows of no member that has ever had data. Nothing was written.
    #[error(
        "this node is waiting for the other initial members and, if the cluster is new or has \
         lost its data, for `starling init`"
    )]
    NotFounded,
    /// A script or transaction was killed while its primary lost that role. Nothing was written.
    #[error("the script or transaction was killed; nothing was written")]
    Killed,
    /// A script or transaction has reached its time limit. Nothing was written.
    #[error("the script or transaction was stopped at its time limit; nothing was written")]
    TimeLimit,
    /// The datacenter that runs the keyspace's calls is out of reach, or another is taking over.
    /// Nothing was written.
    #[error("the home of this keyspace is unreachable, or is being changed; try again")]
    HomeAway,
    /// The datacenter that decides between a key's types is out of reach. Nothing was written.
    #[error("only datacenter `{datacenter}` can remove a key's other types, and it is unreachable")]
    FirstAway {
        /// Its name.
        datacenter: String,
    },
    /// A transaction uses keyspaces that run in different datacenters, or a script has selected one
    /// that runs elsewhere. Nothing was written.
    #[error(
        "a command, transaction or script cannot use keyspaces with different homes, or a \
         linearizable keyspace together with another; a keyspace without a home runs in the \
         client's datacenter"
    )]
    OtherHome,
    /// A linearizable keyspace has no leader with a majority in reach. Nothing was written.
    #[error("no majority for this linearizable keyspace is reachable; nothing was written")]
    NoMajority,
    /// The writes that wait for the link to another datacenter would outlast the call. Nothing was
    /// written.
    #[error(
        "the backlog for datacenter `{datacenter}` takes about {seconds} s; nothing was written"
    )]
    Backlog {
        /// Its name.
        datacenter: String,
        /// How long a new write would wait.
        seconds: u64,
    },
    /// A transaction in a linearizable keyspace has used several shards. Nothing was written.
    #[error("Keys in request don't hash to the same slot")]
    OtherShard,
    /// No responding owner has all that the session has read or written. Nothing was written.
    #[error("this session has seen operations that no reachable replica has yet; try again")]
    SessionAhead,
    /// An owner is unreachable, and its recent writes may be missing here.
    #[error(
        "the reply could be staler than {bound_ms} ms: a replica has been unreachable for longer"
    )]
    TooStale {
        /// The requested staleness bound.
        bound_ms: u64,
    },
    /// The data is above `maxmemory`, and nothing can be evicted. Nothing was written.
    #[error("command not allowed when used memory > 'maxmemory'.")]
    AboveMemoryLimit,
    /// The node is short of memory or disk. Nothing was written; removals are still accepted.
    #[error("the node is low on {what}: writes are refused until space is freed")]
    Full {
        /// Memory or disk.
        what: String,
    },
    /// The forwarded call got no answer. A write may have been applied.
    #[error("the replica that was asked did not respond; a write may have been applied")]
    Unanswered,
    /// The primary was lost before it answered. Nothing was written, but later calls of the
    /// session's pipeline may have run.
    #[error("the primary was lost before it answered; nothing was written")]
    PrimaryLost,
    /// An earlier call of the session's pipeline got no answer. Nothing was written.
    #[error("an earlier command of the pipeline got no reply, so this one was not run")]
    AfterUnanswered,
    /// The forwarded call was refused with this error message.
    #[error("{0}")]
    Elsewhere(String),
    /// The store failed; the node's log has details.
    #[error("storage failed: {0}")]
    Storage(String),
}
coded_enum!(CallError {
    0 => WrongType,
    1 => NotAnInteger,
    2 => Overflow,
    3 => Busy,
    4 => NoOwner,
    5 => Unanswered,
    6 => NotEnoughReplicas { level, needed, owners, answered, is_written },
    7 => Elsewhere(text),
    8 => SessionAhead,
    9 => NotANumber,
    10 => NotFinite,
    11 => NoSuchIndex,
    12 => PositionTooLong,
    13 => TooManySiblings { count, limit },
    20 => TooStale { bound_ms },
    21 => Full { what },
    22 => AboveMemoryLimit,
    27 => NoPrimary,
    29 => IsASketch,
    30 => NotASketch,
    31 => BadContext,
    32 => HeldUp,
    33 => Stream(error),
    34 => IdempotencyKeyReused,
    35 => AnswerNotKept,
    36 => NotAScore,
    37 => NoSuchKey,
    38 => StringTooLong,
    39 => EmptyKey,
    40 => TooLarge { what },
    41 => Storage(text),
    42 => TooManyElements,
    44 => TooManyReceipts,
    45 => NoRights,
    46 => BoundedUnordered,
    47 => NotForBounded { what },
    53 => Text(error),
    54 => Json(error),
    59 => PrimaryLost,
    60 => AfterUnanswered,
    61 => HomeAway,
    62 => OtherHome,
    63 => NoMajority,
    64 => OtherShard,
    65 => NotFounded,
    66 => Killed,
    67 => TimeLimit,
    68 => FirstAway { datacenter },
    70 => OutOfTime,
    71 => Backlog { datacenter, seconds },
});

impl CallError {
    /// Whether the key has another type than the call needs.
    #[must_use]
    pub const fn is_wrong_type(&self) -> bool {
        matches!(self, Self::WrongType | Self::IsASketch | Self::NotASketch)
    }

    /// Whether it is unknown if the call has taken effect, or will.
    #[must_use]
    pub const fn is_in_doubt(&self) -> bool {
        matches!(self, Self::Unanswered | Self::NotEnoughReplicas { is_written: true, .. })
    }

    /// The same missed level, for a write that has been made.
    #[must_use]
    pub const fn after_writing(mut self) -> Self {
        if let Self::NotEnoughReplicas { is_written, .. } = &mut self {
            *is_written = true;
        }
        self
    }
}

impl From<TypeError> for CallError {
    #[cold]
    fn from(error: TypeError) -> Self {
        match error {
            TypeError::NotAnInteger => Self::NotAnInteger,
            TypeError::Overflow => Self::Overflow,
            TypeError::NotANumber => Self::NotANumber,
            TypeError::NotFinite => Self::NotFinite,
            TypeError::NoSuchIndex => Self::NoSuchIndex,
            TypeError::PositionTooLong => Self::PositionTooLong,
            TypeError::Siblings { count, limit } => Self::TooManySiblings { count, limit },
            TypeError::Stream(error) => Self::Stream(error),
            TypeError::Text(error) => Self::Text(error),
            TypeError::AnswerTooLarge => Self::TooLarge { what: "the answer".into() },
            TypeError::TooLong => Self::StringTooLong,
            other => Self::Storage(other.to_string()),
        }
    }
}
