//! Bounded staleness: up to which moment this replica provably has every owner's writes.
//!
//! When a comparison of clocks finds two owners equal as of a moment, everything that the other
//! one had minted until then is here: its hybrid clock never goes back, so nothing older follows.
//! The oldest such moment over all other owners bounds how stale an answer from here can be, up to
//! the skew of clocks. An owner that cannot be reached freezes the bound; it is never left out.

use causality::{Instant, Millis, NodeId};

use super::Context;

impl Context {
    /// Returns up to when a peer's writes to a shard are here; 0 when the two were never equal.
    pub(crate) fn complete_from(&self, peer: NodeId, shard: u16) -> Millis {
        let until =
            self.peers.get(&peer).and_then(|peer| peer.complete_until.get(usize::from(shard)));
        until.copied().unwrap_or_default()
    }

    /// Returns up to which moment the writes of every owner of a shard are here; 0 when that of
    /// some owner is not known at all.
    pub(crate) fn complete_until(&self, now: Instant, shard: u16) -> Millis {
        let others = self.topology.other_owners(shard).into_iter();
        others
            .map(|owner| self.complete_from(owner, shard))
            .min()
            .unwrap_or_else(|| self.time_at(now))
    }

    /// Returns for how long this node may have lacked what others of its datacenter have, over all
    /// its shards and everyone of them that can be reached; nothing when it was not compared with
    /// somebody yet.
    #[must_use]
    pub(crate) fn behind(&self, now: Instant) -> Option<Millis> {
        let shards = self.topology.shards_of(self.config.me);
        let pairs = shards.into_iter().flat_map(|shard| {
            let owners = self.topology.all_owners(shard).iter();
            let near = owners.filter(|owner| owner.is_local && owner.node != self.config.me);
            near.map(move |owner| (owner.node, shard))
        });
        let reachable = pairs.filter(|(owner, _)| self.is_reachable(*owner));
        let until = reachable.map(|(owner, shard)| self.complete_from(owner, shard)).min();
        match until {
            None => Some(Millis(0)),
            Some(Millis(0)) => None,
            Some(until) => Some(self.time_at(now).minus(until.0)),
        }
    }

    /// This node keeps nothing for an owner that was written before the moment that it returns.
    pub(crate) fn handed_over_until(&self, moment: Millis) -> Millis {
        // When it was written is not known of what is kept.
        if self.fallbacks.len() == 0 { moment } else { Millis(0) }
    }
}
