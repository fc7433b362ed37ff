//! One run: the workload with faults, recovery, perhaps a fault that stays, and the final checks.

use std::fmt;

use crate::check;
use crate::measures::Measures;
use crate::operator::Change;
use crate::plan::Plan;
use crate::trace::{Progress, Stage, Trace};
use crate::workload::Workload;
use crate::world::{START, World};

/// A violated guarantee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The checker that found it.
    pub checker: &'static str,
    /// When it was noticed, since the start of the run.
    pub at_ms: u64,
    /// What was seen.
    pub text: String,
}

/// The summary of a successful run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// Commands that were answered with success.
    pub promised_count: usize,
    /// Commands that were sent.
    pub attempted_count: usize,
    /// Answered calls for which the search for linearizability has found an order.
    pub ordered_count: usize,
    /// Writes with an unknown end in that search.
    pub open_count: usize,
    /// Answered calls that it left out, because a fault excuses them.
    pub excused_count: usize,
    /// The changes of members that were accepted.
    pub changes: Vec<Change>,
    /// Events that nodes handled.
    pub event_count: u64,
    /// How long the run took in virtual time.
    pub span_ms: u64,
    /// How long after the last fault all nodes were equal.
    pub converged_after_ms: u64,
    /// Whether a node has had causal order suspended.
    pub was_unordered: bool,
    /// A digest of the final data, for checking determinism.
    pub digest: u128,
    /// A hash of all events, for checking determinism.
    pub trace_hash: u64,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (seconds, millis) = (self.at_ms / 1000, self.at_ms % 1000);
        write!(f, "{}: {} (at {seconds}.{millis:03} s)", self.checker, self.text)
    }
}

/// Executes a plan.
///
/// # Errors
/// The first violation.
pub fn run_plan(plan: &Plan) -> Result<Report, Violation> {
    execute(plan, Trace::new(None), None)
}

/// Executes a plan and measures it, even if it fails.
pub fn measure(plan: &Plan) -> (Result<Report, Violation>, Measures) {
    measure_with_progress(plan, &mut |_| {})
}

/// The same; `on_progress` is called whenever virtual time moves on.
pub fn measure_with_progress(
    plan: &Plan,
    on_progress: &mut dyn FnMut(Progress),
) -> (Result<Report, Violation>, Measures) {
    let mut measures = Measures::default();
    let outcome = execute(plan, Trace::with_progress(on_progress), Some(&mut measures));
    (outcome, measures)
}

/// Executes a plan and traces each event as a line.
///
/// # Errors
/// The first violation.
pub fn replay(plan: &Plan, lines: impl FnMut(&str)) -> Result<Report, Violation> {
    execute(plan, Trace::new(Some(Box::new(lines))), None)
}

fn execute<'a>(
    plan: &'a Plan,
    trace: Trace<'a>,
    measures: Option<&mut Measures>,
) -> Result<Report, Violation> {
    let mut world = World::start(plan.seed, &plan.setup, trace);
    if measures.is_some() {
        world.measure();
    }
    let outcome = run_steps(&mut world, plan);
    if let (Some(measures), Some(meter)) = (measures, world.meter.take()) {
        *measures = meter.finish(world.network.lost_count);
    }
    outcome
}

/// The run from the first command to the last check.
fn run_steps(world: &mut World<'_>, plan: &Plan) -> Result<Report, Violation> {
    let setup = &plan.setup;
    for step in &plan.steps {
        world.run_until(START.plus(step.at_ms));
        world.act(step);
        world.verdict()?;
    }
    world.run_until(START.plus(setup.duration_ms));
    world.verdict()?;
    if setup.has(Workload::Connections) {
        world.end_connections();
        world.verdict()?;
    }
    if setup.has_backlog() {
        world.drain_backlog(&mut fastrand::Rng::with_seed(plan.seed.rotate_left(23)));
        world.verdict()?;
    }
    world.collect_status();
    let converged_after_ms = heal(world)?;
    if world.processes().any(|node| node.is_out_of_memory()) {
        // Most of the cache expires meanwhile, and then writes must be taken again.
        world.run_for(Workload::CACHE_TTL_MS_MAX);
        heal(world)?;
    }
    // An eviction in the final reads would make them differ.
    world.lift_memory_limit();
    if setup.has_lasting_fault {
        world.outlast_a_fault(&mut fastrand::Rng::with_seed(plan.seed.rotate_left(17)))?;
        heal(world)?;
    }
    // Latent corruption can ruin a disk this late, once for each corrupted disk.
    while !world.check_end()? {
        heal(world)?;
    }
    let (piped_count, sent_count) = world.connections.counts();
    let (done_count, begun_count) = world.applications.counts();
    world.end_applications();
    world.end_backups();
    if setup.is_watched {
        let checked = check::problems::check(world);
        // A violation stops the world, and this check then fails too.
        world.verdict()?;
        checked.map_err(|text| world.violation("true problems", text))?;
    }
    // This takes the history, without which no checker knows what the disks have lost.
    let verdict = world.check_order();
    world.verdict()?;
    Ok(Report {
        ordered_count: verdict.ordered_count,
        open_count: verdict.open_count,
        excused_count: verdict.excused_count,
        promised_count: world.history.success_count() + piped_count + done_count,
        attempted_count: world.history.records().len() + sent_count + begun_count,
        changes: world.orders.accepted.clone(),
        event_count: world.event_count,
        span_ms: world.now.0 - START.0,
        converged_after_ms,
        was_unordered: world.was_unordered_since(START),
        digest: check::digest(world),
        trace_hash: world.trace.hash(),
    })
}

/// Ends all faults and waits until the nodes are equal.
fn heal(world: &mut World<'_>) -> Result<u64, Violation> {
    world.trace.stage = Stage::Recovery;
    world.end_all_faults();
    let start = world.now;
    let timeout_ms = world.setup.timeout_ms;
    // A call that its client has given up may still run when it arrives.
    let delayed_until = world.network.last_due().unwrap_or(start);
    let mut left = None;
    let mut elections_count = 0;
    while world.now.0 - start.0 < timeout_ms {
        world.run_for(250);
        world.verdict()?;
        world.found_if_forgotten();
        // Pending calls must finish first.
        left = match world.is_asked() || world.network.carries_call_until(delayed_until) {
            true => Some("a command got no reply".into()),
            false => check::unsettled_reason(world),
        };
        if left.is_none() {
            return Ok(world.now.0 - start.0);
        }
        if world.now.0 - start.0 < timeout_ms / 2 {
            elections_count = world.won_count(0..world.machines.len());
        } else {
            // A far owner is compared with once in a rotation of pairs, which may take half a
            // minute; a lost digest costs another.
            // A lost or overtaken page costs a snapshot sync two seconds, and pages are tiny here.
            let is_copying = world.processes().any(|node| node.progress().is_under_way());
            // A promise is asked for again unless all its pieces arrive, and in order.
            let is_promised_in_pieces = world.setup.limits.message_size_max
                < node::Limits::USUAL.message_size_max
                && world.processes().any(|node| node.has_undecided());
            // A link that stalls for longer than a lease causes elections for ever. In a
            // linearizable keyspace each of them is followed by a write.
            let is_writing = world.setup.is_linearizable
                && world.won_count(0..world.machines.len()) > elections_count;
            if is_copying || is_promised_in_pieces || is_writing || check::is_only_unordered(world)
            {
                world.network.end_stalls();
            }
            world.accept_damaged_shards();
            world.accept_losses();
        }
    }
    let left = left.unwrap_or_default();
    let text = format!("{left}, {timeout_ms} ms after the last fault");
    Err(world.violation("convergence", text))
}
