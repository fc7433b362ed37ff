//! Known-wrong variants of the node's rules, each behind a switch that only the test suite can set:
//! if no test fails when a rule is broken, the rule is not tested.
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
    /// A transaction travels shard by shard.
    PartsSentAlone,
    /// The exchange fetches by cell.
    FetchedByCell,
    /// A read fetches its keys ahead of their causes.
    KeyFetchedEarly,
    /// A page of the log is applied although it ends within a unit.
    PageCutAnywhere,
    /// A page of the log has one shard after the other.
    PageByShard,
    /// Each operation of a unit has its own time.
    TimePerOperation,
    /// A node that takes something out of order does not say so.
    DisorderUnsaid,
    /// A snapshot suspends the order only after the checkpoint that installs it.
    DisorderSaidLate,
    /// A node that has lost the end of its log fetches it by cell.
    RefilledByCell,
    /// A unit does not name its node's previous one.
    OwnPredecessorOmitted,
    /// After a start, a node's first unit does not name what the node had before.
    #[cfg(feature = "mutation")]
    CausesForgottenAtStart,
    /// A unit does not name what a snapshot sync has brought.
    CausesForgottenAtSnapshot,
    /// A unit that has waited too long is applied without its causes.
    AppliedWhenOverdue,
    /// A page of the log has only the operations that its source has minted.
    OwnOperationsOnly,
    /// A page that lacks truncated operations counts as whole.
    SkippedTakenForWhole,
    /// A node that orders each shard alone serves a page of several as ordered.
    PageWiderThanScope,
    /// A node that orders each shard alone takes a cause in another shard for all before it.
    UnitWiderThanScope,
    /// A primary passes a page on without its own causes.
    PassedOnWithoutCauses,
    /// The owners of a datacenter take turns as its relay.
    RelaysRotate,
    /// A primary answers a read at a quorum from its own data.
    PrimaryReadsAlone,
    /// The log does not set a transaction apart, so what a crash leaves of it is replayed.
    UnfinishedReplayed,
    /// Peers fetch the writes of a transaction that has not ended.
    ServedInTransaction,
    /// A write is answered from its receipt, whether or not the next primary began with it.
    ReceiptTrusted,
    /// A shard is dropped as soon as the view says that others own it.
    DroppedEarly,
    /// A shard loses copies before those that stay have caught up.
    ShrunkWithoutCatchingUp,
    /// While shards move, a write satisfies its level among the old owners alone.
    LevelInOldOwnersOnly,
    /// A new owner counts as bootstrapped before it has fetched anything.
    ServedBeforeReady,
    /// A view counts as settled before the other members have it.
    ViewSettledEarly,
    /// A node that is cut off while members change is forgotten as an owner at once.
    UnreachableOwnerDropped,
    /// The id of a removed node is reused.
    IdReused,
    /// A member that seems to be down is removed.
    DetectorRemoves,
    /// A node that was away while a member came and went skips the bootstrap of its shards.
    RejoinSkipsBootstrap,
    /// That a peer has adopted a view is forgotten if its link breaks before the next round.
    AdoptionForgotten,
    /// A node says that earlier views are over only once no change of members is under way.
    EarlierViewsEndAtRest,
    /// A bootstrapping replica accepts a snapshot from any node.
    BootstrapFromAnyNode,
    /// A bootstrapping replica accepts no snapshot from an owner that is only gaining the shard.
    NewOwnerIsNoSource,
    /// A read with a staleness bound waits for every owner that responds, until it fails.
    BoundAwaitsAllOwners,
    /// A primary takes a unit whose cause it has only proposed.
    ProposalTakenForCause,
    /// A primary with proposals takes pages of a log after its lease has ended.
    PageTakenWithoutLease,
    /// A page whose hashes are compared is timed over both of its round trips.
    BothTripsTimed,
    /// A snapshot sync begins with one page in flight, however many the snapshot has.
    SnapshotSizeIgnored,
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
    /// The answer to a forwarded call is matched to the oldest one.
    AnswerToAnyCall,
    /// What a session has seen is forgotten.
    SessionForgotten,
    /// A transaction waits for its session only in the shard that it is routed by.
    SessionOfFirstShard,
    /// A fallback node runs a script, a pop or a removal without what its session has seen.
    FallbackWriteReadsLess,
    /// Any owner runs calls that are for the primary.
    PrimaryBypassed,
    /// A new primary starts without fetching what its voters have.
    PrimaryNotCaughtUp,
    /// A node that has just started votes and counts as if it had never voted.
    VotesForgotten,
    /// A write whose reply depends on the order of calls runs although there is no primary.
    AnsweredWithoutPrimary,
    /// A primary's lease outlasts the election timeout.
    LeaseTooLong,
    /// A primary whose port refuses connections is replaced before its lease has run out.
    RefusalEndsLease,
    /// An owner that hears of a later term votes as if it had confirmed no earlier one.
    HearsayEndsLease,
    /// Any datacenter keeps one of a key's types.
    TypeKeptAnywhere,
    /// An owner that is far behind stands for election like any other.
    LaggardStands,
    /// The first owner gets its shards back one by one, while it is still catching up.
    HandedToLaggard,
    /// A node that has asked to take over is still preferred after it has given the shards up.
    WantedAfterRelease,
    /// Claims and votes wait behind data.
    HeartbeatsQueued,
    /// A node that is busy is taken for silent.
    BusyIgnored,
    /// A busy primary keeps its term although an owner may have restarted and forgotten its vote.
    BusyOutlastsRestart,
    /// A follower that has been paused blames its primary for the silence.
    PauseTakenForSilence,
    /// A forwarded transaction holds no later call back, though it may have to wait for the disk.
    AttemptOvertaken,
    /// Calls that were forwarded to a silent primary wait for their timeout.
    SilentPrimaryAwaited,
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
    /// One fallback node substitutes for several owners, and counts for each.
    OneFallbackForAll,
    /// Fallback replicas are forgotten at a restart.
    FallbacksForgotten,
    /// A fallback replica ends without its actor being sealed.
    FallbackNotSealed,
    /// Every fallback replica mints as the same actor.
    FallbackActorReused,
    /// Hints expire although no owner is known to have their operation.
    LastCopyHintExpires,
    /// A hint may expire because an owner that has it seems up, although it may have died.
    HolderPresumed,
    /// An actor is frozen before every owner has its operations, and a read counts a peer although
    /// some were refused.
    RefusalForgotten,
    /// A frozen replica leaves the actor's operations out of a peer's log, and takes later ones.
    FrozenRefusesLog,
    /// Hints are dropped when they are sent, not when they are acknowledged.
    HintDroppedWhenSent,
    /// Writes that are not acknowledged in time are not hinted.
    TimeoutNotHinted,
    /// A forwarded write is retried at another owner when the first is lost.
    LostWriteRetried,
    /// A write also supersedes versions that its context does not name.
    ContextIgnored,
    /// Local levels are met in any datacenter.
    LocalMetElsewhere,
    /// A removal has no read phase, so it removes only the versions that its coordinator has.
    RemovalReadsLocalOnly,
    /// Actors of earlier incarnations stay in clocks for ever.
    ActorsNeverRetired,
    /// Actors are retired while they still mint.
    RetiredTooEarly,
    /// An owner that reported equal versions is not asked again when the key changes locally.
    ChangedKeyNotReread,
    /// Actors are retired while fallback nodes hold what they minted.
    RetiredDespiteHints,
    /// Keys are purged once expired by this node's clock, even if other owners have extended them.
    ReapedByClock,
    /// An increment that has raced a reset brings its entry's whole totals back.
    NoFloors,
    /// While a datacenter is down, even the expired keys that it has are deleted.
    ReapedInOutage,
    /// A datacenter counts as cut off since the reaping node has lost its own links to it.
    CutOffByOwnLinks,
    /// A peer that has had no reason to speak counts as silent.
    UnwatchedTakenForSilent,
    /// A node forwards calls to a primary without asking for its claims.
    PrimaryUnwatched,
    /// The link on which a write is stuck stays when the write is given up.
    StuckLinkKept,
    /// It stays if the peer is heard, although that answers no call.
    HeardLinkKept,
    /// A call that was forwarded to the primary of one term may run in a later one.
    CallOutlivesTerm,
    /// A forwarded call that waits for a primary may run after its link has broken.
    CallOutlivesLink,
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
    /// A follower keeps the proposals that a new term has dropped.
    DroppedProposalsKept,
    /// Answers to fetches show proposals that are not committed.
    ProposalsServed,
    /// A write at a lower level is committed ahead of the proposals that it may rest on.
    MergingWriteOvertakes,
    /// Such a write is answered before its commit is logged.
    MergingCommitUnlogged,
    /// A primary logs a commit only with its next write, however long that takes.
    IdleCommitUnlogged,
    /// The only owner of a shard answers a write although that is a proposal.
    SoleOwnerSkipsCommit,
    /// A call that changes nothing is answered although it has seen a proposal.
    UnchangedAnsweredAtOnce,
    /// An owner counts for a read of several owners while it holds undecided proposals.
    HeldIgnoredByReads,
    /// A transaction that the node stops keeps what it has written.
    AbortKeepsWrites,
    /// A new or emptied owner knows nothing of the terms that its sources have accepted.
    TermNotBootstrapped,
    /// A term inherits from a follower that has left a damaged shard out of its proposals.
    PartialTailInherited,
    /// A primary continues the counters' entries of the last term, whoever has elected it.
    LineageInheritedInDoubt,
    /// An increment that needs no majority continues the entry of its datacenter's primaries.
    MergingWriteShared,
    /// A bootstrap waits for the proposals of its sources, although no term may ever decide them.
    BootstrapAwaitsPrimary,
    /// A follower reports to an emptied replica while it holds the proposals of a lost primary.
    TailOfLostPrimaryUnreported,
    /// An idle primary never asks a follower again that has left a shard out.
    LackingUnasked,
    /// An owner learns which actors are sealed only from the answers to its own fetches.
    SealsOnlyFetched,
    /// A damaged replica is not emptied while the sound owner has undecided proposals.
    RebuildAwaitsProposals,
    /// Held proposals are applied as far as a rebuilt peer has them, and causal order is claimed.
    UnevenClocksTrusted,
    /// A node follows the primary of a single shard, and claims causal order across all.
    TermNarrowerThanScope,
    /// A follower that is behind in some shards holds proposals in others, and claims causal order.
    HeldWithoutCauses,
    /// A follower holds the proposals of a removed primary whose actor it has frozen or sealed.
    HeldAfterFreeze,
    /// A write that began without a majority runs without the primary, although one is back.
    StandInAfterReading,
    /// A reply releases the earlier events of all shards, also of those that commit apart.
    EventsOfOtherScopes,
    /// A follower keeps its tail when another process opens a term of the same number.
    ReusedTermKept,
    /// What no root of a document leads to is removed although this replica may have lost a row.
    DocumentsSweptUnverified,
    /// The winner of a tie keeps a term below the one that its rival's voters follow.
    TieWonBelowRival,
    /// A winner waits no longer to open its term than twice what it waits for votes.
    OpeningCutShort,
    /// A winner does not open its term while its previous attempt to open one is still there.
    OldOpeningBlocksNext,
    /// A primary whose term took long to open steps down before its first claim is answered.
    TenureSpentOnOpening,
    /// A write that needs both of two owners is answered before the follower has applied it.
    PairOnlyHolds,
    /// Rows are compared even if the clocks differ.
    ComparedUnsettled,
    /// Rows that differ are reported as equal.
    DifferenceUnseen,
    /// Two owners are made equal by removing what one of them has lost.
    RepairedByRemoval,
    /// A version is restored from a peer without proof that it was lost.
    RepairedUnproven,
    /// Lost versions are restored without being counted or reported.
    RepairedUncounted,
    /// A shard whose rows are untrusted is still read and written.
    DamagedServed,
    /// A damaged shard is emptied before another owner has all its operations.
    EmptiedWithoutCopy,
    /// Verification ignores its rate limit.
    VerificationUnpaced,
    /// A shard is compared with one other owner only.
    OneOwnerVerified,
    /// A call fetches only its keys, even if its session has seen more of the shard.
    SessionFetchesKeysOnly,
    /// A truncated answer is treated as complete.
    TruncationIgnored,
    /// An operation is applied before those that it supersedes have arrived.
    DependenciesIgnored,
    /// The acknowledgement of a relay counts for all its targets.
    RelayCountsForAll,
    /// The ledger tracks no writes; this also measures the cost of tracking.
    WritesUnwatched,
    /// After a restart, writes that were truncated from the log count as replicated everywhere.
    TruncatedMeansReplicated,
    /// A relay applies a write and does not pass it on.
    RelayDoesNotForward,
    /// A write is not resent to the targets of a lost relay.
    LostRelayNotReplaced,
    /// Writes are hedged to a second owner, like reads.
    WritesHedged,
    /// A call starts although an earlier one of its session has not run yet.
    PipelineUnordered,
    /// A primary runs the rest of a sequence although it has delayed or refused one of its calls.
    SequenceContinued,
    /// A call that had changed nothing is sent again, although those behind it have run.
    OvertakenCallRetried,
    /// A primary runs the rest of a sequence while one of its calls reads other owners.
    SequenceNotHeld,
    /// A stale owner answers a read before it has repaired itself.
    RepairedLater,
    /// An owner that does not answer is waited for, and no other one is asked.
    ReadNeverHedged,
    /// A peer's request is handled even after its timeout.
    DeadlineIgnored,
    /// A founder that has lost its disk assumes that the cluster is new.
    DiskLossIgnored,
    /// A replica that has forgotten counts itself as a witness.
    OwnWitness,
    /// Replicas that have forgotten count each other as witnesses.
    ForgetfulSourceCounts,
    /// A source that ranks `Local` is taken for a witness of the whole cluster.
    LocalSourceIsWhole,
    /// A replica that ranks `Local` counts for `quorum`.
    LocalCountsForQuorum,
    /// The only owner in a datacenter needs no source after it has forgotten.
    NoSourceNeeded,
    /// A replica without a rank counts for writes.
    AnswerOfNoWitnessCounts,
    /// An open write keeps the acknowledgement of an owner that has forgotten since.
    ForgottenAcknowledgementKept,
    /// After a restart every replica ranks `Whole`.
    RankUnsaved,
    /// A replica serves nothing before it ranks `Whole`.
    LocalWaitsForWhole,
    /// A primary that has crashed is taken to have forgotten.
    CrashForgets,
    /// Primaries and leaders stay, although another node hears more datacenters.
    UnfitLeaderStays,
    /// A datacenter leads a linearizable keyspace, although owners that it needs follow another.
    OutvotedLeads,
    /// Operations that a seal excludes keep their old dots.
    RemintSkipped,
    /// A node goes on minting as an actor of which its peers know more than it does.
    RollbackIgnored,
    /// Data is timed by the local wall clock instead of cluster time.
    WallClockFollowed,
    /// Expired data is removed even while cluster time is uncertain.
    TimeTrusted,
    /// Any owner writes a bounded counter, and any acknowledgement counts.
    BoundedWithoutPrimary,
    /// Of the siblings of an account, only one counts.
    AccountSiblingsIgnored,
    /// A datacenter counts the gifts that it sees in the giver's account.
    GiftReadFromGiver,
    /// A giver tells its total before the gift is acknowledged.
    GiftToldEarly,
    /// A giver in debt tells its whole total.
    DebtIgnored,
    /// A receiver adds the giver's total to its own.
    ReceiveAdds,
    /// The value of a bounded counter is all that was added less all that was taken.
    BoundedValueIsNet,
    /// A bounded counter that is created again uses the same accounts.
    GenerationReused,
    /// Accounts are removed as soon as one owner sees no generation for them.
    AccountsSweptEarly,
    /// A home runs a call before it has what the caller's datacenter had.
    HomeCallEarly,
    /// A home's answer is passed on before what the home had is here.
    HomeAnswerEarly,
    /// A home's answer is passed on when only the primary has what the home had.
    HomeAnswerUnconfirmed,
    /// A home is changed without waiting for the members.
    HomeChangedAtOnce,
    /// A new home does not fetch what the others wrote.
    HomeNotCaughtUp,
    /// A new home insists on reading from every owner that responds.
    HomeAwaitsAllOwners,
    /// A member says that it has stopped for a change of home while a proposal is undecided.
    StoppedWithProposal,
    /// An absent member is left out of a change of home by any owner, although it may be primary.
    FencedByAnyOwner,
    /// Owners that have stopped for a change of home vote for a member that has not.
    LatecomerElected,
    /// Empty founders begin to serve when all have met.
    FoundedUnasked,
    /// The process that has founded a cluster may begin any shard empty later.
    FoundedAgain,
    /// A shard that all its owners have lost begins empty by itself.
    LostShardBeginsEmpty,
    /// An owner that was empty is not asked again when it comes back with its old disk.
    EmptyReportKept,
    /// A datacenter that has lost a majority of its disks spends what its account still shows.
    AccountKeptAfterLoss,
    /// A founder has forgotten if the roster tells of its first rank before it does so itself.
    OldStandingTakenForLoss,
    /// A node that was away while another joined takes its disk for lost.
    MissedJoinTakenForLoss,
    /// A stream is read up to any entry that every owner has.
    SettledWhenStable,
    /// Writes for the nearest owner run there, although their keyspace has a home.
    NearBesideHome,
    /// A datacenter that cannot reach the home runs calls although it should refuse them.
    AwayMerges,
    /// Every removal counts as an element that was handed out.
    AlarmOnAnyRemoval,
    /// A batch counts as decided once it is written, without the check.
    DecisionUnchecked,
    /// A batch that only reads is answered without the check.
    AgreedReadUnchecked,
    /// A new leader reads the record without having written its promise.
    PromiseUnwritten,
    /// A new leader drops the proposal that it finds.
    ProposalDropped,
    /// The longest proposal wins, not the one with the highest ballot.
    LongestProposalWins,
    /// A batch is applied and sent before it is decided.
    AppliedUndecided,
    /// An owner acknowledges a record before it is durable.
    AgreementUnflushed,
    /// The check of a batch begins together with its write.
    CheckOverlapsWrite,
    /// A decided batch leaves the record before a quorum has its operations.
    BatchForgottenEarly,
    /// A new leader answers reads before the proposal that it has found is decided.
    ReadBeforeTakeover,
    /// A primary takes writes although a follower with other shards is above `maxmemory`.
    FullFollowerIgnored,
    /// Two candidates that have stood together vote for each other.
    RivalsBothGiveWay,
    /// A candidate whose turn has come stands only at its next periodic work.
    TurnAwaitsTick,
    /// A node that loses its majority runs the calls that it was sent for the primary.
    ParkedRunUnordered,
    /// Writes run in place until the turn ends, also when the lease has run out.
    LeaseOfTurn,
    /// A bundle is answered before other owners have its writes.
    BundleAheadOfUnit,
    /// An owner knows only of the reads that it has served itself.
    UsesNotShared,
    /// A transaction that has run in place is answered before other owners have its writes.
    TransactionAheadOfUnit,
    /// A session is not told what its commands in a bundle have seen and written.
    BundleNotSeen,
    /// A bundle does not carry what its sessions have seen at other nodes.
    BundleWithoutNeeds,
    /// Messages and wake-ups are handled before the turn is sealed.
    EventBeforeSeal,
    /// A call that cannot join a turn runs before that is sealed.
    CallBeforeSeal,
    /// The writes of a turn are one unit, also if their shards have different owners.
    UnitAcrossScopes,
    /// The changes of a turn leave before its unit has met its level.
    ChangesAheadOfUnit,
    /// A unit is acknowledged with the outcome of its last part.
    LastPartAcknowledged,
    /// A primary installs a snapshot before its followers have what that brings.
    PrimaryInstallsFirst,
    /// A primary reads another datacenter's log however far its followers lag.
    FollowersOutrun,
    /// A node does not tell its neighbours that it reads a backlog from another datacenter.
    BacklogUnannounced,
    /// Two fetches of one backlog from another datacenter both go on.
    RivalFetchKept,
    /// A page from another datacenter is asked for again when it is overdue, though it is not lost.
    SlowPageAskedAgain,
    /// A follower fetches nothing from its primary for a shard that awaits a snapshot.
    ProposalAwaitsSnapshot,
    /// A page of the log leaves out the entries below a floor that a snapshot has raised.
    FloorHidesEntries,
    /// A snapshot is copied from afar although the primary has it, and waits.
    FarSourceKept,
    /// The expired keys in another datacenter's backlog take the room of live ones.
    BacklogEvicts,
    /// Live keys are evicted while expired ones wait for an owner that is far behind.
    ExpiredKeysKept,
    /// A forwarded write gets a login only if its primary has heard of the setting.
    WinningDeletesNotForwarded,
}
