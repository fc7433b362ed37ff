//! Maintenance: incrementally removes expired and obsolete data.

mod expiry;
mod leftovers;
mod retiring;
pub(crate) mod sealing;
pub(crate) mod tasks;
mod trees;
mod trimmed;

use causality::Instant;

use crate::anti_entropy::snapshot_sync::SnapshotSyncs;
use crate::context::Context;
use crate::mutation::calls::expiry_time;
use expiry::Expiry;
use leftovers::Walk;
use retiring::Retiring;
use sealing::SealingRounds;
use tasks::BackgroundTasks;
use trees::Trees;
use trimmed::TrimmedStreams;

/// The progress of each maintenance task.
#[derive(Debug, Default)]
pub(crate) struct Maintenance {
    retiring: Retiring,
    pub(crate) sealing: SealingRounds,
    pub(crate) walk: Walk,
    pub(crate) expiry: Expiry,
    pub(crate) trees: Trees,
    pub(crate) trimmed: TrimmedStreams,
    pub(crate) tasks: BackgroundTasks,
}

impl Maintenance {
    pub(crate) fn next_deadline(&self) -> Instant {
        let next = self.expiry.next_deadline().min(self.trees.next_deadline());
        self.trimmed.next_deadline().map_or(next, |due| due.min(next))
    }

    /// Runs the tasks that are due once per exchange round.
    pub(crate) fn begin_round(&mut self, cx: &mut Context, snapshot_syncs: &SnapshotSyncs) {
        self.sealing.close_fallbacks(cx);
        self.retiring.retire_actors(cx, snapshot_syncs, &mut self.sealing);
        self.walk.remove_leftovers(cx, snapshot_syncs);
    }
}

/// Drops expired versions, log entries that every owner has, and obsolete clears.
pub(crate) fn expire_and_prune(cx: &mut Context, snapshot_syncs: &SnapshotSyncs) {
    let (time, expired_by) = (cx.time(), expiry_time(cx));
    let may_expire = cx.may_remove_by_time();
    for (shard, replica) in cx.replicas.iter_mut() {
        // A snapshot sync depends on the horizon that it was requested with.
        if may_expire && !snapshot_syncs.has(shard) {
            let _ = replica.expire(&mut cx.store, expired_by);
        }
        if !cx.unstable.contains(shard) {
            continue;
        }
        replica.forget_recent(time);
        let owners = cx.topology.everyone(shard);
        if replica.prune_log(&mut cx.store, owners).is_ok() && replica.is_log_pruned() {
            cx.unstable.remove(shard);
        }
    }
}
