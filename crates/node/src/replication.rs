//! Replication: sends writes to the other owners, and applies those that they send ([`receive`]).
//!
//! Invariant: a client's write is on its way to every owner, or a hint is kept for that owner.

pub(crate) mod apply;
pub(crate) mod hints;
mod pieces;
mod receive;
pub(crate) mod relays;
pub(crate) mod waiting;

use causality::{Instant, NodeId};
use smallvec::{SmallVec, smallvec};
use wire::{Message, Parts, ShardOps};

use crate::cluster::levels::{FallbackNode, Owner};
use crate::context::Context;
use crate::effect::Write;
use crate::fallbacks::OpRef;
use crate::mutation::Mutation;
use crate::mutation::calls::sent_ops;
use hints::replay::{note_held, settle};
use hints::{Hints, OpRefs};
use pieces::Pieces;
use relays::{Relays, send_directly};
use waiting::WaitingUnits;

/// The writes that are on their way from this node, or wait here to be applied.
#[derive(Debug, Default)]
pub(crate) struct Replication {
    pub(crate) hints: Hints,
    pub(crate) pieces: Pieces,
    pub(crate) relays: Relays,
    pub(crate) waiting: WaitingUnits,
    /// The parts of the transaction that is being committed, each with the owners in reach.
    unit: Option<Vec<(ShardOps, Reachable)>>,
}

type Reachable = SmallVec<[Owner; 6]>;

impl Replication {
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let deadlines =
            [self.hints.next_deadline(), self.relays.next_deadline(), self.waiting.next_deadline()];
        deadlines.into_iter().flatten().min()
    }

    /// Sends a write to the reachable owners and its fallback nodes; keeps hints for other owners.
    pub(crate) fn send_write(&mut self, cx: &mut Context, write: Write) {
        let Write { part, kind, fallback_nodes, deadline } = write;
        let (shard, request) = (part.shard, part.request);
        let op_refs: OpRefs = part.ops.iter().map(|op| OpRef::of(op, shard.0, kind)).collect();
        let mut sent = Reachable::new();
        for owner in cx.topology.others(shard.0).iter() {
            if cx.is_reachable(owner.node) {
                sent.push(*owner);
            } else {
                op_refs.iter().for_each(|op_ref| self.hints.hint(cx, owner.node, *op_ref));
            }
        }
        for FallbackNode { node, owner } in fallback_nodes {
            if node != cx.config.me {
                let (target, ops) = (owner, part.ops.clone());
                cx.send(node, Message::Hints { shard, request, target, ops });
            }
        }
        let nodes = sent.iter().map(|owner| owner.node).collect();
        self.send_part(cx, part, sent);
        self.hints.sent(request, op_refs, nodes, deadline);
    }

    /// Sends operations to the reachable owners, and keeps no hints.
    pub(crate) fn broadcast(&mut self, cx: &mut Context, part: ShardOps) {
        let owners = cx.topology.others(part.shard.0);
        let owners = owners.iter().copied().filter(|owner| cx.is_reachable(owner.node)).collect();
        self.send_part(cx, part, owners);
    }

    #[inline]
    fn send_part(&mut self, cx: &mut Context, mut part: ShardOps, owners: Reachable) {
        if cx.is_mutated(Mutation::RemovalNotSent) {
            part.ops = sent_ops(cx, &part.ops);
        }
        match self.unit.as_mut().filter(|_| !cx.is_mutated(Mutation::PartsSentAlone)) {
            Some(unit) => unit.push((part, owners)),
            None => self.relays.send_to_owners(cx, &self.hints, &owners, smallvec![part]),
        }
    }

    /// Keeps the writes that follow for [`Self::end_unit`].
    pub(crate) fn begin_unit(&mut self) {
        self.unit = Some(Vec::new());
    }

    /// Sends a transaction's writes, so that each owner gets all of its part or none.
    pub(crate) fn end_unit(&mut self, cx: &mut Context) {
        let Some(mut unit) = self.unit.take() else { return };
        if unit.windows(2).all(|two| two[0].1 == two[1].1) {
            let Some((_, owners)) = unit.first_mut() else { return };
            let owners = std::mem::take(owners);
            let parts = unit.into_iter().map(|(part, _)| part).collect();
            return self.relays.send_to_owners(cx, &self.hints, &owners, parts);
        }
        for node in cx.linked_peers() {
            let its = unit.iter().filter(|(_, owners)| owners.iter().any(|it| it.node == node));
            send_directly(cx, node, its.map(|(part, _)| part.clone()).collect());
        }
    }

    /// Stops waiting for an owner to get a write. Returns the last operation of the write.
    pub(crate) fn settle_write(
        &mut self,
        cx: &mut Context,
        owner: NodeId,
        request: wire::RequestId,
    ) -> Option<causality::Dot> {
        // A replay of hints spans shards, and its receiver does not check it for gaps.
        let is_write = self.hints.is_unacknowledged(request);
        let acknowledged = self.hints.acknowledged(owner, request);
        for op_ref in &acknowledged {
            note_held(cx, owner, *op_ref);
            settle(cx, owner, *op_ref);
        }
        self.relays.settled(&self.hints, request);
        acknowledged.last().filter(|_| is_write).map(|last| last.dot)
    }
}

/// Sends what this primary has fetched from another datacenter to the other owners in its own.
pub(crate) fn pass_on(cx: &mut Context, parts: &Parts) {
    let Some(first) = parts.first() else { return };
    for owner in cx.topology.others(first.shard.0).iter().filter(|owner| owner.is_local) {
        send_directly(cx, owner.node, parts.clone());
    }
}
