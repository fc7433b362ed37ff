//! Learning from a peer which actors are retired.

use causality::{NodeId, Sealed};
use replica::Reminted;

use super::incarnations::{begin_incarnation_for, detect_own_retirement};
use crate::context::Context;
use crate::fallbacks::late::late_dot;
use crate::fetch::UNAWAITED;
use crate::ledger::tracking::{note_covered, track};
use crate::notice::Notice;

/// Learns which actors a peer knows to be retired. Local operations that the seals exclude, as
/// after restoring a backup, are minted again: no owner accepts their old dots.
pub(crate) fn learn_sealed(cx: &mut Context, from: NodeId, shard: u16, sealed: &Sealed) {
    detect_own_retirement(cx, from, shard, sealed);
    remint_uncounted(cx, from, shard, sealed);
    if let Some(replica) = cx.replicas.get_mut(shard) {
        // What is refused is learnt again with the next exchange.
        let _ = replica.learn_sealed(&mut cx.store, sealed);
    }
}

fn remint_uncounted(cx: &mut Context, from: NodeId, shard: u16, sealed: &Sealed) {
    let Some(replica) = cx.replicas.get(shard).filter(|_| cx.is_writable(shard)) else { return };
    let uncounted = replica.uncounted(sealed);
    if uncounted.dot_count() == 0 {
        return;
    }
    marks::hit!(sealed_operations_reminted);
    if cx.transfers.is_bootstrapping(shard) {
        // Some of this node's earlier dots in the shard may be missing here.
        begin_incarnation_for(cx, shard);
    }
    let time = cx.time();
    let Some(replica) = cx.replicas.get_mut(shard) else { return };
    cx.out.is_checkpoint_due = true;
    cx.unstable.insert(shard);
    let first = replica.next_dot();
    let reminted = replica.remint_uncounted(&mut cx.store, time, &uncounted, late_dot);
    cx.propose_minted(shard, first);
    let Ok(Reminted { count, minted }) = reminted else { return };
    cx.note_unordered();
    cx.renew_causes();
    cx.out.notices.push(Notice::Reminted { shard, peer: from, count });
    // Stop waiting for the old dots; every owner has all other operations of their actors.
    let mut over = uncounted.clone();
    for (actor, counters) in sealed.iter().filter(|(actor, _)| uncounted.get(*actor).is_some()) {
        over.insert_all(actor, counters);
    }
    for owner in cx.topology.other_owners(shard) {
        note_covered(cx, owner, shard, &over);
    }
    track(cx, shard, UNAWAITED, &minted.into_iter().collect());
}
