//! A cache of the last row lookup.
//!
//! A row is read just before it changes, usually twice: to decide, and to change it. A lookup is
//! slow in a large collection, so the second is served from this cache.
//!
//! Invariant: the cache matches the store; every change invalidates it.

use crate::store::Row;

/// The last row looked up, if nothing has changed since.
#[derive(Debug, Default)]
pub(super) struct LastLookup {
    found: Option<Found>,
    shard: u16,
    group: Vec<u8>,
    column: Vec<u8>,
}

/// The result of a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// A value, which was copied to the store's scratch buffer.
    Value,
    Nothing,
    /// A value in the memtable, in the group at this slot.
    Live(u32),
}

impl LastLookup {
    pub(super) fn remember(&mut self, row: Row<'_>, found: Found) {
        self.found = Some(found);
        self.shard = row.shard;
        self.group.clear();
        self.group.extend_from_slice(row.group);
        self.column.clear();
        self.column.extend_from_slice(row.column);
    }

    pub(super) const fn forget(&mut self) {
        self.found = None;
    }

    /// The cached result, if it is for this row.
    pub(super) fn of(&self, row: Row<'_>) -> Option<Found> {
        let found = self.found?;
        let is_same =
            self.column == row.column && self.group == row.group && self.shard == row.shard;
        is_same.then_some(found)
    }
}
