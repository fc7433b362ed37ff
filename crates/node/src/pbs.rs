//! How likely a read is to see the latest write: probabilistically bounded staleness.
//!
//! The model of Bailis et al. (2012), adapted to this protocol. An owner of the key applies a write
//! at once and sends it to the others; it replies when enough owners for its level have
//! acknowledged. An owner in any datacenter takes the read, and answers from the first responses
//! that meet its level. Each one-way latency is drawn independently, as half of a measured round
//! trip. The model ignores hints, read repair and the exchange, so it is pessimistic, except when
//! owners stall together. It is a pure function of the samples and the random numbers.

use crate::ledger::histogram::Histogram;

/// The datacenter of an owner. The writer's datacenter is 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Datacenter(pub usize);

/// An owner other than the writer.
#[derive(Clone, Copy, Debug)]
pub struct Peer<'a> {
    /// Its datacenter.
    pub datacenter: Datacenter,
    /// Round trips between it and the writer, in microseconds.
    pub trips: &'a Histogram,
}

/// How many owners answer, and which of them count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quorum {
    /// Only those in this datacenter count; otherwise all do.
    pub within: Option<Datacenter>,
    /// The number of answers required.
    pub answers: usize,
}

/// A write and a read after it.
#[derive(Clone, Copy, Debug)]
pub struct Scenario<'a> {
    /// The owners other than the writer.
    pub peers: &'a [Peer<'a>],
    /// The write quorum.
    pub write: Quorum,
    /// The datacenter of the owner that takes the read.
    pub reader: Datacenter,
    /// The read quorum.
    pub read: Quorum,
    /// Whether that owner is its datacenter's primary. The writer is one too.
    pub is_at_primary: bool,
}

/// The predicted staleness and latencies.
#[derive(Clone, Debug, PartialEq)]
pub struct Prediction {
    /// For each draw, how long after the answer to a write a read had to start to see it.
    waits: Vec<u64>,
    /// The time until every owner has a write.
    pub everywhere: Histogram,
    /// The time until a write is answered, excluding processing time.
    pub write_latency: Histogram,
    /// The time until a read is answered, excluding processing time.
    pub read_latency: Histogram,
}

impl Prediction {
    /// Returns the probability that a read sees a write if it starts `micros` after the reply.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "there are few draws")]
    pub fn seen_after(&self, micros: u64) -> f64 {
        self.waits.partition_point(|wait| *wait <= micros) as f64 / self.waits.len() as f64
    }

    /// Returns how long to wait for the given likelihood of seeing the last write.
    #[must_use]
    pub fn wait_for(&self, likelihood: f64) -> u64 {
        #[expect(clippy::cast_precision_loss, reason = "there are few draws")]
        let rank = (likelihood.clamp(0.0, 1.0) * self.waits.len() as f64).ceil();
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "clamped")]
        let at = (rank as usize).clamp(1, self.waits.len()) - 1;
        self.waits[at]
    }
}

/// Predicts from measured round trips; `None` before anything was measured, or when more owners are
/// asked to answer than there are, or the reader's datacenter has no owner.
#[must_use]
pub fn predict(
    scenario: Scenario<'_>,
    draws: usize,
    rng: &mut fastrand::Rng,
) -> Option<Prediction> {
    let owners = Owners::new(scenario.peers)?;
    let is_possible =
        |quorum: Quorum| (1..=owners.counted(quorum).count()).contains(&quorum.answers);
    let readers: Vec<usize> = owners.within(scenario.reader).collect();
    if draws == 0 || readers.is_empty() {
        return None;
    }
    if !is_possible(scenario.read) || !is_possible(scenario.write) {
        return None;
    }
    let mut prediction = Prediction {
        waits: Vec::with_capacity(draws),
        everywhere: Histogram::new(),
        write_latency: Histogram::new(),
        read_latency: Histogram::new(),
    };
    for _ in 0..draws {
        let reader = readers[if scenario.is_at_primary { 0 } else { rng.usize(..readers.len()) }];
        let (arrivals, answered) = owners.write(scenario.write, rng);
        let reads = owners.read(reader, scenario.read, rng);
        // The read sees the write if a responding owner had the write when asked.
        let waits = reads.iter().map(|(_, there, owner)| {
            arrivals[*owner].saturating_sub(answered).saturating_sub(*there)
        });
        prediction.waits.push(waits.min().expect("somebody answers"));
        prediction.everywhere.record(arrivals.iter().copied().max().expect("there are owners"));
        prediction.write_latency.record(answered);
        prediction.read_latency.record(reads.last().expect("somebody answers").0);
    }
    prediction.waits.sort_unstable();
    Some(prediction)
}

