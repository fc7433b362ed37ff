//! Known-wrong variants of the node's rules, each behind a switch that only the test suite can set.
//! They prove that random runs and their checkers find bugs, or guard an invariant of
//! `docs/commit.md`. Other staged tests are tied to their branches by coverage marks.
//!
//! Without the feature `mutation` `Context::is_mutated` is constantly false.

pub(crate) mod bounded;
pub(crate) mod calls;
#[cfg(feature = "mutation")]
mod groups;

/// One wrong rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "mutation"), expect(unreachable_pub, reason = "set by the suite only"))]
pub enum Mutation {
    /// A write waits only for its causes in its own shard.
    AfterPerShard,
    /// A write waits only for the earlier ones of its own node.
    OwnOrderOnly,
    /// A page of the log is applied although it ends within a unit.
    PageCutAnywhere,
    /// A page of the log has one shard after the other.
    PageByShard,
    /// A node that takes something out of order does not say so.
    DisorderUnsaid,
    /// A snapshot suspends the order only after the checkpoint that installs it.
    DisorderSaidLate,
    /// A unit does not name its node's previous one.
    OwnPredecessorOmitted,
    /// A page of the log has only the operations that its source has minted.
    OwnOperationsOnly,
    /// A page does not name the skipped operations that precede its own.
    SkippedCausesUnnamed,
    /// A write that a remote owner has not acknowledged in time is sent to it again.
    WritesResent,
    /// A page that lacks truncated operations counts as whole.
    SkippedTakenForWhole,
    /// The log does not set a transaction apart, so what a crash leaves of it is replayed.
    UnfinishedReplayed,
    /// A shard is dropped as soon as the view says that others own it.
    DroppedEarly,
    /// While shards move, a write satisfies its level among the old owners alone.
    LevelInOldOwnersOnly,
    /// A new owner counts as bootstrapped before it has fetched anything.
    ServedBeforeReady,
    /// The id of a removed node is reused.
    IdReused,
    /// A member that seems to be down is removed.
    DetectorRemoves,
    /// A write is answered before any other owner has it.
    WriteAnsweredEarly,
    /// A read is answered without asking any other owner.
    ReadAnsweredEarly,
    /// A read ignores the operations that other owners have sent.
    ReadResponsesIgnored,
    /// `LPUSHX`, `LINSERT` and `HSETNX` say an event even if they write nothing.
    EventOfIdlePush,
    /// `SET NX GET` and an empty `SETRANGE` say an event even if they write nothing.
    EventOfIdleSet,
    /// Owners that were too busy to apply a write count for its level.
    BusyCounts,
    /// An owner acknowledges operations that it dropped.
    AcknowledgedUnapplied,
    /// An acknowledgement counts for the oldest pending call.
    AcknowledgementOfAnyCall,
    /// A write that too few owners have in time is answered with success.
    TimeoutIsSuccess,
    /// Level `Two` is treated as `One`.
    TwoIsOne,
    /// Level `Three` is treated as `Two`.
    ThreeIsTwo,
    /// A quorum is one owner.
    QuorumIsOne,
    /// A local quorum is one local owner.
    LocalQuorumIsOne,
    /// Level `EachQuorum` is treated as `LocalQuorum`.
    EachQuorumIsLocal,
    /// Level `All` is treated as `Quorum`.
    AllIsQuorum,
    /// A forwarded call runs twice.
    ForwardedTwice,
    /// A write in doubt is sent again without proof that it never takes effect.
    DoubtTakenForProof,
    /// The answer to a forwarded call is matched to the oldest one.
    AnswerToAnyCall,
    /// What a session has seen is forgotten.
    SessionForgotten,
    /// Any owner runs calls that are for the primary.
    PrimaryBypassed,
    /// A new primary starts without fetching what its voters have.
    PrimaryNotCaughtUp,
    /// A node that has just started votes and counts as if it had never voted.
    VotesForgotten,
    /// A primary's lease outlasts the election timeout.
    LeaseTooLong,
    /// A primary whose port refuses connections is replaced before its lease has run out.
    RefusalEndsLease,
    /// An owner that hears of a later term votes as if it had confirmed no earlier one.
    HearsayEndsLease,
    /// A transaction waits for a primary of all shards, although the members allow none.
    PrimaryOfAllAwaited,
    /// A primary counts as voted out if its successor is heard before its release.
    HandoverTakenForFailover,
    /// A primary releases a shard that it no longer owns without answering its pending calls.
    LostShardReleasedEarly,
    /// Stream readers get every local entry, also those beyond the watermark.
    WatermarkIgnored,
    /// A watermark uses only the fence of the reader's datacenter.
    FencedLocally,
    /// Removals are acknowledged but not executed.
    RemovalNotMade,
    /// Removals are not sent to other owners; the next exchange brings them.
    RemovalNotSent,
    /// Removals fetched from peers are discarded.
    FetchedRemovalDropped,
    /// Strings are written without their expiry.
    ExpiryForgotten,
    /// Calls run as if no time passed.
    TimeStandsStill,
    /// Expired versions are dropped by a clock that is an hour ahead.
    ExpiredEarly,
    /// The reaper takes the owners that are out of reach for cleared.
    SilenceIsConsent,
    /// A replica that is out of causal order removes spent entries.
    SpentAnywhere,
    /// A snapshot sync is installed after its first page.
    SnapshotSyncEarly,
    /// A snapshot replaces the rows without what was logged here meanwhile.
    #[cfg(feature = "mutation")]
    SnapshotNotReplayed,
    /// A snapshot replaces the rows although it lacks operations that are in no log here.
    #[cfg(feature = "mutation")]
    SnapshotNotJoined,
    /// A snapshot sync's clock is sent before a checkpoint holds it.
    #[cfg(feature = "mutation")]
    SnapshotSyncUnsaved,
    /// A hint for an owner counts as if the owner had applied the operation.
    HintCountsAsOwner,
    /// An answer that comes twice counts as that of another owner.
    RepeatedAnswerCounts,
    /// Fallback nodes count although only owners may.
    FallbacksCountAsOwners,
    /// Fallback replicas are forgotten at a restart.
    FallbacksForgotten,
    /// A fallback replica ends without its actor being sealed.
    FallbackNotSealed,
    /// Hints expire although no owner is known to have their operation.
    LastCopyHintExpires,
    /// A removal has no read phase, so it removes only the versions that its coordinator has.
    RemovalReadsLocalOnly,
    /// A deposed primary keeps its proposals, as if they were committed.
    NothingRewound,
    /// A follower applies a proposal when it arrives.
    AppliedWhenHeld,
    /// A follower that has promised a later term still holds the proposals of the earlier one.
    OldTermHeld,
    /// A restart forgets a promise.
    PromiseForgotten,
    /// A primary counts itself for a proposal before its flush has ended.
    CountedUnflushed,
    /// A winner inherits the longest tail, whichever term its owner has accepted.
    LongestTailWins,
    /// A winner inherits no proposals.
    TailNotInherited,
    /// A winner leads before a majority has accepted its term.
    OpenedAlone,
    /// A follower accepts a term before it has what that began with.
    AcceptedBeforeCatchingUp,
    /// Answers to fetches show proposals that are not committed.
    ProposalsServed,
    /// A write at a lower level is committed ahead of the proposals that it may rest on.
    MergingWriteOvertakes,
    /// The only owner of a shard answers a write although that is a proposal.
    SoleOwnerSkipsCommit,
    /// A call that changes nothing is answered although it has seen a proposal.
    UnchangedAnsweredAtOnce,
    /// A new or emptied owner knows nothing of the terms that its sources have accepted.
    TermNotBootstrapped,
    /// A follower reports to an emptied replica while it holds the proposals of a lost primary.
    TailOfLostPrimaryUnreported,
    /// A follower that is behind in some shards holds proposals in others, and claims causal order.
    HeldWithoutCauses,
    /// A follower holds the proposals of a removed primary whose actor it has frozen or sealed.
    HeldAfterFreeze,
    /// An operation is applied before those that it supersedes have arrived.
    DependenciesIgnored,
    /// A node goes on minting as an actor of which its peers know more than it does.
    RollbackIgnored,
    /// Data is timed by the local wall clock instead of cluster time.
    WallClockFollowed,
    /// Any owner writes a bounded counter, and any acknowledgement counts.
    BoundedWithoutPrimary,
    /// A receiver adds the giver's total to its own.
    ReceiveAdds,
    /// A bounded counter that is created again uses the same accounts.
    GenerationReused,
    /// A home is changed without waiting for the members.
    HomeChangedAtOnce,
    /// Writes for the nearest owner run there, although their keyspace has a home.
    NearBesideHome,
    /// A datacenter that cannot reach the home runs calls although it should refuse them.
    AwayMerges,
    /// A batch counts as decided once it is written, without the check.
    DecisionUnchecked,
    /// A new leader drops the proposal that it finds.
    ProposalDropped,
}
