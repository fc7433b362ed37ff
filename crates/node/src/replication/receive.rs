//! Receives the hints of fallback nodes, as an owner or as a fallback node.

use causality::NodeId;
use cells::OpList;
use wire::{After, Batch, Ops, Outcome, ShardOps};

use super::Replication;
use super::apply::{apply_hints, has_room_for};
use super::waiting::note_dependencies;
use crate::context::Context;
use crate::effect::Effect;
use crate::fallbacks::OpRef;

impl Replication {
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
            if cx.topology.is_reader(shard.0, from) {
                note_dependencies(cx, &ShardOps::new(batch, After::new(), ops.clone()));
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
        ops: &OpList,
    ) -> Outcome {
        let time = cx.time();
        let is_owner = |node: NodeId| cx.topology.is_reader(shard, node);
        let is_retired = ops.heads().any(|op| cx.is_over(op.dot.actor));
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
            if replica.apply(&mut cx.store, time, &op).is_err() {
                return Outcome::Busy;
            }
            let op_ref = OpRef::of(&op, shard);
            let minter = (op.dot.actor.node(), op.dot.actor.incarnation());
            cx.fallbacks.owe(op_ref, vec![target], is_owner(minter.0).then_some(minter));
            self.hints.store(cx.now, target, op_ref);
        }
        Outcome::Applied
    }
}