/// All owners of the key; the first is the one that writes.
struct Owners {
    datacenters: Vec<Datacenter>,
    /// The latencies between the writer and each other owner.
    to_peers: Vec<Sampler>,
    /// The latencies within a datacenter, and those between two.
    near: Sampler,
    far: Sampler,
}

impl Owners {
    fn new(peers: &[Peer<'_>]) -> Option<Self> {
        let pool = |is_wanted: &dyn Fn(Datacenter) -> bool| {
            let mut all = Histogram::new();
            let wanted = peers.iter().filter(|peer| is_wanted(peer.datacenter));
            wanted.for_each(|peer| all.merge(peer.trips));
            Sampler::new(&all)
        };
        let all = pool(&|_| true)?;
        let near = pool(&|at| at == Datacenter(0)).unwrap_or_else(|| all.clone());
        let far = pool(&|at| at != Datacenter(0)).unwrap_or_else(|| all.clone());
        // A peer without samples uses those of the other peers.
        let to_peers = peers.iter().map(|peer| match (Sampler::new(peer.trips), peer.datacenter) {
            (Some(own), _) => own,
            (None, Datacenter(0)) => near.clone(),
            (None, _) => far.clone(),
        });
        let datacenters = [Datacenter(0)].into_iter();
        Some(Self {
            datacenters: datacenters.chain(peers.iter().map(|peer| peer.datacenter)).collect(),
            to_peers: to_peers.collect(),
            near,
            far,
        })
    }

    /// The owners in a datacenter.
    fn within(&self, datacenter: Datacenter) -> impl Iterator<Item = usize> {
        self.counted(Quorum { within: Some(datacenter), answers: 0 })
    }

    /// The owners whose answers count.
    fn counted(&self, quorum: Quorum) -> impl Iterator<Item = usize> {
        let at = self.datacenters.iter().enumerate();
        at.filter(move |(_, at)| quorum.within.is_none_or(|within| within == **at))
            .map(|(owner, _)| owner)
    }

    /// Draws a one-way latency between two owners.
    fn leg(&self, one: usize, other: usize, rng: &mut fastrand::Rng) -> u64 {
        let way = match (one, other) {
            _ if one == other => return 0,
            (0, peer) | (peer, 0) => &self.to_peers[peer - 1],
            _ if self.datacenters[one] == self.datacenters[other] => &self.near,
            _ => &self.far,
        };
        way.leg(rng)
    }

    /// When each owner has a write, and when it is answered.
    fn write(&self, quorum: Quorum, rng: &mut fastrand::Rng) -> (Vec<u64>, u64) {
        let arrivals: Vec<u64> =
            (0..self.datacenters.len()).map(|owner| self.leg(0, owner, rng)).collect();
        let mut responses: Vec<u64> =
            self.counted(quorum).map(|owner| arrivals[owner] + self.leg(0, owner, rng)).collect();
        responses.sort_unstable();
        (arrivals, responses[quorum.answers - 1])
    }

    /// The responses to a read, as (response arrival, request arrival, owner), earliest first.
    fn read(
        &self,
        reader: usize,
        quorum: Quorum,
        rng: &mut fastrand::Rng,
    ) -> Vec<(u64, u64, usize)> {
        let mut responses: Vec<(u64, u64, usize)> = self
            .counted(quorum)
            .map(|owner| {
                let there = self.leg(reader, owner, rng);
                (there + self.leg(reader, owner, rng), there, owner)
            })
            .collect();
        responses.sort_unstable();
        responses.truncate(quorum.answers);
        responses
    }
}

/// Draws from a histogram.
#[derive(Clone)]
pub(crate) struct Sampler {
    /// The end of each bucket, and how many values are in it or below.
    steps: Vec<(u64, u64)>,
    count: u64,
}

impl Sampler {
    fn new(histogram: &Histogram) -> Option<Self> {
        let mut count = 0;
        let add = |(end, held)| {
            count += held;
            (end, count)
        };
        let steps = histogram.buckets().map(add).collect();
        (count > 0).then_some(Self { steps, count })
    }

    /// Half of a round trip.
    fn leg(&self, rng: &mut fastrand::Rng) -> u64 {
        let rank = rng.u64(1..=self.count);
        let at = self.steps.partition_point(|(_, through)| *through < rank);
        self.steps[at].0 / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DRAWS: usize = 20_000;
    const HERE: Datacenter = Datacenter(0);
    const THERE: Datacenter = Datacenter(1);

    fn histogram(values: impl IntoIterator<Item = u64>) -> Histogram {
        let mut histogram = Histogram::new();
        values.into_iter().for_each(|value| histogram.record(value));
        histogram
    }

    const fn of_all(answers: usize) -> Quorum {
        Quorum { within: None, answers }
    }

    fn peers(trips: &Histogram, count: usize) -> Vec<Peer<'_>> {
        vec![Peer { datacenter: HERE, trips }; count]
    }

