//! Table cursors in both directions, and a merging iterator over several tables.

use std::cmp::Ordering;
use std::sync::Arc;

use super::block::{Block, Parts, Stored};
use super::index::Place;
use super::outline::Partition;
use super::{Blocks, Table};
use crate::range_tombstones::{RangeTombstones, Ranges};
use crate::store::{Row, StoreError};

/// Which way to walk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Up,
    Down,
}

/// Which part of the tables to walk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent<'a> {
    /// At least the starting group: upwards, no block is read that begins after it.
    Group,
    /// Only the starting shard, so that damage in other shards has no effect.
    Shard,
    /// Upwards, all shards but those dropped after their table was written: these may be damaged.
    Except(&'a RangeTombstones),
}

/// The part of its table that a cursor walks.
#[derive(Clone, Debug)]
enum Bounds {
    /// Partitions of other shards count as the end, and so do blocks that begin after the group.
    Within { shard: u16, last_group: Option<Arc<[u8]>> },
    /// Partitions of these shards are passed over.
    Except(Arc<[u16]>),
}

/// A position in one table.
#[derive(Clone, Debug)]
struct Cursor {
    table: Arc<Table>,
    bounds: Bounds,
    partition: Option<Arc<Partition>>,
    partition_number: usize,
    block: Option<Arc<Block>>,
    block_number: usize,
    row_number: usize,
    /// The current row, decoded once for all comparisons.
    parts: Option<Parts>,
}

/// Merges several tables in order; the newest table wins for each address.
#[derive(Clone, Debug)]
pub(crate) struct Merge {
    /// Newest first.
    cursors: Vec<Cursor>,
    direction: Direction,
    /// The cursor whose row is next.
    front: Option<usize>,
}

impl Merge {
    /// Starts at a row (inclusive). Tables come newest first.
    pub(crate) fn seek(
        blocks: &mut Blocks<'_>,
        tables: impl IntoIterator<Item = Arc<Table>>,
        from: Row<'_>,
        direction: Direction,
        extent: Extent<'_>,
    ) -> Result<Self, StoreError> {
        let last_group = (extent == Extent::Group).then(|| Arc::from(from.group));
        let mut cursors = Vec::new();
        for table in tables {
            let bounds = match extent {
                Extent::Group | Extent::Shard => {
                    Bounds::Within { shard: from.shard, last_group: last_group.clone() }
                }
                Extent::Except(dropped) => {
                    let shards = dropped.shards.iter().filter(|(_, age)| table.info.age < **age);
                    Bounds::Except(shards.map(|(shard, _)| *shard).collect())
                }
            };
            let cursor = Cursor::seek(blocks, table, from, direction, bounds);
            let is_in_group = extent == Extent::Group;
            cursors.push(cursor.inspect_err(|_| blocks.note_stop(from, direction, is_in_group))?);
        }
        let mut merge = Self { cursors, direction, front: None };
        merge.front = merge.find_front();
        Ok(merge)
    }

    /// Whether it walks exactly these tables.
    pub(crate) fn is_of(&self, tables: &[Arc<Table>]) -> bool {
        self.cursors
            .iter()
            .map(|cursor| Arc::as_ptr(&cursor.table))
            .eq(tables.iter().map(Arc::as_ptr))
    }

    /// Returns the size of the cursors' current blocks.
    pub(crate) fn block_bytes(&self) -> usize {
        self.cursors.iter().filter_map(|cursor| Some(cursor.block.as_ref()?.memory_bytes())).sum()
    }

