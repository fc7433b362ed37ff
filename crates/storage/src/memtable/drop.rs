//! Removing all groups of a range, or of a shard.

use std::ops::Bound;

use super::Memtable;
use crate::store::Row;

/// How many groups of dropped shards are freed at a time: about half a millisecond.
const FREED_COUNT: usize = 4096;

impl Memtable {
    /// Removes everything of a shard. The caller must hide its rows in the tables.
    pub(crate) fn drop_shard(&mut self, shard: u16) {
        if let Some(freeze) = &mut self.freeze {
            freeze.drop_shard(shard);
        }
        self.dropped.extend(self.shards.rows.remove(shard));
        self.shards.shard_mut(shard).is_resident = true;
        self.free_dropped();
    }

    /// Frees some of the groups of dropped shards. Returns whether there were any.
    pub(crate) fn free_dropped(&mut self) -> bool {
        let Some(rows) = self.dropped.last_mut() else { return false };
        self.bytes -= std::iter::from_fn(|| rows.pop()).take(FREED_COUNT).sum::<usize>();
        if let Some(rows) = self.dropped.pop_if(|rows| rows.slot_count() == 0) {
            self.bytes -= rows.overhead_bytes();
            self.eviction.fruitless_rounds = 0;
        }
        true
    }

    /// Removes the groups from one key (inclusive) to another (exclusive). The caller must add a
    /// range tombstone for the tables.
    pub(crate) fn drop_groups(&mut self, shard: u16, from: &[u8], to: &[u8]) {
        for slot in self.slots_between(shard, from, to) {
            let group = self.shards.rows[shard].group(slot);
            if self.freeze.is_none() {
                self.remove_group(shard, self.seed.hash(shard, group.key()), slot);
                continue;
            }
            // The running checkpoint needs the pre-image of each row.
            let live =
                group.columns((Bound::Unbounded, Bound::Unbounded)).filter(|row| row.2.is_some());
            let columns: Vec<Vec<u8>> = live.map(|(column, _, _)| column.to_vec()).collect();
            let group = group.key().to_vec();
            for column in &columns {
                self.put_tombstone(slot, Row { shard, group: &group, column });
            }
        }
        self.eviction.fruitless_rounds = 0;
    }

    fn slots_between(&mut self, shard: u16, from: &[u8], to: &[u8]) -> Vec<u32> {
        if to.split_last() == Some((&0, from)) {
            let hash = self.seed.hash(shard, from);
            let rows = self.shards.rows.get(shard);
            return rows.and_then(|rows| rows.find(hash, from)).into_iter().collect();
        }
        self.sort(shard);
        self.shards.rows.get(shard).map_or(Vec::new(), |rows| rows.slots_between(from, to))
    }
}
