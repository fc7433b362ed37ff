//! The outcomes of calls. They are queued while an event is handled, and delivered at its end: to
//! the client, to the peer that forwarded the call, or to the transaction that it is part of.

use api::{CallError, Outcome};

use super::Coordinator;
use super::forwarding::had_no_effect;
use super::pipelines::Sender;
use crate::context::Context;
use crate::event::{Reply, Requester};

/// One event starts no more waiting calls once its answers have this many bytes.
const EVENT_ANSWERS_SIZE: usize = 4 << 20;

/// An outcome on its way to the requester.
#[derive(Debug)]
pub(super) struct Queued {
    pub(super) requester: Requester,
    pub(super) outcome: Outcome,
    pub(super) is_sloppy: bool,
}

impl Coordinator {
    pub(super) fn reply(&mut self, requester: Requester, outcome: Outcome, is_sloppy: bool) {
        self.replies_size += outcome.size();
        self.replies.push(Queued { requester, outcome, is_sloppy });
    }

    /// Whether calls that have waited must wait for a later event: the driver can charge answers to
    /// their clients only between events.
    pub(super) const fn has_answered_enough(&self) -> bool {
        self.replies_size >= EVENT_ANSWERS_SIZE
    }

    pub(super) fn fail(&mut self, requester: Requester, error: CallError) {
        self.reply(requester, Outcome::Failed(error), false);
    }

    #[inline]
    pub(crate) fn deliver_replies(&mut self, cx: &mut Context) {
        // The last read of a transaction starts it, and it may be refused.
        while !self.replies.is_empty() {
            let mut replies = std::mem::take(&mut self.replies);
            replies.drain(..).for_each(|reply| self.deliver(cx, reply));
            replies.append(&mut self.replies);
            (self.replies, self.replies_size) = (replies, 0);
        }
    }

    fn deliver(&mut self, cx: &mut Context, Queued { requester, outcome, is_sloppy }: Queued) {
        // A primary keeps a write that has missed its level, and its readers see it. Any other node
        // cannot tell whether they ever will.
        let is_in_doubt = |key: &[u8]| {
            matches!(outcome, Outcome::Failed(_))
                && !self.primaries.leads(cx.now, cx.topology.shard_of(key))
        };
        cx.changes.answer(requester, is_in_doubt, &mut cx.out.changes);
        match requester {
            Requester::Client(request) => {
                self.pipelines.end_answered(cx, requester, &outcome);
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
                self.on_group_answer(cx, id, outcome);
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
