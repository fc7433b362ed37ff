//! Counts the owners that have answered a call, and resumes it when its level is met.

use api::Outcome;
use causality::NodeId;
use smallvec::SmallVec;
use wire::{Batch, ShardId};

use super::Coordinator;
use super::call::{PendingCall, Phase};
use super::homing::may_run_here;
use crate::context::Context;
use crate::event::ReplyTo;
use crate::ledger::tracking::note_level_met;
use crate::mutation::Mutation;

impl Coordinator {
    pub(super) fn wait(
        &mut self,
        cx: &mut Context,
        request: wire::RequestId,
        waiting: Box<PendingCall>,
    ) {
        if is_ready(cx, &waiting) {
            note_level_met(cx, waiting.shard, request);
            self.settle_request(cx, waiting.shard, request);
            self.finish(cx, waiting);
        } else {
            self.calls.insert(request, waiting);
        }
    }

    /// Records an owner's answer, and resumes the call if its level is now met.
    pub(super) fn owner_answered(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        request: wire::RequestId,
    ) {
        let is_mutated = cx.is_mutated(Mutation::RepeatedAnswerCounts);
        let Some(waiting) = self.calls.waiting.get_mut(request) else { return };
        if is_mutated {
            waiting.answered_again(from, &cx.topology.owners(waiting.shard));
        }
        waiting.answered(from);
        self.finish_if_ready(cx, request);
    }

    pub(super) fn finish_if_ready(&mut self, cx: &mut Context, request: wire::RequestId) {
        if self.calls.waiting.get(request).is_some_and(|waiting| is_ready(cx, waiting))
            && let Some(waiting) = self.calls.remove(request)
            && let Some(waiting) = self.reread_if_changed(cx, waiting)
        {
            note_level_met(cx, waiting.shard, request);
            self.settle_request(cx, waiting.shard, request);
            let steady = cx.steady_time();
            self.calls.note_slow(&waiting, steady);
            self.finish(cx, waiting);
        }
    }

    /// Resumes the calls that waited for the operations just applied.
    pub(crate) fn on_applied(&mut self, cx: &mut Context, shard: u16) {
        self.primaries.note_covered_primary(cx, shard);
        let all = (shard, wire::RequestId(0))..=(shard, wire::RequestId(u64::MAX));
        let behind: Vec<wire::RequestId> =
            self.calls.behind.range(all).map(|(_, request)| *request).collect();
        for request in behind {
            self.finish_if_ready(cx, request);
        }
        self.take_arrivals(cx);
    }

    fn finish(&mut self, cx: &mut Context, waiting: Box<PendingCall>) {
        assert!(waiting.requirement.is_met(), "a call goes on only when its level is met");
        match waiting.phase {
            Phase::Replicating(outcome) => {
                let ReplyTo { requester, is_sloppy, .. } = waiting.reply_to;
                self.reply(requester, outcome, is_sloppy);
            }
            Phase::Reading { ref call, .. }
                if self.is_held_up(waiting.reply_to.ack_policy) || !may_run_here(cx, call) =>
            {
                if let Ok(incoming) = waiting.into_incoming() {
                    self.park_for_home(cx, incoming);
                }
            }
            Phase::Reading { .. } if self.is_window_full(waiting.reply_to.requester) => {
                let (policy, read_at) = (waiting.reply_to.ack_policy, waiting.requirement.level());
                if let Ok(mut incoming) = waiting.into_incoming() {
                    incoming.read_at = Some(read_at);
                    self.wait_for_window(cx, incoming, policy);
                }
            }
            Phase::Reading { call, .. } => {
                let ran = self.run_call(cx, waiting.reply_to, (waiting.shard, &call), None);
                assert!(ran.is_ok(), "only an attempt is given up");
            }
        }
    }

    /// Fails the calls whose owners did not answer in time.
    pub(crate) fn time_out(&mut self, cx: &mut Context) {
        while let Some((deadline, request)) = self.calls.deadlines.first()
            && cx.due(deadline) <= cx.now
        {
            let late = self.calls.remove(request).expect("its deadline is noted");
            // The answers of other owners may be among the messages that wait for a transaction.
            if cx.has_unfinished_writes() && matches!(late.phase, Phase::Reading { .. }) {
                late.into_incoming().into_iter().for_each(|incoming| self.park(cx, incoming));
                continue;
            }
            let error = late.refusal(|node| {
                late.requirement.is_answered_by(node)
                    && cx.is_witness(node, late.shard, late.requirement.level())
            });
            let outcome = match late.phase {
                Phase::Replicating(done) if cx.is_mutated(Mutation::TimeoutIsSuccess) => done,
                _ => Outcome::Failed(error),
            };
            self.reply(late.reply_to.requester, outcome, false);
        }
    }

    /// Takes back what an owner has acknowledged of the open writes: it has lost data since.
    pub(crate) fn discard_acknowledgements(&mut self, cx: &Context, owner: NodeId) {
        if cx.is_mutated(Mutation::ForgottenAcknowledgementKept) {
            return;
        }
        for request in self.calls.all() {
            if let Some(waiting) = self.calls.waiting.get_mut(request)
                && matches!(waiting.phase, Phase::Replicating(_))
            {
                waiting.requirement.unanswered(owner);
                waiting.partly_answered.remove(&owner);
            }
        }
    }

    /// Counts an owner's acknowledgement of a write, if the write's `AckPolicy` allows it.
    pub(crate) fn count_acknowledgement(
        &mut self,
        cx: &mut Context,
        owner: NodeId,
        mut batch: Batch,
        is_in_order: bool,
    ) {
        let is_mutated = cx.is_mutated(Mutation::AcknowledgementOfAnyCall);
        if is_mutated {
            batch.request = self.calls.oldest().unwrap_or(batch.request);
        }
        // Most writes are answered before their last owner acknowledges, and hints have no call.
        let Some(waiting) = self.calls.waiting.get(batch.request) else { return };
        let is_its_write =
            waiting.shard == batch.shard.0 && matches!(waiting.phase, Phase::Replicating(_));
        if !is_its_write && !is_mutated {
            return;
        }
        let ack_policy = waiting.reply_to.ack_policy;
        let is_counted = |shard: &u16| {
            let batch = Batch { shard: ShardId(*shard), ..batch };
            self.primaries.is_counted(cx, owner, batch, ack_policy, is_in_order)
        };
        let counted: SmallVec<[u16; 64]> = waiting.shards().filter(is_counted).collect();
        if !counted.is_empty() {
            self.owner_has_write(cx, owner, batch.request, &counted);
        }
    }

    /// Notes that an owner has some shards' parts of a write, and all that came before them there.
    /// It counts once that holds for every part.
    pub(crate) fn owner_has_write(
        &mut self,
        cx: &mut Context,
        owner: NodeId,
        request: wire::RequestId,
        shards: &[u16],
    ) {
        let Some(waiting) = self.calls.waiting.get_mut(request) else { return };
        if waiting.answered_in(owner, shards) || cx.is_mutated(Mutation::OneShardInSync) {
            self.owner_answered(cx, owner, request);
        }
    }
}

/// Whether a call can proceed, counting only witnesses that use this node's view.
fn is_ready(cx: &Context, waiting: &PendingCall) -> bool {
    let replica = cx.replicas.get(waiting.shard);
    let level = waiting.requirement.level();
    let counts = |node| waiting.shards().all(|shard| cx.counts_for(node, shard, level));
    waiting.requirement.is_met() && waiting.is_ready(replica, counts)
}
