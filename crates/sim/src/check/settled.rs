//! No call is still pending at the end of a run.

use super::{Checker, Shown};
use crate::world::World;

pub(super) struct Settled;

impl Checker for Settled {
    fn name(&self) -> &'static str {
        "no pending calls"
    }

    fn end(&mut self, world: &World<'_>, shown: &Shown) -> Result<(), String> {
        let process = world.machines[shown.at].process.as_ref();
        match process.map(|node| node.status()) {
            Some(status) if status.waiting_count > 0 => {
                Err(format!("n{} still waits: {}", status.id.0, status.waiting_count))
            }
            _ => Ok(()),
        }
    }
}
