//! The two levels of a table's index: the outline lists partitions, a partition lists blocks.
//!
//! ```text
//! table      partition ... | outline, in two checksummed copies
//! partition  block ... | head: checksum u32 (xor a salt), index of the blocks, filter
//! outline    index of the partitions | for each the length of its head and its last group
//! ```
//!
//! A partition has rows of one shard. A group that spans partitions is in the filter of each.

use codec::{DecodeError, Reader};

use super::filter::Filter;
use super::index::{Index, Place};
use crate::store::Row;

/// The memory of a cached partition beyond the bytes of its head: a part of its length, for the
/// entries of its index, and a constant.
const INDEX_PART: usize = 100;
const PARTITION_BYTES: usize = 256;

/// The partitions of a table.
#[derive(Debug, Default)]
pub(crate) struct Outline {
    firsts: Index,
    /// The last group of each partition, with the length of its head.
    lasts: Index,
    partition_bytes: usize,
}

/// The head of a partition.
#[derive(Debug)]
pub(crate) struct Partition {
    pub(super) index: Index,
    pub(super) filter: Filter,
}

impl Outline {
    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (firsts, lasts) = (Index::decode(reader, 0)?, Index::decode(reader, 0)?);
        let pairs = || firsts.iter().zip(lasts.iter()).map(|(first, last)| (first.0, last.0));
        if firsts.count() != lasts.count() || pairs().any(|(whole, head)| head.len > whole.len) {
            return Err(DecodeError::Inconsistent("outline"));
        }
        let partition_bytes =
            pairs().map(|(whole, head)| cached_bytes(whole.plain_len, head.len)).sum();
        Ok(Self { firsts, lasts, partition_bytes })
    }

    /// Adds the next partition: the index of its blocks, its last group, and the head's length.
    pub(super) fn push(&mut self, blocks: &Index, last_group: &[u8], head_len: u32) {
        let (place, first) = blocks.get(0).expect("a partition has a block");
        let len = blocks.iter().map(|(place, _)| place.len).sum::<u32>() + head_len;
        let plain_len = blocks.iter().map(|(place, _)| place.plain_len).sum::<u32>() + head_len;
        self.firsts.push(first, place.offset, len, plain_len);
        self.lasts.push(Row { group: last_group, column: &[], ..first }, 0, head_len, head_len);
        self.partition_bytes += cached_bytes(plain_len, head_len);
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.firsts.shrink_to_fit();
        self.lasts.shrink_to_fit();
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        self.firsts.encode(out);
        self.lasts.encode(out);
    }

    /// The place of a whole partition.
    pub(super) fn get(&self, number: usize) -> Option<Place> {
        self.firsts.get(number).map(|(place, _)| place)
    }

    /// The first row of a partition.
    pub(super) fn first(&self, number: usize) -> Option<Row<'_>> {
        self.firsts.get(number).map(|(_, first)| first)
    }

    /// The place of a partition's head.
    pub(super) fn head(&self, number: usize) -> Option<Place> {
        let (whole, len) = (self.get(number)?, self.lasts.get(number)?.0.len);
        Some(Place {
            offset: whole.offset + u64::from(whole.len - len),
            len,
            plain_len: len,
            ..whole
        })
    }

    /// The last partition that begins at or before a row, or else the first.
    pub(super) fn at_or_before(&self, row: Row<'_>) -> usize {
        self.firsts.number_of(row)
    }

    /// The first partition that may have a row at or after this one; it may be beyond the last.
    pub(super) fn at_or_after(&self, row: Row<'_>) -> usize {
        let number = self.at_or_before(row);
        let last = self.lasts.get(number).map(|(_, last)| (last.shard, last.group));
        let is_before = last.is_some_and(|last| last < (row.shard, row.group));
        number + usize::from(is_before)
    }

    /// The partition in which a row, or the next one of its group, is if anywhere.
    pub(super) fn find(&self, row: Row<'_>) -> Option<usize> {
        let number = self.at_or_after(row);
        let (_, first) = self.firsts.get(number)?;
        (first.shard == row.shard && first.group <= row.group).then_some(number)
    }

    pub(super) fn has_shard(&self, shard: u16) -> bool {
        let start = self.at_or_after(Row { shard, group: &[], column: &[] });
        self.get(start).is_some_and(|place| place.shard == shard)
    }

    /// Counts half of a partition for each of its ends that is dropped, from a partition on.
    pub(super) fn dropped_bytes(
        &self,
        from: usize,
        mut is_dropped: impl FnMut(u16, &[u8]) -> bool,
    ) -> u64 {
        let of_partition = |(number, (place, first)): (usize, (Place, Row<'_>))| {
            let ends = [first, self.lasts.get(number).map_or(first, |(_, last)| last)];
            let count = ends.iter().filter(|end| is_dropped(end.shard, end.group)).count();
            u64::from(place.len) * count as u64 / 2
        };
        self.firsts.iter().enumerate().skip(from).map(of_partition).sum()
    }

    pub(super) const fn memory_bytes(&self) -> usize {
        self.firsts.memory_bytes() + self.lasts.memory_bytes()
    }

    pub(super) const fn partition_bytes(&self) -> usize {
        self.partition_bytes
    }
}

impl Partition {
    /// Appends the head of a partition. `salt` ties the checksum to its location.
    pub(super) fn put(index: &Index, filter: &Filter, salt: u32, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&[0; 4]);
        index.encode(out);
        filter.encode(out);
        let sum = crc32fast::hash(&out[start + 4..]) ^ salt;
        out[start..start + 4].copy_from_slice(&sum.to_le_bytes());
    }

    /// Verifies the checksum and parses the head of a partition that begins at `offset`.
    pub(super) fn parse(stored: &[u8], salt: u32, offset: u64) -> Option<Self> {
        let (sum, content) = stored.split_first_chunk()?;
        let is_sound = crc32fast::hash(content) ^ salt == u32::from_le_bytes(*sum);
        is_sound.then(|| Self::decode(content, offset).ok())?
    }

    fn decode(content: &[u8], offset: u64) -> Result<Self, DecodeError> {
        let reader = &mut Reader::new(content);
        let (index, filter) = (Index::decode(reader, offset)?, Filter::decode(reader)?);
        if index.count() == 0 {
            return Err(DecodeError::Truncated);
        }
        Ok(Self { index, filter })
    }

    /// The only block that may contain a row.
    pub(super) fn block_of(&self, row: Row<'_>) -> Place {
        self.index.get(self.index.number_of(row)).expect("a partition has a block").0
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.index.memory_bytes() + self.filter.memory_bytes() + size_of::<Self>()
    }
}

const fn cached_bytes(len: u32, head_len: u32) -> usize {
    head_len as usize + len as usize / INDEX_PART + PARTITION_BYTES
}
