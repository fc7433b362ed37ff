//! Defines and runs a scenario: starts a cluster, injects faults under load, verifies the data.

use std::path::PathBuf;
use std::time::Duration;

use crate::cluster::{Cluster, Shape};
use crate::{clock, load, verify};

// The command-line options shared by all scenarios.
#[derive(Debug, clap::Args)]
pub(crate) struct Settings {
    /// Duration of the write load, in seconds
    #[arg(long, default_value_t = 8)]
    seconds: u64,
    /// Writes a second, all writers together
    #[arg(long, default_value_t = 1000)]
    rate: u64,
    /// The random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Keep the clusters' directories, with the nodes' logs
    #[arg(long)]
    keep: bool,
    /// The program under test
    #[arg(long, value_name = "FILE", default_value = "target/release/starling")]
    pub(crate) binary: PathBuf,
}

/// A cluster topology and the faults to inject.
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    /// A short description for reports.
    pub(crate) what: &'static str,
    pub(crate) shape: Shape,
    /// Injects the faults while the writers run. It must leave all members up and connected.
    pub(crate) during: fn(&mut Stage<'_>) -> anyhow::Result<()>,
}

/// The context passed to a running scenario.
pub(crate) struct Stage<'a> {
    pub(crate) cluster: &'a mut Cluster,
    pub(crate) rng: fastrand::Rng,
    /// The scenario's duration, excluding waits for nodes.
    pub(crate) span: Duration,
}

impl Stage<'_> {
    /// Sleeps for the fraction `part` of the scenario's duration.
    pub(crate) fn wait(&self, part: f64) {
        clock::sleep(self.span.mul_f64(part));
    }

    /// Returns a stage on the same cluster for a nested scenario.
    pub(crate) fn part(&mut self, span: Duration) -> Stage<'_> {
        Stage { cluster: self.cluster, rng: self.rng.fork(), span }
    }

    /// Picks a random node.
    pub(crate) fn any_node(&mut self) -> usize {
        self.rng.usize(..self.cluster.len())
    }

    /// Chooses one of three nodes; returns it and the two others.
    pub(crate) fn one_and_others(&mut self) -> (usize, [usize; 2]) {
        let one = self.any_node();
        (one, [(one + 1) % 3, (one + 2) % 3])
    }
}

/// The result of a scenario.
pub(crate) struct Outcome {
    pub(crate) acknowledged: u64,
    pub(crate) in_doubt: u64,
    pub(crate) unavailable: Duration,
    pub(crate) findings: verify::Findings,
    /// Operations delivered by anti-entropy.
    pub(crate) by_exchange: u64,
    pub(crate) snapshot_syncs: u64,
}

pub(crate) fn play(scenario: &Scenario, settings: &Settings) -> anyhow::Result<Outcome> {
    let mut cluster = Cluster::start(&settings.binary, scenario.shape)?;
    let addresses = cluster.addresses();
    let (load, played) = load::run(&addresses, settings.rate, settings.seed, || {
        let rng = fastrand::Rng::with_seed(settings.seed);
        let span = Duration::from_secs(settings.seconds);
        (scenario.during)(&mut Stage { cluster: &mut cluster, rng, span })
    });
    if settings.keep {
        cluster.keep();
    }
    played?;
    let findings = verify::check(&cluster.addresses(), &load.promises)?;
    let sum = |path: &str| {
        let statuses = (0..cluster.len()).filter_map(|node| cluster.status(node).ok());
        statuses.filter_map(|status| status["delivered"][path].as_u64()).sum()
    };
    Ok(Outcome {
        acknowledged: load.promises.iter().map(|one| one.acknowledged_count).sum(),
        in_doubt: load.promises.iter().map(|one| one.in_doubt_count).sum(),
        unavailable: load.unavailable,
        findings,
        by_exchange: sum("exchange"),
        snapshot_syncs: sum("snapshot_sync"),
    })
}
