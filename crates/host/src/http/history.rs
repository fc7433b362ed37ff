//! A node's statistics of the last day, in two ring buffers: by second and by minute.
//!
//! Bound: a fixed number of fixed-size samples.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use causality::Instant;
use http::documents::cluster;
use http::float;
use node::Histogram;
use serde_json::{Value, json};
use sorted::VecMap;

use crate::admin::query::PeerQuery;
use crate::admin::status::PeerReport;
use crate::shared::Shared;

/// 15 minutes of per-second samples.
const SECONDS_COUNT: usize = 900;
/// A day of per-minute samples.
const MINUTES_COUNT: usize = 1440;
const SECONDS_PER_MINUTE: usize = 60;

/// The names of a sample's values, in order.
const SERIES: [&str; 16] = [
    "convergence_p50_ms",
    "convergence_p95_ms",
    "convergence_p99_ms",
    "behind_ms",
    "behind_writes",
    "links_down",
    "shards_differing",
    "minted_per_s",
    "delivered_per_s",
    "elements",
    "requests_per_s",
    "errors_per_s",
    "request_p50_ms",
    "request_p99_ms",
    "cpu_cores",
    "resident_bytes",
];

/// The window of the convergence quantiles, in seconds. A single second may have few writes.
const WINDOW_COUNT: usize = 10;

/// `None` marks an undefined value, such as a quantile of no writes.
type Numbers = [Option<f64>; SERIES.len()];

/// The values of all series at one point in time.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Sample {
    at_ms: u64,
    numbers: Numbers,
}

/// The history of one node.
#[derive(Debug, Default)]
pub(crate) struct History {
    rings: RefCell<Rings>,
}

#[derive(Debug, Default)]
struct Rings {
    seconds: VecDeque<Sample>,
    minutes: VecDeque<Sample>,
    /// The samples of the current minute.
    waiting: Vec<Sample>,
    /// The counts of minted and delivered operations at the last sample.
    totals: Option<[u64; 2]>,
    /// When that was taken, and the processor time until then in milliseconds.
    cpu: Option<(Instant, u64)>,
    /// The convergence times of all nodes' writes, and of this node's.
    window: Window,
    own_window: Window,
}

/// A sliding window over a cumulative histogram: a snapshot of its buckets for each second.
#[derive(Debug, Default)]
struct Window {
    seconds: VecDeque<VecMap<u64, u64>>,
}

/// Counts by the upper bound of their bucket.
#[derive(Debug, Default)]
struct Recent(VecMap<u64, u64>);

impl Window {
    /// Adds a snapshot, and returns the values recorded within the last `seconds_count`.
    fn advance(&mut self, all: &Histogram, seconds_count: usize) -> Recent {
        let now: VecMap<u64, u64> = all.buckets().collect();
        let before = self.seconds.front();
        let added = now.iter().map(|(end, count)| {
            let earlier = before.and_then(|before| before.get(end)).copied().unwrap_or_default();
            (*end, count - earlier)
        });
        let recent = Recent(added.filter(|(_, count)| *count > 0).collect());
        push(&mut self.seconds, seconds_count, now);
        recent
    }
}

impl Recent {
    /// The upper bound of the quantile's bucket; `None` without values.
    fn quantile(&self, part: f64) -> Option<u64> {
        let all: u64 = self.0.values().sum();
        let mut seen = 0;
        self.0.iter().find_map(|(end, count)| {
            seen += count;
            (float(seen) >= part * float(all)).then_some(*end)
        })
    }
}

impl History {
    /// Takes a sample every second, for ever.
    pub(crate) async fn run(self: Rc<Self>, shared: Rc<Shared>) {
        let mut due = shared.platform.steady();
        loop {
            self.rings.borrow_mut().sample(&shared);
            // Samples that a stall has missed are not made up for.
            while due <= shared.platform.steady() {
                due = due + Duration::from_secs(1);
            }
            shared.platform.sleep_until(due).await;
        }
    }

    /// Returns all samples.
    pub(crate) fn describe(&self) -> cluster::History {
        let rings = self.rings.borrow();
        let rows = |samples: &VecDeque<Sample>| samples.iter().map(row).collect();
        cluster::History {
            series: SERIES.map(String::from).into(),
            seconds: rows(&rings.seconds),
            minutes: rows(&rings.minutes),
        }
    }

    /// Returns the latest sample.
    pub(crate) fn last(&self) -> Value {
        self.rings.borrow().seconds.back().map(row).into()
    }
}

/// A sample as a row: its time, then its values rounded to three decimals.
fn row(sample: &Sample) -> Vec<Value> {
    let number = |number: &Option<f64>| json!(number.map(|it| (it * 1000.0).round() / 1000.0));
    let numbers = sample.numbers.iter().map(number);
    [json!(sample.at_ms)].into_iter().chain(numbers).collect()
}

