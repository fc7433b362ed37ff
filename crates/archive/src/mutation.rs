//! Known-wrong variants of the rules, each behind a switch that only the simulator can set.

/// One wrong rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "mutation"), expect(unreachable_pub, reason = "set by the suite only"))]
pub enum Mutation {
    /// A log is entered without the proof that it has all that the archive lacks.
    EnteredAnywhere,
    /// Each operation is a unit, with its own time.
    CutByOperationTime,
    /// A unit may be earlier than what the archive already has.
    TimeNotClamped,
    /// An entry is taken although it is only a proposal.
    ProposalTaken,
    /// While a primary has an uncommitted write, all that it logs gets the date of that write.
    ProposalHoldsDatesBack,
    /// A base is taken to continue the log, whatever it holds.
    GapIgnored,
    /// What an unordered node has logged is taken to be whole.
    DisorderIgnored,
    /// A follower's log is taken to have all acknowledged writes.
    FollowerTrusted,
    /// Writes that count later than they were made leave no doubt.
    LatenessUnsaid,
    /// Writes that the cluster has lost stay in the archive.
    LostWritesKept,
    /// An object of the log replaces one that is there.
    LogOverwritten,
    /// Retention keeps the first base after its limit, and not the last before.
    RetentionDropsBase,
    /// The feed says nothing when keys expire.
    ExpiryUnsaid,
    /// The feed takes a clear for a deletion, whatever survives it.
    ClearMeansDeleted,
    /// The feed says nothing of what a new base has changed.
    BaseUnsaid,
}

#[cfg(feature = "mutation")]
impl Mutation {
    /// All of them.
    pub const ALL: [Self; 15] = [
        Self::EnteredAnywhere,
        Self::CutByOperationTime,
        Self::TimeNotClamped,
        Self::ProposalTaken,
        Self::ProposalHoldsDatesBack,
        Self::GapIgnored,
        Self::DisorderIgnored,
        Self::FollowerTrusted,
        Self::LatenessUnsaid,
        Self::LostWritesKept,
        Self::LogOverwritten,
        Self::RetentionDropsBase,
        Self::ExpiryUnsaid,
        Self::ClearMeansDeleted,
        Self::BaseUnsaid,
    ];
}
