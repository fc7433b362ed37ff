//! Predicts the latency and staleness of each consistency level from the cluster's measurements.

use http::documents::node::{Measured, PredictedLevels, Prediction};
use node::pbs::{Datacenter, Peer, Quorum, Scenario, predict};
use node::{Histogram, MemberStatus};
use serde::{Deserialize, Serialize};
use sorted::{CompactSort as _, VecMap};

use super::peer_queries::REPORT_TIMEOUT;
use super::query::PeerQuery;
use crate::shared::Shared;

/// Monte Carlo samples per row: about a millisecond of work.
const DRAWS: usize = 2_000;

/// A datacenter, and how many copies of a key are in it.
struct Site<'a> {
    name: &'a str,
    copies: usize,
    /// Round trips to its nodes.
    trips: Histogram,
}

/// The buckets of a histogram, each with its count.
type Buckets = Vec<(u64, u64)>;

/// What one node has measured. Only primaries make writes, so any node must ask the others.
#[derive(Deserialize, Serialize)]
pub(crate) struct Measurements {
    datacenter: String,
    answered: Buckets,
    everywhere: Buckets,
    /// Round trips, by the datacenter of the other end.
    trips: VecMap<String, Buckets>,
    reads_compared: u64,
    reads_stale: u64,
    reads_unknown: u64,
}

impl Shared {
    pub(crate) fn measurements(&self) -> Measurements {
        let seen = self.introspect();
        let (ledger, buckets) = (&seen.ledger, |times: &Histogram| times.buckets().collect());
        let trips = ledger.arrivals.iter().map(|(name, it)| (name.clone(), buckets(&it.heard)));
        Measurements {
            datacenter: seen.status.datacenter.clone(),
            answered: buckets(&ledger.answered),
            everywhere: buckets(&ledger.everywhere),
            trips: trips.collect(),
            reads_compared: ledger.reads.compared,
            reads_stale: ledger.reads.stale,
            reads_unknown: ledger.reads.unknown,
        }
    }

    /// Predicts each useful pair of read and write levels, for readers in each datacenter.
    pub(crate) async fn predict(&self) -> Prediction {
        let answers = self.ask_peers(&PeerQuery::Measurements, REPORT_TIMEOUT).await;
        let others = answers.into_values().filter_map(|one| serde_json::from_value(one).ok());
        let all: Vec<Measurements> = [self.measurements()].into_iter().chain(others).collect();
        let has_written = |name: &&str| {
            all.iter().any(|one| one.datacenter == *name && !one.everywhere.is_empty())
        };
        let mut names = all.iter().map(|one| one.datacenter.as_str());
        let writer = names.find(has_written).unwrap_or(&all[0].datacenter);
        let (members, copies) = (self.active_members(), self.node.borrow().settings().now.copies());
        let answered = merged(all.iter().map(|one| &one.answered));
        let everywhere = merged(all.iter().map(|one| &one.everywhere));
        Prediction {
            node: self.config.node.me.0,
            writer: writer.to_owned(),
            rows: rows(&sites(writer, &members, &all, copies)),
            measured: Measured {
                writes: everywhere.count(),
                answered_p50_ms: millis(answered.quantile(0.5)),
                answered_p99_ms: millis(answered.quantile(0.99)),
                everywhere_p50_ms: millis(everywhere.quantile(0.5)),
                everywhere_p99_ms: millis(everywhere.quantile(0.99)),
                reads_compared: all.iter().map(|one| one.reads_compared).sum(),
                reads_stale: all.iter().map(|one| one.reads_stale).sum(),
                reads_unknown: all.iter().map(|one| one.reads_unknown).sum(),
            },
        }
    }
}

fn merged<'a>(all: impl Iterator<Item = &'a Buckets>) -> Histogram {
    let mut histogram = Histogram::new();
    all.flatten().for_each(|(end, count)| histogram.record_many(*end, *count));
    histogram
}

/// All datacenters with copies, the writer's first.
fn sites<'a>(
    writer: &str,
    members: &'a [MemberStatus],
    all: &[Measurements],
    copies: u8,
) -> Vec<Site<'a>> {
    let mut names: Vec<&str> = members.iter().map(|member| member.datacenter.as_str()).collect();
    names.compact_sort();
    names.dedup();
    names.compact_sort_by_key(|name| *name != writer);
    let site = |name: &'a str| {
        let members = members.iter().filter(|member| member.datacenter == name);
        let writers = all.iter().filter(|one| one.datacenter == writer);
        Site {
            name,
            copies: members.count().min(usize::from(copies)),
            trips: merged(writers.filter_map(|one| one.trips.get(name))),
        }
    };
    names.into_iter().map(site).collect()
}

