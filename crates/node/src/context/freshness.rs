//! Bounded staleness: the time up to which this replica provably has every owner's writes.
//!
//! When the exchange finds two owners' clocks equal as of some time, this replica has everything
//! that the peer minted until then: the peer's hybrid clock never goes back, so nothing older
//! follows. The oldest such time over all other owners bounds the staleness of a local read, up to
//! clock skew. An unreachable owner freezes the bound. Garbage collection never leaves it out,
//! since it may hold a write that it has not sent; reads go on with a majority of each datacenter.

use api::Level;
use causality::{Instant, Millis, NodeId, SKEW_BOUND_MS};
use smallvec::SmallVec;
use sorted::CompactSort as _;

use super::Context;
use crate::cluster::levels::{Owner, OwnerStatus, Owners};

/// After how long without progress the settled time is saved: an owner is away, and may stay so.
const STALLED_MS: u64 = 5_000;

/// Finds the time before which all writes are *settled*: every owner has them, and everything that
/// an owner wrote before it had them is here.
#[derive(Debug, Default)]
pub(crate) struct Settling {
    pub(crate) until: Millis,
    /// When the last three comparisons with all owners ended, each begun after the one before.
    marks: [Millis; 3],
    is_unsaved: bool,
}

impl Settling {
    pub(crate) fn resumed(until: Millis) -> Self {
        Self { until, ..Self::default() }
    }
}

impl Context {
    /// Of the three comparisons that follow a mark, the first shows that all earlier writes are
    /// here, the second that every owner has them, and the third that what it wrote before is here.
    pub(crate) fn advance_settling(&mut self) {
        let time = self.time();
        let [first, second, third] = self.settling.marks;
        let is_compared = |shard| self.complete_until(self.now, shard) > third.plus(SKEW_BOUND_MS);
        if self.clock.is_certain() && time < third.max(self.settling.until) {
            // Cluster time was wrong.
            self.settling = Settling::default();
        } else if self.clock.is_certain() && self.replicas.shards().all(is_compared) {
            let until = self.settling.until.max(first);
            self.settling = Settling { until, marks: [second, third, time], is_unsaved: true };
        } else if third.plus(STALLED_MS) < time && std::mem::take(&mut self.settling.is_unsaved) {
            self.store.ask_for_checkpoint();
        }
    }

    /// Returns the time up to which a peer's writes to a shard are here; 0 if never found equal.
    pub(crate) fn complete_from(&self, peer: NodeId, shard: u16) -> Millis {
        let until =
            self.peers.get(&peer).and_then(|peer| peer.complete_until.get(usize::from(shard)));
        until.copied().unwrap_or_default()
    }

    /// Returns the time up to which this replica has every owner's writes; 0 if that is unknown for
    /// some owner.
    pub(crate) fn complete_until(&self, now: Instant, shard: u16) -> Millis {
        let others = self.topology.other_owners(shard).into_iter();
        others
            .map(|owner| self.complete_from(owner, shard))
            .min()
            .unwrap_or_else(|| self.time_at(now))
    }

    /// Returns the time up to which this replica has what a majority of each datacenter had, and so
    /// every write that was acknowledged at `local_quorum`.
    pub(crate) fn majorities_complete_until(&self, shard: u16) -> Millis {
        self.groups_complete_until(shard, |owner| owner.datacenter, |_| false)
    }

    /// The same for a majority of each group of owners. Owners that `is_cleared` accepts count at
    /// any time.
    pub(crate) fn groups_complete_until(
        &self,
        shard: u16,
        group_of: impl Fn(&Owner) -> usize,
        is_cleared: impl Fn(&Owner) -> bool,
    ) -> Millis {
        let time = self.time();
        let until = |owner: &Owner| match (owner.status, self.peers.get(&owner.node)) {
            _ if is_cleared(owner) => time,
            (OwnerStatus::Unconfirmed, _) => Millis(0),
            (OwnerStatus::Former, _) | (_, None) => time,
            (OwnerStatus::Current, Some(peer)) => {
                let until = self.complete_from(owner.node, shard);
                // A comparison from before it had its rank says nothing of what it has fetched.
                let is_ranked = self.is_witness(owner.node, shard, Level::EachQuorum);
                if is_ranked && until > peer.ranked_at { until } else { Millis(0) }
            }
        };
        let of_majority = |set: &Owners, member: &Owner| {
            let group = set.iter().filter(|owner| group_of(owner) == group_of(member));
            let mut times: SmallVec<Millis, 6> = group.map(until).collect();
            times.compact_sort();
            times[(times.len() - 1) / 2]
        };
        let is_first = |set: &Owners, member: &Owner| {
            set.iter().find(|owner| group_of(owner) == group_of(member)) == Some(member)
        };
        let mut earliest = time;
        for set in self.write_sets(shard) {
            for member in set.iter().filter(|member| is_first(set, member)) {
                earliest = earliest.min(of_majority(set, member));
            }
        }
        earliest
    }

    /// Forgets what was recorded in cluster time, after that has stepped. An old comparison would
    /// otherwise vouch for hours that are still to come.
    pub(crate) fn forget_times(&mut self) {
        let time = self.time();
        self.peers.values_mut().for_each(|peer| peer.forget_times(time));
        self.undecided_since.values_mut().for_each(|since| *since = Millis(0));
        for (_, replica) in self.replicas.iter_mut() {
            replica.forget_recent(time);
            replica.forget_expired_size();
        }
    }

    /// Returns the time as of which this replica lacks nothing that a peer had; 0 if unknown.
    pub(crate) fn caught_up_with(&self, peer: NodeId, shard: u16) -> Millis {
        let until =
            self.peers.get(&peer).and_then(|peer| peer.caught_up_until.get(usize::from(shard)));
        until.copied().unwrap_or_default()
    }

    /// Returns how far this node may lag behind the reachable owners in its datacenter, over all
    /// its shards; `None` if it has not caught up with one of them yet.
    #[must_use]
    pub(crate) fn behind(&self, now: Instant) -> Option<Millis> {
        let shards = self.topology.own_shards();
        let pairs = shards.iter().flat_map(|&shard| {
            let owners = self.topology.all_owners(shard).iter();
            let near = owners.filter(|owner| owner.is_local && owner.node != self.config.me);
            near.map(move |owner| (owner.node, shard))
        });
        let reachable = pairs.filter(|(owner, _)| self.is_reachable(*owner));
        let until = reachable.map(|(owner, shard)| self.caught_up_with(owner, shard)).min();
        match until {
            None => Some(Millis(0)),
            Some(Millis(0)) => None,
            Some(until) => Some(self.time_at(now).minus(until.0)),
        }
    }
}
