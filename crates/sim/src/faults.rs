//! How each fault is drawn, begins and ends. Faults may overlap, even two of a kind on one node.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use fastrand::Rng;
use storage::Crash;

use crate::aimed::Aim;
use crate::machine::{Backup, Machine};
use crate::operator::Change;
use crate::setup::Setup;
use crate::world::{Due, RESTART_MS, START, STARTUP, World};

/// The faults that are enabled by default.
pub(crate) const DEFAULT_FAULTS: [&str; 13] = [
    "cut", "crash", "tear", "pause", "jump", "slow", "clog", "wipe", "restore", "double", "rot",
    "full", "flush",
];

/// The faults that leave a disk with other bytes than its node has written.
pub(crate) const DAMAGING_FAULTS: [&str; 3] = ["rot", "misdirect", "lie"];

/// The maximum size of a clock jump.
pub(crate) const JUMP_MS_MAX: u64 = 5_000;

/// In runs with the fault `low`, a node with less free space refuses writes, but not removals.
pub(crate) const FREE_BYTES_MIN: u64 = 1 << 20;

/// The maximum error of a wrong date.
const DATE_OFF_MS_MAX: i64 = 24 * 3_600_000;

/// A temporary fault. Its debug text is its line in the trace.
#[derive(Debug)]
pub(crate) enum Fault {
    /// Directed links are cut.
    Cut { ways: Vec<(usize, usize)>, span_ms: u64 },
    /// A primary is cut off from its own datacenter only, and that from all others: they see its
    /// last writes, and its successor does not.
    Split { datacenter: usize, span_ms: u64, ways: RefCell<Vec<(usize, usize)>> },
    /// Everything sent over some directed links takes longer.
    Slow { ways: Vec<(usize, usize)>, by_ms: i64, span_ms: u64 },
    /// Messages from one node to another are held back, and arrive together when the fault ends.
    Clog { from: usize, to: usize, span_ms: u64 },
    /// Processes are killed, or their machines lose power.
    Crash { nodes: Vec<usize>, kind: Crash, span_ms: u64 },
    /// A process gets SIGTERM: it hands its shards over, answers its clients and closes its store.
    Stop { node: usize, span_ms: u64 },
    /// Machines lose power for a moment. One boots with a date that is hours off, until the fault
    /// ends, unless another clock is wrong already.
    Reboot { nodes: Vec<usize>, wrong: usize, by_ms: i64, span_ms: u64 },
    /// A torn write: a process dies in the middle of a disk operation, `changes` from now.
    Tear { node: usize, changes: u64 },
    /// A process is paused; its events are queued meanwhile.
    Pause { node: usize, span_ms: u64 },
    /// A long turn: a process is paused, but says that it is busy.
    Work { node: usize, span_ms: u64 },
    /// An operator asks a node to take over as primary.
    Move { node: usize },
    /// A second process is started on a directory that is in use.
    Double { node: usize },
    /// A wall clock is moved ahead or back by seconds.
    Jump { node: usize, by_ms: i64, span_ms: u64 },
    /// Wall clocks are hours off.
    Date { nodes: Vec<usize>, by_ms: i64, span_ms: u64 },
    /// A machine comes back with an empty disk.
    Wipe { node: usize, span_ms: u64, is_under_way: Cell<bool> },
    /// A backup is taken when the fault starts, and restored when it ends.
    Restore { node: usize, span_ms: u64, backup: RefCell<Option<Backup>> },
    /// Bit rot: one bit flips on a stopped machine's disk.
    Rot { node: usize, seed: u64, span_ms: u64 },
    /// A disk is full after `room` more bytes.
    Full { node: usize, room: u64, span_ms: u64 },
    /// A disk's `fsync` returns an error.
    Flush { node: usize, span_ms: u64 },
    /// A disk completes no flush and no read until the fault ends.
    Stall { node: usize, span_ms: u64 },
    /// Every read of one file returns an error.
    Unreadable { node: usize, seed: u64, span_ms: u64 },
    /// A disk's next write lands at another offset of its file.
    Misdirect { node: usize, offset: u64 },
    /// A disk's `fsync` returns success and does nothing. The power fails when the fault ends.
    Lie { node: usize, span_ms: u64 },
    /// A fault, and when that ends, others. Faults that are drawn one by one seldom line up so.
    Chain { first: Rc<Self>, next: Vec<Rc<Self>> },
    /// Nothing happens, as a step of a chain.
    Wait { span_ms: u64 },
    /// Whichever node is primary then gets a fault, after a delay.
    Aimed { aim: Aim, seed: u64, span_ms: u64 },
    /// A node joins, leaves, is replaced or removed.
    Members { change: Change, seed: u64 },
}

