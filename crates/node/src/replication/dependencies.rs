//! Holds operations that arrive before the ones that they supersede.
//!
//! A session's later write supersedes its earlier one, and what it had read. Another network path,
//! another relay or a hint may bring the later one first; applied alone, it would become a sibling
//! of what the earlier one has superseded. So it waits, unacknowledged. Usually the earlier one is
//! in flight. If it does not arrive soon, this node fetches the keys from the coordinator, which
//! sends all missing operations of their cells, to be applied together.
//!
//! Invariants: the queue is bounded, and no batch waits longer than the request timeout; one that
//! does not fit or times out is refused as busy, and arrives later by hint or exchange. A replica
//! that serves no reads, because it is bootstrapping or damaged, holds nothing back; a bootstrap
//! ends only when the missing operations have arrived.

use std::collections::{BTreeMap, BTreeSet};

use causality::{Clock, Dot, Instant, NodeId};
use cells::OwnedOp;
use wire::{Batch, Ops, Outcome};

use super::apply::{acknowledge, apply_in_order};
use crate::context::Context;
use crate::effect::Effect;
use crate::mutation::Mutation;
use crate::primaries::Primaries;

/// The most batches that wait at once.
const WAITING_MAX: usize = 1_024;

/// Missing operations are requested after the request timeout divided by this.
const TIMEOUT_PART: u64 = 4;

/// The waiting batches by shard, in arrival order.
#[derive(Debug, Default)]
pub(crate) struct WaitingOps {
    waiting: BTreeMap<u16, Vec<WaitingBatch>>,
}

#[derive(Debug)]
struct WaitingBatch {
    origin: NodeId,
    /// The term of its stamp, which may end while it waits.
    term: u64,
    batch: Batch,
    ops: Ops,
    /// When to request the missing operations from the coordinator; `None` once that is done.
    asks_at: Option<Instant>,
    deadline: Instant,
}

impl WaitingOps {
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let waiting = self.waiting.values().flatten();
        waiting.map(|one| one.asks_at.unwrap_or(one.deadline)).min()
    }

    /// The dots of the waiting operations, by shard.
    pub(crate) fn clocks(&self) -> impl Iterator<Item = (u16, Clock)> + '_ {
        self.waiting.iter().map(|(shard, waiting)| {
            let mut clock = Clock::new();
            for op in waiting.iter().flat_map(|one| one.ops.iter()) {
                clock.insert(op.dot);
            }
            (*shard, clock)
        })
    }

    fn holds(&self, origin: NodeId, batch: Batch) -> bool {
        let mut of_shard = self.waiting.get(&batch.shard.0).into_iter().flatten();
        of_shard.any(|one| (one.origin, one.batch.request) == (origin, batch.request))
    }

    fn push(&mut self, waiting: WaitingBatch) {
        self.waiting.entry(waiting.batch.shard.0).or_default().push(waiting);
    }

    fn len(&self) -> usize {
        self.waiting.values().map(Vec::len).sum()
    }

    /// Queues a batch that lacks dependencies, or refuses it if the queue is full. Returns false if
    /// the batch can be applied now.
    pub(super) fn wait_for_dependencies(
        &mut self,
        cx: &mut Context,
        (origin, term): (NodeId, u64),
        batch: Batch,
        ops: &Ops,
    ) -> bool {
        let shard = batch.shard.0;
        if cx.transfers.lacks(shard)
            && let Some(replica) = cx.replicas.get(shard)
        {
            let missing =
                ops.iter().flat_map(|op| &op.removed).filter(|dot| replica.may_arrive(**dot));
            missing.for_each(|dot| cx.transfers.depend_on(cx.now, shard, *dot));
        }
        if !lacks_dependencies(cx, shard, ops) {
            return false;
        }
        if self.holds(origin, batch) {
            return true;
        }
        if self.len() >= WAITING_MAX {
            acknowledge(cx, origin, batch, Outcome::Busy);
            return true;
        }
        let timeout_ms = cx.config.request_timeout_ms;
        let asks_at = Some(cx.now.plus(timeout_ms / TIMEOUT_PART));
        let (ops, deadline) = (ops.clone(), cx.now.plus(timeout_ms));
        self.push(WaitingBatch { origin, term, batch, ops, asks_at, deadline });
        true
    }

    /// Applies the batches whose dependencies have arrived.
    pub(crate) fn apply_ready(&mut self, cx: &mut Context, primaries: &mut Primaries, shard: u16) {
        while let Some(of_shard) = self.waiting.get(&shard)
            && let Some(index) =
                of_shard.iter().position(|one| !lacks_dependencies(cx, shard, &one.ops))
            && let Some(of_shard) = self.waiting.get_mut(&shard)
        {
            let WaitingBatch { origin, term, batch, ops, .. } = of_shard.remove(index);
            if primaries.is_stale(cx, shard, origin, term) {
                continue;
            }
            let outcome = apply_in_order(cx, primaries, origin, shard, &ops);
            acknowledge(cx, origin, batch, outcome);
        }
    }

    /// Requests overdue dependencies, and refuses the batches that have timed out.
    pub(crate) fn time_out(&mut self, cx: &mut Context) {
        if self.next_deadline().is_none_or(|deadline| cx.now < deadline) {
            return;
        }
        let waiting = std::mem::take(&mut self.waiting);
        for mut one in waiting.into_values().flatten() {
            if one.deadline <= cx.now {
                acknowledge(cx, one.origin, one.batch, Outcome::Busy);
                continue;
            }
            if one.asks_at.is_some_and(|at| at <= cx.now) {
                one.asks_at = None;
                let (origin, shard, ops) = (one.origin, one.batch.shard.0, one.ops.clone());
                cx.emit(Effect::DependenciesMissing { origin, shard, ops });
            }
            self.push(one);
        }
    }
}

/// Whether some operation supersedes a dot that has not arrived and still may.
fn lacks_dependencies(cx: &Context, shard: u16, ops: &[OwnedOp]) -> bool {
    if !cx.will_serve(shard) || cx.is_mutated(Mutation::DependenciesIgnored) {
        return false;
    }
    let Some(replica) = cx.replicas.get(shard) else { return false };
    let mut with: BTreeSet<Dot> = BTreeSet::new();
    ops.iter().any(|op| {
        if ops.len() > 1 {
            with.insert(op.dot);
        }
        let is_missing = |dot: &Dot| !with.contains(dot) && replica.may_arrive(*dot);
        !replica.is_applied(op.dot) && op.removed.iter().any(is_missing)
    })
}