    /// Returns the next row, or `None` at the end.
    pub(crate) fn row(&self) -> Option<Stored<'_>> {
        self.cursors[self.front?].row()
    }

    /// Returns the age of the table that the next row is from.
    pub(crate) fn age(&self) -> Option<u64> {
        self.front.map(|front| self.cursors[front].table.info.age)
    }

    /// Steps to the next address.
    pub(crate) fn step(&mut self, blocks: &mut Blocks<'_>) -> Result<(), StoreError> {
        let Some(front) = self.front else { return Ok(()) };
        let mut stale = Vec::new();
        if let Some((row, _)) = self.cursors[front].row() {
            for (number, cursor) in self.cursors.iter().enumerate().skip(front + 1) {
                if cursor.row().is_some_and(|(other, _)| other == row) {
                    stale.push(number);
                }
            }
        }
        self.cursors[front].step(blocks, self.direction).inspect_err(|_| self.note_stop(blocks))?;
        for number in stale {
            let stepped = self.cursors[number].step(blocks, self.direction);
            stepped.inspect_err(|_| self.note_stop(blocks))?;
        }
        self.front = self.find_front();
        Ok(())
    }

    /// A cursor that has failed to step still has its last row.
    #[cold]
    fn note_stop(&self, blocks: &mut Blocks<'_>) {
        let is_in_group =
            |cursor: &Cursor| matches!(cursor.bounds, Bounds::Within { last_group: Some(_), .. });
        if let Some((row, _)) = self.row() {
            blocks.note_stop(row, self.direction, self.cursors.iter().all(is_in_group));
        }
    }

    /// Steps upwards over rows that were dropped after their table was written.
    pub(crate) fn skip_dropped(
        &mut self,
        blocks: &mut Blocks<'_>,
        ranges: &Ranges,
    ) -> Result<(), StoreError> {
        while !ranges.is_empty() && self.skip_range(blocks, ranges)? {}
        Ok(())
    }

    /// If the next row is in a dropped range, moves its table's cursor behind that range.
    pub(crate) fn skip_range(
        &mut self,
        blocks: &mut Blocks<'_>,
        ranges: &Ranges,
    ) -> Result<bool, StoreError> {
        let Some(front) = self.front else { return Ok(false) };
        let cursor = &mut self.cursors[front];
        let Some((row, _)) = cursor.row() else { return Ok(false) };
        let Some((end, age)) = ranges.find(row.shard, row.group) else { return Ok(false) };
        if cursor.table.info.age >= age {
            return Ok(false);
        }
        // Any rows that this one shadowed in older tables are dropped too.
        let behind = Row { shard: row.shard, group: end, column: &[] };
        let bounds = match &cursor.bounds {
            Bounds::Within { shard, .. } => Bounds::Within { shard: *shard, last_group: None },
            except @ Bounds::Except(_) => except.clone(),
        };
        *cursor = Cursor::seek(blocks, Arc::clone(&cursor.table), behind, Direction::Up, bounds)?;
        self.front = self.find_front();
        Ok(true)
    }

    fn find_front(&self) -> Option<usize> {
        let mut best: Option<(usize, Row<'_>)> = None;
        for (number, cursor) in self.cursors.iter().enumerate() {
            let Some((row, _)) = cursor.row() else { continue };
            let is_before = match (&best, self.direction) {
                (None, _) => true,
                (Some((_, held)), Direction::Up) => row.cmp(held) == Ordering::Less,
                (Some((_, held)), Direction::Down) => row.cmp(held) == Ordering::Greater,
            };
            if is_before {
                best = Some((number, row));
            }
        }
        best.map(|(number, _)| number)
    }
}

impl Cursor {
    fn seek(
        blocks: &mut Blocks<'_>,
        table: Arc<Table>,
        from: Row<'_>,
        direction: Direction,
        bounds: Bounds,
    ) -> Result<Self, StoreError> {
        let trimmed = table.start().is_some().then(|| Arc::clone(&table));
        let trimmed = trimmed.as_ref().filter(|_| direction == Direction::Up);
        let from = trimmed.map_or(from, |table| table.not_before_start(from));
        let partition_number = match direction {
            Direction::Up => table.outline.at_or_after(from),
            Direction::Down => table.outline.at_or_before(from),
        };
        let (partition, block, block_number, row_number, parts) = (None, None, 0, 0, None);
        let mut cursor = Self {
            table,
            bounds,
            partition,
            partition_number,
            block,
            block_number,
            row_number,
            parts,
        };
        cursor.enter(blocks, |partition| partition.index.number_of(from))?;
        let Some(block) = &cursor.block else { return Ok(cursor) };
        let place = match block.shard().cmp(&from.shard) {
            Ordering::Less => Some(block.count()),
            Ordering::Greater => Some(0),
            Ordering::Equal => block.place(from.group, from.column),
        };
        cursor.row_number = place.ok_or_else(|| cursor.damaged())?;
        if direction == Direction::Up {
            cursor.normalise_up(blocks)?;
            return Ok(cursor);
        }
        cursor.find_parts()?;
        if cursor.row().is_none_or(|(row, _)| row > from) {
            cursor.step(blocks, Direction::Down)?;
        }
        Ok(cursor)
    }

