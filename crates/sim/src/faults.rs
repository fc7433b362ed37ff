//! Fault injection, one file per fault. Faults may overlap, even two of a kind on one node.

mod clog;
mod crash;
mod cut;
mod date;
mod double;
mod flush;
mod full;
mod jump;
mod members;
mod pause;
mod restore;
mod rot;
mod slow;
mod tear;
mod wipe;

use std::fmt;
use std::rc::Rc;

use fastrand::Rng;

use crate::plan::Outage;
use crate::setup::Setup;
use crate::world::World;

pub(crate) use crash::kill;
pub(crate) use cut::cut_off;
pub(crate) use jump::JUMP_MS_MAX;

/// A temporary fault. Its debug text is its line in the trace.
pub(crate) trait Fault: fmt::Debug {
    fn span_ms(&self) -> u64;

    /// Starts the fault. An error fails the run, for example if a node cannot restart.
    fn inject(&self, world: &mut World<'_>) -> Result<(), String>;

    fn end(&self, world: &mut World<'_>) -> Result<(), String>;
}

/// A named generator of faults.
struct FaultKind {
    name: &'static str,
    draw: fn(&mut Rng, &Setup) -> Rc<dyn Fault>,
}

/// The faults that are enabled by default.
const DEFAULT_FAULTS: [FaultKind; 13] = [
    FaultKind { name: "cut", draw: cut::draw },
    FaultKind { name: "crash", draw: crash::draw },
    FaultKind { name: "tear", draw: tear::draw },
    FaultKind { name: "pause", draw: pause::draw },
    FaultKind { name: "jump", draw: jump::draw },
    FaultKind { name: "slow", draw: slow::draw },
    FaultKind { name: "clog", draw: clog::draw },
    FaultKind { name: "wipe", draw: wipe::draw },
    FaultKind { name: "restore", draw: restore::draw },
    FaultKind { name: "double", draw: double::draw },
    FaultKind { name: "rot", draw: rot::draw },
    FaultKind { name: "full", draw: full::draw },
    FaultKind { name: "flush", draw: flush::draw },
];

/// Opt-in faults: membership changes, wall clocks that are hours off, and process kills without a
/// reboot.
const OPT_IN_FAULTS: [FaultKind; 3] = [
    FaultKind { name: "members", draw: members::draw },
    FaultKind { name: "date", draw: date::draw },
    FaultKind { name: "kill", draw: crash::draw_kill },
];

/// The names of the default faults.
pub(crate) fn names() -> Vec<&'static str> {
    DEFAULT_FAULTS.iter().map(|kind| kind.name).collect()
}

/// Draws one of the faults that a setup allows; there must be one.
pub(crate) fn draw(rng: &mut Rng, setup: &Setup) -> Rc<dyn Fault> {
    let name = setup.faults[rng.usize(0..setup.faults.len())];
    let kind = DEFAULT_FAULTS.iter().chain(&OPT_IN_FAULTS).find(|kind| kind.name == name);
    let kind = kind.unwrap_or_else(|| panic!("unknown fault `{name}`"));
    (kind.draw)(rng, setup)
}

/// Draws a duration, from a few milliseconds to the whole run.
fn span(rng: &mut Rng, setup: &Setup) -> u64 {
    match rng.u8(0..8) {
        0 => rng.u64(1..50),
        1 => setup.duration_ms,
        _ => rng.u64(50..4_000),
    }
}

/// The machine indices of an outage's nodes.
pub(crate) fn indices(outage: &Outage) -> Vec<usize> {
    outage.nodes.iter().map(|number| *number as usize - 1).collect()
}

fn any_node(rng: &mut Rng, setup: &Setup) -> usize {
    rng.usize(0..setup.node_count())
}
