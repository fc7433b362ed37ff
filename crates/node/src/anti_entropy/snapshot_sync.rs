//! Snapshot sync: copies a shard's state from a peer, when this replica is too far behind to catch
//! up from the peer's log.
//!
//! A version absent from a range counts as deleted, so a response must never be matched to the
//! wrong request: each request has its own id, and only its response is accepted, once.
//!
//! During a sync the replica accepts no other change, its calls go to other owners, and peers'
//! requests wait; so a snapshot sync must end soon. Each publication needs a checkpoint in the same
//! turn; syncs that complete at about the same time are published together.

use std::collections::BTreeMap;

use causality::{Instant, NodeId};
use cells::OwnedCellAddress;
use merkle::{HashRange, Walk};
use replica::{EVERY_KEY, Replica, StagedSnapshot};
use wire::shard::{CellsRequest, CellsResponse, Detail, SnapshotOpened, StateCell};
use wire::{Message, RequestId, ShardId};

use super::Rpc;
use crate::cluster::bootstrap::sources;
use crate::cluster::incarnations::detect_rollback;
use crate::cluster::retired::learn_sealed;
use crate::context::Context;
use crate::effect::Effect;
use crate::fetch::UNAWAITED;
use crate::mutation::Mutation;

/// The most bytes of cells requested at once.
const CELLS_BUDGET: u32 = 1024 * 1024;

/// How long a snapshot sync may stall before it is given up.
const TIMEOUT_MS: u64 = 10_000;

/// The resend interval, so that one lost message does not abort a sync.
const RESEND_MS: u64 = 2_000;

/// The most concurrent snapshot syncs.
const SNAPSHOT_SYNCS_MAX: usize = 8;

/// The most messages delayed until their shard has synced; peers resend any that are dropped.
const DELAYED_MAX: usize = 4_096;

/// The running and queued snapshot syncs, at most one per shard.
#[derive(Debug, Default)]
pub(crate) struct SnapshotSyncs {
    open: BTreeMap<u16, SnapshotSync>,
    waiting: BTreeMap<u16, NodeId>,
    /// Messages that need a syncing replica, in arrival order.
    delayed: Vec<(NodeId, Message)>,
}

/// One snapshot sync under way.
#[derive(Debug)]
struct SnapshotSync {
    source: NodeId,
    deadline: Instant,
    /// The request in flight.
    request: RequestId,
    /// The request and when to resend it; never one that changes the source.
    asked: Option<(Message, Instant)>,
    step: Step,
}

#[derive(Debug, Default)]
enum Step {
    /// The source was asked for a snapshot.
    #[default]
    Asked,
    /// The hash trees are being walked to find the ranges that differ.
    Walking { staged: StagedSnapshot, walk: Walk },
    /// Cells are being fetched, last range first; `after` is the cursor within that range.
    Fetching { staged: StagedSnapshot, ranges: Vec<HashRange>, after: Option<OwnedCellAddress> },
    /// All cells are staged and ready to be published.
    Complete { staged: StagedSnapshot },
}

impl SnapshotSync {
    const fn is_complete(&self) -> bool {
        matches!(self.step, Step::Complete { .. })
    }
}

impl SnapshotSyncs {
    /// Whether a sync of a shard is running or queued.
    pub(crate) fn has(&self, shard: u16) -> bool {
        self.open.contains_key(&shard) || self.waiting.contains_key(&shard)
    }

    /// Forgets a shard whose replica was dropped or reset.
    pub(crate) fn forget(&mut self, shard: u16) {
        self.open.remove(&shard);
        self.waiting.remove(&shard);
    }

    /// Holds a message that a peer's call depends on until its shard has synced. Returns the
    /// message if it is not held.
    pub(crate) fn delay(&mut self, from: NodeId, message: Message) -> Option<Message> {
        let is_delayed = !self.open.is_empty()
            && self.delayed.len() < DELAYED_MAX
            && shard_waited_for(&message).is_some_and(|shard| self.is_under_way(shard));
        if !is_delayed {
            return Some(message);
        }
        self.delayed.push((from, message));
        None
    }

