//! The in-memory implementation, used in tests and as the reference for the conformance suite.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use sorted::VecMap;

use crate::proposals::{EntryRange, Proposal, Undecided};
use crate::splice::Splice;
use crate::store::{
    Entry, EntryId, LogOrder, Opening, Pin, Pinned, Ranking, Row, RowKey, ScanControl, Store,
    StoreError,
};

type Columns = BTreeMap<Vec<u8>, Vec<u8>>;

/// Rows and log of one worker, in ordered maps.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore {
    shards: VecMap<u16, Shard>,
    pins: BTreeMap<Pin, Arc<VecMap<u16, Shard>>>,
    last_pin: u64,
    /// How many more reads of single rows succeed; `None` for all.
    good_reads_count: Option<u32>,
    do_log_reads_fail: bool,
    has_ranks: bool,
    is_log_too_large: bool,
    appended_count: u64,
    required_flushes_count: u64,
    marks: Vec<u64>,
    is_unordered: bool,
    are_flushes_stalled: bool,
    last_unordered_mark: Option<u64>,
    notes: VecMap<u16, Vec<u8>>,
    /// By shard, what a rewind returns to; `None` unless the store is rewindable.
    checkpoints: Option<VecMap<u16, Checkpoint>>,
    unreplayed: Vec<Entry>,
    effort: Effort,
}

/// What a [`MemoryStore`] has been asked to do.
#[derive(Clone, Copy, Debug, Default)]
pub struct Effort {
    /// The rows that were looked up, visited, written or deleted, and the entries that were read
    /// from the log. A range deletion counts as none.
    pub rows_count: u64,
    /// The bytes that were written to rows and to the log. Reading copies none.
    pub written_size: u64,
}

/// A shard as it was when its state was last set without applied proposals, and what came since.
#[derive(Clone, Debug, Default)]
struct Checkpoint {
    /// The rows of all shards: one may keep its own in another.
    rows: VecMap<u16, BTreeMap<Vec<u8>, Columns>>,
    state: Option<Vec<u8>>,
    entries: Vec<Entry>,
}

#[derive(Clone, Debug, Default)]
struct Shard {
    groups: BTreeMap<Vec<u8>, Columns>,
    /// Each entry with its position.
    log: BTreeMap<EntryId, (u64, Vec<u8>)>,
    state: Option<Vec<u8>>,
    undecided: Undecided,
}

impl MemoryStore {
    /// Creates an empty store.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty store that can [rewind](Store::rewind), at the price of copies of its rows.
    #[must_use]
    pub fn rewindable() -> Self {
        Self { checkpoints: Some(VecMap::new()), ..Self::default() }
    }

    fn checkpoint_of(&mut self, shard: u16) -> Option<&mut Checkpoint> {
        Some(self.checkpoints.as_mut()?.entry(shard).or_default())
    }

    /// Makes the log count as not flushed, or as flushed again.
    pub const fn stall_flushes(&mut self, are_stalled: bool) {
        self.are_flushes_stalled = are_stalled;
    }

    /// Makes reads of single rows fail, as on a bad sector, or succeed again.
    pub const fn fail_reads(&mut self, do_reads_fail: bool) {
        self.good_reads_count = if do_reads_fail { Some(0) } else { None };
    }

    /// Lets so many reads of single rows succeed first.
    pub const fn fail_reads_after(&mut self, count: u32) {
        self.good_reads_count = Some(count);
    }

    /// Makes reads of entries of the log fail, or succeed again.
    pub const fn fail_log_reads(&mut self, do_reads_fail: bool) {
        self.do_log_reads_fail = do_reads_fail;
    }

    /// Makes it answer [`Store::ranking`] at the effort of one row, as a durable store does while
    /// all is in memory. Otherwise it is like one whose rows are on disk.
    pub const fn offer_ranks(&mut self) {
        self.has_ranks = true;
    }