impl Fault {
    /// Draws one of the faults that a setup allows; there must be one.
    pub(crate) fn draw(rng: &mut Rng, setup: &Setup) -> Self {
        let count = setup.node_count();
        let node = |rng: &mut Rng| rng.usize(0..count);
        let one_or_all = |rng: &mut Rng, odds: u8| match rng.u8(0..odds) {
            0 => (0..count).collect(),
            _ => vec![node(rng)],
        };
        // From a few milliseconds to the whole run.
        let span = |rng: &mut Rng| match rng.u8(0..8) {
            0 => rng.u64(1..50),
            1 => setup.duration_ms,
            2..5 if setup.has_outages => rng.u64(5_000..15_000),
            _ => rng.u64(50..4_000),
        };
        let name = setup.faults[rng.usize(0..setup.faults.len())];
        match name {
            "cut" => Self::Cut { ways: draw_cut(rng, setup), span_ms: span(rng) },
            "split" => Self::Split {
                datacenter: rng.usize(..setup.datacenters.len()),
                span_ms: rng.u64(1_000..4_000),
                ways: RefCell::default(),
            },
            "slow" => {
                let (from, is_one, only) = (node(rng), rng.bool(), node(rng));
                let others = (0..count).filter(|to| *to != from && (!is_one || *to == only));
                let ways = others.map(|to| (from, to)).collect();
                Self::Slow { ways, by_ms: rng.i64(10..1_500), span_ms: span(rng) }
            }
            "clog" => Self::Clog { from: node(rng), to: node(rng), span_ms: span(rng) },
            "crash" => Self::Crash {
                nodes: one_or_all(rng, 10),
                kind: [Crash::Process, Crash::Power, Crash::PowerLosesAll][rng.usize(0..3)],
                span_ms: span(rng),
            },
            "kill" => {
                Self::Crash { nodes: one_or_all(rng, 4), kind: Crash::Process, span_ms: span(rng) }
            }
            "flap" | "amnesia" | "brownout" => draw_chain(name, rng, setup),
            "stop" => Self::Stop { node: node(rng), span_ms: span(rng) },
            "reboot" => draw_reboot(span(rng), rng, setup),
            "tear" => Self::Tear { node: node(rng), changes: rng.u64(1..40) },
            "pause" => Self::Pause { node: node(rng), span_ms: span(rng) },
            "work" => Self::Work { node: node(rng), span_ms: rng.u64(200..3_000) },
            "move" => Self::Move { node: node(rng) },
            "double" => Self::Double { node: node(rng) },
            "jump" => {
                let by_ms = rng.i64(-JUMP_MS_MAX.cast_signed()..=JUMP_MS_MAX.cast_signed());
                Self::Jump { node: node(rng), by_ms, span_ms: span(rng) }
            }
            "date" => Self::Date {
                nodes: one_or_all(rng, 4),
                by_ms: rng.i64(-DATE_OFF_MS_MAX..=DATE_OFF_MS_MAX),
                span_ms: span(rng),
            },
            "members" => {
                use Change::{Join, Leave, Remove, Replace, Reshard};
                let change = [Join, Join, Leave, Leave, Replace, Remove, Reshard][rng.usize(0..7)];
                Self::Members { change, seed: rng.u64(..) }
            }
            "primary" => Self::Aimed { aim: Aim::draw(rng), seed: rng.u64(..), span_ms: 0 },
            _ => Self::draw_of_disk(name, rng, node, span),
        }
    }

