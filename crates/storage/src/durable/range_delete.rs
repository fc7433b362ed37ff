//! Dropping many rows at once: a range tombstone instead of a tombstone for each row.
//!
//! Rows in the memtable are removed at once. Rows in tables are hidden until compaction drops them.

use super::DurableStore;
use crate::store::{Row, ScanControl, Store, StoreError};

/// Once range tombstones take this many bytes, ranges are deleted row by row instead: each read
/// searches the range tombstones, and the manifest stores them all.
const RANGES_BYTES_MAX: usize = 64 << 10;
/// Deleting this many rows one by one takes about two milliseconds.
const SMALL_COUNT_MAX: usize = 4096;
/// Rows deleted per scan.
const ROWS_PER_SCAN: usize = 1024;

impl DurableStore {
    pub(super) fn drop_range(
        &mut self,
        shard: u16,
        from: &[u8],
        to: &[u8],
    ) -> Result<(), StoreError> {
        let bytes = self.range_tombstones.ranges.bytes() + from.len() + to.len();
        // The second half of the room is kept for large ranges.
        if bytes > RANGES_BYTES_MAX
            || bytes > RANGES_BYTES_MAX / 2 && is_small(self, shard, from, to)?
        {
            return remove_rows(self, shard, from, to);
        }
        self.memtable.drop_groups(shard, from, to);
        if self.may_be_in_tables(shard) {
            self.range_tombstones.ranges.insert(shard, from, to, self.next_age);
            self.has_new_range_tombstone = true;
        }
        Ok(())
    }
}

/// Whether a range is a single group of few rows.
fn is_small(
    store: &mut DurableStore,
    shard: u16,
    from: &[u8],
    to: &[u8],
) -> Result<bool, StoreError> {
    if to.split_last() != Some((&0, from)) {
        return Ok(false);
    }
    let mut count = 0;
    store.scan_group(Row { shard, group: from, column: &[] }, &mut |_, _| {
        count += 1;
        if count > SMALL_COUNT_MAX { ScanControl::Stop } else { ScanControl::Continue }
    })?;
    Ok(count <= SMALL_COUNT_MAX)
}

/// Removes the rows of a range of groups one by one.
fn remove_rows(
    store: &mut DurableStore,
    shard: u16,
    from: &[u8],
    to: &[u8],
) -> Result<(), StoreError> {
    let mut start = from.to_vec();
    loop {
        let mut found: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
        store.scan_shard(shard, &start, &mut |row, _| {
            if row.group >= to || found.len() == ROWS_PER_SCAN {
                return ScanControl::Stop;
            }
            found.push((row.group.to_vec(), row.column.to_vec()));
            ScanControl::Continue
        })?;
        for (group, column) in &found {
            store.delete(Row { shard, group, column })?;
        }
        match found.pop() {
            Some((group, _)) => start = group,
            None => return Ok(()),
        }
    }
}
