//! A minimal store, so that a scenario measures the replica and not the storage engine.

use storage::{EntryId, Pin, Pinned, Row, RowKey, ScanControl, Store, StoreError};
use xxhash_rust::xxh3::xxh3_64;

/// A hash table of rows and a ring buffer of log records, both preallocated.
#[derive(Debug)]
pub(crate) struct PlainStore {
    rows: Vec<PlainRow>,
    records: Vec<(EntryId, Bytes<192>)>,
}

#[derive(Clone, Debug)]
struct PlainRow {
    /// 0 when free.
    hash: u64,
    name: Bytes<40>,
    value: Bytes<512>,
}

/// An inline buffer of at most `N` bytes.
#[derive(Clone, Debug)]
struct Bytes<const N: usize> {
    size: usize,
    bytes: [u8; N],
}

impl<const N: usize> Bytes<N> {
    const EMPTY: Self = Self { size: 0, bytes: [0; N] };

    fn set(&mut self, bytes: &[u8]) {
        self.bytes[..bytes.len()].copy_from_slice(bytes);
        self.size = bytes.len();
    }

    fn get(&self) -> &[u8] {
        &self.bytes[..self.size]
    }
}

impl PlainStore {
    /// Creates a store for `room` rows and the latest `room` records. `room` must be a power of
    /// two.
    pub(crate) fn new(room: u64) -> Self {
        let row = PlainRow { hash: 0, name: Bytes::EMPTY, value: Bytes::EMPTY };
        let record = (EntryId { actor: 0, counter: 0 }, Bytes::EMPTY);
        let count = usize::try_from(room).expect("a small constant");
        Self { rows: vec![row; count], records: vec![record; count] }
    }

    /// Removes all rows, so that the same keys can be inserted again as new.
    pub(crate) fn clear(&mut self) {
        self.rows.iter_mut().for_each(|row| row.hash = 0);
    }

    pub(crate) fn has_row_of(&self, size: usize) -> bool {
        self.rows.iter().any(|row| row.value.size == size)
    }

    pub(crate) fn record_size(&mut self, counter: u64) -> usize {
        self.record(counter).1.size
    }

    /// Returns the index of a row, or of the free entry where it belongs, and its hash. Only the
    /// group is hashed: all rows of this program have distinct groups.
    fn place(&self, row: Row<'_>) -> (usize, u64) {
        let hash = xxh3_64(row.group) | 1;
        let mask = self.rows.len() - 1;
        let start = usize::try_from(hash >> 32).expect("half a word");
        let mut at = start & mask;
        loop {
            let held = &self.rows[at];
            if held.hash == 0 || (held.hash == hash && is_named(held.name.get(), row)) {
                return (at, hash);
            }
            at = (at + 1) & mask;
        }
    }

    fn record(&mut self, counter: u64) -> &mut (EntryId, Bytes<192>) {
        let mask = self.records.len() - 1;
        let at = usize::try_from(counter).expect("a word") & mask;
        &mut self.records[at]
    }
}

fn is_named(name: &[u8], row: Row<'_>) -> bool {
    name.strip_prefix(row.group) == Some(row.column)
}

impl Store for PlainStore {
    fn get(&mut self, row: Row<'_>) -> Result<Option<&[u8]>, StoreError> {
        let (at, _) = self.place(row);
        let held = &self.rows[at];
        Ok((held.hash != 0).then(|| held.value.get()))
    }

    fn put(&mut self, row: Row<'_>, value: &[u8]) -> Result<(), StoreError> {
        let (at, hash) = self.place(row);
        let held = &mut self.rows[at];
        if held.hash == 0 {
            held.hash = hash;
            let (group, column) = held.name.bytes.split_at_mut(row.group.len());
            group.copy_from_slice(row.group);
            column[..row.column.len()].copy_from_slice(row.column);
            held.name.size = row.group.len() + row.column.len();
        }
        held.value.set(value);
        Ok(())
    }

    fn delete(&mut self, _: Row<'_>) -> Result<(), StoreError> {
        unreachable!("no scenario empties a cell")
    }

    fn scan_group(
        &mut self,
        _: Row<'_>,
        _: &mut dyn FnMut(&[u8], &[u8]) -> ScanControl,
    ) -> Result<(), StoreError> {
        unreachable!("no scenario scans a key")
    }

    fn scan_group_back(
        &mut self,
        _: Row<'_>,
        _: &mut dyn FnMut(&[u8], &[u8]) -> ScanControl,
    ) -> Result<(), StoreError> {
        unreachable!("no scenario scans a key")
    }

    fn scan_shard(
        &mut self,
        _: u16,
        _: &[u8],
        _: &mut dyn FnMut(Row<'_>, &[u8]) -> ScanControl,
    ) -> Result<(), StoreError> {
        assert!(self.rows.iter().all(|row| row.hash == 0), "scanned only on opening, when empty");
        Ok(())
    }

    fn append(&mut self, _: u16, id: EntryId, record: &[u8]) -> Result<(), StoreError> {
        let held = self.record(id.counter);
        held.0 = id;
        held.1.set(record);
        Ok(())
    }

    fn entry(&mut self, _: u16, id: EntryId, record: &mut Vec<u8>) -> Result<bool, StoreError> {
        record.clear();
        let held = self.record(id.counter);
        if held.0 == id {
            record.extend_from_slice(held.1.get());
        }
        Ok(held.0 == id)
    }

    fn forget(&mut self, _: u16, _: u64, _: u64) -> Result<(), StoreError> {
        unreachable!("no scenario forgets entries")
    }

    fn set_state(&mut self, _: u16, _: &[u8]) -> Result<(), StoreError> {
        unreachable!("no scenario saves its state")
    }

    fn state(&mut self, _: u16) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(None)
    }

    fn drop_groups(&mut self, _: u16, _: &[u8], _: &[u8]) -> Result<(), StoreError> {
        unreachable!("no scenario drops groups")
    }

    fn drop_shard(&mut self, _: u16) -> Result<(), StoreError> {
        unreachable!("no scenario drops its shard")
    }

    fn drop_rows(&mut self, _: u16) {
        unreachable!("no scenario syncs")
    }

    fn pin(&mut self) -> Pin {
        unreachable!("no scenario syncs")
    }

    fn unpin(&mut self, _: Pin) {}

    fn pinned(&self, _: Pin, _: u16) -> Pinned {
        Pinned::Gone
    }

    fn scan_pinned(
        &mut self,
        _: Pin,
        _: Row<'_>,
        _: usize,
        _: &mut dyn FnMut(Row<'_>, &[u8]),
    ) -> Result<Option<RowKey>, StoreError> {
        Err(StoreError::Unpinned)
    }
}
