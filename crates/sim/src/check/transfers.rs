//! Safe shard transfers: a node drops its replica only when every owner has all its data; members
//! are removed only at the operator's request; and with no membership change in progress, all nodes
//! agree on the placement and each has exactly the shards that it owns.

use std::collections::{BTreeMap, BTreeSet};

use causality::{Clock, NodeId};
use placement::{MemberState, Placement, ShardCount, ShardId, View, ViewHash};

use crate::describe;
use crate::machine::SimStore;
use crate::world::World;

#[derive(Default)]
pub(super) struct Transfers {
    /// The clocks of each node's replicas after its last turn, by shard.
    held: BTreeMap<usize, BTreeMap<u16, Clock>>,
    /// The clocks of the shards that each node has dropped or lost and not held since.
    former_clocks: BTreeMap<(usize, u16), Clock>,
    /// The open clocks that each node had when `held` was last updated.
    open_clocks: BTreeMap<usize, Vec<(u16, Clock)>>,
    /// Each node's view at the end of its last turn.
    views: BTreeMap<usize, (ViewHash, View)>,
}

impl Transfers {
    pub(super) fn data_lost(&mut self, world: &World<'_>, at: usize) {
        // A permanently lost machine keeps its entry: peers may act on its earlier reports.
        if !world.machines[at].is_lost {
            // Peers cannot know of the loss until the node is back.
            let lost = self.held.remove(&at).unwrap_or_default().into_iter();
            self.former_clocks.extend(lost.map(|(shard, clock)| ((at, shard), clock)));
        }
    }

    pub(super) fn turned(&mut self, world: &World<'_>, at: usize) -> Result<(), String> {
        let Some(process) = &world.machines[at].node() else { return Ok(()) };
        let hash = process.view_hash();
        let is_same = |known: &Vec<(u16, Clock)>| {
            process.clocks().eq(known.iter().map(|(shard, clock)| (*shard, clock)))
        };
        // Most turns change nothing that is judged here.
        if self.open_clocks.get(&at).is_some_and(is_same)
            && self.views.get(&at).is_some_and(|(known, _)| *known == hash)
            && self.held.get(&at).is_some_and(|held| held.len() == process.clocks().count())
        {
            return Ok(());
        }
        self.open_clocks.insert(at, process.open_clocks());
        let before = self.held.remove(&at).unwrap_or_default();
        let now = process.shard_summaries().into_iter();
        // A node that regains a shard is responsible for it once it has fetched it; until
        // then, the nodes it handed the shard to are.
        let now = now.filter(|(shard, _)| {
            let is_back = self.former_clocks.contains_key(&(at, *shard));
            before.contains_key(shard) || !is_back || !process.is_fetching(*shard)
        });
        let now: BTreeMap<u16, Clock> =
            now.map(|(shard, summary)| (shard, summary.clock)).collect();
        self.former_clocks.retain(|(by, shard), _| *by != at || !now.contains_key(shard));
        let dropped = before.into_iter().filter(|(shard, _)| !now.contains_key(shard));
        for (shard, clock) in dropped {
            self.check_dropped(world, at, process, shard, &clock)?;
            self.former_clocks.insert((at, shard), clock);
        }
        self.held.insert(at, now);
        if self.views.get(&at).is_none_or(|(known, _)| *known != hash) {
            check_removals(world, process)?;
            self.views.insert(at, (hash, process.roster().view));
        }
        Ok(())
    }

    /// Checks that every future owner, in the dropping node's view, has the dropped data. If the
    /// view changed in this turn, the previous one is accepted too.
    fn check_dropped(
        &self,
        world: &World<'_>,
        at: usize,
        process: &node::Node<SimStore>,
        shard: u16,
        clock: &Clock,
    ) -> Result<(), String> {
        let judged = self.check_owners(world, process, &process.roster().view, shard, clock);
        match self.views.get(&at) {
            Some((_, before)) if judged.is_err() => {
                self.check_owners(world, process, before, shard, clock).or(judged)
            }
            _ => judged,
        }
    }

