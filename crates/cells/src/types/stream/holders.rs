//! Which consumer holds which pending entries, and since when.
//!
//! Cells are in the order of ids, and concurrent claims are decided when they are read. So the
//! other orders are not replicated: each replica derives them, like that of a sorted set.

use std::collections::BTreeMap;

use causality::Millis;
use codec::Reader;

use super::pending::{FIRST, LATER, column};
use super::{IdRange, Merge, PENDING, Pending, PendingFilter, Stream, StreamId};
use crate::types::TypeError;
use crate::{Cell, ReadCells, ReadControl};

/// How many ids are read from the index at once.
const PAGE_COUNT_MAX: u64 = 256;

/// A key's cells, with its pending entries indexed by consumer. Released ones have the empty name.
pub trait ReadStream: ReadCells {
    /// Counts the pending entries of each consumer of a group that has any.
    fn held_counts(&mut self, group: &[u8]) -> Result<BTreeMap<Vec<u8>, u64>, TypeError>;

    /// Returns the first `limit` ids in a range that are pending for a consumer.
    fn held_ids(
        &mut self,
        group: &[u8],
        consumer: &[u8],
        range: IdRange,
        limit: u64,
    ) -> Result<Vec<StreamId>, TypeError>;

    /// Returns the pending entry of a group that has been idle longest, or the one after another.
    fn next_delivery(
        &mut self,
        group: &[u8],
        after: Option<Delivery>,
    ) -> Result<Option<Delivery>, TypeError>;
}

/// When a pending entry was last delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The time.
    pub at: Millis,
    /// The entry.
    pub id: StreamId,
}

/// One of the two cells of a pending entry.
#[derive(Clone, Copy, Debug)]
pub struct DeliveryCell<'a> {
    /// The entry's group.
    pub group: &'a [u8],
    /// Its id.
    pub id: StreamId,
    /// The cell is that of the first delivery.
    pub is_first: bool,
}

impl<'a> DeliveryCell<'a> {
    /// Parses a column; `None` for that of any other cell.
    #[must_use]
    #[inline]
    pub fn of(column: &'a [u8]) -> Option<Self> {
        Self::parse(column.strip_prefix(&PENDING)?)
    }

    #[inline(never)]
    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let group = reader.slice("group", bytes.len()).ok()?;
        let id = StreamId::from_bits(u128::from_be_bytes(reader.array().ok()?));
        let &[which @ (FIRST | LATER)] = reader.rest() else { return None };
        Some(Self { group, id, is_first: which == FIRST })
    }

    /// The column of the entry's other cell.
    #[must_use]
    pub fn other_column(self) -> Vec<u8> {
        column(self.group, self.id, if self.is_first { LATER } else { FIRST })
    }

    /// The entry if it is pending, given this cell and the other. A malformed cell counts as empty.
    #[must_use]
    pub fn pending(self, own: &Cell<'_>, other: &Cell<'_>) -> Option<Pending> {
        let own = Pending::of(own).ok().flatten();
        let other = Pending::of(other).ok().flatten();
        Some(if self.is_first { other.unwrap_or(own?) } else { own.unwrap_or(other?) })
    }
}

impl<R: ReadStream> Stream<'_, R> {
    /// Returns the pending entries of a consumer that pass a filter. If that names a consumer,
    /// released entries do not.
    pub(super) fn held_by(
        &mut self,
        group: &[u8],
        consumer: &[u8],
        filter: &PendingFilter,
    ) -> Result<Vec<Pending>, TypeError> {
        let now = self.cells.now();
        let is_wanted = |pending: &Pending| {
            pending.is_idle_for(filter.idle_ms, now)
                && (filter.consumer.is_none() || !pending.is_released())
        };
        let mut found = Vec::new();
        let mut range = filter.range;
        while (found.len() as u64) < filter.limit {
            let count = PAGE_COUNT_MAX.min(filter.limit - found.len() as u64);
            let ids = self.cells.held_ids(group, consumer, range, count)?;
            for id in &ids {
                found.extend(self.last_delivery(group, *id)?.filter(is_wanted));
            }
            let Some(next) = ids.last().and_then(|id| id.next()) else { break };
            range.first = next;
        }
        Ok(found)
    }

    /// Returns the lowest and the highest pending id of a group.
    pub(super) fn pending_range(&mut self, group: &[u8]) -> Result<Option<IdRange>, TypeError> {
        let Some(first) = self.pending(group, &PendingFilter::first(1))?.pop() else {
            return Ok(None);
        };
        let mut last = None;
        self.cells.scan_back(&column(group, StreamId::MAX, FIRST), |column, _| {
            last = DeliveryCell::of(column).filter(|cell| cell.is_first).map(|cell| cell.id);
            Ok(if last.is_some() { ReadControl::Stop } else { ReadControl::Continue })
        })?;
        Ok(last.map(|last| IdRange { first: first.id, last }))
    }
}
