//! Keys under `WATCH`. An element or a key that is added and removed again leaves no version to
//! compare, so the insertions are counted, in memory.

use std::collections::BTreeMap;

use causality::Dot;
use cells::types::counter;
use cells::{Body, Family, KeyAddress, Op};

use crate::replica::Replica;

/// A key is remembered until at least this many others have been watched.
const KEYS_COUNT: usize = 4_096;

/// The watched keys by their hashes, in two generations.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    new: BTreeMap<u64, Watched>,
    old: BTreeMap<u64, Watched>,
    /// The insertions into all keys. A key's count begins here, and this stands in for one that is
    /// forgotten: so a count never returns to an earlier value.
    total: u64,
}

#[derive(Clone, Copy, Debug)]
struct Watched {
    count: u64,
    /// What this replica was to mint next at the last `WATCH`. The operations of a trial are
    /// applied a second time, and those from before it must not count then.
    next: Dot,
}

impl Watches {
    #[inline]
    pub(crate) fn note(&mut self, op: &Op<'_>) {
        if !self.new.is_empty() {
            self.count(op);
        }
    }

    #[cold]
    fn count(&mut self, op: &Op<'_>) {
        let (Body::Insert(insert), Some(family)) = (&op.body, op.cell.family()) else { return };
        // No client writes these.
        if family == Family::StreamMark
            || family.has_counters() && counter::is_floor(insert.payload)
        {
            return;
        }
        self.total += 1;
        let hash = op.cell.key.hash();
        if let Some(Watched { count, next }) =
            self.new.get_mut(&hash).or_else(|| self.old.get_mut(&hash))
            && (op.dot.actor != next.actor || op.dot.counter >= next.counter)
        {
            *count += 1;
        }
    }
}

impl Replica {
    /// Counts the insertions into a key from now on, and returns the count so far.
    pub fn watch(&mut self, key: KeyAddress<'_>) -> u64 {
        let count = self.insertions_count(key);
        if self.watches.new.len() >= KEYS_COUNT {
            self.watches.old = std::mem::take(&mut self.watches.new);
        }
        self.watches.new.insert(key.hash(), Watched { count, next: self.next_dot() });
        count
    }

    /// Returns a count that has risen since a key was watched if it has had an insertion.
    #[must_use]
    pub fn insertions_count(&self, key: KeyAddress<'_>) -> u64 {
        let Watches { new, old, total } = &self.watches;
        let hash = key.hash();
        new.get(&hash).or_else(|| old.get(&hash)).map_or(*total, |watched| watched.count)
    }
}
