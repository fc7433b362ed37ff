//! No two leases overlap: at no instant may two nodes of a datacenter run the calls of one shard,
//! each judging by its own clock. A paused process counts, since it could wake at once.

use crate::world::World;

/// Checks the leases of a node that has just had a turn. Only a turn begins or extends a lease.
pub(super) fn check(world: &World<'_>, at: usize, leased: &[u16]) -> Result<(), String> {
    if leased.is_empty() {
        return Ok(());
    }
    let datacenter = world.machines[at].datacenter;
    for (other, machine) in world.machines.iter().enumerate() {
        if other != at
            && machine.datacenter == datacenter
            && let Some(shard) =
                machine.leased_shards(world.now).iter().find(|it| leased.contains(it))
        {
            return Err(format!("n{} and n{} have the lease of shard {shard}", at + 1, other + 1));
        }
    }
    Ok(())
}