    /// Owners of one datacenter.
    fn predicted(trips: &Histogram, (owners, read, write): (usize, usize, usize)) -> Prediction {
        let peers = peers(trips, owners - 1);
        let (read, write) = (of_all(read), of_all(write));
        let scenario = Scenario { peers: &peers, write, reader: HERE, read, is_at_primary: false };
        predict(scenario, DRAWS, &mut fastrand::Rng::with_seed(1)).unwrap()
    }

    #[test]
    fn quorums_that_overlap_always_see_the_write() {
        let trips = histogram((0..1_000).map(|n| n * n));
        for (owners, read, write) in [(2, 2, 1), (3, 2, 2), (3, 1, 3), (5, 4, 2)] {
            let prediction = predicted(&trips, (owners, read, write));
            assert!((prediction.seen_after(0) - 1.0).abs() < f64::EPSILON, "{owners}");
            assert_eq!(prediction.wait_for(1.0), 0);
        }
    }

    /// Two owners: one has the write when it is acknowledged, the other after a one-way delay. A
    /// read at ONE goes to either.
    #[test]
    fn a_two_owner_prediction_matches_the_exact_probability() {
        const LEG: u64 = 1 << 10;
        let trips = histogram([2 * LEG - 1]);
        let prediction = predicted(&trips, (2, 1, 1));
        for (after, expected) in [(0, 0.5), (LEG / 2, 0.5), (2 * LEG, 1.0)] {
            let found = prediction.seen_after(after);
            assert!((found - expected).abs() < 0.02, "{found} after {after}, expected {expected}");
        }
        assert_eq!(prediction.write_latency.max(), 0, "the writer has it at once");
        assert!(prediction.everywhere.quantile(0.0) >= LEG - 1, "at least a one-way delay");
    }

    #[test]
    fn remote_readers_see_a_write_after_the_one_way_delay() {
        let (near, far) = (histogram([200]), histogram([160_000]));
        let peers = [(HERE, &near), (THERE, &far), (THERE, &far)]
            .map(|(datacenter, trips)| Peer { datacenter, trips });
        let ask = |reader, read| {
            let write = Quorum { within: Some(HERE), answers: 2 };
            let scenario = Scenario { peers: &peers, write, reader, read, is_at_primary: false };
            predict(scenario, DRAWS, &mut fastrand::Rng::with_seed(1)).unwrap()
        };
        let at_one = |reader| ask(reader, Quorum { within: Some(reader), answers: 1 });
        assert!((at_one(HERE).seen_after(0) - 1.0).abs() < f64::EPSILON);
        let remote = at_one(THERE);
        assert!(remote.seen_after(10_000) < f64::EPSILON);
        // The histogram's error is up to 1/16.
        assert!((79_000..87_000).contains(&remote.wait_for(0.999)), "{}", remote.wait_for(0.999));
        assert_eq!(remote.read_latency.max(), 0);
        // A read across datacenters pays the round trip, and sees the writes in transit.
        let all = ask(THERE, of_all(3));
        assert!((all.seen_after(0) - 1.0).abs() < f64::EPSILON);
        assert!(all.read_latency.quantile(0.5) > 150_000);
    }

    #[test]
    fn larger_quorums_and_longer_waits_improve_visibility() {
        let mut rng = fastrand::Rng::with_seed(3);
        let trips = histogram((0..500).map(|_| rng.u64(100..10_000)));
        let one = predicted(&trips, (3, 1, 1));
        for (read, write) in [(2, 1), (1, 2)] {
            let more = predicted(&trips, (3, read, write));
            assert!(more.seen_after(0) > one.seen_after(0));
        }
        let likelihoods = [0, 500, 1_000, 3_000, 6_000].map(|micros| one.seen_after(micros));
        assert!(likelihoods.is_sorted() && likelihoods[0] < likelihoods[3], "{likelihoods:?}");
        let wait = one.wait_for(0.99);
        assert!(one.seen_after(wait) >= 0.99 && one.seen_after(wait / 2) < 0.99);
    }

    #[test]
    fn there_is_no_prediction_without_samples_or_for_impossible_quorums() {
        let (trips, none) = (histogram([5]), Histogram::new());
        let is_predicted = |trips, reader, read, write| {
            let peers = peers(trips, 2);
            let (read, write) = (of_all(read), of_all(write));
            let scenario = Scenario { peers: &peers, write, reader, read, is_at_primary: false };
            predict(scenario, 10, &mut fastrand::Rng::with_seed(1)).is_some()
        };
        assert!(is_predicted(&trips, HERE, 1, 1));
        assert!(!is_predicted(&none, HERE, 1, 1));
        assert!(!is_predicted(&trips, THERE, 1, 1));
        assert!(!is_predicted(&trips, HERE, 4, 1));
        assert!(!is_predicted(&trips, HERE, 1, 0));
    }
}
