//! The responder's side of verification: it answers from the live replica and keeps no session.

use causality::NodeId;
use merkle::WalkRequest;
use wire::shard::{Comparison, LostVersion, StateCellsWanted, StateSession, Summary};
use wire::{Message, RequestId, ShardId};

use super::Verification;
use super::reinstating::size_of_names;
use crate::anti_entropy::snapshot_sync::SnapshotSyncs;
use crate::cluster::incarnations::detect_rollback;
use crate::context::Context;
use crate::mutation::Mutation;

/// The most bytes of version listings in one response.
const NAMES_BUDGET_MAX: u32 = 1 << 20;

/// The most versions sent for one request; the next comparison finds the rest.
const GIVEN_COUNT_MAX: usize = 1_024;

/// No more versions are sent for one request after this many bytes.
const GIVEN_SIZE_MAX: usize = 4 << 20;

impl Verification {
    /// Compares a peer's summary with the local replica.
    pub(crate) fn on_summary(
        &mut self,
        cx: &mut Context,
        snapshot_syncs: &SnapshotSyncs,
        from: NodeId,
        (shard, request): (ShardId, RequestId),
        theirs: &Summary,
    ) {
        detect_rollback(cx, from, shard.0, &theirs.clock);
        let comparison = compare(cx, snapshot_syncs, shard.0, theirs);
        if matches!(comparison, Comparison::Equal | Comparison::EqualWithLosses) {
            let due = cx.now.plus(cx.config.verification.period_ms);
            self.schedule.verified((shard.0, from), cx.now, due);
        }
        cx.send(from, Message::Compared { shard, request, comparison });
    }

    /// Lists the live versions in a range.
    pub(crate) fn on_names_wanted(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        shard: ShardId,
        request: RequestId,
        mut wanted: StateCellsWanted,
    ) {
        wanted.budget = wanted.budget.min(NAMES_BUDGET_MAX);
        let Some(replica) = cx.replicas.get(shard.0) else { return };
        if let Ok(names) = replica.names(&mut cx.store, &wanted) {
            self.charge(size_of_names(&names));
            cx.send(from, Message::Names { shard, request, names });
        }
    }

    /// Sends the versions that a peer has lost.
    pub(crate) fn on_lost(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        shard: ShardId,
        request: RequestId,
        versions: &[LostVersion],
    ) {
        let mut size = 0;
        for lost in versions.iter().take(GIVEN_COUNT_MAX) {
            if size >= GIVEN_SIZE_MAX {
                return;
            }
            size += self.give_back(cx, from, shard, request, lost);
        }
    }
}

fn compare(
    cx: &mut Context,
    snapshot_syncs: &SnapshotSyncs,
    shard: u16,
    theirs: &Summary,
) -> Comparison {
    if !snapshot_syncs.is_comparable(cx, shard) {
        return Comparison::Unable;
    }
    let is_unsettled = cx.is_mutated(Mutation::ComparedUnsettled);
    let is_blind = cx.is_mutated(Mutation::DifferenceUnseen);
    let time = cx.time();
    let Some(replica) = cx.replicas.get_mut(shard) else { return Comparison::Unable };
    // A horizon in this node's future is not adopted, and the horizons then differ.
    let _ = replica.adopt_horizon(&mut cx.store, time, theirs.horizon);
    let mine = replica.summary();
    let is_apart = (&mine.clock, mine.horizon) != (&theirs.clock, theirs.horizon);
    if is_apart && !is_unsettled {
        return Comparison::Apart { horizon: mine.horizon };
    }
    let is_equal = (mine.digest, mine.element_count) == (theirs.digest, theirs.element_count);
    match (is_equal || is_blind, replica.has_losses()) {
        (false, _) => Comparison::Different,
        (true, true) => Comparison::EqualWithLosses,
        (true, false) => Comparison::Equal,
    }
}

/// Answers a request for nodes of this replica's hash tree.
pub(crate) fn on_tree_request(
    cx: &mut Context,
    from: NodeId,
    shard: ShardId,
    request: RequestId,
    ask: &WalkRequest,
) {
    let Some(replica) = cx.replicas.get_mut(shard.0) else { return };
    if let Ok(tell) = replica.walk_answer(ask) {
        let session = StateSession::PRESENT;
        cx.send(from, Message::Tell { shard, request, session, tell });
    }
}
