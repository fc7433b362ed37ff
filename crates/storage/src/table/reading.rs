//! Reading the partitions and blocks of tables: at once, or ahead of need.

use std::sync::Arc;

use super::block::Block;
use super::cache::Caches;
use super::index::Place;
use super::outline::Partition;
use super::{Direction, Extent, Start, Table, is_damage, salt};
use crate::disk::{Disk, read_exact_at};
use crate::store::{Row, StoreError};

/// A longer piece is read in the background even if the operating system has cached it.
pub(crate) const INLINE_BYTES_MAX: usize = 256 << 10;

/// Reads partitions and blocks, with or without the caches.
pub(crate) struct Blocks<'a> {
    pub(crate) disk: &'a mut dyn Disk,
    pub(crate) caches: Option<&'a mut Caches>,
}

/// A part of a table's file that is not cached.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Piece {
    pub(crate) place: Place,
    /// The number of the partition, if this is its head and not a block.
    partition: Option<usize>,
}

/// What the reads of an attempt have missed; see [`crate::Store::begin_attempt`].
#[derive(Debug, Default)]
pub(crate) struct Attempt {
    /// How far to read ahead of a scan that has stopped.
    pub(crate) size: usize,
    /// With the numbers of their tables.
    pub(crate) missed: Vec<(u64, Piece)>,
    /// Where the last scan has stopped, and where it was going.
    pub(crate) scan: Option<(Start, Direction, Extent<'static>)>,
}

impl Blocks<'_> {
    /// Notes where a scan has failed.
    #[cold]
    pub(super) fn note_stop(&mut self, at: Row<'_>, direction: Direction, is_in_group: bool) {
        if let Some(attempt) = self.caches.as_mut().and_then(|caches| caches.attempt.as_mut()) {
            let extent = if is_in_group { Extent::Group } else { Extent::Shard };
            attempt.scan = Some((at.into(), direction, extent));
        }
    }

    pub(super) fn partition(
        &mut self,
        table: &Table,
        number: usize,
    ) -> Result<Arc<Partition>, StoreError> {
        if let Some(partition) = table.cached_partition(self.caches.as_deref_mut(), number) {
            return Ok(partition);
        }
        let place = table.outline.head(number).expect("numbers come from the outline");
        let stored = self.read(table, Piece { place, partition: Some(number) })?;
        table.parse_partition(self.caches.as_deref_mut(), number, &stored)
    }

    pub(super) fn block(&mut self, table: &Table, place: Place) -> Result<Arc<Block>, StoreError> {
        let key = (table.info.number, place.offset);
        if let Some(block) = self.caches.as_mut().and_then(|caches| caches.blocks.get(key)) {
            return Ok(block);
        }
        let stored = self.read(table, Piece { place, partition: None })?;
        table.parse_block(self.caches.as_deref_mut(), place, &stored)
    }

    fn read(&mut self, table: &Table, piece: Piece) -> Result<Vec<u8>, StoreError> {
        let (place, len) = (piece.place, piece.place.len as usize);
        // A block that cannot be cached would be missed by the next attempt too.
        if let Some(caches) = &mut self.caches
            && (piece.partition.is_some() || caches.may_keep_block(place))
            && let Some(attempt) = &mut caches.attempt
        {
            if len <= INLINE_BYTES_MAX {
                let mut stored = vec![0; len];
                if self.disk.read_if_cached(&table.name, place.offset, &mut stored) {
                    return Ok(stored);
                }
            }
            attempt.missed.push((table.info.number, piece));
            return Err(StoreError::NotCached);
        }
        read_exact_at(self.disk, &table.name, place.offset, len).map_err(|source| {
            match is_damage(&source) {
                true => table.damaged(place),
                false => StoreError::Disk { doing: "reading a table", source },
            }
        })
    }
}

impl Table {
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns what a seek to a row must read next, if its group, whose hash is given, may be here.
    pub(crate) fn missing_piece(
        &self,
        caches: &mut Caches,
        row: Row<'_>,
        hash: u64,
    ) -> Option<Piece> {
        let number = self.find(row)?;
        let Some(partition) = self.cached_partition(Some(caches), number) else {
            return Some(Piece { place: self.outline.head(number)?, partition: Some(number) });
        };
        let place = partition.filter.may_contain(hash).then(|| partition.block_of(row))?;
        let is_missing = caches.blocks.get((self.info.number, place.offset)).is_none();
        (is_missing && caches.may_keep_block(place)).then_some(Piece { place, partition: None })
    }

