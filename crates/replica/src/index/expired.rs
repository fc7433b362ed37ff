//! The size of what has expired and is still stored, which does not count against `maxmemory`.
//!
//! A cursor walks the index of deadlines up to the present, and sums what it passes. A write behind
//! the cursor adjusts the sum. Nothing is saved: after a restart, or after rows were dropped in
//! bulk, the walk begins again. A replica that is never asked pays one comparison for each write.
//!
//! Invariant: the sum has exactly the strings and fields that are listed behind the cursor. A
//! collection is measured when the walk comes to it, and again after each change.

use std::collections::BTreeMap;

use causality::Millis;
use cells::types::key;
use cells::{CellAddress, Family, KeyAddress, Keyspace, OwnedCellAddress};
use sorted::VecMap;
use storage::Store;

use crate::error::ReplicaError;
use crate::format::decode_cell;
use crate::format::layout::{put_deadline_column, put_group};
use crate::index::expiry::settings_of;
use crate::replica::Replica;
use crate::write::edit::{CellSummary, Listed};

/// If more collections wait to be measured, nobody is asking, and the sum is given up.
const UNMEASURED_COUNT_MAX: usize = 16_384;

/// The size of some expired keys and fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExpiredSize {
    /// How many are whole keys.
    pub key_count: u64,
    /// The bytes of their keys, columns and values.
    pub bytes: u64,
}

/// A cell's place in the index of deadlines, and its size.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expiring {
    pub(crate) at: Millis,
    pub(crate) bytes: u64,
}

#[derive(Debug, Default)]
pub(crate) struct ExpiredSum {
    size: ExpiredSize,
    /// No cursor has passed a later deadline.
    until: Millis,
    /// The first column of each keyspace's index that has not been passed.
    cursors: VecMap<Keyspace, Vec<u8>>,
    /// What each collection adds, by the hash of its key.
    collections: BTreeMap<u64, ExpiredSize>,
    /// The settings of collections that were listed behind the cursor.
    unmeasured: Vec<OwnedCellAddress>,
}

impl ExpiredSize {
    const fn change(&mut self, by: Self, listed: Listed) {
        match listed {
            Listed::Yes => {
                self.key_count += by.key_count;
                self.bytes += by.bytes;
            }
            Listed::No => {
                self.key_count = self.key_count.saturating_sub(by.key_count);
                self.bytes = self.bytes.saturating_sub(by.bytes);
            }
        }
    }
}

impl ExpiredSum {
    /// Follows a cell that comes to the index of deadlines, or goes from it.
    #[inline]
    pub(crate) fn follow(&mut self, address: CellAddress<'_>, cell: Expiring, listed: Listed) {
        if cell.at <= self.until {
            self.follow_if_passed(address, cell, listed);
        }
    }

    /// Has an expired collection measured again: a write from elsewhere may have revived it.
    #[inline]
    pub(crate) fn note_edit(&mut self, key: KeyAddress<'_>, key_hash: u64) {
        if self.collections.contains_key(&key_hash) {
            self.forget_collection(key);
            self.measure_later(settings_of(key));
        }
    }

    #[inline(never)]
    fn measure_later(&mut self, settings: CellAddress<'_>) {
        if self.unmeasured.len() < UNMEASURED_COUNT_MAX {
            self.unmeasured.push(settings.into());
        } else {
            *self = Self::default();
        }
    }

    #[inline(never)]
    fn follow_if_passed(&mut self, address: CellAddress<'_>, cell: Expiring, listed: Listed) {
        let Some(cursor) = self.cursors.get(&address.key.keyspace) else { return };
        let time = cell.at.0.to_be_bytes();
        let is_passed = if cursor.starts_with(&time) {
            let mut column = Vec::new();
            put_deadline_column(cell.at, address, &mut column);
            column < *cursor
        } else {
            time[..] < cursor[..]
        };
        if is_passed {
            self.count(address, cell, listed);
        }
    }

    fn count(&mut self, address: CellAddress<'_>, cell: Expiring, listed: Listed) {
        match (address.family(), listed) {
            (Some(Family::KeyExpiry), Listed::No) => self.forget_collection(address.key),
            (Some(Family::KeyExpiry), _) => self.measure_later(address),
            (family, _) => {
                let key_count = (family == Some(Family::Register)).into();
                self.size.change(ExpiredSize { key_count, bytes: cell.bytes }, listed);
            }
        }
    }