/// For each reader datacenter the defaults, and then one row per pair of levels at any owner; no
/// rows until there are measurements.
fn rows(sites: &[Site<'_>]) -> Vec<PredictedLevels> {
    let owners: usize = sites.iter().map(|site| site.copies).sum();
    let one = |at| ("local_one", Quorum { within: Some(at), answers: 1 });
    let local = |at: Datacenter| {
        ("local_quorum", Quorum { within: Some(at), answers: sites[at.0].copies / 2 + 1 })
    };
    let quorum = ("quorum", Quorum { within: None, answers: owners / 2 + 1 });
    let all = ("all", Quorum { within: None, answers: owners });
    let readers = (0..sites.len()).map(Datacenter);
    let pairs = readers.flat_map(|reader| {
        let own = Datacenter(0);
        [
            ((reader, true), one(reader), local(own)),
            ((reader, false), one(reader), one(own)),
            ((reader, false), one(reader), local(own)),
            ((reader, false), local(reader), local(own)),
            ((reader, false), one(reader), quorum),
            ((reader, false), quorum, quorum),
            ((reader, false), one(reader), all),
        ]
    });
    // With one datacenter, `quorum` equals `local_quorum`.
    let is_distinct =
        |read: &str, write: &str| sites.len() > 1 || read != "quorum" && write != "quorum";
    let pairs = pairs.filter(|(_, read, write)| is_distinct(read.0, write.0));
    pairs.filter_map(|(reader, read, write)| row(sites, reader, read, write)).collect()
}

fn row(
    sites: &[Site<'_>],
    (reader, is_at_primary): (Datacenter, bool),
    (read_level, read): (&'static str, Quorum),
    (write_level, write): (&'static str, Quorum),
) -> Option<PredictedLevels> {
    let peers: Vec<Peer<'_>> = (0..)
        .zip(sites)
        .flat_map(|(at, site)| {
            // This node is one of the owners.
            let others = site.copies - usize::from(at == 0);
            std::iter::repeat_n(Peer { datacenter: Datacenter(at), trips: &site.trips }, others)
        })
        .collect();
    let scenario = Scenario { peers: &peers, write, reader, read, is_at_primary };
    // The same measurements give the same prediction.
    let prediction = predict(scenario, DRAWS, &mut fastrand::Rng::with_seed(1))?;
    Some(PredictedLevels {
        reader: sites[reader.0].name.to_owned(),
        read: read_level.into(),
        write: write_level.into(),
        order: if is_at_primary { "primary" } else { "near" }.into(),
        owners: peers.len() + 1,
        fresh_at_once: prediction.seen_after(0),
        fresh_after_10_ms: prediction.seen_after(10_000),
        fresh_after_100_ms: prediction.seen_after(100_000),
        wait_ms_for_99_9_percent: millis(prediction.wait_for(0.999)),
        write_p50_ms: millis(prediction.write_latency.quantile(0.5)),
        write_p99_ms: millis(prediction.write_latency.quantile(0.99)),
        read_p50_ms: millis(prediction.read_latency.quantile(0.5)),
        read_p99_ms: millis(prediction.read_latency.quantile(0.99)),
    })
}

fn millis(micros: u64) -> f64 {
    micros as f64 / 1000.0
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn rows(sites: &[Site<'_>]) -> Vec<Value> {
        super::rows(sites).iter().map(|row| json!(row)).collect()
    }

    fn site(name: &str, copies: usize, trips: impl IntoIterator<Item = u64>) -> Site<'_> {
        let mut measured = Histogram::new();
        trips.into_iter().for_each(|micros| measured.record(micros));
        Site { name, copies, trips: measured }
    }

    fn column(rows: &[Value], name: &str) -> Vec<f64> {
        rows.iter().map(|row| row[name].as_f64().unwrap()).collect()
    }

    #[test]
    fn higher_levels_wait_longer_and_see_more() {
        let mut rows = rows(&[site("here", 3, (1..100).map(|step| step * 1000))]);
        let usual = rows.remove(0);
        assert_eq!((&usual["order"], &usual["fresh_at_once"]), (&json!("primary"), &json!(1.0)));
        let levels: Vec<_> = rows.iter().map(|row| (&row["read"], &row["write"])).collect();
        assert_eq!(levels[1], (&json!("local_one"), &json!("local_quorum")));
        let (fresh, waits) = (column(&rows, "fresh_at_once"), column(&rows, "write_p50_ms"));
        assert_eq!(rows.len(), 4);
        assert!(fresh[0] < fresh[1] && fresh[1] < fresh[2], "{fresh:?}");
        assert_eq!((fresh[2], fresh[3]), (1.0, 1.0), "overlapping levels are fresh");
        assert!(waits[0] < waits[1] && waits[2] < waits[3], "{waits:?}");
    }

    #[test]
    fn each_datacenter_has_its_readers() {
        let rows = rows(&[site("a", 2, [1_000]), site("b", 2, [160_000])]);
        assert_eq!(rows.len(), 14);
        let remote: Vec<Value> = rows.into_iter().filter(|row| row["reader"] == "b").collect();
        assert!(column(&remote, "fresh_at_once")[1] < 0.01, "{remote:?}");
        assert!(column(&remote, "fresh_after_100_ms")[1] > 0.99);
        assert!(column(&remote, "write_p99_ms")[1] < 2.0, "the write is acknowledged locally");
    }

    #[test]
    fn nothing_is_predicted_before_anything_was_measured() {
        assert!(rows(&[site("here", 3, [])]).is_empty());
    }
}
