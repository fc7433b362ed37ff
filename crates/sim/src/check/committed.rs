//! A committed write is never forgotten by those who vouch for it, unless a majority of its
//! datacenter has lost data.
//!
//! - A node that gains a lease has every write that was committed in its datacenter.
//! - A node with an empty disk serves a shard again only when it has every write that was committed
//!   there before the loss: from then on it counts as one of the majority that has the write.

use std::collections::BTreeMap;

use causality::{Actor, Dot};

use crate::machine::SimStore;
use crate::world::World;

/// By shard, the last committed counter of each actor.
type LastCommits = BTreeMap<u16, BTreeMap<Actor, u64>>;

#[derive(Default)]
pub(super) struct Committed {
    /// By machine, the shard and the last dot of each part that it has proposed.
    proposed: BTreeMap<usize, Vec<(u16, Dot)>>,
    /// By datacenter.
    committed: BTreeMap<usize, LastCommits>,
    /// By machine, the shards whose lease it had after its last turn.
    leased: BTreeMap<usize, Vec<u16>>,
    /// By emptied machine, what it must have before it serves.
    owed: BTreeMap<usize, LastCommits>,
}

impl Committed {
    pub(super) fn started(&mut self, at: usize) {
        self.proposed.remove(&at);
        self.leased.remove(&at);
    }

    pub(super) fn data_lost(&mut self, world: &World<'_>, at: usize) {
        let machine = &world.machines[at];
        if machine.is_empty() {
            let committed = self.committed.get(&machine.datacenter);
            self.owed.insert(at, committed.cloned().unwrap_or_default());
        }
    }

    pub(super) fn turned(
        &mut self,
        world: &World<'_>,
        at: usize,
        leased: Vec<u16>,
    ) -> Result<(), String> {
        let machine = &world.machines[at];
        let Some(node) = machine.node() else { return Ok(()) };
        if world.may_have_lost_writes() || node.has_unfinished_writes() {
            return Ok(());
        }
        let committed = self.committed.entry(machine.datacenter).or_default();
        let proposed = self.proposed.entry(at).or_default();
        for (shard, dot) in proposed.drain(..) {
            // A replica whose rewind has failed still shows its proposals, and serves no more.
            if node.serves(shard) && node.has_applied(shard, dot) && !node.is_proposed(shard, dot) {
                let last = committed.entry(shard).or_default().entry(dot.actor).or_default();
                *last = dot.counter.max(*last);
            }
        }
        for part in node.ordered_proposals().flat_map(|(_, parts)| parts) {
            proposed.extend(part.ops.last_dot().map(|dot| (part.shard.0, dot)));
        }
        let before = self.leased.entry(at).or_default();
        if *before != leased {
            for shard in leased.iter().filter(|shard| !before.contains(shard)) {
                if let Some(dot) = committed.get(shard).and_then(|it| lacking(&node, *shard, it)) {
                    return Err(format!("n{} leads shard {shard} without {dot}", at + 1));
                }
            }
            *before = leased;
        }
        let Some(owed) = self.owed.get_mut(&at) else { return Ok(()) };
        for (shard, lasts) in owed.extract_if(.., |shard, _| node.serves(*shard)) {
            marks::hit!(emptied_replica_serves_again);
            if let Some(dot) = lacking(&node, shard, &lasts) {
                return Err(format!("n{} serves shard {shard} again without {dot}", at + 1));
            }
        }
        Ok(())
    }
}

/// A committed dot that a node lacks. Those of a retired actor may have got other dots.
fn lacking(node: &node::Node<SimStore>, shard: u16, lasts: &BTreeMap<Actor, u64>) -> Option<Dot> {
    let mut dots = lasts.iter().map(|(actor, counter)| Dot::new(*actor, *counter));
    dots.find(|dot| !node.has_applied(shard, *dot) && !node.has_retired(shard, dot.actor))
}
