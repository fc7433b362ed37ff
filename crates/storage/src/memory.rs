//! The in-memory implementation, used in tests and as the reference for the conformance suite.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use crate::store::{
    EntryId, FirstRows, LogOrder, Pin, Pinned, Row, RowKey, ScanControl, Store, StoreError,
};

type Columns = BTreeMap<Vec<u8>, Vec<u8>>;

/// Rows and log of one worker, in ordered maps.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore {
    shards: BTreeMap<u16, Shard>,
    pins: BTreeMap<Pin, Arc<BTreeMap<u16, Shard>>>,
    last_pin: u64,
    do_reads_fail: bool,
    is_log_too_large: bool,
    appended_count: u64,
    required_flushes_count: u64,
    marks: Vec<u64>,
    is_unordered: bool,
    last_unordered_mark: Option<u64>,
}

#[derive(Clone, Debug, Default)]
struct Shard {
    groups: BTreeMap<Vec<u8>, Columns>,
    /// Each entry with its position.
    log: BTreeMap<EntryId, (u64, Vec<u8>)>,
    state: Option<Vec<u8>>,
}

impl MemoryStore {
    /// Creates an empty store.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes reads of single rows fail, as on a bad sector, or succeed again.
    pub const fn fail_reads(&mut self, do_reads_fail: bool) {
        self.do_reads_fail = do_reads_fail;
    }

    /// How often a flush was required.
    #[must_use]
    pub const fn required_flushes_count(&self) -> u64 {
        self.required_flushes_count
    }

    /// Makes the log count as too large from now on.
    pub const fn limit_log(&mut self) {
        self.is_log_too_large = true;
    }

    /// Notes that every transaction in the log is whole, as a durable store does after a turn.
    pub fn mark(&mut self) {
        if self.marks.last() != Some(&self.appended_count) {
            self.marks.push(self.appended_count);
        }
        if self.is_unordered {
            self.last_unordered_mark = Some(self.appended_count);
        }
    }

    /// Counts the pins that have not ended.
    #[must_use]
    pub fn pin_count(&self) -> usize {
        self.pins.len()
    }

    /// Counts the entries that the log of a shard holds.
    #[must_use]
    pub fn entry_count(&self, shard: u16) -> usize {
        self.shards.get(&shard).map_or(0, |shard| shard.log.len())
    }

    fn columns(&self, row: Row<'_>) -> Option<&Columns> {
        self.shards.get(&row.shard)?.groups.get(row.group)
    }
}

impl LogOrder for MemoryStore {
    fn position(&self, shard: u16, id: EntryId) -> Option<u64> {
        Some(self.shards.get(&shard)?.log.get(&id)?.0)
    }

    fn is_ascending(&self, _: u16, _: u64) -> bool {
        false
    }

    fn mark_after(&self, position: u64) -> Option<u64> {
        self.marks.get(self.marks.partition_point(|mark| *mark <= position)).copied()
    }

    fn last_unordered_mark(&self) -> Option<u64> {
        self.last_unordered_mark
    }
}

impl Store for MemoryStore {
    fn get(&mut self, row: Row<'_>) -> Result<Option<&[u8]>, StoreError> {
        if self.do_reads_fail {
            let source = std::io::ErrorKind::Other.into();
            return Err(StoreError::Disk { doing: "reading a row", source });
        }
        Ok(self.columns(row).and_then(|columns| columns.get(row.column)).map(Vec::as_slice))
    }

