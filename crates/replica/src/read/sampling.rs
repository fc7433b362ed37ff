//! Samples keys for eviction: at random, or the next to expire.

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
    /// Returns existing keys of one keyspace, starting at a random hash. Keys that follow a gap in
    /// the hashes are chosen more often.
    ///
    /// # Errors
    /// The store failed.
    pub fn random_keys(
        &self,
        store: &mut dyn Store,
        now: Millis,
        chance: u64,
        count_max: usize,
    ) -> Result<Vec<(Keyspace, Vec<u8>)>, ReplicaError> {
        let Some(keyspace) = self.totals.random_keyspace(chance) else { return Ok(Vec::new()) };
        let mut found = Vec::new();
        for from in [chance, 0] {
            self.visit_keys(store, keyspace, from, &mut |key, _| {
                found.push((keyspace, key.to_vec()));
                if found.len() < count_max { ScanControl::Continue } else { ScanControl::Stop }
            })?;
            // A deleted or expired key may still have rows.
            found.retain(|(keyspace, key)| {
                self.exists(store, KeyAddress { keyspace: *keyspace, key }, now) == Ok(true)
            });
            if !found.is_empty() {
                break;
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

    /// Returns up to `count_max` keys that expire next, with their expiries. Stale and duplicate
    /// index entries count toward the limit.
    ///
    /// # Errors
    /// The store failed.
    pub fn next_to_expire(
        &self,
        store: &mut dyn Store,
        now: Millis,
        count_max: usize,
    ) -> Result<Vec<(Millis, Keyspace, Vec<u8>)>, ReplicaError> {
        let expirations = self.expirations(store, None, (now.plus(1), NEVER), count_max)?;
        let shown = expirations.into_iter().take(count_max).filter(|expiration| {
            let Ok(mut cells) = self.reader(store, expiration.key(), now) else { return false };
            // A field's expiry is not an expiry of its key.
            matches!(key::expiry(&mut cells), Ok(Some(_)))
        });
        Ok(shown.map(|it| (it.at, it.cell.keyspace, it.cell.key.into_vec())).collect())
    }
}
