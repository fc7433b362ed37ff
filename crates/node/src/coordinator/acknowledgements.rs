//! Counts the owners that have answered a call, and resumes it when its level is met.

use api::Call;
use causality::NodeId;
use wire::Batch;

use super::Coordinator;
use crate::calls::call::{PendingCall, Phase};
use crate::cluster::levels::RunAs;
use crate::context::Context;
use crate::effect::{Commit, Need};
use crate::event::ReplyTo;
use crate::homes::may_run_here;
use crate::ledger::tracking::note_level_met;
use crate::mutation::Mutation;
use crate::primaries::route::needs_primary;

impl Coordinator {
    pub(super) fn wait(
        &mut self,
        cx: &mut Context,
        request: wire::RequestId,
        waiting: Box<PendingCall>,
    ) {
        if is_ready(cx, &waiting) {
            note_level_met(cx, waiting.shard, request);
            self.end_phase(cx, waiting);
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
        let Some(waiting) = self.calls.pending.get_mut(request) else { return };
        if is_mutated {
            waiting.answered_again(from, &cx.topology.owners(waiting.shard));
        }
        waiting.answered(from);
        self.finish_if_ready(cx, request);
    }

    pub(super) fn finish_if_ready(&mut self, cx: &mut Context, request: wire::RequestId) {
        if self.calls.pending.get(request).is_some_and(|waiting| is_ready(cx, waiting))
            && let Some(waiting) = self.calls.remove(request)
            && let Some(waiting) = self.reread_if_changed(cx, waiting)
        {
            note_level_met(cx, waiting.shard, request);
            let steady = cx.steady_time();
            self.calls.note_slow(&waiting, steady);
            self.end_phase(cx, waiting);
        }
    }

    /// Counts the followers that hold a committed write, if its level asks for no more.
    pub(crate) fn on_committed(&mut self, cx: &mut Context, commit: &Commit) {
        let Commit { write, holders, .. } = commit;
        let Some(request) = write.request() else { return };
        if write.need != Need::Nothing {
            self.primaries.note_committed(&write.parts);
        }
        let Some(waiting) = self.calls.pending.get_mut(request) else { return };
        if write.need == Need::Held {
            holders.iter().for_each(|holder| waiting.answered(*holder));
        }
        self.on_decided(cx, request);
    }

    /// Resumes a call that has waited for proposals.
    pub(crate) fn on_decided(&mut self, cx: &mut Context, request: wire::RequestId) {
        if let Some(waiting) = self.calls.pending.get_mut(request) {
            waiting.is_undecided = false;
            self.finish_if_ready(cx, request);
        }
    }

    /// Fails the calls that wait for the proposals of a term that is over.
    pub(crate) fn on_abandoned(&mut self, requests: Vec<wire::RequestId>) {
        for request in requests {
            if let Some(waiting) = self.calls.remove(request) {
                self.fail(waiting.reply_to.requester, waiting.undecided_error());
            }
        }
    }

    /// Resumes the calls that waited for the operations just applied.
    pub(crate) fn on_applied(&mut self, cx: &mut Context, shard: u16) {
        self.proposals.on_applied(cx, &mut self.primaries, shard);
        let all = (shard, wire::RequestId(0))..=(shard, wire::RequestId(u64::MAX));
        let behind: Vec<wire::RequestId> =
            self.calls.behind.range(all).map(|(_, request)| *request).collect();
        for request in behind {
            self.finish_if_ready(cx, request);
        }
        self.take_arrivals(cx);
    }

    fn end_phase(&mut self, cx: &mut Context, waiting: Box<PendingCall>) {
        assert!(waiting.requirement.is_met(), "a call goes on only when its level is met");
        match waiting.phase {
            Phase::Replicating(outcome) => {
                let ReplyTo { requester, is_sloppy, .. } = waiting.reply_to;
                self.reply(requester, outcome, is_sloppy);
            }
            Phase::Reading { ref call, .. }
                if self.is_held_up(waiting.reply_to.run_as)
                    || !may_run_here(cx, call)
                    || has_found_majority(cx, &waiting, call) =>
            {
                if let Ok(incoming) = waiting.into_incoming() {
                    self.park_for_home(cx, incoming);
                }
            }
            Phase::Reading { .. } if self.forwards.is_window_full(waiting.reply_to.requester) => {
                let (policy, read_at) = (waiting.reply_to.run_as, waiting.requirement.level());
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

    /// Takes back what an owner has acknowledged of the open writes: it has lost data since.
    pub(crate) fn discard_acknowledgements(&mut self, owner: NodeId) {
        for request in self.calls.all() {
            if let Some(waiting) = self.calls.pending.get_mut(request)
                && matches!(waiting.phase, Phase::Replicating(_))
            {
                marks::hit!(acknowledgement_discarded);
                waiting.requirement.unanswered(owner);
            }
        }
    }

    /// Counts an owner's acknowledgement of a write.
    pub(crate) fn count_acknowledgement(
        &mut self,
        cx: &mut Context,
        owner: NodeId,
        mut batch: Batch,
    ) {
        let is_mutated = cx.is_mutated(Mutation::AcknowledgementOfAnyCall);
        if is_mutated {
            batch.request = self.calls.oldest().unwrap_or(batch.request);
        }
        // Most writes are answered before their last owner acknowledges, and hints have no call.
        let Some(waiting) = self.calls.pending.get(batch.request) else { return };
        let is_its_write =
            waiting.shard == batch.shard.0 && matches!(waiting.phase, Phase::Replicating(_));
        if is_its_write || is_mutated {
            self.owner_answered(cx, owner, batch.request);
        }
    }
}

/// Whether a write that was let in without a primary, for want of a majority, now needs one.
fn has_found_majority(cx: &Context, waiting: &PendingCall, call: &Call) -> bool {
    let has_found =
        waiting.reply_to.run_as == RunAs::StandIn && needs_primary(cx, waiting.shard, call);
    if has_found {
        marks::hit!(majority_back_before_write);
    }
    has_found
}

/// Whether a call can proceed, counting only witnesses that use this node's view.
fn is_ready(cx: &Context, waiting: &PendingCall) -> bool {
    let replica = cx.replicas.get(waiting.shard);
    let level = waiting.requirement.level();
    let counts = |node| waiting.shards().all(|shard| cx.counts_for(node, shard, level));
    waiting.requirement.is_met() && waiting.is_ready(replica, counts)
}
