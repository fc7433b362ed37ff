//! The phase in which a fault stays, while further ones come and go.
//!
//! All other faults are healed before anything is demanded, so until then a refusal is always
//! right. Here some nodes stay *outside*: down, cut off or unfit. The others are the *core*. After
//! each disturbance, every node of the core must do within ten seconds all that its part of the
//! core is enough for. That is judged from the faults, never from what the nodes believe.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use api::{Away, Call, CallOrder, Home, Keyspaces, Level, Operation, Outcome, Staleness};
use causality::Dot;
use cells::Keyspace;
use fastrand::Rng;
use node::{Event, RequestId};
use storage::{Crash, EntryId, Store as _};

use crate::faults::{FREE_BYTES_MIN, Fault};
use crate::run::Violation;
use crate::setup::Setup;
use crate::world::World;

const CHECKER: &str = "liveness";

/// How soon after a disturbance a demand must be met.
const WITHIN_MS: u64 = 10_000;

/// How much later a node may be ready if it has to fetch snapshots, perhaps from afar.
const COPYING_MS: u64 = 15_000;

/// How soon a log is truncated past an absent owner, which must first be taken for down.
const TRUNCATED_WITHIN_MS: u64 = 30_000;

/// How often a demand that was refused is made again. The workload goes on at the same pace.
const POLL_MS: u64 = 100;

/// For how long the workload runs before the fault, which then meets keys that are in use.
const LEAD_MS: u64 = 1_000;

const DISTURBANCES_COUNT: usize = 3;

/// For how long primaries are watched at the end, once handovers have had their time.
const SETTLED_MS: u64 = 5_000;
const WATCHED_MS: u64 = 3_000;

/// Longer than any run.
const LASTING_MS: u64 = 1 << 40;

/// No workload uses these. The second gets a home.
const KEYSPACE: Keyspace = Keyspace(9);
const HOMED: Keyspace = Keyspace(10);

/// What a node must be able to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Demand {
    /// An increment at the default levels.
    LocalWrite,
    /// Passing the readiness check.
    Ready,
    /// An increment at `quorum`.
    QuorumWrite,
    /// A read with bounded staleness.
    BoundedRead,
    /// Making its datacenter the home of a keyspace, without force.
    Move,
    /// An increment in that keyspace.
    HomeWrite,
    /// Passing the health check of balancers.
    Serving,
    /// Failing it, for a node that has no majority.
    NotServing,
}

/// The fault that stays.
#[derive(Debug)]
struct Lasting {
    fault: Fault,
    outside: Vec<usize>,
}

/// A demand at a machine.
type Owed = (usize, Demand);

impl Lasting {
    fn draw(world: &World<'_>, rng: &mut Rng) -> Self {
        let setup = world.setup;
        let span_ms = LASTING_MS;
        let node = world.primary_or_any(rng, &Vec::from_iter(0..setup.node_count()));
        let datacenter = Vec::from_iter(setup.nodes_of(world.machines[node].datacenter));
        let is_whole_datacenter = setup.datacenters.len() > 1 && rng.bool();
        let outside = if is_whole_datacenter { datacenter } else { vec![node] };
        let other = (node + rng.usize(1..setup.node_count().max(2))) % setup.node_count();
        let fault = match rng.u8(..if is_whole_datacenter { 2 } else { 5 }) {
            0 => Fault::Crash { nodes: outside.clone(), kind: Crash::Process, span_ms },
            1 => Fault::cut_off(&outside, setup, span_ms),
            2 => Fault::Cut { ways: vec![(node, other), (other, node)], span_ms },
            3 if setup.refuses_at_low_disks() => {
                Fault::Full { node, room: FREE_BYTES_MIN * 5 / 8, span_ms }
            }
            _ => Fault::Cut { ways: vec![(node, other)], span_ms },
        };
        Self { fault, outside }
    }

    /// How many further owners of any shard a datacenter can spare; `None` without a majority.
    fn spare_count(&self, setup: &Setup, datacenter: usize) -> Option<u32> {
        let owner_count = setup.owner_counts().nth(datacenter)?;
        ((owner_count - 1) / 2).checked_sub(self.outside_count(setup, datacenter))
    }

    /// The most owners of one shard that are outside in a datacenter.
    fn outside_count(&self, setup: &Setup, datacenter: usize) -> u32 {
        let nodes = setup.nodes_of(datacenter).filter(|at| self.outside.contains(at));
        nodes.take(setup.replication.into()).map(|_| 1).sum()
    }

    /// The machines of the core whose datacenter has a majority in it.
    fn able(&self, setup: &Setup) -> Vec<usize> {
        let datacenters = 0..setup.datacenters.len();
        let able = datacenters.filter(|at| self.spare_count(setup, *at).is_some());
        able.flat_map(|at| setup.nodes_of(at)).filter(|at| !self.outside.contains(at)).collect()
    }

