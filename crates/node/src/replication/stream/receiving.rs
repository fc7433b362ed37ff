//! The subscriber's end of one stream: frames wait here until their causes are applied.
//!
//! Invariant: what is applied in a turn ends between two units of the source's log, so the node has
//! whole units and all their causes. If anything has to be left out, the node becomes unordered.

use std::collections::VecDeque;
use std::ops::Range;

use causality::{Dot, Instant, Millis, NodeId};
use cells::OwnedBody;
use replica::{Applied, Replica, ReplicaError, SealedDetail, Successors};
use sorted::VecMap;
use wire::{
    After, Batch, Credit, Decoder, Demand, FrameLimit, LogPage, Message, PageEnd, Parts, Path,
    Payload, RequestId, Scan, ShardDot, ShardId, ShardOps, ShardQuery, StreamFrame, StreamId,
    StreamKind, Subscription, Unit, scan,
};

use super::CREDIT_SIZE;
use super::outgoing::Outgoing;
use super::roles::neighbours;
use crate::context::Context;
use crate::effect::Effect;
use crate::fetch::Fetched;
use crate::mutation::Mutation;
use crate::mutation::calls::taken_parts;
use crate::order::{Cause, patience_ms};
use crate::primaries::Primaries;
use crate::replication::questions::{ask, lasts_of};
use crate::replication::waiting::{awaited_cause, note_dependencies, refuse, take};
use crate::shard_set::ShardSet;

/// A stream counts as bringing a backlog for this long after it has last made progress.
const BRINGING_MS: u64 = 2_000;

/// A subscriber passes on at most this many bytes of a backlog that a majority does not have yet.
/// Followers hold a proposal only after all pages before it, so they must set the pace.
const PASSED_SIZE_MAX: usize = 1 << 20;

/// For how long it waits for that majority.
const PASSED_MS_MAX: u64 = 2_000;

/// How often a source is told of operations that have come by another path meanwhile.
const CURSOR_EVERY_MS: u64 = 200;

/// After how long a silent source is first asked; the wait doubles each time.
pub(super) const POLL_MS: u64 = 300;

/// What a subscriber asks for.
#[derive(Clone, Debug)]
pub(super) struct Terms {
    pub(super) scope: Range<u16>,
    /// The shards whose backlog it wants.
    pub(super) shards: Vec<u16>,
    /// Whether some shards of the scope are left out, or taken out of order.
    pub(super) is_partial: bool,
    pub(super) skip: Vec<NodeId>,
    /// How its operations are counted.
    pub(super) path: Path,
    pub(super) wanted: Wanted,
    pub(super) sealed: SealedDetail,
}

/// The shards whose backlog is asked for even if they cannot take it in causal order.
#[derive(Clone, Debug, Default)]
pub(super) struct Wanted {
    /// A proposal or an election waits for these.
    pub(super) needed: ShardSet,
    /// A peer has named operations that these lack. A replica that is being rebuilt repairs only
    /// then, since a log seldom has all that it needs.
    pub(super) named: ShardSet,
}

/// What the other components lend to a stream while it applies its frames.
#[derive(Debug)]
pub(crate) struct Surroundings<'a> {
    pub(crate) primaries: &'a mut Primaries,
    pub(crate) outgoing: &'a mut Outgoing,
}

#[derive(Debug)]
pub(super) struct Receiving {
    pub(super) id: StreamId,
    source: NodeId,
    pub(super) terms: Terms,
    pub(super) opened_at: Instant,
    pub(super) heard_at: Instant,
    has_answered: bool,
    /// Whether the source had more to send after its last frame.
    is_behind: bool,
    arrived_count: u64,
    chunks: Vec<u8>,
    queue: VecDeque<Queued>,
    /// The parts of a unit that has not ended yet, and when the source's log was out of order.
    collected: Parts,
    unordered_at: Millis,
    /// The first operations that the source could not send.
    holes: After,
    /// The bytes that were taken since the last credit.
    untold_size: usize,
    passed: VecDeque<Passed>,
    cursor_told_at: Instant,
    pub(super) bringing_until: Instant,
    pub(super) poll_at: Option<Instant>,
    poll_ms: u64,
    pub(super) wait: Option<Wait>,
}

