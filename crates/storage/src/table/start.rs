//! The start of a table whose first rows a compaction has committed to another table already.
//!
//! Invariant: no row before the start is returned, and no partition before the one that has it is
//! read. So the space of those partitions can be freed.

use codec::coded_struct;

use super::Table;
use crate::disk::Disk;
use crate::store::Row;

/// The address of the first row that counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Start {
    shard: u16,
    group: Vec<u8>,
    column: Vec<u8>,
}
coded_struct!(Start { shard, group, column });

impl From<Row<'_>> for Start {
    fn from(Row { shard, group, column }: Row<'_>) -> Self {
        Self { shard, group: group.to_vec(), column: column.to_vec() }
    }
}

impl Start {
    #[inline]
    pub(crate) fn row(&self) -> Row<'_> {
        Row { shard: self.shard, group: &self.group, column: &self.column }
    }
}

impl Table {
    /// Returns this table without the rows before a start.
    pub(crate) fn starting_at(&self, start: &Start) -> Self {
        Self { start: self.start.clone().max(Some(start.clone())), ..self.clone() }
    }

    /// Frees the space before the start, which the manifest must have.
    pub(crate) fn free_front(&self, disk: &mut dyn Disk) -> std::io::Result<()> {
        disk.free_front(&self.name, self.freed_bytes())
    }

    #[inline]
    pub(crate) fn start(&self) -> Option<Row<'_>> {
        self.start.as_ref().map(Start::row)
    }

    /// Returns the disk space that it takes.
    pub(crate) fn bytes(&self) -> u64 {
        self.info.bytes() - self.freed_bytes()
    }

    /// Returns the shard and the size of each partition that has not been freed.
    pub(crate) fn partition_sizes(&self) -> impl Iterator<Item = (u16, u32)> {
        let places = (self.first_partition()..).map_while(|number| self.outline.get(number));
        places.map(|place| (place.shard, place.len))
    }

    #[inline]
    pub(super) fn is_before_start(&self, row: Row<'_>) -> bool {
        self.start().is_some_and(|start| row < start)
    }

    /// Returns a row, or the start if that is later.
    #[inline]
    pub(super) fn not_before_start<'a>(&'a self, row: Row<'a>) -> Row<'a> {
        self.start().map_or(row, |start| start.max(row))
    }

    /// The partition in which a row, or the next one of its group, is if anywhere.
    #[inline]
    pub(super) fn find(&self, row: Row<'_>) -> Option<usize> {
        match self.start().filter(|start| row < *start) {
            None => self.outline.find(row),
            Some(start) if (start.shard, start.group) == (row.shard, row.group) => {
                self.outline.find(start)
            }
            Some(_) => None,
        }
    }

    /// The first partition that may be read.
    #[inline]
    pub(super) fn first_partition(&self) -> usize {
        self.start().map_or(0, |start| self.outline.at_or_after(start))
    }

    fn freed_bytes(&self) -> u64 {
        let last = self.first_partition().checked_sub(1).and_then(|last| self.outline.get(last));
        last.map_or(0, |place| place.offset + u64::from(place.len))
    }
}