    fn draw_of_disk(
        name: &str,
        rng: &mut Rng,
        node: impl Fn(&mut Rng) -> usize,
        span: impl Fn(&mut Rng) -> u64,
    ) -> Self {
        match name {
            "stall" => Self::Stall { node: node(rng), span_ms: span(rng) },
            "unreadable" => {
                Self::Unreadable { node: node(rng), seed: rng.u64(..), span_ms: span(rng) }
            }
            "misdirect" => Self::Misdirect { node: node(rng), offset: rng.u64(..2_000) },
            "lie" => Self::Lie { node: node(rng), span_ms: span(rng) },
            "wipe" => {
                Self::Wipe { node: node(rng), span_ms: span(rng), is_under_way: Cell::new(false) }
            }
            "restore" => {
                Self::Restore { node: node(rng), span_ms: span(rng), backup: RefCell::new(None) }
            }
            "rot" => Self::Rot { node: node(rng), seed: rng.u64(..), span_ms: span(rng) },
            "full" => Self::Full { node: node(rng), room: rng.u64(0..4_000), span_ms: span(rng) },
            "low" => {
                Self::Full { node: node(rng), room: FREE_BYTES_MIN * 5 / 8, span_ms: span(rng) }
            }
            "flush" => Self::Flush { node: node(rng), span_ms: span(rng) },
            _ => panic!("unknown fault `{name}`"),
        }
    }

    /// Cuts nodes off from all others, both ways.
    pub(crate) fn cut_off(nodes: &[usize], setup: &Setup, span_ms: u64) -> Self {
        Self::Cut { ways: both_ways(links_out_of(nodes, setup)), span_ms }
    }

    /// This fault, and others that begin when it ends.
    pub(crate) fn then(self, next: impl IntoIterator<Item = Self>) -> Self {
        Self::Chain { first: Rc::new(self), next: next.into_iter().map(Rc::new).collect() }
    }

    pub(crate) fn span_ms(&self) -> u64 {
        match *self {
            Self::Chain { ref first, .. } => first.span_ms(),
            Self::Cut { span_ms, .. }
            | Self::Split { span_ms, .. }
            | Self::Slow { span_ms, .. }
            | Self::Clog { span_ms, .. }
            | Self::Crash { span_ms, .. }
            | Self::Stop { span_ms, .. }
            | Self::Wait { span_ms }
            | Self::Reboot { span_ms, .. }
            | Self::Stall { span_ms, .. }
            | Self::Unreadable { span_ms, .. }
            | Self::Lie { span_ms, .. }
            | Self::Pause { span_ms, .. }
            | Self::Work { span_ms, .. }
            | Self::Jump { span_ms, .. }
            | Self::Date { span_ms, .. }
            | Self::Wipe { span_ms, .. }
            | Self::Restore { span_ms, .. }
            | Self::Rot { span_ms, .. }
            | Self::Full { span_ms, .. }
            | Self::Aimed { span_ms, .. }
            | Self::Flush { span_ms, .. } => span_ms,
            Self::Tear { .. }
            | Self::Misdirect { .. }
            | Self::Move { .. }
            | Self::Double { .. }
            | Self::Members { .. } => 0,
        }
    }