    fn row(&self) -> Option<Stored<'_>> {
        Some(self.block.as_ref()?.stored(self.parts?))
    }

    /// Decodes the current row after a move.
    fn find_parts(&mut self) -> Result<(), StoreError> {
        self.parts = match &self.block {
            Some(block) if self.row_number < block.count() => {
                Some(block.parts(self.row_number).ok_or_else(|| self.damaged())?)
            }
            _ => None,
        };
        if self.table.start().is_some()
            && self.row().is_some_and(|(row, _)| self.table.is_before_start(row))
        {
            self.parts = None;
        }
        Ok(())
    }

    fn step(&mut self, blocks: &mut Blocks<'_>, direction: Direction) -> Result<(), StoreError> {
        if direction == Direction::Up {
            self.row_number += 1;
            return self.normalise_up(blocks);
        }
        if self.row_number > 0 {
            self.row_number -= 1;
            return self.find_parts();
        }
        if self.block_number > 0 {
            self.block_number -= 1;
            self.load(blocks)?;
        } else {
            self.partition_number = self.partition_number.wrapping_sub(1);
            self.enter(blocks, |partition| partition.index.count() - 1)?;
        }
        self.row_number = self.block.as_ref().map_or(0, |block| block.count() - 1);
        self.find_parts()
    }

    fn normalise_up(&mut self, blocks: &mut Blocks<'_>) -> Result<(), StoreError> {
        let is_past = self.block.as_ref().is_some_and(|block| self.row_number >= block.count());
        if is_past {
            self.block_number += 1;
            self.row_number = 0;
            if self.place().is_some() {
                self.load(blocks)?;
            } else {
                self.partition_number += 1;
                self.enter(blocks, |_| 0)?;
            }
        }
        self.find_parts()
    }

    /// Loads the current partition, if there is one, and a block of it.
    fn enter(
        &mut self,
        blocks: &mut Blocks<'_>,
        block_number: impl FnOnce(&Partition) -> usize,
    ) -> Result<(), StoreError> {
        if let Bounds::Except(dropped) = &self.bounds {
            let first = |number| self.table.outline.first(number);
            while first(self.partition_number).is_some_and(|row| dropped.contains(&row.shard)) {
                self.partition_number += 1;
            }
        }
        let first =
            self.table.outline.first(self.partition_number).filter(|it| self.is_within(*it));
        let first = first.filter(|_| self.partition_number >= self.table.first_partition());
        let partition = first.map(|_| blocks.partition(&self.table, self.partition_number));
        self.partition = partition.transpose()?;
        self.block_number = self.partition.as_deref().map_or(0, block_number);
        self.load(blocks)
    }

    fn load(&mut self, blocks: &mut Blocks<'_>) -> Result<(), StoreError> {
        self.block = self.place().map(|place| blocks.block(&self.table, place)).transpose()?;
        Ok(())
    }

    /// The place of the current block, unless that is beyond the end.
    fn place(&self) -> Option<Place> {
        let (place, first) = self.partition.as_ref()?.index.get(self.block_number)?;
        self.is_within(first).then_some(place)
    }

    fn is_within(&self, first: Row<'_>) -> bool {
        let Bounds::Within { shard, last_group } = &self.bounds else { return true };
        *shard == first.shard && last_group.as_deref().is_none_or(|last| first.group <= last)
    }

    fn damaged(&self) -> StoreError {
        self.table.damaged(self.place().expect("a block was read"))
    }
}
