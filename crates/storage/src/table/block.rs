//! A table block: consecutive rows of one shard.
//!
//! ```text
//! frame   checksum u32 (of all that follows, xor a salt) | form u8 | shard u16 | raw length u32
//! body    form 0: raw; form 1: raw as one LZ4 block
//! raw     rows | row offsets, u32 each | row count u32
//! row     back varint | [group length varint | group] | column length varint
//!         | value length + 1 varint, 0 for a removed row | column | value
//! ```
//!
//! `back` is the distance to the row of the same block that holds the group's bytes; 0 means they
//! are here. Rows are reached by number, so a block can be searched and walked both ways without
//! unpacking it. Decoding is total: malformed bytes give `None`.

use codec::{Reader, put_varint};

use super::INLINE_BYTES_MAX;
use crate::store::Row;

const FRAME_BYTES: usize = 11;
const FORM_PLAIN: u8 = 0;
const FORM_LZ4: u8 = 1;

/// Blocks are compressed and expanded on the serving thread, so a larger one stays plain.
const COMPRESSED_BYTES_MAX: usize = INLINE_BYTES_MAX / 2;
/// Compression must save this part of a block.
const SAVED_PART_MIN: usize = 4;
/// After each block in a row for which it has not, one more is left untried, up to so many.
const UNTRIED_COUNT_MAX: u8 = 31;

/// A row of a table with its value; `None` is a tombstone.
pub(crate) type Stored<'a> = (Row<'a>, Option<&'a [u8]>);

/// Offset and length of each part of a row within its block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Parts {
    group: (u32, u32),
    column: (u32, u32),
    value: Option<(u32, u32)>,
}

/// Gathers rows until the block is full.
#[derive(Debug, Default)]
pub(crate) struct BlockBuilder {
    shard: u16,
    raw: Vec<u8>,
    offsets: Vec<u32>,
    group: Vec<u8>,
    group_at: usize,
    compressed: Vec<u8>,
    failures_count: u8,
    untried_left: u8,
}

impl BlockBuilder {
    pub(crate) fn add(&mut self, row: Row<'_>, value: Option<&[u8]>) {
        assert!(self.offsets.is_empty() || self.shard == row.shard, "a block is of one shard");
        let at = self.raw.len();
        let is_same = !self.offsets.is_empty() && self.group == row.group;
        self.shard = row.shard;
        self.offsets.push(u32::try_from(at).expect("blocks are short"));
        if is_same {
            put_varint(&mut self.raw, (at - self.group_at) as u64);
        } else {
            put_varint(&mut self.raw, 0);
            put_varint(&mut self.raw, row.group.len() as u64);
            self.raw.extend_from_slice(row.group);
            self.group.clear();
            self.group.extend_from_slice(row.group);
            self.group_at = at;
        }
        put_varint(&mut self.raw, row.column.len() as u64);
        put_varint(&mut self.raw, value.map_or(0, |value| value.len() as u64 + 1));
        self.raw.extend_from_slice(row.column);
        self.raw.extend_from_slice(value.unwrap_or_default());
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    pub(crate) fn shard(&self) -> u16 {
        self.shard
    }

    /// Counts the bytes of the rows so far.
    pub(crate) fn len(&self) -> usize {
        self.raw.len()
    }

    /// Appends the encoded block and resets the builder. `salt` ties the checksum to its location.
    /// Returns the length that it would have without compression.
    pub(crate) fn finish(&mut self, salt: u32, out: &mut Vec<u8>) -> usize {
        for offset in &self.offsets {
            self.raw.extend_from_slice(&offset.to_le_bytes());
        }
        let count = u32::try_from(self.offsets.len()).expect("blocks are short");
        self.raw.extend_from_slice(&count.to_le_bytes());
        let start = out.len();
        let raw_len = u32::try_from(self.raw.len()).expect("blocks are short");
        let (form, body) = match self.compress() {
            Some(len) => (FORM_LZ4, &self.compressed[..len]),
            None => (FORM_PLAIN, &self.raw[..]),
        };
        out.extend_from_slice(&[0; 4]);
        out.push(form);
        out.extend_from_slice(&self.shard.to_le_bytes());
        out.extend_from_slice(&raw_len.to_le_bytes());
        out.extend_from_slice(body);
        let sum = crc32fast::hash(&out[start + 4..]) ^ salt;
        out[start..start + 4].copy_from_slice(&sum.to_le_bytes());
        self.raw.clear();
        self.offsets.clear();
        FRAME_BYTES + raw_len as usize
    }

    /// Returns the length of the compressed rows, if they are worth it.
    fn compress(&mut self) -> Option<usize> {
        let raw_len = self.raw.len();
        if self.untried_left > 0 || raw_len > COMPRESSED_BYTES_MAX {
            self.untried_left = self.untried_left.saturating_sub(1);
            return None;
        }
        self.compressed.resize(lz4_flex::block::get_maximum_output_size(raw_len), 0);
        let len = lz4_flex::block::compress_into(&self.raw, &mut self.compressed).ok();
        let len = len.filter(|len| *len <= raw_len - raw_len / SAVED_PART_MIN);
        if len.is_some() {
            self.failures_count = 0;
        } else {
            self.untried_left = self.failures_count;
            self.failures_count = UNTRIED_COUNT_MAX.min(self.failures_count + 1);
        }
        len
    }
}

/// A block in memory.
#[derive(Debug)]
pub(crate) struct Block {
    shard: u16,
    raw: Vec<u8>,
    offsets_at: usize,
    count: usize,
}

impl Block {
    /// Verifies the checksum and parses a stored block.
    pub(crate) fn parse(stored: &[u8], salt: u32) -> Option<Self> {
        let (frame, body) = stored.split_at_checked(FRAME_BYTES)?;
        let sum = u32::from_le_bytes(*frame.first_chunk()?);
        if crc32fast::hash(&stored[4..]) ^ salt != sum {
            return None;
        }
        let raw_len = u32::from_le_bytes([frame[7], frame[8], frame[9], frame[10]]) as usize;
        let raw = match frame[4] {
            FORM_PLAIN if body.len() == raw_len => body.to_vec(),
            FORM_LZ4 if raw_len <= COMPRESSED_BYTES_MAX => {
                lz4_flex::block::decompress(body, raw_len)
                    .ok()
                    .filter(|raw| raw.len() == raw_len)?
            }
            _ => return None,
        };
        let (_, count) = raw.split_last_chunk()?;
        let count = u32::from_le_bytes(*count) as usize;
        let offsets_at = raw.len().checked_sub(4)?.checked_sub(count.checked_mul(4)?)?;
        Some(Self { shard: u16::from_le_bytes([frame[5], frame[6]]), raw, offsets_at, count })
    }

