//! Transactions that a lost primary had written and not sent reach the present one later, shard by
//! shard. So that no command sees half of one, the primary fetches all that a node has as soon as
//! that may begin, and commands about several shards wait for it.

use causality::{Instant, NodeId};
use storage::Store;

use super::{Primaries, Purpose};
use crate::event::Outbox;
use crate::node::Node;

/// How long commands wait at most.
const PATIENCE_MS: u64 = 300;

impl Primaries {
    pub(super) fn is_reconciling(&self, now: Instant) -> bool {
        now < self.reconciling_until
            && self.questions.values().any(|(_, purpose)| *purpose == Purpose::Reconcile)
    }
}

impl Node<dyn Store> {
    /// Fetches what a node has of every shard, if this one is primary of all.
    pub(crate) fn reconcile(&mut self, now: Instant, peer: NodeId, out: &mut Outbox) {
        let is_primary = self.has_primaries() && self.primaries.leads_all(now);
        if !is_primary || !self.topology.is_near(peer) || self.primaries.is_reconciling(now) {
            return;
        }
        self.primaries.reconciling_until = now.plus(PATIENCE_MS);
        for shard in 0..self.topology.shard_count() {
            if self.topology.is_reader(shard, peer) {
                self.ask_what_is_missing(now, (peer, shard), Purpose::Reconcile, out);
            }
        }
    }
}
