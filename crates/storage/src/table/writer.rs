//! Writing a table: rows come in order, blocks and partitions go out, and the outline comes last.
//!
//! A table is not used until the manifest lists it, so a half-written file is harmless.

use super::block::BlockBuilder;
use super::filter::Filter;
use super::index::Index;
use super::outline::{Outline, Partition};
use super::{META_MAGIC, Table, TableInfo, file_name, row_hash, salt};
use crate::checksummed::seal;
use crate::disk::Disk;
use crate::memtable::HashSeed;
use crate::store::{Row, StoreError};

/// A block ends with a group once it is this long, and within one at twice that. So a small group
/// is one read.
const BLOCK_BYTES: usize = 4096;
/// A partition ends when its blocks are at least this long, uncompressed.
pub(crate) const PARTITION_BYTES: u64 = 512 << 10;
/// Blocks go to the disk in writes of about this size.
const WRITE_BYTES: usize = 192 << 10;
/// The disk's progress is watched in steps of this size.
const WATCHED_BYTES: u64 = 4 << 20;

/// A table that is being written.
#[derive(Debug)]
pub(crate) struct TableWriter {
    seed: HashSeed,
    /// Its `meta_offset` is the length so far, written or in the buffer.
    info: TableInfo,
    name: String,
    block: BlockBuilder,
    /// The first row of the block.
    first: (Vec<u8>, Vec<u8>),
    /// The group of the last row, and its hash.
    group: (Vec<u8>, u64),
    /// What compression has saved so far.
    saved_bytes: u64,
    /// The plain length before the partition, its blocks, and the hashes for its filter.
    partition_at: u64,
    index: Index,
    hashes: Vec<u64>,
    outline: Outline,
    buffer: Vec<u8>,
}

impl TableWriter {
    pub(crate) fn new(seed: HashSeed, number: u64, age: u64, level: u64) -> Self {
        Self {
            seed,
            info: TableInfo { number, age, level, rows: 0, meta_offset: 0, meta_len: 0 },
            name: file_name(number),
            block: BlockBuilder::default(),
            first: (Vec::new(), Vec::new()),
            group: (Vec::new(), 0),
            saved_bytes: 0,
            partition_at: 0,
            index: Index::default(),
            hashes: Vec::new(),
            outline: Outline::default(),
            buffer: Vec::new(),
        }
    }

    /// Adds the next row in order.
    pub(crate) fn add(
        &mut self,
        disk: &mut dyn Disk,
        row: Row<'_>,
        value: Option<&[u8]>,
    ) -> Result<(), StoreError> {
        let is_new_shard = self.block.shard() != row.shard;
        let is_new_group = is_new_shard || self.info.rows == 0 || self.group.0 != row.group;
        if self.block.len() >= BLOCK_BYTES * if is_new_group { 1 } else { 2 } {
            self.end_block();
        }
        if is_new_shard || self.plain_len() - self.partition_at >= PARTITION_BYTES {
            self.end_partition();
        }
        if self.block.is_empty() {
            // A seek to the start of the group then does not read the block before.
            row.group.clone_into(&mut self.first.0);
            if is_new_group { &[] } else { row.column }.clone_into(&mut self.first.1);
        }
        if is_new_group || self.hashes.is_empty() {
            row.group.clone_into(&mut self.group.0);
            self.group.1 = self.seed.hash(row.shard, row.group);
            self.hashes.push(self.group.1);
        }
        if !row.column.is_empty() {
            self.hashes.push(row_hash(self.group.1, row.column));
        }
        self.block.add(row, value);
        self.info.rows += 1;
        if self.buffer.len() >= WRITE_BYTES {
            let before = self.len() - self.buffer.len() as u64;
            self.write(disk)?;
            if before / WATCHED_BYTES < self.len() / WATCHED_BYTES {
                disk.sync_behind(&self.name);
            }
        }
        Ok(())
    }

    /// Writes the rest and makes the file durable. Returns the table; `None` if it has no rows.
    /// After an error the file is gone.
    pub(crate) fn finish(mut self, disk: &mut dyn Disk) -> Result<Option<Table>, StoreError> {
        if self.info.rows == 0 {
            return Ok(None);
        }
        self.end_partition();
        let mut outline = Vec::new();
        self.outline.encode(&mut outline);
        let footer = seal(META_MAGIC, &outline);
        self.info.meta_len = footer.len() as u64;
        self.buffer.extend_from_slice(&footer);
        let failed = |source| StoreError::of_write("flushing a table", source);
        if let Err(error) = self.write(disk).and_then(|()| disk.sync(&self.name).map_err(failed)) {
            self.abandon(disk);
            return Err(error);
        }
        self.outline.shrink_to_fit();
        let Self { info, name, outline, .. } = self;
        Ok(Some(Table { info, name, outline: outline.into(), start: None }))
    }

    /// Returns a writer for the rows that follow, into another table.
    pub(crate) fn successor(&self, number: u64) -> Self {
        Self::new(self.seed, number, self.info.age, self.info.level)
    }

    /// Removes what was written.
    pub(crate) fn abandon(self, disk: &mut dyn Disk) {
        // On failure the next open removes the file.
        let _ = disk.remove(&self.name);
    }

    /// Counts the bytes so far.
    pub(crate) fn len(&self) -> u64 {
        self.info.meta_offset
    }

    /// Counts them as if none were compressed, which measures the work.
    pub(crate) fn plain_len(&self) -> u64 {
        self.len() + self.saved_bytes
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let partition = self.index.memory_bytes() + self.hashes.capacity() * size_of::<u64>();
        self.outline.memory_bytes() + partition + self.buffer.capacity()
    }

    fn end_block(&mut self) {
        let before = self.buffer.len();
        let row = Row { shard: self.block.shard(), group: &self.first.0, column: &self.first.1 };
        let plain_len =
            self.block.finish(salt(self.info.number, self.info.meta_offset), &mut self.buffer);
        let len = u32::try_from(self.buffer.len() - before).expect("blocks are short");
        let plain_len = u32::try_from(plain_len).expect("blocks are short");
        self.saved_bytes += u64::from(plain_len - len);
        self.index.push(row, self.info.meta_offset, len, plain_len);
        self.info.meta_offset += u64::from(len);
    }

    fn end_partition(&mut self) {
        if self.hashes.is_empty() {
            return;
        }
        if !self.block.is_empty() {
            self.end_block();
        }
        let (before, salt) = (self.buffer.len(), salt(self.info.number, self.info.meta_offset));
        Partition::put(&self.index, &Filter::of(&self.hashes), salt, &mut self.buffer);
        let len = u32::try_from(self.buffer.len() - before).expect("partitions are short");
        self.outline.push(&std::mem::take(&mut self.index), &self.group.0, len);
        self.hashes.clear();
        self.info.meta_offset += u64::from(len);
        self.partition_at = self.plain_len();
    }

    fn write(&mut self, disk: &mut dyn Disk) -> Result<(), StoreError> {
        disk.append(&self.name, &self.buffer)
            .map_err(|source| StoreError::of_write("writing a table", source))?;
        self.buffer.clear();
        Ok(())
    }
}
