//! Places the shards that the greedy pass left over, by moving other copies.
//!
//! A leftover shard tries its candidates, best first. A full candidate gives up its highest-cost
//! shard that fits another candidate with room. No capacity is exceeded, and few copies leave their
//! preferred owner.

use std::collections::BTreeSet;

use super::{Matching, Ranked, ranked};
use crate::ShardId;
use crate::score::Cost;

/// The shards that each candidate owns, ordered by cost.
type Holdings = Vec<BTreeSet<(Cost, ShardId)>>;

/// One copy that is moved to make room.
struct Relocation {
    shard: ShardId,
    from: Ranked,
    to: Ranked,
}

impl Matching<'_> {
    /// Assigns owners to the `open` shards. Returns the shards that still need a copy.
    pub(super) fn exchange(&mut self, mut open: Vec<ShardId>, raise: u32) -> Vec<ShardId> {
        if open.is_empty() {
            return open;
        }
        open.sort_unstable();
        let mut holdings = self.holdings();
        open.retain(|&shard| {
            while self.is_open(shard) && self.place(shard, raise, &mut holdings) {}
            self.is_open(shard)
        });
        open
    }

    fn holdings(&self) -> Holdings {
        let mut holdings = Holdings::new();
        holdings.resize_with(self.candidates.len(), BTreeSet::new);
        for (taken, shard) in self.taken.iter().zip((0..).map(ShardId)) {
            taken.iter().for_each(|&(cost, index)| {
                holdings[index].insert((cost, shard));
            });
        }
        holdings
    }

    /// Places one copy of a shard. Returns whether it succeeded.
    fn place(&mut self, shard: ShardId, raise: u32, holdings: &mut Holdings) -> bool {
        let mut ranking: Vec<Ranked> = ranked(self.candidates, shard).collect();
        ranking.sort_unstable();
        for (cost, index) in ranking {
            if !self.fits(shard, index, None) {
                continue;
            }
            if !self.has_room(index, raise) {
                let Some(relocation) = self.relocation(index, raise, holdings) else { continue };
                self.relocate(&relocation, holdings);
            }
            self.take(shard, (cost, index));
            holdings[index].insert((cost, shard));
            return true;
        }
        false
    }

    /// Finds a copy to move off a full candidate, and its new owner.
    fn relocation(&self, from: usize, raise: u32, holdings: &Holdings) -> Option<Relocation> {
        let with_room: Vec<usize> =
            (0..self.candidates.len()).filter(|&index| self.has_room(index, raise)).collect();
        holdings[from].iter().rev().find_map(|&(cost, shard)| {
            let fitting = with_room.iter().filter(|&&to| self.fits(shard, to, Some(from)));
            let to = fitting.map(|&to| (self.candidates[to].cost_of(shard), to)).min()?;
            Some(Relocation { shard, from: (cost, from), to })
        })
    }

    fn relocate(&mut self, relocation: &Relocation, holdings: &mut Holdings) {
        let &Relocation { shard, from, to } = relocation;
        self.taken[usize::from(shard.0)].retain(|pair| *pair != from);
        self.loads[from.1] -= 1;
        holdings[from.1].remove(&(from.0, shard));
        self.take(shard, to);
        holdings[to.1].insert((to.0, shard));
    }
}
