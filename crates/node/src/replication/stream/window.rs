//! How many bytes of streams may be on the link to one peer.
//!
//! Frames share the link with calls, acknowledgements and gossip. So the source keeps only a short
//! queue: that fills the link, and delays other messages by a fraction of a second however long
//! the backlog is.
//!
//! When both datacenters have a backlog, credit waits behind the frames of the other direction, and
//! comes in bursts. A source that sent only on credit would leave the link idle in between. So the
//! subscriber says when a frame has arrived, as in LEDBAT (RFC 6817), and the source assumes that
//! the link has kept its rate since. The two clocks need not agree.

use std::collections::VecDeque;

use causality::Instant;
use wire::Credit;

use super::CREDIT_SIZE;
use crate::context::Context;
use crate::time::pace::Pace;

/// The queue holds what the link carries in this time, and this many bytes more.
const QUEUE_MS: u64 = 150;
const QUEUE_SIZE: u64 = 64 << 10;

/// Live writes may queue this many bytes instead, so that a burst on an idle link leaves at once.
const BURST_SIZE: u64 = 256 << 10;

/// The window within a datacenter. There a queue would delay commits.
const NEAR_SIZE: u64 = 512 << 10;

/// For how long beyond a round trip the link is assumed to keep its rate, and how often the window
/// is looked at meanwhile.
const ASSUMED_MS: u64 = 500;
const PACE_MS: u64 = 50;

/// How often a backlog lets the link drain. Only then can a longer route be told from a queue.
const MEASURE_EVERY_MS: u64 = 60_000;

/// For how long it waits for that. The live writes of other streams may never let the link drain.
const DRAIN_MS_MAX: u64 = 2_000;

/// What a link has carried is forgotten after this long without a receipt.
const IDLE_MS: u64 = 2_000;

/// The most receipts that are waited for.
const RECEIPTS_COUNT_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(super) struct Window {
    is_near: bool,
    /// Bytes since the link came up.
    sent_size: u64,
    arrived_size: u64,
    /// Those among the arrived that were lost instead.
    lost_size: u64,
    /// What `sent_size` was when a receipt was last asked for.
    asked_size: u64,
    receipts: VecDeque<Receipt>,
    /// What `arrived_size` was until each of the recent frames arrived.
    arrivals: VecDeque<(Instant, u64)>,
    /// The least difference between the two clocks from sending to arrival, and when it is due to
    /// be measured again.
    least_delay_ms: Option<i64>,
    measure_at: Instant,
    /// Without the queue on the way to the subscriber.
    round_trip_ms: u64,
    heard_at: Instant,
    /// The link's share of `wan_bytes_per_second`.
    pub(super) pace: Pace,
}

#[derive(Clone, Copy, Debug)]
struct Receipt {
    sent_size: u64,
    sent_at: Instant,
    /// Whether it was sent into an empty queue.
    is_alone: bool,
}

/// What wants to be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Traffic {
    Live,
    Backlog,
}

impl Window {
    pub(super) fn new(is_near: bool) -> Self {
        Self { is_near, ..Self::default() }
    }

    pub(super) const fn carried_size(&self) -> u64 {
        self.arrived_size - self.lost_size
    }

    pub(super) fn size(&self, cx: &Context, traffic: Traffic) -> u64 {
        let queue_size_max = cx.config.limits.stream_queue_size_max as u64;
        if self.is_near {
            return NEAR_SIZE.min(queue_size_max);
        }
        let first = self.arrivals.front().filter(|_| cx.now < self.heard_at.plus(IDLE_MS));
        let recent_size = first.map_or(0, |(_, size)| self.arrived_size - size);
        let carried_in = |span_ms: u64| recent_size * span_ms / (self.round_trip_ms + QUEUE_MS);
        let base_size = if traffic == Traffic::Live { BURST_SIZE } else { QUEUE_SIZE };
        let unheard_ms = self.unheard_ms(cx.now);
        let flying_ms = unheard_ms.min(self.round_trip_ms);
        let queued_ms = QUEUE_MS + (unheard_ms - flying_ms).min(ASSUMED_MS);
        carried_in(flying_ms) + (base_size + carried_in(queued_ms)).min(queue_size_max)
    }

