//! The ledger: measures how long each write takes to converge.
//!
//! The node that mints a write tracks it until every owner of the shard has confirmed that it has
//! applied it: by acknowledging it, or by a clock that covers it. Nothing is sampled, no write has
//! a timer of its own, and the cost is one step per write and one per acknowledgement.
//!
//! Invariants: a write is reported converged only when every owner in the current placement has
//! confirmed it, never by estimate; and every write is eventually reported, because clocks confirm
//! what lost acknowledgements did not. A write is *open* until then.
//!
//! Convergence times are upper bounds: from minting until the coordinator gets the confirmation, on
//! one clock. The receiver also measures each write's age on arrival, which is closer to the truth
//! but off by the clock skew. Both are reported, and never mixed.

pub(crate) mod histogram;
mod incarnations;
mod lag;
mod open;
pub(crate) mod report;
pub(crate) mod sample;
pub(crate) mod tracking;

use std::collections::VecDeque;

use causality::{Actor, Clock, HybridTime, Millis, NodeId};
use sorted::{VecMap, VecSet};

use crate::shard_set::ShardSet;
use histogram::{Histogram, Micros};
use incarnations::Incarnations;
use lag::Lag;
use open::{Closed, Minted, OWNERS_MAX, OpenWrites};
use report::Reads;

/// The most writes that a node tracks individually; more are tracked as ranges.
const WATCHED_MAX: usize = 262_144;

/// The most requests whose shards are remembered. Clocks confirm the writes of earlier ones.
const SPANS_COUNT_MAX: usize = 16_384;

/// What is measured of one peer.
#[derive(Clone, Debug, Default)]
struct PeerStats {
    /// Writes of this node that the peer is not known to have.
    behind: u64,
    /// From minting to the peer's confirmation.
    heard: Histogram,
    /// The ages of the peer's writes on arrival here.
    ages: Histogram,
}

/// The ledger of one node.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// The open writes, by shard and minting actor.
    open: Incarnations,
    peers: VecMap<NodeId, PeerStats>,
    /// The shards of the latest requests that have written to several, in the order of requests.
    spans: VecDeque<(wire::RequestId, ShardSet)>,
    /// How many operations had arrived other than live when their writers were last told.
    replayed_count: u64,
    watched: usize,
    open_count: u64,
    minted: u64,
    converged: u64,
    answered: Histogram,
    everywhere: Histogram,
    closed_by_answer: u64,
    closed_by_clock: u64,
    pub(crate) reads: Reads,
    pub(crate) lag: Lag,
}

impl Ledger {
    /// Begins to track the operations of one request; `owners` are the other owners. Also used for
    /// operations of an earlier incarnation, whose acknowledgements are forgotten.
    pub(crate) fn minted<Owners>(&mut self, at: (u16, Actor), owners: Owners, minted: Minted)
    where
        Owners: ExactSizeIterator<Item = NodeId> + Clone,
    {
        if owners.len() > OWNERS_MAX {
            return;
        }
        let new_count = if minted.is_resumed { 0 } else { minted.count };
        if owners.len() == 0 {
            self.minted_alone(new_count);
            return;
        }
        self.minted += new_count;
        self.open_count += minted.count;
        let open = self.open.entry(at);
        if open.is_empty() {
            open.set_owners(owners);
        }
        for owner in open.owners() {
            self.peers.entry(*owner).or_default().behind += minted.count;
        }
        open.add(minted);
        self.watched += 1;
        if open.is_full() || self.watched > WATCHED_MAX {
            let collapsed = open.collapse();
            self.watched -= collapsed.watched;
            for (owner, count) in collapsed.behind_again {
                self.peers.entry(owner).or_default().behind += count;
            }
        }
    }

    /// Counts operations that need no replication.
    pub(crate) fn minted_alone(&mut self, count: u64) {
        self.minted += count;
        self.converged += count;
        self.everywhere.record_many(0, count);
    }

    /// Notes the shards of a request: its acknowledgements name only the last.
    pub(crate) fn note_span(&mut self, request: wire::RequestId, shards: ShardSet) {
        if self.spans.len() == SPANS_COUNT_MAX {
            self.spans.pop_front();
        }
        self.spans.push_back((request, shards));
    }

    /// Records that an owner has acknowledged a request in all its shards.
    pub(crate) fn acknowledged_all(&mut self, now: Micros, batch: wire::Batch, owner: NodeId) {
        let wire::Batch { shard, request } = batch;
        match self.spans.binary_search_by_key(&request, |(request, _)| *request) {
            Ok(index) => {
                let shards = self.spans[index].1.clone();
                shards.iter().for_each(|shard| self.acknowledged(now, shard, request, owner));
            }
            Err(_) => self.acknowledged(now, shard.0, request, owner),
        }
    }

    /// Records that an owner has acknowledged the operations of a request in one shard.
    fn acknowledged(&mut self, now: Micros, shard: u16, request: wire::RequestId, owner: NodeId) {
        let acknowledged = self.open.incarnations_mut(shard).find_map(|open| {
            let closed = open.acknowledged(request, owner)?;
            Some((closed, open.forget_closed()))
        });
        let Some((closed, forgotten)) = acknowledged else { return };
        self.watched -= forgotten;
        self.closed_by_answer += closed.count;
        self.close(now, owner, &[closed]);
    }

