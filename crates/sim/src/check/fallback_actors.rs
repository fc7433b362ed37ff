//! Fallback replicas leave no trace: once all their writes are handed off, no clock contains a
//! fallback actor. Two exceptions: a node that lost its data cannot retire its fallback actor, and
//! if all owners of a shard were restored from backups, none remembers that it was retired.

use causality::Actor;

use crate::machine::Machine;
use crate::world::World;

pub(super) fn check(world: &World<'_>, at: usize) -> Result<(), String> {
    traces_at(world, &world.machines[at]).map_or(Ok(()), Err)
}

/// Describes a remaining fallback replica or actor, if any.
pub(super) fn traces(world: &World<'_>) -> Option<String> {
    world.machines.iter().find_map(|machine| traces_at(world, machine))
}

fn traces_at(world: &World<'_>, machine: &Machine) -> Option<String> {
    let process = machine.node()?;
    let fallbacks = process.handoff().fallback_count;
    if fallbacks > 0 {
        return Some(format!("n{} still has {fallbacks} fallback replicas", machine.id.0));
    }
    let is_left = |actor: Actor| {
        node::is_fallback_actor(actor) && !world.with_data_loss.contains(&actor.node())
    };
    process.open_clocks().into_iter().find_map(|(shard, clock)| {
        let (actor, _) = clock.iter().find(|(actor, _)| is_left(*actor))?;
        let text = || format!("n{} tracks {actor} in shard {shard}", machine.id.0);
        is_remembered(world, shard).then(text)
    })
}

/// Whether some node that has never lost data has a replica of the shard.
fn is_remembered(world: &World<'_>, shard: u16) -> bool {
    let mut sound = world.processes().filter(|node| !world.with_data_loss.contains(&node.id()));
    sound.any(|node| node.open_clocks().into_iter().any(|(held, _)| held == shard))
}
