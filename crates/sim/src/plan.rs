//! A plan: the schedule of client commands and faults. It is data, so that it can be shrunk.
//!
//! Every step carries its own randomness: leaving one out does not change the others.

use std::rc::Rc;

use api::Level;
use storage::Crash;

use crate::churn::DISTURB_EVERY_MS;
use crate::faults::Fault;
use crate::setup::Setup;
use crate::workload::Workload;

/// A scheduled action.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    /// The time since the start of the run.
    pub(crate) at_ms: u64,
    pub(crate) act: Act,
}

#[derive(Clone, Debug)]
pub(crate) enum Act {
    /// A client sends a command drawn from the seed.
    Ask { client: u32, seed: u64 },
    /// A fault starts.
    Inject(Rc<Fault>),
    /// A fault may start, drawn from the seed and the members of the moment.
    Disturb { seed: u64 },
}

/// Nodes that are cut off or down for a while.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// When the outage begins, since the start of the run.
    pub from_ms: u64,
    /// When the outage ends, since the start of the run.
    pub to_ms: u64,
    /// The numbers of the nodes, from 1.
    pub nodes: Vec<u32>,
}

impl Outage {
    /// The machine indices of its nodes.
    fn indices(&self) -> Vec<usize> {
        self.nodes.iter().map(|number| *number as usize - 1).collect()
    }
}

/// The schedule of a whole run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Seeds everything that is not a step: delays, what survives a power failure.
    pub seed: u64,
    /// The setup that it runs in.
    pub setup: Setup,
    pub(crate) steps: Vec<Step>,
}

impl Plan {
    /// The time by which the founders of a cluster have met, if all are up.
    pub const READY_MS: u64 = 1_000;

    /// Generates the steps for a setup.
    #[must_use]
    pub fn draw(seed: u64, setup: Setup) -> Self {
        let mut steps = commands(&mut fastrand::Rng::with_seed(seed), &setup);
        steps.extend(fault_steps(&mut fastrand::Rng::with_seed(!seed), &setup));
        if setup.has_partition {
            steps.push(partition(&mut fastrand::Rng::with_seed(seed.reverse_bits()), &setup));
        }
        if setup.has_bursts {
            let bursts = bursts(&mut fastrand::Rng::with_seed(seed.swap_bytes()), &setup, &steps);
            steps.extend(bursts);
        }
        if setup.has_churn {
            steps.extend(disturbances(
                &mut fastrand::Rng::with_seed(!seed.swap_bytes() ^ 1),
                &setup,
            ));
        }
        steps.sort_by_key(|step| step.at_ms);
        Self { seed, setup, steps }
    }

    /// A plan in which one node is down for thirty days. Meanwhile the others restart repeatedly,
    /// and clients go on writing and deleting. A month of heartbeats would take too long, so all
    /// nodes are paused while nothing is scheduled.
    #[must_use]
    pub fn away(seed: u64) -> Self {
        const HOUR_MS: u64 = 3_600_000;
        const DAY_MS: u64 = 24 * HOUR_MS;
        let setup = Setup {
            clients: 3,
            duration_ms: 32 * DAY_MS,
            ask_every_ms: 2 * HOUR_MS,
            fault_every_ms: None,
            shards: 4,
            levels: vec![(Level::Quorum, Level::Quorum)],
            ..Setup::default()
        };
        let mut plan = Self::draw(seed, setup);
        plan.crash(&Outage { from_ms: DAY_MS, to_ms: 31 * DAY_MS, nodes: vec![1] });
        for day in 2..30 {
            let (from_ms, node) = (day * DAY_MS, if day % 2 == 0 { 2 } else { 3 });
            plan.crash(&Outage { from_ms, to_ms: from_ms + HOUR_MS, nodes: vec![node] });
        }
        plan.pause_between_steps();
        plan
    }

    /// Pauses all nodes, except for some seconds around each command and each end of a fault.
    fn pause_between_steps(&mut self) {
        const AWAKE_MS: u64 = 4_000;
        let ends = |step: &Step| match &step.act {
            Act::Inject(fault) => [step.at_ms, step.at_ms + fault.span_ms()],
            _ => [step.at_ms; 2],
        };
        let mut moments: Vec<u64> = self.steps.iter().flat_map(ends).collect();
        moments.extend([0, self.setup.duration_ms]);
        moments.sort_unstable();
        for pair in moments.windows(2) {
            let Some(span_ms) = (pair[1] - pair[0]).checked_sub(2 * AWAKE_MS) else { continue };
            for node in 0..self.setup.node_count() {
                self.inject(pair[0] + AWAKE_MS, Fault::Pause { node, span_ms });
            }
        }
    }

    /// Cuts nodes off from all others for a while.
    pub fn cut(&mut self, outage: &Outage) {
        let fault = Fault::cut_off(&outage.indices(), &self.setup, outage.to_ms - outage.from_ms);
        self.inject(outage.from_ms, fault);
    }

