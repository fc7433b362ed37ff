//! The owners of each shard, before and after the current membership change.
//!
//! Invariants: a read asks the old owners; a write meets its level in every owner set that may
//! still serve reads: the old and the new owners of the current view, and the owners in earlier
//! views until they have adopted a later one.

pub(super) mod earlier;

use std::sync::Arc;

use causality::NodeId;
use cells::types::History;
use placement::{Change, Placement, PrimaryMode, ShardCount, ShardId, Transition, View};
use sorted::{CompactSort as _, VecMap, VecSet};

use super::levels::{Owner, OwnerStatus, Owners};
use crate::config::Config;
use earlier::{Earlier, ViewAcks, is_over};

/// The most earlier views kept, more than should ever be unsettled; beyond it the oldest stay.
const EARLIER_COUNT_MAX: usize = 16;

/// The most members whose clocks a node reads.
const TIME_SOURCES_MAX: usize = 16;

/// The owners of every shard, seen from this node.
#[derive(Debug)]
pub(crate) struct Topology {
    me: NodeId,
    shards: ShardCount,
    present: Transition,
    /// Earlier views that other nodes may still use.
    earlier: Vec<Earlier>,
    /// Long-absent nodes, which writes wait for only if they could form a quorum.
    long_absent: VecSet<NodeId>,
    /// The placement under which every owner was last bootstrapped.
    base: Arc<Placement>,
    /// The nodes that must fetch something before the current change is complete.
    gainers: VecSet<NodeId>,
    datacenters: VecMap<NodeId, String>,
    /// Whether this node has always been the only member.
    history: History,
    rows: Vec<Row>,
    has_same_candidates: bool,
    is_one_scope: bool,
    /// This node is a reader of every shard.
    reads_all: bool,
    own_shards: Vec<u16>,
    /// The members in this node's datacenter.
    near: Vec<NodeId>,
    time_sources: Vec<NodeId>,
    /// The empty row for invalid shard numbers, which peers may send.
    nowhere: Row,
}

/// The owners of one shard.
#[derive(Debug, Default)]
struct Row {
    /// The owners that serve reads.
    readers: Owners,
    /// The owner sets in each of which a write must meet its level; the readers are the first.
    sets: Vec<Owners>,
    /// The union of the sets, without nodes that are owners only in settled earlier views.
    everyone: Vec<NodeId>,
    /// The nodes of `everyone`, with their datacenters.
    all: Owners,
    /// The owners of `all`, without this node.
    others: Owners,
    /// The readers in this datacenter, in order of preference as primary.
    candidates: Vec<NodeId>,
}

impl Topology {
    /// Computes the owners under a view.
    pub(crate) fn new(config: &Config, view: &View) -> Result<Self, String> {
        let Config { me, shard_count, .. } = *config;
        let shards = ShardCount::new(u32::from(shard_count)).map_err(|error| error.to_string())?;
        let present = Transition::compute(view, shards).map_err(|error| error.to_string())?;
        let base = Arc::clone(&present.old);
        let mut topology = Self {
            base,
            me,
            shards,
            present,
            earlier: Vec::new(),
            long_absent: VecSet::new(),
            gainers: VecSet::new(),
            datacenters: VecMap::new(),
            history: History::Shared,
            rows: Vec::new(),
            has_same_candidates: false,
            is_one_scope: false,
            reads_all: false,
            own_shards: Vec::new(),
            near: Vec::new(),
            time_sources: Vec::new(),
            nowhere: Row::default(),
        };
        topology.fill(view);
        Ok(topology)
    }

    /// Adopts another view. The previous one counts until its owners have adopted a later one.
    pub(crate) fn adopt_view(&mut self, view: &View) -> Result<(), String> {
        let next = self.transition(view)?;
        let last = std::mem::replace(&mut self.present, next);
        self.keep_earlier(last, view);
        Ok(())
    }

    /// Also counts the owners in an earlier view, which some nodes may still use.
    pub(crate) fn add_earlier_view(&mut self, earlier: &View, view: &View) -> Result<(), String> {
        let earlier = self.transition(earlier)?;
        self.keep_earlier(earlier, view);
        Ok(())
    }

    /// Notes that a node has adopted the current view; it counts from the next [`Self::settle`].
    pub(crate) fn note_adopted(&mut self, node: NodeId) {
        self.earlier.iter_mut().for_each(|earlier| _ = earlier.announced.insert(node));
    }

    /// Notes that every reachable member has adopted the current view, so that only its owners
    /// remain; returns whether that changed anything. Earlier views count for write levels as long
    /// as they may still serve reads.
    pub(crate) fn settle(&mut self, view: &View, heard: ViewAcks) -> Change {
        let change = self.change_when_settled();
        let mut has_changed = !self.earlier.is_empty() && self.long_absent != heard.long_absent;
        for earlier in &mut self.earlier {
            has_changed |= earlier.note(&heard.adopted);
        }
        self.long_absent = heard.long_absent;
        if has_changed {
            self.fill(view);
        }
        change
    }

