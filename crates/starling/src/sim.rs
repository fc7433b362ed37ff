//! `starling sim`: runs the simulator from the command line.

mod summary;

use std::fs;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use anyhow::{Context as _, bail, ensure};
use api::{CallOrder, Level};
use causality::NodeId;
use clap::{Args, value_parser};
use sim::{
    Delay, Measures, Noise, Outage, Plan, Profile, Progress, Report, Setup, Stage, Violation,
};

use crate::clock::now;
use crate::meter::Meter;
use crate::{Exit, output};
use summary::Summary;

/// Simulate a cluster: production nodes in virtual time, with correctness checks
///
/// Starts no processes, and writes no files except the `--html` report. The same flags and the same
/// seed give the same run. `--cut` and `--crash` take `FROM-TO`, in seconds, and the nodes: `--cut
/// 10-20:1,2` cuts nodes 1 and 2 off from the others. `dc2` stands for the nodes of a datacenter,
/// and `dc1/rack3` for those of a rack.
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  starling sim --nodes 6 --dcs 2 --cut 10-20:1,2,3\n  \
                        starling sim --loss 5 --runs 10 --html report.html\n  \
                        starling sim --profile mixed --runs 300\n  \
                        starling sim --profile mixed --replay 17 --trace")]
pub(crate) struct Sim {
    /// Total number of nodes
    #[arg(long, default_value_t = 3)]
    nodes: u32,
    /// Number of datacenters
    #[arg(long, default_value_t = 1)]
    dcs: u32,
    /// Replication factor per datacenter
    #[arg(long, default_value_t = 3)]
    rf: u8,
    /// Racks in each datacenter [default: one for each node]
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    racks: Option<u32>,
    /// Number of shards, a power of two
    #[arg(long, default_value_t = Setup::default().shards)]
    shards: u16,
    /// Message loss, in percent
    #[arg(long, value_name = "PERCENT", default_value_t = 0.0)]
    loss: f64,
    /// The longest message delay within a datacenter
    #[arg(long, value_name = "MS", default_value_t = 2)]
    latency: u64,
    /// The longest message delay between datacenters
    #[arg(long, value_name = "MS", default_value_t = 80)]
    dc_latency: u64,
    /// Cut nodes off from the others for a while
    #[arg(long, value_name = "FROM-TO[:NODES]", value_parser = parse_outage)]
    cut: Vec<NamedOutage>,
    /// Crash nodes for a while
    #[arg(long, value_name = "FROM-TO[:NODES]", value_parser = parse_outage)]
    crash: Vec<NamedOutage>,
    /// Number of clients; each sends one command at a time
    #[arg(long, default_value_t = 10)]
    clients: u32,
    /// Total commands per second
    #[arg(long, default_value_t = 100)]
    rate: u64,
    /// Consistency level of reads
    #[arg(long, default_value = "local_one")]
    read: Level,
    /// Consistency level of writes
    #[arg(long, default_value = "local_quorum")]
    write: Level,
    /// Where commands run: primary, near
    #[arg(long, default_value = "primary", value_parser = parse_order)]
    order: CallOrder,
    /// Seconds during which clients send commands
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    duration: u64,
    /// Generate random setups from a profile (mixed, members, eviction, ...) instead of these flags
    #[arg(long, value_parser = parse_profile)]
    profile: Option<Profile>,
    /// List the profiles
    #[arg(long, exclusive = true)]
    list_profiles: bool,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of seeds to run
    #[arg(long, default_value_t = 1)]
    runs: u64,
    /// Run one seed, and shrink it if it fails
    #[arg(long, value_name = "SEED", conflicts_with_all = ["seed", "runs"])]
    replay: Option<u64>,
    /// Print every event of the replayed seed, one line each
    #[arg(long, requires = "replay")]
    trace: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Write the report as an HTML page
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

/// An outage as it is written on the command line.
#[derive(Clone, Debug, PartialEq, Eq)]
struct NamedOutage {
    from_ms: u64,
    to_ms: u64,
    nodes: Vec<Nodes>,
}

/// Some nodes; everything is numbered from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Nodes {
    One(u32),
    In { datacenter: usize, rack: Option<u32> },
}

impl NamedOutage {
    fn within(&self, setup: &Setup) -> anyhow::Result<Outage> {
        let mut nodes = Vec::new();
        for named in &self.nodes {
            match *named {
                Nodes::One(number) if (1..=setup.node_count()).contains(&(number as usize)) => {
                    nodes.push(number);
                }
                Nodes::One(number) => {
                    bail!("nodes are numbered from 1 to {}, not {number}", setup.node_count())
                }
                Nodes::In { datacenter, rack } => {
                    let count = setup.datacenters.len();
                    ensure!((1..=count).contains(&datacenter), "there is no dc{datacenter}");
                    let ids =
                        setup.nodes_of(datacenter - 1).filter_map(|at| (at + 1).try_into().ok());
                    let is_named =
                        |id: &u32| rack.is_none_or(|it| setup.rack_of(NodeId(*id)) == it);
                    let ids = Vec::from_iter(ids.filter(is_named));
                    ensure!(!ids.is_empty(), "dc{datacenter} has no such rack");
                    nodes.extend(ids);
                }
            }
        }
        nodes.sort_unstable();
        nodes.dedup();
        Ok(Outage { from_ms: self.from_ms, to_ms: self.to_ms, nodes })
    }
}

