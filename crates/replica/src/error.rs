//! The errors of a replica.

use causality::{Actor, Dot, Millis};
use codec::DecodeError;
use storage::StoreError;
use thiserror::Error;

/// Why a call failed. Nothing was changed, unless the variant states otherwise.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ReplicaError {
    /// The store failed. If the operation was logged but not applied to the rows, the replica is
    /// broken until it is reopened.
    #[error(transparent)]
    Store(StoreError),
    /// A row, record or blob read back is malformed.
    #[error("damaged {what} of shard {shard}")]
    Damaged {
        /// The shard.
        shard: u16,
        /// What is damaged, such as a row, a log record or the state.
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
    /// The dot's actor is being retired; retry when sealing has finished.
    #[error("{dot} is a new operation of an actor that is being retired")]
    Frozen {
        /// The dot.
        dot: Dot,
    },
    /// A version arrived as dead, but no known operation or expiry removed it.
    #[error("no evidence for the removal of {dot}")]
    NoEvidence {
        /// The dot, which is still missing.
        dot: Dot,
    },
    /// The replica is in a snapshot sync, during which it begins no other and seals no actor.
    #[error("the replica is receiving a snapshot")]
    Syncing,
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
    /// A version cannot be reinstated: the source lacks operations, or it was not lost here.
    #[error("{dot} cannot be reinstated: {why}")]
    NotReinstated {
        /// The version.
        dot: Dot,
        /// Which condition failed.
        why: &'static str,
    },
    /// The snapshot of a snapshot sync is no longer open, or the sync was aborted.
    #[error("the state snapshot is gone")]
    SnapshotGone,
    /// The cells of a snapshot do not match its source's digest: rows were lost there. Nothing was
    /// installed.
    #[error("the state snapshot is damaged")]
    SnapshotDamaged,
    /// A message contradicts the protocol or the session.
    #[error("unexpected {0}")]
    Unexpected(&'static str),
    /// The actor cannot be retired, because this replica mints with it.
    #[error("{0} is this replica's own actor")]
    OwnActor(Actor),
}

impl From<StoreError> for ReplicaError {
    #[cold]
    #[inline(never)]
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl ReplicaError {
    /// Returns whether stored data was found to be corrupt.
    #[must_use]
    pub const fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged { .. } | Self::Store(StoreError::Damaged { .. }))
    }
}