impl Rings {
    fn sample(&mut self, shared: &Shared) {
        let (seen, reports) = (shared.introspect(), shared.peer_reports());
        let sum = |number: fn(&PeerReport) -> u64| float(reports.iter().map(number).sum());
        let delivered = seen.status.delivered.total();
        let totals = [seen.ledger.minted, delivered];
        let before = self.totals.replace(totals).unwrap_or(totals);
        let rate = |index: usize| Some(float(totals[index].saturating_sub(before[index])));
        // Only primaries write, so they tell the others how long that takes.
        let Recent(own) = self.own_window.advance(&seen.ledger.everywhere, 1);
        if !own.is_empty() {
            let buckets = Vec::from_iter(own);
            shared.tell(shared.peers_in_turn(), &PeerQuery::Convergence { buckets });
        }
        let mut all = shared.peers_convergence.borrow().clone();
        all.merge(&seen.ledger.everywhere);
        let recent = self.window.advance(&all, WINDOW_COUNT);
        let behind = reports.iter().filter_map(|peer| peer.behind_ms).max();
        let millis = |part: f64| recent.quantile(part).map(|micros| float(micros) / 1000.0);
        let load = shared.requests.cluster_rate().load();
        let (_, usage) = shared.platform.process();
        let cpu = usage.map(|it| (shared.platform.now(), it.user_ms + it.system_ms));
        let cores = |(then, used_then_ms): (Instant, u64)| {
            let (now, used_ms) = cpu?;
            Some(float(used_ms.saturating_sub(used_then_ms)) / float(now.since(then).max(1)))
        };
        let cores = std::mem::replace(&mut self.cpu, cpu).and_then(cores);
        self.push(Sample {
            at_ms: shared.platform.wall().0,
            numbers: [
                millis(0.5),
                millis(0.95),
                millis(0.99),
                Some(float(behind.unwrap_or_default())),
                Some(sum(|peer| peer.writes_behind)),
                Some(sum(|peer| u64::from(peer.link != "up"))),
                reports.iter().map(|peer| peer.shards_differing.map(|it| float(it as u64))).sum(),
                rate(0),
                rate(1),
                Some(float(seen.status.element_count)),
                Some(load.requests_per_s),
                Some(load.errors_per_s),
                load.p50_ms,
                load.p99_ms,
                cores,
                usage.map(|it| float(it.resident_size)),
            ],
        });
    }

    fn push(&mut self, sample: Sample) {
        push(&mut self.seconds, SECONDS_COUNT, sample);
        self.waiting.push(sample);
        if self.waiting.len() == SECONDS_PER_MINUTE {
            let worst = worst(&self.waiting);
            push(&mut self.minutes, MINUTES_COUNT, worst);
            self.waiting.clear();
        }
    }
}

/// The maximum of each series.
fn worst(samples: &[Sample]) -> Sample {
    let mut worst = Sample { at_ms: 0, numbers: [None; SERIES.len()] };
    for sample in samples {
        worst.at_ms = sample.at_ms;
        for (worst, number) in worst.numbers.iter_mut().zip(sample.numbers) {
            *worst = match (*worst, number) {
                (Some(worst), Some(number)) => Some(worst.max(number)),
                (one, other) => one.or(other),
            };
        }
    }
    worst
}

fn push<T>(ring: &mut VecDeque<T>, count_max: usize, sample: T) {
    if ring.len() == count_max {
        ring.pop_front();
    }
    ring.push_back(sample);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_minute_keeps_its_worst_second_and_rings_are_bounded() {
        let mut rings = Rings::default();
        for second in 0..100_000_u32 {
            let mut numbers = [None; SERIES.len()];
            numbers[1] = Some(if second % 60 == 7 { f64::from(second) } else { 1.0 });
            rings.push(Sample { at_ms: u64::from(second), numbers });
        }
        assert_eq!((rings.seconds.len(), rings.minutes.len()), (SECONDS_COUNT, MINUTES_COUNT));
        let last = rings.minutes.back().unwrap();
        assert_eq!((last.at_ms, last.numbers[1]), (99_959, Some(99_907.0)));
        assert_eq!((&row(last)[0], &row(last)[1]), (&json!(99_959), &Value::Null));
    }

    #[test]
    fn convergence_covers_the_last_seconds() {
        let (mut window, mut all) = (Window::default(), Histogram::new());
        assert_eq!(window.advance(&all, WINDOW_COUNT).quantile(0.5), None);
        all.record_many(100, 99);
        all.record(5000);
        let recent = window.advance(&all, WINDOW_COUNT);
        assert_eq!((recent.quantile(0.5), recent.quantile(0.99)), (Some(103), Some(103)));
        assert_eq!(recent.quantile(1.0), Some(5119));
        for _ in 0..WINDOW_COUNT {
            window.advance(&all, WINDOW_COUNT);
        }
        assert_eq!(window.advance(&all, WINDOW_COUNT).quantile(0.5), None, "it is long ago");
    }
}
