//! The source's end of one stream.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use causality::{Instant, NodeId};
use wire::{
    Credit, Encoder, FrameLimit, LogPage, Message, PageEnd, Parts, Path, Payload, ProtocolVersion,
    StreamFrame, StreamId, StreamKind, Subscription, Unit,
};

use super::cursor::{Cursor, Saving};
use super::window::{Traffic, Window};
use super::{CREDIT_SIZE, size_on_link};
use crate::context::Context;

/// What a frame counts besides its operations.
const HEADER_SIZE: usize = 16;

/// A subscriber keeps this many bytes beyond the window while they wait for their causes; streams
/// of single shards share them. With less, two streams that wait for each other fill neither link.
const WAITING_SIZE: u64 = 4 << 20;

/// The size of a backlog is estimated from that of about so many operations before it.
const AVERAGED_COUNT: u64 = 10_000;

/// A page without overwritten values covers so many ordinary pages of the log.
const COMPACT_FACTOR: usize = 16;

/// If one would not have saved half, so many times its size is sent before the next is tried.
const PLAIN_FACTOR: usize = 4;

/// After how long frames without credit are asked after. The wait doubles up to the second value.
const PROBE_MS: u64 = 200;
const PROBE_MS_MAX: u64 = 1_600;

#[derive(Debug)]
pub(super) struct Sending {
    pub(super) id: StreamId,
    peer: NodeId,
    pub(super) scope: RangeInclusive<u16>,
    pub(super) cursor: Cursor,
    pub(super) stage: Stage,
    sent_count: u64,
    /// The sizes of the last frames, which the subscriber has not taken.
    untaken: VecDeque<usize>,
    untaken_size: usize,
    /// An encoded frame, and how much of it has left.
    chunked: Option<(Vec<u8>, usize)>,
    pub(super) probe_at: Option<Instant>,
    probe_ms: u64,
    /// The operations that were sent lately, and their bytes.
    ops_count: u64,
    ops_size: u64,
    /// How many bytes are still sent before overwritten values are looked for again.
    plain_size: usize,
    /// For a repair to another datacenter, how many are left of the operations that it began with.
    /// If it followed the end of a busy log, it would send every live write once more.
    left_count: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Backlog,
    /// The end of the log has been sent.
    Level,
}

impl Sending {
    pub(super) fn new(cx: &Context, peer: NodeId, subscription: &Subscription) -> Self {
        Self {
            id: subscription.stream,
            peer,
            scope: subscription.stream.shard.0..=subscription.last_shard.0,
            cursor: Cursor::new(cx, &subscription.skip),
            stage: Stage::Backlog,
            sent_count: 0,
            untaken: VecDeque::new(),
            untaken_size: 0,
            chunked: None,
            probe_at: None,
            probe_ms: PROBE_MS,
            ops_count: 0,
            ops_size: 0,
            plain_size: 0,
            left_count: None,
        }
    }

    pub(super) fn is_standing(&self) -> bool {
        self.id.kind == StreamKind::Standing
    }

    pub(super) fn has_backlog(&self) -> bool {
        self.stage == Stage::Backlog || self.chunked.is_some()
    }

    fn has_room(&self, cx: &Context, window: &Window, traffic: Traffic) -> bool {
        let is_taken = || {
            let share =
                WAITING_SIZE * self.scope.len() as u64 / u64::from(cx.topology.shard_count());
            (self.untaken_size as u64) < window.size(cx, traffic) + share
        };
        window.has_room(cx, traffic) && (self.untaken_size < CREDIT_SIZE || is_taken())
    }

    /// Sends a write if all before it have been sent, and there is room. Otherwise it stays in the
    /// log as a part of the backlog. Returns whether its receivers will acknowledge it.
    #[inline]
    pub(super) fn send_live(
        &mut self,
        cx: &mut Context,
        window: &mut Window,
        origin: NodeId,
        parts: &Parts,
        size: usize,
    ) -> bool {
        if self.cursor.has(parts) {
            return false;
        }
        if self.has_backlog()
            || !self.has_room(cx, window, Traffic::Live)
            || size > cx.config.limits.message_size_max
            || !parts.iter().all(|part| self.scope.contains(&part.shard.0))
        {
            marks::hit!(write_joined_backlog);
            self.stage = Stage::Backlog;
            return false;
        }
        self.cursor.note_sent(parts);
        self.count(parts, size);
        let unit = Unit { origin: Some(origin), path: Path::Live, parts: parts.clone() };
        self.send_or_chunk(cx, window, Payload::Unit(unit), size, Traffic::Live);
        true
    }

    /// Sends the next frame of the backlog; returns false if there is none, or no room.
    pub(super) fn send_next(&mut self, cx: &mut Context, window: &mut Window) -> bool {
        if !self.has_backlog() {
            return false;
        }
        if !self.has_room(cx, window, Traffic::Backlog) {
            self.expect_credit(cx.now);
            return false;
        }
        let eighth = usize::try_from(window.size(cx, Traffic::Backlog) / 8).unwrap_or(usize::MAX);
        let budget = eighth.max(CREDIT_SIZE);
        if let Some((bytes, start)) = self.chunked.take() {
            let end = bytes.len().min(start + budget);
            self.send(cx, window, Payload::Chunk(bytes[start..end].into()), end - start);
            self.chunked = (end < bytes.len()).then_some((bytes, end));
            return true;
        }
        let budget = budget.min(cx.config.coordination.page_size);
        if self.sent_count == 0 && !self.is_standing() && !cx.topology.is_near(self.peer) {
            self.left_count = Some(self.cursor.missing_count(cx));
        }
        let mut page = self.next_page(cx, budget);
        if let Some(left_count) = &mut self.left_count {
            *left_count = left_count.saturating_sub(ops_count(&page.parts));
            if *left_count == 0 && page.end == PageEnd::Mark {
                marks::hit!(repair_ended_before_log);
                page.end = PageEnd::Log;
            }
        }
        if page.end == PageEnd::Log {
            self.stage = Stage::Level;
        }
        let size = size_on_link(&page.parts);
        self.count(&page.parts, size);
        self.send_or_chunk(cx, window, Payload::Page(page), size, Traffic::Backlog);
        true
    }