    /// The demands that the core is enough for. An emptied node is no witness of earlier writes.
    fn demands(&self, setup: &Setup, emptied_count: u32) -> Vec<Demand> {
        let datacenters = || 0..setup.datacenters.len();
        let outside_count: u32 = datacenters().map(|at| self.outside_count(setup, at)).sum();
        let has_majority = 2 * (outside_count + emptied_count) < setup.owner_count();
        let has_each = datacenters().all(|at| self.spare_count(setup, at).is_some());
        let mut demands = vec![Demand::LocalWrite, Demand::Ready];
        demands.extend(has_majority.then_some(Demand::QuorumWrite));
        demands.extend(
            has_each.then_some([Demand::BoundedRead, Demand::HomeWrite]).into_iter().flatten(),
        );
        demands.extend(setup.is_watched.then_some(Demand::Serving));
        demands
    }

    /// Whether the machines outside are down, or cut off from all others.
    fn is_away(&self, setup: &Setup) -> bool {
        let links_count = self.outside.len() * (setup.node_count() - self.outside.len());
        match &self.fault {
            Fault::Cut { ways, .. } => ways.len() == 2 * links_count,
            fault => matches!(fault, Fault::Crash { .. }),
        }
    }

    /// The machines that run, but reach no majority of their datacenter even through others.
    fn unable(&self, setup: &Setup) -> Vec<usize> {
        let is_down = matches!(self.fault, Fault::Crash { .. });
        if !self.is_away(setup) {
            return Vec::new();
        }
        let is_unable = |datacenter: usize, at: usize| {
            let is_outside = self.outside.contains(&at);
            let nodes = setup.nodes_of(datacenter);
            let side = nodes.clone().filter(|other| self.outside.contains(other) == is_outside);
            !(is_down && is_outside) && 2 * side.count() <= nodes.len()
        };
        let unable_in = |it| setup.nodes_of(it).filter(move |at| is_unable(it, *at));
        (0..setup.datacenters.len()).flat_map(unable_in).collect()
    }
}

impl Demand {
    /// The call that must succeed; `None` if it is no call.
    fn call(self, rng: &mut Rng) -> Option<Call> {
        let write = Call {
            keyspace: KEYSPACE,
            key: format!("alive{}", rng.u8(..16)).into_bytes(),
            read: Level::LocalOne,
            write: Level::LocalQuorum,
            session: None,
            staleness: None,
            order: CallOrder::Primary,
            operation: Operation::Increment { by: 1 },
        };
        match self {
            Self::LocalWrite => Some(write),
            Self::Ready | Self::Move | Self::Serving | Self::NotServing => None,
            Self::HomeWrite => Some(Call { keyspace: HOMED, ..write }),
            Self::QuorumWrite => Some(Call { write: Level::Quorum, ..write }),
            Self::BoundedRead => {
                Some(Call { operation: Operation::Get, staleness: Some(Staleness(1_000)), ..write })
            }
        }
    }
}

