//! The ledger's report, as plain data.

use causality::{Millis, NodeId};
use sorted::VecMap;

use super::Ledger;
use super::histogram::{Histogram, Micros};

/// The convergence of this node's writes. Times are in microseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LedgerReport {
    /// Operations minted here since the node started.
    pub minted: u64,
    /// The minted operations that every owner has confirmed.
    pub converged: u64,
    /// Operations that some owner is not known to have, also from before the start.
    pub open: u64,
    /// From minting to the answer to the client, one value per write request.
    pub answered: Histogram,
    /// From minting to the last owner's confirmation.
    pub everywhere: Histogram,
    /// Arrivals at an owner that its acknowledgement confirmed.
    pub closed_by_answer: u64,
    /// Arrivals that only the owner's clock confirmed: the acknowledgement was lost, or the write
    /// took another path.
    pub closed_by_clock: u64,
    /// By datacenter: the time until it confirms this node's writes (an upper bound), and the age
    /// of its writes on arrival here (subject to clock skew).
    pub arrivals: VecMap<String, Arrivals>,
    /// Every peer that shares a shard or has sent writes.
    pub peers: Vec<PeerLag>,
    /// The staleness that reads have observed.
    pub reads: Reads,
}

/// Arrivals between this node and the nodes of one datacenter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Arrivals {
    /// Writes of this node, from minting to the confirmation by an owner there.
    pub heard: Histogram,
    /// Writes of nodes there, their age when they arrived here.
    pub ages: Histogram,
}

/// How far a peer is behind this node's writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerLag {
    /// The peer's id.
    pub id: NodeId,
    /// Operations of this node that it is not known to have.
    pub writes_behind: u64,
    /// The age of the oldest of those operations.
    pub behind_micros: Option<u64>,
    /// From minting to the peer's confirmation.
    pub heard: Histogram,
}

/// What a sample of the reads at one owner has missed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reads {
    /// How many reads were compared with the other owners.
    pub compared: u64,
    /// How many of them missed a write that another owner had made by then.
    pub stale: u64,
    /// The age of the missing write; off by the clocks' skew.
    pub age: Histogram,
    /// How many more were sampled, and may be stale: some owner could not say.
    pub unknown: u64,
    /// How stale the last of those may have been; `None` if there is no bound.
    pub possible_age_ms: Option<u64>,
}

impl Reads {
    /// Records a sampled read that is only known to have all writes until a time, which may be 0.
    pub(crate) fn unknown(&mut self, read_at: Millis, until: Millis) {
        self.unknown += 1;
        self.possible_age_ms = (until > Millis(0)).then(|| read_at.minus(until.0).0);
    }

    /// Records a sampled read, and when the oldest write was made that it has missed.
    pub(crate) fn compared(&mut self, read_at: Millis, missed: Option<Millis>) {
        self.compared += 1;
        if let Some(missed) = missed {
            self.stale += 1;
            self.age.record(read_at.0.saturating_sub(missed.0) * 1_000);
        }
    }
}

impl Ledger {
    /// Builds the report; `datacenter_of` returns a peer's datacenter.
    pub(crate) fn report(
        &self,
        now: Micros,
        datacenter_of: impl Fn(NodeId) -> Option<String>,
    ) -> LedgerReport {
        let mut arrivals: VecMap<String, Arrivals> = VecMap::new();
        let mut peers = Vec::with_capacity(self.peers.len());
        for (id, stats) in &self.peers {
            if let Some(datacenter) = datacenter_of(*id) {
                let sum = arrivals.entry(datacenter).or_default();
                sum.heard.merge(&stats.heard);
                sum.ages.merge(&stats.ages);
            }
            let oldest = self.open.iter().filter_map(|(_, open)| open.oldest_behind(*id)).min();
            peers.push(PeerLag {
                id: *id,
                writes_behind: stats.behind,
                behind_micros: oldest.map(|oldest| now.since(oldest)),
                heard: stats.heard.clone(),
            });
        }
        LedgerReport {
            minted: self.minted,
            converged: self.converged,
            open: self.open_count,
            answered: self.answered.clone(),
            everywhere: self.everywhere.clone(),
            closed_by_answer: self.closed_by_answer,
            closed_by_clock: self.closed_by_clock,
            arrivals,
            peers,
            reads: self.reads.clone(),
        }
    }
}
