//! Equal clocks mean equal state: two owners with the same applied operations and the same expiry
//! horizon have the same versions, unless one knows that it has lost some. Checked periodically.

use std::collections::BTreeMap;

use causality::Millis;
use node::ReplicaHealth;

use crate::world::World;

pub(super) fn check(world: &World<'_>) -> Result<(), String> {
    let mut held: BTreeMap<(u16, Millis), Vec<(usize, wire::shard::Summary)>> = BTreeMap::new();
    for (at, machine) in world.machines.iter().enumerate() {
        let Some(process) = machine.node() else { continue };
        for (shard, summary) in process.shard_summaries() {
            let health = process.health(shard);
            if matches!(health, Some(ReplicaHealth::Damaged | ReplicaHealth::Repairing)) {
                continue;
            }
            let others = held.entry((shard, summary.horizon)).or_default();
            let unequal = |(_, other): &&(usize, wire::shard::Summary)| {
                other.clock == summary.clock && other.digest != summary.digest
            };
            if let Some((other, _)) = others.iter().find(unequal) {
                return Err(format!(
                    "shard {shard} at n{} and n{}: clock {:?} at both",
                    other + 1,
                    at + 1,
                    summary.clock
                ));
            }
            others.push((at, summary));
        }
    }
    Ok(())
}
