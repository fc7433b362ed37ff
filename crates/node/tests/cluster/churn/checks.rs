//! Invariants of the settled cluster.

use std::collections::{BTreeMap, BTreeSet};

use api::{Operation, Outcome};
use causality::NodeId;
use placement::MemberState;

use super::clients::{call, counter_key, members_of, set_key};
use super::sim::Sim;

/// Checks membership, shard placement, set contents and counter values.
pub fn everything(sim: &mut Sim) -> Result<(), String> {
    no_unrequested_removals(sim)?;
    shards_are_only_on_their_owners(sim)?;
    sets_hold_acked_members(sim)?;
    counters_are_exact(sim)
}

fn no_unrequested_removals(sim: &Sim) -> Result<(), String> {
    let processes = sim.machines.iter().filter_map(|machine| machine.process.as_ref());
    for member in processes.flat_map(|node| node.members()) {
        let is_gone = member.state.is_out();
        // A member may have crashed after storing a change but before replying.
        if is_gone && !sim.dismissed.contains(&member.id) && sim.tally.crashed == 0 {
            return Err(format!("{:?} was removed without a request", member.id));
        }
    }
    Ok(())
}

fn shards_are_only_on_their_owners(sim: &Sim) -> Result<(), String> {
    let processes = || sim.machines.iter().filter_map(|machine| machine.process.as_ref());
    let Some(first) = processes().next() else { return Err("no node is up".into()) };
    let (owners, members) = (first.owners(), first.members());
    let mut in_datacenters: BTreeMap<&str, usize> = BTreeMap::new();
    for member in members.iter().filter(|member| member.state == MemberState::Active) {
        *in_datacenters.entry(&member.datacenter).or_default() += 1;
    }
    let copies = usize::from(sim.settings.replication);
    let expected: usize = in_datacenters.values().map(|count| (*count).min(copies)).sum();
    for (shard, owners) in owners.iter().enumerate() {
        let distinct: BTreeSet<&NodeId> = owners.iter().collect();
        if distinct.len() != expected || owners.len() != expected {
            return Err(format!("shard {shard} has the owners {owners:?}, not {expected}"));
        }
    }
    for machine in &sim.machines {
        let Some(node) = &machine.process else { continue };
        if node.owners() != owners {
            return Err(format!("n{} has a different placement", machine.id.0));
        }
        let held: BTreeSet<u16> = node.shard_summaries().iter().map(|(shard, _)| *shard).collect();
        let owned = (0u16..).zip(&owners).filter(|(_, owners)| owners.contains(&machine.id));
        let owned: BTreeSet<u16> = owned.map(|(shard, _)| shard).collect();
        if held != owned {
            return Err(format!("n{} holds {held:?} and owns {owned:?}", machine.id.0));
        }
    }
    Ok(())
}

fn sets_hold_acked_members(sim: &mut Sim) -> Result<(), String> {
    for (key, acked) in sim.clients.members.clone() {
        for at in sim.present() {
            let outcome = sim.call_and_wait(at, call(set_key(key), Operation::SetMembers))?;
            let lost: Vec<u32> = acked.difference(&members_of(&outcome)).copied().collect();
            if !lost.is_empty() {
                let id = sim.machines[at].id;
                return Err(format!("{id:?} has lost {lost:?} of s{key}: {outcome:?}"));
            }
        }
    }
    Ok(())
}

fn counters_are_exact(sim: &mut Sim) -> Result<(), String> {
    for (key, (acked, attempted)) in sim.clients.counters.clone() {
        for at in sim.present() {
            let outcome = sim.call_and_wait(at, call(counter_key(key), Operation::Get))?;
            let shown = match &outcome {
                Outcome::Nothing => 0,
                Outcome::Value(value) => std::str::from_utf8(value).unwrap().parse().unwrap(),
                other => return Err(format!("n{key}: {other:?}")),
            };
            // An unacknowledged increment may have been applied, at most once.
            if !(acked..=attempted).contains(&shown) {
                return Err(format!("n{key} is {shown}, not {acked} to {attempted}"));
            }
        }
    }
    Ok(())
}
