//! Mints what races call for: the floors of counters whose increments have raced a reset, and the
//! removal of strings which were overwritten beside a delete that wins.
//!
//! That runs in the turn that applies the operation which reveals the race, so no client reads what
//! was deleted. Every owner does so: none waits for another. Spent entries are hidden, and their
//! removal can wait until the replica is in causal order.

use cells::OpList;

use super::evidence::{Evidence, broadcast, mint_removal};
use crate::context::Context;

/// The most cells that are swept at a time.
const SWEPT_COUNT_MAX: usize = 1_024;

/// Settles the races that a shard's replica has found.
#[inline]
pub(crate) fn settle_races(cx: &mut Context, shard: u16) {
    if cx.replicas.get(shard).is_some_and(|it| it.has_races() || it.has_spent_entries()) {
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
        for suspicion in replica.take_suspicions() {
            cx.judge_suspicion(&suspicion);
        }
        if minted.is_empty() {
            return sweep_spent_entries(cx, shard);
        }
        marks::hit!(counter_floor_minted);
        broadcast(cx, shard, minted.into_iter().collect());
    }
}

fn sweep_spent_entries(cx: &mut Context, shard: u16) {
    if !cx.replicas[shard].has_spent_entries() {
        return;
    }
    let Some(evidence) = Evidence::ordered(cx, shard) else {
        marks::hit!(spent_entry_awaits_order);
        return;
    };
    let mut ops = OpList::new();
    for _ in 0..SWEPT_COUNT_MAX {
        let next = cx.replicas.get_mut(shard).and_then(|it| it.next_sweep(&mut cx.store));
        let Some((address, draft)) = next else { break };
        marks::hit!(spent_entry_removed);
        ops.append(mint_removal(cx, evidence, address.borrow().key, None, draft));
    }
    broadcast(cx, shard, ops);
}