    fn check_owners(
        &self,
        world: &World<'_>,
        process: &node::Node<SimStore>,
        view: &View,
        shard: u16,
        clock: &Clock,
    ) -> Result<(), String> {
        let from = process.id().0;
        for owner in owners(world, &view.settled(), shard)? {
            let at = world.index(owner);
            let held = self.held.get(&at).and_then(|held| held.get(&shard));
            // The owner may already have handed the shard off under a newer view.
            let held = held.or_else(|| self.former_clocks.get(&(at, shard)));
            let missing = clock.difference(held.unwrap_or(&Clock::new()));
            // Late operations of a retired actor are minted again under new dots.
            let is_renamed = |actor| {
                let process = world.machines[at].node();
                process.is_none_or(|process| process.has_retired(shard, actor))
            };
            if held.is_none() || !missing.iter().all(|(actor, _)| is_renamed(actor)) {
                let held = held.map_or_else(|| "nothing".into(), describe::clock);
                let (to, gave) = (owner.0, describe::clock(clock));
                return Err(format!(
                    "n{from} dropped shard {shard} with {gave}, of which n{to} has {held}"
                ));
            }
        }
        Ok(())
    }
}

/// The owners of a shard by a view; computed independently of the nodes.
fn owners(world: &World<'_>, view: &View, shard: u16) -> Result<Vec<NodeId>, String> {
    let count =
        ShardCount::new(u32::from(world.setup.shards)).map_err(|error| error.to_string())?;
    let table = Placement::compute(view, view.settings().now.copies(), count);
    let table = table.map_err(|error| error.to_string())?;
    Ok(table.owners(ShardId(shard)).collect())
}

fn check_removals(world: &World<'_>, process: &node::Node<SimStore>) -> Result<(), String> {
    let removed = process.members().into_iter();
    let mut removed = removed.filter(|member| member.state.is_out());
    match removed.find(|member| !world.orders.dismissed.contains(&member.id)) {
        Some(member) => Err(format!("n{} was removed without a request", member.id.0)),
        None => Ok(()),
    }
}

/// How many owners a shard has when no membership change is in progress. A datacenter can have
/// fewer members than copies if a replacement was itself lost while joining.
fn owner_count(process: &node::Node<SimStore>) -> usize {
    let mut members: BTreeMap<String, usize> = BTreeMap::new();
    for member in process.members().into_iter().filter(|one| one.state == MemberState::Active) {
        *members.entry(member.datacenter).or_default() += 1;
    }
    members.values().map(|count| (*count).min(usize::from(process.settings().now.copies()))).sum()
}

pub(super) fn check_ownership(world: &World<'_>) -> Result<(), String> {
    let mut agreed: Option<Vec<Vec<NodeId>>> = None;
    for machine in &world.machines {
        let Some(process) = machine.node() else { continue };
        let (id, owners) = (machine.id.0, process.owners());
        let expected = owner_count(&process);
        for (shard, owners) in owners.iter().enumerate() {
            let distinct: BTreeSet<&NodeId> = owners.iter().collect();
            if distinct.len() != expected || owners.len() != expected {
                return Err(format!("shard {shard} has the owners {owners:?}, not {expected}"));
            }
        }
        if *agreed.get_or_insert_with(|| owners.clone()) != owners {
            return Err(format!("n{id} disagrees on the placement"));
        }
        let held = process.shard_summaries().into_iter().map(|(shard, _)| shard);
        let held: BTreeSet<u16> = held.collect();
        let owned = (0u16..).zip(&owners).filter(|(_, owners)| owners.contains(&machine.id));
        let owned: BTreeSet<u16> = owned.map(|(shard, _)| shard).collect();
        if held != owned {
            return Err(format!("n{id} holds {held:?} and owns {owned:?}"));
        }
    }
    Ok(())
}