impl World<'_> {
    /// Runs the phase on a cluster that has converged. The fault is still there afterwards.
    pub(crate) fn outlast_a_fault(&mut self, rng: &mut Rng) -> Result<(), Violation> {
        let setup = self.setup;
        self.network.end_stalls();
        // The time allowed does not provide for a narrow cable.
        self.wan_bytes_per_ms = None;
        let lasting = Lasting::draw(self, rng);
        let able = lasting.able(setup);
        let unable = lasting.unable(setup);
        let mut demands = lasting.demands(setup, 0);
        let spare_counts = (0..setup.datacenters.len()).map(|at| lasting.spare_count(setup, at));
        let spare_counts: Vec<Option<u32>> = spare_counts.collect();
        let after_emptying = lasting.demands(setup, 1);
        let mut cause = format!("{:?}", lasting.fault);
        let is_low_disk = matches!(lasting.fault, Fault::Full { .. });
        let is_away = lasting.is_away(setup);
        self.work_for(rng, LEAD_MS)?;
        self.inject(lasting.fault.into());
        if is_low_disk {
            self.work_until_disk_is_low(rng, lasting.outside[0])?;
        }
        // Where keys are spread, a node without a majority for some shards has one for others.
        if setup.is_watched && setup.has_one_primary() {
            self.demand(rng, &unable, &[Demand::NotServing], &cause)?;
        }
        if able.is_empty() {
            return Ok(());
        }
        if demands.contains(&Demand::HomeWrite) {
            let mover = able[rng.usize(..able.len())];
            self.demand(rng, &[mover], &[Demand::Move], &cause)?;
        }
        self.demand(rng, &able, &demands, &cause)?;
        if is_away && setup.log_bytes_max == 0 && setup.owns_all() {
            self.check_log_is_truncated(rng, &able, &cause)?;
        }
        let mut has_emptied = false;
        for _ in 0..DISTURBANCES_COUNT {
            let node = self.primary_or_any(rng, &able);
            let span_ms = rng.u64(1..1_000);
            let may_empty = !has_emptied && spare_counts[self.machines[node].datacenter] > Some(0);
            let fault = match rng.u8(..3) {
                0 if may_empty => {
                    (has_emptied, demands) = (true, after_emptying.clone());
                    Fault::Wipe { node, span_ms, is_under_way: false.into() }
                }
                1 => Fault::Crash { nodes: vec![node], kind: Crash::PowerLosesAll, span_ms },
                _ => Fault::Crash { nodes: vec![node], kind: Crash::Process, span_ms },
            };
            // A primary sends before it logs, so these leave writes that only its peers have.
            self.make(node, Demand::LocalWrite, rng);
            self.run_for(rng.u64(..=setup.flush_ms_max));
            cause = format!("{cause}, then {fault:?}");
            self.inject(fault.into());
            self.work_for(rng, span_ms)?;
            self.demand(rng, &able, &demands, &cause)?;
        }
        self.check_primaries_stay(rng, &able, &cause)
    }

    /// One of some machines; every other time a primary, if there is one among them.
    fn primary_or_any(&self, rng: &mut Rng, machines: &[usize]) -> usize {
        let primaries: Vec<usize> =
            machines.iter().copied().filter(|at| self.is_primary(*at)).collect();
        let among = if primaries.is_empty() || rng.bool() { machines } else { &primaries };
        among[rng.usize(..among.len())]
    }

    /// Lets time pass under the run's workload.
    fn work_for(&mut self, rng: &mut Rng, span_ms: u64) -> Result<(), Violation> {
        for _ in 0..span_ms.div_ceil(POLL_MS) {
            let workload = self.setup.workloads[rng.usize(..self.setup.workloads.len())];
            self.ask(rng.u32(self.setup.clients_of(workload)), rng);
            self.run_for(POLL_MS);
            self.verdict()?;
        }
        Ok(())
    }

    /// A store looks at its disk only every so many turns, and takes writes until then.
    fn work_until_disk_is_low(&mut self, rng: &mut Rng, at: usize) -> Result<(), Violation> {
        for _ in 0..6 * WITHIN_MS / POLL_MS {
            let process = self.machines[at].awake(self.now);
            if process.is_some_and(|it| it.host.node_mut().store_mut().admit().is_err()) {
                return Ok(());
            }
            self.work_for(rng, POLL_MS)?;
        }
        Err(self.violation(CHECKER, format!("n{} does not notice its low disk", at + 1)))
    }

    /// Sends the call of a demand, if it has one.
    fn make(&mut self, at: usize, demand: Demand, rng: &mut Rng) -> Option<RequestId> {
        demand.call(rng).map(|call| self.begin_look(at, call))
    }

    /// Makes each demand at each machine, again and again until it is met.
    fn demand(
        &mut self,
        rng: &mut Rng,
        machines: &[usize],
        demands: &[Demand],
        cause: &str,
    ) -> Result<(), Violation> {
        let end = self.now.plus(WITHIN_MS);
        let all = machines.iter().flat_map(|at| demands.iter().map(|demand| (*at, *demand)));
        let mut owed: BTreeSet<Owed> = all.collect();
        let mut open: BTreeMap<Owed, RequestId> = BTreeMap::new();
        let mut refusals: BTreeMap<Owed, String> = BTreeMap::new();
        // Snapshots take some round trips for each shard, and no node is ready before it has them.
        let mut copying = BTreeSet::new();
        while !owed.is_empty() {
            let is_copying = |at: &&usize| {
                self.machines[**at].node().is_some_and(|node| node.progress().is_under_way())
            };
            copying.extend(machines.iter().filter(is_copying).copied());
            let is_overdue = |(at, demand): &&Owed| {
                let needs_copies = *demand == Demand::Ready && copying.contains(at);
                self.now >= end.plus(if needs_copies { COPYING_MS } else { 0 })
            };
            if let Some(&(at, demand)) = owed.iter().find(is_overdue) {
                let refusal = refusals.get(&(at, demand)).map_or("no answer", String::as_str);
                let text = format!("{demand} at n{} after {cause}: {refusal}", at + 1);
                return Err(self.violation(CHECKER, text));
            }
            for (at, demand) in &owed {
                if !open.contains_key(&(*at, *demand)) && self.machines[*at].is_up() {
                    open.extend(self.make(*at, *demand, rng).map(|it| ((*at, *demand), it)));
                }
            }
            self.work_for(rng, POLL_MS)?;
            for one in owed.clone() {
                let Some(verdict) = self.verdict_on(one, open.get(&one).copied()) else {
                    continue;
                };
                open.remove(&one);
                match verdict {
                    Ok(()) => _ = owed.remove(&one),
                    Err(refusal) => _ = refusals.insert(one, refusal),
                }
            }
        }
        Ok(())
    }

    /// How a demand has ended; `None` while that is not known.
    fn verdict_on(
        &mut self,
        (at, demand): Owed,
        call: Option<RequestId>,
    ) -> Option<Result<(), String>> {
        if let Some(request) = call {
            return Some(match self.checked.remove(&request)? {
                Outcome::Failed(error) => Err(error.to_string()),
                _ => Ok(()),
            });
        }
        let machine = &self.machines[at];
        let now = machine.clock.monotonic(self.now);
        let host = &machine.awake(self.now)?.host;
        match demand {
            Demand::Ready => Some(
                host.node().check_ready(now, u64::MAX).map(drop).map_err(|why| why.to_string()),
            ),
            Demand::Serving | Demand::NotServing => {
                let is_met =
                    host.is_serving(Keyspaces::of(KEYSPACE)) == (demand == Demand::Serving);
                Some(is_met.ok_or_else(|| host.diagnose().headline))
            }
            Demand::Move => {
                let datacenter = format!("dc{}", machine.datacenter);
                let home = Home { datacenter, away: Away::Refuse, is_linearizable: false };
                let chosen = host.node_mut().change_home(now, HOMED, Some(home), false);
                let is_done = host.node().home_choice(HOMED) == chosen.clone().ok();
                let record = host.node().roster().homes.remove(&HOMED);
                self.event(at, Event::Woken);
                Some(match chosen {
                    Ok(_) if is_done => Ok(()),
                    Ok(_) => Err(format!("it is moving: {record:?}")),
                    Err(error) => Err(error.to_string()),
                })
            }
            _ => None,
        }
    }

    /// Checks that a log without room is not kept for the owners that stay away: a node that is
    /// able to write drops what it has now.
    fn check_log_is_truncated(
        &mut self,
        rng: &mut Rng,
        able: &[usize],
        cause: &str,
    ) -> Result<(), Violation> {
        let at = able[rng.usize(..able.len())];
        let clocks = self.machines[at].node().map(|node| node.open_clocks()).unwrap_or_default();
        for _ in 0..TRUNCATED_WITHIN_MS / POLL_MS {
            self.work_for(rng, POLL_MS)?;
            let Some(process) = self.machines[at].awake(self.now) else { continue };
            let mut node = process.host.node_mut();
            let mut is_logged = |shard: u16, dot: Dot| {
                let id = EntryId { actor: dot.actor.bits(), counter: dot.counter };
                node.store_mut().entry(shard, id, &mut Vec::new()).unwrap_or(true)
            };
            if !clocks.iter().any(|(shard, clock)| clock.lasts().any(|dot| is_logged(*shard, dot)))
            {
                return Ok(());
            }
        }
        Err(self.violation(CHECKER, format!("n{} keeps its log after {cause}", at + 1)))
    }

    /// How many elections the running processes of some machines have won.
    pub(crate) fn won_count(&self, machines: impl Iterator<Item = usize>) -> u64 {
        let nodes = machines.filter_map(|at| self.machines[at].node());
        nodes.map(|node| node.primary_counts().won).sum()
    }

    /// Checks that no primary changes any more. Lost claims may cause an election at any time, and
    /// where primaries are spread, shards go back to a node long after its return.
    fn check_primaries_stay(
        &mut self,
        rng: &mut Rng,
        machines: &[usize],
        cause: &str,
    ) -> Result<(), Violation> {
        if self.setup.noise.lost_permille > 0 || !self.setup.has_one_primary() {
            return Ok(());
        }
        self.work_for(rng, SETTLED_MS)?;
        let before = self.won_count(machines.iter().copied());
        self.work_for(rng, WATCHED_MS)?;
        if self.won_count(machines.iter().copied()) == before {
            Ok(())
        } else {
            Err(self.violation(CHECKER, format!("primaries still change after {cause}")))
        }
    }
}

impl fmt::Display for Demand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LocalWrite => "no write at the default levels",
            Self::Ready => "no readiness",
            Self::QuorumWrite => "no write at quorum",
            Self::BoundedRead => "no read with bounded staleness",
            Self::Move => "no move of a home",
            Self::HomeWrite => "no write in a keyspace with a home",
            Self::Serving => "a failing health check",
            Self::NotServing => "a passing health check",
        })
    }
}
