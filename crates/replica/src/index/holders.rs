//! The pending entries of a stream by consumer: derived rows beside the cells. There is one for
//! each entry, and one with the count of each consumer that has any.

use std::collections::BTreeMap;

use cells::types::stream::{DeliveryCell, IdRange, ReadStream, StreamId};
use cells::{Cell, Family, ReadControl, TypeError};
use codec::{Coded, put_slice};
use storage::{Row, Store};

use crate::error::ReplicaError;
use crate::read::reader::Reader;
use crate::replica::Replica;
use crate::write::edit::Listed;

const HELD_COLUMN: u8 = 0xf2;
const COUNT_COLUMN: u8 = 0xf3;

const MALFORMED: TypeError = TypeError::Malformed(Family::StreamState);

fn held_prefix(group: &[u8], consumer: &[u8]) -> Vec<u8> {
    let mut prefix = vec![HELD_COLUMN];
    put_slice(&mut prefix, group);
    put_slice(&mut prefix, consumer);
    prefix
}

fn counts_prefix(group: &[u8]) -> Vec<u8> {
    let mut prefix = vec![COUNT_COLUMN];
    put_slice(&mut prefix, group);
    prefix
}

impl Replica {
    /// Follows a change of a pending entry's cell, before its row is written.
    #[inline(never)]
    pub(crate) fn index_holder(
        &self,
        store: &mut dyn Store,
        at: Row<'_>,
        delivery: DeliveryCell<'_>,
        new: &Cell<'_>,
    ) -> Result<(), ReplicaError> {
        let [before, after] = self.holders(store, at, delivery, new)?;
        if before != after {
            list_holder(store, at, delivery, before, Listed::No)?;
            list_holder(store, at, delivery, after, Listed::Yes)?;
        }
        Ok(())
    }

    /// Adds a row to an index that is being rebuilt, if it makes an entry pending.
    pub(super) fn reindex_holder(
        &self,
        store: &mut dyn Store,
        at: Row<'_>,
    ) -> Result<(), ReplicaError> {
        let Some(first) = DeliveryCell::of(at.column).filter(|it| it.is_first) else {
            return Ok(());
        };
        let [holder, _] = self.holders(store, at, first, &Cell::default())?;
        list_holder(store, at, first, holder, Listed::Yes)
    }

    /// Who holds an entry now, and who would if one of its cells were `new`.
    fn holders(
        &self,
        store: &mut dyn Store,
        at: Row<'_>,
        delivery: DeliveryCell<'_>,
        new: &Cell<'_>,
    ) -> Result<[Option<Vec<u8>>; 2], ReplicaError> {
        let other = store.get(Row { column: &delivery.other_column(), ..at })?.map(<[u8]>::to_vec);
        let other =
            other.as_deref().map(|row| self.decode_row(row)).transpose()?.unwrap_or_default();
        let old = store.get(at)?.map(|row| self.decode_row(row)).transpose()?.unwrap_or_default();
        Ok([delivery.holder(&old, &other), delivery.holder(new, &other)])
    }
}

/// Adds an entry to those of a consumer, or removes it. `at` is any row of the key.
fn list_holder(
    store: &mut dyn Store,
    at: Row<'_>,
    DeliveryCell { group, id, .. }: DeliveryCell<'_>,
    holder: Option<Vec<u8>>,
    listed: Listed,
) -> Result<(), ReplicaError> {
    let Some(holder) = holder else { return Ok(()) };
    let held = [&held_prefix(group, &holder)[..], &id.bits().to_be_bytes()].concat();
    let counted = Row { column: &[counts_prefix(group), holder].concat(), ..at };
    // Saturating: corrupt rows can make the count wrong until a scrub detects it.
    let count = store.get(counted)?.and_then(|row| u64::from_bytes(row).ok()).unwrap_or(0);
    let count = if listed == Listed::Yes {
        store.put(Row { column: &held, ..at }, &[])?;
        count.saturating_add(1)
    } else {
        store.delete(Row { column: &held, ..at })?;
        count.saturating_sub(1)
    };
    if count == 0 { store.delete(counted) } else { store.put(counted, &count.to_bytes()) }?;
    Ok(())
}

impl ReadStream for Reader<'_> {
    fn held_counts(&mut self, group: &[u8]) -> Result<BTreeMap<Vec<u8>, u64>, TypeError> {
        let mut counts = BTreeMap::new();
        self.scan_derived(&counts_prefix(group), &[], |consumer, row| {
            counts.insert(consumer.to_vec(), u64::from_bytes(row).map_err(|_| MALFORMED)?);
            Ok(ReadControl::Continue)
        })?;
        Ok(counts)
    }

    fn held_ids(
        &mut self,
        group: &[u8],
        consumer: &[u8],
        range: IdRange,
        limit: u64,
    ) -> Result<Vec<StreamId>, TypeError> {
        let mut ids = Vec::new();
        let from = range.first.bits().to_be_bytes();
        self.scan_derived(&held_prefix(group, consumer), &from, |id, _| {
            let id =
                StreamId::from_bits(u128::from_be_bytes(id.try_into().map_err(|_| MALFORMED)?));
            if id > range.last || ids.len() as u64 == limit {
                return Ok(ReadControl::Stop);
            }
            ids.push(id);
            Ok(ReadControl::Continue)
        })?;
        Ok(ids)
    }
}
