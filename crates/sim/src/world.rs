//! The world of a run: machines, the network between them, clients, and time.

use std::cell::Ref;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use api::Outcome;
use causality::{Millis, NodeId};
use fastrand::Rng;
use node::{Event, Node, Observation, RequestId};
use storage::{Crash, FlushPolicy};

use crate::applications::Applications;
use crate::backlog::Crossings;
use crate::backups::{self, Backups};
use crate::check::{self, Checkers, Observed, Order};
use crate::clients::Open;
use crate::clock::Clock;
use crate::connections::Connections;
use crate::describe;
use crate::faults::Fault;
use crate::history::History;
use crate::machine::{Machine, SimStore, StartError};
use crate::measures::Meter;
use crate::network::{Arrival, ByLink, CableId, Network, Route};
use crate::operator::Orders;
use crate::plan::{Act, Step};
use crate::process::Output;
use crate::resources::MemoryLimit;
use crate::run::Violation;
use crate::sessions::Sessions;
use crate::setup::Setup;
use crate::trace::{Stage, Trace, take_logged};

/// The true time at which every run begins.
pub(crate) const START: Millis = Millis(1_700_000_000_000);

/// The delay before a process that died is restarted.
pub(crate) const RESTART_MS: u64 = 300;

/// The name of the violation when a process starts that must not, or fails to start.
pub(crate) const STARTUP: &str = "startup";

/// The interval between convergence checks.
const SURVEY_MS: u64 = 1_000;

/// How much of a fault's description is kept for the report: a cut names each of its links.
const FAULT_WORDS_SIZE_MAX: usize = 400;

/// A scheduled event.
#[derive(Debug)]
pub(crate) enum Due {
    /// A fault is over.
    End(Rc<Fault>),
    /// The ends of a link find out that it is broken.
    Notice(usize, usize),
    /// Two nodes try to connect.
    Connect(usize, usize),
    /// A node resets its link to another.
    Reset(usize, usize),
    /// A process says that it is busy, again and again until this time.
    Busy(usize, Millis),
    /// A machine loses power, and all that it has not flushed.
    PowerCut(usize),
    /// A process is started again.
    Restart(usize),
    /// The operator retries removing the member of a lost machine.
    RemoveLostMember,
    /// Check whether all owners are equal.
    Survey,
    /// Take a measurement sample.
    Sample,
    /// Something happens to the archivers.
    Backups(backups::Event),
}

pub(crate) struct World<'a> {
    pub(crate) setup: &'a Setup,
    pub(crate) now: Millis,
    pub(crate) machines: Vec<Machine>,
    pub(crate) network: Network,
    pub(crate) history: History,
    pub(crate) trace: Trace<'a>,
    /// Whether a node believes a link to be up, by (node, peer).
    pub(crate) believed: ByLink<bool>,
    pub(crate) sessions: Sessions,
    pub(crate) applications: Applications,
    pub(crate) order: Order,
    pub(crate) crossings: Crossings,
    pub(crate) connections: Connections,
    /// `None` in a run without archivers, and while they act.
    pub(crate) backups: Option<Backups>,
    pub(crate) event_count: u64,
    /// `None` unless the run is measured.
    pub(crate) meter: Option<Meter>,
    /// The first violation.
    pub(crate) violation: Option<Violation>,
    /// The bandwidth between datacenters.
    pub(crate) wan_bytes_per_ms: Option<u64>,
    /// The limit that processes run with.
    pub(crate) memory_limit: Option<MemoryLimit>,
    /// Whether a primary has gone by a date that was behind, as the earlier of two clocks may be.
    pub(crate) has_had_slow_date: bool,
    /// Whether a disk may have lost flushed data in a way that its node cannot tell.
    pub(crate) has_gone_back_unnoticed: bool,
    /// The keys for which a node has counted a delete that may be undone.
    pub(crate) unchecked_deletes: BTreeSet<(cells::Keyspace, Vec<u8>)>,
    /// When the faults so far will all have ended.
    pub(crate) faults_end: Millis,
    /// The nodes that have lost data.
    pub(crate) with_data_loss: BTreeSet<NodeId>,
    pub(crate) data_loss_count: usize,
    /// `None` while a checker runs, and during the final reads.
    pub(crate) checkers: Option<Checkers>,
    pub(crate) durable: check::durable::Durable,
    pub(crate) orders: Orders,
    pub(crate) open: BTreeMap<RequestId, Open>,
    wakes: BTreeSet<(Millis, usize)>,
    agenda: BTreeMap<(Millis, u64), Due>,
    agenda_count: u64,
    /// The outcomes of checkers' calls, until they are taken.
    pub(crate) checked: BTreeMap<RequestId, Outcome>,
    /// Since when all owners have been equal, and how many records there were then.
    pub(crate) equal_since: Option<(Millis, usize)>,
}

