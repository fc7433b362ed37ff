//! Known-wrong variants of the host's rules. The simulator must catch each of them.
//!
//! Without the feature `mutation` no platform can enable one.

/// One wrong rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "mutation"), expect(unreachable_pub, reason = "set by the suite only"))]
pub enum Mutation {
    /// The output of a turn leaves without waiting for the flush.
    ReleasedBeforeFlush,
    /// All messages leave before the turn is logged, not only a primary's writes.
    AllSentAhead,
    /// A checkpoint stores the current rows with the clocks of an earlier checkpoint.
    CheckpointWithoutClocks,
    /// A checkpoint begins while a transaction is open.
    CheckpointInTransaction,
    /// The reply to a write on the fast path leaves before the write is logged.
    PointReplyNotHeld,
    /// The reply to a write in place leaves before other owners have the write.
    UnconfirmedReplySent,
    /// The replies of a unit that has missed its level leave as they were written.
    FailedUnitAnswered,
    /// A reply that needs no call leaves before those of earlier commands.
    ReplyOvertakes,
    /// A client that has hung up stays blocked, and pops.
    BlockedAfterHangUp,
    /// A waiter that a peer has woken in vain is not announced to it again.
    NotAnnouncedAgain,
    /// A wrong rule of the Redis layer.
    #[cfg(feature = "mutation")]
    Redis(redis::Mutation),
}
