//! Rates, errors and latencies of requests by family and level, and a sample of their keys.
//!
//! A request costs one increment; all else is done once a second. Bounds: a tally for
//! each family and level, for ten seconds, and a few hundred keys for each second.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use api::Level;
use causality::{Instant, NodeId};
use cells::Keyspace;
use fastrand::Rng;
use http::documents::operators::Load;
use http::float;
use node::Histogram;
use redis::{Ending, RequestClass};
use serde::{Deserialize, Serialize};
use sorted::{CompactSort as _, VecMap};

/// How many seconds count as recent.
const RECENT_COUNT: usize = 10;
/// How many keys should be sampled in a second. Twice as many lower the rate at once.
const SAMPLES_COUNT: u64 = 100;
/// Refusals in fewer seconds may be those of a failover.
const REFUSING_COUNT: usize = 3;
const NO_LEVEL: &str = "none";
const KEY_SIZE_MAX: usize = 256;
/// For how long a peer's last second counts as its current one.
const TOLD_MS: u64 = 2_500;

/// Some requests.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    /// Those that got an error.
    pub(crate) failed: u64,
    /// Those of them that the cluster could not serve, through no fault of the client.
    pub(crate) refused: u64,
    pub(crate) micros: Histogram,
}

/// Some requests and the time in which they came, as peers tell each other.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Rate {
    pub(crate) per_s: f64,
    pub(crate) errors_per_s: f64,
    buckets: Vec<(u64, u64)>,
}

/// The requests of one node.
#[derive(Debug)]
pub(crate) struct Requests {
    /// Since the last tick, by the index of their class: the quick ones, and all others.
    quick: Box<[Quick; RequestClass::COUNT]>,
    current: RefCell<Vec<(RequestClass, Tally)>>,
    /// How many commands pass before the next is sampled.
    skipped_count: Cell<u64>,
    sampler: RefCell<Sampler>,
    past: RefCell<Past>,
}

/// The requests of a class that succeeded within microseconds, by how many. A histogram would add
/// 3 % to a `GET`.
#[derive(Debug, Default)]
struct Quick {
    class: Cell<RequestClass>,
    counts: [Cell<u32>; 16],
}

#[derive(Debug)]
struct Sampler {
    /// How many commands a sample stands for.
    weight: u64,
    samples: Vec<Sample>,
    rng: Rng,
}

#[derive(Debug)]
struct Sample {
    keyspace: Keyspace,
    key: Vec<u8>,
    weight: u64,
}

#[derive(Debug, Default)]
struct Past {
    totals: VecMap<Names, Tally>,
    seconds: VecDeque<Second>,
    ticked: Option<Instant>,
    told: VecMap<NodeId, (Instant, Rate)>,
}

#[derive(Debug)]
struct Second {
    span_ms: u64,
    tallies: VecMap<Names, Tally>,
    samples: Vec<Sample>,
}

/// A family and a level.
pub(crate) type Names = (&'static str, &'static str);

impl Default for Requests {
    fn default() -> Self {
        // The weight is a guess, until the first tick knows the rate.
        let sampler = Sampler { weight: 1_024, samples: Vec::new(), rng: Rng::with_seed(0) };
        Self {
            quick: Box::new(std::array::from_fn(|_| Quick::default())),
            current: RefCell::default(),
            skipped_count: Cell::new(0),
            sampler: RefCell::new(sampler),
            past: RefCell::default(),
        }
    }
}

impl Requests {
    /// Counts a request that has been answered.
    #[inline(always)]
    pub(crate) fn record(&self, class: RequestClass, micros: u64, ending: Ending) {
        let quick = &self.quick[class.index()];
        match usize::try_from(micros).ok().and_then(|micros| quick.counts.get(micros)) {
            Some(count) if ending == Ending::Done => {
                quick.class.set(class);
                count.set(count.get().wrapping_add(1));
            }
            _ => self.record_many(class, (micros, 1), ending),
        }
    }

    fn record_many(&self, class: RequestClass, (micros, count): (u64, u64), ending: Ending) {
        let mut current = self.current.borrow_mut();
        if class.index() >= current.len() {
            current.resize_with(class.index() + 1, Default::default);
        }
        let (of, tally) = &mut current[class.index()];
        *of = class;
        tally.micros.record_many(micros, count);
        tally.failed += if ending == Ending::Done { 0 } else { count };
        tally.refused += if ending == Ending::Refused { count } else { 0 };
    }

    /// Moves the quick requests to the others.
    fn gather_quick(&self) {
        for Quick { class, counts } in &*self.quick {
            for (micros, count) in (0..).zip(counts).filter(|(_, count)| count.get() > 0) {
                self.record_many(class.get(), (micros, count.take().into()), Ending::Done);
            }
        }
    }

    /// Counts a command, and returns whether to pass its key to [`Self::sample`].
    #[inline]
    pub(crate) fn is_sample_due(&self) -> bool {
        self.skipped_count.replace(self.skipped_count.get().wrapping_sub(1)) == 0
    }