impl<'a> World<'a> {
    pub(crate) fn start(seed: u64, setup: &'a Setup, trace: Trace<'a>) -> Self {
        let mut rng = Rng::with_seed(seed.rotate_left(32) ^ 0x0301_d0f7_4e00_0000);
        let machines = setup.founders().map(|(id, datacenter)| {
            let skew = i64::try_from(setup.skew_ms).unwrap_or(i64::MAX) / 2;
            let drift = i64::from(setup.drift_ppm);
            let clock = Clock::new(START, rng.i64(-skew..=skew), rng.i64(-drift..=drift));
            Machine::new(id, datacenter, None, rng.u64(..), clock)
        });
        let machines: Vec<Machine> = machines.collect();
        let mut world = Self {
            setup,
            now: START,
            network: Network::new(rng.u64(..), setup.noise, setup.resources.send_queue_size),
            machines,
            history: History::default(),
            trace,
            believed: ByLink::default(),
            sessions: Sessions::default(),
            applications: Applications::default(),
            order: Order::default(),
            crossings: Crossings::default(),
            connections: Connections::default(),
            backups: setup.has_archive.then(|| Backups::new(seed)),
            event_count: 0,
            meter: None,
            violation: None,
            wan_bytes_per_ms: setup.resources.wan_bytes_per_ms,
            memory_limit: setup.resources.memory,
            has_had_slow_date: false,
            durable: check::durable::Durable::default(),
            has_gone_back_unnoticed: false,
            unchecked_deletes: BTreeSet::new(),
            faults_end: START,
            with_data_loss: BTreeSet::new(),
            data_loss_count: 0,
            checkers: Some(Checkers::default()),
            orders: Orders::default(),
            open: BTreeMap::new(),
            wakes: BTreeSet::new(),
            agenda: BTreeMap::new(),
            agenda_count: 0,
            checked: BTreeMap::new(),
            equal_since: None,
        };
        world.network.lossless_until = START.plus(setup.lossless_ms);
        for at in 0..world.machines.len() {
            world.boot(at);
        }
        world.after(SURVEY_MS, Due::Survey);
        if setup.has_archive {
            world.after(0, Due::Backups(backups::Event::Tick));
        }
        world
    }

    /// Advances time, stopping events at the first violation.
    pub(crate) fn run_for(&mut self, span_ms: u64) {
        self.run_until(self.now.plus(span_ms));
    }

    pub(crate) fn run_until(&mut self, end: Millis) {
        while self.violation.is_none()
            && let Some(due) = self.next_due()
            && due <= end
        {
            if due > self.now {
                self.now = due;
                self.trace.note_progress(due, self.event_count);
            }
            self.history.set_now(self.now);
            self.step();
            #[cfg(test)]
            crate::tests::budget::count_step();
        }
        self.now = end.max(self.now);
        self.history.set_now(self.now);
    }

    /// Does one step of a plan.
    pub(crate) fn act(&mut self, step: &Step) {
        match &step.act {
            Act::Ask { client, seed } => self.ask(*client, &mut Rng::with_seed(*seed)),
            Act::Inject(fault) => self.inject(Rc::clone(fault)),
            Act::Disturb { seed } => {
                if let Some(fault) = self.draw_disturbance(&mut Rng::with_seed(*seed)) {
                    self.inject(Rc::new(fault));
                }
            }
        }
    }

    /// Starts a fault, and schedules its end.
    pub(crate) fn inject(&mut self, fault: Rc<Fault>) {
        let span_ms = fault.span_ms();
        self.trace.log(self.now, "fault", || format!("{fault:?} for {span_ms} ms"));
        self.faults_end = self.faults_end.max(self.now.plus(span_ms));
        fault.inject(self);
        if let Some(meter) = &mut self.meter {
            let from_ms = self.now.0 - START.0;
            let words = format!("{fault:?}").chars().take(FAULT_WORDS_SIZE_MAX).collect();
            meter.measures.faults.push((from_ms, from_ms + span_ms, words));
        }
        self.after(span_ms, Due::End(fault));
    }