    /// Drops all earlier views. Returns whether that made a difference.
    pub(crate) fn forget_earlier(&mut self, view: &View) -> Change {
        let change = self.change_when_settled();
        if !self.earlier.is_empty() {
            self.earlier.clear();
            self.fill(view);
        }
        change
    }

    /// Whether settling may change the owners, because an earlier view is still unsettled.
    fn change_when_settled(&self) -> Change {
        match self.earlier.iter().any(|earlier| !earlier.is_settled) {
            true => Change::Changed,
            false => Change::Nothing,
        }
    }

    /// Owners that may still serve reads under an earlier view, which too few nodes have left.
    pub(crate) fn unheard(&self) -> impl Iterator<Item = NodeId> {
        let owners = self.rows.iter().flat_map(|row| &row.sets).flat_map(|set| set.iter());
        owners.filter(|owner| owner.status == OwnerStatus::Unconfirmed).map(|owner| owner.node)
    }

    /// Whether no earlier view can serve reads any more.
    pub(crate) const fn is_settled(&self) -> bool {
        self.earlier.is_empty()
    }

    /// Returns the transition from the current owners to those under `view`.
    pub(crate) fn change_to(&self, view: &View) -> Result<Transition, String> {
        Ok(Transition { old: Arc::clone(&self.present.old), new: self.transition(view)?.new })
    }

    /// The shards that this node serves, but is only about to own under a later view.
    pub(crate) fn regained_in(&self, view: &View) -> Vec<u16> {
        let Ok(Transition { old, .. }) = self.transition(view) else { return Vec::new() };
        let served = (0..self.shards.get()).filter(|shard| self.is_reader(*shard, self.me));
        served.filter(|shard| !old.is_owner(ShardId(*shard), self.me)).collect()
    }

    /// Whether other nodes can ever have written to this node's data.
    pub(crate) const fn history(&self) -> History {
        self.history
    }

    /// The nodes that gain shards in the current view, or keep one that loses copies.
    pub(crate) const fn gainers(&self) -> &VecSet<NodeId> {
        &self.gainers
    }

    /// The owners that keep a shard of which their datacenter will have fewer copies. A write that
    /// a majority has now may be at a minority of them.
    pub(crate) fn keepers(&self, shard: u16) -> impl Iterator<Item = NodeId> {
        let (Transition { old, new }, shard) = (&self.present, ShardId(shard));
        let owners =
            new.datacenters().map(move |name| [old, new].map(|it| it.owners_in(shard, name)));
        let shrinking = owners.filter(|[before, after]| after.len() < before.len());
        shrinking.flat_map(|[before, after]| after.iter().copied().filter(|id| before.contains(id)))
    }

    /// The shard of a key.
    pub(crate) fn shard_of(&self, key: &[u8]) -> u16 {
        self.shards.shard_of_key(key).0
    }

    pub(crate) const fn shard_count(&self) -> u16 {
        self.shards.get()
    }

    /// The shards that a node owns, before or after the current change.
    pub(crate) fn shards_of(&self, node: NodeId) -> Vec<u16> {
        let rows = (0..).zip(&self.rows);
        rows.filter(|(_, row)| row.everyone.contains(&node)).map(|(shard, _)| shard).collect()
    }

    /// The same for this node.
    pub(crate) fn own_shards(&self) -> &[u16] {
        &self.own_shards
    }

    /// The owners that serve reads.
    pub(crate) fn owners(&self, shard: u16) -> Owners {
        Owners::clone(&self.row(shard).readers)
    }

    /// The owner sets in each of which a write must meet its level.
    pub(crate) fn sets(&self, shard: u16) -> &[Owners] {
        &self.row(shard).sets
    }

    /// The other owners that serve reads.
    pub(crate) fn other_readers(&self, shard: u16) -> Vec<NodeId> {
        let readers = self.row(shard).readers.iter().map(|owner| owner.node);
        readers.filter(|node| *node != self.me).collect()
    }

    /// All other owners, old or new: the targets of a write.
    pub(crate) fn other_owners(&self, shard: u16) -> Vec<NodeId> {
        self.row(shard).others.iter().map(|owner| owner.node).collect()
    }

    /// All other owners, old or new, with their datacenters.
    pub(crate) fn others(&self, shard: u16) -> Owners {
        Owners::clone(&self.row(shard).others)
    }

    /// Whether this node is a shard's only owner, old or new.
    pub(crate) fn is_sole_owner(&self, shard: u16) -> bool {
        let row = self.row(shard);
        row.sets.len() == 1 && row.others.is_empty()
    }