    /// Starts the fault.
    pub(crate) fn inject(&self, world: &mut World<'_>) {
        match *self {
            Self::Cut { ref ways, .. } => world.cut(ways),
            Self::Split { datacenter, ref ways, .. } => {
                ways.replace(links_of_split(world, datacenter));
                world.cut(&ways.borrow());
            }
            Self::Slow { ref ways, by_ms, .. } => {
                ways.iter().for_each(|way| world.network.slow(*way, by_ms));
            }
            Self::Clog { from, to, .. } => world.network.clog((from, to)),
            Self::Crash { ref nodes, kind, .. } => {
                nodes.iter().for_each(|node| world.keep_down(*node, kind));
            }
            Self::Stop { node, .. } => world.stop(node),
            Self::Reboot { ref nodes, wrong, by_ms, .. } => world.reboot(nodes, wrong, by_ms),
            Self::Tear { node, changes } => world.machines[node].die_soon(changes),
            Self::Pause { node, .. } => {
                world.machines[node].paused += 1;
                world.reschedule_wake(node);
            }
            Self::Work { node, span_ms } => {
                Self::Pause { node, span_ms }.inject(world);
                world.keep_busy(node, world.now.plus(span_ms));
            }
            Self::Move { node } => world.machines[node].take_over(world.now),
            Self::Double { node } => world.start_twice(node),
            Self::Jump { node, by_ms, .. } => {
                world.machines[node].clock.jump(by_ms);
                world.reschedule_wake(node);
            }
            Self::Date { ref nodes, by_ms, .. } => {
                nodes.iter().for_each(|node| world.machines[*node].clock.jump(by_ms));
            }
            Self::Wipe { node, ref is_under_way, .. } => {
                is_under_way.set(may_wipe(world, node));
                if is_under_way.get() {
                    world.keep_down(node, Crash::Process);
                    world.machines[node].wipe();
                    world.record_data_loss(node);
                }
            }
            Self::Restore { node, ref backup, .. } => {
                backup.replace(world.machines[node].backup());
                world.crash(node, Crash::Process);
                world.boot(node);
            }
            Self::Rot { node, seed, .. } => {
                world.keep_down(node, Crash::Process);
                world.machines[node].rot(&mut Rng::with_seed(seed));
                world.record_data_loss(node);
            }
            Self::Full { node, room, .. } => world.machines[node].fill(room),
            Self::Flush { node, .. } => world.machines[node].stop_flushing(),
            Self::Stall { node, span_ms } => world.stall(node, span_ms),
            Self::Unreadable { node, seed, .. } => {
                world.machines[node].fail_reads(&mut Rng::with_seed(seed));
            }
            Self::Misdirect { node, offset } => world.betray(node).misdirect(offset),
            Self::Lie { node, .. } => world.betray(node).lie(),
            Self::Chain { ref first, .. } => first.inject(world),
            Self::Aimed { .. } | Self::Wait { .. } => {}
            Self::Members { change, seed } => {
                world.begin_change(change, &mut Rng::with_seed(seed));
            }
        }
    }

    /// Ends the fault.
    pub(crate) fn end(&self, world: &mut World<'_>) {
        match *self {
            Self::Cut { ref ways, .. } => ways.iter().for_each(|&(from, to)| world.heal(from, to)),
            Self::Split { ref ways, .. } => {
                ways.take().into_iter().for_each(|(from, to)| world.heal(from, to));
            }
            Self::Slow { ref ways, by_ms, .. } => {
                ways.iter().for_each(|way| world.network.slow(*way, -by_ms));
            }
            Self::Clog { from, to, .. } => world.network.unclog(world.now, (from, to)),
            Self::Crash { ref nodes, .. } => nodes.iter().for_each(|node| world.release(*node)),
            Self::Pause { node, .. } | Self::Work { node, .. } => {
                let machine = &mut world.machines[node];
                machine.paused -= 1;
                if machine.paused == 0 {
                    for event in std::mem::take(&mut machine.waiting) {
                        world.event(node, event);
                    }
                    world.reschedule_wake(node);
                }
            }
            Self::Jump { node, .. } => {
                world.machines[node].clock.jump(0);
                world.reschedule_wake(node);
            }
            Self::Date { ref nodes, .. } => {
                nodes.iter().for_each(|node| world.machines[*node].clock.jump(0));
            }
            Self::Wipe { node, ref is_under_way, .. } => {
                if is_under_way.take() {
                    world.release(node);
                }
            }
            Self::Restore { node, ref backup, .. } => {
                if let Some(backup) = backup.take() {
                    world.crash(node, Crash::Process);
                    world.machines[node].restore(backup, world.setup);
                    world.has_gone_back_unnoticed |= !world.setup.announces_restores;
                    world.record_data_loss(node);
                    world.boot(node);
                }
            }
            Self::Rot { node, .. } | Self::Stop { node, .. } => world.release(node),
            Self::Chain { ref first, ref next } => {
                first.end(world);
                if world.now < START.plus(world.setup.duration_ms) {
                    next.iter().for_each(|fault| world.inject(Rc::clone(fault)));
                }
            }
            Self::Reboot { wrong, .. } => world.machines[wrong].clock.jump(0),
            Self::Lie { node, .. } => {
                world.power_cut(node, Crash::Power);
                world.machines[node].stop_lying();
            }
            Self::Aimed { aim, seed, .. } => world.aim(aim, &mut Rng::with_seed(seed)),
            Self::Full { node, .. } | Self::Flush { node, .. } | Self::Unreadable { node, .. } => {
                world.machines[node].heal();
            }
            Self::Tear { .. }
            | Self::Stall { .. }
            | Self::Wait { .. }
            | Self::Misdirect { .. }
            | Self::Move { .. }
            | Self::Double { .. }
            | Self::Members { .. } => {}
        }
    }
}

