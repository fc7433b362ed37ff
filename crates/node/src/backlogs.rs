//! How far the streams to other datacenters are behind, and what follows for new writes.
//!
//! A call cannot overtake the writes before it. So one that needs a datacenter whose backlog will
//! outlast the request timeout is refused before it runs. With `replication_lag_max_ms`, a long
//! backlog also slows all writes down. A link that carries nothing has no estimate, so a cut
//! throttles nobody.

use std::collections::VecDeque;

use api::CallError;
use causality::{Instant, NodeId};
use sorted::VecMap;

use crate::context::Context;
use crate::time::pace::Pace;

/// Rates are averages over at most the first time, and at least the second.
const SPAN_MS_MAX: u64 = 4_000;
const SPAN_MS_MIN: u64 = 1_000;

/// Below this rate a link carries only probes.
const BYTES_PER_SECOND_MIN: u64 = 1 << 10;

/// A backlog is growing if it is larger than this long before.
const GROWTH_STEP_MS: u64 = 10_000;

/// Throttled writes get this part of the link's rate, so that the backlog shrinks.
const THROTTLED_PERCENT: u64 = 80;

/// The backlogs of the peers that have subscribed to this node.
#[derive(Debug, Default)]
pub(crate) struct Backlogs {
    by_subscriber: VecMap<NodeId, Gauge>,
    /// At which writes are admitted.
    pace: Pace,
}

#[derive(Debug)]
struct Gauge {
    samples: VecDeque<Sample>,
    /// The sample with which growth is compared, and for how long the backlog had grown by then.
    step: Sample,
    growing_ms: u64,
}

/// One look at the streams to a subscriber.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sample {
    pub(crate) at: Instant,
    /// What has not been sent. The bytes are an estimate.
    pub(crate) ops_count: u64,
    pub(crate) size: u64,
    /// The bytes that have arrived since the link came up.
    pub(crate) arrived_size: u64,
}

/// The writes that a node has yet to send to another datacenter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BacklogStatus {
    /// The node that has subscribed for that datacenter.
    pub subscriber: NodeId,
    /// The datacenter.
    pub datacenter: String,
    /// How many operations wait.
    pub ops_count: u64,
    /// About how many bytes they have, before compression.
    pub size: u64,
    /// How fast writes are added.
    pub write_bytes_per_second: u64,
    /// How fast the link carries them.
    pub link_bytes_per_second: u64,
    /// How long a new write will wait; `None` if the link carries nothing, or is not measured yet.
    pub wait_ms: Option<u64>,
    /// For how long the backlog has been growing.
    pub growing_ms: u64,
}

impl Gauge {
    /// The rate at which a number has risen over the samples.
    fn rate_of(&self, number: fn(&Sample) -> u64) -> u64 {
        let Some((first, last)) = self.samples.front().zip(self.samples.back()) else { return 0 };
        let span_ms = last.at.since(first.at);
        let risen = number(last).saturating_sub(number(first));
        if span_ms < SPAN_MS_MIN { 0 } else { risen * 1_000 / span_ms }
    }

    fn link_rate(&self) -> u64 {
        self.rate_of(|sample| sample.arrived_size)
    }

    fn wait_ms(&self) -> Option<u64> {
        let rate = Some(self.link_rate()).filter(|rate| *rate >= BYTES_PER_SECOND_MIN)?;
        Some(self.samples.back()?.size * 1_000 / rate)
    }

    fn add(&mut self, sample: Sample) {
        while self.samples.pop_front_if(|first| first.at.plus(SPAN_MS_MAX) < sample.at).is_some() {}
        self.samples.push_back(sample);
        let step_ms = sample.at.since(self.step.at);
        if step_ms >= GROWTH_STEP_MS {
            let has_grown = sample.ops_count > self.step.ops_count;
            self.growing_ms = if has_grown { self.growing_ms + step_ms } else { 0 };
            self.step = sample;
        }
    }
}

impl Backlogs {
    pub(crate) const fn is_empty(&self) -> bool {
        self.by_subscriber.is_empty()
    }

