//! Flushing the memtable: writes out the rows as they were when a checkpoint began.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use sorted::VecMap;

use super::drop::Dropped;
use super::group::{Column, Flag, Group, Wanted};
use super::pre_images::PreImages;
use super::record::Unpacked;
use super::shard::ShardRows;
use super::{Epoch, HashSeed, Memtable, row_bytes};
use crate::by_shard::ByShard;
use crate::store::{Row, ScanControl};
use crate::table::Direction;

/// A checkpoint that is being written.
#[derive(Debug)]
pub(crate) struct Freeze {
    seed: HashSeed,
    /// Rows of this epoch and before are clean.
    flushed: Epoch,
    /// Changed rows of this epoch and before are frozen.
    epoch: Epoch,
    /// The shard being written; earlier ones are done.
    shard: u32,
    /// The progress within that shard.
    within: Option<Reached>,
    /// Frozen values of rows that were changed before they were written.
    pre_images: ByShard<PreImages>,
    /// Memory of the pre-images.
    pub(super) pre_images_bytes: usize,
    /// The groups, by shard and slot, and the shards that were dropped before they were written.
    dropped_groups: BTreeMap<(u16, u32), Group>,
    dropped_shards: VecMap<u16, Box<ShardRows>>,
    /// The groups that had no live row when they were written.
    emptied: Vec<(u16, u32)>,
    /// The bytes and the count of the frozen rows.
    changed: (usize, usize),
}

/// The last row of a shard that is written.
#[derive(Clone, Debug)]
struct Reached {
    group: Vec<u8>,
    column: Vec<u8>,
}

/// Whether there are more frozen rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Slice {
    More,
    Last,
}

impl Freeze {
    /// Keeps the frozen value of a row that is about to change.
    #[inline(never)]
    pub(super) fn keep(&mut self, slot: u32, group: &mut Group, row: Row<'_>) {
        let room = &mut Unpacked::default();
        let Some((epoch, value)) = group.row(row.column, room) else { return };
        if self.is_frozen(epoch) && !self.is_done(row) {
            let pre_images = self.pre_images.get_or_insert(row.shard, PreImages::new);
            let before = pre_images.bytes();
            pre_images.add(self.seed, (slot, row.column), value);
            self.pre_images_bytes = self.pre_images_bytes + pre_images.bytes() - before;
        }
    }

    fn is_frozen(&self, epoch: Epoch) -> bool {
        epoch > self.flushed && epoch <= self.epoch
    }

    fn is_done(&self, row: Row<'_>) -> bool {
        let is_within =
            |last: &Reached| (row.group, row.column) <= (&last.group[..], &last.column[..]);
        match u32::from(row.shard).cmp(&self.shard) {
            Ordering::Less => true,
            Ordering::Equal => self.within.as_ref().is_some_and(is_within),
            Ordering::Greater => false,
        }
    }

    /// Whether the groups that are now in a shard may have rows that are yet to be written.
    pub(super) fn awaits(&self, shard: u16) -> bool {
        u32::from(shard) >= self.shard && !self.dropped_shards.contains_key(&shard)
    }

    pub(super) fn keep_shard(&mut self, shard: u16, rows: Box<ShardRows>) {
        self.dropped_shards.insert(shard, rows);
    }

    /// Keeps a dropped group. Returns it if it is not the first in its slot, and so is not frozen.
    pub(super) fn keep_group(&mut self, at: (u16, u32), group: Group) -> Option<Group> {
        if self.dropped_groups.contains_key(&at) {
            return Some(group);
        }
        self.dropped_groups.insert(at, group)
    }

    /// Returns a row's value when the checkpoint began; `None` if it is not part of the checkpoint.
    fn value<'a>(
        &'a self,
        (shard, slot): (u16, u32),
        (column, epoch, value): Column<'a>,
    ) -> Option<Option<&'a [u8]>> {
        if epoch > self.epoch {
            return self.pre_images.get(shard)?.get(self.seed, (slot, column));
        }
        (epoch > self.flushed).then_some(value)
    }
}

impl Memtable {
    /// Freezes all rows changed since the last checkpoint.
    pub(crate) fn freeze(&mut self) {
        assert!(self.freeze.is_none(), "one checkpoint at a time");
        self.freeze = Some(Freeze {
            seed: self.seed,
            flushed: self.flushed,
            epoch: self.epoch,
            shard: 0,
            within: None,
            pre_images: ByShard::default(),
            pre_images_bytes: 0,
            dropped_groups: BTreeMap::new(),
            dropped_shards: VecMap::new(),
            emptied: Vec::new(),
            changed: (self.changed_bytes, self.changed_count),
        });
        self.shards.rows.iter_mut().for_each(|(_, rows)| rows.freeze());
        self.epoch += 1;
        self.changed_bytes = 0;
        self.changed_count = 0;
    }

    /// Marks the frozen rows clean, once they are in a durable table.
    pub(crate) fn freeze_done(&mut self) {
        let freeze = self.freeze.take().expect("a freeze is ended once");
        self.flushed = freeze.epoch;
        self.emptied.extend(freeze.emptied);
        self.shards.rows.iter_mut().for_each(|(_, rows)| drop(rows.thaw()));
        self.eviction.fruitless_rounds = 0;
    }

    /// Frees up to `count` deleted groups whose tombstones a table has. Otherwise they would stay
    /// until memory is short, and then push live rows out with them.
    pub(crate) fn free_emptied(&mut self, count: usize) {
        for _ in 0..count {
            let Some((shard, slot)) = self.emptied.pop() else {
                return self.emptied.shrink_to_fit();
            };
            // The slot may have been given to another group, or its shard dropped.
            let rows = self.shards.rows.get(shard).filter(|it| (slot as usize) < it.slot_count());
            if let Some(group) = rows.map(|rows| rows.group(slot))
                && group.epoch() <= self.flushed
                && group.has_only_tombstones()
            {
                self.remove_group(shard, self.seed.hash(shard, group.key()), slot);
            }
        }
    }

