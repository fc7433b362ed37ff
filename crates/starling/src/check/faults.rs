//! Injects faults into a cluster of `starling up`, one at a time, each followed by time to recover.

use std::time::{Duration, Instant};

use super::history::{Op, Outcome, Record};
use super::workload::micros_since;
use crate::address::Endpoint;
use crate::clock::{now, sleep};
use crate::up::LocalCluster;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Cut,
    Pause,
    Kill,
}

/// The faults in order of injection; each hits the next node.
const FAULTS: [Fault; FAULTS_COUNT as usize] = [Fault::Cut, Fault::Pause, Fault::Kill];
const FAULTS_COUNT: u32 = 3;

/// The shortest check in which each fault outlasts a failover, which takes more than a second.
pub(super) const DURATION_MIN: Duration = Duration::from_secs(10);

impl Fault {
    const fn name(self) -> &'static str {
        match self {
            Self::Cut => "cut off",
            Self::Pause => "paused",
            Self::Kill => "killed",
        }
    }

    fn begin(self, cluster: &LocalCluster, node: u16) -> anyhow::Result<()> {
        match self {
            Self::Cut => cluster.cut_off(node),
            Self::Pause => cluster.request(&format!("pause {node}")).map(drop),
            Self::Kill => cluster.request(&format!("kill {node}")).map(drop),
        }
    }

    fn end(self, cluster: &LocalCluster, node: u16) -> anyhow::Result<()> {
        match self {
            Self::Cut => cluster.request("heal").map(drop),
            Self::Pause => cluster.request(&format!("resume {node}")).map(drop),
            Self::Kill => cluster.start(&node.to_string()).map(drop),
        }
    }
}

/// Injects every fault once within `duration`, with pauses half as long before, between and after.
pub(super) fn run(
    cluster: &LocalCluster,
    endpoints: &[Endpoint],
    begun: Instant,
    duration: Duration,
) -> anyhow::Result<Vec<Record>> {
    let span = duration / (3 * FAULTS_COUNT + 1);
    let until = |turn: u32| sleep((begun + span * turn).saturating_duration_since(now()));
    let nodes = (1..).zip(endpoints).cycle();
    let mut records = Vec::new();
    for (turn, (fault, (node, endpoint))) in (1..).step_by(3).zip(FAULTS.into_iter().zip(nodes)) {
        until(turn);
        let start_us = micros_since(begun);
        fault.begin(cluster, node)?;
        until(turn + 2);
        fault.end(cluster, node)?;
        records.push(Record {
            process: "faults".into(),
            endpoint: endpoint.to_string(),
            op: Op::Fault,
            key: fault.name().into(),
            value: None,
            start_us,
            end_us: micros_since(begun),
            outcome: Outcome::Ok,
        });
    }
    until(3 * FAULTS_COUNT + 1);
    Ok(records)
}