    #[cold]
    pub(crate) fn sample(&self, key: Option<(Keyspace, &[u8])>) {
        let Sampler { weight, samples, rng } = &mut *self.sampler.borrow_mut();
        // A command without a key takes a place too, so that such commands thin out the sampling.
        let (keyspace, key) = key.unwrap_or((Keyspace::OWN, &[]));
        let key = key[..key.len().min(KEY_SIZE_MAX)].to_vec();
        samples.push(Sample { keyspace, key, weight: *weight });
        if (samples.len() as u64).is_multiple_of(2 * SAMPLES_COUNT) {
            *weight = weight.saturating_mul(8).min(u32::MAX.into());
        }
        // A fixed distance could fall in step with a client's cycle of commands.
        self.skipped_count.set(rng.u64(..2 * *weight - 1));
    }

    /// Ends a second.
    pub(crate) fn tick(&self, now: Instant) {
        let (mut past, mut sampler) = (self.past.borrow_mut(), self.sampler.borrow_mut());
        let mut tallies = VecMap::new();
        self.gather_quick();
        add_current(&mut tallies, &self.current.take());
        tallies.iter().for_each(|(names, tally)| past.totals.entry(*names).or_default().add(tally));
        let count: u64 = tallies.values().map(|tally| tally.micros.count()).sum();
        sampler.weight = (count / SAMPLES_COUNT).max(1);
        self.skipped_count.update(|left| left.min(2 * sampler.weight - 2));
        let span_ms = past.ticked.replace(now).map_or(1_000, |before| now.since(before).max(1));
        if past.seconds.len() == RECENT_COUNT {
            past.seconds.pop_front();
        }
        let samples = std::mem::take(&mut sampler.samples);
        past.seconds.push_back(Second { span_ms, tallies, samples });
        past.told.retain(|_, (at, _)| now.since(*at) < TOLD_MS);
    }

    /// Notes the last second of a peer, whose next news is due a second after `until`.
    pub(crate) fn note_told(&self, peer: NodeId, until: Instant, rate: Rate) {
        self.past.borrow_mut().told.insert(peer, (until, rate));
    }

    /// All requests since the start.
    pub(crate) fn totals(&self) -> VecMap<Names, Tally> {
        let mut totals = self.past.borrow().totals.clone();
        self.gather_quick();
        add_current(&mut totals, &self.current.borrow());
        totals
    }

    /// How many of the recent requests for data were refused, and how many there were. Both are 0
    /// unless that has happened in several seconds, and in the last one that had such requests.
    pub(crate) fn lasting_refusals(&self) -> (u64, u64) {
        let past = self.past.borrow();
        let seconds = past.seconds.iter().map(|second| {
            let for_data = second.tallies.iter().filter(|((_, level), _)| *level != NO_LEVEL);
            sum(for_data.map(|(_, tally)| tally))
        });
        let seconds: Vec<Tally> = seconds.filter(|tally| tally.micros.count() > 0).collect();
        let is_lasting = seconds.iter().filter(|tally| tally.refused > 0).count() >= REFUSING_COUNT
            && seconds.last().is_some_and(|tally| tally.refused > 0);
        let all = sum(seconds.iter().filter(|_| is_lasting));
        (all.refused, all.micros.count())
    }

    /// The last second of this node.
    pub(crate) fn own_rate(&self) -> Rate {
        let past = self.past.borrow();
        let rate = |last: &Second| Rate::of(&sum(last.tallies.values()), last.span_ms);
        past.seconds.back().map(rate).unwrap_or_default()
    }

    /// The last second of all nodes.
    pub(crate) fn cluster_rate(&self) -> Rate {
        let mut all = self.own_rate();
        self.past.borrow().told.values().for_each(|(_, rate)| all.add(rate));
        all
    }

    /// The recent requests of each class.
    pub(crate) fn recent(&self) -> Vec<(Names, Rate)> {
        let (past, mut all) = (self.past.borrow(), VecMap::<Names, Tally>::new());
        for (names, tally) in past.seconds.iter().flat_map(|second| &second.tallies) {
            all.entry(*names).or_default().add(tally);
        }
        all.iter().map(|(names, tally)| (*names, Rate::of(tally, past.span_ms()))).collect()
    }

    /// The keys with the most recent commands, each with its commands per second.
    pub(crate) fn hottest(&self, count_max: usize) -> Vec<(Keyspace, Vec<u8>, f64)> {
        let (past, mut all) = (self.past.borrow(), VecMap::<_, (u64, u64)>::new());
        let samples = past.seconds.iter().flat_map(|second| &second.samples);
        for Sample { keyspace, key, weight } in samples.filter(|it| it.keyspace != Keyspace::OWN) {
            let (sum, count) = all.entry((*keyspace, key)).or_default();
            (*sum, *count) = (*sum + weight, *count + 1);
        }
        // Among many cold keys some are drawn once or twice by chance.
        let all = all.into_iter().filter(|(_, (_, count))| *count > 2);
        let mut all: Vec<_> = all.collect();
        all.compact_sort_by_key(|(_, (sum, _))| std::cmp::Reverse(*sum));
        let hot = all.into_iter().take(count_max);
        hot.map(|((keyspace, key), (sum, _))| (keyspace, key.clone(), per_s(sum, past.span_ms())))
            .collect()
    }
}

