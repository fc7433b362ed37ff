//! Samples keys. They are stored in the order of their hashes, so any range is a random sample.

use std::ops::RangeInclusive;

use causality::Millis;
use cells::types::deadline::NEVER;
use cells::types::key;
use cells::{KeyAddress, Keyspace};
use storage::{ScanControl, Store};

use crate::error::ReplicaError;
use crate::replica::Replica;

/// The most keys of one shard in a sample of expiries.
const SAMPLED_COUNT_MAX: usize = 128;

impl Replica {
    /// Returns the keys of all clients' keyspaces in a range of hashes. Some may only have rows.
    ///
    /// # Errors
    /// The store failed.
    pub fn sample_keys(
        &self,
        store: &mut dyn Store,
        hashes: &RangeInclusive<u64>,
    ) -> Result<Vec<(Keyspace, Vec<u8>)>, ReplicaError> {
        let mut found = Vec::new();
        for (keyspace, count) in self.key_counts() {
            if keyspace != Keyspace::OWN && count > 0 {
                self.visit_keys(store, keyspace, *hashes.start(), &mut |key, hash| {
                    if hash > *hashes.end() {
                        return ScanControl::Stop;
                    }
                    found.push((keyspace, key.to_vec()));
                    ScanControl::Continue
                })?;
            }
        }
        Ok(found)
    }

    /// Visits the expiries of a keyspace's first keys, which hash order makes a random sample.
    /// Stops at unreadable data, which is left to verification.
    pub fn sample_expiries(
        &self,
        store: &mut dyn Store,
        (keyspace, now): (Keyspace, Millis),
        visit: &mut dyn FnMut(Option<Millis>) -> ScanControl,
    ) -> ScanControl {
        let mut keys = Vec::new();
        let listed = self.visit_keys(store, keyspace, 0, &mut |key, _| {
            keys.push(key.to_vec());
            if keys.len() < SAMPLED_COUNT_MAX { ScanControl::Continue } else { ScanControl::Stop }
        });
        for key in keys.iter().map(|key| KeyAddress { keyspace, key }) {
            let Ok(mut cells) = self.reader(store, key, now) else { continue };
            if key::exists(&mut cells) == Ok(true)
                && key::expiry(&mut cells).map(&mut *visit) != Ok(ScanControl::Continue)
            {
                return ScanControl::Stop;
            }
        }
        listed.map_or(ScanControl::Stop, |()| ScanControl::Continue)
    }

    /// Returns the keys of the next `count_max` expiries, which may be those of their fields.
    ///
    /// # Errors
    /// The store failed.
    pub fn next_to_expire(
        &self,
        store: &mut dyn Store,
        now: Millis,
        count_max: usize,
    ) -> Result<Vec<(Keyspace, Vec<u8>)>, ReplicaError> {
        let expirations = self.expirations(store, None, (now.plus(1), NEVER), count_max)?;
        let next = expirations.into_iter().take(count_max);
        Ok(next.map(|it| (it.cell.keyspace, it.cell.key.into_vec())).collect())
    }
}
