//! Wrong dates: the wall clock of one node, or of all, is hours off for a while.

use std::rc::Rc;

use fastrand::Rng;

use super::{Fault, any_node, span};
use crate::setup::Setup;
use crate::world::World;

/// How far the date is off at most.
const OFF_MS_MAX: i64 = 24 * 3_600_000;

#[derive(Debug)]
struct Date {
    nodes: Vec<usize>,
    by_ms: i64,
    span_ms: u64,
}

pub(super) fn draw(rng: &mut Rng, setup: &Setup) -> Rc<dyn Fault> {
    let nodes = match rng.u8(0..4) {
        0 => (0..setup.node_count()).collect(),
        _ => vec![any_node(rng, setup)],
    };
    let by_ms = rng.i64(-OFF_MS_MAX..=OFF_MS_MAX);
    Rc::new(Date { nodes, by_ms, span_ms: span(rng, setup) })
}

impl Fault for Date {
    fn span_ms(&self) -> u64 {
        self.span_ms
    }

    fn inject(&self, world: &mut World<'_>) -> Result<(), String> {
        self.nodes.iter().for_each(|node| world.machines[*node].clock.jump(self.by_ms));
        Ok(())
    }

    fn end(&self, world: &mut World<'_>) -> Result<(), String> {
        self.nodes.iter().for_each(|node| world.machines[*node].clock.jump(0));
        Ok(())
    }
}
