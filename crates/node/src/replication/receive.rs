//! Receives writes: from their coordinator, through a relay, or as hints.

use causality::NodeId;
use cells::OwnedOp;
use wire::{Batch, Ops, Outcome};

use super::Replication;
use super::apply::{apply_hints, apply_in_order, has_room_for};
use crate::context::Context;
use crate::effect::Effect;
use crate::fallbacks::{OpRef, ReplicaKind};
use crate::primaries::Primaries;

impl Replication {
    /// Applies a coordinator's operations, sent directly or by a relay, and acknowledges them.
    /// `sender` is the coordinator, and the term of its stamp.
    pub(crate) fn on_replicate(
        &mut self,
        cx: &mut Context,
        primaries: &mut Primaries,
        sender @ (origin, _): (NodeId, u64),
        batch: Batch,
        ops: &Ops,
    ) {
        if self.waiting_ops.wait_for_dependencies(cx, sender, batch, ops) {
            return;
        }
        let outcome = apply_in_order(cx, primaries, origin, batch.shard.0, ops);
        cx.emit(Effect::Applied { shard: batch.shard.0 });
        cx.emit(Effect::Acknowledge { origin, batch, outcome });
    }

    /// Applies hints that are for this node, or stores operations for `target` as a fallback node.
    pub(crate) fn on_hints(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        batch: Batch,
        target: NodeId,
        ops: &Ops,
    ) {
        let shard = batch.shard;
        let outcome = if target == cx.config.me {
            // An owner can supply missing dependencies; a fallback node may have no more than this.
            let is_of_owner = cx.topology.is_reader(shard.0, from);
            if is_of_owner && self.waiting_ops.wait_for_dependencies(cx, (from, 0), batch, ops) {
                return;
            }
            let outcome = apply_hints(cx, shard.0, ops);
            cx.emit(Effect::Applied { shard: shard.0 });
            outcome
        } else {
            self.store_hints(cx, shard.0, target, ops)
        };
        cx.emit(Effect::Acknowledge { origin: from, batch, outcome });
    }

    fn store_hints(
        &mut self,
        cx: &mut Context,
        shard: u16,
        target: NodeId,
        ops: &[OwnedOp],
    ) -> Outcome {
        let time = cx.time();
        let is_owner = |node: NodeId| cx.topology.is_reader(shard, node);
        let is_retired = ops.iter().any(|op| cx.is_over(op.dot.actor));
        if !is_owner(target) || is_owner(cx.config.me) || is_retired {
            return Outcome::Refused;
        }
        let is_full = cx.fallbacks.bytes() > cx.config.coordination.hint_bytes_max;
        if is_full || !has_room_for(cx, ops) {
            return Outcome::Busy;
        }
        for op in ops {
            let Ok(replica) = cx.fallbacks.fallback(&mut cx.store, shard) else {
                return Outcome::Busy;
            };
            if replica.apply(&mut cx.store, time, &op.borrow()).is_err() {
                return Outcome::Busy;
            }
            let op_ref = OpRef::of(op, shard, ReplicaKind::Fallback);
            let minter = (op.dot.actor.node(), op.dot.actor.incarnation());
            cx.fallbacks.owe(op_ref, vec![target], is_owner(minter.0).then_some(minter));
            self.hints.hint(cx, target, op_ref);
        }
        Outcome::Applied
    }
}
