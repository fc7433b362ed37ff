//! The keys that operations from elsewhere have changed since the last poll. What is minted here is
//! not recorded: the code that mints knows better what it means.
//!
//! Nothing is recorded unless requested.

use cells::{Body, Family, Keyspace, Op};

use crate::replica::Replica;

/// With more changed keys than this, all keys count as changed.
const KEYS_COUNT_MAX: usize = 16_384;

/// A changed key, and the family of the cell unless versions were only removed from it. The empty
/// key stands for any key.
pub type ChangedKey = (Keyspace, Vec<u8>, Option<Family>);

const ANY_KEY: ChangedKey = (Keyspace::OWN, Vec::new(), None);

/// The changed keys; `None` while tracking is off.
#[derive(Debug, Default)]
pub(crate) struct ChangedKeys(Option<Vec<ChangedKey>>);

impl ChangedKeys {
    #[inline]
    pub(crate) fn note(&mut self, op: &Op<'_>) {
        if self.0.is_some() {
            self.record(op);
        }
    }

    #[inline(never)]
    fn record(&mut self, op: &Op<'_>) {
        let Some(keys) = &mut self.0 else { return };
        let (keyspace, key) = (op.cell.key.keyspace, op.cell.key.key);
        let family = op.cell.family().filter(|_| op.body != Body::Remove);
        let is_noted = |last: &ChangedKey| (last.0, &last.1[..], last.2) == (keyspace, key, family);
        if keys.len() == KEYS_COUNT_MAX {
            self.note_any();
        } else if !keys.last().is_some_and(is_noted)
            && keyspace != Keyspace::OWN
            && op.cell.family() != Some(Family::StreamMark)
        {
            keys.push((keyspace, key.to_vec(), family));
        }
    }

    pub(crate) fn note_any(&mut self) {
        self.0.iter_mut().for_each(|keys| *keys = vec![ANY_KEY]);
    }
}

impl Replica {
    /// Returns the keys changed since the last call, and turns tracking on; `None` if it was off.
    pub fn take_changes(&mut self) -> Option<Vec<ChangedKey>> {
        self.changes.0.replace(Vec::new())
    }

    /// Turns tracking off.
    pub fn ignore_changes(&mut self) {
        self.changes.0 = None;
    }
}