    /// Removes the commands and faults scheduled before `READY_MS`.
    pub fn begin_when_ready(&mut self) {
        self.steps.retain(|step| step.at_ms >= Self::READY_MS);
    }

    /// Removes the commands scheduled before `READY_MS`.
    pub fn ask_when_ready(&mut self) {
        let is_ready = |step: &Step| step.at_ms >= Self::READY_MS;
        self.steps.retain(|step| is_ready(step) || !matches!(step.act, Act::Ask { .. }));
    }

    /// Crashes nodes, and keeps them down for the outage.
    pub fn crash(&mut self, outage: &Outage) {
        let (nodes, span_ms) = (outage.indices(), outage.to_ms - outage.from_ms);
        self.inject(outage.from_ms, Fault::Crash { nodes, kind: Crash::Process, span_ms });
    }

    pub(crate) fn inject(&mut self, at_ms: u64, fault: Fault) {
        self.steps.push(Step { at_ms, act: Act::Inject(Rc::new(fault)) });
        self.steps.sort_by_key(|step| step.at_ms);
    }

    /// How many commands the plan has.
    #[must_use]
    pub fn ask_count(&self) -> usize {
        self.steps.iter().filter(|step| matches!(step.act, Act::Ask { .. })).count()
    }

    /// How many faults the plan has.
    #[must_use]
    pub fn fault_count(&self) -> usize {
        self.steps.len() - self.ask_count()
    }
}

fn commands(rng: &mut fastrand::Rng, setup: &Setup) -> Vec<Step> {
    let mut steps = Vec::new();
    for workload in &setup.workloads {
        let is_cache = *workload == Workload::Cache;
        let every_ms = if is_cache { Workload::CACHE_EVERY_MS } else { setup.ask_every_ms };
        for at_ms in moments(rng, every_ms, setup.duration_ms) {
            let act = Act::Ask { client: rng.u32(setup.clients_of(*workload)), seed: rng.u64(..) };
            steps.push(Step { at_ms, act });
        }
    }
    steps
}

/// Commands just before some of the faults, so that those strike while several are under way.
fn bursts(rng: &mut fastrand::Rng, setup: &Setup, steps: &[Step]) -> Vec<Step> {
    const BURSTS_COUNT_MAX: usize = 8;
    let faults = steps.iter().filter(|step| matches!(step.act, Act::Inject(_)));
    let span_ms = 2 * (setup.near.usual_ms + setup.flush_ms_max);
    let mut bursts = Vec::new();
    for fault in rng.choose_multiple(faults, BURSTS_COUNT_MAX) {
        let workload = setup.workloads[rng.usize(..setup.workloads.len())];
        for _ in 0..rng.u8(4..16) {
            let act = Act::Ask { client: rng.u32(setup.clients_of(workload)), seed: rng.u64(..) };
            bursts.push(Step { at_ms: fault.at_ms.saturating_sub(rng.u64(1..=span_ms)), act });
        }
    }
    bursts
}

fn fault_steps(rng: &mut fastrand::Rng, setup: &Setup) -> Vec<Step> {
    let (Some(every_ms), false) = (setup.fault_every_ms, setup.faults.is_empty()) else {
        return Vec::new();
    };
    let moments = moments(rng, every_ms, setup.duration_ms);
    let inject = |at_ms| Step { at_ms, act: Act::Inject(Rc::new(Fault::draw(rng, setup))) };
    moments.into_iter().map(inject).collect()
}

/// Cuts off the last datacenter, or one node if there is no other datacenter.
fn partition(rng: &mut fastrand::Rng, setup: &Setup) -> Step {
    let nodes = match setup.datacenters.len() {
        1 => vec![rng.usize(setup.nodes_of(0))],
        count => setup.nodes_of(count - 1).collect(),
    };
    let mut fault = Fault::cut_off(&nodes, setup, setup.duration_ms);
    if setup.duration_ms >= Setup::TWO_PARTITIONS_MS {
        let pause = Fault::Wait { span_ms: rng.u64(1_500..3_000) }.then([fault]);
        fault = Fault::cut_off(&nodes, setup, 6_500).then([pause]);
    }
    Step { at_ms: rng.u64(2_500..4_000), act: Act::Inject(Rc::new(fault)) }
}

fn disturbances(rng: &mut fastrand::Rng, setup: &Setup) -> Vec<Step> {
    let moments = moments(rng, DISTURB_EVERY_MS, setup.duration_ms);
    let disturb = |at_ms| Step { at_ms, act: Act::Disturb { seed: rng.u64(..) } };
    moments.into_iter().map(disturb).collect()
}

/// Random times with a given mean interval.
fn moments(rng: &mut fastrand::Rng, every_ms: u64, within_ms: u64) -> Vec<u64> {
    let mut moments = Vec::new();
    let mut at_ms = 0;
    loop {
        at_ms += rng.u64(1..=(2 * every_ms).max(1));
        if at_ms >= within_ms {
            return moments;
        }
        moments.push(at_ms);
    }
}
