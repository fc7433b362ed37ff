//! Hint replay: one replayer for each owner, at a bounded rate.

use causality::{Instant, NodeId};
use cells::OpList;
use sorted::{VecMap, VecSet};
use wire::{Message, Outcome, RequestId, ShardId};

use super::{Flight, Hint, Hints, PAUSE_MS};
use crate::cluster::liveness::Liveness;
use crate::context::Context;
use crate::effect::Effect;
use crate::fallbacks::OpRef;
use crate::mutation::Mutation;
use crate::observations::Observation;
use crate::replication::apply::apply_hints;

/// The most bytes of operations in flight to one owner.
const BATCH_SIZE_MAX: u64 = 256 * 1024;

/// The most operations in flight to one owner.
const BATCH_COUNT_MAX: usize = 1_024;

/// What to do with a hint.
enum ReplayAction {
    Send,
    Covered,
    Expired,
}

impl Hints {
    /// Ends the replays that have timed out, and returns the owners whose next replay is due.
    fn due(&mut self, cx: &mut Context) -> Vec<NodeId> {
        let (now, mut due) = (cx.now, Vec::new());
        for (owner, queue) in &mut self.queues {
            if let Some(flight) = queue.flight.take_if(|flight| flight.deadline <= now) {
                let delivered =
                    queue.end_batch(flight.count, &flight.requests.into_values().collect());
                self.counts.replayed += delivered.len() as u64;
                delivered.into_iter().for_each(|op_ref| settle(cx, *owner, op_ref));
            }
            let is_due = queue.flight.is_none() && queue.not_before <= now;
            if is_due && !queue.hints.is_empty() {
                due.push(*owner);
            }
        }
        due
    }

    fn postpone(&mut self, now: Instant, owner: NodeId) {
        if let Some(queue) = self.queues.get_mut(&owner) {
            queue.not_before = now.plus(PAUSE_MS);
        }
    }

    /// Turns writes that were not acknowledged in time into hints, and replays the due hints.
    pub(crate) fn replay_hints(&mut self, cx: &mut Context) {
        for (op_refs, owners) in self.overdue(cx.now) {
            for owner in owners {
                marks::hit!(overdue_write_hinted);
                op_refs.iter().for_each(|op_ref| self.store(cx.now, owner, *op_ref));
            }
        }
        for owner in self.due(cx) {
            self.shed(cx, owner);
            if cx.liveness(owner) == Liveness::Up {
                self.replay_to(cx, owner);
            } else {
                self.postpone(cx.now, owner);
            }
        }
    }

    /// Notes that an owner has applied a write of a fallback replica, or replayed hints.
    #[inline]
    pub(crate) fn settle_acknowledged(
        &mut self,
        cx: &mut Context,
        owner: NodeId,
        request: RequestId,
    ) {
        let is_replay = self.unacked.get(request).is_none();
        for op_ref @ OpRef { shard, dot, .. } in self.acknowledged(owner, request) {
            let holder = (owner, cx.incarnation_of(owner));
            cx.fallbacks.note_held(shard, dot, holder);
            settle(cx, owner, op_ref);
            if is_replay {
                cx.observe(|_| Observation::HintSettled { owner, shard, dot });
            }
        }
    }

    /// Drops expired and unnecessary hints, also for owners that are down.
    pub(crate) fn shed_hints(&mut self, cx: &mut Context) {
        let owners: Vec<NodeId> = self.queues.keys().copied().collect();
        for owner in owners {
            self.shed(cx, owner);
        }
    }

    fn shed(&mut self, cx: &mut Context, owner: NodeId) {
        if self.queues.get(&owner).is_some_and(|queue| queue.flight.is_none()) {
            self.next_wanted(cx, owner, 0);
        }
    }

    /// Returns the first hint from index `at` on that an owner needs, dropping unneeded ones on the
    /// way.
    fn next_wanted(&mut self, cx: &mut Context, owner: NodeId, at: usize) -> Option<OpRef> {
        loop {
            let hint = *self.queues.get(&owner)?.hints.get(at)?;
            match replay_action(cx, owner, &hint) {
                ReplayAction::Send => return Some(hint.op_ref),
                ReplayAction::Covered => self.counts.covered += 1,
                ReplayAction::Expired => self.counts.expired += 1,
            }
            settle(cx, owner, hint.op_ref);
            self.queues.get_mut(&owner)?.remove(at);
        }
    }

