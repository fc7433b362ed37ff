//! The keys changed since the last poll, for client-side cache invalidation.
//!
//! Nothing is recorded unless requested. The empty key stands for any key.

use causality::Millis;
use cells::{CellAddress, Family, Keyspace};
use storage::Store;

use crate::replica::Replica;

/// With more changed keys than this, all keys count as changed.
const KEYS_COUNT_MAX: usize = 16_384;

const ANY_KEY: (Keyspace, Vec<u8>) = (Keyspace::OWN, Vec::new());

/// The changed keys; `None` while tracking is off.
#[derive(Debug, Default)]
pub(crate) struct ChangedKeys(Option<Vec<(Keyspace, Vec<u8>)>>);

impl ChangedKeys {
    #[inline]
    pub(crate) fn note(&mut self, cell: CellAddress<'_>) {
        let Some(keys) = &mut self.0 else { return };
        let (keyspace, key) = (cell.key.keyspace, cell.key.key);
        let is_noted = keys.last().is_some_and(|last| last.0 == keyspace && last.1 == key);
        if keys.len() == KEYS_COUNT_MAX {
            self.note_any();
        } else if !is_noted
            && keyspace != Keyspace::OWN
            && cell.family() != Some(Family::StreamMark)
        {
            keys.push((keyspace, key.to_vec()));
        }
    }

    pub(crate) fn note_any(&mut self) {
        self.0.iter_mut().for_each(|keys| *keys = vec![ANY_KEY]);
    }
}

impl Replica {
    /// Returns the keys changed since the last call, and turns tracking on.
    pub fn take_changes(&mut self) -> Vec<(Keyspace, Vec<u8>)> {
        self.changes.0.replace(Vec::new()).unwrap_or_default()
    }

    /// Turns tracking off.
    pub fn ignore_changes(&mut self) {
        self.changes.0 = None;
    }

    /// Records as changed the keys with data that expired after `from` and up to `until`.
    pub fn note_expired(&mut self, store: &mut dyn Store, from: Millis, until: Millis) {
        match self.expirations(store, Some(from), until, KEYS_COUNT_MAX) {
            Ok(expirations) if expirations.len() < KEYS_COUNT_MAX => {
                for expiration in expirations {
                    self.changes.note(CellAddress::new(expiration.keyspace, &expiration.key, &[]));
                }
            }
            _ => self.changes.note_any(),
        }
    }
}
