//! Scans: merge the memtable and the tables; the memtable wins where both have a row.

use std::ops::Bound;
use std::sync::Arc;

use super::DurableStore;
use super::lookup::tables_of_group;
use crate::range_tombstones::Ranges;
use crate::store::{Row, ScanControl, StoreError};
use crate::table::{Blocks, Direction, Extent, Merge};

type VisitColumn<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ScanControl;
type VisitRow<'a> = &'a mut dyn FnMut(Row<'_>, &[u8]) -> ScanControl;

/// After this many consecutive tombstones, a scan checks the cache of tombstone runs.
const PASSED_COUNT_MAX: usize = 16;

impl DurableStore {
    /// Visits the live rows of a group, and notes long runs of tombstones for the next scan.
    pub(super) fn scan_columns(
        &mut self,
        from: Row<'_>,
        direction: Direction,
        visit: VisitColumn<'_>,
    ) -> Result<(), StoreError> {
        let at = self.hashed(from);
        // The first and last column of the current run of tombstones, once it is long.
        let mut run: Option<(Vec<u8>, Vec<u8>)> = None;
        let mut skipped_to: Option<Vec<u8>> = None;
        loop {
            let start = skipped_to.take();
            let from = Row { column: start.as_deref().unwrap_or(from.column), ..from };
            let mut merge = self.seek_group(from, direction)?;
            let (tombstone_runs, mut passed_count) = (&mut self.tombstone_runs, 0);
            let step = |column: &[u8], value: Option<&[u8]>| {
                if let Some(value) = value {
                    passed_count = 0;
                    if let Some((first, last)) = run.take() {
                        tombstone_runs.insert(at.hash, Row { column: &first, ..from }, &last);
                    }
                    return visit(column, value);
                }
                passed_count += 1;
                if passed_count % PASSED_COUNT_MAX > 0 {
                    return ScanControl::Continue;
                }
                column.clone_into(&mut run.get_or_insert_with(|| (column.to_vec(), Vec::new())).1);
                skipped_to = tombstone_runs.skip(at.hash, Row { column, ..from }, direction);
                if skipped_to.is_some() { ScanControl::Stop } else { ScanControl::Continue }
            };
            let mut blocks = Blocks { disk: &mut *self.disk, caches: Some(&mut self.caches) };
            let (bound, merge) = (Bound::Included(from.column), merge.as_mut());
            if direction == Direction::Up {
                let in_memory = self.memtable.columns(at, (bound, Bound::Unbounded));
                let in_memory =
                    in_memory.into_iter().flatten().map(|(column, _, value)| (column, value));
                walk_group(from, in_memory, merge, &mut blocks, direction, step)?;
            } else {
                let in_memory = self.memtable.columns(at, (Bound::Unbounded, bound));
                let in_memory = in_memory.into_iter().flat_map(Iterator::rev);
                let in_memory = in_memory.map(|(column, _, value)| (column, value));
                walk_group(from, in_memory, merge, &mut blocks, direction, step)?;
            }
            if skipped_to.is_none() {
                break;
            }
        }
        if let Some((first, last)) = run {
            self.tombstone_runs.insert(at.hash, Row { column: &first, ..from }, &last);
        }
        Ok(())
    }

    pub(super) fn scan_groups(
        &mut self,
        shard: u16,
        from_group: &[u8],
        visit: VisitRow<'_>,
    ) -> Result<(), StoreError> {
        self.memtable.sort(shard);
        let from = Row { shard, group: from_group, column: &[] };
        let is_resident = self.memtable.is_resident(shard);
        let tables = self.tables_of(shard).filter(|_| !is_resident);
        let tables: Vec<_> = tables.map(Arc::clone).collect();
        let mut blocks = Blocks { disk: &mut *self.disk, caches: Some(&mut self.caches) };
        let mut merge = Merge::seek(&mut blocks, tables, from, Direction::Up, Extent::Shard)?;
        let ranges = &self.range_tombstones.ranges;
        merge.skip_dropped(&mut blocks, ranges)?;
        let all = (Bound::Unbounded, Bound::Unbounded);
        for group in self.memtable.groups(shard, from_group) {
            for (column, _, value) in group.columns(all) {
                let row = Row { shard, group: group.key(), column };
                if walk_before(row, &mut merge, ranges, &mut blocks, visit)? == ScanControl::Stop {
                    return Ok(());
                }
                if value.is_some_and(|value| visit(row, value) == ScanControl::Stop) {
                    return Ok(());
                }
            }
        }
        while let Some((row, value)) = merge.row().filter(|(row, _)| row.shard == shard) {
            if value.is_some_and(|value| visit(row, value) == ScanControl::Stop) {
                return Ok(());
            }
            merge.step(&mut blocks)?;
            merge.skip_dropped(&mut blocks, ranges)?;
        }
        Ok(())
    }

    /// Seeks in the tables that may have rows of a group; `None` if no table needs to be read.
    pub(super) fn seek_group(
        &mut self,
        from: Row<'_>,
        direction: Direction,
    ) -> Result<Option<Merge>, StoreError> {
        let at = self.hashed(from);
        if self.tables.is_empty() || self.memtable.is_complete(at) {
            return Ok(None);
        }
        let mut blocks = Blocks { disk: &mut *self.disk, caches: Some(&mut self.caches) };
        let mut tables = Vec::new();
        for table in tables_of_group(&self.tables, &self.range_tombstones, from) {
            if table.may_have_group(&mut blocks, from, at.hash)? {
                tables.push(Arc::clone(table));
            }
        }
        if tables.is_empty() {
            return Ok(None);
        }
        let is_down = direction == Direction::Down;
        if is_down && let Some(merge) = self.seek_cache.get(from, &tables) {
            return Ok(Some(merge));
        }
        let merge = Merge::seek(&mut blocks, tables, from, direction, Extent::Group)?;
        if is_down {
            self.seek_cache.insert(from, &merge);
        }
        Ok(Some(merge))
    }
}

/// Visits one group's rows from the memtable and the tables in column order, including tombstones.
fn walk_group<'a>(
    from: Row<'_>,
    in_memory: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    mut merge: Option<&mut Merge>,
    blocks: &mut Blocks<'_>,
    direction: Direction,
    mut visit: impl FnMut(&[u8], Option<&[u8]>) -> ScanControl,
) -> Result<(), StoreError> {
    let mut in_memory = in_memory.peekable();
    loop {
        let stored = merge.as_deref().and_then(Merge::row);
        let stored = stored.filter(|(row, _)| row.shard == from.shard && row.group == from.group);
        let is_memory_next = match (in_memory.peek(), &stored) {
            (None, None) => return Ok(()),
            (Some(_), None) => true,
            (None, Some(_)) => false,
            (Some((column, _)), Some((row, _))) if direction == Direction::Up => {
                *column <= row.column
            }
            (Some((column, _)), Some((row, _))) => *column >= row.column,
        };
        let is_stored_taken = if is_memory_next {
            let (column, value) = in_memory.next().expect("it was looked at just now");
            let is_hidden = stored.is_some_and(|(row, _)| row.column == column);
            if visit(column, value) == ScanControl::Stop {
                return Ok(());
            }
            is_hidden
        } else {
            let (row, value) = stored.expect("one of the two is next");
            if visit(row.column, value) == ScanControl::Stop {
                return Ok(());
            }
            true
        };
        if let Some(merge) = &mut merge
            && is_stored_taken
        {
            merge.step(blocks)?;
        }
    }
}

/// Visits the table rows that sort before a memtable row, and skips the one that it shadows.
fn walk_before(
    in_memory: Row<'_>,
    merge: &mut Merge,
    ranges: &Ranges,
    blocks: &mut Blocks<'_>,
    visit: VisitRow<'_>,
) -> Result<ScanControl, StoreError> {
    while let Some((row, value)) = merge.row().filter(|(row, _)| *row <= in_memory) {
        let is_hidden = row == in_memory;
        if !is_hidden && value.is_some_and(|value| visit(row, value) == ScanControl::Stop) {
            return Ok(ScanControl::Stop);
        }
        merge.step(blocks)?;
        merge.skip_dropped(blocks, ranges)?;
    }
    Ok(ScanControl::Continue)
}