    pub(crate) fn shard(&self) -> u16 {
        self.shard
    }

    /// Counts the rows.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.raw.capacity() + size_of::<Self>()
    }

    /// Returns a row by its number; `None` past the end or when the bytes are malformed.
    pub(crate) fn row(&self, number: usize) -> Option<Stored<'_>> {
        self.parts(number).map(|parts| self.stored(parts))
    }

    /// Returns the row whose parts were found before.
    pub(crate) fn stored(&self, parts: Parts) -> Stored<'_> {
        let part = |(start, len): (u32, u32)| &self.raw[start as usize..(start + len) as usize];
        let row = Row { shard: self.shard, group: part(parts.group), column: part(parts.column) };
        (row, parts.value.map(part))
    }

    /// Finds the parts of a row; `None` past the end or when the bytes are malformed.
    pub(crate) fn parts(&self, number: usize) -> Option<Parts> {
        if number >= self.count {
            return None;
        }
        let offset = self.raw.get(self.offsets_at + 4 * number..)?.first_chunk()?;
        let at = u32::from_le_bytes(*offset) as usize;
        let mut reader = Reader::new(self.raw.get(at..self.offsets_at)?);
        let limit = self.offsets_at;
        let group = match reader.count("back", limit).ok()? {
            0 => self.group_part(&mut reader)?,
            back => self.group_at(at.checked_sub(back)?)?,
        };
        let column_len = reader.count("column", limit).ok()?;
        let value_len = reader.count("value", limit + 1).ok()?;
        let column = self.part(&mut reader, column_len)?;
        let value = match value_len.checked_sub(1) {
            Some(len) => Some(self.part(&mut reader, len)?),
            None => None,
        };
        Some(Parts { group, column, value })
    }

    /// Returns the number of the first row at or after a group and column.
    pub(crate) fn place(&self, group: &[u8], column: &[u8]) -> Option<usize> {
        let (mut low, mut high) = (0, self.count);
        while low < high {
            let middle = usize::midpoint(low, high);
            let (row, _) = self.row(middle)?;
            if (row.group, row.column) < (group, column) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Some(low)
    }

    fn group_at(&self, at: usize) -> Option<(u32, u32)> {
        let mut reader = Reader::new(self.raw.get(at..self.offsets_at)?);
        if reader.count("back", 0).ok()? != 0 {
            return None;
        }
        self.group_part(&mut reader)
    }

    fn group_part(&self, reader: &mut Reader<'_>) -> Option<(u32, u32)> {
        let len = reader.count("group", self.offsets_at).ok()?;
        self.part(reader, len)
    }

    /// Consumes `len` bytes and returns their offset and length. The reader must end with the rows.
    fn part(&self, reader: &mut Reader<'_>, len: usize) -> Option<(u32, u32)> {
        let start = self.offsets_at - reader.rest().len();
        reader.take(len).ok()?;
        Some((u32::try_from(start).ok()?, u32::try_from(len).ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes a block of one value, reads it back, and returns whether it was compressed.
    fn is_compressed(builder: &mut BlockBuilder, value: &[u8]) -> bool {
        let row = Row { shard: 1, group: b"key", column: b"column" };
        let mut stored = Vec::new();
        builder.add(row, Some(value));
        let plain_len = builder.finish(7, &mut stored);
        assert_eq!(Block::parse(&stored, 7).unwrap().row(0), Some((row, Some(value))));
        assert!(stored.len() <= plain_len);
        stored.len() < plain_len
    }

    #[test]
    fn blocks_are_compressed_where_that_pays() {
        let builder = &mut BlockBuilder::default();
        let text = br#"{"name":"starling"}"#.repeat(200);
        let mut noise = text.clone();
        fastrand::Rng::with_seed(1).fill(&mut noise[500..]);
        assert!(is_compressed(builder, &text));
        assert!(!is_compressed(builder, &text.repeat(100)), "it would hold up other calls");
        assert!(!is_compressed(builder, &noise));
        assert!(is_compressed(builder, &text), "one failure is no trend");
        assert!((0..1_000).all(|_| !is_compressed(builder, &noise)));
        let untried = (0..100).position(|_| is_compressed(builder, &text)).unwrap();
        assert!((1..=UNTRIED_COUNT_MAX.into()).contains(&untried));
    }
}
