//! Mints what races call for: the floors of counters whose increments have raced a reset, the
//! removal of spent entries, and that of strings which were overwritten beside a delete that wins.
//!
//! It runs in the turn that applies the operation which reveals the race, so no client reads what
//! was deleted. Every owner does so: none waits for another.

use cells::OwnedBody;

use super::leftovers::broadcast;
use crate::context::Context;
use crate::observations::RemovalCause;

/// Settles the races that a shard's replica has found.
#[inline]
pub(crate) fn settle_races(cx: &mut Context, shard: u16) {
    if cx.replicas.get(shard).is_some_and(replica::Replica::has_races) {
        settle(cx, shard);
    }
}

#[cold]
fn settle(cx: &mut Context, shard: u16) {
    // What a bootstrap has found is mostly settled by the time it ends.
    if !cx.is_complete(shard) {
        return;
    }
    loop {
        let time = cx.time();
        let Some(replica) = cx.replicas.get_mut(shard) else { return };
        let minted = replica.settle_races(&mut cx.store, time);
        if minted.is_empty() {
            return;
        }
        let is_ordered = cx.takes_in_order(shard) && cx.order.unordered_at().is_none();
        for op in minted.iter().filter(|op| op.body == OwnedBody::Remove) {
            marks::hit!(spent_entry_removed);
            cx.observe_removal(op.cell.borrow().key, RemovalCause::Spent { is_ordered });
        }
        marks::hit!(counter_floor_minted);
        broadcast(cx, shard, minted.into_iter().collect());
    }
}
