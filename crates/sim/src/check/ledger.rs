//! The ledger is accurate: a peer has every write that the ledger records for it, and every write
//! is eventually reported. After data loss on a disk, the check is suspended until all owners are
//! equal again.

use std::cell::Ref;
use std::collections::BTreeMap;

use causality::{Clock, Dot, Incarnation, NodeId};

use crate::machine::SimStore;
use crate::world::World;

/// A node, and its clocks in shard order.
type NodeClocks<'a> = (Ref<'a, node::Node<SimStore>>, Vec<(u16, Clock)>);

/// The incarnation and the clocks with which each node last started.
#[derive(Default)]
pub(super) struct Starts(BTreeMap<NodeId, (Incarnation, BTreeMap<u16, Clock>)>);

impl Starts {
    pub(super) fn note(&mut self, world: &World<'_>, at: usize) {
        let machine = &world.machines[at];
        let clocks = machine.node().into_iter().flat_map(|node| node.open_clocks()).collect();
        self.0.insert(machine.id, (Incarnation(machine.files.incarnation.get()), clocks));
    }

    /// Whether its minter started without an operation, as one that it only held. If it comes back,
    /// the ledger does not track it: it was never acknowledged.
    fn is_forgotten(&self, shard: u16, dot: Dot) -> bool {
        self.0.get(&dot.actor.node()).is_some_and(|(incarnation, clocks)| {
            let was_held = clocks.get(&shard).is_none_or(|clock| clock.contains(dot));
            dot.actor.incarnation() < *incarnation && !was_held
        })
    }
}

pub(super) fn check(world: &World<'_>, starts: &Starts) -> Result<(), String> {
    let up: Vec<NodeClocks<'_>> =
        world.processes().map(|process| (Ref::clone(&process), process.open_clocks())).collect();
    let may_empty_replicas = world.setup.may_empty_replicas();
    for mine in &up {
        let me = mine.0.id();
        for theirs in up.iter().filter(|(peer, _)| peer.id() != me) {
            // A replica that cannot be read stops serving, is emptied, and is fetched again.
            let is_rebuilt = |shard| may_empty_replicas && !theirs.0.serves(shard);
            let is_untracked = |shard, dot| starts.is_forgotten(shard, dot) || is_rebuilt(shard);
            let peer = theirs.0.id();
            let (lacking, behind) =
                (lacking(mine, theirs, &is_untracked), mine.0.writes_behind(peer));
            if lacking.len() as u64 > behind {
                let (me, peer) = (me.0, peer.0);
                return Err(format!(
                    "n{me} reports {behind} writes that n{peer} lacks, of {lacking:?}"
                ));
            }
        }
    }
    Ok(())
}

/// The node's own operations that a peer lacks, in the shards that both own.
fn lacking(
    (process, mine): &NodeClocks<'_>,
    (peer, theirs): &NodeClocks<'_>,
    is_untracked: &dyn Fn(u16, Dot) -> bool,
) -> Vec<(u16, Dot)> {
    let me: NodeId = process.id();
    let mut lacking = Vec::new();
    for (shard, clock) in mine {
        let Ok(at) = theirs.binary_search_by_key(shard, |(shard, _)| *shard) else { continue };
        for (actor, counters) in clock.difference(&theirs[at].1).iter() {
            if actor.node() != me || node::is_fallback_actor(actor) || node::is_late_actor(actor) {
                continue;
            }
            // An actor that the peer has retired is not in its open clock.
            let dots = counters.iter().map(|counter| Dot::new(actor, counter));
            let dots = dots.filter(|dot| !process.is_unfinished(*shard, *dot));
            let dots = dots.filter(|dot| !is_untracked(*shard, *dot));
            let dots = dots.filter(|dot| !peer.has_applied(*shard, *dot));
            lacking.extend(dots.map(|dot| (*shard, dot)));
        }
    }
    lacking
}

/// Writes that a node has not reported; `None` when all are.
pub(super) fn unreported(world: &World<'_>) -> Option<String> {
    let open = world.processes().find(|process| process.open_writes() > 0)?;
    let behind = world.machines.iter().map(|machine| (machine.id, open.writes_behind(machine.id)));
    let behind = behind.filter(|(_, count)| *count > 0);
    let behind: Vec<String> = behind.map(|(peer, count)| format!("n{}: {count}", peer.0)).collect();
    let (me, count, behind) = (open.id().0, open.open_writes(), behind.join(", "));
    Some(format!("n{me} has not reported {count} writes, which others lack ({behind})"))
}
