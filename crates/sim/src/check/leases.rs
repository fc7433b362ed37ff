//! No two leases overlap: at no instant may two nodes of a datacenter run the calls of one shard,
//! each judging by its own clock. A paused process counts, since it could wake at once.

use crate::world::World;

/// Checks the leases of a node that has just had a turn. Only a turn begins or extends a lease.
pub(super) fn check(world: &World<'_>, at: usize) -> Result<(), String> {
    let leased_at = |at: usize| {
        let machine = &world.machines[at];
        let now = machine.clock.monotonic(world.now);
        machine.node().map(|node| node.leased_shards(now)).unwrap_or_default()
    };
    let own = leased_at(at);
    if own.is_empty() {
        return Ok(());
    }
    let datacenter = world.machines[at].datacenter;
    for other in 0..world.machines.len() {
        if other != at
            && world.machines[other].datacenter == datacenter
            && let Some(shard) = leased_at(other).into_iter().find(|shard| own.contains(shard))
        {
            return Err(format!("n{} and n{} have the lease of shard {shard}", at + 1, other + 1));
        }
    }
    Ok(())
}
