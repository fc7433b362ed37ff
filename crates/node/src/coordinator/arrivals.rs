//! Holds what passes between a home and another datacenter until its causes are here.
//!
//! A call names what its primary had, and the answer what the home had. So a job in a keyspace with
//! a home is never seen before its data in one without, and a client that has its answer finds the
//! write in its own datacenter. An answer waits for a majority there, or the next primary might not
//! have it.
//!
//! Invariant: what a peer has sent is taken in that order, or not at all.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use api::{CallError, Level};
use causality::{Dot, Instant, NodeId};
use wire::{Causes, ControlMessage, HomeProbe, Message, RequestId, ShardDot, ShardId};

use super::Coordinator;
use super::call::IncomingCall;
use super::envelope::{ForwardedAnswer, Role};
use super::windows::note_taken;
use crate::cluster::levels::Requirement;
use crate::context::Context;
use crate::effect::Effect;
use crate::mutation::Mutation;
use crate::order::{AGAIN_MS, Cause, patience_ms};

#[derive(Debug, Default)]
pub(super) struct Arrivals {
    by_peer: BTreeMap<NodeId, VecDeque<Waiting>>,
    /// The number and the bytes of the calls among them.
    calls: (usize, usize),
    unconfirmed: BTreeMap<RequestId, Unconfirmed>,
}

/// An answer whose causes are here, but not yet at a majority of this datacenter.
#[derive(Debug)]
struct Unconfirmed {
    from: NodeId,
    answer: Box<ForwardedAnswer>,
    requirement: Requirement,
}

/// A call or an answer has the size of its message.
#[derive(Debug)]
pub(super) enum Arrival {
    Call(Box<IncomingCall>, Role, usize),
    Answer(RequestId, Box<ForwardedAnswer>, usize),
    Request(HomeProbe),
    Response(HomeProbe),
    /// The primary of this datacenter holds an answer.
    Confirm(u64),
}

#[derive(Debug)]
struct Waiting {
    arrival: Arrival,
    causes: Causes,
    arrived: Instant,
    /// When it is looked at again, if nothing is applied before.
    due: Instant,
    deadline: Instant,
}

impl Arrivals {
    pub(super) const fn load(&self) -> (usize, usize) {
        self.calls
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.by_peer.values().filter_map(|queue| Some(queue.front()?.due)).min()
    }

    /// Gives up the calls of a peer whose link is gone: their clients have moved on.
    pub(super) fn expire_calls(&mut self, peer: NodeId) {
        let waiting = self.by_peer.get_mut(&peer).into_iter().flatten();
        for call in waiting.filter(|one| matches!(one.arrival, Arrival::Call(..))) {
            (call.due, call.deadline) = (Instant(0), Instant(0));
        }
    }

    /// Puts off the deadlines of the calls that have not been given up.
    pub(super) fn wait_until(&mut self, deadline: Instant) {
        for waiting in self.by_peer.values_mut().flatten().filter(|it| it.deadline > Instant(0)) {
            if let Arrival::Call(incoming, ..) = &mut waiting.arrival {
                incoming.deadline = incoming.deadline.max(deadline);
                waiting.deadline = incoming.deadline;
            }
        }
    }

    /// Takes a peer's first arrival if it need wait no longer, and tells whether it is in time.
    fn pop(&mut self, cx: &mut Context, from: NodeId) -> Option<(Arrival, bool)> {
        let queue = self.by_peer.get_mut(&from)?;
        let first = queue.front_mut()?;
        let is_in_time = first.deadline > Instant(0) && cx.now < cx.due(first.deadline);
        if let Some((shard, dot)) = awaited(cx, &mut first.causes).filter(|_| is_in_time) {
            first.due = first.due.max(first.arrived.plus(patience_ms(cx, from, dot)));
            if first.due <= cx.now {
                first.due = cx.now.plus(AGAIN_MS);
                cx.emit(Effect::CausesMissing { sender: from, shard });
            }
            first.due = first.due.min(cx.due(first.deadline));
            return None;
        }
        let Waiting { arrival, .. } = queue.pop_front()?;
        if queue.is_empty() {
            self.by_peer.remove(&from);
        }
        if let Arrival::Call(_, _, size) = arrival {
            self.calls = (self.calls.0 - 1, self.calls.1 - size);
        }
        Some((arrival, is_in_time))
    }
}

impl Coordinator {
    /// Takes what a peer has sent, now or when its causes are here.
    pub(super) fn arrive(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        mut causes: Causes,
        arrival: Arrival,
    ) {
        let is_ignored = match arrival {
            Arrival::Call(..) => cx.is_mutated(Mutation::HomeCallEarly),
            Arrival::Answer(..) => cx.is_mutated(Mutation::HomeAnswerEarly),
            Arrival::Request(_) | Arrival::Response(_) | Arrival::Confirm(_) => false,
        };
        if is_ignored {
            causes.clear();
        }
        if !self.arrivals.by_peer.contains_key(&from) && awaited(cx, &mut causes).is_none() {
            return self.take(cx, from, arrival);
        }
        let mut deadline = cx.deadline();
        if let Arrival::Call(incoming, _, size) = &arrival {
            if self.is_full(cx) {
                return self.refuse(cx, from, &arrival, CallError::Busy);
            }
            deadline = incoming.deadline;
            self.arrivals.calls = (self.arrivals.calls.0 + 1, self.arrivals.calls.1 + size);
        }
        let waiting = Waiting { arrival, causes, arrived: cx.now, due: cx.now, deadline };
        self.arrivals.by_peer.entry(from).or_default().push_back(waiting);
    }

