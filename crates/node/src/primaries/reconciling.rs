//! Reconciliation: a failed primary's unsent transactions reach the current primary later, shard by
//! shard. So that no command sees half of one, the primary fetches all shards from a peer once they
//! may arrive, and multi-shard commands wait for it.

use causality::{Instant, NodeId};

use super::{Primaries, Purpose};
use crate::context::Context;

/// The longest time that commands wait for reconciliation.
const TIMEOUT_MS: u64 = 300;

impl Primaries {
    pub(super) fn is_reconciling(&self, now: Instant) -> bool {
        now < self.reconciling_until
            && self.fetches.values().any(|(_, purpose)| *purpose == Purpose::Reconcile)
    }

    /// Fetches every shard's missing operations from a peer, if this node is primary of all shards.
    pub(crate) fn reconcile(&mut self, cx: &mut Context, peer: NodeId) {
        let is_primary = self.leads_all(cx.now);
        if !is_primary || !cx.topology.is_near(peer) || self.is_reconciling(cx.now) {
            return;
        }
        self.reconciling_until = cx.now.plus(TIMEOUT_MS);
        for shard in 0..cx.topology.shard_count() {
            if cx.topology.is_reader(shard, peer) {
                self.fetch_missing(cx, peer, shard, Purpose::Reconcile);
            }
        }
    }
}