#[derive(Debug)]
struct Queued {
    number: u64,
    arrived: Instant,
    data: Data,
}

/// A part of a backlog that was passed on.
#[derive(Debug)]
struct Passed {
    request: RequestId,
    size: usize,
    at: Instant,
    /// How many more neighbours make a majority.
    missing_count: usize,
}

#[derive(Debug)]
enum Data {
    Unit(Unit),
    Page(LogPage),
}

/// Why the first frame is not applied.
#[derive(Clone, Copy, Debug)]
pub(super) enum Wait {
    /// Its causes are missing. From `repair_at` on they are overdue.
    Causes { since: Instant, repair_at: Instant },
    /// The other owners in this datacenter must catch up, or decide this node's proposals.
    Neighbours,
}

/// What a frame has done to its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Course {
    Open,
    /// A repair stream has brought all that its source had.
    Complete,
    /// The source's cursor is of no use any more, so the stream must begin again.
    Broken,
}

impl Receiving {
    pub(super) fn open(cx: &mut Context, id: StreamId, source: NodeId, terms: Terms) -> Self {
        let poll_ms = POLL_MS.max(cx.ledger.lag.lag_ms());
        let stream = Self {
            id,
            source,
            terms,
            opened_at: cx.now,
            heard_at: cx.now,
            has_answered: false,
            is_behind: false,
            arrived_count: 0,
            chunks: Vec::new(),
            queue: VecDeque::new(),
            collected: Parts::new(),
            unordered_at: Millis(0),
            holes: After::new(),
            untold_size: 0,
            passed: VecDeque::new(),
            cursor_told_at: cx.now,
            bringing_until: cx.now.plus(poll_ms),
            poll_at: Some(cx.now.plus(poll_ms)),
            poll_ms,
            wait: None,
        };
        stream.subscribe(cx);
        stream
    }

    fn subscribe(&self, cx: &mut Context) {
        let query = |shard: &u16| {
            let query = cx.replicas.get(*shard)?.ops_request(self.terms.sealed);
            Some(ShardQuery { shard: ShardId(*shard), query })
        };
        let subscription = Subscription {
            stream: self.id,
            last_shard: ShardId(self.terms.scope.end - 1),
            skip: self.terms.skip.clone(),
            shards: self.terms.shards.iter().filter_map(query).collect(),
        };
        cx.send(self.source, Message::Subscribe(subscription));
    }

    pub(super) fn is_bringing(&self, now: Instant) -> bool {
        now < self.bringing_until
    }

    /// Whether a backlog is arriving, and not only expected.
    pub(super) fn has_backlog(&self, now: Instant) -> bool {
        self.has_answered && self.is_bringing(now)
    }

