//! How a call's wait ends: it goes on, its time is over, or the peer that has sent it is lost.

use api::{Call, CallError, Operation, Outcome};
use causality::NodeId;
use wire::RequestId;

use super::Coordinator;
use super::finishing::Ran;
use super::routing::RELEASE_WORK_MAX;
use super::routing::is_throttled;
use crate::calls::call::{IncomingCall, Needs, PendingCall, Phase};
use crate::calls::envelope::LONG_SIZE_MIN;
use crate::calls::next::Next;
use crate::calls::read_plan::leaf_hash;
use crate::calls::{Late, QueuedCall, Resumption, WaitingFor};
use crate::cluster::levels::RunAs;
use crate::context::Context;
use crate::event::Requester;
use crate::fallbacks::ReplicaKind;
use crate::homes::arrivals::Arrival;
use crate::homes::routing_error;
use crate::mutation::Mutation;

impl Coordinator {
    /// Does what a component has asked for.
    pub(crate) fn go_on(&mut self, cx: &mut Context, next: Next) {
        match next {
            Next::Route(incoming) => {
                let route = self.route(cx, &incoming);
                self.dispatch(cx, incoming, route, None);
            }
            Next::Park(incoming) => self.park(cx, incoming),
            Next::Retry(incoming) => self.pipelines.retry(cx, &mut self.calls, incoming),
            Next::Answer { incoming, from, answer } => {
                self.take_answer(cx, &incoming, from, answer);
            }
            Next::AwaitCauses { from, request, answer, size } => {
                let causes = answer.causes.clone();
                self.arrive(cx, from, causes, Arrival::Answer(request, Box::new(answer), size));
            }
            Next::Read(incoming, level) => _ = self.read_and_run(cx, incoming, level, RunAs::Owner),
            Next::FetchShard { id, shard, level } => self.gather_for_home(cx, id, shard, level),
            Next::Replicate { reply_to, shard, level, written: (outcome, ops) } => {
                self.finish(cx, reply_to, Ran::on(shard, ReplicaKind::Owned, level, ops), outcome);
            }
            Next::RunTransaction { reply_to, shard, call, caller } => {
                self.begin_transaction(cx, reply_to, (shard, ReplicaKind::Owned), (&call, caller));
            }
            Next::Touch(session, shard, touch) => self.sessions.touch(session, shard, touch),
        }
    }

    /// Ends the calls whose time is over.
    pub(crate) fn time_out(&mut self, cx: &mut Context) {
        while let Some((id, late)) = self.calls.take_late(cx) {
            match late {
                Late::Queued(queued) => self.give_up_queued(cx, id, *queued),
                // A write may have been done.
                Late::Forwarded(forwarded) => self.forwarder().give_up(cx, id, &forwarded),
                Late::Pending(pending) if pending.settle_at().is_some() => {
                    self.settle_for_majorities(cx, id, pending);
                }
                Late::Pending(pending) => self.time_out_pending(cx, pending),
            }
        }
    }

    fn give_up_queued(&mut self, cx: &mut Context, id: RequestId, queued: QueuedCall) {
        let QueuedCall { mut incoming, reason } = queued;
        let error = match reason {
            // Time spent waiting for a script does not count.
            WaitingFor::Primary | WaitingFor::Batch if self.is_in_transaction() => {
                incoming.deadline = cx.deadline();
                return self.calls.queue_as(id, incoming, reason);
            }
            WaitingFor::Primary
                if is_throttled(&incoming.call)
                    && let Some(error) = cx.throttling_error() =>
            {
                error
            }
            WaitingFor::Primary => {
                incoming.timeout_error(routing_error(cx, incoming.shard, &incoming.call))
            }
            WaitingFor::Batch => CallError::NoMajority,
            WaitingFor::Window(_) | WaitingFor::Disk(_) => CallError::Busy,
            WaitingFor::Causes { from, role } => {
                self.forwards.pin_sequence(cx, from, role, incoming.requester, None);
                CallError::NoPrimary
            }
            WaitingFor::Rights => self.rights.time_out(id, &incoming),
            WaitingFor::Receipt => return self.forwarder().resolve_doubt(cx, id, incoming, None),
            WaitingFor::Startup | WaitingFor::EarlierCall | WaitingFor::Reads => {
                unreachable!("it has no deadline of its own")
            }
        };
        self.fail(incoming.requester, error);
    }