    /// Counts the frozen rows as changed again, after a failed checkpoint.
    pub(crate) fn freeze_failed(&mut self) {
        if let Some(mut freeze) = self.freeze.take() {
            for shard in self.shards.rows.shards().collect::<Vec<_>>() {
                self.release_frozen(&mut freeze, shard);
            }
            for (_, rows) in self.shards.rows.iter_mut() {
                let frozen = rows.thaw();
                rows.changed.extend(frozen);
            }
            self.changed_bytes += freeze.changed.0;
            self.changed_count += freeze.changed.1;
        }
    }

    /// Frees what a checkpoint has kept of a shard.
    pub(super) fn release_frozen(&mut self, freeze: &mut Freeze, shard: u16) {
        freeze.pre_images_bytes -= freeze.pre_images.remove(shard).map_or(0, |it| it.bytes());
        freeze.within.take_if(|_| freeze.shard == u32::from(shard));
        let groups = freeze.dropped_groups.extract_if((shard, 0)..=(shard, u32::MAX), |_, _| true);
        groups.for_each(|(_, group)| self.discard(group));
        self.dropped.extend(freeze.dropped_shards.remove(&shard).map(Dropped::Shard));
    }

    /// Emits the next frozen rows in order, about `bytes_max` of them.
    pub(crate) fn frozen<E>(
        &mut self,
        bytes_max: usize,
        mut emit: impl FnMut(Row<'_>, Option<&[u8]>) -> Result<(), E>,
    ) -> Result<Slice, E> {
        let mut freeze = self.freeze.take().expect("rows are handed out of a freeze");
        let mut left = bytes_max;
        let outcome = loop {
            let from = u16::try_from(freeze.shard).ok();
            let Some(shard) = from.and_then(|from| self.shards.rows.first_from(from)) else {
                break Ok(Slice::Last);
            };
            let mut dropped = freeze.dropped_shards.remove(&shard);
            let rows = (shard, dropped.as_deref_mut());
            let slice = self.frozen_shard(rows, &mut freeze, &mut left, &mut emit);
            freeze.dropped_shards.extend(dropped.map(|rows| (shard, rows)));
            match slice {
                Ok(Slice::Last) => {
                    (freeze.shard, freeze.within) = (u32::from(shard) + 1, None);
                    self.release_frozen(&mut freeze, shard);
                }
                other => break other,
            }
        };
        self.freeze = Some(freeze);
        outcome
    }

    fn frozen_shard<E>(
        &mut self,
        (shard, dropped): (u16, Option<&mut ShardRows>),
        freeze: &mut Freeze,
        left: &mut usize,
        emit: &mut impl FnMut(Row<'_>, Option<&[u8]>) -> Result<(), E>,
    ) -> Result<Slice, E> {
        if u32::from(shard) != freeze.shard {
            (freeze.shard, freeze.within) = (u32::from(shard), None);
        }
        let rows = dropped.or(self.shards.rows.get_mut(shard)).expect("it was found just now");
        if !rows.sort_frozen(self.flushed, left) {
            return Ok(Slice::More);
        }
        let mut resumed = freeze.within.clone();
        let mut place = rows.frozen_place(resumed.as_ref().map_or(&[], |reached| &reached.group));
        while let Some(slot) = rows.frozen_at(place) {
            place += 1;
            let group = rows.group_mut(slot);
            let behind = resumed.take().map(|reached| reached.column);
            if behind.is_none() {
                let before = group.bytes();
                group.remove_tombstones(self.flushed);
                self.bytes = self.bytes + group.bytes() - before;
                if group.has_only_tombstones() {
                    freeze.emptied.push((shard, slot));
                }
            }
            group.mark(Flag::MemoryOnly, false);
            let group = freeze.dropped_groups.get(&(shard, slot)).unwrap_or(group);
            let stopped =
                frozen_group((slot, group), shard, behind.as_deref(), freeze, left, emit)?;
            if let Some(column) = stopped {
                freeze.within = Some(Reached { group: group.key().to_vec(), column });
                return Ok(Slice::More);
            }
        }
        Ok(Slice::Last)
    }
}

/// Emits a group's frozen rows after a column, and returns where it stopped, if early. Rows changed
/// since the freeze are still in the group, at least as tombstones.
fn frozen_group<E>(
    (slot, group): (u32, &Group),
    shard: u16,
    behind: Option<&[u8]>,
    freeze: &Freeze,
    left: &mut usize,
    emit: &mut impl FnMut(Row<'_>, Option<&[u8]>) -> Result<(), E>,
) -> Result<Option<Vec<u8>>, E> {
    let from = behind.map_or(Vec::new(), |column| [column, &[0]].concat());
    let mut stopped = Ok(None);
    group.scan(&from, Direction::Up, Wanted::ChangedAfter(freeze.flushed), |held| {
        let Some(value) = freeze.value((shard, slot), held) else { return ScanControl::Continue };
        let row = Row { shard, group: group.key(), column: held.0 };
        *left = left.saturating_sub(row_bytes(row, value.map_or(0, <[u8]>::len)));
        stopped = emit(row, value).map(|()| (*left == 0).then(|| held.0.to_vec()));
        ScanControl::continue_if(matches!(stopped, Ok(None)))
    });
    stopped
}