    pub(super) fn has_hole_in(&self, shard: u16) -> bool {
        self.holes.iter().any(|hole| hole.shard.0 == shard)
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Asks a silent source for a sign of the stream. The answer comes after the frames that are on
    /// their way, and so tells a lost frame from a slow one, which must not be sent twice.
    pub(super) fn poll(&mut self, cx: &mut Context) {
        marks::hit!(silent_source_polled);
        self.poll_ms *= 2;
        self.poll_at = self.poll_at.map(|_| cx.now.plus(self.poll_ms));
        if self.has_answered {
            self.credit(cx, 0, Demand::Probe);
        } else {
            self.subscribe(cx);
        }
    }

    pub(super) fn credit(&mut self, cx: &mut Context, receipt: u64, demand: Demand) {
        self.untold_size = 0;
        let arrived_count = self.arrived_count;
        let taken_count = self.queue.front().map_or(arrived_count, |first| first.number);
        let credit = Credit {
            stream: self.id,
            arrived_count,
            taken_count,
            receipt,
            arrived_ms: cx.now.0,
            demand,
        };
        cx.send(self.source, Message::Credit(credit));
    }

    pub(super) const fn owes_credit(&self) -> bool {
        self.untold_size >= CREDIT_SIZE
    }

    /// Queues the data of a frame.
    #[inline]
    pub(super) fn receive(&mut self, cx: &mut Context, number: u64, payload: Payload) -> Course {
        self.heard_at = cx.now;
        self.has_answered = true;
        self.poll_ms = POLL_MS.max(cx.ledger.lag.lag_ms());
        self.poll_at = (self.id.kind == StreamKind::Repair).then(|| cx.now.plus(self.poll_ms));
        match payload {
            Payload::SealedNeeded => {
                self.terms.sealed = SealedDetail::Whole;
                Course::Broken
            }
            Payload::Unknown => Course::Broken,
            _ if number > self.arrived_count => {
                marks::hit!(stream_had_gap);
                Course::Broken
            }
            // Its credit may be waiting behind the backlog of the other direction.
            Payload::Probe if self.is_behind && self.queue.is_empty() => {
                self.bringing_until = cx.now.plus(BRINGING_MS);
                Course::Open
            }
            Payload::Probe => Course::Open,
            _ if number < self.arrived_count => Course::Open,
            payload => {
                self.arrived_count += 1;
                self.enqueue(cx, number, payload)
            }
        }
    }

    fn enqueue(&mut self, cx: &mut Context, number: u64, payload: Payload) -> Course {
        self.is_behind =
            !matches!(payload, Payload::Unit(_) | Payload::Page(LogPage { end: PageEnd::Log, .. }));
        let data = match payload {
            Payload::Chunk(bytes) => return self.add_chunk(cx, number, &bytes),
            Payload::Unit(unit) => {
                unit.parts.iter().for_each(|part| note_dependencies(cx, part));
                Data::Unit(unit)
            }
            Payload::Page(page) => Data::Page(page),
            _ => return Course::Broken,
        };
        self.queue.push_back(Queued { number, arrived: cx.now, data });
        Course::Open
    }

    fn add_chunk(&mut self, cx: &mut Context, number: u64, bytes: &[u8]) -> Course {
        self.chunks.extend_from_slice(bytes);
        if self.queue.is_empty() {
            self.bringing_until = cx.now.plus(BRINGING_MS);
        }
        let decoded = match scan(&self.chunks, FrameLimit::USUAL) {
            Ok(Scan::Complete { frame, .. }) => Decoder::new().message(&frame).ok(),
            Ok(_) => return Course::Open,
            Err(_) => None,
        };
        self.chunks = Vec::new();
        match decoded {
            Some(Message::Frame(frame)) if !matches!(frame.payload, Payload::Chunk(_)) => {
                let StreamFrame { payload, .. } = *frame;
                self.enqueue(cx, number, payload)
            }
            _ => Course::Broken,
        }
    }

    /// Applies the frames whose causes are here.
    #[inline]
    pub(super) fn drain(&mut self, cx: &mut Context, with: &mut Surroundings<'_>) -> Course {
        let mut has_moved = false;
        while let Some(mut first) = self.queue.pop_front() {
            let step = match &mut first.data {
                Data::Unit(unit) => self.take_unit(cx, with, unit, first.arrived),
                Data::Page(page) => self.take_page(cx, with, page, &mut has_moved),
            };
            match step {
                Ok(Course::Open) => has_moved = true,
                Ok(course) => return course,
                Err(cause) => {
                    self.note_wait(cx, cause, has_moved);
                    self.queue.push_front(first);
                    return Course::Open;
                }
            }
        }
        self.wait = None;
        Course::Open
    }

    fn note_wait(&mut self, cx: &Context, cause: Option<Dot>, is_new: bool) {
        self.wait = Some(match (cause, self.wait) {
            (None, _) => {
                self.bringing_until = cx.now.plus(BRINGING_MS);
                Wait::Neighbours
            }
            (Some(_), Some(known @ Wait::Causes { .. })) if !is_new => known,
            (Some(cause), _) => {
                let repair_at = cx.now.plus(patience_ms(cx, self.source, cause));
                Wait::Causes { since: cx.now, repair_at }
            }
        });
    }

    /// Applies a live write, and passes it on. The error is a cause that is missing.
    #[inline]
    fn take_unit(
        &mut self,
        cx: &mut Context,
        with: &mut Surroundings<'_>,
        unit: &Unit,
        arrived: Instant,
    ) -> Result<Course, Option<Dot>> {
        let Some(first) = unit.parts.first() else { return Ok(Course::Open) };
        let origin = unit.origin.unwrap_or(self.source);
        let cause = awaited_cause(cx, &unit.parts, |_, _| false);
        // No stream brings a cause that waits for a snapshot or for room on the disk.
        let is_hopeless = || {
            !cx.store.has_room_for_copies()
                || !cx.takes_all_in_order() && arrived.plus(cx.config.request_timeout_ms) <= cx.now
        };
        if cause.is_some() && !is_hopeless() {
            return Err(cause);
        }
        if self.queue.is_empty() && self.chunks.is_empty() {
            self.bringing_until = Instant(0);
        } else if self.wait.is_some() && !has_applied(cx, first) {
            self.bringing_until = cx.now.plus(BRINGING_MS);
        }
        self.untold_size += unit.parts.iter().map(ShardOps::size).sum::<usize>();
        for node in neighbours(cx, first.shard.0) {
            marks::hit!(unit_passed_on);
            cx.send(node, Message::Unit(unit.clone()));
        }
        match cause {
            None => take(cx, with.outgoing, origin, unit),
            Some(_) => refuse(cx, origin, unit),
        }
        Ok(Course::Open)
    }

    /// Applies a page as far as its causes are here, and leaves the rest in it.
    fn take_page(
        &mut self,
        cx: &mut Context,
        with: &mut Surroundings<'_>,
        page: &mut LogPage,
        has_moved: &mut bool,
    ) -> Result<Course, Option<Dot>> {
        if self.is_ahead_of_neighbours(cx.now)
            || may_be_deposed(cx, with.primaries, self.id.shard.0)
        {
            return Err(None);
        }
        if self.note_holes(cx, std::mem::take(&mut page.truncated)) == Course::Broken
            || !cx.store.has_room_for_copies() && !page.parts.is_empty()
        {
            return Ok(Course::Broken);
        }
        let awaited = page.parts.iter().enumerate().find_map(|(index, part)| {
            let is_awaited = |cause: &&ShardDot| cx.find_cause(**cause) == Cause::Awaited;
            part.after.iter().find(is_awaited).map(|cause| (index, cause.dot))
        });
        let ready_count = awaited.map_or(page.parts.len(), |(index, _)| index);
        for part in page.parts.drain(..ready_count) {
            self.untold_size += part.size();
            self.collected.push(part);
            *has_moved = true;
        }
        self.unordered_at = self.unordered_at.max(page.unordered_at);
        let is_within_unit = awaited.is_none() && page.end == PageEnd::Unit;
        let is_new = is_within_unit || self.apply_collected(cx, with);
        let is_last = awaited.is_none() && page.end == PageEnd::Log;
        if is_last && self.queue.is_empty() {
            self.bringing_until = Instant(0);
        } else if is_new || self.wait.is_none() && awaited.is_none() {
            self.bringing_until = cx.now.plus(BRINGING_MS);
        }
        if is_new && !is_last {
            marks::hit!(backlog_took_several_pages);
            with.primaries.note_fetched(cx, self.source, Fetched::Partly, 1);
        }
        match awaited {
            Some((_, cause)) => {
                marks::hit!(page_awaits_other_stream);
                Err(Some(cause))
            }
            None if is_last && self.id.kind == StreamKind::Repair => Ok(Course::Complete),
            None => Ok(Course::Open),
        }
    }

    fn is_ahead_of_neighbours(&mut self, now: Instant) -> bool {
        while self.passed.pop_front_if(|first| first.at.plus(PASSED_MS_MAX) <= now).is_some() {}
        let is_ahead = self.passed.iter().map(|it| it.size).sum::<usize>() >= PASSED_SIZE_MAX;
        if is_ahead {
            marks::hit!(backlog_paused_for_followers);
        }
        is_ahead
    }

    /// Notes that a neighbour has what was passed on, and so all before it.
    #[inline]
    pub(super) fn on_acknowledged(&mut self, request: RequestId) {
        let Ok(index) = self.passed.binary_search_by_key(&request, |it| it.request) else { return };
        self.passed[index].missing_count -= 1;
        if self.passed[index].missing_count == 0 {
            self.passed.drain(..=index);
        }
    }

    /// Notes the operations that the source no longer has. If they are here by now, the source has
    /// only truncated them meanwhile, and has left out what follows them for no reason.
    fn note_holes(&mut self, cx: &mut Context, truncated: After) -> Course {
        let has = |cx: &Context, hole: &ShardDot| {
            cx.replicas.get(hole.shard.0).is_some_and(|replica| replica.is_applied(hole.dot))
        };
        for hole in truncated {
            let is_same = |it: &ShardDot| it.shard == hole.shard && it.dot.actor == hole.dot.actor;
            let is_lacking = cx.find_cause(hole) != Cause::Here;
            // The exchange would find that out too, but writes are waiting.
            if is_lacking && self.terms.wanted.needed.contains(hole.shard.0) {
                cx.emit(Effect::LogTruncated { peer: self.source, shard: hole.shard.0 });
            }
            if (is_lacking || has(cx, &hole)) && !self.holes.iter().any(is_same) {
                self.holes.push(hole);
            }
        }
        let is_outdated = !self.holes.is_empty() && self.holes.iter().all(|hole| has(cx, hole));
        if is_outdated { Course::Broken } else { Course::Open }
    }

    /// Applies parts that end with a unit; returns whether they had anything new.
    fn apply_collected(&mut self, cx: &mut Context, with: &Surroundings<'_>) -> bool {
        let scope = self.id.shard.0;
        let unordered_at = std::mem::take(&mut self.unordered_at);
        let parts = taken_parts(cx, std::mem::take(&mut self.collected));
        if parts.is_empty() {
            return false;
        }
        let after = cx.order.causes(scope);
        let has_all = self.holes.is_empty() || cx.is_mutated(Mutation::SkippedTakenForWhole);
        let mut is_whole = has_all && !self.terms.is_partial;
        let before = (cx.counts.delivered.total(), cx.counts.exchange.duplicates);
        let successors = successors_by_shard(cx, &parts);
        let none = Successors::default();
        for part in &parts {
            let successors = successors.get(&part.shard.0).unwrap_or(&none);
            is_whole &= part.after.iter().all(|cause| cx.find_cause(*cause) == Cause::Here);
            is_whole &= apply_part(cx, part, successors, self.terms.path);
        }
        let new_count = cx.counts.delivered.total() - before.0;
        if self.id.kind == StreamKind::Repair {
            cx.counts.exchange.applied += new_count;
        }
        let is_far = !cx.topology.is_near(self.source);
        if cx.counts.exchange.duplicates > before.1
            && self.cursor_told_at.plus(CURSOR_EVERY_MS) <= cx.now
        {
            self.cursor_told_at = cx.now;
            self.subscribe(cx);
        }
        if new_count == 0 {
            return false;
        }
        if !is_whole {
            cx.note_unordered();
        } else if unordered_at > Millis(0) {
            cx.note_unordered_at(unordered_at);
        }
        let is_for_all = self.id.kind == StreamKind::Standing
            || is_far && with.primaries.own_term(scope).is_some();
        if is_for_all {
            self.pass_on(cx, parts, after);
        }
        true
    }

    /// Gives the other owners in this datacenter what was applied, after all that was here before.
    /// What is too large, out of order or without its values is only named, and they repair from
    /// this node's log.
    fn pass_on(&mut self, cx: &mut Context, mut parts: Parts, mut after: After) {
        let nodes = neighbours(cx, self.id.shard.0);
        let request = cx.new_request();
        let size: usize = parts.iter().map(ShardOps::size).sum();
        let reachable_count = nodes.iter().filter(|node| cx.is_reachable(**node)).count();
        let missing_count = nodes.len().div_ceil(2).min(reachable_count);
        if missing_count > 0 {
            self.passed.push_back(Passed { request, size, at: cx.now, missing_count });
        }
        if size > cx.config.limits.message_size_max
            || cx.order.unordered_at().is_some()
            || parts.iter().any(has_dead)
        {
            let batch = Batch { shard: self.id.shard, request };
            let lasts = lasts_of(&parts);
            nodes.into_iter().for_each(|node| ask(cx, node, batch, &lasts));
            return;
        }
        for part in &mut parts {
            part.request = request;
            part.after = std::mem::take(&mut after);
        }
        let unit = Unit { origin: None, path: self.terms.path, parts };
        for node in nodes {
            marks::hit!(page_passed_on);
            cx.send(node, Message::Unit(unit.clone()));
        }
    }
}

fn has_dead(part: &ShardOps) -> bool {
    part.ops.heads().any(|op| matches!(op.body, OwnedBody::Dead { .. }))
}

/// The evidence for the dead versions in some parts.
fn successors_by_shard<'a>(cx: &mut Context, parts: &'a Parts) -> VecMap<u16, Successors<'a>> {
    let mut by_shard = VecMap::new();
    for shard in parts.iter().filter(|part| has_dead(part)).map(|part| part.shard.0) {
        let Some(replica) = cx.replicas.get(shard) else { continue };
        let of_shard = parts.iter().filter(|part| part.shard.0 == shard);
        let ops = of_shard.flat_map(|part| part.ops.heads());
        by_shard.entry(shard).or_insert_with(|| replica.successors(&mut cx.store, ops));
    }
    by_shard
}

