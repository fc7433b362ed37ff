//! Maintenance: incrementally removes expired and obsolete data.

mod accounts;
mod dropped_edits;
pub(crate) mod evidence;
pub(crate) mod expiry;
mod leftovers;
mod pruning;
pub(crate) mod races;
mod retiring;
pub(crate) mod sealing;
pub(crate) mod tasks;
mod trees;
mod trimmed;

use crate::anti_entropy::AntiEntropy;
use crate::context::Context;
use crate::primaries::Primaries;
use expiry::Reaper;
use leftovers::Walk;
use pruning::Pruning;
use retiring::Retiring;
use sealing::SealingRounds;
use tasks::BackgroundTasks;
use trees::Trees;
use trimmed::TrimmedStreams;

/// The progress of each maintenance task.
#[derive(Debug, Default)]
pub(crate) struct Maintenance {
    retiring: Retiring,
    pub(crate) pruning: Pruning,
    pub(crate) sealing: SealingRounds,
    pub(crate) walk: Walk,
    pub(crate) reaper: Reaper,
    pub(crate) trees: Trees,
    pub(crate) trimmed: TrimmedStreams,
    pub(crate) tasks: BackgroundTasks,
}

impl Maintenance {
    /// Runs the tasks that are due once per exchange round.
    pub(crate) fn begin_round(
        &mut self,
        cx: &mut Context,
        primaries: &Primaries,
        anti_entropy: &AntiEntropy,
    ) {
        self.sealing.close_fallbacks(cx);
        self.retiring.retire_actors(cx, &anti_entropy.snapshot_syncs, &mut self.sealing);
        self.walk.remove_leftovers(cx, primaries, anti_entropy);
        // What was put off, and what the walk or the replay of the log has found.
        for shard in Vec::from_iter(cx.replicas.shards()) {
            races::settle_races(cx, shard);
        }
    }
}