    fn forget_collection(&mut self, key: KeyAddress<'_>) {
        if let Some(size) = self.collections.remove(&key.hash()) {
            self.size.change(size, Listed::No);
        }
    }
}

impl Replica {
    /// Returns the size of what [`Self::measure_expired`] has found, and is still stored.
    #[must_use]
    pub const fn expired_size(&self) -> ExpiredSize {
        self.expired.size
    }

    /// Whether the sum lacks more than what has expired since it was last measured.
    #[must_use]
    pub fn is_expired_size_stale(&self) -> bool {
        self.expired.until == Millis(0) || !self.expired.unmeasured.is_empty()
    }

    /// Starts the sum again, as when cluster time was set back.
    pub fn forget_expired_size(&mut self) {
        self.expired = ExpiredSum::default();
    }

    /// Adds what has expired by `now` to the sum, in up to `left` steps. It is done if some are
    /// left.
    ///
    /// # Errors
    /// The store failed, or rows are malformed.
    pub fn measure_expired(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        left: &mut usize,
    ) -> Result<(), ReplicaError> {
        let now = now.max(self.expired.until);
        self.expired.until = now;
        let mut next = Some(Keyspace::OWN);
        while let Some(last) = next {
            next = self.key_counts().map(|(keyspace, _)| keyspace).find(|it| *it > last);
            if let Some(keyspace) = next {
                self.advance_cursor(store, keyspace, now, left)?;
            }
        }
        while *left > 0
            && let Some(settings) = self.expired.unmeasured.pop()
        {
            *left -= 1;
            self.measure_collection(store, settings.borrow().key, now)?;
        }
        Ok(())
    }

    fn advance_cursor(
        &mut self,
        store: &mut dyn Store,
        keyspace: Keyspace,
        now: Millis,
        left: &mut usize,
    ) -> Result<(), ReplicaError> {
        let cursor = self.expired.cursors.get(&keyspace).map_or(&[][..], Vec::as_slice);
        let (found, mut next) = self.find_expired(store, keyspace, (cursor, now), *left)?;
        *left -= found.len();
        if *left > 0 {
            next = now.plus(1).0.to_be_bytes().into();
        }
        self.expired.cursors.insert(keyspace, next);
        for expiration in &found {
            let address = expiration.cell.borrow();
            // An unreadable row counts as live, and is left to verification.
            let Ok(row) = self.read_row(store, address) else { continue };
            let Ok(cell) = decode_cell(&row) else { continue };
            // A key that a race has left without a stated deadline is listed under another time.
            if let Some(cell) = CellSummary::of(address, &cell).expiring()
                && cell.at == expiration.at
            {
                self.expired.count(address, cell, Listed::Yes);
            }
        }
        Ok(())
    }

    fn measure_collection(
        &mut self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
        now: Millis,
    ) -> Result<(), ReplicaError> {
        self.expired.forget_collection(key);
        let is_stored = |mut stored| key::exists(&mut stored) == Ok(true);
        let row = self.read_row(store, settings_of(key))?;
        let settings = decode_cell(&row).map(|cell| CellSummary::of(settings_of(key), &cell));
        // The key may have been replaced while it waited to be measured.
        if settings.unwrap_or_default().expiring().is_none_or(|it| it.at > now)
            || self.exists(store, key, now) != Ok(false)
            || !self.stored_reader(store, key).is_ok_and(is_stored)
        {
            return Ok(());
        }
        let mut group = Vec::new();
        let hash = put_group(key, &mut group);
        let metadata = self.read_metadata(store, &group)?;
        let mut size = ExpiredSize { key_count: 1, bytes: 0 };
        match metadata.sums {
            Some(sums) if !metadata.has_expiring_fields() => size.bytes = sums.bytes,
            _ => self.scan_key(store, &group, settings_of(key).column, |column, row| {
                let address = CellAddress { key, column };
                let summary = decode_cell(row).map(|cell| CellSummary::of(address, &cell));
                // A field that has a deadline of its own is counted when that has passed.
                let summary = summary.unwrap_or_default();
                if address.family() == Some(Family::KeyExpiry) || summary.expiring().is_none() {
                    size.bytes += summary.bytes;
                }
                true
            })?,
        }
        self.expired.collections.insert(hash, size);
        self.expired.size.change(size, Listed::Yes);
        Ok(())
    }
}
