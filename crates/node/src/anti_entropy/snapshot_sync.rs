//! Snapshot sync: copies a shard from a peer's checkpoint, when this replica is too far behind to
//! catch up from the peer's log.
//!
//! The replica does the work, and serves and takes writes meanwhile. This file carries its pages,
//! and has it take a step now and then. [`sources`] is the other side. A replica that has data asks
//! for the hashes of each page first, and then only for the rows that it lacks.
//!
//! A primary is the last in its datacenter to install a snapshot. A follower holds a proposal only
//! when it has all that the primary had, so no write would commit until it had copied the same.

mod neighbours;
mod sources;
mod window;

use std::collections::VecDeque;

use api::Level;
use causality::{Clock, Instant, NodeId};
use replica::{KnownRows, Page, Replica, ReplicaError, SnapshotState, SyncProgress};
use sorted::{Entry, VecMap};
use wire::shard::{FarSync, SnapshotId};
use wire::{Message, RequestId, ShardId};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::cluster::bootstrap::sources;
use crate::cluster::incarnations::detect_rollback;
use crate::cluster::levels::meet_level;
use crate::cluster::retired::learn_sealed;
use crate::context::Context;
use crate::effect::Effect;
use crate::mutation::Mutation;
use crate::mutation::calls::mutate_replica;
use crate::notice::Notice;
use crate::primaries::Primaries;
use crate::time::pace::Pace;
use neighbours::{Neighbours, announce};
use sources::Sources;
use window::Window;

/// How long a source may stay silent before another one is tried.
const TIMEOUT_MS: u64 = 10_000;
/// The least time after which a request is repeated.
const RESEND_MS: u64 = 2_000;
/// How often a checkpoint that is awaited is looked for.
const POLL_MS: u64 = 5;
/// How often a primary looks whether its followers have what a snapshot brings.
const FOLLOWERS_POLL_MS: u64 = 50;
/// For how long it waits for all of them, and for a majority. That must end too: where primaries
/// are spread, each node's places may be taken by copies that wait for the others.
const ALL_FOLLOWERS_MS: u64 = 10_000;
const MAJORITY_MS: u64 = 30_000;
/// The most concurrent snapshot syncs, and those from afar: an election may wait for a near one.
const SNAPSHOT_SYNCS_MAX: usize = 8;
const FAR_SYNCS_MAX: usize = 6;
/// A sync with fewer pages than this does not wait for a broken link.
const PAGES_WORTH_WAITING: u64 = 16;
/// Hashes are compared if this replica has at least this part of the snapshot's versions.
const COMPARED_PART_MIN: u64 = 16;
/// The rows of a page are looked for among this many times its size: most may have been deleted.
const SEARCHED_FACTOR: usize = 4;

/// The running and queued snapshot syncs, at most one per shard, and the snapshots given to peers.
#[derive(Debug, Default)]
pub(crate) struct SnapshotSyncs {
    open: VecMap<u16, SnapshotSync>,
    waiting: VecMap<u16, NodeId>,
    /// A slow WAN must not hold up the pages from this datacenter.
    near_window: Window,
    far_window: Window,
    far_pace: Pace,
    sources: Sources,
    neighbours: Neighbours,
    /// When the replicas take their next steps, and which one first.
    due: Option<Instant>,
    next_shard: u16,
}

/// One snapshot sync under way.
#[derive(Debug)]
struct SnapshotSync {
    source: NodeId,
    request: RequestId,
    session: Option<SnapshotId>,
    /// Since when the source owes an answer, and when it was last asked again.
    silent_since: Instant,
    asked_at: Instant,
    /// The request was repeated, and nothing has come since. The answer follows the pages that are
    /// on their way, and so tells a lost page from a slow one.
    is_probed: bool,
    step: Step,
    /// How many pages the snapshot has, by an estimate from its size.
    pages_expected: u64,
    /// What this replica has of the pages in flight; `None` if it takes them whole.
    known: Option<VecMap<u64, KnownRows>>,
    /// The snapshot's clock, until it may be installed.
    brought: Option<Clock>,
    /// Since when the copy has waited for this node's followers.
    held_since: Option<Instant>,
}