impl Past {
    fn span_ms(&self) -> u64 {
        self.seconds.iter().map(|second| second.span_ms).sum()
    }
}

impl Tally {
    fn add(&mut self, other: &Self) {
        self.failed += other.failed;
        self.refused += other.refused;
        self.micros.merge(&other.micros);
    }
}

impl Rate {
    fn of(tally: &Tally, span_ms: u64) -> Self {
        Self {
            per_s: per_s(tally.micros.count(), span_ms),
            errors_per_s: per_s(tally.failed, span_ms),
            buckets: tally.micros.buckets().collect(),
        }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.per_s += other.per_s;
        self.errors_per_s += other.errors_per_s;
        self.buckets.extend(&other.buckets);
    }

    pub(crate) fn load(&self) -> Load {
        let mut micros = Histogram::new();
        for (end, count) in &self.buckets {
            micros.record_many(*end, (*count).min(u32::MAX.into()));
        }
        let ms = |part| (micros.count() > 0).then(|| float(micros.quantile(part)) / 1000.0);
        let round = |rate: f64| (rate * 10.0).round() / 10.0;
        let (requests_per_s, errors_per_s) = (round(self.per_s), round(self.errors_per_s));
        Load { requests_per_s, errors_per_s, p50_ms: ms(0.5), p99_ms: ms(0.99) }
    }
}

fn add_current(all: &mut VecMap<Names, Tally>, current: &[(RequestClass, Tally)]) {
    for (class, tally) in current.iter().filter(|(_, tally)| tally.micros.count() > 0) {
        let names = (class.family(), class.level().map_or(NO_LEVEL, Level::name));
        all.entry(names).or_default().add(tally);
    }
}

fn sum<'a>(tallies: impl Iterator<Item = &'a Tally>) -> Tally {
    let mut all = Tally::default();
    tallies.for_each(|tally| all.add(tally));
    all
}

fn per_s(count: u64, span_ms: u64) -> f64 {
    float(count) * 1000.0 / float(span_ms.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs so many commands in each of ten seconds; a fifth of them are on one key.
    fn run(requests: &Requests, from_second: u64, count: u64) {
        for second in from_second..from_second + 10 {
            for at in 0..count {
                let key = if at % 5 == 0 { "hot".into() } else { format!("{second}:{at}") };
                if requests.is_sample_due() {
                    requests.sample(Some((Keyspace(1), key.as_bytes())));
                }
                let ending = if at % 100 == 0 { Ending::Refused } else { Ending::Done };
                requests.record(RequestClass::http(Level::All), at % 1_000, ending);
            }
            assert!(requests.sampler.borrow().samples.len() < 1_000);
            requests.tick(Instant(second * 1_000));
        }
    }

    #[test]
    fn a_hot_key_is_found_at_any_rate_from_few_samples() {
        let requests = Requests::default();
        for (from_second, count) in [(0, 200_000), (10, 50), (20, 5_000)] {
            run(&requests, from_second, count);
            let hottest = requests.hottest(10);
            let (_, key, rate) = &hottest[0];
            assert_eq!(key, b"hot");
            assert!((rate / float(count / 5) - 1.0).abs() < 0.3, "{rate} of {count}");
            assert!(hottest.len() == 1, "keys that were used once are not hot");
        }
    }

    #[test]
    fn refusals_last_through_quiet_seconds_and_end_with_a_success() {
        let (requests, mut now) = (Requests::default(), Instant(0));
        let mut second = |ending: Option<Ending>| {
            ending.inspect(|ending| requests.record(RequestClass::http(Level::One), 1, *ending));
            now = now.plus(1_000);
            requests.tick(now);
            requests.lasting_refusals()
        };
        let refused = Some(Ending::Refused);
        for ending in [refused, None, None, refused, None, None] {
            assert_eq!(second(ending), (0, 0));
        }
        assert_eq!([second(refused), second(None)], [(3, 3); 2]);
        assert_eq!(second(Some(Ending::Done)), (0, 0));
    }

    #[test]
    fn rates_are_recent_and_totals_are_not() {
        let requests = Requests::default();
        run(&requests, 0, 1_000);
        let [(names, rate)] = &requests.recent()[..] else { panic!("one class") };
        let load = rate.load();
        assert_eq!((*names, load.requests_per_s, load.errors_per_s), (("http", "all"), 1e3, 10.0));
        assert_eq!((load.p50_ms, load.p99_ms), (Some(0.511), Some(0.991)));
        requests.note_told(NodeId(2), Instant(9_000), rate.clone());
        assert_eq!(requests.cluster_rate().load().requests_per_s, 2e3);
        run(&requests, 10, 0);
        assert!(requests.recent().is_empty() && requests.hottest(10).is_empty());
        assert_eq!(requests.cluster_rate().load().requests_per_s, 0.0);
        let total = &requests.totals()[&("http", "all")];
        assert_eq!((total.micros.count(), total.failed, total.refused), (10_000, 100, 100));
    }
}