impl World<'_> {
    /// Crashes a machine, which does not start again before it is released.
    pub(crate) fn keep_down(&mut self, at: usize, crash: Crash) {
        self.machines[at].held += 1;
        self.crash(at, crash);
    }

    /// Cuts a machine's power for a moment.
    pub(crate) fn power_cut(&mut self, at: usize, crash: Crash) {
        self.crash(at, crash);
        self.after(RESTART_MS, Due::Restart(at));
    }

    /// Returns a machine whose disk is about to lose flushed data without an error.
    fn betray(&mut self, at: usize) -> &mut Machine {
        self.has_gone_back_unnoticed = true;
        &mut self.machines[at]
    }

    fn reboot(&mut self, nodes: &[usize], wrong: usize, by_ms: i64) {
        if !self.machines.iter().any(|machine| machine.clock.is_set_wrong()) {
            self.machines[wrong].clock.jump(by_ms);
        }
        nodes.iter().for_each(|at| self.power_cut(*at, Crash::Power));
    }

    fn stall(&mut self, at: usize, span_ms: u64) {
        // A job that has begun to wait cannot be woken when the faults end.
        let end = START.plus(self.setup.duration_ms);
        self.machines[at].stall(self.now.plus(span_ms).min(end));
    }

    fn start_twice(&mut self, at: usize) {
        let machine = &self.machines[at];
        if machine.is_up() && machine.starts_twice(self.setup) {
            self.fail(STARTUP, format!("n{} was started twice", at + 1));
        }
    }

    /// Has a process stop in good order. It does not start again before it is released.
    fn stop(&mut self, at: usize) {
        self.machines[at].held += 1;
        self.machines[at].begin_stop(self.now);
        self.reschedule_wake(at);
    }

    fn release(&mut self, at: usize) {
        self.machines[at].held -= 1;
        self.boot(at);
    }
}

/// A wipe is skipped if wrong wall clocks could outvote the nodes that are left to tell the time.
/// In some setups it also waits until the last lost disk is made up for: the loss of a majority
/// would excuse every lost write for the rest of the run.
fn may_wipe(world: &World<'_>, node: usize) -> bool {
    if world.setup.loses_one_disk_at_a_time && world.has_emptied_neighbour(node) {
        return false;
    }
    let mut others = world.machines.iter().enumerate().filter(|(at, _)| *at != node).peekable();
    !world.setup.faults.contains(&"date")
        || others.peek().is_some() && others.all(|(_, machine)| machine.knows_time())
}

/// Draws faults that follow each other.
fn draw_chain(name: &str, rng: &mut Rng, setup: &Setup) -> Fault {
    let mut nodes = Vec::from_iter(setup.nodes_of(rng.usize(..setup.datacenters.len())));
    rng.shuffle(&mut nodes);
    let node = |index: usize| nodes[index % nodes.len()];
    match name {
        // A link is down for long enough to be noticed as an outage, comes back, and fails again.
        "flap" => {
            let ways = draw_cut(rng, setup);
            let again = Fault::Cut { ways: ways.clone(), span_ms: rng.u64(4_000..8_000) };
            let pause = Fault::Wait { span_ms: rng.u64(200..2_500) }.then([again]);
            Fault::Cut { ways, span_ms: rng.u64(4_000..9_000) }.then([pause])
        }
        // One replica falls behind. Of those that are ahead, one loses its disk and one goes down.
        "amnesia" => {
            let wipe = Fault::Wipe { node: node(1), span_ms: 50, is_under_way: Cell::new(false) };
            let span_ms = rng.u64(1..6_000);
            let kill = Fault::Crash { nodes: vec![node(2)], kind: Crash::Process, span_ms };
            Fault::cut_off(&[node(0)], setup, rng.u64(300..2_000)).then([wipe, kill])
        }
        // A disk is full, and its machine is switched off and on again.
        _ => {
            let crash = Fault::Crash { nodes: vec![node(0)], kind: Crash::Power, span_ms: 50 };
            let room = rng.u64(..8_000);
            Fault::Full { node: node(0), room, span_ms: rng.u64(200..3_000) }.then([crash])
        }
    }
}

