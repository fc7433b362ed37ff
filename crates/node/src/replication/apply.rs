//! Applies the operations of other nodes to the local replica, and acknowledges them.

use causality::NodeId;
use cells::OwnedOp;
use replica::{Applied, ReplicaError};
use wire::{Batch, Message, Outcome};

use crate::context::Context;
use crate::fallbacks::late::apply_late;
use crate::mutation::Mutation;
use crate::primaries::Primaries;

/// Applies operations that a coordinator sends, and returns whether they came in the order of the
/// shard's primary.
pub(super) fn apply_in_order(
    cx: &mut Context,
    primaries: &mut Primaries,
    origin: NodeId,
    shard: u16,
    ops: &[OwnedOp],
) -> Outcome {
    primaries.others_have_written(cx, shard, ops.iter().map(|op| op.dot));
    match apply_ops(cx, shard, ops) {
        Outcome::Applied if !primaries.is_in_order(cx, origin, shard, ops) => Outcome::Unordered,
        outcome => outcome,
    }
}

/// Applies operations that a coordinator sends.
fn apply_ops(cx: &mut Context, shard: u16, ops: &[OwnedOp]) -> Outcome {
    if cx.is_mutated(Mutation::AcknowledgedUnapplied) {
        return Outcome::Applied;
    }
    if !has_room_for(cx, ops) {
        return Outcome::Busy;
    }
    let time = cx.time();
    let Some(replica) = cx.replicas.get_mut(shard) else { return Outcome::Refused };
    cx.unstable.insert(shard);
    let mut outcome = Outcome::Applied;
    for op in ops {
        cx.ledger.arrived(time, op.dot.actor.node(), op.time);
        match replica.apply(&mut cx.store, time, &op.borrow()) {
            Ok(Applied::Now) => cx.counts.delivered.by_write += 1,
            Ok(Applied::Before) => {}
            Err(ReplicaError::Frozen { .. }) => outcome = Outcome::Busy,
            Err(_) => outcome = Outcome::Refused,
        }
    }
    outcome
}

/// Applies hinted operations. One whose actor was retired without it is given its late dot: no
/// replica has it, or its actor could not have been retired.
pub(super) fn apply_hints(cx: &mut Context, shard: u16, ops: &[OwnedOp]) -> Outcome {
    let time = cx.time();
    if cx.transfers.is_bootstrapping(shard) || !has_room_for(cx, ops) {
        // A bootstrapping replica knows neither the retired actors nor all its own dots yet.
        return Outcome::Busy;
    }
    let Some(replica) = cx.replicas.get_mut(shard) else { return Outcome::Refused };
    cx.unstable.insert(shard);
    for op in ops {
        let op = op.borrow();
        let applied = match replica.apply(&mut cx.store, time, &op) {
            Err(ReplicaError::Sealed { .. }) => apply_late(replica, &mut cx.store, time, &op),
            other => other,
        };
        match applied {
            Ok(Applied::Now) => cx.counts.delivered.by_hint += 1,
            Ok(Applied::Before) => {}
            Err(_) => return Outcome::Busy,
        }
    }
    Outcome::Applied
}

/// Whether the store has room for remote operations. Removals fit even on a nearly full disk.
pub(super) fn has_room_for(cx: &Context, ops: &[OwnedOp]) -> bool {
    let is_removal = |op: &OwnedOp| !matches!(op.body, cells::OwnedBody::Insert { .. });
    cx.store.has_room_for_copies() || cx.store.has_room_for_removals() && ops.iter().all(is_removal)
}

pub(crate) fn acknowledge(
    cx: &mut Context,
    origin: NodeId,
    Batch { shard, request }: Batch,
    outcome: Outcome,
) {
    cx.send(origin, Message::Acknowledged { shard, request, outcome, clock: None });
}