    /// Returns the messages that were delayed.
    pub(crate) fn take_delayed(&mut self) -> Vec<(NodeId, Message)> {
        std::mem::take(&mut self.delayed)
    }

    /// Whether a sync currently blocks all other changes to a replica.
    pub(crate) fn is_under_way(&self, shard: u16) -> bool {
        self.open.get(&shard).is_some_and(|sync| !matches!(sync.step, Step::Asked))
    }

    /// Asks a peer for its state of a shard.
    pub(super) fn request_snapshot(&mut self, cx: &mut Context, shard: u16, source: NodeId) {
        if self.open.contains_key(&shard) || !may_be_source(cx, shard, source) {
            return;
        }
        if self.open.len() >= SNAPSHOT_SYNCS_MAX {
            self.waiting.insert(shard, source);
            return;
        }
        let Some(horizon) = cx.replicas.get(shard).map(Replica::horizon) else { return };
        self.waiting.remove(&shard);
        let deadline = cx.now.plus(TIMEOUT_MS);
        let request = cx.new_request();
        let sync = SnapshotSync { source, deadline, request, asked: None, step: Step::Asked };
        self.open.insert(shard, sync);
        let message = Message::SnapshotRequest { shard: ShardId(shard), request, horizon };
        cx.send(source, message);
    }

    /// Handles the messages of a snapshot sync, as source or as receiver.
    pub(crate) fn receive(&mut self, cx: &mut Context, from: NodeId, message: Message) {
        let rpc = |shard, request| Rpc { peer: from, shard, request };
        match message {
            Message::SnapshotRequest { shard, request, horizon } => {
                let time = cx.time();
                let Some(replica) = cx.replicas.get_mut(shard.0) else { return };
                if let Ok(opened) = replica.open_snapshot(&mut cx.store, time, horizon) {
                    cx.send(from, Message::SnapshotOpened { shard, request, opened });
                }
            }
            Message::TreeRequest { shard, request, session, query } => {
                let Some(replica) = cx.replicas.get_mut(shard.0) else { return };
                if let Ok(response) = replica.snapshot_answer(session, &query) {
                    cx.send(from, Message::TreeResponse { shard, request, session, response });
                }
            }
            Message::CellsRequest { shard, request, query } => {
                let Some(replica) = cx.replicas.get_mut(shard.0) else { return };
                if let Ok(cells) = replica.snapshot_cells(&mut cx.store, &query) {
                    cx.send(from, Message::CellsResponse { shard, request, cells });
                }
            }
            Message::SnapshotClosed { shard, session } => {
                if let Some(replica) = cx.replicas.get_mut(shard.0) {
                    replica.close_snapshot(session);
                }
            }
            Message::SnapshotOpened { shard, request, opened } => {
                self.begin_walk(cx, rpc(shard, request), opened);
            }
            Message::TreeResponse { shard, request, response, .. } => {
                self.continue_walk(cx, rpc(shard, request), &response);
            }
            Message::CellsResponse { shard, request, cells } => {
                self.stage(cx, rpc(shard, request), cells);
            }
            // Meant for the driver, or from a later release.
            _ => {}
        }
    }

    fn begin_walk(&mut self, cx: &mut Context, rpc: Rpc, opened: SnapshotOpened) {
        let Some(Step::Asked) = self.awaiting_step(cx, rpc) else { return };
        let (from, shard) = (rpc.peer, rpc.shard.0);
        detect_rollback(cx, from, shard, &opened.applied);
        learn_sealed(cx, from, shard, &opened.sealed);
        let is_early = cx.is_mutated(Mutation::SnapshotSyncEarly);
        let time = cx.time();
        let Some(replica) = cx.replicas.get_mut(shard) else { return };
        let is_empty = replica.summary().element_count == 0;
        let Ok(staged) = replica.begin_snapshot_sync(&mut cx.store, time, opened) else {
            self.open.remove(&shard);
            return;
        };
        let step = if is_early {
            Step::Complete { staged }
        } else if is_empty {
            Step::Fetching { staged, ranges: vec![EVERY_KEY], after: None }
        } else {
            Step::Walking { staged, walk: replica.start_walk() }
        };
        cx.emit(Effect::SyncBegan { shard });
        self.take_step(cx, shard, step);
    }

