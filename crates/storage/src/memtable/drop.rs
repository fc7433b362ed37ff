//! Removing all groups of a range, or of a shard. What is large is freed later, in slices.

use std::mem::replace;

use super::group::{Flag, Group, Wanted};
use super::many::Many;
use super::shard::ShardRows;
use super::{InTables, Memtable};
use crate::store::ScanControl;
use crate::table::Direction;

/// How many groups are freed at a time: about half a millisecond. A leaf counts as four.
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
                self.bytes -= rows.overhead_bytes();
                let kept_count = rows.slot_count().saturating_sub(FREED_COUNT);
                while rows.slot_count() > kept_count {
                    rows.pop_page().into_iter().flatten().for_each(|group| self.discard(group));
                }
                if rows.slot_count() > 0 {
                    self.bytes += rows.overhead_bytes();
                    self.dropped.push(Dropped::Shard(rows));
                }
            }
            Some(Dropped::Group(mut many)) => {
                self.bytes -= many.totals.bytes;
                if many.free_some(FREED_COUNT / 4) {
                    self.bytes += many.totals.bytes;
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
        match group {
            _ if group.is(Flag::Gone) => {}
            Group::Many(many) if many.len() > FREED_COUNT => {
                self.dropped.push(Dropped::Group(many));
            }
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
        let mut first = Vec::new();
        group.scan(&[], Direction::Up, Wanted::All, |(column, _, _)| {
            first.extend_from_slice(column);
            ScanControl::Stop
        });
        let epoch = self.epoch;
        let mut empty = Group::new(group.key(), (&first, epoch, None), InTables::Possible);
        empty.mark(Flag::Complete, true);
        empty.mark(Flag::Used, false);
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
