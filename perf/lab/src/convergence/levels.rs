//! Availability, latency and read staleness of each consistency level during an outage, with strict
//! and sloppy quorums.

use api::Level;
use node::QuorumMode;
use sim::{Measures, Outage, Plan, Setup, percentile};

use super::baseline;
use crate::Size;
use crate::section::{Row, Section, number, percent, whole};

const SEED: u64 = 67;
const LEVELS: [Level; 6] =
    [Level::Any, Level::One, Level::LocalQuorum, Level::Quorum, Level::EachQuorum, Level::All];
/// How many nodes each of the two datacenters has.
const NODES: u32 = 5;

/// A failure that lasts from the first command to the end of the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Failure {
    OneDown,
    TwoDown,
    CutApart,
}

pub(crate) fn run(size: Size, section: &mut Section) {
    let mut rows = Vec::new();
    let mut kept = 1.0_f64;
    for failure in [Failure::OneDown, Failure::TwoDown, Failure::CutApart] {
        for level in LEVELS {
            for quorum in [QuorumMode::Strict, QuorumMode::Sloppy] {
                let measures = failure.measure(setup(size, level, quorum));
                if failure == Failure::OneDown && level == Level::LocalQuorum {
                    kept = kept.min(writes_answered(&measures));
                }
                rows.push(row(failure, level, quorum, &measures));
            }
        }
    }
    section.paragraph(&format!(
        "Two datacenters of {NODES} nodes, three copies in each, 30 to 40 ms apart. The outage \
         lasts for all of {} s but the first. Clients send 100 commands a second to live nodes, \
         reading and writing at one level. Times in milliseconds. A read is stale if it misses a \
         write acknowledged before it began; the last column is the maximum staleness. Seed \
         {SEED}.",
        baseline(size).duration_ms / 1_000
    ));
    section.table(&rows);
    section.target(
        kept > 0.99,
        "LOCAL_QUORUM stays available with one node down",
        format!("{} % of writes at least", number(kept * 100.0)),
    );
}

fn setup(size: Size, level: Level, quorum: QuorumMode) -> Setup {
    let mut setup = Setup {
        datacenters: vec![NODES; 2],
        sessions: 0,
        levels: vec![(level, level)],
        ..baseline(size)
    };
    setup.coordination.quorum = quorum;
    setup
}

impl Failure {
    const fn name(self) -> &'static str {
        match self {
            Self::OneDown => "one node",
            Self::TwoDown => "two nodes of one datacenter",
            Self::CutApart => "all links between the datacenters",
        }
    }

    fn measure(self, setup: Setup) -> Measures {
        let (from_ms, to_ms) = (Plan::READY_MS, setup.duration_ms);
        let outage = |nodes| Outage { from_ms, to_ms, nodes };
        let mut plan = Plan::draw(SEED, setup);
        plan.ask_when_ready();
        match self {
            Self::OneDown => plan.crash(&outage(vec![1])),
            Self::TwoDown => plan.crash(&outage(vec![1, 2])),
            Self::CutApart => plan.cut(&outage((1..=NODES).collect())),
        }
        let (outcome, measures) = sim::measure(&plan);
        outcome.unwrap_or_else(|broken| panic!("{self:?}, {:?}: {broken}", plan.setup.levels));
        measures
    }
}

fn writes_answered(measures: &Measures) -> f64 {
    let failed = measures.failures.values().sum::<u64>() - measures.failed_reads;
    share(measures.write_ms.len(), failed)
}

/// The fraction of commands that succeeded.
fn share(answered: usize, failed: u64) -> f64 {
    answered as f64 / (answered as f64 + failed as f64).max(1.0)
}

fn row(failure: Failure, level: Level, quorum: QuorumMode, measures: &Measures) -> Row {
    let Measures { write_ms, read_ms, behind_ms, failed_reads, .. } = measures;
    let at = |sorted: &[u64], permille| {
        percentile(sorted, permille).map_or_else(|| "-".to_owned(), whole)
    };
    let behind = behind_ms.iter().filter(|behind| **behind > 0).count();
    let stale = percent(behind as f64, behind_ms.len() as f64);
    vec![
        ("down", failure.name().to_owned()),
        ("level", level.to_string()),
        ("quorums", format!("{quorum:?}").to_lowercase()),
        ("writes ok", percent(writes_answered(measures), 1.0)),
        ("p50", at(write_ms, 500)),
        ("p99", at(write_ms, 990)),
        ("reads ok", percent(share(read_ms.len(), *failed_reads), 1.0)),
        ("p50", at(read_ms, 500)),
        ("p99", at(read_ms, 990)),
        ("stale reads", if behind_ms.is_empty() { "-".to_owned() } else { stale }),
        ("staleness", at(behind_ms, 1_000)),
    ]
}