    fn time_out_pending(&mut self, cx: &mut Context, late: Box<PendingCall>) {
        // The answers of other owners may be among the messages that wait for a transaction.
        if cx.has_unfinished_writes() && matches!(late.phase, Phase::Reading { .. }) {
            late.into_incoming().into_iter().for_each(|incoming| self.park(cx, incoming));
            return;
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

    /// Handles a lost link: the calls that were sent to the peer, and those that it has sent.
    pub(crate) fn lose_peer(&mut self, cx: &mut Context, peer: NodeId) {
        self.calls.retry_reads_without(cx, peer);
        self.sessions.note_lost_link();
        self.homing.forget(peer);
        self.forwarder().lose_forwards(cx, peer);
        self.waits.link_down(peer);
        // The peer could not be told that they have run, and its clients have moved on.
        let is_given_up = |QueuedCall { incoming, reason }: &QueuedCall| match reason {
            WaitingFor::Window(_) | WaitingFor::Disk(_) | WaitingFor::Causes { .. } => {
                self.forwards.peer_calls.get(&incoming.requester).is_some_and(|it| it.from == peer)
            }
            _ => false,
        };
        for id in self.calls.find(is_given_up) {
            self.calls
                .dequeue(id)
                .into_iter()
                .for_each(|queued| self.give_up_queued(cx, id, *queued));
        }
    }

    /// Keeps a client's call until the node serves. Its shard and its deadline are found then.
    #[cold]
    pub(super) fn await_startup(
        &mut self,
        cx: &mut Context,
        request: crate::RequestId,
        call: Call,
    ) {
        let requester = Requester::Client(request);
        if self.is_full(cx) {
            return self.fail(requester, CallError::Busy);
        }
        let incoming = IncomingCall::new(requester, 0, call, Needs::Nothing, cx.now);
        self.calls.queue(cx, incoming, WaitingFor::Startup);
    }

    pub(super) fn wait_for_window(
        &mut self,
        cx: &mut Context,
        incoming: IncomingCall,
        run_as: RunAs,
    ) {
        let requester = incoming.requester;
        let reason = WaitingFor::Window(resumption(cx, &incoming, run_as));
        let id = self.calls.queue(cx, incoming, reason);
        self.forwards.await_window(requester, id);
    }

    /// Starts the calls for whose answers there is room now.
    pub(crate) fn advance_windows(&mut self, cx: &mut Context) {
        self.forwards.windows.forget_lost(cx);
        let mut work_end = cx.counts.elements + RELEASE_WORK_MAX;
        // An answer takes its room in the window only at the end of this event.
        while cx.counts.elements < work_end && self.calls.replies_size < LONG_SIZE_MIN {
            work_end -= 1;
            let Some(id) = self.forwards.windows.take_due(cx) else { return };
            if self.end_wait(cx, id) {
                return;
            }
        }
    }

    /// Goes on with a call that was about to run. Returns whether it may be a transaction that the
    /// driver runs after this event, so that no other call should follow.
    pub(super) fn end_wait(&mut self, cx: &mut Context, id: RequestId) -> bool {
        let Some(queued) = self.calls.dequeue(id) else { return false };
        let QueuedCall { mut incoming, reason } = *queued;
        let (WaitingFor::Window(resumption) | WaitingFor::Disk(resumption)) = reason else {
            unreachable!("only these calls were about to run");
        };
        if cx.due(incoming.deadline) <= cx.now {
            self.fail(incoming.requester, CallError::Busy);
            return false;
        }
        if !cx.serves(incoming.shard) {
            // It is routed anew, with what its session has seen here.
            self.park(cx, incoming);
            return false;
        }
        incoming
            .read_at
            .take_if(|_| resumption.hash != leaf_hash(cx, incoming.shard, &incoming.call));
        let is_atomic = matches!(incoming.call.operation, Operation::Atomic { .. });
        self.resume(cx, incoming, resumption.run_as);
        is_atomic
    }
}

pub(super) fn resumption(cx: &Context, incoming: &IncomingCall, run_as: RunAs) -> Resumption {
    Resumption { run_as, hash: leaf_hash(cx, incoming.shard, &incoming.call) }
}
