//! Sorted tables (SSTables): immutable files of rows in (shard, group, column) order.
//!
//! Only a table's outline is always in memory. Its partitions, each with the index and the filter
//! of some blocks, and the blocks are read when needed and kept by the caches. A table's age
//! decides which of two rows with one address is newer; a removed row stays as a tombstone until a
//! compaction includes the oldest table. A table that is compacted in parts loses its first rows
//! ([`start`]).

mod block;
mod cache;
mod cursor;
mod filter;
mod index;
mod outline;
mod reading;
mod start;
mod writer;

use std::sync::Arc;

use codec::Reader;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::checksummed::{Copies, unseal};
use crate::disk::{Disk, read_exact_at};
use crate::store::{Row, StoreError};
use outline::Outline;

pub(crate) use cache::Caches;
pub(crate) use cursor::{Direction, Extent, Merge};
pub(crate) use reading::{Attempt, Blocks, INLINE_BYTES_MAX, Piece};
pub(crate) use start::Start;
pub(crate) use writer::{PARTITION_BYTES, TableWriter};

const META_MAGIC: [u8; 8] = *b"starTAB\x03";

/// A table's entry in the manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TableInfo {
    /// Names the file.
    pub(crate) number: u64,
    /// Orders tables: rows of a greater age are newer.
    pub(crate) age: u64,
    /// The compaction level; 0 for a table written by a checkpoint.
    pub(crate) level: u64,
    pub(crate) rows: u64,
    pub(crate) meta_offset: u64,
    pub(crate) meta_len: u64,
}

/// An open table.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    pub(crate) info: TableInfo,
    name: String,
    outline: Arc<Outline>,
    /// Its rows before this one do not count, and their bytes may be gone.
    start: Option<Start>,
}

/// Returns the name of a table's file.
pub(crate) fn file_name(number: u64) -> String {
    format!("table-{number:08x}")
}

/// Returns whether a file name is a table's.
pub(crate) fn is_file_name(name: &str) -> bool {
    name.starts_with("table-")
}

/// Hashes a row's address from the hash of its group. A row with an empty column has its group's
/// hash, so the filter stores it only once.
pub(crate) fn row_hash(group_hash: u64, column: &[u8]) -> u64 {
    if column.is_empty() {
        return group_hash;
    }
    xxh3_64_with_seed(column, group_hash ^ 0x9E37_79B9_7F4A_7C15)
}

fn salt(number: u64, offset: u64) -> u32 {
    let mixed = (number.rotate_left(40) ^ offset).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    (mixed >> 32) as u32
}

impl TableInfo {
    /// Returns the length of the file.
    pub(crate) fn bytes(&self) -> u64 {
        self.meta_offset + self.meta_len
    }
}

impl Table {
    /// Opens a table: reads its outline. `None` when both copies of it are damaged.
    pub(crate) fn open(
        disk: &mut dyn Disk,
        info: TableInfo,
    ) -> Result<Option<(Self, Copies)>, StoreError> {
        let name = file_name(info.number);
        let len = usize::try_from(info.meta_len).unwrap_or(usize::MAX);
        let bytes = match read_exact_at(disk, &name, info.meta_offset, len) {
            Ok(bytes) => bytes,
            Err(error) if is_damage(&error) => return Ok(None),
            Err(source) => return Err(StoreError::Disk { doing: "opening a table", source }),
        };
        let Some((meta, copies)) = unseal(META_MAGIC, &bytes) else { return Ok(None) };
        let Ok(outline) = Outline::decode(&mut Reader::new(meta)) else { return Ok(None) };
        Ok(Some((Self { info, name, outline: Arc::new(outline), start: None }, copies)))
    }

    pub(crate) fn has_shard(&self, shard: u16) -> bool {
        self.start().is_none_or(|start| start.shard <= shard) && self.outline.has_shard(shard)
    }

    /// False when the table certainly has no row of a group, whose hash is given.
    pub(crate) fn may_have_group(
        &self,
        blocks: &mut Blocks<'_>,
        row: Row<'_>,
        hash: u64,
    ) -> Result<bool, StoreError> {
        let Some(number) = self.find(Row { column: &[], ..row }) else { return Ok(false) };
        Ok(blocks.partition(self, number)?.filter.may_contain(hash))
    }

    /// As [`Table::may_have_group`], but in doubt where that would read.
    pub(crate) fn may_have_group_unread(&self, caches: &Caches, row: Row<'_>, hash: u64) -> bool {
        self.find(Row { column: &[], ..row }).is_some_and(|number| {
            let cached = caches.partitions.peek((self.info.number, number as u64));
            cached.is_none_or(|it| it.filter.may_contain(hash))
        })
    }

    /// Finds a row, whose hash is given; the inner `None` is a tombstone.
    pub(crate) fn get(
        &self,
        blocks: &mut Blocks<'_>,
        row: Row<'_>,
        hash: u64,
    ) -> Result<Option<Option<Vec<u8>>>, StoreError> {
        let Some(number) = self.find(row).filter(|_| !self.is_before_start(row)) else {
            return Ok(None);
        };
        let partition = blocks.partition(self, number)?;
        if !partition.filter.may_contain(hash) {
            return Ok(None);
        }
        let place = partition.block_of(row);
        let block = blocks.block(self, place)?;
        let damaged = || self.damaged(place);
        let at = block.place(row.group, row.column).ok_or_else(damaged)?;
        if at == block.count() {
            return Ok(None);
        }
        let (found, value) = block.row(at).ok_or_else(damaged)?;
        Ok((found == row).then(|| value.map(<[u8]>::to_vec)))
    }

    /// Estimates the bytes of the rows under range tombstones.
    pub(crate) fn dropped_bytes(&self, is_dropped: impl FnMut(u16, &[u8]) -> bool) -> u64 {
        self.outline.dropped_bytes(self.first_partition(), is_dropped)
    }

    /// The memory that it always holds.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.outline.memory_bytes()
    }

    /// The memory that its partitions take when all are cached.
    pub(crate) fn partition_bytes(&self) -> usize {
        self.outline.partition_bytes()
    }

    fn damaged(&self, place: index::Place) -> StoreError {
        let what = format!("block at {} of {}", place.offset, self.name);
        StoreError::Damaged { shard: place.shard, what }
    }
}

/// A file that is gone or too short is damaged data, not a failing disk.
fn is_damage(error: &std::io::Error) -> bool {
    matches!(error.kind(), std::io::ErrorKind::NotFound | std::io::ErrorKind::UnexpectedEof)
}
