//! Holds the units that arrive before their causes.
//!
//! Such a unit waits, unacknowledged. Usually its causes are in flight on another path. If they do
//! not come soon, this node repairs from the sender's log, which has them and the unit too.
//!
//! Invariants: the queues are bounded, and no unit waits longer than the request timeout. One that
//! does not fit or times out is refused as busy, never applied, and comes later with a fetch. A
//! replica that is bootstrapping or damaged holds nothing back; a bootstrap ends only when what its
//! writes have superseded has arrived.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::trial::is_group_actor;
use causality::{Clock, Dot, Instant, NodeId};
use sorted::VecMap;
use wire::{Outcome, Path, RequestId, ShardDot, ShardOps, Unit};

use super::apply::apply_unit;
use super::stream::outgoing::Outgoing;
use crate::context::Context;
use crate::effect::Effect;
use crate::fallbacks::actor::is_fallback_actor;
use crate::mutation::Mutation;
use crate::order::{AGAIN_MS, Cause, patience_ms};

/// The most bytes of waiting units in all, beyond one unit.
const SIZE_MAX: usize = 64 << 20;

/// The waiting units by scope and origin, in the order in which that has sent them. Each is a
/// cause of the next, so only the first of a queue is looked at.
#[derive(Debug, Default)]
pub(crate) struct WaitingUnits {
    queues: BTreeMap<(u16, NodeId), VecDeque<Waiting>>,
    size: usize,
}

#[derive(Debug)]
struct Waiting {
    sender: NodeId,
    unit: Unit,
    size: usize,
    arrived: Instant,
    /// When to fetch from the sender.
    asks_at: Instant,
    deadline: Instant,
}

impl WaitingUnits {
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let first = self.queues.values().filter_map(VecDeque::front);
        first.map(|one| one.asks_at.min(one.deadline)).min()
    }

    /// The dots of the waiting operations, by shard.
    pub(crate) fn clocks(&self) -> impl Iterator<Item = (u16, Clock)> + use<> {
        let mut clocks: VecMap<u16, Clock> = VecMap::new();
        for part in self.queues.values().flatten().flat_map(|one| &one.unit.parts) {
            let clock = clocks.entry(part.shard.0).or_default();
            part.ops.dots().for_each(|dot| _ = clock.insert(dot));
        }
        clocks.into_iter()
    }

    /// Applies a unit, now or when its causes are here.
    #[inline]
    pub(crate) fn receive(
        &mut self,
        cx: &mut Context,
        outgoing: &mut Outgoing,
        sender: NodeId,
        unit: Unit,
    ) {
        let origin = unit.origin.unwrap_or(sender);
        unit.parts.iter().for_each(|part| note_dependencies(cx, part));
        let Some(cause) = awaited_cause(cx, &unit.parts, |_, _| false) else {
            return take(cx, outgoing, origin, &unit);
        };
        let (shard, request) = (unit.parts[0].shard.0, unit.parts[0].request);
        let queue = self.queues.entry((cx.scope(shard).start, origin)).or_default();
        let at = queue.partition_point(|one| one.request() < request);
        // A question has the request of the write that it asks after.
        let is_same = |one: &Waiting| {
            one.request() == request && is_question(&one.unit) == is_question(&unit)
        };
        if queue.range(at..).take(2).any(is_same) {
            return;
        }
        let at = at
            + usize::from(
                is_question(&unit) && queue.get(at).is_some_and(|one| one.request() == request),
            );
        let size = size_of::<Waiting>() + unit.parts.iter().map(ShardOps::size).sum::<usize>();
        let (asks_at, deadline) = (cx.now.plus(patience_ms(cx, sender, cause)), cx.deadline());
        queue.insert(at, Waiting { sender, unit, size, arrived: cx.now, asks_at, deadline });
        self.size += size;
        // The oldest go: the fetch that is under way brings them, and may end before the newest.
        let count_max = cx.config.limits.waiting_units_count_max;
        while (queue.len() > count_max || self.size > SIZE_MAX && queue.len() > 1)
            && let Some(oldest) = queue.pop_front()
        {
            marks::hit!(waiting_unit_dropped_for_room);
            self.size -= oldest.size;
            refuse(cx, origin, &oldest.unit);
        }
    }

    /// Applies the units whose causes have arrived.
    #[inline]
    pub(crate) fn apply_ready(&mut self, cx: &mut Context, outgoing: &mut Outgoing) {
        if self.queues.is_empty() {
            return;
        }
        for ((_, origin), queue) in &mut self.queues {
            while let Some(first) = queue
                .pop_front_if(|first| awaited_cause(cx, &first.unit.parts, |_, _| false).is_none())
            {
                self.size -= first.size;
                take(cx, outgoing, *origin, &first.unit);
            }
        }
        self.queues.retain(|_, queue| !queue.is_empty());
    }

    /// Fetches overdue causes, and refuses the units that have timed out.
    pub(crate) fn time_out(&mut self, cx: &mut Context, outgoing: &mut Outgoing) {
        if self.next_deadline().is_none_or(|deadline| cx.now < deadline) {
            return;
        }
        for ((_, origin), queue) in &mut self.queues {
            while let Some(first) = queue.pop_front_if(|first| cx.due(first.deadline) <= cx.now) {
                self.size -= first.size;
                marks::hit!(unit_without_causes_refused);
                refuse(cx, *origin, &first.unit);
            }
        }
        self.apply_ready(cx, outgoing);
        for first in self.queues.values_mut().filter_map(VecDeque::front_mut) {
            first.deadline = cx.due(first.deadline);
            // It may have waited for the unit before it, and now for a cause on another path.
            if let Some(cause) = awaited_cause(cx, &first.unit.parts, |_, _| false) {
                let due = first.arrived.plus(patience_ms(cx, first.sender, cause));
                first.asks_at = first.asks_at.max(due);
            }
            if first.asks_at <= cx.now {
                first.asks_at = cx.now.plus(AGAIN_MS);
                let (sender, shard) = (first.sender, first.unit.parts[0].shard.0);
                cx.emit(Effect::CausesMissing { sender, shard });
            }
        }
    }
}

