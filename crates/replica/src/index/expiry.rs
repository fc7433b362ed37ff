//! Expiring keys, in order of expiry.
//!
//! `Index::Deadlines` has a row for each string, field and collection that
//! [expires](cells::types::deadline::listed), until that is deleted. `Index::Expiry` has the
//! versions that the [horizon](crate::write::expiry_horizon) drops. Large maps
//! [keep their own order](super::field_ends) of fields.

use std::collections::{BTreeMap, BTreeSet};

use causality::Millis;
use cells::{CellAddress, Family, KeyAddress, Keyspace, OwnedCellAddress};
use storage::{ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::layout::{
    Index, put_deadline_column, read_deadline_column, read_expiry_column, successor,
};
use crate::replica::Replica;
use crate::write::edit::Listed;

/// A cell that is listed as expiring.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiration {
    /// When.
    pub at: Millis,
    /// The cell of a string or a field, the settings of a collection, or a bounded counter's
    /// generation.
    pub cell: OwnedCellAddress,
}

/// What an expiry has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    /// The key.
    Key,
    /// Some fields of a map.
    Fields,
    /// The last fields of a map, and so the key.
    LastFields,
    /// Something less, such as one of a bounded counter's generations.
    Part,
}

/// A key, and what an expiry has ended of it.
pub type Ended = (Keyspace, Vec<u8>, Ending);

impl Expiration {
    /// Its key.
    #[must_use]
    pub fn key(&self) -> KeyAddress<'_> {
        self.cell.borrow().key
    }

    /// Its column in the index of deadlines.
    fn position(&self) -> Vec<u8> {
        let mut column = Vec::new();
        put_deadline_column(self.at, self.cell.borrow(), &mut column);
        column
    }
}

