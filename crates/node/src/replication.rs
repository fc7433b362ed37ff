//! Replication: sends writes to the other owners, and applies those that they send ([`receive`]).
//!
//! Invariant: a client's write is on its way to every owner, or a hint is kept for that owner.

pub(crate) mod apply;
pub(crate) mod dependencies;
pub(crate) mod hints;
mod pieces;
mod receive;
pub(crate) mod relays;

use causality::{Instant, NodeId};
use smallvec::SmallVec;
use wire::{Batch, Message, Ops};

use crate::cluster::levels::{FallbackNode, Owner};
use crate::context::Context;
use crate::effect::Write;
use crate::fallbacks::OpRef;
use dependencies::WaitingOps;
use hints::replay::{note_held, settle};
use hints::{Hints, OpRefs};
use pieces::Pieces;
use relays::Relays;

/// The writes that are on their way from this node, or wait here to be applied.
#[derive(Debug, Default)]
pub(crate) struct Replication {
    pub(crate) hints: Hints,
    pub(crate) pieces: Pieces,
    pub(crate) relays: Relays,
    pub(crate) waiting_ops: WaitingOps,
}

impl Replication {
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let deadlines = [
            self.hints.next_deadline(),
            self.relays.next_deadline(),
            self.waiting_ops.next_deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Sends a write to the reachable owners and its fallback nodes; keeps hints for other owners.
    pub(crate) fn send_write(&mut self, cx: &mut Context, write: &Write) {
        let Batch { shard, request } = write.batch;
        let op_refs: OpRefs =
            write.ops.iter().map(|op| OpRef::of(op, shard.0, write.kind)).collect();
        let mut sent: SmallVec<[Owner; 6]> = SmallVec::new();
        for owner in cx.topology.others(shard.0).iter() {
            if cx.is_reachable(owner.node) {
                sent.push(*owner);
            } else {
                op_refs.iter().for_each(|op_ref| self.hints.hint(cx, owner.node, *op_ref));
            }
        }
        self.relays.send_to_owners(cx, &self.hints, write.batch, &sent, &write.ops);
        for FallbackNode { node, owner } in &write.fallback_nodes {
            if *node != cx.config.me {
                let (target, ops) = (*owner, write.ops.clone());
                cx.send(*node, Message::Hints { shard, request, target, ops });
            }
        }
        let sent = sent.into_iter().map(|owner| owner.node).collect();
        self.hints.sent(request, op_refs, sent, write.deadline);
    }

    /// Sends operations to the reachable owners, and keeps no hints.
    pub(crate) fn broadcast(&mut self, cx: &mut Context, batch: Batch, ops: &Ops) {
        let mut owners = cx.topology.others(batch.shard.0).to_vec();
        owners.retain(|owner| cx.is_reachable(owner.node));
        self.relays.send_to_owners(cx, &self.hints, batch, &owners, ops);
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
