//! Expiring keys, in order of expiry.
//!
//! Strings and fields carry their expiry in their versions, which `Index::Expiry` lists. A key of
//! many cells has an expiry record; `Index::KeyExpiry` lists the times at which the record starts
//! to hide data, as long as the key has any. Both find expired keys without a full scan.

use std::collections::BTreeSet;

use causality::Millis;
use cells::types::{KeyExpiry, counter};
use cells::{Family, KeyAddress, Keyspace};
use storage::{Row, ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::decode_cell;
use crate::format::layout::{
    Index, put_key_expiry_column, read_expiry_column, read_key_expiry_column,
};
use crate::replica::Replica;
use crate::write::clear::scan_keyspace;
use crate::write::edit::Listed;

/// A key with data that expires at `at`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Expiration {
    pub(crate) at: Millis,
    pub(crate) keyspace: Keyspace,
    pub(crate) key: Vec<u8>,
    is_field: bool,
}

/// A key with an expiry record.
struct ExpiringKey {
    key: Vec<u8>,
    at: Millis,
    /// Whether it has increments; `None` if it has no data.
    is_counted: Option<bool>,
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
    /// Something less, such as one of two siblings.
    Part,
}

/// A key, and what an expiry has ended of it.
pub type Ended = (Keyspace, Vec<u8>, Ending);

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
        let expirations = self.expirations(store, Some(from), until, count_max)?;
        let (mut ended, mut seen) = (Vec::new(), BTreeSet::new());
        // The latest expiry that finds the key alive is the one that may have ended it.
        for Expiration { at, keyspace, key, is_field } in expirations.iter().rev() {
            let address = KeyAddress { keyspace: *keyspace, key };
            // Malformed cells are left to verification.
            let mut exists = |now| self.exists(store, address, now) == Ok(true);
            if !seen.contains(&(keyspace, key)) && exists(at.minus(1)) {
                let ending = match (is_field, exists(until)) {
                    (false, false) => Ending::Key,
                    (false, true) => Ending::Part,
                    (true, false) => Ending::LastFields,
                    (true, true) => Ending::Fields,
                };
                seen.insert((keyspace, key));
                ended.push((*keyspace, key.clone(), ending));
            }
        }
        ended.reverse();
        Ok((ended, expirations.len() >= count_max))
    }

    /// Returns the keys of a keyspace that will expire and have increments, or were deleted and may
    /// have had some, with their expiries.
    ///
    /// # Errors
    /// The store failed.
    pub fn expiring_counters(
        &self,
        store: &mut dyn Store,
        keyspace: Keyspace,
        now: Millis,
    ) -> Result<Vec<(Vec<u8>, Millis)>, ReplicaError> {
        let mut keys: Vec<ExpiringKey> = Vec::new();
        if !self.totals.has_expiry_records() {
            return Ok(Vec::new());
        }
        scan_keyspace(store, self.rows, keyspace, &mut |key, column, bytes| {
            // Malformed cells are left to verification.
            let cell = || decode_cell(bytes).unwrap_or_default();
            match (Family::of_column(column), keys.last_mut()) {
                (Some(Family::KeyExpiry), _) => {
                    let at = KeyExpiry::of(&cell()).ok().and_then(|record| record.expiry(now));
                    let key = key.key.to_vec();
                    keys.extend(at.map(|at| ExpiringKey { key, at, is_counted: None }));
                }
                (Some(family), Some(last))
                    if last.key == key.key && last.is_counted != Some(true) =>
                {
                    // A string has a record only because it was incremented.
                    let has_entry = || family.has_counters() && counter::has_entry(&cell());
                    last.is_counted = Some(family == Family::Register || has_entry());
                }
                _ => {}
            }
            ScanControl::Continue
        })?;
        let counted = keys.into_iter().filter(|one| one.is_counted != Some(false));
        Ok(counted.map(|one| (one.key, one.at)).collect())
    }

    /// Returns the expirations in a time span (start excluded), in order.
    pub(crate) fn expirations(
        &self,
        store: &mut dyn Store,
        from: Option<Millis>,
        until: Millis,
        count_max: usize,
    ) -> Result<Vec<Expiration>, ReplicaError> {
        self.expirations_in(store, |_| true, from, until, count_max)
    }

    /// Like [`Self::expirations`], for selected keyspaces.
    pub(crate) fn expirations_in(
        &self,
        store: &mut dyn Store,
        is_wanted: fn(Keyspace) -> bool,
        from: Option<Millis>,
        until: Millis,
        count_max: usize,
    ) -> Result<Vec<Expiration>, ReplicaError> {
        let mut expirations = Vec::new();
        let first = from.map_or(0, |from| from.0.saturating_add(1)).to_be_bytes();
        for index in [Index::Expiry, Index::KeyExpiry] {
            let mut left = count_max;
            self.scan_index(store, index, &first, |column| {
                let mut is_field = false;
                let (at, KeyAddress { keyspace, key }) = match index {
                    Index::KeyExpiry => read_key_expiry_column(column)?,
                    _ => match read_expiry_column(column)? {
                        (at, cell)
                            if matches!(
                                cell.family(),
                                Some(Family::Register | Family::MapField | Family::Generation)
                            ) =>
                        {
                            is_field = cell.family() == Some(Family::MapField);
                            (at, cell.key)
                        }
                        _ => return Ok(ScanControl::Continue),
                    },
                };
                if at > until || left == 0 {
                    return Ok(ScanControl::Stop);
                }
                if is_wanted(keyspace) {
                    expirations.push(Expiration { at, keyspace, key: key.to_vec(), is_field });
                    left -= 1;
                }
                Ok(ScanControl::Continue)
            })?;
        }
        expirations.sort_unstable();
        Ok(expirations)
    }

    /// Adds the times of the key's expiry record to the index, or removes them.
    pub(crate) fn index_key_expiry(
        &mut self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
        group: &[u8],
        listed: Listed,
    ) -> Result<(), ReplicaError> {
        for moment in self.read_key_expiry(store, group)?.iter().flat_map(KeyExpiry::moments) {
            put_key_expiry_column(moment, key, &mut self.scratch.index);
            self.list(store, Index::KeyExpiry, listed)?;
        }
        Ok(())
    }

    /// Like [`Self::read_key_expiry`], but only for a record that may hide something at `now`.
    pub(crate) fn read_passed_expiry(
        &self,
        store: &mut dyn Store,
        group: &[u8],
        now: Millis,
    ) -> Result<Option<Box<KeyExpiry>>, ReplicaError> {
        let at = Row { shard: self.rows, group, column: &[Family::KeyExpiry as u8] };
        let Some(bytes) = store.get(at)? else { return Ok(None) };
        let cell = self.decode_row(bytes)?;
        if KeyExpiry::hides_nothing(&cell, now) {
            return Ok(None);
        }
        Ok(KeyExpiry::of(&cell).ok().filter(|record| record.has_expired(now)).map(Box::new))
    }

    /// Reads a key's expiry record. A malformed one counts as absent: losing the expiry is better
    /// than losing the data.
    pub(crate) fn read_key_expiry(
        &self,
        store: &mut dyn Store,
        group: &[u8],
    ) -> Result<Option<KeyExpiry>, ReplicaError> {
        let at = Row { shard: self.rows, group, column: &[Family::KeyExpiry as u8] };
        let Some(bytes) = store.get(at)? else { return Ok(None) };
        Ok(KeyExpiry::of(&self.decode_row(bytes)?).ok())
    }
}
