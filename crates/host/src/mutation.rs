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
    /// An operator's change of the cluster is answered before its checkpoint.
    OrderAnsweredUnsaved,
    /// A start counts as checked before the peers have answered.
    CheckedAtStart,
    /// A checkpoint begins while a transaction is open.
    CheckpointInTransaction,
    /// The reply to a write on the fast path leaves before the write is logged.
    PointReplyNotHeld,
    /// The reply to a write in place leaves before other owners have the write.
    UnconfirmedReplySent,
    /// The replies of a unit that has missed its level leave as they were written.
    FailedUnitAnswered,
    /// A forwarded segment runs although the one before it has not run to its end.
    SegmentOvertakes,
    /// The writes of a segment that has got no answer are started anew.
    SegmentInDoubtRepeated,
    /// A reply that needs no call leaves before those of earlier commands.
    ReplyOvertakes,
    /// A client that has hung up stays blocked, and pops.
    BlockedAfterHangUp,
    /// A waiter that a peer has woken in vain is not announced to it again.
    NotAnnouncedAgain,
    /// A subscription is confirmed before other nodes count it.
    SubscribedBeforePeersKnow,
    /// A peer that has missed counts of subscribers does not get them again.
    SubscriberGapIgnored,
    /// An invalidation waits for the commands that follow the write which has caused it.
    InvalidatedAfterAllReplies,
    /// A node without a copy of the users takes the configured password.
    UnknownUsersAssumed,
    /// A starting node serves as soon as it has the users, whatever it has of the settings.
    SettingsNotAwaited,
    /// After a reset of the admin password, a node without copies takes them for empty.
    ResetAssumesDefaults,
    /// An earlier change of the admin password revokes a reset that has not seen it.
    ResetMerges,
    /// Of concurrent changes of a user the later wins, also over a revocation.
    LastChangeOfUserWins,
    /// A change of a user is stored although another has come between its read and its write.
    UserChangeUnchecked,
    /// A node lets go of a revocation before the store has it.
    RevocationNotKept,
    /// The connections of a revoked user stay open.
    RevokedStaysConnected,
    /// A deleted user is forgotten while a member is away.
    DeletionForgottenEarly,
    /// A wrong rule of the Redis layer.
    #[cfg(feature = "mutation")]
    Redis(redis::Mutation),
}
