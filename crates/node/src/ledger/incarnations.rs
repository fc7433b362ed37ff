//! Open writes by shard and by the incarnation of this node that minted them.
//!
//! Each acknowledgement looks its write up, so shards index an array. Nearly all writes are of the
//! current incarnation, so a short list per shard is enough. An empty entry is kept for the next
//! write until `tidy_up`.

use causality::Actor;

use super::open::OpenWrites;

#[derive(Debug, Default)]
pub(super) struct Incarnations {
    shards: Vec<Vec<(Actor, OpenWrites)>>,
}

impl Incarnations {
    /// Returns the open writes of one incarnation, creating an empty entry if necessary.
    pub(super) fn entry(&mut self, (shard, actor): (u16, Actor)) -> &mut OpenWrites {
        let shard = usize::from(shard);
        if self.shards.len() <= shard {
            self.shards.resize_with(shard + 1, Vec::new);
        }
        let incarnations = &mut self.shards[shard];
        let place = incarnations.iter().position(|(incarnation, _)| *incarnation == actor);
        let place = place.unwrap_or_else(|| {
            incarnations.push((actor, OpenWrites::default()));
            incarnations.len() - 1
        });
        &mut incarnations[place].1
    }

    /// The writes of every incarnation in a shard.
    pub(super) fn incarnations_mut(&mut self, shard: u16) -> impl Iterator<Item = &mut OpenWrites> {
        self.shards.get_mut(usize::from(shard)).into_iter().flatten().map(|(_, open)| open)
    }

    pub(super) fn get_mut(&mut self, (shard, actor): (u16, Actor)) -> Option<&mut OpenWrites> {
        let incarnations = self.shards.get_mut(usize::from(shard))?;
        incarnations.iter_mut().find(|(incarnation, _)| *incarnation == actor).map(|(_, open)| open)
    }

    /// The incarnations of which a shard has open writes.
    pub(super) fn of_shard(&self, shard: u16) -> Vec<(u16, Actor)> {
        let incarnations = self.shards.get(usize::from(shard)).into_iter().flatten();
        incarnations
            .filter(|(_, open)| !open.is_empty())
            .map(|(incarnation, _)| (shard, *incarnation))
            .collect()
    }

    /// The entries that have open writes.
    pub(super) fn iter(&self) -> impl Iterator<Item = ((u16, Actor), &OpenWrites)> {
        let shards = (0..).zip(&self.shards);
        let incarnations = shards.flat_map(|(shard, incarnations)| {
            incarnations.iter().map(move |(incarnation, open)| ((shard, *incarnation), open))
        });
        incarnations.filter(|(_, open)| !open.is_empty())
    }

    pub(super) fn tidy_up(&mut self) {
        for incarnations in &mut self.shards {
            incarnations.retain(|(_, open)| !open.is_empty());
        }
    }
}
