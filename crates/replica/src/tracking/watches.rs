//! Absent keys under `WATCH`. A key that is created and deleted leaves no version to compare, so
//! the writes to it are counted, in memory.

use std::collections::BTreeMap;

use cells::{Body, KeyAddress, Op};

use crate::replica::Replica;

/// A key is remembered until at least this many others have been watched.
const KEYS_COUNT: usize = 4_096;

/// Counts of writes by the hash of the key, in two generations.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    new: BTreeMap<u64, u32>,
    old: BTreeMap<u64, u32>,
}

impl Watches {
    #[inline]
    pub(crate) fn note(&mut self, op: &Op<'_>) {
        if !self.new.is_empty() && matches!(op.body, Body::Insert { .. }) {
            std::hint::cold_path();
            let hash = op.cell.key.hash();
            if let Some(count) = self.new.get_mut(&hash).or_else(|| self.old.get_mut(&hash)) {
                *count = count.wrapping_add(1);
            }
        }
    }

    fn count(&self, hash: u64) -> Option<u32> {
        self.new.get(&hash).or_else(|| self.old.get(&hash)).copied()
    }
}

impl Replica {
    /// Counts the writes to a key from now on. Returns a negative mark: this node's id and the
    /// count.
    pub fn watch_absent(&mut self, key: KeyAddress<'_>) -> i64 {
        let (watches, hash) = (&mut self.watches, key.hash());
        let count = watches.count(hash).unwrap_or(0);
        if watches.new.len() >= KEYS_COUNT {
            watches.old = std::mem::take(&mut watches.new);
        }
        watches.new.insert(hash, count);
        self.mark(count)
    }

    /// Returns whether a key is known to have been written since a mark. Marks of other nodes give
    /// false.
    #[must_use]
    pub fn was_written_since(&self, key: KeyAddress<'_>, mark: i64) -> bool {
        let now = self.watches.count(key.hash()).map(|count| self.mark(count));
        now.is_some_and(|now| now >> u32::BITS == mark >> u32::BITS && now != mark)
    }

    fn mark(&self, count: u32) -> i64 {
        i64::MIN | i64::from(self.actor().node().0) << u32::BITS | i64::from(count)
    }
}
