//! How every call ends that has run on a replica: alone or as a transaction, in place or from the
//! inbox, on an owned replica or a fallback.
//!
//! ```text
//!                     in a turn            otherwise
//! it has written      it joins a unit      its writes are replicated, and it waits for their level
//! it saw a proposal   it joins a unit      it waits for the tail
//! neither             it is answered       it is answered
//! ```
//!
//! Invariant: what it has said of keys and channels leaves with its reply, and no sooner.

use api::{Level, Outcome, SessionId};
use cells::OpList;
use smallvec::SmallVec;

use super::Coordinator;
use super::writes::{Written, are_shards_united};
use crate::calls::Queued;
use crate::calls::fallback_nodes::fallback_nodes;
use crate::context::Context;
use crate::event::{ReplyTo, Requester, UnitId};
use crate::fallbacks::ReplicaKind;
use crate::ledger::tracking::track_unreplicated;

/// What becomes of a write that runs in place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    /// See [`Context::writes_alone`].
    Alone,
    InTurn(Level),
}

/// What a call has done, on which its reply depends.
#[derive(Debug)]
pub(super) struct Ran {
    /// The shard by which it was routed.
    pub(super) shard: u16,
    pub(super) kind: ReplicaKind,
    pub(super) level: Level,
    pub(super) written: Written,
    /// A shard in which it may have seen a proposal.
    pub(super) rests_on: Option<u16>,
}

impl Ran {
    /// A call on one shard that has seen no proposal.
    #[inline]
    pub(super) fn on(shard: u16, kind: ReplicaKind, level: Level, ops: OpList) -> Self {
        let written =
            if ops.is_empty() { Written::new() } else { SmallVec::inline([(shard, ops)]) };
        Self { shard, kind, level, written, rests_on: None }
    }

    /// The shard by which it joins a unit, and the level of its writes; `None` if its reply waits
    /// for nothing.
    #[inline]
    fn joins_at(&self) -> Option<(u16, Option<Level>)> {
        let written = self.written.first().map(|(shard, _)| (*shard, Some(self.level)));
        written.or(self.rests_on.map(|shard| (shard, None)))
    }
}

impl Coordinator {
    /// Ends a call by itself. The turn must be sealed, unless its reply waits for nothing.
    pub(super) fn finish(
        &mut self,
        cx: &mut Context,
        reply_to: ReplyTo,
        ran: Ran,
        outcome: Outcome,
    ) {
        self.prepare_for_failover(cx, reply_to, &ran, &outcome);
        let ReplyTo { requester, is_sloppy, .. } = reply_to;
        let Ran { shard, kind, level, ref written, rests_on } = ran;
        cx.changes.hold(Some(requester));
        if written.is_empty() {
            return match rests_on {
                Some(shard) => self.await_tail(cx, reply_to, shard, outcome),
                None => self.reply(requester, outcome, is_sloppy),
            };
        }
        let size = || written.iter().map(|(_, ops)| ops.size()).sum();
        if written.len() == 1 || may_span_shards(cx, shard, kind, size()) {
            return self.replicate(cx, reply_to, ran, outcome);
        }
        let reply = Queued { requester, outcome, is_sloppy };
        let id = self.transactions.new_id();
        self.transactions.await_parts(id, written.len(), reply);
        let reply_to = ReplyTo { requester: Requester::Transaction(id), ..reply_to };
        for (shard, ops) in ran.written {
            self.replicate(cx, reply_to, Ran::on(shard, kind, level, ops), Outcome::Done);
        }
    }

    /// Ends a primary's call together with the rest of its turn.
    #[inline]
    pub(super) fn finish_in_turn(
        &mut self,
        cx: &mut Context,
        reply_to: ReplyTo,
        ran: Ran,
        outcome: Outcome,
    ) {
        let Some((shard, level)) = ran.joins_at() else {
            return self.finish(cx, reply_to, ran, outcome);
        };
        self.prepare_for_failover(cx, reply_to, &ran, &outcome);
        let ReplyTo { requester, is_sloppy, .. } = reply_to;
        let reply = Queued { requester, outcome, is_sloppy };
        self.turn.join(cx, shard, level, ran.written, Some(reply));
    }

    /// The same for a call whose reply the driver holds. Returns the unit that it must wait for.
    #[inline]
    pub(super) fn finish_in_place(&mut self, cx: &mut Context, ran: Ran) -> Option<UnitId> {
        if !cx.writes_alone(ran.shard)
            && let Some((shard, level)) = ran.joins_at()
        {
            return Some(self.turn.join(cx, shard, level, ran.written, None));
        }
        ran.written.iter().for_each(|(shard, ops)| note_unreplicated(cx, *shard, ops.len()));
        cx.changes.hold(None);
        None
    }

    /// The same for a session's write of one key, with `count` operations. A sole owner need not
    /// have kept them.
    #[inline]
    pub(super) fn finish_key_in_place(
        &mut self,
        cx: &mut Context,
        (shard, session): (u16, SessionId),
        admission: Admission,
        ops: OpList,
        count: usize,
    ) -> Option<UnitId> {
        if count > 0 {
            self.sessions.wrote(Some(session), shard);
            if let Admission::InTurn(level) = admission {
                return Some(self.turn.join(cx, shard, Some(level), [(shard, ops)], None));
            }
            note_unreplicated(cx, shard, count);
        }
        cx.changes.hold(None);
        None
    }

    /// Leaves with the followers what the sender of a forwarded call needs if this node is lost.
    #[inline]
    fn prepare_for_failover(
        &mut self,
        cx: &Context,
        reply_to: ReplyTo,
        ran: &Ran,
        outcome: &Outcome,
    ) {
        if let Some((sender, id)) = self.forwards.fenced(reply_to.requester) {
            for (shard, _) in &ran.written {
                self.proposals.note_forwarded(*shard, sender, id);
            }
            if ran.written.is_empty() && cx.changes.has_published() {
                self.proposals.note_forwarded(ran.rests_on.unwrap_or(ran.shard), sender, id);
            } else if ran.written.is_empty() && ran.rests_on.is_none() {
                // A later write may raise the mark above it, and then only a receipt can answer it.
                let shards = (ran.shard, std::iter::once(ran.shard));
                self.forwarder().issue_receipt(cx, reply_to, shards, ran.level, outcome);
            }
        }
        if !ran.written.is_empty() {
            let shards = ran.written.iter().map(|(shard, _)| *shard);
            self.forwarder().issue_receipt(cx, reply_to, (ran.shard, shards), ran.level, outcome);
        }
    }

    /// Replicates writes as one request.
    fn replicate(&mut self, cx: &mut Context, reply_to: ReplyTo, ran: Ran, outcome: Outcome) {
        let Ran { kind, level, mut written, .. } = ran;
        if kind == ReplicaKind::Fallback {
            let (shard, ops) = written.remove(0);
            assert!(written.is_empty(), "a fallback replica sends each part by itself");
            return self.replicate_from_fallback(cx, reply_to, shard, level, (outcome, ops));
        }
        self.replicate_unit(cx, reply_to, level, outcome, written);
    }
}

#[inline]
fn note_unreplicated(cx: &mut Context, shard: u16, ops_count: usize) {
    cx.unstable.insert(shard);
    track_unreplicated(cx, shard, ops_count);
}

/// Whether writes of some bytes to several shards go to the same nodes, in one message.
pub(super) fn may_span_shards(cx: &Context, shard: u16, kind: ReplicaKind, size: usize) -> bool {
    kind == ReplicaKind::Owned
        && size < cx.config.limits.message_size_max
        && are_shards_united(cx)
        && fallback_nodes(cx, shard).is_empty()
}