    /// Takes a sample of each subscriber that has a backlog, and forgets the others.
    pub(crate) fn measure(&mut self, samples: VecMap<NodeId, Sample>, lag_max_ms: u64) {
        self.by_subscriber.retain(|subscriber, _| samples.contains_key(subscriber));
        for (subscriber, sample) in samples {
            let new = || Gauge { samples: VecDeque::new(), step: sample, growing_ms: 0 };
            self.by_subscriber.entry(subscriber).or_insert_with(new).add(sample);
        }
        let is_too_long = |gauge: &&Gauge| lag_max_ms > 0 && gauge.wait_ms() > Some(lag_max_ms);
        let slowest = self.by_subscriber.values().filter(is_too_long).map(Gauge::link_rate).min();
        match slowest {
            Some(rate) => self.pace.bytes_per_second = rate * THROTTLED_PERCENT / 100,
            None => self.pace = Pace::default(),
        }
    }

    #[inline]
    pub(crate) fn note_written(&mut self, now: Instant, size: usize) {
        self.pace.spend(now, size);
    }

    /// Whether writes must wait now.
    #[inline]
    pub(crate) fn is_throttling(&self, now: Instant) -> bool {
        self.pace.bytes_per_second > 0 && self.pace.paused_until(now).is_some()
    }
}

impl Context {
    /// How many writes of this node wait in its log for an owner: one that is out of reach, or
    /// whose datacenter is behind.
    pub(crate) fn backlog_count(&self, owner: NodeId) -> u64 {
        let is_there =
            |subscriber: &NodeId| self.datacenter_of(*subscriber) == self.datacenter_of(owner);
        let is_behind =
            !self.is_reachable(owner) || self.backlogs.by_subscriber.keys().any(is_there);
        if is_behind { self.ledger.writes_behind(owner) } else { 0 }
    }

    pub(crate) fn backlog_statuses(&self) -> Vec<BacklogStatus> {
        let status = |(subscriber, gauge): (&NodeId, &Gauge)| {
            let last = gauge.samples.back()?;
            Some(BacklogStatus {
                subscriber: *subscriber,
                datacenter: self.datacenter_of(*subscriber)?.to_owned(),
                ops_count: last.ops_count,
                size: last.size,
                write_bytes_per_second: gauge.rate_of(|sample| sample.arrived_size + sample.size),
                link_bytes_per_second: gauge.link_rate(),
                wait_ms: gauge.wait_ms(),
                growing_ms: gauge.growing_ms,
            })
        };
        self.backlogs.by_subscriber.iter().filter_map(status).collect()
    }

    /// Returns an error if a write cannot reach enough owners in time. `is_met` says whether the
    /// owners that pass a test would be enough.
    #[cold]
    pub(crate) fn backlog_refusal(
        &self,
        is_met: impl FnOnce(&dyn Fn(NodeId) -> bool) -> bool,
    ) -> Option<CallError> {
        let mut late = self.backlog_statuses();
        late.retain(|backlog| backlog.wait_ms > Some(self.config.request_timeout_ms));
        let is_in_time =
            |node| !late.iter().any(|it| self.datacenter_of(node) == Some(&it.datacenter));
        if is_met(&is_in_time) {
            return None;
        }
        marks::hit!(call_refused_for_backlog);
        late.into_iter().min_by_key(|backlog| backlog.wait_ms).map(BacklogStatus::into_error)
    }

    /// The error of a write that has been throttled until its deadline.
    pub(crate) fn throttling_error(&self) -> Option<CallError> {
        let longest = self.backlog_statuses().into_iter().max_by_key(|backlog| backlog.wait_ms);
        longest.filter(|_| self.backlogs.pace.bytes_per_second > 0).map(BacklogStatus::into_error)
    }
}

impl BacklogStatus {
    fn into_error(self) -> CallError {
        let seconds = self.wait_ms.unwrap_or(0).div_ceil(1_000);
        CallError::Backlog { datacenter: self.datacenter, seconds }
    }
}
