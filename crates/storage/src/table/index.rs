//! The place and the first row of consecutive parts of a table.

use std::cmp::Ordering;

use codec::{Coded, DecodeError, Reader, put_slice, put_varint};

use crate::store::Row;

/// Parts of a table, in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    entries: Vec<Entry>,
    keys: Vec<u8>,
}

/// Where a part is in the file, and whose rows it has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Place {
    pub(crate) offset: u64,
    pub(crate) len: u32,
    /// Its length if nothing were compressed, which is what it takes in a cache.
    pub(crate) plain_len: u32,
    pub(crate) shard: u16,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    place: Place,
    key_at: u32,
    group_len: u32,
    column_len: u32,
}

impl Index {
    /// Adds the next part with its first row.
    pub(crate) fn push(&mut self, first: Row<'_>, offset: u64, len: u32, plain_len: u32) {
        let small = |len: usize| u32::try_from(len).expect("keys are shorter than 4 GiB together");
        self.entries.push(Entry {
            place: Place { offset, len, plain_len, shard: first.shard },
            key_at: small(self.keys.len()),
            group_len: small(first.group.len()),
            column_len: small(first.column.len()),
        });
        self.keys.extend_from_slice(first.group);
        self.keys.extend_from_slice(first.column);
    }

    pub(crate) const fn count(&self) -> usize {
        self.entries.len()
    }

    /// Returns the place and the first row of a part.
    pub(crate) fn get(&self, number: usize) -> Option<(Place, Row<'_>)> {
        self.entries.get(number).map(|entry| (entry.place, self.row(entry)))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Place, Row<'_>)> {
        self.entries.iter().map(|entry| (entry.place, self.row(entry)))
    }

    /// Returns the number of the only part that may contain a row; 0 if the row sorts before all.
    pub(crate) fn number_of(&self, row: Row<'_>) -> usize {
        let count = self.entries.partition_point(|entry| self.compare(entry, row).is_le());
        count.saturating_sub(1)
    }

    pub(crate) const fn memory_bytes(&self) -> usize {
        self.entries.capacity() * size_of::<Entry>() + self.keys.capacity()
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.entries.len() as u64);
        for (place, first) in self.iter() {
            put_varint(out, u64::from(place.shard));
            put_varint(out, u64::from(place.len));
            put_varint(out, u64::from(place.plain_len));
            put_slice(out, first.group);
            put_slice(out, first.column);
        }
    }

    /// Reads an index whose first part is at `offset`.
    pub(crate) fn decode(reader: &mut Reader<'_>, mut offset: u64) -> Result<Self, DecodeError> {
        let mut index = Self::default();
        for _ in 0..reader.count("blocks", 1 << 30)? {
            let shard = u16::read(reader)?;
            let len = u32::read(reader)?;
            let plain_len = u32::read(reader)?;
            let group = reader.slice("group", u32::MAX as usize)?;
            let column = reader.slice("column", u32::MAX as usize)?;
            index.push(Row { shard, group, column }, offset, len, plain_len);
            offset += u64::from(len);
        }
        index.shrink_to_fit();
        Ok(index)
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.entries.shrink_to_fit();
        self.keys.shrink_to_fit();
    }

    fn row(&self, entry: &Entry) -> Row<'_> {
        let (group, rest) = self.keys[entry.key_at as usize..].split_at(entry.group_len as usize);
        Row { shard: entry.place.shard, group, column: &rest[..entry.column_len as usize] }
    }

    fn compare(&self, entry: &Entry, row: Row<'_>) -> Ordering {
        entry.place.shard.cmp(&row.shard).then_with(|| self.row(entry).cmp(&row))
    }
}
