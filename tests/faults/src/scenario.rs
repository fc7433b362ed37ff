//! Defines and runs a scenario: starts a cluster, injects faults under load, verifies the data.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kit::{Cluster, sleep};

use crate::shape::Shape;
use crate::world::{Surroundings, World};
use crate::{load, verify};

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
    /// The release that is upgraded from; without it, the program under test
    #[arg(long, value_name = "FILE")]
    old_binary: Option<PathBuf>,
}

impl Settings {
    pub(crate) fn old_binary(&self) -> &Path {
        self.old_binary.as_ref().unwrap_or(&self.binary)
    }
}

/// A cluster topology and the faults to inject.
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    /// A short description for reports.
    pub(crate) what: &'static str,
    pub(crate) shape: Shape,
    /// Injects the faults while the writers run. It must leave all members up and no link cut.
    pub(crate) during: fn(&mut Stage<'_>) -> anyhow::Result<()>,
}

/// The context passed to a running scenario.
pub(crate) struct Stage<'a> {
    pub(crate) cluster: &'a mut Cluster,
    pub(crate) surroundings: &'a Surroundings,
    pub(crate) settings: &'a Settings,
    pub(crate) rng: fastrand::Rng,
    /// The scenario's duration, excluding waits for nodes.
    pub(crate) span: Duration,
}

impl Stage<'_> {
    /// Injects a scenario's faults, and waits until all members are linked again.
    pub(crate) fn play(&mut self, scenario: &Scenario) -> anyhow::Result<()> {
        caught(|| (scenario.during)(self).map(|()| self.cluster.wait_for_links()))
    }

    /// Sleeps for the fraction `part` of the scenario's duration.
    pub(crate) fn wait(&self, part: f64) {
        sleep(self.span.mul_f64(part));
    }

    /// Returns a stage on the same cluster for a nested scenario.
    pub(crate) fn part(&mut self, span: Duration) -> Stage<'_> {
        let Self { surroundings, settings, .. } = *self;
        Stage { cluster: self.cluster, surroundings, settings, rng: self.rng.fork(), span }
    }

    /// Picks a random node.
    pub(crate) fn any_node(&mut self) -> usize {
        self.rng.usize(..self.cluster.nodes_count()) + 1
    }

    /// Chooses one of three nodes; returns it and the two others.
    pub(crate) fn one_and_others(&mut self) -> (usize, [usize; 2]) {
        let one = self.any_node();
        (one, others(one))
    }
}

/// The two other nodes of three, the next one first.
pub(crate) fn others(node: usize) -> [usize; 2] {
    [node % 3 + 1, (node + 1) % 3 + 1]
}

/// Turns a panic, which is how the kit fails, into an error.
pub(crate) fn caught<T>(work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        anyhow::bail!("{}", text.or(panic.downcast_ref().copied()).unwrap_or("a panic"))
    })
}

/// The result of a scenario.
pub(crate) struct Outcome {
    pub(crate) acknowledged: u64,
    pub(crate) in_doubt: u64,
    pub(crate) unavailable: Duration,
    pub(crate) findings: verify::Findings,
    /// Operations that were replayed from a log.
    pub(crate) from_logs: u64,
    pub(crate) snapshot_syncs: u64,
}

pub(crate) fn play(scenario: &Scenario, settings: &Settings) -> anyhow::Result<Outcome> {
    let (mut cluster, surroundings) = scenario.shape.prepare(&settings.binary)?;
    if settings.keep {
        cluster.keep();
    }
    if scenario.shape.world == World::OldRelease {
        (1..=scenario.shape.nodes).for_each(|node| cluster.install(node, settings.old_binary()));
    }
    cluster.start_all();
    let addresses = cluster.addresses();
    let has_lossy_links = scenario.shape.world == World::Hosts;
    let (load, played) =
        load::run(&addresses, has_lossy_links, settings.rate, settings.seed, || {
            let rng = fastrand::Rng::with_seed(settings.seed);
            let span = Duration::from_secs(settings.seconds);
            Stage { cluster: &mut cluster, surroundings: &surroundings, settings, rng, span }
                .play(scenario)
        });
    played?;
    let findings = verify::check(&cluster.addresses(), &load.promises)?;
    let sum = |path: &str| -> u64 {
        let statuses = (1..=cluster.nodes_count()).filter_map(|node| cluster.status(node));
        statuses.filter_map(|status| status["delivered"][path].as_u64()).sum()
    };
    Ok(Outcome {
        acknowledged: load.promises.iter().map(|one| one.acknowledged_count).sum(),
        in_doubt: load.promises.iter().map(|one| one.in_doubt_count).sum(),
        unavailable: load.unavailable,
        findings,
        from_logs: ["backlog", "exchange", "read_repair"].map(sum).iter().sum(),
        snapshot_syncs: sum("snapshot_sync"),
    })
}
