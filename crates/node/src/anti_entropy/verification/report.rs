//! The counters and status of verification.

use causality::{Instant, NodeId};
use merkle::HashRange;
use replica::Condition;

use super::Verification;
use crate::context::Context;

/// The most leaves that a [`Descent`] names.
const LEAVES_COUNT_MAX: usize = 64;

/// Where the hash trees of two replicas with equal clocks have differed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Descent {
    /// The shard.
    pub shard: u16,
    /// The other replica.
    pub peer: NodeId,
    /// The way from the root to each of the first leaves that differed: a hexadecimal digit names
    /// the child on each level.
    pub leaves: Vec<String>,
}

impl Descent {
    pub(super) fn new(shard: u16, peer: NodeId, ranges: &[HashRange]) -> Self {
        let aligned_bits = |it: &HashRange| it.first.trailing_zeros().min(it.last.trailing_ones());
        let least_bits = ranges.iter().map(aligned_bits).min().unwrap_or(u64::BITS);
        let depth = (u64::BITS - least_bits).div_ceil(4).max(1);
        let shift = u64::BITS - 4 * depth;
        let leaves = ranges.iter().flat_map(|it| it.first >> shift..=it.last >> shift);
        let name = |leaf| format!("{leaf:0width$x}", width = depth as usize);
        Self { shard, peer, leaves: leaves.take(LEAVES_COUNT_MAX).map(name).collect() }
    }
}

/// Statistics of verification since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VerificationCounts {
    /// Comparisons that ended with equal rows.
    pub verified: u64,
    /// Comparisons in which the clocks differed.
    pub apart: u64,
    /// Comparisons that found equal clocks but different rows: one side had lost rows.
    pub different: u64,
    /// Versions that were lost here and were restored from peers.
    pub restored: u64,
    /// Versions sent to peers that seemed to have lost them.
    pub offered: u64,
    /// Versions offered to this node and refused, because their loss could not be proven.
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

/// The current status of verification.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VerificationStatus {
    /// Its counters.
    pub counts: VerificationCounts,
    /// The number of (shard, other owner) pairs.
    pub pair_count: usize,
    /// The pairs that have compared equal since the node started.
    pub verified_count: usize,
    /// The oldest time at which any pair was last verified, or else created.
    pub oldest: Option<Instant>,
    /// Shards that are not used because their rows are untrusted.
    pub damaged_count: usize,
    /// Shards with lost rows that are not known to be fully restored.
    pub repairing_count: usize,
    /// Shards that were opened without reading their rows, which is being made up for.
    pub unread_count: usize,
}

impl Verification {
    /// Whether every other owner of a shard has had the same rows as this one, after a time.
    pub(crate) fn is_equal_since(&self, cx: &Context, shard: u16, time: Instant) -> bool {
        let mut others = cx.topology.other_owners(shard).into_iter();
        others.all(|owner| self.schedule.is_verified_since((shard, owner), time))
    }

    /// Returns the status of verification for this node's shards.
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
            unread_count: replicas().filter(|one| one.is_unverified()).count(),
        }
    }
}
