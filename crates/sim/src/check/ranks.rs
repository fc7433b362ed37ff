//! A crash is not forgetting: no node loses its rank unless a disk has lost data. It would need
//! every other owner of its datacenter then, and one may stay away.

use std::collections::BTreeSet;

use crate::world::World;

#[derive(Default)]
pub(super) struct Ranks {
    /// The machines that have emptied a replica because they could not read it.
    emptied: BTreeSet<usize>,
}

impl Ranks {
    pub(super) fn check(&mut self, world: &World<'_>, at: usize) -> Result<(), String> {
        let Some(node) = world.machines[at].node() else { return Ok(()) };
        if world.data_loss_count > 0 || world.setup.has_changes() || !node.has_forgotten() {
            return Ok(());
        }
        if world.setup.may_empty_replicas() && node.verification().counts.rebuilt > 0 {
            self.emptied.insert(at);
        }
        let is_emptied = self.emptied.contains(&at);
        is_emptied.ok_or_else(|| format!("n{} takes itself for rolled back", at + 1))
    }
}

/// A loss strands the datacenter's stock in every bounded counter.
pub(super) fn check_no_false_loss(world: &World<'_>, at: usize) -> Result<(), String> {
    let Some(node) = world.machines[at].node() else { return Ok(()) };
    // The only replica of a datacenter is its majority, and is emptied if it cannot be read.
    let is_alone = world.setup.datacenters[world.machines[at].datacenter] == 1;
    let has_reason = world.data_loss_count > 0 || is_alone && world.setup.may_empty_replicas();
    if !has_reason && node.lost_quorums().next().is_some() {
        return Err(format!("n{} says that a majority has lost its data", at + 1));
    }
    Ok(())
}
