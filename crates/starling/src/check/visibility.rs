//! How long writes take to be seen everywhere, from a history of writes and of reads that poll.
//!
//! A write is visible at an endpoint when a read there first returns it or a newer value. The
//! polling interval is reported as the measurement error. A write delayed by a fault is timed from
//! the end of that fault.

use std::collections::BTreeMap;

use serde::Serialize;

use super::history::{Op, Outcome, Record};

/// How long writes took to be seen by all endpoints that read their key.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Spread {
    pub(crate) writes: usize,
    /// Writes that were not visible at some endpoint when the history ended.
    pub(crate) unseen: usize,
    pub(crate) p50_ms: f64,
    pub(crate) p95_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) max_ms: f64,
    /// The p99 interval between two reads of a key at an endpoint.
    pub(crate) polling_ms: f64,
}

/// The impact of a fault, and the time to recover from it.
#[derive(Debug, Serialize)]
pub(crate) struct Recovery {
    pub(crate) fault: String,
    pub(crate) endpoint: String,
    pub(crate) lasted_ms: f64,
    /// Operations that did not succeed at other endpoints during the fault.
    pub(crate) refused_elsewhere: usize,
    /// The longest operation at other endpoints during the fault, as when they wait for a failover.
    pub(crate) slowest_elsewhere_ms: f64,
    /// Writes that were not yet visible everywhere when the fault ended.
    pub(crate) held_up: usize,
    /// The time from the end of the fault until those writes were visible.
    pub(crate) healed_ms: f64,
}

#[derive(Debug, Default)]
pub(crate) struct Results {
    pub(crate) spread: Spread,
    pub(crate) recoveries: Vec<Recovery>,
}

/// When a write was acknowledged, and when it became visible at the last endpoint.
struct Seen {
    written_us: u64,
    seen_us: u64,
}

/// Measures every acknowledged write of a history.
pub(crate) fn measure(records: &[Record]) -> Results {
    let mut polls: BTreeMap<&str, BTreeMap<&str, Vec<&Record>>> = BTreeMap::new();
    for read in records.iter().filter(|one| one.op == Op::Read && one.outcome == Outcome::Ok) {
        let of_key = polls.entry(&read.key).or_default();
        of_key.entry(&read.endpoint).or_default().push(read);
    }
    let mut pauses = Vec::new();
    for reads in polls.values_mut().flat_map(BTreeMap::values_mut) {
        reads.sort_by_key(|read| read.end_us);
        pauses.extend(pauses_between(reads));
    }
    pauses.sort_unstable();
    let faults: Vec<&Record> = records.iter().filter(|one| one.op == Op::Fault).collect();
    let writes = records.iter().filter(|one| one.op == Op::Write && one.outcome == Outcome::Ok);
    let (mut spread, mut unseen) = (Vec::new(), 0);
    for write in writes {
        let Some(endpoints) = polls.get(write.key.as_str()) else { continue };
        let seen: Option<Vec<u64>> =
            endpoints.values().map(|reads| seen_at(write, reads)).collect();
        match seen.and_then(|seen| seen.into_iter().max()) {
            Some(seen_us) => spread.push(Seen { written_us: write.end_us, seen_us }),
            None => unseen += 1,
        }
    }
    let mut times: Vec<u64> = spread.iter().map(|seen| time_due(seen, &faults)).collect();
    times.sort_unstable();
    let recoveries = faults.iter().map(|fault| recovery(fault, records, &spread)).collect();
    let spread = Spread {
        writes: times.len() + unseen,
        unseen,
        p50_ms: at(&times, 50),
        p95_ms: at(&times, 95),
        p99_ms: at(&times, 99),
        max_ms: at(&times, 100),
        polling_ms: at(&pauses, 99),
    };
    Results { spread, recoveries }
}

/// The microseconds until a write was visible, counted from the end of any fault that delayed it.
fn time_due(seen: &Seen, faults: &[&Record]) -> u64 {
    let met = faults
        .iter()
        .filter(|fault| fault.start_us < seen.seen_us && fault.end_us > seen.written_us);
    let from = met.map(|fault| fault.end_us).fold(seen.written_us, u64::max);
    seen.seen_us.saturating_sub(from)
}

