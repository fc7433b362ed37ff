//! The wrong rules that one test checks together.

use super::Mutation;

impl Mutation {
    /// Wrong rules of membership.
    pub const OF_MEMBERS: [Self; 5] = [
        Self::DroppedEarly,
        Self::LevelInOldOwnersOnly,
        Self::ServedBeforeReady,
        Self::IdReused,
        Self::DetectorRemoves,
    ];

    /// Wrong rules of calls, exchanges and snapshot syncs.
    pub const OF_CALLS: [Self; 24] = [
        Self::WriteAnsweredEarly,
        Self::ReadAnsweredEarly,
        Self::ReadResponsesIgnored,
        Self::BusyCounts,
        Self::AcknowledgedUnapplied,
        Self::AcknowledgementOfAnyCall,
        Self::TimeoutIsSuccess,
        Self::TwoIsOne,
        Self::ThreeIsTwo,
        Self::QuorumIsOne,
        Self::LocalQuorumIsOne,
        Self::EachQuorumIsLocal,
        Self::AllIsQuorum,
        Self::ForwardedTwice,
        Self::DoubtTakenForProof,
        Self::AnswerToAnyCall,
        Self::SessionForgotten,
        Self::RemovalNotMade,
        Self::RemovalNotSent,
        Self::FetchedRemovalDropped,
        Self::ExpiryForgotten,
        Self::TimeStandsStill,
        Self::ExpiredEarly,
        Self::SnapshotSyncEarly,
    ];

    /// Wrong rules of snapshot syncs that are caught only in runs with many syncs.
    pub const OF_SNAPSHOT_SYNCS: [Self; 3] =
        [Self::SnapshotSyncUnsaved, Self::SnapshotNotReplayed, Self::SnapshotNotJoined];

    /// The wrong rules of time that the simulator catches.
    pub const OF_TIME: [Self; 1] = [Self::WallClockFollowed];

    /// The wrong rules of bounded counters that the simulator catches.
    pub const OF_BOUNDED: [Self; 3] =
        [Self::BoundedWithoutPrimary, Self::ReceiveAdds, Self::GenerationReused];

    /// The wrong rules of homes that the simulator catches.
    pub const OF_HOMES: [Self; 3] =
        [Self::HomeChangedAtOnce, Self::NearBesideHome, Self::AwayMerges];

    /// The wrong rules of linearizable keyspaces that the simulator catches.
    pub const OF_AGREEMENT: [Self; 2] = [Self::ProposalDropped, Self::DecisionUnchecked];
}
