//! Convergence: all owners of a shard have equal clocks and digests.

use std::collections::BTreeMap;

use node::ReplicaHealth;

use super::{fallback_actors, ledger};
use crate::describe;
use crate::resources::MemoryLimit;
use crate::world::World;

/// Describes why the cluster has not settled yet; `None` once it has.
pub(crate) fn unsettled_reason(world: &World<'_>) -> Option<String> {
    unsettled_data(world).or_else(|| {
        let node = world.processes().find(|node| node.is_unordered())?;
        Some(format!("n{} still says that it is unordered", node.id().0))
    })
}

/// Whether all that is left is for nodes to notice that they are in order again.
pub(crate) fn is_only_unordered(world: &World<'_>) -> bool {
    unsettled_data(world).is_none()
}

fn unsettled_data(world: &World<'_>) -> Option<String> {
    let reason = world.change_under_way().or_else(|| difference(world)).or_else(|| unserved(world));
    let reason = reason.or_else(|| overfull(world)).or_else(|| short_of_no_memory(world));
    reason.or_else(|| fallback_actors::traces(world)).or_else(|| ledger::unreported(world))
}

/// Returns whether all nodes are equal and serve their shards. A damaged replica does not count,
/// since it will be emptied and rebuilt.
pub(crate) fn is_settled(world: &World<'_>) -> bool {
    difference(world).is_none() && unserved(world).is_none()
}

/// Describes a node that is down, a difference between owners, a proposal or a fallback replica.
/// Digests are compared only at equal expiry horizons.
fn difference(world: &World<'_>) -> Option<String> {
    let mut first = BTreeMap::new();
    for machine in world.machines.iter().filter(|machine| !machine.is_lost) {
        let id = machine.id.0;
        let Some(process) = machine.node() else { return Some(format!("n{id} is down")) };
        for (shard, summary) in process.shard_summaries() {
            let (other, held) = first.entry(shard).or_insert_with(|| (id, summary.clone()));
            if held.clock != summary.clock {
                let (theirs, mine) =
                    (describe::clock(&held.clock), describe::clock(&summary.clock));
                return Some(format!("n{other} has {theirs} of shard {shard}, n{id} {mine}"));
            }
            if held.horizon == summary.horizon && held.digest != summary.digest {
                return Some(format!(
                    "n{other} and n{id} differ in shard {shard} with equal clocks"
                ));
            }
        }
        if process.has_undecided() {
            return Some(format!("n{id} has proposals that are not decided"));
        }
        let kept = process.handoff().fallback_count;
        if kept > 0 {
            return Some(format!("n{id} holds hints for {kept} shards"));
        }
    }
    None
}

/// Describes a shard that an owner does not serve.
fn unserved(world: &World<'_>) -> Option<String> {
    world.processes().find_map(|process| {
        let id = process.id().0;
        if process.is_starting() {
            return Some(format!("n{id} does not serve yet"));
        }
        let progress = process.progress();
        if progress.shards_done < progress.shards_total {
            return Some(format!("n{id} is still fetching shards"));
        }
        let is_damaged = |shard: &u16| process.health(*shard) == Some(ReplicaHealth::Damaged);
        let shard = (0..world.setup.shards).find(is_damaged)?;
        Some(format!("n{id} does not serve shard {shard}"))
    })
}

/// Describes a node that is still evicting, or is above `maxmemory` although it may evict any key.
fn overfull(world: &World<'_>) -> Option<String> {
    if let Some(node) = world.processes().find(|node| node.evictions_under_way() > 0) {
        return Some(format!("n{} waits for evictions", node.id().0));
    }
    let limit = world.memory_limit.filter(MemoryLimit::evicts_any_key)?;
    let node = world.processes().find(|node| node.data_size().bytes > limit.bytes)?;
    Some(format!("n{} has {} bytes of {}", node.id().0, node.data_size().bytes, limit.bytes))
}

/// Describes a node that refuses writes for `maxmemory`, although no node is above it.
fn short_of_no_memory(world: &World<'_>) -> Option<String> {
    let limit = world.memory_limit?;
    let node = world.processes().find(|node| node.is_out_of_memory())?;
    let has_room = world.processes().all(|node| node.data_size().bytes <= limit.bytes);
    has_room.then(|| format!("n{} refuses writes, although every node has room", node.id().0))
}

/// A digest of all nodes' data.
pub(crate) fn digest(world: &World<'_>) -> u128 {
    let summaries = world.processes().flat_map(|node| node.shard_summaries());
    summaries.fold(0, |sum: u128, (_, summary)| sum.wrapping_mul(31).wrapping_add(summary.digest))
}
