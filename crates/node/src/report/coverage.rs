//! Which shards can be read and written now, and which have fewer copies than they should.

use api::Level;
use storage::Store;

use crate::cluster::levels::Requirement;
use crate::node::Node;

/// The reported levels, weakest first.
const LEVELS: [Level; 5] =
    [Level::LocalOne, Level::LocalQuorum, Level::Quorum, Level::EachQuorum, Level::All];

/// The availability of all shards, judged by this node's links.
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

impl Node<dyn Store> {
    /// Computes the availability of every shard.
    #[must_use]
    pub fn coverage(&self) -> Coverage {
        let shards = 0..self.cx.config.shard_count;
        let is_there = |node| self.cx.is_reachable(node);
        let is_met = |shard, level| {
            Requirement::across(level, self.cx.write_sets(shard)).can_be_met(is_there)
        };
        let unavailable = LEVELS
            .map(|level| (level, shards.clone().filter(|shard| !is_met(*shard, level)).count()));
        Coverage { shards: shards.len(), unavailable: unavailable.to_vec() }
    }
}