    fn continue_walk(&mut self, cx: &mut Context, rpc: Rpc, response: &merkle::WalkResponse) {
        let step = self.awaiting_step(cx, rpc).map(std::mem::take);
        let Some(Step::Walking { staged, mut walk }) = step else { return };
        let shard = rpc.shard.0;
        let Some(replica) = cx.replicas.get_mut(shard) else { return };
        if replica.walk_reply(&mut walk, response).is_err() {
            self.give_up(cx, shard);
            return;
        }
        let step = if walk.is_done() {
            Step::Fetching { staged, ranges: walk.take_ranges(), after: None }
        } else {
            Step::Walking { staged, walk }
        };
        self.take_step(cx, shard, step);
    }

    fn stage(&mut self, cx: &mut Context, rpc: Rpc, cells: CellsResponse) {
        let step = self.awaiting_step(cx, rpc).map(std::mem::take);
        let Some(Step::Fetching { mut staged, mut ranges, .. }) = step else { return };
        let shard = rpc.shard.0;
        let Some(range) = ranges.last().copied() else { return };
        let after = cells.next.clone();
        let bytes = cells.cells.iter().map(size_of_cell).sum();
        if staged.stage(range, cells).is_err() {
            self.give_up(cx, shard);
            return;
        }
        if after.is_none() {
            ranges.pop();
        }
        cx.transfers.fetched(bytes);
        self.take_step(cx, shard, Step::Fetching { staged, ranges, after });
    }

    /// Sends the request of the next step, with a new id; publishes once all syncs are complete.
    fn take_step(&mut self, cx: &mut Context, shard: u16, step: Step) {
        let Some(sync) = self.open.get_mut(&shard) else { return };
        sync.step = match step {
            Step::Fetching { staged, ranges, .. } if ranges.is_empty() => Step::Complete { staged },
            step => step,
        };
        let shard = ShardId(shard);
        let message = match &sync.step {
            Step::Asked => return,
            Step::Walking { staged, walk } => {
                let Some(query) = cx.replicas[shard.0].walk_request(walk) else { return };
                sync.request = cx.new_request();
                let (request, session) = (sync.request, staged.opened().session);
                Message::TreeRequest { shard, request, session, query }
            }
            Step::Fetching { staged, ranges, after } => {
                let HashRange { first, last } = *ranges.last().expect("the sync is not complete");
                let (session, after) = (staged.opened().session, after.clone());
                let (detail, budget) = (Detail::Values, CELLS_BUDGET);
                let query = CellsRequest { session, first, last, after, detail, budget };
                sync.request = cx.new_request();
                Message::CellsRequest { shard, request: sync.request, query }
            }
            Step::Complete { staged } => {
                let session = staged.opened().session;
                cx.send(sync.source, Message::SnapshotClosed { shard, session });
                if self.open.values().all(SnapshotSync::is_complete) {
                    self.publish_complete(cx);
                }
                return;
            }
        };
        sync.asked = Some((message.clone(), cx.now.plus(RESEND_MS)));
        cx.send(sync.source, message);
    }

    /// Publishes the completed syncs, and starts queued ones.
    pub(crate) fn publish_complete(&mut self, cx: &mut Context) {
        let complete = self.open.extract_if(.., |_, sync| sync.is_complete());
        for (shard, sync) in complete.collect::<Vec<_>>() {
            if let Step::Complete { staged } = sync.step {
                publish(cx, shard, staged);
            }
        }
        while self.open.len() < SNAPSHOT_SYNCS_MAX
            && let Some((shard, source)) = self.waiting.pop_first()
        {
            self.request_snapshot(cx, shard, source);
        }
        cx.emit(Effect::SyncsEnded);
    }

