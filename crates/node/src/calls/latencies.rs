//! Measured peer latencies, used to ask the fastest peer first and to hedge slow requests.

use causality::{Instant, NodeId};
use sorted::VecMap;

use crate::ledger::histogram::{Histogram, Micros};

/// Samples expire after one or two windows, so that a peer that was slow is tried again.
const WINDOW_MS: u64 = 10_000;

/// The fewest samples from which a 99th percentile is computed.
const SAMPLES_MIN: u64 = 32;

/// From this many samples on, the percentiles are recomputed less often.
const SAMPLES_MANY: u64 = 1024;

/// At most one in this many requests is hedged.
const HEDGE_EVERY: u32 = 20;

/// The largest burst of hedges.
const HEDGES_SAVED_MAX: u32 = 16;

/// How fast each peer answers one sort of request.
#[derive(Debug, Default)]
pub(crate) struct Latencies {
    by_peer: VecMap<NodeId, Latency>,
    next_window: Instant,
}

#[derive(Debug, Default)]
struct Latency {
    now: Histogram,
    before: Histogram,
    /// The bit length of the larger median of both windows, as last computed.
    median_bits: u32,
    p99_ms: Option<u64>,
    /// The latest request that the peer has answered.
    latest: Option<Answered>,
}

#[derive(Clone, Copy, Debug)]
struct Answered {
    asked: Micros,
    at: Micros,
}

impl Latency {
    fn update_percentiles(&mut self) {
        let quantile = |part| self.now.quantile(part).max(self.before.quantile(part));
        let (median, p99) = (quantile(0.5), quantile(0.99));
        let is_known = self.now.count() + self.before.count() >= SAMPLES_MIN;
        self.median_bits = median.bit_width();
        self.p99_ms = is_known.then(|| p99 / 1_000 + 1);
    }
}

impl Latencies {
    /// Records a peer's response time.
    pub(crate) fn answered(&mut self, peer: NodeId, asked: Micros, now: Micros) {
        let latency = self.by_peer.entry(peer).or_default();
        latency.now.record(now.since(asked));
        let count = latency.now.count();
        let every = if count < SAMPLES_MANY { SAMPLES_MIN } else { SAMPLES_MANY };
        if count.is_multiple_of(every) {
            latency.update_percentiles();
        }
    }

    /// Notes how far a peer has got in its queue of requests.
    pub(crate) fn note_progress(&mut self, peer: NodeId, asked: Micros, now: Micros) {
        let latest = &mut self.by_peer.entry(peer).or_default().latest;
        *latest = Some(Answered { asked: latest.map_or(asked, |it| it.asked.max(asked)), at: now });
    }

    /// Whether a request still waits in a peer's queue: the peer has answered an earlier one within
    /// `span_ms`, and no later one. The others are then probably as busy, and a hedge adds to that.
    pub(crate) fn is_queued(&self, peer: NodeId, asked: Micros, now: Micros, span_ms: u64) -> bool {
        let latest = self.by_peer.get(&peer).and_then(|latency| latency.latest);
        latest.is_some_and(|it| it.asked < asked && now.since(it.at) < span_ms * 1_000)
    }

    /// Starts a new window when it is due.
    pub(crate) fn rotate(&mut self, now: Instant) {
        if now < self.next_window {
            return;
        }
        self.next_window = now.plus(WINDOW_MS);
        for latency in self.by_peer.values_mut() {
            latency.before = std::mem::take(&mut latency.now);
            latency.update_percentiles();
        }
    }

    /// The bit length of a peer's median latency in microseconds; 0 if unknown, so that the peer is
    /// tried and measured.
    pub(crate) fn median_bits(&self, peer: NodeId) -> u32 {
        self.by_peer.get(&peer).map_or(0, |latency| latency.median_bits)
    }

    /// A peer's 99th percentile latency, if there are enough samples.
    pub(crate) fn p99_ms(&self, peer: NodeId) -> Option<u64> {
        self.by_peer.get(&peer)?.p99_ms
    }
}

/// Limits hedges to a small fraction of all requests.
#[derive(Debug, Default)]
pub(crate) struct HedgeBudget {
    saved: u32,
}

impl HedgeBudget {
    /// Notes an ordinary request.
    pub(crate) fn asked(&mut self) {
        self.saved = (self.saved + 1).min(HEDGES_SAVED_MAX * HEDGE_EVERY);
    }

    /// Takes one hedge out of the budget, if there is one.
    pub(crate) fn take(&mut self) -> bool {
        let left = self.saved.checked_sub(HEDGE_EVERY);
        self.saved = left.unwrap_or(self.saved);
        left.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_estimates_need_enough_samples_and_expire() {
        let (mut latencies, peer) = (Latencies::default(), NodeId(1));
        latencies.rotate(Instant(0));
        assert_eq!((latencies.median_bits(peer), latencies.p99_ms(peer)), (0, None));
        for number in 0..100 {
            let micros = if number % 40 == 7 { 9_000 } else { 700 };
            assert_eq!(latencies.p99_ms(peer).is_some(), number >= SAMPLES_MIN);
            latencies.answered(peer, Micros(5), Micros(5 + micros));
        }
        assert_eq!(latencies.median_bits(peer), 10);
        let slowest = latencies.p99_ms(peer).unwrap();
        assert!((9..=11).contains(&slowest), "{slowest}");
        latencies.rotate(Instant(WINDOW_MS));
        assert_eq!(latencies.median_bits(peer), 10, "the previous window still counts");
        latencies.rotate(Instant(2 * WINDOW_MS));
        assert_eq!((latencies.median_bits(peer), latencies.p99_ms(peer)), (0, None));
    }

    #[test]
    fn one_request_in_twenty_may_be_hedged() {
        let mut budget = HedgeBudget::default();
        assert!(!budget.take());
        let extra = (0..10_000).filter(|_| {
            budget.asked();
            budget.take()
        });
        assert_eq!(extra.count(), 500);
        (0..10_000).for_each(|_| budget.asked());
        let burst = (0..100).filter(|_| budget.take()).count();
        assert_eq!(burst, HEDGES_SAVED_MAX as usize);
    }
}
