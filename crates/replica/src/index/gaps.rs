//! Remembers, for each index that is ordered by time, a span in which it has no rows.
//!
//! Expiry events, eviction and the reaper each ask every shard several times a second what has
//! expired. The answer is nearly always "nothing", which is not worth a seek in every table.
//!
//! Invariant: a gap has no row. A scan finds a gap, and [`Replica::list`] shortens it. Whatever
//! adds rows in another way must forget the gaps.

use std::cell::RefCell;
use std::ops::Range;

use causality::Millis;
use codec::{DecodeError, Reader};
use storage::{ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::layout::Index;
use crate::replica::Replica;

/// At most one gap for each index.
#[derive(Debug, Default)]
pub(crate) struct Gaps(RefCell<Vec<Gap>>);

#[derive(Debug)]
struct Gap {
    index: Index,
    span: Range<Millis>,
}

impl Gaps {
    /// Ends an index's gap before a new row.
    #[inline]
    pub(crate) fn note_row(&self, index: Index, column: &[u8]) {
        if let Some(gap) = self.0.borrow_mut().iter_mut().find(|gap| gap.index == index)
            && let Ok(at) = time_of(column)
            && gap.span.contains(&at)
        {
            gap.span.end = at;
        }
    }

    /// The gap that begins at or before a time, and reaches it.
    fn reaching(&self, index: Index, at: Millis) -> Option<Range<Millis>> {
        let reaches = |gap: &&Gap| gap.index == index && gap.span.start <= at && at <= gap.span.end;
        self.0.borrow().iter().find(reaches).map(|gap| gap.span.clone())
    }

    fn remember(&self, index: Index, span: Range<Millis>) {
        if !span.is_empty() {
            let mut gaps = self.0.borrow_mut();
            gaps.retain(|gap| gap.index != index);
            gaps.push(Gap { index, span });
        }
    }
}

impl Replica {
    /// Scans an index whose columns begin with a time, from a position and up to a time.
    pub(crate) fn scan_by_time(
        &self,
        store: &mut dyn Store,
        index: Index,
        (from, until): (&[u8], Millis),
        mut visit: impl FnMut(&[u8]) -> Result<ScanControl, DecodeError>,
    ) -> Result<(), ReplicaError> {
        let start = time_of(from).unwrap_or_default();
        let known = self.gaps.reaching(index, start);
        if known.as_ref().is_some_and(|gap| until < gap.end) {
            return Ok(());
        }
        let mut first = None;
        self.scan_index(store, index, from, |column| {
            let at = time_of(column)?;
            first.get_or_insert(at);
            if at > until { Ok(ScanControl::Stop) } else { visit(column) }
        })?;
        // A position among the rows of one millisecond says nothing of those before it.
        if from.is_empty() || from == start.0.to_be_bytes() {
            let start = known.map_or(start, |gap| gap.start);
            self.gaps.remember(index, start..first.unwrap_or(Millis(u64::MAX)));
        }
        Ok(())
    }
}

fn time_of(column: &[u8]) -> Result<Millis, DecodeError> {
    Ok(Millis(u64::from_be_bytes(Reader::new(column).array()?)))
}

#[cfg(test)]
mod tests {
    use causality::{Actor, Dots, Incarnation, NodeId};
    use cells::{Change, Family, KeyAddress, Keyspace};
    use storage::MemoryStore;

    use super::*;
    use crate::Settings;

    fn set(replica: &mut Replica, store: &mut MemoryStore, key: &[u8], deadline: u64) {
        let insert = Some((b"v".to_vec(), Some(Millis(deadline))));
        let change = Change { column: Family::Register.column(&[]), removed: Dots::new(), insert };
        replica.mint(store, Millis(1), KeyAddress { keyspace: Keyspace(1), key }, change).unwrap();
    }

    fn count(replica: &Replica, store: &mut MemoryStore, span: [u64; 2]) -> Option<usize> {
        let found = replica.expirations(store, None, span.map(Millis).into(), usize::MAX);
        found.ok().map(|found| found.len())
    }

    #[test]
    fn nothing_is_read_again_until_the_next_deadline() {
        let store = &mut MemoryStore::new();
        let me = Actor::new(NodeId(1), Incarnation(1));
        let replica = &mut Replica::open(0, me, Settings::default(), store).unwrap();
        set(replica, store, b"expired", 100);
        set(replica, store, b"live", 900);
        assert_eq!(count(replica, store, [200, 300]), Some(0));
        set(replica, store, b"later", 950);
        store.take_effort();
        assert_eq!(count(replica, store, [301, 899]), Some(0));
        assert_eq!(store.take_effort().rows_count, 0);
        assert_eq!(count(replica, store, [301, 900]), Some(1));
        assert!(store.take_effort().rows_count > 0);
        set(replica, store, b"sooner", 500);
        assert_eq!(count(replica, store, [301, 500]), Some(1));
        assert_eq!(count(replica, store, [0, 499]), Some(1));
    }
}
