//! A store that can crash: it knows its last checkpoint and the entries appended since.

use std::collections::BTreeMap;
use std::ops::Range;

use storage::{
    Entry, EntryId, LogOrder, MemoryStore, Pin, Pinned, Row, RowKey, ScanControl, Store, StoreError,
};

/// The current contents, and the state that survives a crash.
#[derive(Clone, Debug, Default)]
pub struct RecordingStore {
    now: MemoryStore,
    checkpoint: MemoryStore,
    since: Vec<Entry>,
    /// The parts of those that lie between two marks.
    joined: Vec<Range<usize>>,
    /// Each pin with that of `now`, once a checkpoint has come.
    pins: BTreeMap<Pin, Option<Pin>>,
    last_pin: u64,
    /// A wrong rule: pins show the rows as they are now.
    pub is_pin_ignored: bool,
}

impl RecordingStore {
    /// Makes everything so far durable.
    pub fn checkpoint(&mut self) {
        self.checkpoint = self.now.clone();
        self.since.clear();
        self.joined.clear();
        self.pins.values_mut().for_each(|pin| _ = pin.get_or_insert_with(|| self.now.pin()));
    }

    pub fn pin_count(&self) -> usize {
        self.pins.len()
    }

    /// Counts the entries that a crash may lose.
    pub fn tail_len(&self) -> usize {
        self.since.len()
    }

    /// Has a crash keep all entries from an index on or none, as the marks of a real log do.
    pub fn join_from(&mut self, start: usize) {
        self.joined.push(start..self.since.len());
    }

    /// Reverts to the checkpoint plus the first `kept` later entries, and returns those for replay.
    pub fn crash(&mut self, kept: usize) -> Vec<Entry> {
        self.now = self.checkpoint.clone();
        let kept = self.joined.iter().find(|it| it.contains(&kept)).map_or(kept, |it| it.start);
        self.since.truncate(kept);
        self.joined.retain(|it| it.end <= kept);
        self.pins.clear();
        for entry in &self.since {
            let mut known = Vec::new();
            if !self.now.entry(entry.shard, entry.id, &mut known).unwrap() {
                self.now.append(entry.shard, entry.id, &entry.record).unwrap();
            }
        }
        self.since.clone()
    }
}

impl Store for RecordingStore {
    fn get(&mut self, row: Row<'_>) -> Result<Option<&[u8]>, StoreError> {
        self.now.get(row)
    }

    fn put(&mut self, row: Row<'_>, value: &[u8]) -> Result<(), StoreError> {
        self.now.put(row, value)
    }

    fn delete(&mut self, row: Row<'_>) -> Result<(), StoreError> {
        self.now.delete(row)
    }

    fn scan_group(
        &mut self,
        from: Row<'_>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanControl,
    ) -> Result<(), StoreError> {
        self.now.scan_group(from, visit)
    }

    fn scan_group_back(
        &mut self,
        from: Row<'_>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanControl,
    ) -> Result<(), StoreError> {
        self.now.scan_group_back(from, visit)
    }

    fn scan_shard(
        &mut self,
        shard: u16,
        from_group: &[u8],
        visit: &mut dyn FnMut(Row<'_>, &[u8]) -> ScanControl,
    ) -> Result<(), StoreError> {
        self.now.scan_shard(shard, from_group, visit)
    }

    fn append(&mut self, shard: u16, id: EntryId, record: &[u8]) -> Result<(), StoreError> {
        self.now.append(shard, id, record)?;
        self.since.push(Entry { shard, id, record: record.to_vec() });
        Ok(())
    }

    fn entry(&mut self, shard: u16, id: EntryId, record: &mut Vec<u8>) -> Result<bool, StoreError> {
        self.now.entry(shard, id, record)
    }

    fn log_order(&self) -> Option<&dyn LogOrder> {
        self.now.log_order()
    }

    fn forget(&mut self, shard: u16, actor: u64, through: u64) -> Result<(), StoreError> {
        self.now.forget(shard, actor, through)
    }

    fn set_state(&mut self, shard: u16, state: &[u8]) -> Result<(), StoreError> {
        self.now.set_state(shard, state)
    }

    fn state(&mut self, shard: u16) -> Result<Option<Vec<u8>>, StoreError> {
        self.now.state(shard)
    }

    fn drop_groups(&mut self, shard: u16, from: &[u8], to: &[u8]) -> Result<(), StoreError> {
        self.now.drop_groups(shard, from, to)
    }

    fn drop_shard(&mut self, shard: u16) -> Result<(), StoreError> {
        self.now.drop_shard(shard)
    }

    /// The worse case: it is durable at once.
    fn drop_rows(&mut self, shard: u16) {
        self.now.drop_rows(shard);
        self.checkpoint.drop_rows(shard);
    }

    fn pin(&mut self) -> Pin {
        self.last_pin += 1;
        self.pins.insert(Pin(self.last_pin), None);
        Pin(self.last_pin)
    }

    fn unpin(&mut self, pin: Pin) {
        self.pins.remove(&pin).flatten().into_iter().for_each(|pin| self.now.unpin(pin));
    }

    fn pinned(&self, pin: Pin, shard: u16) -> Pinned {
        let state =
            |pin: &Option<Pin>| pin.map_or(Pinned::Pending, |pin| self.now.pinned(pin, shard));
        self.pins.get(&pin).map_or(Pinned::Gone, state)
    }

    fn scan_pinned(
        &mut self,
        pin: Pin,
        from: Row<'_>,
        size: usize,
        visit: &mut dyn FnMut(Row<'_>, &[u8]),
    ) -> Result<Option<RowKey>, StoreError> {
        let pin = self.pins.get(&pin).copied().flatten().ok_or(StoreError::Unpinned)?;
        let pin = if self.is_pin_ignored { self.now.pin() } else { pin };
        self.now.scan_pinned(pin, from, size, visit)
    }
}