    /// Starts a machine's process and links it with the others.
    pub(crate) fn boot(&mut self, at: usize) {
        let machine = &self.machines[at];
        if machine.is_up() || machine.held > 0 || machine.is_lost {
            return;
        }
        self.log(at, || "starts".into());
        match self.machines[at].start(self.now, self.setup) {
            Ok(()) => {
                if let Some(limit) = self.memory_limit {
                    self.set_memory_limit(at, limit);
                }
                self.observe(Observed::Started { at });
                self.reschedule_wake(at);
                for other in (0..self.machines.len()).filter(|other| *other != at) {
                    self.connect(at, other);
                }
            }
            Err(StartError::Broken(what)) => self.fail(STARTUP, format!("n{}: {what}", at + 1)),
            Err(StartError::Refused) => self.after(RESTART_MS, Due::Restart(at)),
            Err(StartError::Damaged) => {
                self.log(at, || "is damaged and gets an empty disk".into());
                self.replace_disk(at);
            }
        }
    }

    /// Lifts `maxmemory` everywhere, as an operator does whose writes are refused.
    pub(crate) fn lift_memory_limit(&mut self) {
        if let Some(limit) = self.memory_limit.take() {
            for at in 0..self.machines.len() {
                self.set_memory_limit(at, MemoryLimit { bytes: 0, ..limit });
            }
        }
    }

    fn set_memory_limit(&self, at: usize, limit: MemoryLimit) {
        let Some(process) = self.machines[at].awake(self.now) else { return };
        let set = |name, value: &str| {
            process.host.set_parameter(name, value).expect("no client sets these parameters");
        };
        set("maxmemory", &limit.bytes.to_string());
        set("maxmemory-policy", limit.policy);
    }

    /// Gives a machine that is down an empty disk, and restarts it.
    pub(crate) fn replace_disk(&mut self, at: usize) {
        self.machines[at].wipe();
        self.record_data_loss(at);
        self.after(RESTART_MS, Due::Restart(at));
    }

    /// Records a violation, unless there is one already. No event is handled after it.
    pub(crate) fn fail(&mut self, checker: &'static str, text: String) {
        self.violation = self.violation.take().or(Some(self.violation(checker, text)));
    }

    /// Ends a machine's process; the fault that keeps it down restarts it.
    pub(crate) fn crash(&mut self, at: usize, crash: Crash) {
        let was_up = self.machines[at].is_up();
        self.machines[at].crash(crash);
        if crash != Crash::Process {
            self.machines[at].boot(self.now);
        }
        if was_up {
            self.died(at, crash);
        }
        let has_lost_unflushed = crash != Crash::Process && self.setup.flush != FlushPolicy::Always;
        if self.machines[at].take_may_forget() || has_lost_unflushed {
            self.record_data_loss(at);
        }
    }

    /// Ends a process that was asked to stop, and has answered its clients.
    fn close(&mut self, at: usize) {
        marks::hit!(stopped_gracefully);
        if let Err(text) = self.machines[at].close() {
            self.fail(STARTUP, format!("n{} does not close its store: {text}", at + 1));
        }
        self.crash(at, Crash::Process);
        self.died(at, Crash::Process);
        self.after(RESTART_MS, Due::Restart(at));
    }

    /// Records that a disk may have lost acknowledged writes.
    pub(crate) fn record_data_loss(&mut self, at: usize) {
        // A lost machine is in no later quorum, so quorums still overlap.
        if !(self.setup.has_churn && self.machines[at].is_lost) {
            self.history.record_data_loss(at, self.setup);
        }
        self.with_data_loss.insert(self.machines[at].id);
        self.data_loss_count += 1;
        self.equal_since = None;
        self.sessions.reset_all();
        self.observe(Observed::DataLost { at });
    }

    /// Schedules an event.
    pub(crate) fn after(&mut self, span_ms: u64, due: Due) {
        self.agenda_count += 1;
        self.agenda.insert((self.now.plus(span_ms), self.agenda_count), due);
    }

    /// Ends all active faults.
    pub(crate) fn end_faults(&mut self) {
        let ends = self.agenda.extract_if(.., |_, due| matches!(due, Due::End(_)));
        for (_, due) in ends.collect::<Vec<_>>() {
            self.now_due(due);
        }
    }

    /// Ends all active faults. In some setups, and where a disk is damaged, the node restarts.
    pub(crate) fn end_all_faults(&mut self) {
        self.end_faults();
        if self.setup.has_churn && self.setup.has_zombies {
            self.find_lost_machines();
        }
        for at in 0..self.machines.len() {
            self.machines[at].disarm();
            if self.setup.restarts_at_the_end || !self.machines[at].has_honest_disk() {
                self.crash(at, Crash::Process);
            }
            self.boot(at);
        }
    }