    /// Returns the effort since this was last called.
    pub fn take_effort(&mut self) -> Effort {
        std::mem::take(&mut self.effort)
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
}

fn columns_of<'a>(shards: &'a VecMap<u16, Shard>, row: Row<'_>) -> Option<&'a Columns> {
    shards.get(&row.shard)?.groups.get(row.group)
}

fn of_family(columns: &Columns, family: u8) -> impl Iterator<Item = &Vec<u8>> {
    columns.range(vec![family]..).map(|row| row.0).take_while(move |column| column[0] == family)
}

impl Ranking for Columns {
    fn count(&self, family: u8) -> u64 {
        of_family(self, family).count() as u64
    }

    fn rank_of(&self, column: &[u8]) -> u64 {
        let held = column.first().into_iter().flat_map(|family| of_family(self, *family));
        held.take_while(|held| held[..] < *column).count() as u64
    }

    fn column_with_rank(&self, family: u8, rank: u64) -> Option<Vec<u8>> {
        of_family(self, family).nth(usize::try_from(rank).ok()?).cloned()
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
        self.effort.rows_count += 1;
        if let Some(count) = &mut self.good_reads_count {
            let source = std::io::ErrorKind::Other.into();
            let error = StoreError::Disk { doing: "reading a row", source };
            *count = count.checked_sub(1).ok_or(error)?;
        }
        Ok(columns_of(&self.shards, row)
            .and_then(|columns| columns.get(row.column))
            .map(Vec::as_slice))
    }

    fn opening(&mut self, shard: u16, group: &[u8]) -> Opening<'_> {
        self.effort.rows_count += 1;
        let columns = columns_of(&self.shards, Row { shard, group, column: &[] });
        Opening::of(columns.into_iter().flatten().map(|(column, value)| (&column[..], &value[..])))
    }

    fn ranking(&mut self, shard: u16, group: &[u8]) -> Option<&dyn Ranking> {
        self.effort.rows_count += 1;
        let columns = columns_of(&self.shards, Row { shard, group, column: &[] })?;
        self.has_ranks.then_some(columns)
    }

