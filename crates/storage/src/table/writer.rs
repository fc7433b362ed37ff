//! Writing a table: rows come in order, blocks go out, index and filter follow in pieces.
//!
//! File: contiguous blocks, then the footer with index and filter. A table is not used until the
//! manifest lists it, so a half-written file is harmless.

use super::block::BlockBuilder;
use super::filter::Filter;
use super::footer::{Footer, PIECE_BYTES};
use super::index::Index;
use super::{Table, TableInfo, file_name, row_hash, salt};
use crate::disk::Disk;
use crate::durable::Work;
use crate::memtable::HashSeed;
use crate::store::{Row, StoreError};

/// A block ends when its rows are at least this long.
const BLOCK_BYTES: usize = 4096;
/// Blocks go to the disk in writes of about this size.
const WRITE_BYTES: usize = 256 << 10;

/// A table that is being written.
#[derive(Debug)]
pub(crate) struct TableWriter {
    seed: HashSeed,
    /// Its `meta_offset` is the length of the blocks so far, written or in the buffer.
    info: TableInfo,
    name: String,
    block: BlockBuilder,
    first: (Vec<u8>, Vec<u8>),
    last_group: Option<(u16, Vec<u8>)>,
    group_hash: u64,
    index: Index,
    filter: Filter,
    /// The current block's hashes, not yet added to the filter.
    hashes: Vec<u64>,
    buffer: Vec<u8>,
    footer: Option<Footer>,
}

impl TableWriter {
    /// Starts a table, with a filter sized for about `row_count` rows.
    pub(crate) fn new(seed: HashSeed, number: u64, age: u64, level: u64, row_count: usize) -> Self {
        Self {
            seed,
            info: TableInfo { number, age, level, rows: 0, meta_offset: 0, meta_len: 0 },
            name: file_name(number),
            block: BlockBuilder::default(),
            first: (Vec::new(), Vec::new()),
            last_group: None,
            group_hash: 0,
            index: Index::default(),
            filter: Filter::for_keys(2 * row_count),
            hashes: Vec::new(),
            buffer: Vec::new(),
            footer: None,
        }
    }

    /// Adds the next row in order.
    pub(crate) fn add(
        &mut self,
        disk: &mut dyn Disk,
        row: Row<'_>,
        value: Option<&[u8]>,
    ) -> Result<(), StoreError> {
        if !self.block.is_empty() && self.block.shard() != row.shard {
            self.end_block();
        }
        if self.block.is_empty() {
            self.first.0.clear();
            self.first.0.extend_from_slice(row.group);
            self.first.1.clear();
            self.first.1.extend_from_slice(row.column);
        }
        let is_same = |(shard, group): &(u16, Vec<u8>)| *shard == row.shard && group == row.group;
        if !self.last_group.as_ref().is_some_and(is_same) {
            self.group_hash = self.seed.hash(row.shard, row.group);
            self.hashes.push(self.group_hash);
            let (shard, group) = self.last_group.get_or_insert_default();
            *shard = row.shard;
            group.clear();
            group.extend_from_slice(row.group);
        }
        if !row.column.is_empty() {
            self.hashes.push(row_hash(self.group_hash, row.column));
        }
        self.block.add(row, value);
        self.info.rows += 1;
        if self.block.len() >= BLOCK_BYTES {
            self.end_block();
        }
        if self.buffer.len() >= WRITE_BYTES { self.write(disk) } else { Ok(()) }
    }

    /// Writes about `bytes` of the footer, at least one piece. `Done` when the table is durable.
    pub(crate) fn write_footer_some(
        &mut self,
        disk: &mut dyn Disk,
        bytes: usize,
    ) -> Result<Work, StoreError> {
        if !self.block.is_empty() {
            self.end_block();
        }
        if self.info.rows == 0 {
            return Ok(Work::Done);
        }
        let mut footer =
            self.footer.take().unwrap_or_else(|| Footer::new(&self.index, &self.filter));
        let mut pieces_left = 1 + bytes / PIECE_BYTES;
        let mut is_more = true;
        while is_more && pieces_left > 0 {
            pieces_left -= 1;
            is_more = footer.step(&self.index, &self.filter, &mut self.buffer);
            if self.buffer.len() >= WRITE_BYTES {
                self.write(disk)?;
            }
        }
        self.footer = Some(footer);
        if is_more {
            return Ok(Work::More);
        }
        self.write(disk)?;
        disk.sync(&self.name).map_err(|source| StoreError::of_write("flushing a table", source))?;
        Ok(Work::Done)
    }

    /// Returns the finished table; `None` if it has no rows.
    pub(crate) fn finish(self) -> Option<Table> {
        let info = TableInfo { meta_len: self.footer?.bytes(), ..self.info };
        let (name, index, filter) = (self.name, self.index.fitted(), self.filter);
        Some(Table { info, name, index, filter })
    }

    /// Removes what was written.
    pub(crate) fn abandon(self, disk: &mut dyn Disk) {
        // On failure the next open removes the file.
        let _ = disk.remove(&self.name);
    }

    /// Counts the bytes of the blocks so far.
    pub(crate) fn len(&self) -> u64 {
        self.info.meta_offset
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.index.memory_bytes() + self.filter.memory_bytes() + self.buffer.capacity()
    }

    fn end_block(&mut self) {
        self.filter.insert_all(&self.hashes);
        self.hashes.clear();
        let before = self.buffer.len();
        let row = Row { shard: self.block.shard(), group: &self.first.0, column: &self.first.1 };
        self.block.finish(salt(self.info.number, self.info.meta_offset), &mut self.buffer);
        let len = u32::try_from(self.buffer.len() - before).expect("blocks are short");
        self.index.push(row, self.info.meta_offset, len);
        self.info.meta_offset += u64::from(len);
    }

    fn write(&mut self, disk: &mut dyn Disk) -> Result<(), StoreError> {
        disk.append(&self.name, &self.buffer)
            .map_err(|source| StoreError::of_write("writing a table", source))?;
        self.buffer.clear();
        Ok(())
    }
}