#[derive(Debug)]
enum Step {
    /// The source was asked for a snapshot.
    Asked,
    /// Pages from `next` on are in flight.
    Copying { next: u64, in_flight: VecDeque<AskedPage> },
    /// The replica installs the snapshot, or cleans up.
    Finishing,
}

#[derive(Debug)]
struct AskedPage {
    /// When its rows were asked for; until then, when its hashes were.
    at: Instant,
    /// How many pages of all shards were in flight then.
    ahead_count: usize,
}

impl SnapshotSync {
    /// How many pages are in flight, if it could ask for another. Requests beyond the last page
    /// waste the window, so past the estimate their number only doubles with each round trip.
    fn room(&self, cx: &Context) -> Option<(usize, Instant)> {
        let Step::Copying { next, in_flight } = &self.step else { return None };
        let number = *next + in_flight.len() as u64;
        let is_likely = number < self.pages_expected || number <= 2 * *next;
        let may_ask = is_likely && cx.is_reachable(self.source);
        may_ask.then_some((in_flight.len(), self.asked_at))
    }

    fn in_flight_count(&self) -> usize {
        if let Step::Copying { in_flight, .. } = &self.step { in_flight.len() } else { 0 }
    }
}

impl SnapshotSyncs {
    /// Whether a sync of a shard is running or queued.
    pub(crate) fn has(&self, shard: u16) -> bool {
        self.open.contains_key(&shard) || self.waiting.contains_key(&shard)
    }

    /// Whether a replica can be compared: it is usable, bootstrapped, verified and not syncing.
    pub(crate) fn is_comparable(&self, cx: &Context, shard: u16) -> bool {
        cx.is_complete(shard) && !self.has(shard) && !cx.replicas[shard].is_unverified()
    }

    pub(crate) const fn next_deadline(&self) -> Option<Instant> {
        self.due
    }

    /// Forgets a shard whose replica was dropped or reset.
    pub(crate) fn forget(&mut self, cx: &mut Context, shard: u16) {
        self.waiting.remove(&shard);
        self.close(cx, shard, FarSync::Abandoned);
    }

    /// Asks a peer for its state of a shard. One in this datacenter takes the place of a source
    /// afar: an election may be waiting for what it has.
    pub(crate) fn request_snapshot(&mut self, cx: &mut Context, shard: u16, source: NodeId) {
        let gives_way = |open: &SnapshotSync| {
            cx.topology.is_near(source)
                && !cx.topology.is_near(open.source)
                && !matches!(open.step, Step::Finishing)
        };
        if self.open.get(&shard).is_none_or(gives_way) && may_be_source(cx, shard, source) {
            if self.open.contains_key(&shard) {
                marks::hit!(remote_snapshot_source_replaced);
            }
            self.abort(cx, shard, None);
            let source = self.neighbours.take_source(cx, shard).unwrap_or(source);
            let chosen = self.waiting.entry(shard).or_insert(source);
            if cx.topology.is_near(source) || !cx.topology.is_near(*chosen) {
                *chosen = source;
            }
            if !cx.transfers.is_syncing(shard) {
                self.neighbours.expect(cx);
            }
            cx.transfers.begin_sync(cx.now, shard);
            self.wake_at(cx.now);
        }
    }

    fn begin_waiting(&mut self, cx: &mut Context, primaries: &Primaries) {
        while self.open.len() < SNAPSHOT_SYNCS_MAX
            && let Some((shard, source)) = self.take_waiting(cx, primaries)
        {
            let may_begin = may_be_source(cx, shard, source) && cx.store.has_room_for_copies();
            let replica = cx.replicas.get_mut(shard).filter(|_| may_begin);
            if replica.is_none_or(|replica| replica.expect_snapshot().is_err()) {
                cx.transfers.cancel_sync(shard);
                continue;
            }
            let (request, now) = (cx.new_request(), cx.now);
            let sync = SnapshotSync {
                source,
                request,
                session: None,
                silent_since: now,
                asked_at: now,
                is_probed: false,
                step: Step::Asked,
                pages_expected: 0,
                known: None,
                brought: None,
                held_since: None,
            };
            self.open.insert(shard, sync);
            cx.send(source, Message::SnapshotRequest { shard: ShardId(shard), request });
            announce(cx, shard, source, FarSync::Running);
        }
    }