    fn put(&mut self, row: Row<'_>, value: &[u8]) -> Result<(), StoreError> {
        self.effort.rows_count += 1;
        self.effort.written_size += (row.column.len() + value.len()) as u64;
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

    fn splice(&mut self, row: Row<'_>, splice: &Splice<'_>) -> Result<(), StoreError> {
        let columns = self.shards.get_mut(&row.shard).and_then(|it| it.groups.get_mut(row.group));
        let value = columns.and_then(|it| it.get_mut(row.column)).expect("a spliced row exists");
        let is_same_size = splice.bytes.len() == splice.range.len();
        let moved_size = if is_same_size { 0 } else { value.len() - splice.range.end };
        self.effort.rows_count += 1;
        self.effort.written_size += (splice.bytes.len() + moved_size) as u64;
        splice.apply(value, 0);
        Ok(())
    }

    fn delete(&mut self, row: Row<'_>) -> Result<(), StoreError> {
        self.effort.rows_count += 1;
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
        let Some(columns) = columns_of(&self.shards, from) else { return Ok(()) };
        let range = (Bound::Included(from.column), Bound::Unbounded);
        for (column, value) in columns.range::<[u8], _>(range) {
            self.effort.rows_count += 1;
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
        let Some(columns) = columns_of(&self.shards, from) else { return Ok(()) };
        let range = (Bound::Unbounded, Bound::Included(from.column));
        for (column, value) in columns.range::<[u8], _>(range).rev() {
            self.effort.rows_count += 1;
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
                self.effort.rows_count += 1;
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
        self.effort.written_size += record.len() as u64;
        if let Some(checkpoint) = self.checkpoint_of(shard) {
            checkpoint.entries.push(Entry { shard, id, record: record.to_vec() });
        }
        let old = self.shards.entry(shard).or_default().log.insert(id, entry);
        assert!(old.is_none(), "entry {id:?} of shard {shard} appended twice");
        Ok(())
    }

    fn entry(&mut self, shard: u16, id: EntryId, record: &mut Vec<u8>) -> Result<bool, StoreError> {
        record.clear();
        self.effort.rows_count += 1;
        if self.do_log_reads_fail {
            let source = std::io::ErrorKind::Other.into();
            return Err(StoreError::Disk { doing: "reading the log", source });
        }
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

    fn propose(
        &mut self,
        shard: u16,
        id: EntryId,
        record: &[u8],
        kind: Proposal,
    ) -> Result<(), StoreError> {
        self.shards.entry(shard).or_default().undecided.push(id, kind);
        self.append(shard, id, record)
    }

    fn commit(&mut self, shard: u16, through: EntryId) {
        self.shards.entry(shard).and_modify(|shard| _ = shard.undecided.commit(through));
    }

    fn void(&mut self, shard: u16, range: EntryRange) {
        let held = self.shards.entry(shard).or_default();
        held.undecided.void(range);
        held.log.retain(|id, _| !range.contains(*id));
        if let Some(checkpoint) = self.checkpoint_of(shard) {
            checkpoint.entries.retain(|entry| !range.contains(entry.id));
        }
    }

    fn undecided(&self, shard: u16) -> Undecided {
        self.shards.get(&shard).map(|shard| shard.undecided.clone()).unwrap_or_default()
    }

    fn is_flushed(&self, _: u64) -> bool {
        !self.are_flushes_stalled
    }

    fn hold_proposals(&mut self, shard: u16) {
        self.shards.entry(shard).and_modify(|shard| shard.undecided.hold_all());
    }

    fn rewind(&mut self, shards: &[u16]) {
        // The first shard has the log and the state, and those after it may have its rows.
        let checkpoints = self.checkpoints.as_ref().expect("the store is rewindable");
        let mut rows = None;
        for shard in shards {
            let held = self.shards.entry(*shard).or_default();
            held.state = None;
            if let Some(checkpoint) = checkpoints.get(shard) {
                held.state.clone_from(&checkpoint.state);
                self.unreplayed.extend_from_slice(&checkpoint.entries);
                rows = Some(&checkpoint.rows);
            }
            held.groups = rows.and_then(|rows| rows.get(shard)).cloned().unwrap_or_default();
        }
    }

    fn replay(&mut self, out: &mut Vec<Entry>) -> Result<bool, StoreError> {
        let has_more = !self.unreplayed.is_empty();
        out.append(&mut self.unreplayed);
        Ok(has_more)
    }

    fn set_note(&mut self, shard: u16, note: &[u8]) {
        self.notes.insert(shard, note.to_vec());
    }

    fn note(&self, shard: u16) -> &[u8] {
        self.notes.get(&shard).map_or(&[], Vec::as_slice)
    }

    fn set_state(&mut self, shard: u16, state: &[u8]) -> Result<(), StoreError> {
        let held = self.shards.entry(shard).or_default();
        held.state = Some(state.to_vec());
        let undecided = held.undecided.clone();
        if self.checkpoints.is_none() || undecided.ranges(Proposal::Applied).next().is_some() {
            return Ok(());
        }
        let rows = self.shards.iter().map(|(shard, held)| (*shard, held.groups.clone())).collect();
        let checkpoint = self.checkpoint_of(shard).expect("the store is rewindable");
        checkpoint.rows = rows;
        checkpoint.state = Some(state.to_vec());
        checkpoint.entries.retain(|entry| undecided.find(entry.id).is_some());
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
        self.checkpoints.iter_mut().for_each(|checkpoints| _ = checkpoints.remove(&shard));
        Ok(())
    }

    fn drop_rows(&mut self, shard: u16) {
        self.shards.entry(shard).and_modify(|shard| shard.groups.clear());
    }

    fn pin(&mut self) -> Pin {
        let unlogged = |(number, Shard { groups, state, .. }): (&u16, &Shard)| {
            (
                *number,
                Shard {
                    undecided: Undecided::default(),
                    groups: groups.clone(),
                    state: state.clone(),
                    log: BTreeMap::new(),
                },
            )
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
