//! A node's status and measurements as plain data, which all surfaces read.

use causality::{Dot, Instant, NodeId};
use replica::KeySize;
use sorted::VecMap;
use storage::Store;

use super::status::Status;
use crate::ledger::report::LedgerReport;
use crate::losses::{LossKind, LossRecord};
use crate::node::Node;
use crate::observations::Observation;

/// A node's current status, and its measurements since it started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Introspection {
    /// Its state and its peers.
    pub status: Status,
    /// How far in the past clocks are compared, so that writes in flight do not look missing.
    pub lag_ms: u64,
    /// The convergence of its writes.
    pub ledger: LedgerReport,
    /// Conflicts on this node: values written concurrently with another value.
    pub conflicts: u64,
    /// Of those, the losers that a later write has removed.
    pub losers_removed: u64,
    /// The acknowledged writes that this node has seen lost or undone.
    pub losses: VecMap<LossKind, LossRecord>,
}

impl Introspection {
    /// Returns how many losses of a kind the node has counted.
    #[must_use]
    pub fn loss_count(&self, kind: LossKind) -> u64 {
        self.losses.get(&kind).map_or(0, |record| record.count)
    }
}

impl Node<dyn Store> {
    /// Returns the number of the latest term that this node knows of a shard.
    #[must_use]
    pub fn term_of(&self, shard: u16) -> u64 {
        self.coordinator.primaries.term_of(shard)
    }

    /// Returns the number of the term under which this node is primary of a shard.
    #[must_use]
    pub fn own_term(&self, shard: u16) -> Option<u64> {
        self.coordinator.primaries.own_term(shard)
    }

    /// Returns whether this node had the lease of a shard at its last event.
    #[must_use]
    pub fn has_lease(&self, shard: u16) -> bool {
        self.coordinator.primaries.leads(self.cx.now, shard)
    }

    /// Returns the shards whose lease this node has at `now`, even if it has been paused since its
    /// last event.
    #[must_use]
    pub fn leased_shards(&self, now: Instant) -> Vec<u16> {
        self.coordinator.primaries.leased(now).iter().collect()
    }

    /// Returns whether this node's replica lacks an operation, and would take it under that dot.
    #[must_use]
    pub fn may_still_apply(&self, shard: u16, dot: Dot) -> bool {
        self.cx.replicas.get(shard).is_some_and(|replica| replica.may_arrive(dot))
    }

    /// Has the node record its [`Observation`]s from now on. The driver must take them.
    pub fn record_observations(&mut self) {
        self.cx.observations.get_or_insert_default();
    }

    /// Returns the observations since the last call.
    pub fn take_observations(&mut self) -> Vec<Observation> {
        self.cx.observations.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Returns the largest keys that the walk over all keys has seen, the largest first.
    #[must_use]
    pub fn largest_keys(&self) -> Vec<KeySize> {
        self.maintenance.walk.largest(&self.cx).0
    }

    /// Collects the status and all measurements.
    #[must_use]
    pub fn introspect(&self, now: Instant) -> Introspection {
        let members = &self.cx.membership.roster.view;
        let datacenter_of =
            |node: NodeId| members.get(node).map(|member| member.datacenter.clone());
        let conflicts = self.cx.replicas.values().map(replica::Replica::conflicts);
        let (conflicts, losers_removed) =
            conflicts.fold((0, 0), |sum, one| (sum.0 + one.met, sum.1 + one.losers_removed));
        Introspection {
            status: self.status(),
            lag_ms: self.cx.ledger.lag.lag_ms(),
            ledger: self.cx.ledger.report(self.cx.steady_time_at(now), datacenter_of),
            conflicts,
            losers_removed,
            losses: self.cx.losses.records.clone(),
        }
    }
}