    /// Takes the arrivals whose causes have come, and fetches overdue causes.
    #[inline]
    pub(crate) fn take_arrivals(&mut self, cx: &mut Context) {
        if self.arrivals.by_peer.is_empty() {
            return;
        }
        for from in Vec::from_iter(self.arrivals.by_peer.keys().copied()) {
            while !self.has_answered_enough()
                && let Some((arrival, is_in_time)) = self.arrivals.pop(cx, from)
            {
                match is_in_time {
                    true => self.take(cx, from, arrival),
                    false => self.refuse(cx, from, &arrival, CallError::NoPrimary),
                }
            }
        }
    }

    fn take(&mut self, cx: &mut Context, from: NodeId, arrival: Arrival) {
        match arrival {
            Arrival::Call(incoming, role, _) => {
                self.on_forward_as_primary(cx, *incoming, from, role);
            }
            Arrival::Answer(request, answer, size) => {
                note_taken(cx, from, request, size);
                self.confirm(cx, from, request, answer);
            }
            Arrival::Request(probe) => self.answer_probe(cx, from, probe),
            Arrival::Response(probe) => self.homing.note_answer(cx, from, &probe),
            Arrival::Confirm(request) => {
                cx.send(from, ControlMessage::CausesResponse { request }.into());
            }
        }
    }

    /// Asks the followers for the causes of an answer.
    fn confirm(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        request: RequestId,
        mut answer: Box<ForwardedAnswer>,
    ) {
        let Some(forwarded) = self.forwards.out.get(request) else { return };
        let owners = cx.topology.owners(forwarded.incoming.shard);
        let mut requirement = Requirement::new(Level::LocalQuorum, &owners);
        requirement.answered(cx.config.me);
        let causes = std::mem::take(&mut answer.causes);
        let is_mutated = [Mutation::HomeAnswerEarly, Mutation::HomeAnswerUnconfirmed];
        if requirement.is_met()
            || causes.is_empty()
            || is_mutated.iter().any(|it| cx.is_mutated(*it))
        {
            return self.on_answer(cx, from, request, *answer);
        }
        let message = Message::from(ControlMessage::CausesRequest { request: request.0, causes });
        let me = cx.config.me;
        for owner in owners.iter().filter(|owner| owner.is_local && owner.node != me) {
            cx.send(owner.node, message.clone());
        }
        self.arrivals.unconfirmed.insert(request, Unconfirmed { from, answer, requirement });
    }

    pub(crate) fn on_causes_request(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        request: u64,
        causes: Causes,
    ) {
        self.arrive(cx, from, causes, Arrival::Confirm(request));
    }

    pub(crate) fn on_causes_response(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        request: RequestId,
    ) {
        let Entry::Occupied(mut entry) = self.arrivals.unconfirmed.entry(request) else { return };
        entry.get_mut().requirement.answered(from);
        if entry.get().requirement.is_met() {
            let Unconfirmed { from, answer, .. } = entry.remove();
            self.on_answer(cx, from, request, *answer);
        }
    }

    /// Drops the answers whose calls have timed out.
    pub(crate) fn forget_unconfirmed(&mut self) {
        self.arrivals.unconfirmed.retain(|request, _| self.forwards.out.get(*request).is_some());
    }

    /// An answer is dropped, so its call has an unknown end: the client must not see it too early.
    fn refuse(&mut self, cx: &mut Context, from: NodeId, arrival: &Arrival, error: CallError) {
        match arrival {
            Arrival::Call(incoming, role, _) => {
                self.forwards.pin_sequence(cx, from, *role, incoming.requester, None);
                self.fail(incoming.requester, error);
            }
            Arrival::Answer(request, _, size) => note_taken(cx, from, *request, *size),
            Arrival::Request(_) | Arrival::Response(_) | Arrival::Confirm(_) => {}
        }
    }
}

/// Returns a cause that is still awaited, and forgets those that were looked at before it. Unlike a
/// unit, a call also waits for a replica that is being rebuilt or has no room: it can be refused.
fn awaited(cx: &Context, causes: &mut Causes) -> Option<(u16, Dot)> {
    while let Some(&(shard, dot)) = causes.last() {
        let cause = cx.find_cause(ShardDot { shard: ShardId(shard), dot });
        if cause != Cause::Here && cx.replicas.get(shard).is_some() {
            return Some((shard, dot));
        }
        causes.pop();
    }
    None
}
