//! The outcomes of calls. They are queued while an event is handled, and delivered at its end: to
//! the client, to the peer that forwarded the call, or to the transaction that it is part of.

use api::{CallError, Outcome};
use causality::NodeId;

use super::Coordinator;
use super::pipelines::Sender;
use crate::calls::Queued;
use crate::calls::call::IncomingCall;
use crate::calls::envelope::{ForwardedAnswer, Role, had_no_effect};
use crate::context::Context;
use crate::event::{Reply, Requester};
use crate::primaries::has_one_primary;

impl Coordinator {
    #[inline]
    pub(super) fn reply(&mut self, requester: Requester, outcome: Outcome, is_sloppy: bool) {
        self.calls.reply(requester, outcome, is_sloppy);
    }

    pub(super) fn fail(&mut self, requester: Requester, error: CallError) {
        self.calls.fail(requester, error);
    }

    /// Replies to a call that another node has run, and notes what its session has seen there.
    pub(super) fn take_answer(
        &mut self,
        cx: &Context,
        incoming: &IncomingCall,
        from: Option<(NodeId, Role)>,
        answer: ForwardedAnswer,
    ) {
        if from.is_none() && incoming.call.operation.spans_all() {
            // A receipt does not say what a transaction has read. That came here before it.
            cx.replicas.shards().for_each(|shard| self.sessions.used(incoming.call.session, shard));
        }
        if let Requester::Bundle(first) = incoming.requester {
            return self.split_answer(first, from.map(|(node, _)| node), answer);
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
            match from {
                Some((node, Role::Primary(_) | Role::Home(_)))
                    if !matches!(outcome, Outcome::Failed(_)) =>
                {
                    let needed = incoming.needs.shards().iter().map(|(shard, _)| *shard);
                    let used = written.iter().chain(&read).map(|(shard, _)| *shard);
                    self.sessions.covered_by(
                        session,
                        node,
                        needed.chain(used).chain([incoming.shard]),
                    );
                }
                _ => {}
            }
        } else if let Some(peer_call) = self.forwards.peer_calls.get_mut(requester) {
            (peer_call.seen, peer_call.written, peer_call.read) = (seen, written, read);
        }
        self.reply(*requester, outcome, is_sloppy);
    }

    #[inline]
    pub(crate) fn deliver_replies(&mut self, cx: &mut Context) {
        // The last read of a transaction starts it, and it may be refused.
        while !self.calls.replies.is_empty() {
            let mut replies = std::mem::take(&mut self.calls.replies);
            replies.drain(..).for_each(|reply| self.deliver(cx, reply));
            replies.append(&mut self.calls.replies);
            (self.calls.replies, self.calls.replies_size) = (replies, 0);
        }
    }

    fn deliver(&mut self, cx: &mut Context, Queued { requester, outcome, is_sloppy }: Queued) {
        // A primary keeps a committed write that has missed its level, and its readers see it. Of
        // any other write it is unknown whether they ever will.
        let is_in_doubt = |key: &[u8]| {
            let shard = cx.topology.shard_of(key);
            !self.primaries.leads(cx.now, shard)
                || cx.replicas.get(shard).is_some_and(replica::Replica::is_ahead)
        };
        let is_one_scope = has_one_primary(cx);
        let scope_of = |key: &[u8]| if is_one_scope { 0 } else { cx.topology.shard_of(key) };
        cx.changes.answer(requester, &outcome, scope_of, is_in_doubt, &mut cx.out);
        match requester {
            Requester::Client(request) => {
                self.pipelines.end_answered(cx, requester, &outcome);
                self.calls.note_ended(request);
                cx.out.replies.push(Reply { request, outcome, is_sloppy });
            }
            Requester::Peer(_) => {
                let sender = self.pipelines.end_answered(cx, requester, &outcome);
                // The peer will send this call again, so those behind it must not run.
                if let Some(Sender::Peer(from, role)) = sender
                    && had_no_effect(&outcome)
                {
                    self.forwards.pin_sequence(cx, from, role, requester, None);
                }
                self.forwards.answer_peer(cx, requester, outcome, is_sloppy);
            }
            Requester::Bundle(first) => self.fail_bundle(first, outcome),
            Requester::Gathering(id) => self.on_gathered(cx, id, outcome),
            Requester::Group(id) => {
                let outcome =
                    if is_sloppy { Outcome::Failed(CallError::NoMajority) } else { outcome };
                self.leader().on_group_answer(cx, id, outcome);
            }
            Requester::Mover(id) => self.rights.answered(id, outcome),
            Requester::Unit(id) => {
                let replies = self.turn.end_unit(cx, id, outcome);
                replies.into_iter().for_each(|reply| self.deliver(cx, reply));
            }
            Requester::Transaction(id) => {
                if let Some(reply) = self.transactions.end_part(id, outcome, is_sloppy) {
                    self.deliver(cx, reply);
                }
            }
        }
    }
}
