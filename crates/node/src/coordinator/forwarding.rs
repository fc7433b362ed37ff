//! Forwards calls to an owner or to the primary, and returns their answers.
//!
//! A call is retried at another owner if it is a read, or if the first owner is known to have done
//! nothing. A read that exceeds its owner's 99th percentile is hedged to a second owner, for a few
//! percent of calls at most; the first answer counts. Invariant: a write runs on at most one owner,
//! and not at all if it is dequeued after its timeout.

use api::{Call, CallError, CallOrder, Outcome};
use causality::NodeId;
use codec::Coded;
use smallvec::SmallVec;
use wire::Message;

use super::Coordinator;
use super::arrivals::Arrival;
use super::call::IncomingCall;
use super::envelope::{ForwardedAnswer, Role};
use super::fallback_nodes::first_fallback_node;
use super::forwards::Forwarded;
use super::owner_choice::level_of;
use super::windows::note_taken;
use crate::cluster::levels::Requirement;
use crate::context::Context;
use crate::event::Requester;
use crate::mutation::Mutation;

/// A peer that has sent nothing for this long is silent: a little less than a primary is allowed.
const SILENT_MS: u64 = 900;

impl Coordinator {
    /// Forwards a call to the nearest owner, or to a fallback node if there is none.
    pub(super) fn forward(&mut self, cx: &mut Context, incoming: IncomingCall) {
        let (shard, role) = (incoming.shard, role_without_primary(&incoming.call));
        if let Some(to) = self.forwards.next_owner(cx, &incoming, &[]) {
            self.forward_to(cx, to, incoming, role, Vec::new());
            return;
        }
        let owners = cx.topology.owners(shard);
        let level = level_of(&incoming.call);
        let mut others = owners.iter().filter(|owner| owner.node != cx.config.me);
        if cx.topology.is_owner(shard, cx.config.me) {
            // This owner cannot serve the shard yet, and no other is available.
            self.fail(incoming.requester, CallError::NoOwner);
            return;
        }
        let is_out_of_reach = others.all(|owner| !cx.is_reachable(owner.node));
        if !is_out_of_reach && !cx.is_sloppy() {
            let missed = Requirement::new(level, &owners).missed(|_| false);
            self.fail(incoming.requester, missed);
            return;
        }
        match first_fallback_node(cx, shard) {
            me if me == cx.config.me => self.run_on_fallback(cx, &incoming),
            to => self.forward_to(cx, to, incoming, role, Vec::new()),
        }
    }

    pub(super) fn forward_to(
        &mut self,
        cx: &mut Context,
        to: NodeId,
        incoming: IncomingCall,
        role: Role,
        mut tried: Vec<NodeId>,
    ) {
        if self.is_full(cx) && !matches!(incoming.requester, Requester::Mover(_)) {
            self.fail(incoming.requester, CallError::Busy);
            return;
        }
        tried.push(to);
        let request = cx.new_request();
        let causes = match role {
            Role::Home(_) => self.homing.causes_for(cx, to, incoming.shard),
            _ => Vec::new(),
        };
        let bytes = self.forwards.envelope(cx.now, &incoming, (role, &causes));
        let (size, attempts) = (bytes.len(), vec![(to, cx.steady_time())]);
        // Calls for the primary are not hedged: no other node can answer them.
        let is_hedged = !role.is_ordered()
            && (!incoming.call.operation.is_write() || cx.is_mutated(Mutation::WritesHedged));
        let p99_ms = self.forwards.latencies.p99_ms(to).filter(|_| is_hedged);
        let hedge_at = p99_ms.map(|p99_ms| cx.now.plus(p99_ms));
        self.forwards.budget.asked();
        let user = self.forwards.user_of(incoming.requester);
        let forwarded = Forwarded { incoming, role, attempts, hedge_at, tried, size };
        self.forwards.insert(request, Box::new(forwarded));
        cx.send(to, Message::Forward { request, user, bytes });
    }

    /// Sends the reads that take longer than usual to a second owner.
    pub(crate) fn hedge_forwards(&mut self, cx: &mut Context) {
        while let Some((due, request)) = self.forwards.hedges.first()
            && due <= cx.now
        {
            let mut forwarded = self.forwards.remove(request).expect("its hedge is noted");
            forwarded.hedge_at = None;
            assert!(!forwarded.role.is_ordered(), "only its primary can answer an ordered call");
            let next = self.forwards.next_owner(cx, &forwarded.incoming, &forwarded.tried);
            if let Some(to) = next.filter(|_| cx.now < forwarded.incoming.deadline)
                && self.forwards.budget.take()
            {
                let role = (forwarded.role, &Vec::new());
                let bytes = self.forwards.envelope(cx.now, &forwarded.incoming, role);
                forwarded.tried.push(to);
                forwarded.attempts.push((to, cx.steady_time()));
                self.forwards.counts.asked += 1;
                let user = self.forwards.user_of(forwarded.incoming.requester);
                cx.send(to, Message::Forward { request, user, bytes });
            }
            self.forwards.insert(request, forwarded);
        }
    }

