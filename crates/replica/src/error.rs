//! The errors of a replica.

use causality::{Actor, Dot, Millis};
use codec::DecodeError;
use storage::StoreError;
use thiserror::Error;

/// Why a call failed. Nothing was changed, unless the variant states otherwise.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ReplicaError {
    /// The store failed. If the operation at hand is in the log without its effect, the replica
    /// is broken from now on, and opening it again repairs that.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A row, record or blob read back is malformed.
    #[error("damaged {what} of shard {shard}")]
    Damaged {
        /// The shard.
        shard: u16,
        /// Row, record or state.
        what: &'static str,
        /// The decoding error.
        source: DecodeError,
    },
    /// Two different operations have the same dot. Nothing is merged; an operator must investigate.
    #[error("two different operations are named {dot}")]
    Equivocation {
        /// The dot.
        dot: Dot,
    },
    /// The dot's actor was sealed without this dot. The operation needs a new dot.
    #[error("{dot} is an unknown operation of a retired actor")]
    Sealed {
        /// The dot.
        dot: Dot,
    },
    /// The dot's actor is being retired; try again when that is over.
    #[error("{dot} is a new operation of an actor that is being retired")]
    Frozen {
        /// The dot.
        dot: Dot,
    },
    /// A version was declared dead without anything that could have removed it: the sender lost
    /// it. The rest of its group was applied; the dot is still missing.
    #[error("no evidence for the removal of {}", .dots[0])]
    NoEvidence {
        /// The dots left missing.
        dots: Vec<Dot>,
    },
    /// The replica is in a snapshot sync and changes nothing until that is done.
    #[error("the replica is receiving a snapshot")]
    Fetching,
    /// The rows do not match their digest; the replica serves nothing and counts toward no level.
    #[error("the replica is quarantined")]
    Quarantined,
    /// The store failed between an operation's log entry and its effect: open the replica again.
    #[error("the replica must be opened again")]
    Broken,
    /// A size is over its limit.
    #[error("{what} is over its limit of {limit} bytes")]
    TooLarge {
        /// Key, subkey or value.
        what: &'static str,
        /// The limit.
        limit: usize,
    },
    /// The sender has dropped versions as expired that are not expired by this node's clock.
    #[error("the sender's expiry horizon {0:?} lies in this node's future")]
    HorizonAhead(Millis),
    /// A version cannot be reinstated: the source knows less, or the receiver did not lose it.
    #[error("{dot} cannot be reinstated: {why}")]
    NotReinstated {
        /// The version.
        dot: Dot,
        /// Which condition failed.
        why: &'static str,
    },
    /// The snapshot of a state exchange is no longer held.
    #[error("the state snapshot is gone")]
    SnapshotGone,
    /// The cells of a snapshot do not match its source's digest: rows were lost there. Nothing was
    /// published.
    #[error("the state snapshot is damaged")]
    SnapshotDamaged,
    /// A message contradicts the protocol or the session.
    #[error("unexpected {0}")]
    Unexpected(&'static str),
    /// An actor that may not be retired: this replica mints with it.
    #[error("{0} is this replica's own actor")]
    OwnActor(Actor),
}

impl ReplicaError {
    /// Returns whether stored data was found to be corrupt.
    #[must_use]
    pub const fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged { .. } | Self::Store(StoreError::Damaged { .. }))
    }
}