    /// The candidates for a shard's fallback nodes in a node's datacenter, best first.
    pub(crate) fn successors(&self, shard: u16, node: NodeId) -> Vec<NodeId> {
        let Some(datacenter) = self.datacenters.get(&node) else { return Vec::new() };
        self.present.old.successors(ShardId(shard), datacenter)
    }

    /// All owners, old or new.
    pub(crate) fn everyone(&self, shard: u16) -> &[NodeId] {
        &self.row(shard).everyone
    }

    /// All owners, old or new, with their datacenters.
    pub(crate) fn all_owners(&self, shard: u16) -> &[Owner] {
        &self.row(shard).all
    }

    pub(crate) fn is_reader(&self, shard: u16, node: NodeId) -> bool {
        self.row(shard).readers.iter().any(|owner| owner.node == node)
    }

    /// Whether this node serves reads of every shard.
    pub(crate) const fn reads_all(&self) -> bool {
        self.reads_all
    }

    /// Whether a node owns a shard, before or after the current change.
    pub(crate) fn is_owner(&self, shard: u16, node: NodeId) -> bool {
        self.everyone(shard).contains(&node)
    }

    /// Whether a node is in this node's datacenter.
    pub(crate) fn is_near(&self, node: NodeId) -> bool {
        self.near.binary_search(&node).is_ok()
    }

    /// The members with which this node agrees on the time: all others, or a sample of many.
    pub(crate) fn time_sources(&self) -> &[NodeId] {
        &self.time_sources
    }

    /// The readers in this datacenter, in order of preference as primary.
    pub(crate) fn candidates(&self, shard: u16) -> &[NodeId] {
        &self.row(shard).candidates
    }

    /// Whether all shards have the same candidates, in the same order.
    pub(crate) const fn has_same_candidates(&self) -> bool {
        self.has_same_candidates
    }

    /// Whether all shards have the same owners, and in each datacenter the same primary.
    pub(crate) const fn is_one_scope(&self) -> bool {
        self.is_one_scope
    }

    /// The owners once the current membership change is complete.
    pub(crate) fn final_owners(&self, shard: u16) -> Vec<NodeId> {
        nodes(&self.present.new, shard)
    }

    /// Sets the base view: the last under which every owner was bootstrapped.
    pub(crate) fn set_base(&mut self, base: &View) -> Result<(), String> {
        self.base = self.transition(base)?.old;
        Ok(())
    }

    /// The owners before the current change, and those in the base view.
    pub(crate) fn earlier_sets(&self, shard: u16) -> [Vec<NodeId>; 2] {
        [nodes(&self.present.old, shard), nodes(&self.base, shard)]
    }

    /// The nodes in either of [`Self::earlier_sets`].
    pub(crate) fn earlier_owners(&self, shard: u16) -> Vec<NodeId> {
        let mut owners = self.earlier_sets(shard).concat();
        owners.compact_sort();
        owners.dedup();
        owners
    }

    fn transition(&self, view: &View) -> Result<Transition, String> {
        Transition::compute(view, self.shards).map_err(|error| error.to_string())
    }

    fn row(&self, shard: u16) -> &Row {
        self.rows.get(usize::from(shard)).unwrap_or(&self.nowhere)
    }

    fn keep_earlier(&mut self, last: Transition, view: &View) {
        if self.earlier.len() < EARLIER_COUNT_MAX {
            self.earlier.push(Earlier::new(last));
        }
        self.fill(view);
    }

    fn fill(&mut self, view: &View) {
        let plan = self.present.plan();
        let tallies = plan.tallies().iter().filter(|(_, tally)| tally.gains > 0);
        let keepers = plan.moves().iter().flat_map(|moved| self.keepers(moved.shard.0));
        self.gainers = tallies.map(|(id, _)| *id).chain(keepers).collect();
        let datacenters = view.members().map(|one| (one.id, one.datacenter.clone()));
        self.datacenters = datacenters.collect();
        // A view also lists former members.
        let names: VecSet<&str> = view.members().map(|member| member.datacenter.as_str()).collect();
        self.history = match (view.members().count(), names.len()) {
            (1, _) => History::Own,
            (_, 1) => History::Shared,
            _ => History::Remote,
        };
        let datacenter = |node: NodeId| {
            let member = view.get(node)?;
            names.iter().position(|name| *name == member.datacenter)
        };
        let mine = datacenter(self.me);
        let owner = |node: NodeId| {
            let datacenter = datacenter(node);
            Owner {
                node,
                datacenter: datacenter.unwrap_or(usize::MAX),
                is_local: datacenter.is_some() && datacenter == mine,
                status: OwnerStatus::Current,
            }
        };
        let mut are_needed = vec![false; self.earlier.len()];
        let rows = (0..self.shards.get()).map(|shard| self.fill_row(shard, owner, &mut are_needed));
        self.rows = rows.collect();
        self.own_shards = self.shards_of(self.me);
        self.reads_all = (0..self.shards.get()).all(|shard| self.is_reader(shard, self.me));
        let mine = self.datacenters.get(&self.me);
        let near = self.datacenters.iter().filter(|(_, datacenter)| Some(*datacenter) == mine);
        self.near = near.map(|(node, _)| *node).collect();
        self.time_sources = time_sources(view, self.me);
        self.rank_candidates(view.settings().now.primaries);
        let mut are_needed = are_needed.into_iter();
        self.earlier.retain(|_| are_needed.next() == Some(true));
    }