    /// Takes the next sync that need not wait for a neighbour. Each node has an order of its own
    /// for those from afar, so that two seldom begin the same at once. A primary leaves those to
    /// its followers, unless they show no sign of copying.
    fn take_waiting(&mut self, cx: &Context, primaries: &Primaries) -> Option<(u16, NodeId)> {
        let far_count = self.open.values().filter(|sync| !cx.topology.is_near(sync.source)).count();
        // A source releases a snapshot whose turn does not come for a minute.
        let far_count_max = FAR_SYNCS_MAX.min(far_pages_count_max(cx));
        let is_left = |shard| {
            self.neighbours.is_copying(cx, shard)
                || self.neighbours.are_expected(cx) && !primaries.followers(cx, shard).is_empty()
        };
        let rank = |(&shard, &source): (&u16, &NodeId)| {
            if self.open.contains_key(&shard) {
                return None;
            }
            if cx.topology.is_near(source) {
                return Some((0, shard));
            }
            let own = xxh3_64_with_seed(&shard.to_le_bytes(), cx.config.me.0.into());
            (far_count < far_count_max && !is_left(shard)).then_some((own, shard))
        };
        let (_, shard) = self.waiting.iter().filter_map(rank).min()?;
        Some((shard, self.waiting.remove(&shard)?))
    }

    fn on_far_sync(&mut self, cx: &mut Context, from: NodeId, shard: u16, state: FarSync) {
        if cx.replicas.get(shard).is_some() && may_be_source(cx, shard, from) {
            self.neighbours.note(cx, from, shard, state);
            if let Some(&source) = self.waiting.get(&shard) {
                self.request_snapshot(cx, shard, source);
            }
        }
    }

    /// Handles the messages of a snapshot sync, as source or as receiver.
    pub(crate) fn receive(&mut self, cx: &mut Context, from: NodeId, message: Message) {
        match message {
            Message::SnapshotRequest { shard, request } => {
                self.sources.on_request(cx, from, shard, request);
                self.wake_at(cx.now);
            }
            Message::PageRequest { shard, session, number, omitted } => {
                if let Some(mut page) = self.sources.page(cx, from, (shard, session), number) {
                    page.omit(session, &omitted);
                    let Page { rows, is_last } = page;
                    cx.send(from, Message::Page { shard, session, number, is_last, rows });
                }
            }
            Message::HashesRequest { shard, session, number } => {
                if let Some(page) = self.sources.page(cx, from, (shard, session), number) {
                    let hashes = page.hashes(session);
                    cx.send(from, Message::PageHashes { shard, session, number, hashes });
                }
            }
            Message::PageHashes { shard, session, number, hashes } => {
                self.on_hashes(cx, from, (shard, session), number, &hashes);
            }
            Message::FarSync { shard, state } => self.on_far_sync(cx, from, shard.0, state),
            Message::SnapshotClosed { session, is_damaged, .. } => {
                self.sources.on_closed(cx, from, session, is_damaged);
            }
            Message::SnapshotOpened { shard, request, session, state } => {
                self.on_opened(cx, from, (shard.0, request), session, &state);
            }
            Message::Page { shard, session, number, is_last, rows } => {
                self.on_page(cx, from, (shard.0, session), number, Page { rows, is_last });
            }
            Message::SnapshotRefused { shard, session } => {
                let is_meant = |sync: &SnapshotSync| {
                    (sync.source, sync.session) == (from, session)
                        && !matches!(sync.step, Step::Finishing)
                };
                if self.open.get(&shard.0).is_some_and(is_meant) {
                    self.abort(cx, shard.0, None);
                }
            }
            // Meant for the driver, or from a later release.
            _ => {}
        }
    }

