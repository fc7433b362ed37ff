//! Scans: merge the memtable and the tables; the memtable wins where both have a row.

use std::sync::Arc;

use super::DurableStore;
use super::lookup::tables_of_group;
use crate::memtable::{Group, Located, Wanted};
use crate::range_tombstones::Ranges;
use crate::store::{Row, ScanControl, StoreError};
use crate::table::{Blocks, Direction, Extent, Merge};

type VisitColumn<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ScanControl;
type VisitRow<'a> = &'a mut dyn FnMut(Row<'_>, &[u8]) -> ScanControl;

/// After this many consecutive tombstones, a scan checks the cache of tombstone runs.
const PASSED_COUNT_MAX: usize = 16;

impl DurableStore {
    /// Visits the live rows of a group.
    pub(super) fn scan_columns(
        &mut self,
        from: Row<'_>,
        direction: Direction,
        visit: VisitColumn<'_>,
    ) -> Result<(), StoreError> {
        let located = self.memtable.locate(from);
        if !located.is_complete {
            return self.merge_columns(located, direction, visit);
        }
        if let Some(group) = self.memtable.group(located) {
            group.scan(from.column, direction, Wanted::Live, |(column, _, value)| {
                visit(column, value.unwrap_or_default())
            });
        }
        Ok(())
    }

    /// Visits a group's rows in memory and in the tables, and notes long runs of tombstones for the
    /// next scan.
    #[inline(never)]
    fn merge_columns(
        &mut self,
        located @ Located { at, .. }: Located<'_>,
        direction: Direction,
        visit: VisitColumn<'_>,
    ) -> Result<(), StoreError> {
        let from = at.row;
        // The first and last column of the current run of tombstones, once it is long.
        let mut run: Option<(Vec<u8>, Vec<u8>)> = None;
        // A queue is scanned from the same column again and again, so a run includes the start.
        let (mut skipped_to, mut unbroken_from) =
            (self.tombstone_runs.skip(at.hash, from, direction), Some(from.column));
        loop {
            let start = skipped_to.take();
            let from = Row { column: start.as_deref().unwrap_or(from.column), ..from };
            let mut merge = self.seek_group(from, direction)?;
            let (tombstone_runs, mut passed_count) = (&mut self.tombstone_runs, 0);
            let step = |column: &[u8], value: Option<&[u8]>| {
                if let Some(value) = value {
                    (passed_count, unbroken_from) = (0, None);
                    if let Some((first, last)) = run.take() {
                        tombstone_runs.insert(at.hash, Row { column: &first, ..from }, &last);
                    }
                    return visit(column, value);
                }
                passed_count += 1;
                if passed_count % PASSED_COUNT_MAX > 0 {
                    return ScanControl::Continue;
                }
                let begin = || (unbroken_from.unwrap_or(column).to_vec(), Vec::new());
                column.clone_into(&mut run.get_or_insert_with(begin).1);
                skipped_to = tombstone_runs.skip(at.hash, Row { column, ..from }, direction);
                if skipped_to.is_some() { ScanControl::Stop } else { ScanControl::Continue }
            };
            let mut blocks = Blocks { disk: &mut *self.disk, caches: Some(&mut self.caches) };
            let in_memory = self.memtable.group(located);
            walk_group(from, in_memory, merge.as_mut(), &mut blocks, direction, step)?;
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
        let wanted = if is_resident { Wanted::Live } else { Wanted::All };
        for group in self.memtable.groups(shard, from_group) {
            let control = try_scan(group, &[], Direction::Up, wanted, |column, value| {
                let row = Row { shard, group: group.key(), column };
                Ok(match (walk_before(row, &mut merge, ranges, &mut blocks, visit)?, value) {
                    (ScanControl::Continue, Some(value)) => visit(row, value),
                    (control, _) => control,
                })
            })?;
            if control == ScanControl::Stop {
                return Ok(());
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
fn walk_group(
    from: Row<'_>,
    in_memory: Option<&Group>,
    mut merge: Option<&mut Merge>,
    blocks: &mut Blocks<'_>,
    direction: Direction,
    mut visit: impl FnMut(&[u8], Option<&[u8]>) -> ScanControl,
) -> Result<(), StoreError> {
    // Visits the tables' rows up to one in memory and then that, or else all that are left.
    let mut walk_to = |held: Option<(&[u8], Option<&[u8]>)>| {
        while let Some(merge) = &mut merge
            && let Some((row, stored)) = merge.row()
            && (row.shard, row.group) == (from.shard, from.group)
        {
            let (is_shadowed, value) = match held {
                Some((column, value)) if column == row.column => (true, value),
                Some((column, _)) if (column < row.column) == (direction == Direction::Up) => break,
                _ => (false, stored),
            };
            if visit(row.column, value) == ScanControl::Stop {
                return Ok(ScanControl::Stop);
            }
            merge.step(blocks)?;
            if is_shadowed {
                return Ok(ScanControl::Continue);
            }
        }
        Ok(held.map_or(ScanControl::Stop, |(column, value)| visit(column, value)))
    };
    if let Some(group) = in_memory {
        let walk = |column: &[u8], value: Option<&[u8]>| walk_to(Some((column, value)));
        if try_scan(group, from.column, direction, Wanted::All, walk)? == ScanControl::Stop {
            return Ok(());
        }
    }
    walk_to(None).map(drop)
}

/// Scans a group in memory with a visitor that may fail.
fn try_scan(
    group: &Group,
    from: &[u8],
    direction: Direction,
    wanted: Wanted,
    mut visit: impl FnMut(&[u8], Option<&[u8]>) -> Result<ScanControl, StoreError>,
) -> Result<ScanControl, StoreError> {
    let mut last = Ok(ScanControl::Continue);
    group.scan(from, direction, wanted, |(column, _, value)| {
        last = visit(column, value);
        ScanControl::continue_if(matches!(last, Ok(ScanControl::Continue)))
    });
    last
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
