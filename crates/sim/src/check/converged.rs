//! Convergence: all owners of a shard hold the same, by clock and by digest.

use std::collections::BTreeMap;

use node::{Node, ReplicaHealth};

use super::{fallback_actors, ledger};
use crate::describe;
use crate::machine::SimStore;
use crate::world::World;

/// Describes why the cluster has not settled yet; `None` once it has.
pub(crate) fn unsettled_reason(world: &World<'_>) -> Option<String> {
    if let Some(change) = world.change_under_way() {
        return Some(change);
    }
    if !is_converged(world) {
        return Some(difference(world));
    }
    if let Some(unserved) = unserved(world) {
        return Some(unserved);
    }
    fallback_actors::traces(world).or_else(|| ledger::unreported(world))
}

/// Returns whether all nodes are up and equal, and no fallback replica remains. Digests are
/// compared only at equal expiry horizons.
fn is_converged(world: &World<'_>) -> bool {
    let mut first = BTreeMap::new();
    present(world).all(|(_, process)| {
        process.is_some_and(|process| {
            process.status().handoff.fallback_count == 0
                && process.shard_summaries().into_iter().all(|(shard, summary)| {
                    let held = first.entry(shard).or_insert_with(|| summary.clone());
                    held.clock == summary.clock
                        && (held.horizon != summary.horizon || held.digest == summary.digest)
                })
        })
    })
}

/// Returns whether all nodes are equal and serve their shards. A damaged replica does not count,
/// since it will be emptied and rebuilt.
pub(crate) fn is_settled(world: &World<'_>) -> bool {
    is_converged(world) && unserved(world).is_none()
}

/// Describes a difference between owners.
fn difference(world: &World<'_>) -> String {
    let mut first = BTreeMap::new();
    for (id, process) in present(world) {
        let Some(process) = process else { return format!("n{id} is down") };
        for (shard, summary) in process.shard_summaries() {
            let (other, held) = first.entry(shard).or_insert_with(|| (id, summary.clone()));
            if held.clock != summary.clock {
                let (theirs, mine) =
                    (describe::clock(&held.clock), describe::clock(&summary.clock));
                return format!("n{other} has {theirs} of shard {shard}, n{id} {mine}");
            }
            if held.horizon == summary.horizon && held.digest != summary.digest {
                return format!("n{other} and n{id} differ in shard {shard} with equal clocks");
            }
        }
        let kept = process.status().handoff.fallback_count;
        if kept > 0 {
            return format!("n{id} holds hints for {kept} shards");
        }
    }
    "the owners have not converged".into()
}

/// Describes a shard that an owner does not serve.
fn unserved(world: &World<'_>) -> Option<String> {
    present(world).find_map(|(id, process)| {
        let process = process?;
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

fn present<'a>(world: &'a World<'_>) -> impl Iterator<Item = (u32, Option<&'a Node<SimStore>>)> {
    let machines = world.machines.iter().filter(|machine| !machine.is_lost);
    machines.map(|machine| (machine.id.0, machine.process.as_ref()))
}

/// A digest of all nodes' data.
pub(crate) fn digest(world: &World<'_>) -> u128 {
    let processes = world.machines.iter().filter_map(|machine| machine.process.as_ref());
    let summaries = processes.flat_map(|node| node.shard_summaries());
    summaries.fold(0, |sum: u128, (_, summary)| sum.wrapping_mul(31).wrapping_add(summary.digest))
}
