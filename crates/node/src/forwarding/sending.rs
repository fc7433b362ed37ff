//! Forwards calls to an owner or to the primary, and returns their answers.
//!
//! A call is retried at another owner if it is a read, or if the first owner is known to have done
//! nothing. A read that exceeds its owner's 99th percentile is hedged to a second owner, for a few
//! percent of calls at most, and any other read if that owner is silent; the first answer counts.
//! Invariant: a write takes effect at most once, and does not run once it is known to be given up.

use api::{CallError, CallOrder, Outcome};
use causality::NodeId;
use cells::Keyspace;
use codec::Coded;
use wire::Message;

use super::Forwarder;
use crate::calls::admission::need_of;
use crate::calls::call::{Fence, Forwarded, IncomingCall};
use crate::calls::envelope::{Addressing, ForwardedAnswer, Role, had_no_effect, note_taken};
use crate::calls::next::Next;
use crate::calls::read_plan::last_resort_ms;
use crate::context::Context;
use crate::effect::Need;
use crate::event::Requester;
use crate::mutation::Mutation;
use crate::timing::{DOUBT_MS, SILENT_MS};

/// Tells whether a call's session has sent a write after it.
type IsBeforeWrite<'a> = &'a dyn Fn(Requester) -> bool;

impl Forwarder<'_> {
    /// Sends a call to a node. `tried` are those that have refused it.
    pub(crate) fn forward_to(
        &mut self,
        cx: &mut Context,
        to: NodeId,
        incoming: IncomingCall,
        role: Role,
        mut tried: Vec<NodeId>,
    ) {
        tried.push(to);
        // The owners of a shard follow its primary anyway.
        let is_owner = cx.topology.is_owner(incoming.shard, cx.config.me);
        // Every node polls the users and settings, which would make all follow the same few.
        let is_poll =
            incoming.call.keyspace == Keyspace::OWN && incoming.call.order == CallOrder::Near;
        if !is_owner && !is_poll {
            marks::hit!(primary_followed_by_caller);
            cx.follow(to);
        }
        let request = cx.new_request();
        let causes = match role {
            Role::Home(_) => self.homing.causes_for(cx, to, incoming.shard),
            _ => Vec::new(),
        };
        let term = matches!(role, Role::Primary(_)).then(|| self.primaries.term_of(incoming.shard));
        let fence = term.and_then(|term| fence_for(cx, &incoming, term));
        let fenced_by = fence.map(|fence| fence.incarnation);
        let addressing = Addressing { role, term, fenced_by, causes: &causes };
        let bytes = self.forwards.envelope(cx, &incoming, addressing);
        let (size, attempts) = (bytes.len(), vec![(to, cx.steady_time())]);
        // Calls for the primary are not hedged: no other node can answer them.
        let is_hedged = !role.is_ordered() && !incoming.call.operation.is_write();
        let usual_ms = || self.forwards.latencies.p99_ms(to).unwrap_or(u64::MAX);
        let hedge_at = is_hedged.then(|| cx.now.plus(usual_ms().min(last_resort_ms(cx))));
        self.forwards.budget.asked();
        let user = self.forwards.user_of(incoming.requester);
        let forwarded = Forwarded { incoming, role, fence, attempts, hedge_at, tried, size };
        self.calls.insert_forwarded(request, Box::new(forwarded));
        cx.send(to, Message::Forward { request, user, bytes });
    }

    /// Sends the reads that take longer than usual to a second owner.
    pub(crate) fn hedge_forwards(&mut self, cx: &mut Context) {
        while let Some((due, request)) = self.calls.forward_hedges.first()
            && due <= cx.now
        {
            let mut forwarded = self.calls.remove_forwarded(request).expect("its hedge is noted");
            forwarded.hedge_at = None;
            assert!(!forwarded.role.is_ordered(), "only its primary can answer an ordered call");
            let next =
                self.forwards.next_owner(cx, self.calls, &forwarded.incoming, &forwarded.tried);
            let next = next.filter(|_| cx.now < forwarded.incoming.deadline);
            let (first, asked) = forwarded.attempts[0];
            let now = cx.steady_time();
            let silence_ms = last_resort_ms(cx);
            let is_queued = self.forwards.latencies.is_queued(first, asked, now, silence_ms);
            let waited_ms = if is_queued { 0 } else { now.since(asked) / 1_000 };
            let left_ms = silence_ms.saturating_sub(waited_ms);
            if next.is_some() && left_ms > 0 && !self.forwards.budget.take() {
                forwarded.hedge_at = Some(cx.now.plus(left_ms));
            } else if let Some(to) = next {
                let addressing = Addressing {
                    role: forwarded.role,
                    term: None,
                    fenced_by: None,
                    causes: &Vec::new(),
                };
                let bytes = self.forwards.envelope(cx, &forwarded.incoming, addressing);
                forwarded.tried.push(to);
                forwarded.attempts.push((to, cx.steady_time()));
                self.forwards.counts.asked += 1;
                let user = self.forwards.user_of(forwarded.incoming.requester);
                cx.send(to, Message::Forward { request, user, bytes });
            }
            self.calls.insert_forwarded(request, forwarded);
        }
    }

    /// Retries a call that had no effect at the next owner, or replies with `outcome`. A call for
    /// the primary is parked until the primary is known again.
    fn forward_to_next(&mut self, cx: &mut Context, forwarded: Box<Forwarded>, outcome: Outcome) {
        assert!(forwarded.attempts.is_empty(), "a call moves on only when nobody may still run it");
        if let requester @ Requester::Bundle(_) = forwarded.incoming.requester {
            return self.calls.reply(requester, outcome, false);
        }
        if forwarded.role.is_ordered() {
            match outcome {
                Outcome::Failed(CallError::Busy) => {
                    self.calls.reply(forwarded.incoming.requester, outcome, false);
                }
                // A proxy leaves the retry to the node that knows the order.
                _ if forwarded.role.sequence().is_some()
                    && forwarded.incoming.call.session.is_none() =>
                {
                    self.calls.reply(forwarded.incoming.requester, outcome, false);
                }
                _ if forwarded.role.sequence().is_some() => {
                    cx.then(Next::Retry(forwarded.incoming));
                }
                _ => cx.then(Next::Park(forwarded.incoming)),
            }
            return;
        }
        let next = self.forwards.next_owner(cx, self.calls, &forwarded.incoming, &forwarded.tried);
        match next.filter(|_| cx.now < forwarded.incoming.deadline) {
            Some(to) => {
                self.forward_to(cx, to, forwarded.incoming, forwarded.role, forwarded.tried);
            }
            None => self.calls.reply(forwarded.incoming.requester, outcome, false),
        }
    }

    /// Handles the answer to a forwarded call.
    pub(crate) fn on_forwarded(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        request: wire::RequestId,
        bytes: &[u8],
    ) {
        if let Some(peer) = cx.peers.get_mut(&from) {
            peer.answered_at = cx.now;
            peer.answered_request = peer.answered_request.max(request.0);
        }
        let is_of_home = |forwarded: &Forwarded| matches!(forwarded.role, Role::Home(_));
        match ForwardedAnswer::from_bytes(bytes) {
            Ok(answer) if self.calls.forwarded().get(request).is_some_and(is_of_home) => {
                cx.then(Next::AwaitCauses { from, request, answer, size: bytes.len() });
            }
            decoded => {
                note_taken(cx, from, request, bytes.len());
                decoded.into_iter().for_each(|answer| self.on_answer(cx, from, request, answer));
            }
        }
    }

    pub(crate) fn on_answer(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        request: wire::RequestId,
        answer: ForwardedAnswer,
    ) {
        let request = self.answered_forward(cx, request);
        // The answer may come after the timeout, or after that of a hedged request.
        let Some(mut forwarded) = self.calls.remove_forwarded(request) else { return };
        // A primary that was deposed meanwhile cannot tell either.
        if answer.outcome == Outcome::Failed(CallError::Unanswered) {
            return self.doubt(cx, (from, request), forwarded);
        }
        if had_no_effect(&answer.outcome) {
            let outcome = answer.outcome;
            forwarded.attempts.retain(|(to, _)| *to != from);
            forwarded.incoming.is_ahead = outcome == Outcome::Failed(CallError::SessionAhead);
            if forwarded.attempts.is_empty() {
                self.forward_to_next(cx, forwarded, outcome);
            } else {
                self.calls.insert_forwarded(request, forwarded);
            }
            return;
        }
        self.forwards.note_latencies(cx, from, &forwarded);
        let Forwarded { incoming, role, .. } = *forwarded;
        cx.then(Next::Answer { incoming, from: Some((from, role)), answer });
    }

    /// Restarts a forwarded call's timeout, here and at the node that it came from.
    pub(crate) fn wait_longer(&mut self, cx: &mut Context, request: wire::RequestId) {
        let Some(mut forwarded) = self.calls.remove_forwarded(request) else { return };
        forwarded.incoming.deadline = cx.deadline();
        self.forwards.keep_peer_waiting(cx, forwarded.incoming.requester);
        self.calls.insert_forwarded(request, forwarded);
    }

    /// The forwarded call that an answer belongs to.
    fn answered_forward(&self, cx: &Context, request: wire::RequestId) -> wire::RequestId {
        let is_any = cx.is_mutated(Mutation::AnswerToAnyCall);
        if is_any {
            self.calls.forwarded().iter().next().map_or(request, |(oldest, _)| oldest)
        } else {
            request
        }
    }

    /// Ends a call whose result is unknown. A write may be stuck on its link, and would run when
    /// that heals, on top of what its client has done since. So that link is reset.
    pub(crate) fn give_up(
        &mut self,
        cx: &mut Context,
        request: wire::RequestId,
        forwarded: &Forwarded,
    ) {
        if let Some(to) = forwarded.tried.last().filter(|to| may_be_stuck(cx, **to, request))
            && (cx.topology.is_near(*to) || matches!(forwarded.role, Role::Home(_)))
            && forwarded.incoming.call.operation.is_write()
            && !cx.out.resets.contains(to)
        {
            marks::hit!(stuck_link_reset);
            cx.out.resets.push(*to);
        }
        self.calls.fail(forwarded.incoming.requester, CallError::Unanswered);
    }

    /// Handles a lost link. Reads are retried; writes are in doubt, in both directions.
    pub(crate) fn lose_forwards(&mut self, cx: &mut Context, owner: NodeId) {
        let lost = self.calls.sent_to(owner).collect();
        self.lose(cx, owner, lost);
        self.forwards.windows.close(owner);
        for call in self.forwards.peer_calls.values_mut().filter(|call| call.from == owner) {
            call.is_orphan = true;
        }
    }

    /// Handles calls that were forwarded to a replaced primary, which may never answer.
    pub(crate) fn lose_forwards_of(&mut self, cx: &mut Context, owner: NodeId, shard: u16) {
        let is_of_shard = |request: &wire::RequestId| {
            let forwarded = self.calls.forwarded().get(*request);
            forwarded.is_some_and(|forwarded| {
                forwarded.incoming.shard == shard && forwarded.role.is_ordered()
            })
        };
        let lost = self.calls.sent_to(owner).filter(is_of_shard).collect();
        self.lose(cx, owner, lost);
    }

    /// Stops waiting for silent nodes of homes: for reads, which can be repeated, and for writes
    /// once another node is primary there.
    pub(crate) fn leave_silent_homes(
        &mut self,
        cx: &mut Context,
        is_before_write: IsBeforeWrite<'_>,
    ) {
        let silent = cx.linked_peers().into_iter().filter(|it| !cx.is_heard_within(*it, SILENT_MS));
        for node in Vec::from_iter(silent) {
            let is_lost = |Forwarded { role, incoming, .. }: &Forwarded| {
                let home = cx.datacenter_of(node).unwrap_or_default();
                let primary = self.homing.primary_at(cx, home, incoming.shard);
                let may_repeat =
                    !incoming.call.operation.is_write() && !is_before_write(incoming.requester);
                matches!(role, Role::Home(_))
                    && (may_repeat || primary.is_some_and(|it| it != node))
            };
            let sent = self.calls.sent_to(node);
            let lost =
                sent.filter(|it| self.calls.forwarded().get(*it).is_some_and(is_lost)).collect();
            self.lose(cx, node, lost);
        }
    }

    fn lose(&mut self, cx: &mut Context, owner: NodeId, lost: Vec<wire::RequestId>) {
        for request in lost {
            let Some(mut forwarded) = self.calls.remove_forwarded(request) else { continue };
            let waited_ms = cx.steady_time().since(forwarded.attempts[0].1) / 1_000;
            forwarded.attempts.retain(|(to, _)| *to != owner);
            if !forwarded.attempts.is_empty() {
                self.calls.insert_forwarded(request, forwarded);
            } else if forwarded.incoming.call.operation.is_write() {
                marks::hit!(forwarded_call_in_doubt);
                self.doubt(cx, (owner, request), forwarded);
            } else if waited_ms >= cx.config.request_timeout_ms {
                // Only a node that said it was busy is waited for so long. This read may be what
                // has stalled it, and would stall the next one too.
                marks::hit!(stalling_read_not_repeated);
                self.give_up(cx, request, &forwarded);
            } else {
                self.send_again(cx, forwarded, CallError::Unanswered);
            }
        }
    }

    /// Repeats a call that has had no effect at a node which was lost, or fails it with `error`.
    /// Later calls of its connection may have run there: what keeps their order decides.
    pub(super) fn send_again(
        &mut self,
        cx: &mut Context,
        forwarded: Box<Forwarded>,
        error: CallError,
    ) {
        let is_bundle = matches!(forwarded.incoming.requester, Requester::Bundle(_));
        let error = if is_bundle { CallError::PrimaryLost } else { error };
        self.forward_to_next(cx, forwarded, Outcome::Failed(error));
    }
}