    fn on_opened(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        (shard, request): (u16, RequestId),
        session: SnapshotId,
        state: &[u8],
    ) {
        let Some(sync) = self.open.get_mut(&shard).filter(|sync| sync.source == from) else {
            return;
        };
        match &mut sync.step {
            _ if sync.request != request => return,
            Step::Asked => sync.is_probed = false,
            Step::Copying { in_flight, .. } if sync.is_probed => {
                marks::hit!(snapshot_page_lost);
                sync.is_probed = false;
                in_flight.clear();
                self.window_of(cx, from).lost();
                return self.ask_for_pages(cx);
            }
            Step::Copying { .. } | Step::Finishing => return,
        }
        (sync.session, sync.silent_since) = (Some(session), cx.now);
        sync.step = Step::Copying { next: 0, in_flight: VecDeque::new() };
        let Some(state) = SnapshotState::decode(state) else { return self.abort(cx, shard, None) };
        let own_count = cx.replicas.get(shard).map_or(0, |it| it.summary().element_count);
        sync.known = (own_count > state.version_count() / COMPARED_PART_MIN).then(VecMap::new);
        sync.pages_expected = state.size().div_ceil(cx.config.coordination.page_size as u64);
        sync.brought = Some(state.applied().clone());
        detect_rollback(cx, from, shard, state.applied());
        learn_sealed(cx, from, shard, state.sealed());
        mutate_replica(cx, shard);
        let time = cx.time();
        match cx.replicas.get_mut(shard).map(|it| it.begin_copying(&mut cx.store, time, state)) {
            Some(Ok(())) => self.ask_for_pages(cx),
            _ => self.abort(cx, shard, None),
        }
    }

    fn on_hashes(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        (shard, session): (ShardId, SnapshotId),
        number: u64,
        hashes: &[u8],
    ) {
        let Some(sync) = self.open.get_mut(&shard.0) else { return };
        let (Step::Copying { next, in_flight }, Some(known)) = (&mut sync.step, &mut sync.known)
        else {
            return;
        };
        let is_awaited = (sync.source, sync.session) == (from, Some(session))
            && (*next..*next + in_flight.len() as u64).contains(&number);
        let Some(replica) = cx.replicas.get(shard.0).filter(|_| is_awaited) else { return };
        cx.transfers.fetched(hashes.len() as u64);
        sync.is_probed = false;
        // The rows here may have changed since an earlier request, whose answer may yet come.
        if let Entry::Vacant(vacant) = known.entry(number) {
            let size = SEARCHED_FACTOR * cx.config.coordination.page_size;
            match replica.find_known(&mut cx.store, session, hashes, size) {
                Ok(found) => _ = vacant.insert(found),
                Err(error) => return self.abort(cx, shard.0, Some(error)),
            }
            // The window would take the round trip of the hashes for time in a queue, and close.
            let asked = (*next..).zip(in_flight).find(|(it, _)| *it == number);
            if let Some((_, asked)) = asked {
                marks::hit!(compared_page_timed_anew);
                asked.at = cx.now;
            }
        }
        let omitted = known[&number].omitted.clone();
        cx.send(from, Message::PageRequest { shard, session, number, omitted });
    }

    fn on_page(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        (shard, session): (u16, SnapshotId),
        number: u64,
        mut page: Page,
    ) {
        let Some(sync) = self.open.get_mut(&shard) else { return };
        let Step::Copying { next, in_flight } = &mut sync.step else { return };
        if (sync.source, sync.session, *next) != (from, Some(session), number) {
            return;
        }
        *next += 1;
        sync.is_probed = false;
        (sync.silent_since, sync.asked_at) = (cx.now, cx.now);
        if let Some(AskedPage { at, ahead_count }) = in_flight.pop_front() {
            let window = if cx.topology.is_near(from) {
                &mut self.near_window
            } else {
                &mut self.far_window
            };
            window.answered(cx.now.since(at), ahead_count);
        }
        page.is_last |= cx.is_mutated(Mutation::SnapshotSyncEarly);
        cx.transfers.fetched(page.rows.len() as u64);
        if !cx.topology.is_near(from) {
            self.far_pace.bytes_per_second = far_bytes_per_second(cx);
            self.far_pace.spend(cx.now, page.rows.len());
        }
        let known = sync.known.as_mut().and_then(|all| all.remove(&number)).unwrap_or_default();
        let copy = |replica: &mut Replica| {
            page.complete(&known).and_then(|()| replica.copy_page(&mut cx.store, &page))
        };
        match cx.replicas.get_mut(shard).map(copy) {
            Some(Ok(())) if page.is_last => {
                sync.step = Step::Finishing;
                self.wake_at(cx.now);
            }
            Some(Ok(())) => {}
            failed => self.abort(cx, shard, failed.and_then(Result::err)),
        }
        self.ask_for_pages(cx);
    }

