//! Wiped directories: a machine comes back with an empty disk.

use std::cell::Cell;
use std::rc::Rc;

use fastrand::Rng;
use storage::Crash;

use super::{Fault, any_node, span};
use crate::setup::Setup;
use crate::world::World;

#[derive(Debug)]
struct Wipe {
    node: usize,
    span_ms: u64,
    is_under_way: Cell<bool>,
}

pub(super) fn draw(rng: &mut Rng, setup: &Setup) -> Rc<dyn Fault> {
    let (node, span_ms) = (any_node(rng, setup), span(rng, setup));
    Rc::new(Wipe { node, span_ms, is_under_way: Cell::new(false) })
}

impl Fault for Wipe {
    fn span_ms(&self) -> u64 {
        self.span_ms
    }

    fn inject(&self, world: &mut World<'_>) -> Result<(), String> {
        // Skip the wipe if only wrong wall clocks would be left to restore cluster time from.
        let others = world.machines.iter().enumerate().filter(|(at, _)| *at != self.node);
        let is_time_known = others.into_iter().any(|(_, machine)| machine.knows_time());
        if !is_time_known && world.machines.iter().any(|machine| machine.clock.is_set_wrong()) {
            return Ok(());
        }
        self.is_under_way.set(true);
        world.machines[self.node].held += 1;
        world.crash(self.node, Crash::Process);
        world.machines[self.node].wipe();
        world.record_data_loss(self.node);
        Ok(())
    }

    fn end(&self, world: &mut World<'_>) -> Result<(), String> {
        if !self.is_under_way.take() {
            return Ok(());
        }
        world.machines[self.node].held -= 1;
        world.boot(self.node)
    }
}
