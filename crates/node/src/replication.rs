//! Replication: sends writes to the other owners, and applies those that they send.
//!
//! Within a datacenter a write goes to each owner. To other datacenters it goes by a [`stream`].
//! An owner that misses a write gets it from the log: that is its *backlog*. Only a fallback node,
//! which is no owner, keeps [`hints`].

pub(crate) mod apply;
pub(crate) mod hints;
mod pieces;
mod questions;
mod receive;
pub(crate) mod stream;
pub(crate) mod waiting;

use causality::{Instant, NodeId};
use smallvec::SmallVec;
use wire::{Batch, Message, Parts, ShardOps, Unit};

use crate::cluster::levels::{FallbackNode, Nodes, Owner};
use crate::context::Context;
use crate::effect::Write;
use crate::fallbacks::{OpRef, ReplicaKind};
use crate::mutation::Mutation;
use crate::mutation::calls::sent_ops;
use crate::primaries::Primaries;
use hints::Hints;
use pieces::Pieces;
use questions::Questions;
use stream::awaited::AwaitedDots;
use stream::incoming::Incoming;
use stream::outgoing::Outgoing;
use waiting::WaitingUnits;

/// The writes that are on their way from this node, or wait here to be applied.
#[derive(Debug, Default)]
pub(crate) struct Replication {
    pub(crate) outgoing: Outgoing,
    pub(crate) incoming: Incoming,
    pub(crate) awaited: AwaitedDots,
    pub(crate) questions: Questions,
    pub(crate) hints: Hints,
    pub(crate) pieces: Pieces,
    pub(crate) waiting: WaitingUnits,
    /// The writes of the transaction that is being committed.
    transaction: Option<Vec<Committed>>,
}

/// A write that has taken effect here.
#[derive(Debug)]
struct Committed {
    parts: Parts,
    /// The owners that are sent it as a unit.
    owners: Nodes,
    /// Until when a call waits for the acknowledgements of other datacenters.
    awaited_until: Option<Instant>,
}

impl Replication {
    /// Sends a write to the other owners and to its fallback nodes. Those that are `following` have
    /// got it as a proposal.
    pub(crate) fn send_write(
        &mut self,
        cx: &mut Context,
        primaries: &Primaries,
        write: Write,
        following: &[NodeId],
    ) {
        let Write { mut parts, kind, fallback_nodes, deadline, counts_remote_owners, .. } = write;
        assert!(parts.len() == 1 || fallback_nodes.is_empty(), "they differ from shard to shard");
        let ShardOps { shard, request, .. } = parts[0];
        for FallbackNode { node, owner } in fallback_nodes {
            if node != cx.config.me {
                let ops = parts[0].ops.clone();
                cx.send(node, Message::Hints { shard, request, target: owner, ops });
            }
        }
        if kind == ReplicaKind::Fallback {
            let deadline = deadline.unwrap_or(cx.now);
            return self.send_from_fallback(cx, &parts, deadline);
        }
        if parts.len() > 1 && deadline.is_some() {
            cx.ledger.note_span(request, parts.iter().map(|part| part.shard.0).collect());
        }
        if cx.is_mutated(Mutation::RemovalNotSent) {
            parts.iter_mut().for_each(|part| part.ops = sent_ops(cx, &part.ops));
        }
        let is_sent = |owner: &&Owner| owner.is_local && !following.contains(&owner.node);
        let owners = cx.topology.others(shard.0).iter().filter(is_sent).map(|it| it.node).collect();
        let is_awaited = counts_remote_owners || cx.is_mutated(Mutation::WritesResent);
        let write = Committed { parts, owners, awaited_until: deadline.filter(|_| is_awaited) };
        match &mut self.transaction {
            Some(writes) => writes.push(write),
            None => self.send_unit(cx, primaries, write),
        }
    }

    #[inline]
    fn send_unit(&mut self, cx: &mut Context, primaries: &Primaries, write: Committed) {
        let subscribers = self.outgoing.offer_own(cx, &write.parts);
        self.await_remote_owners(cx, primaries, &write, &subscribers);
        let Committed { parts, mut owners, .. } = write;
        // The last owner needs no copy.
        let Some(last) = owners.pop() else { return };
        owners.into_iter().for_each(|owner| send_directly(cx, owner, parts.clone()));
        send_directly(cx, last, parts);
    }