    fn window_of(&mut self, cx: &Context, source: NodeId) -> &mut Window {
        if cx.topology.is_near(source) { &mut self.near_window } else { &mut self.far_window }
    }

    fn ask_for_pages(&mut self, cx: &mut Context) {
        self.fill_window(cx, self.near_window.size(), |cx, source| cx.topology.is_near(source));
        let far_size = self.far_window.size().min(far_pages_count_max(cx));
        match self.far_pace.paused_until(cx.now) {
            Some(until) => self.wake_at(until),
            None => self.fill_window(cx, far_size, |cx, source| !cx.topology.is_near(source)),
        }
    }

    /// Fills a window, evenly among the syncs whose sources share it.
    fn fill_window(&mut self, cx: &mut Context, size: usize, shares: fn(&Context, NodeId) -> bool) {
        let sharing = self.open.values().filter(|sync| shares(cx, sync.source));
        for ahead_count in sharing.map(SnapshotSync::in_flight_count).sum()..size {
            let sharing = self.open.iter_mut().filter(|(_, sync)| shares(cx, sync.source));
            let able = sharing.filter(|(_, sync)| sync.room(cx).is_some());
            let Some((shard, sync)) = able.min_by_key(|(_, sync)| sync.room(cx)) else { return };
            let (Step::Copying { next, in_flight }, Some(session)) = (&mut sync.step, sync.session)
            else {
                unreachable!("only a copy has room");
            };
            let (shard, number) = (ShardId(*shard), *next + in_flight.len() as u64);
            if in_flight.is_empty() {
                sync.asked_at = cx.now;
            }
            in_flight.push_back(AskedPage { at: cx.now, ahead_count });
            let request = if sync.known.is_some() {
                Message::HashesRequest { shard, session, number }
            } else {
                Message::PageRequest { shard, session, number, omitted: [].into() }
            };
            cx.send(sync.source, request);
        }
    }

    /// Lets the replicas take their next steps, until one has worked; opens what peers wait for.
    pub(crate) fn advance(&mut self, cx: &mut Context, primaries: &Primaries) {
        if self.due.take_if(|due| *due <= cx.now).is_none() {
            return;
        }
        if self.sources.open_pinned(cx) {
            self.wake_at(cx.now.plus(POLL_MS));
        }
        self.begin_waiting(cx, primaries);
        self.ask_for_pages(cx);
        let is_finishing = |(_, sync): &(&u16, &SnapshotSync)| matches!(sync.step, Step::Finishing);
        let shards = self.open.range(self.next_shard..).chain(self.open.range(..self.next_shard));
        let shards: Vec<u16> = shards.filter(is_finishing).map(|(shard, _)| *shard).collect();
        for shard in shards {
            if self.open.get_mut(&shard).is_some_and(|it| it.awaits_followers(cx, primaries, shard))
            {
                self.wake_at(cx.now.plus(FOLLOWERS_POLL_MS));
                continue;
            }
            let time = cx.time();
            let Some(replica) = cx.replicas.get_mut(shard) else { continue };
            let known = replica.whole_clock();
            let progress = replica.advance_snapshot_sync(&mut cx.store, time);
            cx.counts.delivered.by_snapshot += replica.whole_clock().count_beyond(&known);
            // The next checkpoint installs it, some turns before that is known here.
            if replica.is_installing() && !cx.is_mutated(Mutation::DisorderSaidLate) {
                cx.note_unordered();
            }
            match progress {
                Ok(SyncProgress::Waiting) => self.wake_at(cx.now.plus(POLL_MS)),
                Ok(SyncProgress::Working) => {
                    self.next_shard = shard + 1;
                    return self.wake_at(cx.now.plus(1));
                }
                Ok(SyncProgress::Installed) => {
                    cx.counts.delivered.snapshot_syncs += 1;
                    cx.transfers.end_sync(shard, cx.replicas[shard].summary().element_count);
                    cx.unstable.insert(shard);
                    cx.note_unordered();
                    marks::hit!(snapshot_installed);
                    cx.note_snapshot_from(self.open[&shard].source);
                    cx.renew_causes();
                    cx.emit(Effect::Applied { shard });
                    self.close(cx, shard, FarSync::Installed);
                }
                Ok(SyncProgress::Abandoned) => self.close(cx, shard, FarSync::Abandoned),
                Err(error) => {
                    error.is_damage().then(|| cx.emit(Effect::DamageSuspected { shard }));
                    self.abort(cx, shard, Some(error));
                }
            }
        }
    }

