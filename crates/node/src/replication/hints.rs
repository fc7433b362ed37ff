//! Hinted handoff: a fallback node holds writes for owners that were out of reach, and delivers
//! them when those are back.
//!
//! A hint holds only a dot. The operation is in the log of a [fallback replica](crate::fallbacks),
//! and survives a restart there; the hints are then rebuilt.
//!
//! Invariants: an operation that no owner is known to hold never expires; one batch at a time is in
//! flight to an owner, at a bounded rate, with exponential backoff if the owner is busy or does not
//! respond.

mod replay;

use std::collections::VecDeque;

use causality::{Instant, NodeId};
use smallvec::SmallVec;
use sorted::{VecMap, VecSet};
use wire::RequestId;

use crate::cluster::levels::Nodes;
use crate::fallbacks::OpRef;
use crate::requests::{ByRequest, Deadlines};

/// The most batches of operations whose acknowledgements are waited for at once.
const UNACKED_MAX: usize = 65_536;

/// The first and the longest backoff for an owner that is busy or does not respond.
const PAUSE_MS: u64 = 1_000;
const PAUSE_MS_MAX: u64 = 15_000;

/// Statistics of hints since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HintCounts {
    /// Operations hinted for an owner that was down or did not acknowledge in time.
    pub stored: u64,
    /// Replayed and acknowledged.
    pub replayed: u64,
    /// Not replayed, because the owner no longer needed the operation.
    pub covered: u64,
    /// Given up after their time to live; other owners have the operation.
    pub expired: u64,
}

#[derive(Clone, Copy, Debug)]
struct Hint {
    op_ref: OpRef,
    since: Instant,
}

/// The hints for one owner; those of a shard are oldest first.
#[derive(Debug, Default)]
struct Queue {
    hints: VecDeque<Hint>,
    bytes: u64,
    flight: Option<Flight>,
    not_before: Instant,
    pause_ms: u64,
}

/// The hints at the front of a queue that are in flight.
#[derive(Debug)]
struct Flight {
    /// The unacknowledged requests, each with its shard.
    requests: VecMap<RequestId, u16>,
    count: usize,
    /// Includes the backoff, so that slow acknowledgements still count.
    deadline: Instant,
}

/// The operations of one batch.
pub(crate) type OpRefs = SmallVec<OpRef, 1>;

/// A batch sent to owners that have not all acknowledged it.
#[derive(Debug)]
struct Unacked {
    op_refs: OpRefs,
    owners: Nodes,
    deadline: Instant,
}

/// The hints of a node.
#[derive(Debug, Default)]
pub(crate) struct Hints {
    queues: VecMap<NodeId, Queue>,
    unacked: ByRequest<Unacked>,
    deadlines: Deadlines,
    pub(crate) counts: HintCounts,
}

impl Queue {
    fn push(&mut self, hint: Hint) {
        self.bytes += u64::from(hint.op_ref.size);
        self.hints.push_back(hint);
    }

    fn pop(&mut self) -> Option<Hint> {
        self.remove(0)
    }

    fn remove(&mut self, at: usize) -> Option<Hint> {
        let hint = self.hints.remove(at)?;
        self.bytes -= u64::from(hint.op_ref.size);
        Some(hint)
    }

    /// Doubles the backoff and returns it. A batch that succeeds resets it.
    fn back_off(&mut self) -> u64 {
        self.pause_ms = (self.pause_ms * 2).clamp(PAUSE_MS, PAUSE_MS_MAX);
        self.pause_ms
    }

    /// Ends a batch of `count` hints, and returns those that were delivered. The hints of the
    /// `failed` shards go to the back, so that they do not block other shards.
    fn end_batch(&mut self, count: usize, failed: &VecSet<u16>) -> OpRefs {
        let (mut delivered, mut retried) = (OpRefs::new(), Vec::new());
        for _ in 0..count {
            match self.pop() {
                Some(hint) if failed.contains(&hint.op_ref.shard) => retried.push(hint),
                hint => delivered.extend(hint.map(|hint| hint.op_ref)),
            }
        }
        if retried.is_empty() {
            self.pause_ms = 0;
            return delivered;
        }
        self.bytes += retried.iter().map(|hint| u64::from(hint.op_ref.size)).sum::<u64>();
        retried.extend(self.hints.iter().filter(|hint| failed.contains(&hint.op_ref.shard)));
        self.hints.retain(|hint| !failed.contains(&hint.op_ref.shard));
        self.hints.extend(retried);
        delivered
    }

    fn next_deadline(&self) -> Option<Instant> {
        match &self.flight {
            Some(flight) => Some(flight.deadline),
            None => (!self.hints.is_empty()).then_some(self.not_before),
        }
    }
}

