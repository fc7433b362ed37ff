//! A deposed primary withdraws its tentative writes, before it votes or serves again.
//!
//! To the other owners that looks like a log that has lost its tail: the node goes on as a new
//! incarnation, whose checkpoint holds the rows without those writes before anything else leaves.

use std::collections::BTreeMap;

use api::{CallError, ChangeKind};
use causality::Clock;
use cells::Keyspace;

use super::Coordinator;
use super::tentative::{TentativeWrite, find_op};
use crate::cluster::incarnations::advance_incarnation;
use crate::context::Context;
use crate::effect::Effect;
use crate::ledger::tracking::track_again;
use crate::mutation::Mutation;
use crate::mutation::calls::mutate_replica;
use crate::notice::Notice;
use crate::withdrawn::{WithdrawnWrite, keep_withdrawn};

impl Coordinator {
    /// Withdraws all tentative writes, if some are to a shard that this node has ceased to lead.
    /// A transaction that has written ends first; no peer reads a replica until then.
    pub(super) fn withdraw(&mut self, cx: &mut Context, shard: u16) {
        self.transactions.depose(cx, shard);
        self.tentative.deposed.insert(shard);
        self.withdraw_if_due(cx);
    }

    #[inline]
    pub(crate) fn withdraw_if_due(&mut self, cx: &mut Context) {
        if self.tentative.deposed.is_empty() || self.transactions.has_written() {
            return;
        }
        let deposed = std::mem::take(&mut self.tentative.deposed);
        if cx.is_mutated(Mutation::NothingWithdrawn) {
            self.settle_all(cx);
        }
        self.settle_irrevocable(cx, usize::MAX);
        if self.tentative.shards().any(|shard| deposed.contains(shard)) {
            self.withdraw_all(cx);
        }
    }

    fn withdraw_all(&mut self, cx: &mut Context) {
        let dots = undo(cx);
        let is_withdrawn = |shard, dot| dots.get(&shard).is_some_and(|dots| dots.contains(dot));
        cx.out.sends.retain(|(_, message)| find_op(message, is_withdrawn).is_none());
        self.tentative.size = 0;
        for list in std::mem::take(&mut self.tentative.lists) {
            self.fail_withdrawn(cx, list.into());
        }
        for (shard, dots) in &dots {
            dots.iter().for_each(|(actor, _)| track_again(cx, *shard, actor));
            // Messages with these writes are dropped only under a later term.
            self.primaries.step_down(cx, *shard);
        }
        cx.out.notices.push(Notice::Withdrawn { count: dots.values().map(Clock::dot_count).sum() });
        if cx.changes.listeners.has_readers {
            cx.changes.add(Keyspace::OWN, Vec::new(), ChangeKind::Other);
        }
        if !cx.is_mutated(Mutation::WithdrawnDotsReused) {
            advance_incarnation(cx);
        }
    }

    /// Fails the calls that wait for the writes of a list, and keeps the writes for revival.
    fn fail_withdrawn(&mut self, cx: &mut Context, list: Vec<TentativeWrite>) {
        let write = |unit: &[TentativeWrite]| -> WithdrawnWrite {
            let parts = unit.iter().flat_map(|write| &write.parts);
            parts.map(|part| (part.shard.0, part.ops.clone())).collect()
        };
        if !list.is_empty() {
            keep_withdrawn(cx, list.chunk_by(TentativeWrite::is_with).map(write).collect());
        }
        for TentativeWrite { batch, replies, held, .. } in list {
            if cx.is_mutated(Mutation::HeldSentLater) {
                cx.out.sends.extend(held);
            }
            let pending = self.calls.remove(batch.request).map(|call| call.reply_to.requester);
            let unchanged = replies.into_iter().map(|(_, reply)| reply.requester);
            for requester in pending.into_iter().chain(unchanged) {
                self.fail(requester, CallError::Unanswered);
            }
        }
    }
}

/// Undoes the tentative operations of every replica; returns their dots by shard.
fn undo(cx: &mut Context) -> BTreeMap<u16, Clock> {
    let (time, mut all) = (cx.time(), BTreeMap::new());
    for shard in cx.replicas.shards().collect::<Vec<_>>() {
        mutate_replica(cx, shard);
        let Some(replica) = cx.replicas.get_mut(shard) else { continue };
        match replica.withdraw(&mut cx.store, time) {
            Ok(dots) if dots.is_empty() => {}
            Ok(dots) => {
                all.insert(shard, dots);
                cx.unstable.insert(shard);
            }
            // Its operations stay in its log, and will revive the rest.
            Err(_) => cx.emit(Effect::DamageSuspected { shard }),
        }
    }
    cx.report_failed_shard();
    all
}