fn has_applied(cx: &Context, part: &ShardOps) -> bool {
    let last = part.ops.last_dot().zip(cx.replicas.get(part.shard.0));
    last.is_some_and(|(dot, replica)| replica.is_applied(dot))
}

/// Whether this node has proposals in its rows, and no lease. A successor may have committed them
/// then, and a page would bring their effects without them. Those would outlast the rewind.
fn may_be_deposed(cx: &Context, primaries: &Primaries, scope: u16) -> bool {
    let is_exposed = |shard| {
        !primaries.leads(cx.now, shard) && cx.replicas.get(shard).is_some_and(Replica::is_ahead)
    };
    let has_exposed_tail = cx.scope(scope).any(is_exposed);
    if has_exposed_tail {
        marks::hit!(page_refused_without_lease);
    }
    has_exposed_tail
}

/// Applies the operations of a page on one shard; returns whether that left none out.
fn apply_part(cx: &mut Context, part: &ShardOps, successors: &Successors<'_>, path: Path) -> bool {
    let shard = part.shard.0;
    let time = cx.time();
    let Some(replica) = cx.replicas.get_mut(shard) else { return false };
    let mut is_whole = true;
    let mut has_store_failed = false;
    for op in part.ops.iter() {
        match replica.apply_log_entry(&mut cx.store, time, &op, successors) {
            Ok(Applied::Now) => {
                cx.counts.delivered.add(path, 1);
                cx.order.note(shard, op.dot);
                cx.handouts.note_applied(&cx.topology, shard, &op);
                cx.superseded.note_applied(&op);
            }
            Ok(Applied::Before) => cx.counts.exchange.duplicates += 1,
            Err(error) => {
                has_store_failed |= matches!(error, ReplicaError::Store(_));
                is_whole = false;
            }
        }
    }
    // It is tried again with the next page.
    let _ = replica.seal_completed(&mut cx.store);
    if has_store_failed {
        // That operation may be in the log without the rest of its unit, even if none was applied.
        marks::hit!(page_met_failed_store);
        cx.note_unordered();
    }
    cx.unstable.insert(shard);
    cx.emit(Effect::Applied { shard });
    is_whole
}