    /// Returns the step that awaits this response; `None` for a stale or duplicate response.
    fn awaiting_step(&mut self, cx: &Context, rpc: Rpc) -> Option<&mut Step> {
        let takes_any = cx.is_mutated(Mutation::SnapshotResponseMismatched);
        let sync = self.open.get_mut(&rpc.shard.0)?;
        if sync.source != rpc.peer || sync.request != rpc.request && !takes_any {
            return None;
        }
        sync.deadline = cx.now.plus(TIMEOUT_MS);
        if !takes_any {
            sync.request = UNAWAITED;
        }
        sync.asked = None;
        Some(&mut sync.step)
    }

    fn give_up(&mut self, cx: &mut Context, shard: u16) {
        self.open.remove(&shard);
        if let Some(replica) = cx.replicas.get_mut(shard) {
            replica.abort_snapshot_sync();
        }
    }

    /// Resends unanswered requests and aborts stalled syncs; the next exchange restarts them.
    pub(crate) fn retry_or_time_out(&mut self, cx: &mut Context) {
        for (shard, _) in self.open.extract_if(.., |_, sync| sync.deadline <= cx.now) {
            cx.replicas.get_mut(shard).into_iter().for_each(Replica::abort_snapshot_sync);
        }
        for sync in self.open.values_mut() {
            if let Some((message, due)) = &mut sync.asked
                && *due <= cx.now
            {
                *due = cx.now.plus(RESEND_MS);
                cx.send(sync.source, message.clone());
            }
        }
    }

    pub(crate) fn abort_from(&mut self, cx: &mut Context, peer: NodeId) {
        self.waiting.retain(|_, source| *source != peer);
        let is_lost = |sync: &SnapshotSync| sync.source == peer && !sync.is_complete();
        for (shard, _) in self.open.extract_if(.., |_, sync| is_lost(sync)) {
            cx.replicas.get_mut(shard).into_iter().for_each(Replica::abort_snapshot_sync);
        }
    }

    /// Whether a replica can be compared: it is usable, bootstrapped and not syncing.
    pub(crate) fn is_comparable(&self, cx: &Context, shard: u16) -> bool {
        cx.is_complete(shard) && !self.has(shard)
    }
}

/// Whether a peer may be the source. A bootstrapping replica must copy from an owner: a removed
/// node may not know which actors have been retired since.
fn may_be_source(cx: &Context, shard: u16, source: NodeId) -> bool {
    !cx.transfers.is_bootstrapping(shard)
        || sources(cx, shard).contains(&source)
        || cx.is_mutated(Mutation::BootstrapFromAnyNode)
}

fn publish(cx: &mut Context, shard: u16, staged: StagedSnapshot) {
    let Some(replica) = cx.replicas.get_mut(shard) else { return };
    let published =
        replica.publish(&mut cx.store, staged).and_then(|()| replica.save_state(&mut cx.store));
    if published.is_ok() {
        cx.counts.delivered.snapshot_syncs += 1;
    }
    // The clock now has dots without local log entries, so peers must not see it before a
    // checkpoint holds it.
    cx.out.is_checkpoint_due |= !cx.is_mutated(Mutation::SnapshotSyncUnsaved);
    cx.emit(Effect::Applied { shard });
}

/// The shard whose sync must end before this message of a peer's call can be handled.
const fn shard_waited_for(message: &Message) -> Option<u16> {
    match message {
        Message::Replicate { shard, .. }
        | Message::Relayed { shard, .. }
        | Message::KeyOpsRequest { shard, .. } => Some(shard.0),
        Message::OpsRequest { shard, request, .. } if request.0 != UNAWAITED.0 => Some(shard.0),
        _ => None,
    }
}

/// The bytes of a cell's address and values.
fn size_of_cell(cell: &StateCell) -> u64 {
    let payloads = cell.versions.iter().filter_map(|version| version.payload.as_ref());
    let address = cell.cell.key.len() + cell.cell.column.len();
    (address + payloads.map(|payload| payload.len()).sum::<usize>()) as u64
}