impl Waiting {
    fn request(&self) -> RequestId {
        self.unit.parts[0].request
    }
}

fn is_question(unit: &Unit) -> bool {
    unit.parts[0].ops.is_empty()
}

/// Applies a unit. A live write also goes to the datacenters that get it through this node.
#[inline]
pub(super) fn take(cx: &mut Context, outgoing: &mut Outgoing, origin: NodeId, unit: &Unit) {
    let is_live = |op: &cells::OwnedOp| {
        let actor = op.dot.actor;
        actor.node() == origin && !is_fallback_actor(actor) || is_group_actor(actor)
    };
    let first = unit.parts.first().and_then(|part| part.ops.first());
    if unit.path == Path::Live && first.is_some_and(is_live) {
        outgoing.offer(cx, origin, &unit.parts);
    }
    apply_unit(cx, origin, unit);
}

pub(super) fn refuse(cx: &mut Context, origin: NodeId, unit: &Unit) {
    let requests = unit.parts.chunk_by(|one, next| one.request == next.request);
    for part in requests.filter_map(<[ShardOps]>::last) {
        cx.emit(Effect::Acknowledge { origin, batch: part.batch(), outcome: Outcome::Busy });
    }
}

/// Makes a bootstrap wait for what a part supersedes.
#[inline]
pub(crate) fn note_dependencies(cx: &mut Context, part: &ShardOps) {
    let shard = part.shard.0;
    if cx.transfers.lacks(shard)
        && let Some(replica) = cx.replicas.get(shard)
    {
        let removed = part.ops.heads().flat_map(|op| &op.removed);
        let missing = removed.filter(|dot| replica.may_arrive(**dot));
        missing.for_each(|dot| cx.transfers.depend_on(cx.now, shard, *dot));
    }
}

/// A dot for which a unit must wait. It need not for those that `precedes`, by shard.
#[inline]
pub(crate) fn awaited_cause(
    cx: &Context,
    parts: &[ShardOps],
    precedes: impl Fn(u16, Dot) -> bool,
) -> Option<Dot> {
    let mut is_anchored = true;
    for (at, part) in parts.iter().enumerate() {
        is_anchored &= at > 0 || !part.after.is_empty();
        for cause in part.after.iter().filter(|cause| !is_within(&parts[..at], **cause)) {
            if precedes(cause.shard.0, cause.dot) {
                continue;
            }
            match cx.find_cause(*cause) {
                Cause::Here => {}
                // A fetch may have brought the unit without a cause that was never committed.
                Cause::Awaited if is_applied(cx, parts) => return None,
                Cause::Awaited if !cx.is_mutated(Mutation::DependenciesIgnored) => {
                    return Some(cause.dot);
                }
                Cause::Awaited | Cause::Unreachable => is_anchored = false,
            }
        }
    }
    let is_trusted = is_anchored && cx.order.unordered_at().is_none();
    if is_trusted { None } else { superseded_dot(cx, parts, &precedes) }
}

/// Whether a cause is the last operation of one of some parts.
#[inline]
pub(super) fn is_within(parts: &[ShardOps], cause: ShardDot) -> bool {
    let is_last = |part: &ShardOps| part.ops.last_dot() == Some(cause.dot);
    parts.iter().rev().any(|part| part.shard == cause.shard && is_last(part))
}

fn is_applied(cx: &Context, parts: &[ShardOps]) -> bool {
    parts.iter().rev().all(|ShardOps { shard, ops, .. }| {
        let replica = cx.replicas.get(shard.0).filter(|_| !ops.is_empty());
        replica.is_some_and(|replica| ops.dots().rev().all(|dot| replica.is_applied(dot)))
    })
}

/// A dot that an operation supersedes, and that has not arrived and still may. Even out of order a
/// write waits for that: applied alone, it would be a sibling of what that one has superseded.
fn superseded_dot(
    cx: &Context,
    parts: &[ShardOps],
    precedes: &dyn Fn(u16, Dot) -> bool,
) -> Option<Dot> {
    let mut with: BTreeSet<(u16, Dot)> = BTreeSet::new();
    for ShardOps { shard: wire::ShardId(shard), ops, .. } in parts {
        let is_waiting = cx.will_serve(*shard) && !cx.is_mutated(Mutation::DependenciesIgnored);
        let Some(replica) = cx.replicas.get(*shard).filter(|_| is_waiting) else { continue };
        for op in ops.iter().filter(|op| !replica.is_applied(op.dot)) {
            let is_missing = |dot: &&Dot| {
                !with.contains(&(*shard, **dot))
                    && !precedes(*shard, **dot)
                    && replica.may_arrive(**dot)
            };
            if let Some(dot) = op.removed.iter().find(is_missing) {
                return Some(*dot);
            }
            with.insert((*shard, op.dot));
        }
    }
    None
}