    /// Reschedules a machine's next wake-up.
    pub(crate) fn reschedule_wake(&mut self, at: usize) {
        let wake = self.machines[at].wakes_at(self.now);
        if wake == self.machines[at].scheduled_wake {
            return;
        }
        if let Some(old) = std::mem::replace(&mut self.machines[at].scheduled_wake, wake) {
            self.wakes.remove(&(old, at));
        }
        if let Some(new) = wake {
            self.wakes.insert((new, at));
        }
    }

    /// The running nodes.
    pub(crate) fn processes(&self) -> impl Iterator<Item = Ref<'_, Node<SimStore>>> {
        self.machines.iter().filter_map(Machine::node)
    }

    pub(crate) fn index(&self, id: NodeId) -> usize {
        id.0 as usize - 1
    }

    /// Traces a line about a node, if tracing is on.
    pub(crate) fn log(&mut self, at: usize, what: impl FnOnce() -> String) {
        if self.trace.is_enabled() {
            self.trace.log(self.now, &format!("n{}", at + 1), what);
        }
    }

    fn next_due(&self) -> Option<Millis> {
        let agenda = self.agenda.keys().next().map(|(at, _)| *at);
        let wake = self.wakes.first().map(|(at, _)| *at);
        [agenda, wake, self.network.next_due()].into_iter().flatten().min()
    }

    fn step(&mut self) {
        if let Some(first) = self.agenda.first_entry()
            && first.key().0 <= self.now
        {
            let due = first.remove();
            self.now_due(due);
        } else if let Some(Arrival { from, to, message }) = self.network.next_arrival(self.now) {
            self.observe(Observed::Arrived { from, at: to, message: &message });
            self.event(to, Event::Received { from: self.machines[from].id, message });
        } else if let Some((_, at)) = self.wakes.first().copied() {
            self.run(at);
        }
    }

    fn now_due(&mut self, due: Due) {
        match due {
            Due::End(fault) => {
                self.trace.log(self.now, "fault", || format!("{fault:?} is over"));
                fault.end(self);
            }
            Due::Notice(left, right) => self.notice(left, right),
            Due::Connect(left, right) => self.connect(left, right),
            Due::Reset(left, right) => self.reset_link(left, right),
            Due::Busy(at, until) => self.report_busy(at, until),
            Due::PowerCut(at) => self.power_cut(at, Crash::PowerLosesAll),
            Due::Restart(at) => self.boot(at),
            Due::RemoveLostMember => self.remove_lost_member(),
            Due::Backups(event) => self.run_backups(event),
            Due::Sample => self.sample(),
            Due::Survey => {
                self.switch_off_departed();
                self.give_caches_a_home();
                self.survey();
                self.machines.iter().for_each(|machine| machine.drop_caches(self.setup));
                self.after(SURVEY_MS.max(self.setup.exchange_interval_ms), Due::Survey);
            }
        }
    }

    /// Hands an event to a process, now or when it is no longer paused. The events of one
    /// millisecond share a turn.
    pub(crate) fn event(&mut self, at: usize, event: Event) {
        if !self.machines[at].is_up() {
            return;
        }
        if self.machines[at].paused > 0 {
            return self.machines[at].waiting.push(event);
        }
        self.event_count += 1;
        if let Some(line) = self.trace.is_enabled().then(|| describe::event(&event)).flatten() {
            self.log(at, || line);
        }
        self.trace.sum(&[self.now.0, at as u64, describe::number(&event)]);
        if let Some(meter) = &mut self.meter {
            meter.arrived(at, &event);
        }
        self.machines[at].awake(self.now).expect("it is up").push(event);
        self.reschedule_wake(at);
    }

    /// Runs a process until it waits, and delivers what it has sent.
    pub(crate) fn run(&mut self, at: usize) {
        let Some(mut out) = self.machines[at].run(self.now, self.setup) else { return };
        let failure = out.failure.take();
        let has_turned = out.events_count > 0;
        let has_drained = out.has_drained;
        self.keep_busy(at, self.machines[at].busy_until());
        // Work that varies between runs of a seed only rarely moves the end of a turn.
        self.trace.sum(&[out.work_spent]);
        if let (Some(meter), Some(node)) = (&mut self.meter, self.machines[at].node()) {
            meter.ran(self.now, at, |(shard, dot)| node.has_applied(shard, dot));
        }
        for line in take_logged() {
            self.log(at, || format!("logs: {line}"));
        }
        if !out.sends.is_empty() || !out.replies.is_empty() {
            let line = self.trace.is_enabled().then(|| describe::output(&out));
            self.log(at, || line.unwrap_or_default());
        }
        self.watch_date(at);
        self.take_observations(at);
        self.deliver(at, out);
        // Before the clients read: a reply may be excused by how this turn has made it.
        if has_turned && failure.is_none() {
            self.observe(Observed::Turned { at });
        }
        self.receive_replies(at);
        self.read_connections(at);
        if let Some(failure) = failure {
            self.observe(Observed::Failed { at });
            self.log(at, || failure.to_string());
            self.crash(at, Crash::Process);
            self.after(RESTART_MS, Due::Restart(at));
        } else if has_drained {
            self.close(at);
        }
        self.reschedule_wake(at);
    }

    /// Checks the decisions that a node has made in its last turns.
    fn take_observations(&mut self, at: usize) {
        let Some(process) = self.machines[at].awake(self.now) else { return };
        let observations = process.host.node_mut().take_observations();
        for observation in observations {
            match observation {
                Observation::Held { bytes, log_end } => {
                    self.observe(Observed::Holds { at, bytes: &bytes, log_end });
                }
                Observation::Removed { keyspace, key, cause } => {
                    let key = String::from_utf8_lossy(&key);
                    self.log(at, || format!("removes {key}: {cause:?}"));
                    self.judge_removal(&check::Removal { at, keyspace, key: &key, cause });
                }
                Observation::HintSettled { owner, shard, dot } => {
                    self.judge_settled_hint(at, owner, shard, dot);
                }
                Observation::Lost { kind, key } => {
                    self.log(at, || format!("counts {kind:?}: {}", key.1.escape_ascii()));
                    if kind == node::LossKind::UncheckedDelete {
                        self.unchecked_deletes.insert(key);
                    }
                }
            }
        }
    }

    fn route(&self, from: usize, to: usize) -> Route {
        let Setup { near, far, resources, .. } = self.setup;
        let [here, there] = [from, to].map(|at| self.machines[at].datacenter);
        if here == there {
            let cable = CableId::Lan { from };
            Route { delay: *near, cable, bytes_per_ms: resources.lan_bytes_per_ms }
        } else {
            let cable = CableId::Wan { from: here, to: there };
            Route { delay: *far, cable, bytes_per_ms: self.wan_bytes_per_ms }
        }
    }

    pub(crate) fn deliver(&mut self, at: usize, out: Output) {
        for (id, message) in out.sends {
            let to = self.index(id);
            self.observe(Observed::Sent { at, to, message: &message });
            if let Some(meter) = &mut self.meter {
                meter.sent(self.now, (at, to), &message);
            }
            self.trace.sum(&[u64::from(id.0), message.kind() as u64]);
            self.network.send(self.now, self.route(at, to), Arrival { from: at, to, message });
        }
        for peer in out.resets {
            self.after(0, Due::Reset(at, self.index(peer)));
        }
        if let Some(until) = self.network.large_until.remove(&at) {
            self.keep_busy(at, until);
        }
        for node::Reply { request, outcome, is_sloppy } in out.replies {
            self.reply(request, outcome, is_sloppy);
        }
    }

    pub(crate) fn observe(&mut self, observed: Observed<'_>) {
        self.watch_order(observed);
        self.watch_backlog(observed);
        self.watch_promises(observed);
        if self.violation.is_none()
            && let Some(mut checkers) = self.checkers.take()
        {
            self.violation = checkers.observe(self, observed).err();
            self.checkers = Some(checkers);
        }
    }

    /// Runs the final checks; false if data loss on a disk has interrupted them.
    pub(crate) fn check_end(&mut self) -> Result<bool, Violation> {
        self.trace.stage = Stage::FinalReads;
        let checkers = self.checkers.take();
        let outcome = check::final_reads(self);
        self.checkers = checkers;
        outcome
    }

    /// Handles a crash: disconnects the clients and notifies the peers.
    fn died(&mut self, at: usize, crash: Crash) {
        self.log(at, || format!("crashed: {crash:?}"));
        self.faults_end = self.faults_end.max(self.now.plus(RESTART_MS));
        self.reschedule_wake(at);
        self.network.forget(at);
        self.receive_replies(at);
        self.read_connections(at);
        self.open.retain(|_, open| open.at != at);
        for other in (0..self.machines.len()).filter(|other| *other != at) {
            *self.believed.at((at, other)) = false;
            match crash {
                Crash::Process => {
                    self.notice(at, other);
                    if !self.network.is_cut(at, other) {
                        let gone = self.machines[at].id;
                        self.event(other, Event::Gone(gone));
                    }
                }
                Crash::Power | Crash::PowerLosesAll => self.notice_later(at, other),
            }
        }
    }
}