    /// Asks after what was not answered, and gives up on silent sources; the exchange finds others.
    pub(crate) fn retry_or_time_out(&mut self, cx: &mut Context) {
        self.sources.time_out(cx);
        let mut hopeless = Vec::new();
        let [near_ms, far_ms] = [&self.near_window, &self.far_window].map(Window::patience_ms);
        for (shard, sync) in &mut self.open {
            let patience_ms = if cx.topology.is_near(sync.source) { near_ms } else { far_ms };
            let resend_ms = RESEND_MS.max(patience_ms);
            // On a full disk it may wait for a checkpoint for ever, and must hold up no neighbour.
            if cx.store.has_room_for_copies() && sync.held_since.is_none() {
                announce(cx, *shard, sync.source, FarSync::Running);
            }
            if sync.room(cx).is_some_and(|(count, _)| count == 0) {
                // It waits for the window, not for the source.
                sync.silent_since = cx.now;
            }
            let is_silent = cx.due(sync.silent_since.plus(TIMEOUT_MS + resend_ms)) <= cx.now;
            let is_due = sync.asked_at.plus(resend_ms) <= cx.now;
            match &mut sync.step {
                Step::Finishing => {}
                _ if is_silent || !cx.store.has_room_for_copies() => hopeless.push(*shard),
                _ if !is_due => {}
                Step::Copying { in_flight, .. } if in_flight.is_empty() => {}
                Step::Asked | Step::Copying { .. } => {
                    sync.asked_at = cx.now;
                    sync.is_probed = true;
                    let (shard, request) = (ShardId(*shard), sync.request);
                    cx.send(sync.source, Message::SnapshotRequest { shard, request });
                }
            }
        }
        hopeless.into_iter().for_each(|shard| self.abort(cx, shard, None));
        self.ask_for_pages(cx);
        if !self.waiting.is_empty() {
            self.wake_at(cx.now);
        }
        if self.open.is_empty() {
            self.near_window = Window::default();
            self.far_window = Window::default();
        }
    }

    /// Gives up the syncs from a peer that have little to lose. The others resume with its link.
    pub(crate) fn link_down(&mut self, cx: &mut Context, peer: NodeId) {
        for (shard, _) in self.waiting.take_if(|_, source| *source == peer) {
            if !self.open.contains_key(&shard) {
                cx.transfers.cancel_sync(shard);
            }
        }
        let mut short = Vec::new();
        for (shard, sync) in self.open.iter_mut().filter(|(_, sync)| sync.source == peer) {
            match &mut sync.step {
                Step::Copying { next: PAGES_WORTH_WAITING.., in_flight } => in_flight.clear(),
                Step::Asked | Step::Copying { .. } => short.push(*shard),
                Step::Finishing => {}
            }
        }
        short.into_iter().for_each(|shard| self.abort(cx, shard, None));
    }

