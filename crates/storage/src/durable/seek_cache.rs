//! A cache of the table seeks of recent reverse scans.
//!
//! Each append to a stream or a list looks for the last element from the same row, in every table.
//! Tables never change, so the same seek in the same tables has the same result.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::store::Row;
use crate::table::{Merge, Table};

const SEEKS_COUNT_MAX: usize = 8;
/// A seek keeps its blocks in memory, outside of the cache's budget.
const SEEK_BYTES_MAX: usize = 256 * 1024;

/// Recent seeks, newest first.
#[derive(Debug, Default)]
pub(super) struct SeekCache(VecDeque<Seek>);

#[derive(Debug)]
struct Seek {
    shard: u16,
    group: Vec<u8>,
    column: Vec<u8>,
    merge: Merge,
}

impl SeekCache {
    pub(super) fn get(&self, from: Row<'_>, tables: &[Arc<Table>]) -> Option<Merge> {
        let is_same = |Seek { shard, group, column, merge }: &&Seek| {
            Row { shard: *shard, group, column } == from && merge.is_of(tables)
        };
        self.0.iter().find(is_same).map(|seek| seek.merge.clone())
    }

    pub(super) fn insert(&mut self, Row { shard, group, column }: Row<'_>, merge: &Merge) {
        if (1..=SEEK_BYTES_MAX).contains(&merge.block_bytes()) {
            let (group, column, merge) = (group.to_vec(), column.to_vec(), merge.clone());
            self.0.push_front(Seek { shard, group, column, merge });
            self.0.truncate(SEEKS_COUNT_MAX);
        }
    }

    /// Drops all references to tables.
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}
