//! The writes of one actor in one shard that some owner is not known to have.
//!
//! The newest are tracked individually, in minting order, which is also that of their counters and
//! requests. When there are too many (an owner is down), they are collapsed into counter ranges
//! that keep only their oldest time, so reported times are never too short.

use std::collections::VecDeque;

use causality::{Counters, NodeId};
use wire::RequestId;

use super::histogram::Micros;

/// The most requests of one shard that are tracked individually.
const RING_MAX: usize = 4_096;

/// The most ranges; more are joined. There is one per set of awaited owners, so usually few.
const RANGES_MAX: usize = 64;

/// The operations that one request has minted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Minted {
    pub(crate) request: RequestId,
    /// The counter of the last operation's dot.
    pub(crate) last: u64,
    /// The number of operations.
    pub(crate) count: u64,
    pub(crate) at: Micros,
    /// They were found in the replica, after a restart or a rewind. Most of those have
    /// converged long ago, so they are awaited, but neither counted nor timed again.
    pub(crate) is_resumed: bool,
}

/// Writes that have reached an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Closed {
    pub(super) count: u64,
    pub(super) minted: Micros,
    /// Whether that owner was the last one awaited.
    pub(super) is_everywhere: bool,
    pub(super) is_resumed: bool,
}

/// One bit for each owner that has not confirmed a write.
type Waiting = u128;

/// The most owners whose arrivals can be tracked.
pub(super) const OWNERS_MAX: usize = Waiting::BITS as usize;

/// The writes of one request; or, as a range, of several that wait for the same owners, with the
/// time of the oldest.
#[derive(Clone, Copy, Debug)]
struct Entry {
    minted: Minted,
    waiting: Waiting,
}

impl Entry {
    /// Stops waiting for an owner; `None` if it was not waited for.
    fn clear(&mut self, bit: Waiting) -> Option<Closed> {
        let was_waited_for = self.waiting & bit != 0;
        self.waiting &= !bit;
        was_waited_for.then(|| self.closed())
    }

    const fn closed(&self) -> Closed {
        let Minted { count, at, is_resumed, .. } = self.minted;
        Closed { count, minted: at, is_everywhere: self.waiting == 0, is_resumed }
    }
}

/// The result of collapsing entries into ranges.
#[derive(Debug)]
pub(super) struct Collapsed {
    /// How many individual entries were collapsed.
    pub(super) watched: usize,
    /// Per owner, the operations that count as missing again because ranges were joined.
    pub(super) behind_again: Vec<(NodeId, u64)>,
}

/// The open writes of one actor in one shard.
#[derive(Debug, Default)]
pub(super) struct OpenWrites {
    owners: Vec<NodeId>,
    ring: VecDeque<Entry>,
    ranges: Vec<Entry>,
}

impl OpenWrites {
    /// Sets the owners to wait for; only while no write is open.
    pub(super) fn set_owners(&mut self, owners: impl ExactSizeIterator<Item = NodeId> + Clone) {
        assert!(owners.len() <= OWNERS_MAX, "shards with more owners are not watched");
        if !self.owners.iter().copied().eq(owners.clone()) {
            self.owners = owners.collect();
        }
    }

    pub(super) fn owners(&self) -> &[NodeId] {
        &self.owners
    }

    pub(super) fn add(&mut self, minted: Minted) {
        let waiting = self.everyone();
        self.ring.push_back(Entry { minted, waiting });
    }

    pub(super) fn is_full(&self) -> bool {
        self.ring.len() > RING_MAX
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ring.is_empty() && self.ranges.is_empty()
    }

    pub(super) fn minted_at(&self, request: RequestId) -> Option<Micros> {
        self.find(request).map(|at| self.ring[at].minted.at)
    }

    /// The oldest open write that an owner is not known to have.
    pub(super) fn oldest_behind(&self, owner: NodeId) -> Option<Micros> {
        let bit = self.bit_of(owner)?;
        let ranges = self.ranges.iter().filter(|range| range.waiting & bit != 0);
        let ring = self.ring.iter().find(|entry| entry.waiting & bit != 0);
        ranges.chain(ring).map(|entry| entry.minted.at).min()
    }

    pub(super) fn acknowledged(&mut self, request: RequestId, owner: NodeId) -> Option<Closed> {
        let bit = self.bit_of(owner)?;
        let at = self.find(request)?;
        self.ring[at].clear(bit)
    }

    /// Closes for an owner what its clock covers.
    pub(super) fn covered(&mut self, owner: NodeId, counters: &Counters) -> Vec<Closed> {
        let Some(bit) = self.bit_of(owner) else { return Vec::new() };
        let through = counters.base();
        let ranges = self.ranges.iter_mut().filter(|range| range.minted.last <= through);
        let ring = self.ring.iter_mut().take_while(|entry| entry.minted.last <= through);
        let mut closed: Vec<_> = ranges.chain(ring).filter_map(|entry| entry.clear(bit)).collect();
        // Operations that an earlier incarnation lost before replicating leave a permanent gap.
        for run in counters.runs() {
            let first = self
                .ring
                .partition_point(|Entry { minted, .. }| minted.last + 1 - minted.count < run.first);
            let later = self.ring.range_mut(first..);
            let covered = later.take_while(|entry| entry.minted.last <= run.last);
            closed.extend(covered.filter_map(|entry| entry.clear(bit)));
        }
        closed
    }