    fn opening(&mut self, shard: u16, group: &[u8]) -> Option<FirstRows<'_>> {
        let columns = self.columns(Row { shard, group, column: &[] });
        let mut rows = columns.into_iter().flatten();
        let mut next = || rows.next().map(|(column, value)| (column.as_slice(), value.as_slice()));
        Some([next(), next()])
    }

    fn put(&mut self, row: Row<'_>, value: &[u8]) -> Result<(), StoreError> {
        let groups = &mut self.shards.entry(row.shard).or_default().groups;
        if let Some(columns) = groups.get_mut(row.group) {
            match columns.get_mut(row.column) {
                Some(held) => {
                    held.clear();
                    held.extend_from_slice(value);
                }
                None => {
                    columns.insert(row.column.to_vec(), value.to_vec());
                }
            }
        } else {
            let columns = Columns::from([(row.column.to_vec(), value.to_vec())]);
            groups.insert(row.group.to_vec(), columns);
        }
        Ok(())
    }

    fn delete(&mut self, row: Row<'_>) -> Result<(), StoreError> {
        let Some(shard) = self.shards.get_mut(&row.shard) else { return Ok(()) };
        let Some(columns) = shard.groups.get_mut(row.group) else { return Ok(()) };
        columns.remove(row.column);
        if columns.is_empty() {
            shard.groups.remove(row.group);
        }
        Ok(())
    }

    fn scan_group(
        &mut self,
        from: Row<'_>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanControl,
    ) -> Result<(), StoreError> {
        let Some(columns) = self.columns(from) else { return Ok(()) };
        let range = (Bound::Included(from.column), Bound::Unbounded);
        for (column, value) in columns.range::<[u8], _>(range) {
            if visit(column, value) == ScanControl::Stop {
                break;
            }
        }
        Ok(())
    }

    fn scan_group_back(
        &mut self,
        from: Row<'_>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanControl,
    ) -> Result<(), StoreError> {
        let Some(columns) = self.columns(from) else { return Ok(()) };
        let range = (Bound::Unbounded, Bound::Included(from.column));
        for (column, value) in columns.range::<[u8], _>(range).rev() {
            if visit(column, value) == ScanControl::Stop {
                break;
            }
        }
        Ok(())
    }

    fn scan_shard(
        &mut self,
        shard: u16,
        from_group: &[u8],
        visit: &mut dyn FnMut(Row<'_>, &[u8]) -> ScanControl,
    ) -> Result<(), StoreError> {
        let Some(held) = self.shards.get(&shard) else { return Ok(()) };
        let range = (Bound::Included(from_group), Bound::Unbounded);
        for (group, columns) in held.groups.range::<[u8], _>(range) {
            for (column, value) in columns {
                if visit(Row { shard, group, column }, value) == ScanControl::Stop {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn require_flush(&mut self) {
        self.required_flushes_count += 1;
    }

    fn is_log_too_large(&self) -> bool {
        self.is_log_too_large
    }

    fn append(&mut self, shard: u16, id: EntryId, record: &[u8]) -> Result<(), StoreError> {
        let entry = (self.appended_count, record.to_vec());
        self.appended_count += 1;
        let old = self.shards.entry(shard).or_default().log.insert(id, entry);
        assert!(old.is_none(), "entry {id:?} of shard {shard} appended twice");
        Ok(())
    }

    fn entry(&mut self, shard: u16, id: EntryId, record: &mut Vec<u8>) -> Result<bool, StoreError> {
        record.clear();
        let held = self.shards.get(&shard).and_then(|shard| shard.log.get(&id));
        if let Some((_, held)) = held {
            record.extend_from_slice(held);
        }
        Ok(held.is_some())
    }

    fn set_unordered(&mut self, is_unordered: bool) {
        self.is_unordered = is_unordered;
    }

    fn is_unordered(&self) -> bool {
        self.is_unordered
    }

    fn log_order(&self) -> Option<&dyn LogOrder> {
        Some(self)
    }

    fn forget(&mut self, shard: u16, actor: u64, through: u64) -> Result<(), StoreError> {
        let Some(shard) = self.shards.get_mut(&shard) else { return Ok(()) };
        let obsolete: Vec<EntryId> = shard
            .log
            .range(EntryId { actor, counter: 0 }..=EntryId { actor, counter: through })
            .map(|(id, _)| *id)
            .collect();
        for id in obsolete {
            shard.log.remove(&id);
        }
        Ok(())
    }

    fn discard(&mut self, shard: u16, is_discarded: &dyn Fn(EntryId) -> bool) {
        if let Some(shard) = self.shards.get_mut(&shard) {
            shard.log.retain(|id, _| !is_discarded(*id));
        }
    }

    fn set_state(&mut self, shard: u16, state: &[u8]) -> Result<(), StoreError> {
        self.shards.entry(shard).or_default().state = Some(state.to_vec());
        Ok(())
    }

    fn state(&mut self, shard: u16) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.shards.get(&shard).and_then(|shard| shard.state.clone()))
    }

    fn drop_groups(&mut self, shard: u16, from: &[u8], to: &[u8]) -> Result<(), StoreError> {
        let Some(shard) = self.shards.get_mut(&shard).filter(|_| from < to) else { return Ok(()) };
        let mut behind = shard.groups.split_off(from);
        shard.groups.append(&mut behind.split_off(to));
        Ok(())
    }

    fn drop_shard(&mut self, shard: u16) -> Result<(), StoreError> {
        self.shards.remove(&shard);
        Ok(())
    }

    fn drop_rows(&mut self, shard: u16) {
        self.shards.entry(shard).and_modify(|shard| shard.groups.clear());
    }

    fn pin(&mut self) -> Pin {
        let unlogged = |(number, Shard { groups, state, .. }): (&u16, &Shard)| {
            (*number, Shard { groups: groups.clone(), state: state.clone(), log: BTreeMap::new() })
        };
        self.last_pin += 1;
        self.pins.insert(Pin(self.last_pin), Arc::new(self.shards.iter().map(unlogged).collect()));
        Pin(self.last_pin)
    }

    fn unpin(&mut self, pin: Pin) {
        self.pins.remove(&pin);
    }

    fn pinned(&self, pin: Pin, shard: u16) -> Pinned {
        let state = self.pins.get(&pin).and_then(|shards| shards.get(&shard)?.state.clone());
        state.map_or(Pinned::Gone, Pinned::State)
    }

    fn scan_pinned(
        &mut self,
        pin: Pin,
        from: Row<'_>,
        mut size: usize,
        visit: &mut dyn FnMut(Row<'_>, &[u8]),
    ) -> Result<Option<RowKey>, StoreError> {
        let shards = self.pins.get(&pin).ok_or(StoreError::Unpinned)?;
        let Some(held) = shards.get(&from.shard) else { return Ok(None) };
        let range = (Bound::Included(from.group), Bound::Unbounded);
        for (group, columns) in held.groups.range::<[u8], _>(range) {
            let first = if group == from.group { from.column } else { &[] };
            let range = (Bound::Included(first), Bound::Unbounded);
            for (column, value) in columns.range::<[u8], _>(range) {
                if size == 0 {
                    return Ok(Some((group.clone(), column.clone())));
                }
                visit(Row { shard: from.shard, group, column }, value);
                size = size.saturating_sub(1 + group.len() + column.len() + value.len());
            }
        }
        Ok(None)
    }
}
