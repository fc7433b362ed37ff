//! The responder's side of verification: it answers from the live replica and keeps no session.

use merkle::WalkRequest;
use wire::Message;
use wire::shard::{CellsRequest, Comparison, LostVersion, Summary};

use super::Verification;
use super::reinstating::size_of_list;
use crate::anti_entropy::Rpc;
use crate::anti_entropy::snapshot_sync::SnapshotSyncs;
use crate::cluster::incarnations::detect_rollback;
use crate::context::Context;

/// The most bytes of version listings in one response.
const LIST_BUDGET_MAX: u32 = 1 << 20;

/// The most versions sent for one request; the next comparison finds the rest.
const REINSTATE_COUNT_MAX: usize = 1_024;

/// No more versions are sent for one request after this many bytes.
const REINSTATE_SIZE_MAX: usize = 4 << 20;

impl Verification {
    /// Compares a peer's summary with the local replica.
    pub(crate) fn on_summary(
        &mut self,
        cx: &mut Context,
        snapshot_syncs: &SnapshotSyncs,
        rpc: Rpc,
        theirs: &Summary,
    ) {
        let Rpc { peer, shard, request } = rpc;
        detect_rollback(cx, peer, shard.0, &theirs.clock);
        let comparison = compare(cx, snapshot_syncs, shard.0, theirs);
        if matches!(comparison, Comparison::Equal | Comparison::EqualWithLosses) {
            let due = cx.now.plus(cx.config.verification.period_ms);
            self.schedule.verified((shard.0, peer), cx.now, due);
        }
        cx.send(peer, Message::SummaryResponse { shard, request, comparison });
    }

    /// Lists the live versions in a range.
    pub(crate) fn on_version_list_request(
        &mut self,
        cx: &mut Context,
        rpc: Rpc,
        mut query: CellsRequest,
    ) {
        let Rpc { peer, shard, request } = rpc;
        query.budget = query.budget.min(LIST_BUDGET_MAX);
        let Some(replica) = cx.replicas.get(shard.0) else { return };
        if let Ok(list) = replica.version_list(&mut cx.store, &query) {
            self.charge(size_of_list(&list));
            cx.send(peer, Message::VersionList { shard, request, list });
        }
    }

    /// Sends the versions that a peer has lost.
    pub(crate) fn on_reinstate_request(
        &mut self,
        cx: &mut Context,
        rpc: Rpc,
        versions: &[LostVersion],
    ) {
        let mut size = 0;
        for lost in versions.iter().take(REINSTATE_COUNT_MAX) {
            if size >= REINSTATE_SIZE_MAX {
                return;
            }
            size += self.offer_version(cx, rpc, lost);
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
    let time = cx.time();
    let Some(replica) = cx.replicas.get_mut(shard) else { return Comparison::Unable };
    // A horizon in this node's future is not adopted, and the horizons then differ.
    let _ = replica.adopt_horizon(&mut cx.store, time, theirs.horizon);
    let mine = replica.summary();
    let is_apart = (&mine.clock, mine.horizon) != (&theirs.clock, theirs.horizon);
    if is_apart {
        marks::hit!(comparison_postponed);
        return Comparison::ClocksDiffer { horizon: mine.horizon };
    }
    let is_equal = (mine.digest, mine.element_count) == (theirs.digest, theirs.element_count);
    match (is_equal, replica.has_losses()) {
        (false, _) => {
            marks::hit!(rows_found_different);
            Comparison::Different
        }
        (true, true) => Comparison::EqualWithLosses,
        (true, false) => Comparison::Equal,
    }
}

/// Answers a request for nodes of this replica's hash tree.
pub(crate) fn on_tree_request(cx: &mut Context, rpc: Rpc, query: &WalkRequest) {
    let Rpc { peer, shard, request } = rpc;
    let Some(replica) = cx.replicas.get_mut(shard.0) else { return };
    if let Ok(response) = replica.walk_answer(query) {
        cx.send(peer, Message::TreeResponse { shard, request, response });
    }
}