    /// Retries a call that had no effect at the next owner, or replies with `outcome`. A call for
    /// the primary is parked until the primary is known again.
    fn forward_to_next(&mut self, cx: &mut Context, forwarded: Box<Forwarded>, outcome: Outcome) {
        assert!(forwarded.attempts.is_empty(), "a call moves on only when nobody may still run it");
        if let Requester::Bundle(first) = forwarded.incoming.requester {
            return self.fail_bundle(first, outcome);
        }
        if forwarded.role.is_ordered() {
            match outcome {
                Outcome::Failed(CallError::Busy) => {
                    self.reply(forwarded.incoming.requester, outcome, false);
                }
                // A proxy leaves the retry to the node that knows the order.
                _ if forwarded.role.sequence().is_some()
                    && forwarded.incoming.call.session.is_none() =>
                {
                    self.reply(forwarded.incoming.requester, outcome, false);
                }
                _ if forwarded.role.sequence().is_some() => {
                    self.pipelines.retry(forwarded.incoming);
                }
                _ => self.park(cx, forwarded.incoming),
            }
            return;
        }
        let next = self.forwards.next_owner(cx, &forwarded.incoming, &forwarded.tried);
        match next.filter(|_| cx.now < forwarded.incoming.deadline) {
            Some(to) => {
                self.forward_to(cx, to, forwarded.incoming, forwarded.role, forwarded.tried);
            }
            None => self.reply(forwarded.incoming.requester, outcome, false),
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
        let is_of_home = |forwarded: &Forwarded| matches!(forwarded.role, Role::Home(_));
        match ForwardedAnswer::from_bytes(bytes) {
            Ok(answer) if self.forwards.out.get(request).is_some_and(is_of_home) => {
                let causes = answer.causes.clone();
                self.arrive(
                    cx,
                    from,
                    causes,
                    Arrival::Answer(request, Box::new(answer), bytes.len()),
                );
            }
            decoded => {
                note_taken(cx, from, request, bytes.len());
                decoded.into_iter().for_each(|answer| self.on_answer(cx, from, request, answer));
            }
        }
    }

    pub(super) fn on_answer(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        request: wire::RequestId,
        answer: ForwardedAnswer,
    ) {
        let request = self.forwards.answered_forward(cx, request);
        // The answer may come after the timeout, or after that of a hedged request.
        let Some(mut forwarded) = self.forwards.remove(request) else { return };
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
                self.forwards.insert(request, forwarded);
            }
            return;
        }
        self.forwards.note_latencies(cx, from, &forwarded);
        let (incoming, is_run) =
            (&forwarded.incoming, !matches!(answer.outcome, Outcome::Failed(_)));
        let others = answer.written.iter().chain(&answer.read).map(|(shard, _)| *shard);
        let others: SmallVec<[u16; 8]> =
            others.filter(|_| incoming.call.session.is_some()).collect();
        self.take_answer(cx, incoming, Some(from), answer);
        if let Some(session) = incoming.call.session
            && is_run
            && matches!(forwarded.role, Role::Primary(_) | Role::Home(_))
        {
            let needed = incoming.needs.shards().iter().map(|(shard, _)| *shard);
            self.sessions.covered_by(session, from, needed.chain(others).chain([incoming.shard]));
        }
    }

    /// Replies to a call that another node has run, and notes what its session has seen there.
    /// `from` is `None` if the answer is from a receipt.
    pub(super) fn take_answer(
        &mut self,
        cx: &Context,
        incoming: &IncomingCall,
        from: Option<NodeId>,
        answer: ForwardedAnswer,
    ) {
        if let Requester::Bundle(first) = incoming.requester {
            return self.split_answer(cx, first, from, answer);
        }
        let ForwardedAnswer { outcome, seen, written, read, is_sloppy, .. } = answer;
        let IncomingCall { requester, call, .. } = incoming;
        if let Some(session) = call.session {
            seen.inspect(|seen| self.sessions.saw(session, incoming.shard, seen));
            if call.operation.is_write() {
                self.sessions.wrote(call.session, incoming.shard);
            }
            read.iter().for_each(|(shard, clock)| self.sessions.saw(session, *shard, clock));
            for (shard, clock) in &written {
                self.sessions.saw(session, *shard, clock);
                self.sessions.wrote(call.session, *shard);
            }
        } else if let Some(peer_call) = self.forwards.peer_calls.get_mut(requester) {
            (peer_call.seen, peer_call.written, peer_call.read) = (seen, written, read);
        }
        self.reply(*requester, outcome, is_sloppy);
    }

    /// Fails the calls whose owner has not responded in time. A write may have been done.
    pub(crate) fn time_out_forwards(&mut self, cx: &mut Context) {
        while let Some((deadline, request)) = self.forwards.deadlines.first()
            && cx.due(deadline) <= cx.now
        {
            let forwarded = self.forwards.remove(request).expect("its deadline is noted");
            self.give_up(cx, &forwarded);
        }
    }

    /// Ends a call whose result is unknown. A write may be stuck on the link to a silent peer, and
    /// would run when that heals, on top of what its client has done since. So that link is reset.
    pub(super) fn give_up(&mut self, cx: &mut Context, forwarded: &Forwarded) {
        let is_silent = |to: &&NodeId| {
            let peer = cx.peers.get(to).filter(|peer| peer.is_linked);
            peer.is_some_and(|peer| peer.last_heard.plus(SILENT_MS) <= cx.now)
        };
        if let Some(to) = forwarded.tried.last().filter(is_silent)
            && (cx.topology.is_near(*to) || matches!(forwarded.role, Role::Home(_)))
            && forwarded.incoming.call.operation.is_write()
            && !cx.out.resets.contains(to)
            && !cx.is_mutated(Mutation::SilentLinkKept)
        {
            cx.out.resets.push(*to);
        }
        self.fail(forwarded.incoming.requester, CallError::Unanswered);
    }

    /// Handles a lost link to an owner. Reads are retried; writes are in doubt.
    pub(crate) fn lose_forwards(&mut self, cx: &mut Context, owner: NodeId) {
        let lost = self.forwards.sent_to(owner).collect();
        self.sessions.note_lost_link();
        self.homing.forget(owner);
        self.arrivals.expire_calls(owner);
        self.lose(cx, owner, lost);
        self.close_windows(owner);
        self.end_disk_waits_of(owner);
    }

    /// Handles calls that were forwarded to a replaced primary, which may never answer.
    pub(crate) fn lose_forwards_of(&mut self, cx: &mut Context, owner: NodeId, shard: u16) {
        let is_of_shard = |request: &wire::RequestId| {
            let forwarded = self.forwards.out.get(*request);
            forwarded.is_some_and(|forwarded| {
                forwarded.incoming.shard == shard && forwarded.role.is_ordered()
            })
        };
        let lost = self.forwards.sent_to(owner).filter(is_of_shard).collect();
        self.lose(cx, owner, lost);
    }

    /// Stops waiting for silent nodes of homes: for reads, which can be repeated, and for writes
    /// once another node is primary there.
    pub(super) fn leave_silent_homes(&mut self, cx: &mut Context) {
        let silent = cx.linked_peers().into_iter().filter(|it| !cx.is_heard_within(*it, SILENT_MS));
        for node in Vec::from_iter(silent) {
            let is_lost = |Forwarded { role, incoming, .. }: &Forwarded| {
                let home = cx.datacenter_of(node).unwrap_or_default();
                let primary = self.homing.primary_at(cx, home, incoming.shard);
                let may_repeat = !incoming.call.operation.is_write()
                    && !self.pipelines.is_before_write(incoming.requester);
                matches!(role, Role::Home(_))
                    && (may_repeat || primary.is_some_and(|it| it != node))
            };
            let sent = self.forwards.sent_to(node);
            let lost = sent.filter(|it| self.forwards.out.get(*it).is_some_and(is_lost)).collect();
            self.lose(cx, node, lost);
        }
    }

    fn lose(&mut self, cx: &mut Context, owner: NodeId, lost: Vec<wire::RequestId>) {
        for request in lost {
            let Some(mut forwarded) = self.forwards.remove(request) else { continue };
            forwarded.attempts.retain(|(to, _)| *to != owner);
            if !forwarded.attempts.is_empty() {
                self.forwards.insert(request, forwarded);
                continue;
            }
            let outcome = Outcome::Failed(CallError::Unanswered);
            let is_write = forwarded.incoming.call.operation.is_write();
            let may_have_run = is_write && !cx.is_mutated(Mutation::LostWriteRetried);
            // A repeated read could see a write that its session sent after it.
            if may_have_run || self.pipelines.is_before_write(forwarded.incoming.requester) {
                self.doubt(cx, (owner, request), forwarded);
            } else {
                self.forward_to_next(cx, forwarded, outcome);
            }
        }
    }
}

/// The role for a call that is forwarded to any owner.
const fn role_without_primary(call: &Call) -> Role {
    match call.order {
        CallOrder::Primary => Role::NoPrimary,
        CallOrder::Near => Role::Near,
    }
}

/// Whether the call had no effect, and may be retried at another owner.
pub(super) const fn had_no_effect(outcome: &Outcome) -> bool {
    let Outcome::Failed(error) = outcome else { return false };
    matches!(
        error,
        CallError::Busy
            | CallError::NoOwner
            | CallError::NoPrimary
            | CallError::NotFounded
            | CallError::SessionAhead
    )
}
