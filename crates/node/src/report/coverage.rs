//! Which shards can be read and written now, and which have fewer copies than they should.

use std::cell::LazyCell;

use api::Level;
use causality::{Instant, NodeId};
use sorted::CompactSort as _;
use storage::Store;

use crate::calls::fallback_nodes::fallback_nodes;
use crate::cluster::levels::meet_level;
use crate::cluster::liveness::Liveness;
use crate::context::Context;
use crate::node::Node;

/// The reported levels, weakest first.
const LEVELS: [Level; 5] =
    [Level::LocalOne, Level::LocalQuorum, Level::Quorum, Level::EachQuorum, Level::All];

/// The availability of all shards, judged by this node's links and by gossip.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// How many shards there are.
    pub shards: usize,
    /// By level, the number of shards with too few reachable owners.
    pub unavailable: Vec<(Level, usize)>,
}

impl Coverage {
    /// Returns how many shards cannot be read or written at a level.
    #[must_use]
    pub fn unavailable_at(&self, level: Level) -> usize {
        self.unavailable.iter().find(|(held, _)| *held == level).map_or(0, |(_, count)| *count)
    }

    /// Returns how many shards have at least one unreachable owner.
    #[must_use]
    pub fn under_replicated(&self) -> usize {
        self.unavailable_at(Level::All)
    }
}

/// Which owners count for a level. The few that may not are found once, since a large cluster has
/// thousands of copies and this is asked every second.
struct Witnesses<'a> {
    cx: &'a Context,
    level: Level,
    /// Both are in ascending order.
    down: Vec<NodeId>,
    with_low_ranks: Vec<NodeId>,
}

impl<'a> Witnesses<'a> {
    fn new(cx: &'a Context, level: Level, silent: &[NodeId]) -> Self {
        let mut down = silent.to_vec();
        let mut with_low_ranks = vec![cx.config.me];
        for (node, peer) in &cx.peers {
            if !peer.is_linked || cx.liveness(*node) == Liveness::Down {
                down.push(*node);
            } else if !peer.standing.ranks.is_empty() {
                with_low_ranks.push(*node);
            }
        }
        down.compact_sort();
        with_low_ranks.compact_sort();
        Self { cx, level, down, with_low_ranks }
    }

    /// A process that hangs keeps its links, and so does one that has lost its data.
    fn counts(&self, node: NodeId, shard: u16) -> bool {
        self.down.binary_search(&node).is_err()
            && (self.with_low_ranks.binary_search(&node).is_err()
                || self.cx.is_witness(node, shard, self.level))
    }

    fn can_meet(&self, shard: u16) -> bool {
        meet_level(self.level, self.cx.write_sets(shard), |node| self.counts(node, shard))
    }
}

impl Node<dyn Store> {
    /// Computes the availability of every shard.
    #[must_use]
    pub fn coverage(&self) -> Coverage {
        let unavailable = LEVELS.map(|level| (level, self.unavailable_at(level, &[]))).to_vec();
        Coverage { shards: self.cx.config.shard_count.into(), unavailable }
    }

    /// Returns how many shards have too few owners in reach for a level. The driver may know of
    /// `silent` nodes, given in ascending order, before gossip does.
    #[must_use]
    pub fn unavailable_at(&self, level: Level, silent: &[NodeId]) -> usize {
        let witnesses = Witnesses::new(&self.cx, level, silent);
        (0..self.cx.config.shard_count).filter(|shard| !witnesses.can_meet(*shard)).count()
    }

    /// Like [`Self::unavailable_at`], but in a sloppy quorum fallback nodes count for owners.
    #[must_use]
    pub fn unserved_at(&self, level: Level, silent: &[NodeId]) -> usize {
        let witnesses = Witnesses::new(&self.cx, level, silent);
        let is_served = |shard| {
            let replaced = fallback_nodes(&self.cx, shard);
            let is_replaced = |node| replaced.iter().any(|one| one.owner == node);
            let counts = |node| witnesses.counts(node, shard) || is_replaced(node);
            meet_level(level, self.cx.write_sets(shard), counts)
        };
        (0..self.cx.config.shard_count).filter(|shard| !is_served(*shard)).count()
    }

    /// Returns how many shards have a majority in this datacenter, and yet no primary.
    #[must_use]
    pub fn shards_without_primary(&self, now: Instant, silent: &[NodeId]) -> usize {
        let primaries = &self.coordinator.primaries;
        let is_led =
            |shard| primaries.leads(now, shard) || primaries.primary_of(now, shard).is_some();
        let vacant = (0..self.cx.config.shard_count).filter(|shard| !is_led(*shard));
        let witnesses = LazyCell::new(|| Witnesses::new(&self.cx, Level::LocalQuorum, silent));
        vacant.filter(|shard| witnesses.can_meet(*shard)).count()
    }

    /// Returns for how long a peer has said nothing except that it is busy, if that is long.
    #[must_use]
    pub fn stalled_ms(&self, now: Instant, peer: NodeId) -> Option<u64> {
        self.cx.peers.get(&peer)?.stalled_ms(now)
    }

    /// Returns how many shards have such a peer as their primary.
    #[must_use]
    pub fn shards_with_stalled_primary(&self, now: Instant) -> usize {
        let primary_of = |shard| self.coordinator.primaries.primary_of(now, shard);
        let primaries = (0..self.cx.config.shard_count).filter_map(primary_of);
        primaries.filter_map(|primary| self.stalled_ms(now, primary)).count()
    }
}
