//! Predicts the latency and staleness of each consistency level from this node's measurements.

use http::documents::node::{Measured, PredictedLevels, Prediction};
use node::pbs::{Datacenter, Peer, Quorum, Scenario, predict};
use node::{Histogram, Introspection, MemberStatus};

use crate::config::Config;

/// Monte Carlo samples per row: about a millisecond of work.
const DRAWS: usize = 2_000;

/// A datacenter, and how many copies of a key are in it.
struct Site<'a> {
    name: &'a str,
    copies: usize,
    /// Round trips to its nodes.
    trips: Histogram,
}

/// Predicts each useful pair of read and write levels, for readers in each datacenter. The write
/// goes to a key that this node owns.
pub(crate) fn describe(
    config: &Config,
    members: &[MemberStatus],
    seen: &Introspection,
    copies: u8,
) -> Prediction {
    let sites = sites(config, members, seen, copies);
    let reads = &seen.ledger.reads;
    Prediction {
        node: config.node.me.0,
        rows: rows(&sites),
        measured: Measured {
            writes: seen.ledger.everywhere.count(),
            answered_p50_ms: millis(seen.ledger.answered.quantile(0.5)),
            answered_p99_ms: millis(seen.ledger.answered.quantile(0.99)),
            everywhere_p50_ms: millis(seen.ledger.everywhere.quantile(0.5)),
            everywhere_p99_ms: millis(seen.ledger.everywhere.quantile(0.99)),
            reads_compared: reads.compared,
            reads_stale: reads.stale,
        },
    }
}

/// All datacenters with copies, this node's first.
fn sites<'a>(
    config: &'a Config,
    members: &'a [MemberStatus],
    seen: &Introspection,
    copies: u8,
) -> Vec<Site<'a>> {
    let own = config.own().datacenter.as_str();
    let mut names: Vec<&str> = members.iter().map(|member| member.datacenter.as_str()).collect();
    names.sort_unstable();
    names.dedup();
    names.sort_by_key(|name| *name != own);
    let site = |name: &'a str| {
        let members = members.iter().filter(|member| member.datacenter == name);
        let arrivals = seen.ledger.arrivals.get(name);
        Site {
            name,
            copies: members.count().min(usize::from(copies)),
            trips: arrivals.map(|arrivals| arrivals.heard.clone()).unwrap_or_default(),
        }
    };
    names.into_iter().map(site).collect()
}

/// One row per pair of levels and reader datacenter; no rows until there are measurements.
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
            (reader, one(reader), one(own)),
            (reader, one(reader), local(own)),
            (reader, local(reader), local(own)),
            (reader, one(reader), quorum),
            (reader, quorum, quorum),
            (reader, one(reader), all),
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
    reader: Datacenter,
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
    let scenario = Scenario { peers: &peers, write, reader, read };
    // The same measurements give the same prediction.
    let prediction = predict(scenario, DRAWS, &mut fastrand::Rng::with_seed(1))?;
    Some(PredictedLevels {
        reader: sites[reader.0].name.to_owned(),
        read: read_level,
        write: write_level,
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
        let rows = rows(&[site("here", 3, (1..100).map(|step| step * 1000))]);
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
        assert_eq!(rows.len(), 12);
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