    /// Makes the replica clean up. An error is worth the operator's notice.
    fn abort(&mut self, cx: &mut Context, shard: u16, error: Option<ReplicaError>) {
        let Some(sync) = self.open.get_mut(&shard) else { return };
        cx.replicas.get_mut(shard).into_iter().for_each(Replica::abort_snapshot_sync);
        sync.step = Step::Finishing;
        sync.brought = None;
        sync.release(cx, shard, matches!(error, Some(ReplicaError::SnapshotDamaged)));
        if let Some(error) = error.filter(|error| !matches!(error, ReplicaError::SnapshotGone)) {
            let (peer, why) = (sync.source, error.to_string());
            cx.out.notices.push(Notice::SyncFailed { shard, peer, why });
        }
        self.wake_at(cx.now.plus(1));
    }

    fn close(&mut self, cx: &mut Context, shard: u16, end: FarSync) {
        if !self.waiting.contains_key(&shard) {
            cx.transfers.cancel_sync(shard);
        }
        if let Some(mut sync) = self.open.remove(&shard) {
            sync.release(cx, shard, false);
            announce(cx, shard, sync.source, end);
            cx.emit(Effect::SyncsEnded);
            self.wake_at(cx.now);
        }
    }

    fn wake_at(&mut self, at: Instant) {
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }
}

impl SnapshotSync {
    /// Whether the copy must not be installed yet, because this node's followers lack some of it.
    fn awaits_followers(&mut self, cx: &mut Context, primaries: &Primaries, shard: u16) -> bool {
        let Some((brought, replica)) = self.brought.as_ref().zip(cx.replicas.get(shard)) else {
            return false;
        };
        let new = brought.difference(replica.clock());
        let has_it = |node: NodeId| replica.is_stable(&new, &[node]);
        let followers = primaries.followers(cx, shard);
        let held_ms = self.held_since.map_or(0, |at| cx.now.since(at));
        let has_majority = meet_level(Level::LocalQuorum, cx.write_sets(shard), has_it);
        if followers.iter().copied().all(has_it)
            || held_ms >= if has_majority { ALL_FOLLOWERS_MS } else { MAJORITY_MS }
        {
            self.brought = None;
            return false;
        }
        if self.held_since.is_none() {
            marks::hit!(snapshot_held_for_followers);
            self.held_since = Some(cx.now);
            // They may be waiting to copy it from this node.
            announce(cx, shard, self.source, FarSync::Abandoned);
        }
        true
    }

    /// Tells the source that its snapshot is no longer needed.
    fn release(&mut self, cx: &mut Context, shard: u16, is_damaged: bool) {
        if let Some(session) = self.session.take() {
            let shard = ShardId(shard);
            cx.send(self.source, Message::SnapshotClosed { shard, session, is_damaged });
        }
    }
}

/// This node's share of `wan_bytes_per_second`: all nodes of its datacenter may be copying.
fn far_bytes_per_second(cx: &Context) -> u64 {
    let rate = cx.config.coordination.wan_bytes_per_second;
    let neighbours = cx.other_members().filter(|node| cx.topology.is_near(*node));
    if rate == 0 { 0 } else { rate.div_ceil(1 + neighbours.count() as u64) }
}

/// How many pages that share allows in a second.
fn far_pages_count_max(cx: &Context) -> usize {
    let size = usize::try_from(far_bytes_per_second(cx)).ok().filter(|size| *size > 0);
    size.map_or(usize::MAX, |size| size.div_ceil(cx.config.coordination.page_size))
}

/// Whether a peer may be the source. A bootstrapping replica must copy from an owner: a removed
/// node may not know which actors have been retired since. A new owner will do: it may have the
/// last copy, and the bootstrap may be waiting for a term that cannot open without that.
fn may_be_source(cx: &Context, shard: u16, source: NodeId) -> bool {
    let is_source = !cx.transfers.is_bootstrapping(shard)
        || sources(cx, shard).contains(&source)
        || cx.topology.final_owners(shard).contains(&source);
    if !is_source {
        marks::hit!(snapshot_source_refused);
    }
    is_source
}