impl Sim {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        if self.list_profiles {
            return output::line(Vec::from_iter(Profile::all().map(|it| it.name)).join("\n"));
        }
        self.check()?;
        if let Some(seed) = self.replay {
            return self.replay(seed);
        }
        let (mut summary, started) = (Summary::new(self.describe()), now());
        let mut meter = Meter::of_items("simulating", Some(self.runs));
        for (done_count, seed) in (0..).zip(self.seeds()) {
            meter.show(done_count, || "seeds".into());
            let plan = self.plan(seed)?;
            let (outcome, measures) = measure(seed, &plan);
            if let (Err(violation), true) = (&outcome, self.runs > 1) {
                output::note(&format!("seed {seed}: {violation}"));
            }
            summary.add(seed, &plan, outcome, measures);
        }
        drop(meter);
        summary.finish(started.elapsed());
        if let Some(path) = &self.html {
            let page = summary.page(&self.command_line());
            fs::write(path, page).with_context(|| format!("cannot write {}", path.display()))?;
        }
        output::line(if self.json { summary.json().to_string() } else { summary.text() })?;
        match summary.violations() {
            [] => Ok(Exit::Done),
            [(seed, violation)] => bail!("seed {seed} failed: {violation}"),
            many => bail!("{} of {} seeds failed", many.len(), self.runs),
        }
    }

    fn seeds(&self) -> RangeInclusive<u64> {
        self.seed..=self.seed.saturating_add(self.runs.max(1) - 1)
    }

    /// Runs one seed. If it fails, shrinks it and runs the result.
    fn replay(&self, seed: u64) -> anyhow::Result<Exit> {
        let plan = self.plan(seed)?;
        let violation = match self.follow(&plan) {
            Ok(_) => return output::line(format!("seed {seed}: all checks passed")),
            Err(violation) => violation,
        };
        output::note(&format!("seed {seed}: {violation}"));
        let (small, _) = sim::shrink(&plan, &violation, 300);
        let (asks, faults) = (small.ask_count(), small.fault_count());
        output::note(&format!("shrunk to {asks} commands and {faults} faults:"));
        match self.follow(&small) {
            Err(violation) => bail!("{violation}"),
            Ok(_) => bail!("{violation}"),
        }
    }

    fn follow(&self, plan: &Plan) -> Result<Report, Violation> {
        if !self.trace {
            return sim::run_plan(plan);
        }
        sim::replay(plan, |line| {
            // The reader may have closed the pipe.
            let _ = output::line(line);
        })
    }

    fn check(&self) -> anyhow::Result<()> {
        if self.nodes == 0 || self.dcs == 0 || self.rf == 0 {
            bail!("--nodes, --dcs and --rf must be at least 1");
        }
        if self.dcs > self.nodes {
            bail!("{} datacenters need at least as many nodes, not {}", self.dcs, self.nodes);
        }
        placement::ShardCount::new(self.shards.into())?;
        if self.rate == 0 || self.rate > 1_000 || self.duration == 0 || self.clients == 0 {
            bail!("--clients and --duration must be at least 1, and --rate from 1 to 1000");
        }
        if !(0.0..=100.0).contains(&self.loss) {
            bail!("--loss must be a percentage, not {}", self.loss);
        }
        Ok(())
    }

    fn plan(&self, seed: u64) -> anyhow::Result<Plan> {
        if let Some(profile) = &self.profile {
            return Ok(Plan::draw(seed, profile.setup(seed)));
        }
        let mut plan = Plan::draw(seed, self.setup());
        plan.ask_when_ready();
        for outage in &self.cut {
            plan.cut(&outage.within(&plan.setup)?);
        }
        for outage in &self.crash {
            plan.crash(&outage.within(&plan.setup)?);
        }
        Ok(plan)
    }

    fn setup(&self) -> Setup {
        let in_datacenter =
            |index: u32| self.nodes / self.dcs + u32::from(index < self.nodes % self.dcs);
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "0 to 1000")]
        let lost_permille = (self.loss * 10.0).round() as u32;
        Setup {
            datacenters: (0..self.dcs).map(in_datacenter).collect(),
            replication: self.rf,
            racks: self.racks,
            shards: self.shards,
            keeps_watch: true,
            clients: self.clients,
            sessions: self.clients,
            duration_ms: self.duration * 1_000,
            ask_every_ms: 1_000 / self.rate,
            fault_every_ms: None,
            near: Delay::between((self.latency / 2).max(1), self.latency),
            far: Delay::between((self.dc_latency / 2).max(1), self.dc_latency),
            noise: Noise { lost_permille, ..Noise::default() },
            notice_ms: 1_000,
            levels: vec![(self.read, self.write)],
            order: self.order,
            ..Setup::default()
        }
    }

    fn describe(&self) -> String {
        if let Some(profile) = &self.profile {
            return format!("profile `{}`", profile.name);
        }
        let plural =
            |count: u32, word: &str| format!("{count} {word}{}", if count == 1 { "" } else { "s" });
        format!(
            "{} in {}, {} in each; {} at {} commands/s for {} s; {}/{}",
            plural(self.nodes, "node"),
            plural(self.dcs, "datacenter"),
            if self.rf == 1 { "1 copy".into() } else { format!("{} copies", self.rf) },
            plural(self.clients, "client"),
            self.rate,
            self.duration,
            self.read,
            self.write,
        )
    }

    /// The command line, for the report.
    fn command_line(&self) -> String {
        let arguments: Vec<String> = std::env::args().skip(1).collect();
        format!("starling {}", arguments.join(" "))
    }
}