impl Hints {
    /// Notes that a batch was sent to owners. When too many are waited for already, its operations
    /// are hinted at once.
    pub(crate) fn sent(
        &mut self,
        request: RequestId,
        op_refs: OpRefs,
        owners: Nodes,
        deadline: Instant,
    ) {
        if owners.is_empty() {
            return;
        }
        if self.unacked.len() >= UNACKED_MAX {
            let each = owners.iter().flat_map(|to| op_refs.iter().map(|op_ref| (*to, *op_ref)));
            each.for_each(|(to, op_ref)| self.store(deadline, to, op_ref));
            return;
        }
        self.deadlines.insert(deadline, request);
        self.unacked.insert(request, Box::new(Unacked { op_refs, owners, deadline }));
    }

    pub(crate) fn store(&mut self, now: Instant, to: NodeId, op_ref: OpRef) {
        self.counts.stored += 1;
        self.queues.entry(to).or_default().push(Hint { op_ref, since: now });
    }

    /// Drops the hints for a removed member.
    pub(crate) fn forget(&mut self, owner: NodeId) {
        self.queues.remove(&owner);
    }

    /// Notes that an owner has applied a batch; returns its operations.
    fn acknowledged(&mut self, from: NodeId, request: RequestId) -> OpRefs {
        let Some(unacked) = self.unacked.get_mut(request) else {
            return self.replay_acknowledged(from, request);
        };
        let Some(at) = unacked.owners.iter().position(|owner| *owner == from) else {
            return SmallVec::new();
        };
        unacked.owners.swap_remove(at);
        if !unacked.owners.is_empty() {
            return unacked.op_refs.clone();
        }
        let unacked = self.unacked.remove(request).expect("it was found just now");
        self.deadlines.remove(unacked.deadline, request);
        unacked.op_refs
    }

    /// Notes that part of the replayed batch is acknowledged; when all is, its hints are removed.
    fn replay_acknowledged(&mut self, from: NodeId, request: RequestId) -> OpRefs {
        let Some(queue) = self.queues.get_mut(&from) else { return SmallVec::new() };
        let Some(flight) = &mut queue.flight else { return SmallVec::new() };
        if flight.requests.remove(&request).is_none() || !flight.requests.is_empty() {
            return SmallVec::new();
        }
        let count = flight.count;
        queue.flight = None;
        self.counts.replayed += count as u64;
        queue.end_batch(count, &VecSet::new())
    }

    /// Takes the batches that have timed out, with the owners that have not acknowledged them.
    fn overdue(&mut self, now: Instant) -> Vec<(OpRefs, Nodes)> {
        let mut overdue = Vec::new();
        while let Some((deadline, request)) = self.deadlines.first()
            && deadline <= now
        {
            self.deadlines.remove(deadline, request);
            if let Some(unacked) = self.unacked.remove(request) {
                overdue.push((unacked.op_refs, unacked.owners));
            }
        }
        overdue
    }

    /// Schedules the replay to an owner that has reconnected.
    pub(crate) fn link_up(&mut self, now: Instant, owner: NodeId) {
        if let Some(queue) = self.queues.get_mut(&owner) {
            queue.flight = None;
            queue.pause_ms = 0;
            queue.not_before = now;
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let queues = self.queues.values().filter_map(Queue::next_deadline).min();
        let unacked = self.deadlines.first().map(|(deadline, _)| deadline);
        [queues, unacked].into_iter().flatten().min()
    }

    /// How many operations wait for each owner.
    pub(crate) fn waiting_for(&self) -> impl Iterator<Item = (NodeId, usize)> {
        self.queues.iter().map(|(owner, queue)| (*owner, queue.hints.len()))
    }

    /// How many hints wait, and the bytes of their operations.
    pub(crate) fn waiting(&self) -> (usize, u64) {
        let queues = self.queues.values();
        queues
            .fold((0, 0), |(count, bytes), queue| (count + queue.hints.len(), bytes + queue.bytes))
    }
}

#[cfg(test)]
mod tests {

    use causality::{Actor, Dot, Incarnation};

    use super::*;

    #[test]
    fn a_failed_shard_keeps_its_order_and_does_not_block_others() {
        let mut queue = Queue::default();
        for (counter, shard) in (1..).zip([7, 8, 7, 7, 8]) {
            let dot = Dot::new(Actor::new(NodeId(1), Incarnation(1)), counter);
            let op_ref = OpRef { shard, dot, size: 10 };
            queue.push(Hint { op_ref, since: Instant(0) });
        }
        let delivered = queue.end_batch(3, &VecSet::from([7]));
        assert!(delivered.iter().map(|op_ref| op_ref.dot.counter).eq([2]));
        assert!(queue.hints.iter().map(|hint| hint.op_ref.dot.counter).eq([5, 1, 3, 4]));
        assert_eq!(queue.bytes, 40);
    }
}
