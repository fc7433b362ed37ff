//! Samples keys for eviction: at random, or the next to expire.

use causality::Millis;
use cells::types::key;
use cells::{KeyAddress, Keyspace};
use storage::{ScanControl, Store};

use crate::error::ReplicaError;
use crate::replica::Replica;

impl Replica {
    /// Returns keys of one keyspace that show something, from a place by chance on. Those whose
    /// hashes lie behind a gap come up more often.
    ///
    /// # Errors
    /// The store failed.
    pub fn some_keys(
        &self,
        store: &mut dyn Store,
        now: Millis,
        chance: u64,
        count_max: usize,
    ) -> Result<Vec<(Keyspace, Vec<u8>)>, ReplicaError> {
        let Some(keyspace) = self.totals.keyspace_by_chance(chance) else { return Ok(Vec::new()) };
        let mut found = Vec::new();
        for from in [chance, 0] {
            self.visit_keys(store, keyspace, from, &mut |key, _| {
                found.push((keyspace, key.to_vec()));
                if found.len() < count_max { ScanControl::Continue } else { ScanControl::Stop }
            })?;
            let mut reader = self.reader(store, now);
            // Rows may stay behind where there is no key any more.
            found.retain(|(keyspace, key)| {
                key::exists(&mut reader, KeyAddress { keyspace: *keyspace, key }).unwrap_or(false)
            });
            if !found.is_empty() {
                break;
            }
        }
        Ok(found)
    }

    /// Returns the keys that expire next, with their expiries: so many at most, and fewer when some
    /// have gone already or are listed more than once.
    ///
    /// # Errors
    /// The store failed.
    pub fn next_to_end(
        &self,
        store: &mut dyn Store,
        now: Millis,
        count_max: usize,
    ) -> Result<Vec<(Millis, Keyspace, Vec<u8>)>, ReplicaError> {
        let of_clients = |keyspace| keyspace != Keyspace::OWN;
        let endings =
            self.endings_in(store, of_clients, (Some(now), Millis(u64::MAX)), count_max)?;
        let mut reader = self.reader(store, now);
        let shown = endings.into_iter().take(count_max).filter(|ending| {
            let key = KeyAddress { keyspace: ending.keyspace, key: &ending.key };
            // A key does not end with one of its fields.
            key::exists(&mut reader, key).unwrap_or(false)
                && key::expiry(&mut reader, key).is_ok_and(|expiry| expiry.is_some())
        });
        Ok(shown.map(|ending| (ending.at, ending.keyspace, ending.key)).collect())
    }
}