    /// Drops the writes that every owner has; returns how many ring entries that freed.
    pub(super) fn forget_closed(&mut self) -> usize {
        self.ranges.retain(|range| range.waiting != 0);
        let before = self.ring.len();
        while self.ring.front().is_some_and(|entry| entry.waiting == 0) {
            self.ring.pop_front();
        }
        before - self.ring.len()
    }

    /// Collapses all individual entries into ranges.
    pub(super) fn collapse(&mut self) -> Collapsed {
        let watched = self.ring.len();
        for entry in std::mem::take(&mut self.ring).into_iter().filter(|one| one.waiting != 0) {
            let sort = |one: &Entry| (one.waiting, one.minted.is_resumed);
            match self.ranges.iter_mut().find(|range| sort(range) == sort(&entry)) {
                Some(range) => {
                    range.minted.last = entry.minted.last;
                    range.minted.count += entry.minted.count;
                }
                None => self.ranges.push(entry),
            }
        }
        let mut behind_again = Vec::new();
        while self.ranges.len() > RANGES_MAX {
            self.join_two_ranges(&mut behind_again);
        }
        Collapsed { watched, behind_again }
    }

    /// How many operations some owner is not known to have.
    pub(super) fn count(&self) -> u64 {
        self.count_waiting_for(Waiting::MAX)
    }

    /// How many of those were resumed.
    pub(super) fn resumed_count(&self) -> u64 {
        let open = self.ranges.iter().chain(&self.ring).filter(|entry| entry.waiting != 0);
        open.filter(|entry| entry.minted.is_resumed).map(|entry| entry.minted.count).sum()
    }

    /// How many open operations each owner is not known to have.
    pub(super) fn counts_behind(&self) -> Vec<(NodeId, u64)> {
        let owners = self.owners.iter().enumerate();
        owners.map(|(at, owner)| (*owner, self.count_waiting_for(1 << at))).collect()
    }

    fn count_waiting_for(&self, bits: Waiting) -> u64 {
        let open = self.ranges.iter().chain(&self.ring).filter(|entry| entry.waiting & bits != 0);
        open.map(|entry| entry.minted.count).sum()
    }

    /// Changes the owners; returns the writes that now wait for none.
    pub(super) fn change_owners(&mut self, owners: &[NodeId]) -> Vec<Closed> {
        assert!(owners.len() <= OWNERS_MAX, "shards with more owners are not watched");
        let before = std::mem::replace(&mut self.owners, owners.to_vec());
        // A remaining owner keeps its bit, at its new index; a new owner needs every write.
        let restated = |waiting: Waiting| -> Waiting {
            let bits = owners.iter().enumerate().map(|(at, owner)| {
                let was = before.iter().position(|one| one == owner);
                let is_waited_for = was.is_none_or(|was| waiting & (1 << was) != 0);
                Waiting::from(is_waited_for) << at
            });
            bits.fold(0, |all, bit| all | bit)
        };
        let mut closed = Vec::new();
        for entry in self.ranges.iter_mut().chain(&mut self.ring).filter(|one| one.waiting != 0) {
            entry.waiting = restated(entry.waiting);
            closed.extend((entry.waiting == 0).then(|| entry.closed()));
        }
        closed
    }

    /// Joins two ranges into one that waits for the owners of both.
    fn join_two_ranges(&mut self, behind_again: &mut Vec<(NodeId, u64)>) {
        let first = self.ranges.remove(0);
        let second = self.ranges[0];
        let minted = Minted {
            last: first.minted.last.max(second.minted.last),
            count: first.minted.count + second.minted.count,
            at: first.minted.at.min(second.minted.at),
            ..first.minted
        };
        let joined = Entry { minted, waiting: first.waiting | second.waiting };
        for (at, owner) in self.owners.iter().enumerate() {
            for range in [first, second] {
                if joined.waiting & !range.waiting & (1 << at) != 0 {
                    behind_again.push((*owner, range.minted.count));
                }
            }
        }
        self.ranges[0] = joined;
    }

    const fn everyone(&self) -> Waiting {
        if self.owners.len() == OWNERS_MAX { Waiting::MAX } else { (1 << self.owners.len()) - 1 }
    }

    fn bit_of(&self, owner: NodeId) -> Option<Waiting> {
        self.owners.iter().position(|one| *one == owner).map(|at| 1 << at)
    }

    fn find(&self, request: RequestId) -> Option<usize> {
        self.ring.binary_search_by_key(&request, |entry| entry.minted.request).ok()
    }
}