    /// Reads the next page. To another datacenter that is a much longer one instead, if most of its
    /// values can be left out.
    fn next_page(&mut self, cx: &mut Context, budget: usize) -> LogPage {
        let may_be_compact = self.plain_size == 0 && !cx.topology.is_near(self.peer);
        let ahead = may_be_compact.then(|| self.cursor.clone());
        let page = self.cursor.next_page(cx, budget);
        self.plain_size = self.plain_size.saturating_sub(size_on_link(&page.parts));
        let (Some(mut ahead), PageEnd::Mark | PageEnd::Unit) = (ahead, page.end) else {
            return page;
        };
        let budget = COMPACT_FACTOR * cx.config.coordination.page_size;
        let (compact, Saving { values_size, left_out_size }) = ahead.next_compact_page(cx, budget);
        if 2 * left_out_size <= values_size {
            self.plain_size = PLAIN_FACTOR * (size_on_link(&compact.parts) + left_out_size);
            return page;
        }
        marks::hit!(overwritten_values_left_out);
        self.cursor = ahead;
        compact
    }

    fn count(&mut self, parts: &Parts, size: usize) {
        self.ops_count += ops_count(parts);
        self.ops_size += size as u64;
        if self.ops_count > AVERAGED_COUNT {
            self.ops_count /= 2;
            self.ops_size /= 2;
        }
    }

    /// How many operations have not been sent, and about how many bytes those are.
    pub(super) fn backlog(&self, cx: &Context) -> (u64, u64) {
        let count = self.cursor.backlog_count(cx);
        let chunked_size = self.chunked.as_ref().map_or(0, |(bytes, start)| bytes.len() - start);
        (count, count * self.ops_size / self.ops_count.max(1) + chunked_size as u64)
    }

    #[inline]
    fn send_or_chunk(
        &mut self,
        cx: &mut Context,
        window: &mut Window,
        payload: Payload,
        size: usize,
        traffic: Traffic,
    ) {
        if size <= CREDIT_SIZE
            || size as u64 <= window.size(cx, traffic)
            || cx.topology.is_near(self.peer)
        {
            return self.send(cx, window, payload, size);
        }
        marks::hit!(frame_sent_in_chunks);
        let frame = StreamFrame { stream: self.id, number: 0, receipt: 0, payload };
        let mut bytes = Vec::with_capacity(size);
        let mut encoder = Encoder::new(ProtocolVersion::CURRENT, FrameLimit::USUAL);
        match encoder.message(&Message::Frame(frame.into()), &mut bytes) {
            Ok(()) => self.chunked = Some((bytes, 0)),
            // No link would take it either. The gap makes the subscriber begin again.
            Err(_) => self.number(0),
        }
    }

    #[inline]
    fn send(&mut self, cx: &mut Context, window: &mut Window, payload: Payload, size: usize) {
        let size = size + HEADER_SIZE;
        let receipt = window.send(cx.now, size, false);
        let frame = StreamFrame { stream: self.id, number: self.sent_count, receipt, payload };
        cx.send(self.peer, Message::Frame(frame.into()));
        self.number(size);
        self.expect_credit(cx.now);
    }

    fn number(&mut self, size: usize) {
        self.sent_count += 1;
        self.untaken.push_back(size);
        self.untaken_size += size;
    }

    /// The subscriber of a repair stream has a timer of its own.
    fn expect_credit(&mut self, now: Instant) {
        if self.is_standing() {
            self.probe_at.get_or_insert(now.plus(self.probe_ms));
        }
    }

    /// Shows the subscriber whether the last frames were lost, and has it send credit.
    pub(super) fn probe(&mut self, cx: &mut Context, window: &mut Window) {
        let receipt = window.send(cx.now, HEADER_SIZE, true);
        let payload = Payload::Probe;
        let frame = StreamFrame { stream: self.id, number: self.sent_count, receipt, payload };
        cx.send(self.peer, Message::Frame(frame.into()));
        self.probe_ms = PROBE_MS_MAX.min(2 * self.probe_ms);
        self.probe_at = None;
        self.expect_credit(cx.now);
    }

    pub(super) fn on_credit(&mut self, now: Instant, credit: &Credit) {
        let untaken_count = self.sent_count.saturating_sub(credit.taken_count);
        while self.untaken.len() as u64 > untaken_count
            && let Some(size) = self.untaken.pop_front()
        {
            self.untaken_size -= size;
        }
        self.probe_ms = PROBE_MS;
        self.probe_at = None;
        if credit.arrived_count < self.sent_count {
            self.expect_credit(now);
        }
    }
}

#[inline]
fn ops_count(parts: &Parts) -> u64 {
    parts.iter().map(|part| part.ops.len() as u64).sum()
}
