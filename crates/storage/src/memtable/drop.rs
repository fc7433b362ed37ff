//! Removing all groups of a range, or of a shard. What is large is freed later, in slices.

use std::mem::replace;
use std::ops::Bound;

use super::Memtable;
use super::group::{Body, Group};
use super::many::Many;
use super::one::One;
use super::shard::ShardRows;
use crate::table::Direction;

/// How many groups, or rows of a large group, are freed at a time: about half a millisecond.
const FREED_COUNT: usize = 4096;

/// What has been dropped, and counts as memory until it is freed.
#[derive(Debug)]
pub(super) enum Dropped {
    Shard(Box<ShardRows>),
    Group(Box<Many>),
}

impl Memtable {
    /// Removes everything of a shard. The caller must hide its rows in the tables.
    pub(crate) fn drop_shard(&mut self, shard: u16) {
        if let Some(mut freeze) = self.freeze.take() {
            self.release_frozen(&mut freeze, shard);
            self.freeze = Some(freeze);
        }
        self.dropped.extend(self.shards.rows.remove(shard).map(Box::new).map(Dropped::Shard));
        self.shards.shard_mut(shard).is_resident = true;
        self.free_dropped();
    }

    pub(crate) const fn has_dropped(&self) -> bool {
        !self.dropped.is_empty()
    }

    /// Frees some of what was dropped. Returns whether there was any.
    pub(crate) fn free_dropped(&mut self) -> bool {
        match self.dropped.pop() {
            Some(Dropped::Shard(mut rows)) => {
                for group in std::iter::from_fn(|| rows.pop()).take(FREED_COUNT) {
                    self.discard(group);
                }
                match rows.slot_count() {
                    0 => self.bytes -= rows.overhead_bytes(),
                    _ => self.dropped.push(Dropped::Shard(rows)),
                }
            }
            Some(Dropped::Group(mut many)) => {
                self.bytes -= many.bytes;
                if many.free_some(FREED_COUNT) {
                    self.bytes += many.bytes;
                    self.dropped.push(Dropped::Group(many));
                }
            }
            None => return false,
        }
        self.eviction.fruitless_rounds = 0;
        true
    }

    /// Frees a group that has left its slot; a large one later.
    pub(super) fn discard(&mut self, group: Group) {
        match group.body {
            Body::Gone(_) => {}
            Body::Many(many) if many.len() > FREED_COUNT => self.dropped.push(Dropped::Group(many)),
            _ => self.bytes -= group.bytes(),
        }
    }

    /// Removes the groups from one key (inclusive) to another (exclusive). The caller must add a
    /// range tombstone for the tables.
    pub(crate) fn drop_groups(&mut self, shard: u16, from: &[u8], to: &[u8]) {
        let rows = self.shards.shard_mut(shard);
        if from.is_empty() && rows.is_all_before(to) {
            let rows = Box::new(replace(rows, ShardRows::new(rows.is_resident)));
            match self.freeze.as_mut().filter(|freeze| freeze.awaits(shard)) {
                Some(freeze) => freeze.keep_shard(shard, rows),
                None => self.dropped.push(Dropped::Shard(rows)),
            }
            return;
        }
        for slot in self.slots_between(shard, from, to) {
            self.drop_group(shard, slot);
        }
        self.eviction.fruitless_rounds = 0;
    }

    fn drop_group(&mut self, shard: u16, slot: u32) {
        let group = self.shards.rows[shard].group(slot);
        let Some(freeze) = self.freeze.as_mut().filter(|freeze| freeze.awaits(shard)) else {
            return self.remove_group(shard, self.seed.hash(shard, group.key()), slot);
        };
        // The checkpoint needs the rows, and finds them by their slot. A tombstone holds that.
        let first = group.columns(Bound::Unbounded, Direction::Up).next();
        let body = Body::One(One::new(group.key(), first.map_or(&[], |row| row.0), None));
        let (epoch, is_used, is_complete) = (self.epoch, false, true);
        let empty = Group { epoch, is_used, is_complete, is_memory_only: false, body };
        self.bytes += empty.bytes();
        let group = replace(self.shards.shard_mut(shard).changing(slot, epoch), empty);
        if let Some(unneeded) = freeze.keep_group((shard, slot), group) {
            self.discard(unneeded);
        }
    }

    fn slots_between(&mut self, shard: u16, from: &[u8], to: &[u8]) -> Vec<u32> {
        if to.split_last() == Some((&0, from)) {
            let hash = self.seed.hash(shard, from);
            return self.shards.rows[shard].find(hash, from).into_iter().collect();
        }
        self.sort(shard);
        self.shards.rows[shard].slots_between(from, to)
    }
}
