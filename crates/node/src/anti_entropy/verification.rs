//! Verification: every two owners of a shard check that equal clocks mean equal rows.
//!
//! Each owner compares each shard it owns with each other owner once per period: one message each
//! way if nothing differs. Where clocks are equal and rows are not, rows were lost: the hash trees
//! are walked to the ranges that differ, the versions there are listed, and each side sends those
//! that the other has lost. Nothing is ever removed. A shard that is written to all the time never
//! has equal clocks; it is walked too, and the log distinguishes operations in flight from losses.
//!
//! Invariants: every repair is counted and reported; a node asks for no more than its budget, which
//! shrinks while clients wait; one comparison of a shard at a time.

pub(crate) mod answering;
mod checking;
pub(crate) mod full_repair;
mod rate_limit;
pub(crate) mod rebuilding;
mod reinstating;
pub(crate) mod report;
mod schedule;

use causality::{Instant, NodeId};
use cells::OwnedCellAddress;
use merkle::{HashRange, Walk};
use sorted::VecMap;

use crate::notice::Notice;
use full_repair::Repairs;
use rate_limit::RateLimit;
use rebuilding::Rebuilding;
use report::{Descent, VerificationCounts};
use schedule::Schedule;

/// The state of verification at this node.
#[derive(Debug, Default)]
pub(crate) struct Verification {
    schedule: Schedule,
    repairs: Repairs,
    /// The comparisons under way, by shard.
    open: VecMap<u16, Check>,
    rate_limit: RateLimit,
    pub(crate) counts: VerificationCounts,
    pub(crate) last_descent: Option<Descent>,
    rebuilding: Rebuilding,
    /// Notices for the operator, not yet in the outbox.
    notices: Vec<Notice>,
    /// Versions restored since the last notice, by shard and source.
    restored: VecMap<(u16, NodeId), u64>,
    /// When verification must run next.
    wake: Instant,
    /// When the list of (shard, owner) pairs is next refreshed.
    next_follow: Instant,
}

/// One comparison with a peer.
#[derive(Debug)]
struct Check {
    peer: NodeId,
    /// The request in flight.
    request: wire::RequestId,
    step: Step,
    at: CheckState,
    /// How often the clocks differed.
    clock_mismatch_count: u32,
    /// How often the trees were walked because of rows that differ.
    rounds: u32,
    /// The clocks were never seen equal: versions are compared while operations are in flight.
    is_moving: bool,
}

/// The next request of a comparison.
#[derive(Debug)]
enum Step {
    /// Compare the summaries.
    Compare,
    /// Find the ranges where the hash trees differ.
    Walk(Box<Walk>),
    /// List the live versions in those ranges.
    List { ranges: Vec<HashRange>, after: Option<OwnedCellAddress> },
}

/// What a comparison waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CheckState {
    /// The time at which the next request is due.
    Due(Instant),
    /// The peer's response, until this deadline.
    Asked(Instant),
}

/// How a comparison ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// The rows are equal for all operations that both replicas have applied.
    Verified,
    /// The rows still differ after every possible repair.
    Unrepaired,
    /// The comparison could not be completed.
    Unknown,
}

impl Check {
    const fn new(peer: NodeId, now: Instant) -> Self {
        Self {
            peer,
            request: wire::RequestId(0),
            step: Step::Compare,
            at: CheckState::Due(now),
            clock_mismatch_count: 0,
            rounds: 0,
            is_moving: false,
        }
    }
}

impl Verification {
    /// Counts bytes that verification has sent or received.
    fn charge(&mut self, bytes: usize) {
        self.counts.bytes += bytes as u64;
        self.rate_limit.spend_bytes(bytes);
    }
}