/// The cell of a collection's settings.
pub(crate) const fn settings_of(key: KeyAddress<'_>) -> CellAddress<'_> {
    CellAddress { key, column: &[Family::KeyExpiry as u8] }
}

impl Replica {
    /// Returns the keys with an expiry after `from` and up to `until`, each once and in order of
    /// expiry, and whether there may be more than these.
    ///
    /// # Errors
    /// The store failed, or an index is malformed.
    pub fn ended(
        &self,
        store: &mut dyn Store,
        (from, until): (Millis, Millis),
        count_max: usize,
    ) -> Result<(Vec<Ended>, bool), ReplicaError> {
        let expirations = self.expirations(store, None, (from.plus(1), until), count_max)?;
        let (mut ended, mut seen) = (Vec::new(), BTreeSet::new());
        // The latest expiry that finds the key alive is the one that may have ended it.
        for expiration in expirations.iter().rev() {
            let key = expiration.key();
            // Malformed cells are left to verification.
            let mut exists = |now| self.exists(store, key, now) == Ok(true);
            if !seen.contains(&key) && exists(expiration.at.minus(1)) {
                let is_field = expiration.cell.borrow().family() == Some(Family::MapField);
                let ending = match (is_field, exists(until)) {
                    (false, false) => Ending::Key,
                    (false, true) => Ending::Part,
                    (true, false) => Ending::LastFields,
                    (true, true) => Ending::Fields,
                };
                seen.insert(key);
                ended.push((key.keyspace, key.key.to_vec(), ending));
            }
        }
        ended.reverse();
        Ok((ended, expirations.len() >= count_max))
    }

    /// Returns what expires from one time up to another, in one of the clients' keyspaces or in
    /// all, in order: the first `count_max` of each index.
    ///
    /// # Errors
    /// The store failed, or an index is malformed.
    pub fn expirations(
        &self,
        store: &mut dyn Store,
        only: Option<Keyspace>,
        (from, until): (Millis, Millis),
        count_max: usize,
    ) -> Result<Vec<Expiration>, ReplicaError> {
        let is_wanted = |keyspace| only.map_or(keyspace != Keyspace::OWN, |only| only == keyspace);
        let first = from.0.to_be_bytes();
        let mut found = Vec::new();
        self.scan_by_time(store, Index::Expiry, (&first, until), |column| {
            let (at, cell) = read_expiry_column(column)?;
            if found.len() == count_max {
                return Ok(ScanControl::Stop);
            }
            if cell.family() == Some(Family::Generation) && is_wanted(cell.key.keyspace) {
                found.push(Expiration { at, cell: cell.into() });
            }
            Ok(ScanControl::Continue)
        })?;
        for (keyspace, _) in self.key_counts().filter(|(keyspace, _)| is_wanted(*keyspace)) {
            found.append(&mut self.find_expired(store, keyspace, (&first, until), count_max)?.0);
        }
        found.sort_unstable();
        Ok(found)
    }

    /// Returns what had expired in a keyspace by `until` and is not deleted yet, in order from a
    /// position in the index, and the position after it.
    ///
    /// # Errors
    /// The store failed, or the index is malformed.
    pub fn find_expired(
        &self,
        store: &mut dyn Store,
        keyspace: Keyspace,
        (from, until): (&[u8], Millis),
        count_max: usize,
    ) -> Result<(Vec<Expiration>, Vec<u8>), ReplicaError> {
        let index = Index::Deadlines(keyspace);
        let mut found = self.scan_deadlines(store, (index, keyspace), (from, until), count_max)?;
        let maps = (Index::LargeMaps(keyspace), keyspace);
        if count_max > 0 && !self.scan_deadlines(store, maps, (&[], until), 1)?.is_empty() {
            found = self.with_large_maps(store, maps, found, (from, until), count_max)?;
        }
        let next = found.last().map_or_else(|| from.to_vec(), |last| successor(&last.position()));
        Ok((found, next))
    }

    /// Merges the fields of large maps into what the index of deadlines has given.
    fn with_large_maps(
        &self,
        store: &mut dyn Store,
        maps: (Index, Keyspace),
        listed: Vec<Expiration>,
        (from, until): (&[u8], Millis),
        count_max: usize,
    ) -> Result<Vec<Expiration>, ReplicaError> {
        let mut found = BTreeMap::from_iter(listed.into_iter().map(|it| (it.position(), it)));
        let mut next_map = Vec::new();
        loop {
            let last = found.last_key_value().filter(|_| found.len() == count_max);
            let until = last.map_or(until, |(_, last)| last.at);
            let Some(map) = self.scan_deadlines(store, maps, (&next_map, until), 1)?.pop() else {
                break;
            };
            next_map = successor(&map.position());
            let fields = self.ending_fields(store, map.key(), (from, until), count_max)?;
            found.extend(fields.into_iter().map(|it| (it.position(), it)));
            (count_max..found.len()).for_each(|_| drop(found.pop_last()));
        }
        Ok(found.into_values().collect())
    }

    fn scan_deadlines(
        &self,
        store: &mut dyn Store,
        (index, keyspace): (Index, Keyspace),
        (from, until): (&[u8], Millis),
        count_max: usize,
    ) -> Result<Vec<Expiration>, ReplicaError> {
        let mut found = Vec::new();
        self.scan_by_time(store, index, (from, until), |column| {
            let (at, cell) = read_deadline_column(keyspace, column)?;
            if found.len() == count_max {
                return Ok(ScanControl::Stop);
            }
            found.push(Expiration { at, cell: cell.into() });
            Ok(ScanControl::Continue)
        })?;
        Ok(found)
    }

    /// Moves a cell in the index of deadlines.
    #[inline]
    pub(crate) fn index_deadline(
        &mut self,
        store: &mut dyn Store,
        cell: CellAddress<'_>,
        before: Option<Millis>,
        after: Option<Millis>,
    ) -> Result<(), ReplicaError> {
        if before == after || cell.has_fixed_expiry() {
            return Ok(());
        }
        for (at, listed) in [(before, Listed::No), (after, Listed::Yes)] {
            let Some(at) = at else { continue };
            put_deadline_column(at, cell, &mut self.scratch.index);
            self.list(store, Index::Deadlines(cell.key.keyspace), listed)?;
        }
        Ok(())
    }
}