fn recovery(fault: &Record, records: &[Record], spread: &[Seen]) -> Recovery {
    let elsewhere = records.iter().filter(|one| {
        let overlaps = one.start_us < fault.end_us && one.end_us >= fault.start_us;
        one.op != Op::Fault && one.endpoint != fault.endpoint && overlaps
    });
    let refused = elsewhere.clone().filter(|one| one.outcome != Outcome::Ok);
    let slowest = elsewhere.map(|one| one.end_us.saturating_sub(one.start_us)).max();
    let held_up: Vec<u64> = spread
        .iter()
        .filter(|seen| seen.written_us < fault.end_us && seen.seen_us > fault.end_us)
        .map(|seen| seen.seen_us - fault.end_us)
        .collect();
    Recovery {
        fault: fault.key.clone(),
        endpoint: fault.endpoint.clone(),
        lasted_ms: millis(fault.end_us - fault.start_us),
        refused_elsewhere: refused.count(),
        slowest_elsewhere_ms: millis(slowest.unwrap_or_default()),
        held_up: held_up.len(),
        healed_ms: millis(held_up.into_iter().max().unwrap_or_default()),
    }
}

/// When a read at an endpoint first returned a write's value, or a newer one.
fn seen_at(write: &Record, reads: &[&Record]) -> Option<u64> {
    let first = reads.partition_point(|read| read.end_us < write.end_us);
    let seen = reads[first..].iter().find(|read| read.value >= write.value)?;
    Some(seen.end_us)
}

fn pauses_between(reads: &[&Record]) -> impl Iterator<Item = u64> {
    reads.windows(2).map(|pair| pair[1].end_us.saturating_sub(pair[0].end_us))
}

/// A percentile, in milliseconds.
fn at(sorted: &[u64], percent: usize) -> f64 {
    let rank = (sorted.len() * percent).div_ceil(100).max(1) - 1;
    sorted.get(rank).copied().map_or(0.0, millis)
}

#[expect(clippy::cast_precision_loss, reason = "spans of a check are short")]
fn millis(micros: u64) -> f64 {
    micros as f64 / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(op: Op, endpoint: &str, value: i64, end_us: u64) -> Record {
        Record {
            process: endpoint.into(),
            endpoint: endpoint.into(),
            op,
            key: "k".into(),
            value: Some(value),
            start_us: end_us.saturating_sub(10),
            end_us,
            outcome: Outcome::Ok,
        }
    }

    #[test]
    fn a_write_has_spread_when_the_slowest_endpoint_shows_it() {
        use Op::{Read, Write};
        let history = [
            record(Write, "a", 1, 1000),
            record(Read, "a", 1, 1500),
            record(Read, "b", 0, 2000),
            record(Read, "b", 2, 5000),
            record(Write, "a", 2, 3000),
            record(Read, "a", 2, 3100),
            record(Write, "a", 3, 9000),
            record(Read, "a", 3, 9100),
        ];
        let spread = measure(&history).spread;
        assert_eq!((spread.writes, spread.unseen), (3, 1));
        assert_eq!((spread.p50_ms, spread.max_ms), (2.0, 4.0));
        assert_eq!(spread.polling_ms, 6.0);
        assert_eq!(measure(&[]).spread.writes, 0);
    }

    #[test]
    fn delayed_writes_are_timed_from_the_end_of_the_fault() {
        use Op::{Fault, Read, Write};
        let mut cut = record(Fault, "b", 0, 8000);
        cut.start_us = 500;
        let mut refused = record(Read, "a", 0, 700);
        // It was in flight when the fault began.
        (refused.start_us, refused.outcome) = (400, Outcome::Unknown);
        let history = [
            record(Write, "a", 1, 1000),
            record(Read, "a", 1, 1500),
            refused,
            record(Read, "b", 0, 2000),
            cut,
            record(Read, "b", 1, 11_000),
            record(Write, "a", 2, 20_000),
            record(Read, "a", 2, 20_100),
            record(Read, "b", 2, 20_500),
        ];
        let Results { spread, recoveries } = measure(&history);
        assert_eq!((spread.max_ms, spread.p50_ms), (3.0, 0.5));
        let recovery = &recoveries[0];
        assert_eq!((recovery.held_up, recovery.healed_ms), (1, 3.0));
        assert_eq!((recovery.refused_elsewhere, recovery.lasted_ms), (1, 7.5));
        assert_eq!(recovery.slowest_elsewhere_ms, 0.3);
    }
}