    /// For how long the link has been carrying frames whose arrival is not known yet.
    fn unheard_ms(&self, now: Instant) -> u64 {
        let last = self.arrivals.back().zip(self.receipts.front());
        last.map_or(0, |((arrived_at, _), next)| now.since(next.sent_at.max(*arrived_at)))
    }

    /// When a backlog may have room again without credit.
    pub(super) fn opens_at(&self, now: Instant) -> Option<Instant> {
        let is_growing = !self.is_near
            && !self.arrivals.is_empty()
            && !self.receipts.is_empty()
            && self.unheard_ms(now) < self.round_trip_ms + ASSUMED_MS;
        self.pace.paused_until(now).or(is_growing.then(|| now.plus(PACE_MS)))
    }

    pub(super) fn has_room(&self, cx: &Context, traffic: Traffic) -> bool {
        let is_draining = traffic == Traffic::Backlog
            && !self.is_near
            && self.measure_at <= cx.now
            && cx.now.since(self.measure_at) % MEASURE_EVERY_MS < DRAIN_MS_MAX
            && !self.is_drained();
        !is_draining
            && self.sent_size - self.arrived_size < self.size(cx, traffic)
            && self.pace.paused_until(cx.now).is_none()
    }

    fn is_drained(&self) -> bool {
        self.sent_size - self.arrived_size < CREDIT_SIZE as u64
    }

    /// Counts a frame, and returns its receipt: 0 if it needs none.
    pub(super) fn send(&mut self, now: Instant, size: usize, wants_receipt: bool) -> u64 {
        let is_alone = self.is_drained();
        self.sent_size += size as u64;
        self.pace.spend(now, size);
        if !wants_receipt && self.sent_size - self.asked_size < CREDIT_SIZE as u64 {
            return 0;
        }
        self.asked_size = self.sent_size;
        if self.receipts.len() == RECEIPTS_COUNT_MAX {
            self.receipts.pop_front();
        }
        self.receipts.push_back(Receipt { sent_size: self.sent_size, sent_at: now, is_alone });
        self.sent_size
    }

    /// Notes that a frame has left the link, and so have all before it.
    pub(super) fn on_receipt(
        &mut self,
        now: Instant,
        &Credit { receipt, arrived_ms, .. }: &Credit,
    ) {
        let Ok(index) = self.receipts.binary_search_by_key(&receipt, |it| it.sent_size) else {
            return;
        };
        let Receipt { sent_at, is_alone, .. } = self.receipts[index];
        let skipped = self.receipts.drain(..=index).rev().nth(1);
        if is_alone && self.measure_at <= now {
            self.measure_at = now.plus(MEASURE_EVERY_MS);
            self.least_delay_ms = None;
        }
        let delay_ms = arrived_ms.wrapping_sub(sent_at.0).cast_signed();
        let least_ms = self.least_delay_ms.map_or(delay_ms, |least| least.min(delay_ms));
        self.least_delay_ms = Some(least_ms);
        let took_ms = now.since(sent_at);
        let queued_ms = delay_ms.abs_diff(least_ms).min(took_ms);
        let known_ms = if self.arrivals.is_empty() { took_ms } else { self.round_trip_ms };
        self.round_trip_ms = (3 * known_ms + took_ms - queued_ms) / 4;
        self.heard_at = now;
        let arrived_at = sent_at.plus(queued_ms);
        let since = arrived_at.minus(self.round_trip_ms + QUEUE_MS);
        while self.arrivals.pop_front_if(|(at, _)| *at <= since).is_some() {}
        // Frames were lost, so the queue is longer than was thought, and the least delay may
        // include one. They must not count as carried either, or the next ones are lost too.
        if let Some(skipped) = skipped {
            marks::hit!(stream_rate_forgotten);
            self.measure_at = now;
            self.arrivals.clear();
            self.lost_size += skipped.sent_size.saturating_sub(self.arrived_size);
            self.arrived_size = skipped.sent_size;
        }
        self.arrivals.push_back((arrived_at, std::mem::replace(&mut self.arrived_size, receipt)));
    }
}