/// Fences a write that its primary would commit on a majority in any case.
fn fence_for(
    cx: &Context,
    IncomingCall { shard, call, .. }: &IncomingCall,
    term: u64,
) -> Option<Fence> {
    let is_proposal = call.operation.is_write()
        && need_of(cx, *shard, call.write) != Need::Nothing
        && !cx.is_sloppy()
        && cx.place_of(call).is_local();
    is_proposal.then(|| Fence { term, view: cx.view_hash(), incarnation: cx.config.incarnation })
}

/// Whether a call that is given up may still be on the link to a peer.
fn may_be_stuck(cx: &Context, to: NodeId, request: wire::RequestId) -> bool {
    let Some(peer) = cx.peers.get(&to).filter(|_| cx.is_reachable(to)) else { return false };
    if request.0 <= peer.unlinked_request {
        // A reset would put the writes on the new link in doubt, whose end would reset the next.
        marks::hit!(write_lost_with_earlier_link);
        return false;
    }
    // A peer is still heard while only the way to it waits for a retransmission. One that is merely
    // overloaded goes on answering earlier calls, and a reset would add to its load.
    let has_arrived = request.0 <= peer.answered_request;
    let is_answering = cx.now < peer.answered_at.plus(DOUBT_MS);
    let is_one_way = !has_arrived && !is_answering;
    is_one_way || !cx.is_heard_within(to, SILENT_MS)
}