    /// Records how long a write took to meet its level.
    pub(crate) fn level_met(&mut self, now: Micros, shard: u16, request: wire::RequestId) {
        let minted = self.open.incarnations_mut(shard).find_map(|open| open.minted_at(request));
        if let Some(minted) = minted {
            self.answered.record(now.since(minted));
        }
    }

    /// Closes, for an owner, the writes that its clock covers.
    pub(crate) fn covered(&mut self, now: Micros, shard: u16, owner: NodeId, clock: &Clock) {
        for at in self.open.of_shard(shard) {
            let Some(counters) = clock.get(at.1) else { continue };
            let Some(open) = self.open.get_mut(at) else { continue };
            let closed = open.covered(owner, counters);
            let new = closed.iter().filter(|closed| !closed.is_resumed);
            self.closed_by_clock += new.map(|closed| closed.count).sum::<u64>();
            self.close(now, owner, &closed);
            self.forget_closed(at);
        }
    }

    /// Follows a change of owners: former owners are no longer awaited, and new ones must get every
    /// open write.
    pub(crate) fn change_owners(&mut self, now: Micros, shard: u16, owners: &[NodeId]) {
        for at in self.open.of_shard(shard) {
            let Some(open) = self.open.get_mut(at) else { continue };
            if open.owners() == owners || owners.len() > OWNERS_MAX {
                continue;
            }
            let behind_before = open.counts_behind();
            let converged = open.change_owners(owners);
            for (owner, count) in open.counts_behind() {
                self.peers.entry(owner).or_default().behind += count;
            }
            for (owner, count) in behind_before {
                let stats = self.peers.entry(owner).or_default();
                stats.behind = stats.behind.saturating_sub(count);
            }
            for closed in converged {
                self.note_converged(now, &closed);
            }
            self.forget_closed(at);
        }
    }

    /// Forgets open writes that every replica has lost: they are never reported.
    pub(crate) fn lost(&mut self, at: (u16, Actor)) {
        let Some(open) = self.open.get_mut(at) else { return };
        self.open_count -= open.count();
        self.minted = self.minted.saturating_sub(open.count() - open.resumed_count());
        for (owner, count) in open.counts_behind() {
            let stats = self.peers.entry(owner).or_default();
            stats.behind = stats.behind.saturating_sub(count);
        }
        self.watched -= open.collapse().watched;
        *open = OpenWrites::default();
    }

    /// Frees the entries without open writes.
    pub(crate) fn tidy_up(&mut self) {
        self.open.tidy_up();
        if self.open_count == 0 {
            self.spans = VecDeque::new();
        }
    }

    /// The actors with open writes, by shard.
    pub(crate) fn open_actors(&self) -> Vec<(u16, Actor)> {
        self.open.iter().map(|(at, _)| at).collect()
    }

    /// Operations that some owner is not known to have.
    pub(crate) const fn open_writes(&self) -> u64 {
        self.open_count
    }

    /// Operations that a peer is not known to have.
    pub(crate) fn writes_behind(&self, peer: NodeId) -> u64 {
        self.peers.get(&peer).map_or(0, |stats| stats.behind)
    }

    /// The shards with open writes.
    pub(crate) fn open_shards(&self) -> VecSet<u16> {
        self.open_actors().into_iter().map(|(shard, _)| shard).collect()
    }

    /// Returns whether writes can be tracked for this many other owners.
    pub(crate) const fn watches(owners_count: usize) -> bool {
        owners_count <= OWNERS_MAX
    }

    /// Returns whether a shard has writes that some owner has not confirmed.
    pub(crate) fn is_open(&self, shard: u16) -> bool {
        !self.open.of_shard(shard).is_empty()
    }

    /// Records an operation's age when it arrives from its coordinator.
    #[inline]
    pub(crate) fn arrived(&mut self, now: Millis, from: NodeId, minted: HybridTime, count: u64) {
        self.lag.arrived(now, minted, count);
        let age_ms = now.0.saturating_sub(minted.millis().0);
        self.peers.entry(from).or_default().ages.record_many(age_ms * 1_000, count);
    }

    /// Records that writes have reached an owner; they have converged if it was the last one.
    fn close(&mut self, now: Micros, owner: NodeId, closed: &[Closed]) {
        for closed in closed {
            let stats = self.peers.entry(owner).or_default();
            stats.behind = stats.behind.saturating_sub(closed.count);
            if !closed.is_resumed {
                stats.heard.record_many(now.since(closed.minted), closed.count);
            }
            if closed.is_everywhere {
                self.note_converged(now, closed);
            }
        }
    }

    fn note_converged(&mut self, now: Micros, closed: &Closed) {
        self.open_count -= closed.count;
        if !closed.is_resumed {
            self.converged += closed.count;
            self.everywhere.record_many(now.since(closed.minted), closed.count);
        }
    }

    fn forget_closed(&mut self, at: (u16, Actor)) {
        if let Some(open) = self.open.get_mut(at) {
            self.watched -= open.forget_closed();
        }
    }
}

#[cfg(test)]
mod tests;
