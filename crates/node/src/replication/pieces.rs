//! Transactions that are too large for one message: their pieces are collected, and applied
//! together.
//!
//! Invariant: no piece is applied unless all have arrived. A transaction of which one is lost is
//! fetched later, from a log that has all of it.

use std::collections::BTreeMap;

use causality::{Instant, NodeId};
use sorted::VecMap;
use wire::{RequestId, ShardOps};

/// How long the next piece is waited for.
const TIMEOUT_MS: u64 = 30_000;

/// The incomplete transactions, at most one of each peer.
#[derive(Debug, Default)]
pub(crate) struct Pieces {
    by_peer: VecMap<NodeId, Collected>,
}

#[derive(Debug)]
struct Collected {
    transaction: RequestId,
    parts: BTreeMap<RequestId, ShardOps>,
    deadline: Instant,
}

impl Pieces {
    /// Adds one of a transaction's `count` pieces; returns them all, in order, with the last.
    pub(crate) fn collect(
        &mut self,
        now: Instant,
        from: NodeId,
        (transaction, count): (RequestId, u64),
        part: ShardOps,
    ) -> Option<wire::Parts> {
        let earlier = self.by_peer.remove(&from).filter(|one| one.transaction == transaction);
        let mut parts = earlier.map(|one| one.parts).unwrap_or_default();
        parts.insert(part.request, part);
        if parts.len() as u64 >= count {
            return Some(parts.into_values().collect());
        }
        self.by_peer.insert(from, Collected { transaction, parts, deadline: now.plus(TIMEOUT_MS) });
        None
    }

    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.by_peer.remove(&peer);
    }

    pub(crate) fn time_out(&mut self, now: Instant) {
        self.by_peer.retain(|_, one| now < one.deadline);
    }
}