    /// Orders the owners of each shard by preference as primary. Unless the cluster is sharded,
    /// the same node comes first, so that all keys of any command have one primary.
    fn rank_candidates(&mut self, primaries: PrimaryMode) {
        for row in &mut self.rows {
            let near = row.readers.iter().filter(|owner| owner.is_local);
            row.candidates = near.map(|owner| owner.node).collect();
        }
        if primaries == PrimaryMode::One {
            self.rows.iter_mut().for_each(|row| row.candidates.compact_sort());
        }
        self.has_same_candidates =
            self.rows.windows(2).all(|two| two[0].candidates == two[1].candidates);
        self.is_one_scope = primaries == PrimaryMode::One
            && self.rows.windows(2).all(|two| two[0].everyone == two[1].everyone);
    }

    /// Computes the owners of a shard, and notes which earlier views still matter.
    fn fill_row(
        &self,
        shard: u16,
        owner: impl Fn(NodeId) -> Owner + Copy,
        are_needed: &mut [bool],
    ) -> Row {
        let tables = |one: &Transition| {
            [&one.old, &one.new].map(|table| {
                let mut owners: Vec<Owner> = nodes(table, shard).into_iter().map(owner).collect();
                owners.compact_sort_by_key(|owner| owner.node);
                owners
            })
        };
        let [now, after] = tables(&self.present);
        let mut everyone: Vec<NodeId> = nodes_in(&now).chain(nodes_in(&after)).collect();
        let mut sets = vec![Owners::from(&now[..])];
        add(&mut sets, after);
        // If two views have the same owners, the later one counts: fewer nodes have left it.
        for (earlier, is_needed) in self.earlier.iter().zip(are_needed).rev() {
            for mut owners in tables(&earlier.transition) {
                if !earlier.is_settled {
                    everyone.extend(nodes_in(&owners));
                    add(&mut sets, owners);
                    *is_needed = true;
                    continue;
                }
                for owner in &mut owners {
                    owner.status = earlier.status(owner.node);
                }
                *is_needed |= !is_over(&owners, &now, &self.long_absent) && add(&mut sets, owners);
            }
        }
        everyone.compact_sort();
        everyone.dedup();
        let readers = nodes(&self.present.old, shard).into_iter().map(owner).collect();
        let all: Owners = everyone.iter().copied().map(owner).collect();
        let others = all.iter().filter(|owner| owner.node != self.me).copied().collect();
        Row { readers, sets, everyone, all, others, candidates: Vec::new() }
    }
}

/// Takes members at equal steps round a ring of datacenters, so that each has its share of the
/// sample. The first is this node's neighbour, so no group of nodes reads only its own clocks.
fn time_sources(view: &View, me: NodeId) -> Vec<NodeId> {
    let others = view.members().filter(|member| member.id != me && !member.state.is_out());
    let mut ring = Vec::from_iter(others.map(|member| (&member.datacenter, member.id)));
    ring.compact_sort();
    let own = view.get(me).map(|member| (&member.datacenter, me));
    let first = ring.partition_point(|place| Some(*place) < own);
    let count = ring.len().min(TIME_SOURCES_MAX);
    let at = |step: usize| ring[(first + step * ring.len() / count) % ring.len()].1;
    let mut sources = Vec::from_iter((0..count).map(at));
    sources.compact_sort();
    sources
}

/// Adds a set of owners unless it is already present; returns whether it was added.
fn add(sets: &mut Vec<Owners>, owners: Vec<Owner>) -> bool {
    let is_new = !sets.iter().any(|known| nodes_in(known).eq(nodes_in(&owners)));
    if is_new {
        sets.push(owners.into());
    }
    is_new
}

fn nodes_in(owners: &[Owner]) -> impl Iterator<Item = NodeId> {
    owners.iter().map(|owner| owner.node)
}

/// The owners of a shard in a placement.
fn nodes(table: &Placement, shard: u16) -> Vec<NodeId> {
    table.owners(ShardId(shard)).collect()
}