/// Runs one seed. A large cluster takes minutes, and reports its progress on standard error.
fn measure(seed: u64, plan: &Plan) -> (Result<Report, Violation>, Measures) {
    let mut meter = Meter::of_items(&format!("seed {seed}"), None);
    sim::measure_with_progress(plan, &mut |Progress { stage, at_ms, event_count }| {
        meter.show(event_count, || {
            let doing = match stage {
                Stage::Workload => "clients are sending commands",
                Stage::Recovery => "all nodes restart and converge",
                Stage::FinalReads => "the data is checked",
            };
            format!("events, {:.1} s simulated; {doing}", at_ms as f64 / 1e3)
        });
    })
}

fn parse_profile(text: &str) -> Result<Profile, String> {
    let names: Vec<&str> = Profile::all().map(|profile| profile.name).collect();
    Profile::named(text).ok_or_else(|| format!("expected one of {}", names.join(", ")))
}

fn parse_order(text: &str) -> Result<CallOrder, String> {
    CallOrder::named(text).ok_or_else(|| "expected primary or near".into())
}

/// Parses a time span in seconds and the affected nodes; node 1 if none is named.
fn parse_outage(text: &str) -> Result<NamedOutage, String> {
    let problem = || "expected FROM-TO or FROM-TO:NODES in seconds, like 10-20:1,2,dc2".to_owned();
    let (span, nodes) = text.split_once(':').unwrap_or((text, "1"));
    let (from, to) = span.split_once('-').ok_or_else(problem)?;
    let millis = |text: &str| {
        let seconds = text.parse::<f64>().ok().filter(|seconds| (0.0..1e6).contains(seconds));
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "just checked")]
        seconds.map(|seconds| (seconds * 1000.0).round() as u64).ok_or_else(problem)
    };
    let (from_ms, to_ms) = (millis(from)?, millis(to)?);
    let nodes = nodes.split(',').map(|name| parse_nodes(name).ok_or_else(problem));
    let nodes = nodes.collect::<Result<_, _>>()?;
    if from_ms >= to_ms {
        return Err(problem());
    }
    Ok(NamedOutage { from_ms, to_ms, nodes })
}

fn parse_nodes(name: &str) -> Option<Nodes> {
    let Some(place) = name.strip_prefix("dc") else { return name.parse().ok().map(Nodes::One) };
    let (datacenter, rack) = match place.split_once("/rack") {
        Some((datacenter, rack)) => (datacenter, Some(rack.parse().ok()?)),
        None => (place, None),
    };
    Some(Nodes::In { datacenter: datacenter.parse().ok()?, rack })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outages() {
        let outage =
            |from_ms, to_ms, nodes: &[u32]| Some(Outage { from_ms, to_ms, nodes: nodes.to_vec() });
        let setup = Setup { datacenters: vec![3, 4], racks: Some(2), ..Setup::default() };
        let parse = |text| parse_outage(text).ok()?.within(&setup).ok();
        for (text, expected) in [
            ("1-2:dc2/rack1,dc1", outage(1_000, 2_000, &[1, 2, 3, 5, 7])),
            ("10-20", outage(10_000, 20_000, &[1])),
            ("0.5-1:3", outage(500, 1_000, &[3])),
            ("1-2:1,2,3", outage(1_000, 2_000, &[1, 2, 3])),
        ] {
            assert_eq!(parse(text), expected, "{text}");
        }
        for text in ["", "5", "20-10", "-1-2", "a-b", "1-2:", "1-2:x", "1-1e99"] {
            assert!(parse_outage(text).is_err(), "{text}");
        }
        for text in ["1-2:0", "1-2:8", "1-2:dc0", "1-2:dc3", "1-2:dc1/rack3"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