/// Draws the reboot of a machine of the first datacenter, or of all its machines.
fn draw_reboot(span_ms: u64, rng: &mut Rng, setup: &Setup) -> Fault {
    // The first machine is the likeliest to be elected.
    let wrong = if rng.bool() { 0 } else { rng.usize(setup.nodes_of(0)) };
    let nodes = if rng.u8(..3) > 0 { setup.nodes_of(0).collect() } else { vec![wrong] };
    // A clock that is ahead does more harm than one that is behind.
    let by_ms = rng.i64(-DATE_OFF_MS_MAX / 4..=DATE_OFF_MS_MAX);
    Fault::Reboot { nodes, wrong, by_ms, span_ms }
}

/// Draws a cut around a node, around a datacenter, anywhere, or between two nodes; in one direction
/// or in both.
fn draw_cut(rng: &mut Rng, setup: &Setup) -> Vec<(usize, usize)> {
    let nodes = 0..setup.node_count();
    let around = |inside: Vec<usize>| links_out_of(&inside, setup);
    // Most outages are those of a whole datacenter.
    let choices_count = if setup.has_outages && setup.datacenters.len() > 1 { 7 } else { 4 };
    let ways = match rng.u8(0..choices_count) {
        0 => around(vec![rng.usize(nodes)]),
        1 | 4.. => around(setup.nodes_of(rng.usize(0..setup.datacenters.len())).collect()),
        2 => around(nodes.filter(|_| rng.bool()).collect()),
        _ => {
            let (from, to) = (rng.usize(nodes.clone()), rng.usize(nodes));
            if from == to { Vec::new() } else { vec![(from, to)] }
        }
    };
    if rng.u8(0..3) == 0 { ways } else { both_ways(ways) }
}

/// The links that separate the rest of a datacenter from its primary and from all other nodes.
fn links_of_split(world: &World<'_>, datacenter: usize) -> Vec<(usize, usize)> {
    let rest: Vec<usize> =
        world.setup.nodes_of(datacenter).filter(|at| !world.is_primary(*at)).collect();
    both_ways(links_out_of(&rest, world.setup))
}

/// The links from some nodes to all others.
fn links_out_of(nodes: &[usize], setup: &Setup) -> Vec<(usize, usize)> {
    let others = (0..setup.node_count()).filter(|node| !nodes.contains(node));
    nodes.iter().flat_map(|from| others.clone().map(|to| (*from, to))).collect()
}

fn both_ways(ways: Vec<(usize, usize)>) -> Vec<(usize, usize)> {
    ways.into_iter().flat_map(|(from, to)| [(from, to), (to, from)]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::Trace;

    /// Shrinking runs the same faults again, after a run that stopped in the middle of them.
    #[test]
    fn a_skipped_wipe_does_not_end_the_wipe_of_an_earlier_run() {
        let setup = Setup { datacenters: vec![1], ..Setup::default() };
        let wipe = Fault::Wipe { node: 0, span_ms: 1, is_under_way: Cell::new(false) };
        wipe.inject(&mut World::start(1, &setup, Trace::new(None)));
        let setup = Setup { faults: vec!["date"], ..setup };
        let mut world = World::start(1, &setup, Trace::new(None));
        wipe.inject(&mut world);
        wipe.end(&mut world);
        assert_eq!(world.data_loss_count, 0);
    }
}