    #[inline]
    fn await_remote_owners(
        &mut self,
        cx: &mut Context,
        primaries: &Primaries,
        write: &Committed,
        subscribers: &[NodeId],
    ) {
        let Some(deadline) = write.awaited_until else { return };
        let shard = write.parts[0].shard.0;
        // The write of another node than the source leaves through the source.
        let is_passed_on = write.owners.iter().any(|owner| cx.is_reachable(*owner))
            && primaries.own_term(shard).is_none()
            && !self.outgoing.is_source(cx, shard);
        let owners = cx.topology.others(shard);
        let is_sent = |datacenter| {
            let is_there =
                |it: &Owner| it.datacenter == datacenter && subscribers.contains(&it.node);
            is_passed_on || owners.iter().any(is_there)
        };
        self.questions.insert(cx, &write.parts, deadline, is_sent);
    }

    /// Sends a write of a fallback replica, which is in no owner's log, to each owner in reach.
    /// Keeps hints for the others.
    fn send_from_fallback(&mut self, cx: &mut Context, parts: &Parts, deadline: Instant) {
        let ShardOps { shard, request, ref ops, .. } = parts[0];
        let op_refs = SmallVec::from_iter(ops.iter().map(|op| OpRef::of(&op, shard.0)));
        let mut sent = Nodes::new();
        for owner in cx.topology.others(shard.0).iter() {
            if cx.is_reachable(owner.node) {
                send_directly(cx, owner.node, parts.clone());
                sent.push(owner.node);
            } else {
                op_refs.iter().for_each(|op_ref| self.hints.store(cx.now, owner.node, *op_ref));
            }
        }
        self.hints.sent(request, op_refs, sent, deadline);
    }

    /// Keeps the writes that follow for [`Self::end_unit`].
    pub(crate) fn begin_unit(&mut self) {
        self.transaction = Some(Vec::new());
    }

    /// Sends a transaction's writes, so that each owner gets all of its part or none.
    pub(crate) fn end_unit(&mut self, cx: &mut Context, primaries: &Primaries) {
        let writes = self.transaction.take().unwrap_or_default();
        let scope_of = |write: &Committed| cx.scope(write.parts[0].shard.0).start;
        let by_scope = writes.chunk_by(|one, next| scope_of(one) == scope_of(next));
        for together in Vec::from_iter(by_scope) {
            let mut parts = Parts::new();
            if self.outgoing.has_subscribers() {
                parts.extend(together.iter().flat_map(|write| write.parts.iter().cloned()));
            }
            let subscribers = self.outgoing.offer_own(cx, &parts);
            for write in together {
                self.await_remote_owners(cx, primaries, write, &subscribers);
            }
        }
        for node in cx.linked_peers() {
            let its = writes.iter().filter(|write| write.owners.contains(&node));
            send_directly(cx, node, its.flat_map(|write| write.parts.clone()).collect());
        }
    }

    /// Stops waiting for an owner to get a write.
    #[inline]
    pub(crate) fn settle_write(&mut self, cx: &mut Context, owner: NodeId, batch: Batch) {
        self.questions.acknowledged(owner, batch.request);
        self.hints.settle_acknowledged(cx, owner, batch.request);
        self.incoming.on_acknowledged(cx, batch);
    }

    /// Has the standing streams reviewed: a link, a role or the owners have changed.
    pub(crate) const fn review_streams(&mut self, now: Instant) {
        self.incoming.review_soon(now);
        self.outgoing.review_soon(now);
    }

    /// Forgets what was under way on a link that is gone.
    pub(crate) fn link_down(&mut self, now: Instant, peer: NodeId) {
        self.pieces.forget(peer);
        self.incoming.forget(peer);
        if self.outgoing.forget(peer) {
            self.questions.doubt_all(now);
        }
        self.review_streams(now);
    }
}

/// Sends a unit to one owner: as one message, or in pieces.
#[inline]
fn send_directly(cx: &mut Context, owner: NodeId, parts: Parts) {
    let size = || parts.iter().map(|part| part.ops.size()).sum::<usize>();
    if parts.len() > 1 && size() > cx.config.limits.message_size_max {
        let transaction = parts[0].request;
        let count = parts.len() as u64;
        for part in parts {
            cx.send(owner, Message::Piece { transaction, count, part });
        }
    } else if !parts.is_empty() {
        cx.send(owner, Message::Unit(Unit::direct(parts)));
    }
}