    fn replay_to(&mut self, cx: &mut Context, owner: NodeId) {
        let (mut count, mut size) = (0, 0);
        let mut by_shard: VecMap<u16, OpList> = VecMap::new();
        let mut unread = VecSet::new();
        while size < BATCH_SIZE_MAX
            && count < BATCH_COUNT_MAX
            && let Some(op_ref) = self.next_wanted(cx, owner, count)
        {
            count += 1;
            size += u64::from(op_ref.size);
            let OpRef { shard, dot, .. } = op_ref;
            match cx.fallbacks.replica(shard).map(|it| it.logged(&mut cx.store, dot)) {
                Some(Ok(Some(op))) => by_shard.entry(shard).or_default().push(op),
                // It may be the only copy, and the disk may answer next time.
                Some(Err(_)) => _ = unread.insert(shard),
                Some(Ok(None)) | None => settle(cx, owner, op_ref),
            }
        }
        if owner == cx.config.me {
            self.replay_here(cx, by_shard, count, unread);
            return;
        }
        // Nobody answers these requests, so their hints stay.
        let mut requests = VecMap::from_iter(unread.iter().map(|shard| (cx.new_request(), *shard)));
        for (shard, ops) in by_shard {
            let request = cx.new_request();
            requests.insert(request, shard);
            let (shard, target, ops) = (ShardId(shard), owner, ops.into());
            cx.send(owner, Message::Hints { shard, request, target, ops });
        }
        let rate = cx.config.coordination.hint_bytes_per_second.max(1);

        let Some(queue) = self.queues.get_mut(&owner) else { return };
        queue.not_before = cx.now.plus(size * 1_000 / rate);
        if requests.is_empty() {
            // Their fallback replicas are gone: every owner has them.
            for _ in 0..count {
                queue.pop();
            }
            self.counts.covered += count as u64;
        } else {
            let deadline = cx.now.plus(2 * cx.config.request_timeout_ms + queue.back_off());
            queue.flight = Some(Flight { requests, count, deadline });
        }
    }

    /// Applies the hints for this node itself, stored while it could not serve the shard.
    fn replay_here(
        &mut self,
        cx: &mut Context,
        by_shard: VecMap<u16, OpList>,
        count: usize,
        mut failed: VecSet<u16>,
    ) {
        let me = cx.config.me;
        for (shard, ops) in by_shard {
            if apply_hints(cx, shard, &ops) == Outcome::Applied {
                cx.emit(Effect::Applied { shard });
            } else {
                failed.insert(shard);
            }
        }
        self.end_hints(cx, me, count, &failed);
    }

    /// Removes an owner's first `count` hints, except those of the `failed` shards.
    fn end_hints(&mut self, cx: &mut Context, owner: NodeId, count: usize, failed: &VecSet<u16>) {
        let Some(queue) = self.queues.get_mut(&owner) else { return };
        for op_ref in queue.end_batch(count, failed) {
            self.counts.replayed += 1;
            settle(cx, owner, op_ref);
        }
        if !failed.is_empty() {
            queue.not_before = cx.now.plus(queue.back_off());
        }
    }

    /// Redirects fallback hints for former owners to the current ones.
    pub(crate) fn retarget_hints(&mut self, cx: &mut Context) {
        let topology = &cx.topology;
        let hints = cx.fallbacks.retarget(|shard| topology.everyone(shard).to_vec());
        hints.into_iter().for_each(|(owner, op_ref)| self.store(cx.now, owner, op_ref));
    }
}

fn replay_action(cx: &Context, owner: NodeId, hint: &Hint) -> ReplayAction {
    let has_expired = hint.since.plus(cx.config.coordination.hint_ttl_ms) <= cx.now;
    if !cx.fallbacks.owes(hint.op_ref.shard, hint.op_ref.dot, owner) {
        ReplayAction::Covered
    } else if has_expired && may_expire(cx, hint) {
        ReplayAction::Expired
    } else {
        ReplayAction::Send
    }
}

/// Whether a fallback hint may expire. Some owner must have the operation, be up in the same
/// incarnation, and have been alive when the hint's TTL ended. One that only seems up may have died
/// before that, and one that is down may have lost its disk.
fn may_expire(cx: &Context, Hint { op_ref, since }: &Hint) -> bool {
    let end = since.plus(cx.config.coordination.hint_ttl_ms);
    let has_lived = |node| cx.peers.get(&node).is_some_and(|peer| end <= peer.lived_until);
    let is_there = |(node, incarnation)| {
        cx.incarnation_of(node) == incarnation
            && cx.liveness(node) == Liveness::Up
            && has_lived(node)
    };
    cx.fallbacks.is_held(op_ref.shard, op_ref.dot, is_there)
        || cx.is_mutated(Mutation::LastCopyHintExpires)
}

/// Records that an owner no longer needs an operation.
fn settle(cx: &mut Context, owner: NodeId, op_ref: OpRef) {
    cx.fallbacks.settle(op_ref.shard, op_ref.dot, owner);
}
