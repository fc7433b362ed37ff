//! Restores lost versions in both directions, one at a time, each with its proof.

use causality::NodeId;
use replica::ReplicaError;
use wire::Message;
use wire::shard::{LostVersion, Reinstate, VersionList};

use super::checking::{clock_size, list_request};
use super::{CheckState, Step, Verdict, Verification};
use crate::anti_entropy::Rpc;
use crate::context::Context;
use crate::notice::Notice;

/// The most versions asked for in one message.
const LOST_COUNT_MAX: usize = 1_024;

impl Verification {
    /// Handles a peer's listing of a range: requests the versions lost here, and sends those that
    /// the peer has lost.
    pub(crate) fn on_version_list(&mut self, cx: &mut Context, rpc: Rpc, list: &VersionList) {
        let Rpc { peer, shard, request } = rpc;
        self.charge(size_of_list(list));
        let Some(check) = self.awaiting_check(cx.now, rpc) else { return };
        let Step::List { ranges, after } = &mut check.step else { return };
        let Some(range) = ranges.last().copied() else { return };
        check.at = CheckState::Due(cx.now);
        let query = list_request(range, after.take(), 0);
        after.clone_from(&list.next);
        if list.next.is_none() {
            ranges.pop();
        }
        let is_last = ranges.is_empty();
        let Some(replica) = cx.replicas.get(shard.0) else { return };
        let Ok(found) = replica.differences(&mut cx.store, &query, list) else {
            self.end_check(cx, shard.0, Verdict::Unknown);
            return;
        };
        for lost in &found.lost_there {
            self.offer_version(cx, rpc, lost);
        }
        for versions in found.lost_here.chunks(LOST_COUNT_MAX) {
            let versions = versions.to_vec();
            cx.send(peer, Message::ReinstateRequest { shard, request, versions });
        }
        if is_last {
            self.compare_again(cx, shard.0);
        }
    }

    /// Sends a version to a peer that seems to have lost it; returns its size.
    pub(super) fn offer_version(
        &mut self,
        cx: &mut Context,
        rpc: Rpc,
        lost: &LostVersion,
    ) -> usize {
        let Rpc { peer, shard, request } = rpc;
        let Some(replica) = cx.replicas.get(shard.0) else { return 0 };
        // The version may have been removed meanwhile.
        let Ok(reinstate) = replica.offer_version(&mut cx.store, &lost.cell, lost.dot) else {
            return 0;
        };
        let payload = reinstate.version.payload.as_ref().map_or(0, |payload| payload.len());
        let size = size_of_cell(&lost.cell) + clock_size(&reinstate.clock) + payload;
        self.charge(size);
        self.counts.offered += 1;
        cx.send(peer, Message::Reinstate { shard, request, reinstate });
        size
    }

    /// Restores a version, if it was lost here.
    pub(crate) fn on_reinstate(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        shard: u16,
        offered: &Reinstate,
    ) {
        let Some(replica) = cx.replicas.get_mut(shard) else { return };
        match replica.reinstate(&mut cx.store, offered) {
            Ok(()) => {
                marks::hit!(lost_version_reinstated);
                self.counts.restored += 1;
                cx.counts.delivered.by_verification += 1;
                *self.restored.entry((shard, from)).or_default() += 1;
                self.wake = cx.now;
            }
            Err(ReplicaError::NotReinstated { .. }) => {
                marks::hit!(reinstatement_refused);
                self.counts.refused += 1;
            }
            // The replica accepts no changes now; a later comparison offers the version again.
            Err(_) => {}
        }
    }

    /// Moves the pending notices to the outbox.
    pub(super) fn flush_notices(&mut self, cx: &mut Context) {
        cx.out.notices.append(&mut self.notices);
        for ((shard, peer), count) in std::mem::take(&mut self.restored) {
            cx.out.notices.push(Notice::Restored { shard, peer, count });
        }
    }
}

/// The approximate size of a listing, in bytes.
pub(super) fn size_of_list(list: &VersionList) -> usize {
    let cells = list.cells.iter().map(|one| size_of_cell(&one.cell) + 16 * one.versions.len());
    clock_size(&list.clock) + cells.sum::<usize>()
}

fn size_of_cell(cell: &cells::OwnedCellAddress) -> usize {
    16 + cell.key.len() + cell.column.len()
}