    /// Returns what a scan of about `size` bytes from a row on must read, as far as it can be told,
    /// in the order of the file.
    pub(crate) fn missing_pieces(
        &self,
        caches: &mut Caches,
        from: Row<'_>,
        (direction, extent): (Direction, Extent<'_>),
        size: u64,
    ) -> Vec<Piece> {
        let is_up = direction == Direction::Up;
        let numbers = |first: usize| {
            let next = move |at: &usize| if is_up { Some(at + 1) } else { at.checked_sub(1) };
            std::iter::successors(Some(first), next)
        };
        // Both judge a part by its first row.
        let is_within = |first: Row<'_>| {
            first.shard == from.shard && (extent != Extent::Group || first.group <= from.group)
        };
        let is_last = |first: Row<'_>| !is_up && first.group < from.group;
        let start = match direction {
            Direction::Up => self.outline.at_or_after(self.not_before_start(from)),
            Direction::Down => self.outline.at_or_before(from),
        };
        let (mut missing, mut passed) = (Vec::new(), 0);
        for number in numbers(start).take_while(|number| *number >= self.first_partition()) {
            let Some(first) = self.outline.first(number).filter(|it| is_within(*it)) else { break };
            if let Some(partition) = self.cached_partition(Some(caches), number) {
                let blocks = numbers(partition.index.number_of(from));
                for (place, first) in blocks.map_while(|at| partition.index.get(at)) {
                    if passed > size || !is_within(first) {
                        break;
                    }
                    passed += u64::from(place.plain_len);
                    let is_missing = caches.blocks.get((self.info.number, place.offset)).is_none();
                    if is_missing && caches.may_keep_block(place) {
                        missing.push(Piece { place, partition: None });
                    }
                    if is_last(first) {
                        break;
                    }
                }
            } else {
                let head = self.outline.head(number);
                missing.extend(head.map(|place| Piece { place, partition: Some(number) }));
                passed += self.outline.get(number).map_or(0, |whole| u64::from(whole.plain_len));
            }
            if passed > size || is_last(first) {
                break;
            }
        }
        missing.sort_unstable_by_key(|piece| piece.place.offset);
        missing
    }

    /// Caches a piece that was read ahead. Damage is left to the read that needs the piece.
    pub(crate) fn keep_piece(&self, caches: &mut Caches, piece: Piece, stored: &[u8]) {
        match piece.partition {
            Some(number) => drop(self.parse_partition(Some(caches), number, stored)),
            None => drop(self.parse_block(Some(caches), piece.place, stored)),
        }
    }

    fn cached_partition(
        &self,
        caches: Option<&mut Caches>,
        number: usize,
    ) -> Option<Arc<Partition>> {
        caches?.partitions.get((self.info.number, number as u64))
    }

    fn parse_partition(
        &self,
        caches: Option<&mut Caches>,
        number: usize,
        stored: &[u8],
    ) -> Result<Arc<Partition>, StoreError> {
        let places = self.outline.get(number).zip(self.outline.head(number));
        let (whole, head) = places.expect("numbers come from the outline");
        let partition = Partition::parse(stored, salt(self.info.number, head.offset), whole.offset);
        let partition = Arc::new(partition.ok_or_else(|| self.damaged(head))?);
        if let Some(caches) = caches {
            let key = (self.info.number, number as u64);
            caches.partitions.insert(key, &partition, partition.memory_bytes());
        }
        Ok(partition)
    }

    fn parse_block(
        &self,
        caches: Option<&mut Caches>,
        place: Place,
        stored: &[u8],
    ) -> Result<Arc<Block>, StoreError> {
        let block = Block::parse(stored, salt(self.info.number, place.offset));
        let block = block.filter(|block| block.shard() == place.shard && block.count() > 0);
        let block = Arc::new(block.ok_or_else(|| self.damaged(place))?);
        if let Some(caches) = caches.filter(|caches| caches.may_keep_block(place)) {
            caches.blocks.insert((self.info.number, place.offset), &block, block.memory_bytes());
        }
        Ok(block)
    }
}
