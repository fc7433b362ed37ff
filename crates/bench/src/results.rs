//! The results of a run.

use std::collections::BTreeMap;
use std::time::Duration;

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

/// Latencies are clamped to this.
const LATENCY_MAX_NS: u64 = 60_000_000_000;
/// The reported quantiles.
const QUANTILES: [f64; 12] =
    [0.0, 0.1, 0.25, 0.5, 0.75, 0.9, 0.95, 0.99, 0.995, 0.999, 0.9999, 1.0];

/// Latencies and errors of one kind of request.
pub(crate) struct Tally {
    latencies: Histogram<u64>,
    errors: u64,
    /// The first error reply.
    example: Option<String>,
}

/// The tallies by kind of request.
#[derive(Default)]
pub(crate) struct Tallies(BTreeMap<&'static str, Tally>);

/// The latency at one quantile.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Point {
    /// The quantile, 0 to 1.
    pub part: f64,
    /// Microseconds.
    pub us: f64,
}

/// Statistics of one kind of request, or of all.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Statistics {
    /// The kind of request, or `all` for the total.
    pub what: String,
    /// The number of replies.
    pub count: u64,
    /// The number of error replies, included in `count`.
    pub errors: u64,
    /// The first error reply.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub example: Option<String>,
    /// Replies per second.
    pub per_second: f64,
    /// The mean latency in microseconds.
    pub mean_us: f64,
    /// Latencies by quantile.
    pub latencies: Vec<Point>,
}

/// The results of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Results {
    /// A description of the plan.
    pub plan: String,
    /// The duration of the measurement, in seconds.
    pub seconds: f64,
    /// Server CPU time per request in microseconds, if the servers run on this machine.
    pub server_cpu_us: Option<f64>,
    /// The total first, then one entry per kind of request if there are several.
    pub figures: Vec<Statistics>,
}

impl Tally {
    fn new() -> Self {
        let latencies = Histogram::new_with_max(LATENCY_MAX_NS, 2).expect("the bounds are valid");
        Self { latencies, errors: 0, example: None }
    }

    fn merge(&mut self, other: &Self) {
        self.latencies.add(&other.latencies).expect("the bounds are the same");
        self.errors += other.errors;
        self.example = self.example.take().or_else(|| other.example.clone());
    }

    #[expect(clippy::cast_precision_loss, reason = "approximate figures are enough")]
    fn figures(&self, what: &str, seconds: f64) -> Statistics {
        let point = |part| {
            let us = self.latencies.value_at_quantile(part) as f64 / 1000.0;
            Point { part, us: if part == 0.0 { self.latencies.min() as f64 / 1000.0 } else { us } }
        };
        Statistics {
            what: what.into(),
            count: self.latencies.len(),
            errors: self.errors,
            example: self.example.clone(),
            per_second: self.latencies.len() as f64 / seconds,
            mean_us: self.latencies.mean() / 1000.0,
            latencies: QUANTILES.into_iter().map(point).collect(),
        }
    }
}

impl Tallies {
    pub(crate) fn note(&mut self, action: &'static str, latency: Duration, error: Option<&[u8]>) {
        let tally = self.0.entry(action).or_insert_with(Tally::new);
        let ns = crate::clock::nanos(latency).clamp(1, LATENCY_MAX_NS);
        tally.latencies.record(ns).expect("it is within the bounds");
        if let Some(text) = error {
            tally.errors += 1;
            tally.example.get_or_insert_with(|| String::from_utf8_lossy(text).into_owned());
        }
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        for (action, tally) in &other.0 {
            self.0.entry(action).or_insert_with(Tally::new).merge(tally);
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "an approximate time is enough")]
    pub(crate) fn results(
        &self,
        plan: String,
        span: Duration,
        server_seconds: Option<f64>,
    ) -> Results {
        let seconds = span.as_secs_f64();
        let mut all = Tally::new();
        self.0.values().for_each(|tally| all.merge(tally));
        let mut figures = vec![all.figures("all", seconds)];
        if self.0.len() > 1 {
            let kinds = self.0.iter().map(|(action, tally)| tally.figures(action, seconds));
            figures.extend(kinds);
        }
        let count = figures[0].count.max(1) as f64;
        let server_cpu_us = server_seconds.map(|used| used * 1e6 / count);
        Results { plan, seconds, server_cpu_us, figures }
    }
}

impl Statistics {
    /// Returns the latency at a quantile, in microseconds.
    #[must_use]
    pub fn latency_us(&self, part: f64) -> f64 {
        let found = self.latencies.iter().find(|point| point.part >= part);
        found.map_or(0.0, |point| point.us)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_aggregate_all_connections() {
        let mut one = Tallies::default();
        let mut other = Tallies::default();
        for ms in 1..=99 {
            one.note("get", Duration::from_millis(ms), None);
        }
        other.note("set", Duration::from_millis(500), Some(b"ERR no"));
        one.merge(&other);
        let measured = one.results("plan".into(), Duration::from_secs(2), Some(0.5));
        let [all, get, set] = &measured.figures[..] else { panic!("{measured:?}") };
        assert_eq!((all.count, all.errors, all.per_second), (100, 1, 50.0));
        assert_eq!((get.count, get.errors, &*get.what), (99, 0, "get"));
        assert_eq!(set.example.as_deref(), Some("ERR no"));
        assert!((49_000.0..51_500.0).contains(&get.latency_us(0.5)), "{get:?}");
        assert!((495_000.0..505_000.0).contains(&all.latency_us(1.0)), "{all:?}");
        assert_eq!(measured.server_cpu_us, Some(5000.0));
    }
}
