//! A crash is not forgetting: no node loses its rank unless a disk has lost data. It would need
//! every other owner of its datacenter then, and one may stay away.

use crate::world::World;

pub(super) fn check(world: &World<'_>, at: usize) -> Result<(), String> {
    let has_reason = world.data_loss_count > 0 || world.setup.has_changes();
    if !has_reason && world.machines[at].node().is_some_and(|node| node.has_forgotten()) {
        return Err(format!("n{} takes itself for rolled back", at + 1));
    }
    Ok(())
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
