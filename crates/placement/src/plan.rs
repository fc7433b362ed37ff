//! A plan: what would move between two placements, to be shown before it is done.

use causality::NodeId;
use sorted::VecMap;

use crate::{Placement, ShardId};

/// What changes for one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The shard.
    pub shard: ShardId,
    /// Members that gain the shard.
    pub gains: Vec<NodeId>,
    /// Members that lose the shard.
    pub losses: Vec<NodeId>,
}

/// What changes for one member, counted in shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Shards owned in the old placement.
    pub before: u32,
    /// Shards owned in the new placement.
    pub after: u32,
    /// Shards that it has to fetch.
    pub gains: u32,
    /// Shards that it may drop.
    pub losses: u32,
}

/// What would move between two placements.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    moves: Vec<Move>,
    tallies: VecMap<NodeId, Tally>,
}

impl Plan {
    /// Compares two placements.
    ///
    /// # Panics
    ///
    /// They have different numbers of shards.
    #[must_use]
    pub fn between(old: &Placement, new: &Placement) -> Self {
        assert_eq!(old.shards(), new.shards(), "the number of shards never changes");
        let mut plan = Self::default();
        for (id, before) in old.loads() {
            plan.tallies.entry(id).or_default().before = before;
        }
        for (id, after) in new.loads() {
            plan.tallies.entry(id).or_default().after = after;
        }
        for shard in old.shards().shards() {
            let missing_in = |other: &Placement, one: &Placement| -> Vec<NodeId> {
                one.owners(shard).filter(|id| !other.is_owner(shard, *id)).collect()
            };
            let (gains, losses) = (missing_in(old, new), missing_in(new, old));
            if !gains.is_empty() || !losses.is_empty() {
                plan.add(Move { shard, gains, losses });
            }
        }
        plan
    }

    fn add(&mut self, one: Move) {
        for id in &one.gains {
            self.tallies.entry(*id).or_default().gains += 1;
        }
        for id in &one.losses {
            self.tallies.entry(*id).or_default().losses += 1;
        }
        self.moves.push(one);
    }

    /// Returns the shards whose owners change, ascending.
    #[must_use]
    pub fn moves(&self) -> &[Move] {
        &self.moves
    }

    /// Returns what changes for each member of either placement.
    #[must_use]
    pub const fn tallies(&self) -> &VecMap<NodeId, Tally> {
        &self.tallies
    }

    /// Returns how many copies of shards have to be fetched.
    #[must_use]
    pub fn fetch_count(&self) -> u64 {
        self.tallies.values().map(|tally| u64::from(tally.gains)).sum()
    }
}
