//! Expiring keys, in order of expiry.
//!
//! Strings and fields carry their expiry in their versions, which `Index::Expiry` lists. A key of
//! many cells has an expiry record; `Index::KeyExpiry` lists the times at which the record starts
//! to hide data, as long as the key has any. Both find expired keys without a full scan.

use std::collections::BTreeSet;

use causality::Millis;
use cells::types::KeyExpiry;
use cells::{CellAddress, Family, KeyAddress, Keyspace};
use storage::{Row, ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::layout::{
    Index, put_key_expiry_column, read_expiry_column, read_key_expiry_column,
};
use crate::replica::Replica;
use crate::write::edit::Listed;

/// A key with data that expires at `at`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Expiration {
    pub(crate) at: Millis,
    pub(crate) keyspace: Keyspace,
    pub(crate) key: Vec<u8>,
}

impl Replica {
    /// Returns the keys that expired after `from` and up to `until`, and no longer exist.
    ///
    /// # Errors
    /// The store failed, or an index is malformed.
    pub fn ended(
        &self,
        store: &mut dyn Store,
        (from, until): (Millis, Millis),
        count_max: usize,
    ) -> Result<BTreeSet<(Keyspace, Vec<u8>)>, ReplicaError> {
        let mut ended = BTreeSet::new();
        for Expiration { at, keyspace, key } in
            self.expirations(store, (Some(from), until), count_max)?
        {
            let address = KeyAddress { keyspace, key: &key };
            let mut exists = |now| self.exists(store, address, now);
            // Malformed cells are left to verification.
            if exists(at.minus(1)) == Ok(true) && exists(until) == Ok(false) {
                ended.insert((keyspace, key));
            }
        }
        Ok(ended)
    }

    /// Returns the expirations in a time span (start excluded), in order.
    pub(crate) fn expirations(
        &self,
        store: &mut dyn Store,
        span: (Option<Millis>, Millis),
        count_max: usize,
    ) -> Result<Vec<Expiration>, ReplicaError> {
        self.expirations_in(store, |_| true, span, count_max)
    }

    /// Like [`Self::expirations`], for selected keyspaces.
    pub(crate) fn expirations_in(
        &self,
        store: &mut dyn Store,
        is_wanted: fn(Keyspace) -> bool,
        (from, until): (Option<Millis>, Millis),
        count_max: usize,
    ) -> Result<Vec<Expiration>, ReplicaError> {
        let mut expirations = Vec::new();
        let first = from.map_or(0, |from| from.0.saturating_add(1)).to_be_bytes();
        for (index, read) in [
            (Index::Expiry, read_version_expiry as ReadExpiry),
            (Index::KeyExpiry, |column| read_key_expiry_column(column).map(Some)),
        ] {
            let (mut failed, mut left) = (Ok(()), count_max);
            let at = Row { shard: self.shard, group: index.group(), column: &first };
            store.scan_group(at, &mut |column, _| {
                match read(column) {
                    Ok(Some((at, _))) if at > until || left == 0 => return ScanControl::Stop,
                    Ok(Some((at, KeyAddress { keyspace, key }))) if is_wanted(keyspace) => {
                        expirations.push(Expiration { at, keyspace, key: key.to_vec() });
                        left -= 1;
                    }
                    Ok(_) => {}
                    Err(source) => {
                        failed = Err(self.damaged("index of ends", source));
                        return ScanControl::Stop;
                    }
                }
                ScanControl::Continue
            })?;
            failed?;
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

    /// Reads a key's expiry record. A malformed one counts as absent: the key's data is worth more
    /// than its expiry.
    pub(crate) fn read_key_expiry(
        &self,
        store: &mut dyn Store,
        group: &[u8],
    ) -> Result<Option<KeyExpiry>, ReplicaError> {
        let at = Row { shard: self.shard, group, column: &[Family::KeyExpiry as u8] };
        let Some(bytes) = store.get(at)? else { return Ok(None) };
        Ok(KeyExpiry::of(&self.decode_row(bytes)?).ok())
    }
}

/// Reads a key and its expiry from an index row, if the row is relevant.
type ReadExpiry = fn(&[u8]) -> Result<Option<(Millis, KeyAddress<'_>)>, codec::DecodeError>;

fn read_version_expiry(
    column: &[u8],
) -> Result<Option<(Millis, KeyAddress<'_>)>, codec::DecodeError> {
    let (at, cell) = read_expiry_column(column)?;
    let CellAddress { key, .. } = cell;
    Ok(matches!(cell.family(), Some(Family::Register | Family::MapField)).then_some((at, key)))
}
