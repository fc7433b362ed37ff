//! The counters and status of verification.

use causality::Instant;
use replica::Condition;

use super::Verification;
use crate::context::Context;

/// Statistics of verification since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VerificationCounts {
    /// Comparisons that ended with equal rows.
    pub verified: u64,
    /// Comparisons that met clocks which differed, and were made again.
    pub apart: u64,
    /// Comparisons that met equal clocks and different rows: one side had lost rows.
    pub different: u64,
    /// Versions that were lost here and were restored from peers.
    pub restored: u64,
    /// Versions sent to peers that seemed to have lost them.
    pub offered: u64,
    /// Versions offered to this node that were not lost, as far as could be proven.
    pub refused: u64,
    /// Comparisons whose rows still differed after every possible repair.
    pub unrepaired: u64,
    /// Shards whose rows failed the integrity check.
    pub damaged: u64,
    /// Shards that were emptied because their rows were untrusted, and fetched again.
    pub rebuilt: u64,
    /// Bytes of requests and answers, roughly.
    pub bytes: u64,
}

/// Verification at this moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VerificationStatus {
    /// Its counters.
    pub counts: VerificationCounts,
    /// Pairs of a shard and another owner.
    pub pair_count: usize,
    /// Those that were seen equal since the node started.
    pub verified_count: usize,
    /// The oldest time at which any pair was last verified, or else created.
    pub oldest: Option<Instant>,
    /// Shards that are not used because their rows are untrusted.
    pub damaged_count: usize,
    /// Shards that have lost rows which are not known to be all back.
    pub repairing_count: usize,
}

impl Verification {
    /// How far the shards of this node are verified.
    pub(crate) fn verification(&self, cx: &Context) -> VerificationStatus {
        let (pair_count, verified_count, oldest) = self.schedule.tally();
        let replicas = || cx.replicas.values();
        let is_damaged =
            |condition| matches!(condition, Condition::Quarantined | Condition::Broken);
        VerificationStatus {
            counts: self.counts,
            pair_count,
            verified_count,
            oldest,
            damaged_count: replicas().filter(|one| is_damaged(one.condition())).count(),
            repairing_count: replicas().filter(|one| one.has_losses()).count(),
        }
    }
}
