//! The keys that have changed, for client-side caching.
//!
//! The node that serves a key's reads reports its changes, wherever they were written. If another
//! owner did, a client might reread before the primary has the write, and cache the old value.

use causality::{Instant, Millis, NodeId};
use storage::Store;

use super::Node;
use crate::event::KeyOf;

impl Node<dyn Store> {
    /// Returns the keys changed since the last call, in shards that have no other primary, and
    /// keeps tracking changes. The empty key means that any key may have changed.
    pub fn take_changes(&mut self, now: Instant) -> Vec<KeyOf> {
        let all =
            self.cx.replicas.iter_mut().map(|(shard, replica)| (shard, replica.take_changes()));
        let mut changed: Vec<_> = all.filter(|(_, keys)| !keys.is_empty()).collect();
        changed.retain(|(shard, _)| {
            self.coordinator
                .primaries
                .primary_of(now, *shard)
                .is_none_or(|one| one == self.cx.config.me)
        });
        changed.into_iter().flat_map(|(_, keys)| keys).collect()
    }

    /// Stops tracking changed keys.
    pub fn ignore_changes(&mut self) {
        self.cx.replicas.iter_mut().for_each(|(_, replica)| replica.ignore_changes());
    }

    /// Marks the keys that expired after `from` and up to `until` as changed.
    pub fn note_expired(&mut self, from: Millis, until: Millis) {
        for (_, replica) in self.cx.replicas.iter_mut() {
            replica.note_expired(&mut self.cx.store, from, until);
        }
    }

    /// Returns whether a node is in this node's datacenter.
    #[must_use]
    pub fn is_near(&self, node: NodeId) -> bool {
        self.cx.topology.is_near(node)
    }
}
