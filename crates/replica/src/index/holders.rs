//! The pending entries of a stream by consumer and by time: derived rows beside the cells. There
//! are two for each entry, and one with the count of each consumer that has any.

use std::collections::BTreeMap;

use causality::Millis;
use cells::types::stream::{Delivery, DeliveryCell, IdRange, Pending, ReadStream, StreamId};
use cells::{Cell, Family, ReadControl, TypeError};
use codec::{Coded, put_slice};
use storage::{Row, Store};

use crate::error::ReplicaError;
use crate::read::reader::Reader;
use crate::replica::Replica;
use crate::write::edit::Listed;

const HELD_COLUMN: u8 = 0xf2;
const COUNT_COLUMN: u8 = 0xf3;
const DELIVERED_COLUMN: u8 = 0xf4;

const MALFORMED: TypeError = TypeError::Malformed(Family::StreamState);

fn held_prefix(group: &[u8], consumer: &[u8]) -> Vec<u8> {
    let mut prefix = group_prefix(HELD_COLUMN, group);
    put_slice(&mut prefix, consumer);
    prefix
}

fn group_prefix(kind: u8, group: &[u8]) -> Vec<u8> {
    const COLUMN_SIZE_USUAL: usize = 64;
    let mut prefix = Vec::with_capacity(COLUMN_SIZE_USUAL);
    prefix.push(kind);
    put_slice(&mut prefix, group);
    prefix
}

fn put_delivery(column: &mut Vec<u8>, Delivery { at, id }: Delivery) {
    column.extend(at.0.to_be_bytes());
    column.extend(id.bits().to_be_bytes());
}

fn read_id(bytes: &[u8]) -> Result<StreamId, TypeError> {
    Ok(StreamId::from_bits(u128::from_be_bytes(bytes.try_into().map_err(|_| MALFORMED)?)))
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
    ) -> Result<[Option<Pending>; 2], ReplicaError> {
        let other = store.get(Row { column: &delivery.other_column(), ..at })?.map(<[u8]>::to_vec);
        let other =
            other.as_deref().map(|row| self.decode_row(row)).transpose()?.unwrap_or_default();
        let old = store.get(at)?.map(|row| self.decode_row(row)).transpose()?.unwrap_or_default();
        Ok([delivery.pending(&old, &other), delivery.pending(new, &other)])
    }
}

/// Adds an entry to those of a consumer, or removes it. `at` is any row of the key.
fn list_holder(
    store: &mut dyn Store,
    at: Row<'_>,
    DeliveryCell { group, id, .. }: DeliveryCell<'_>,
    holder: Option<Pending>,
    listed: Listed,
) -> Result<(), ReplicaError> {
    let Some(Pending { consumer, delivered, .. }) = holder else { return Ok(()) };
    let mut held = held_prefix(group, &consumer);
    held.extend(id.bits().to_be_bytes());
    let mut timed = group_prefix(DELIVERED_COLUMN, group);
    put_delivery(&mut timed, Delivery { at: delivered, id });
    let mut counted = group_prefix(COUNT_COLUMN, group);
    counted.extend(consumer);
    let counted = Row { column: &counted, ..at };
    // Saturating: corrupt rows can make the count wrong until a scrub detects it.
    let count = store.get(counted)?.and_then(|row| u64::from_bytes(row).ok()).unwrap_or(0);
    let count = if listed == Listed::Yes {
        store.put(Row { column: &held, ..at }, &[])?;
        store.put(Row { column: &timed, ..at }, &[])?;
        count.saturating_add(1)
    } else {
        store.delete(Row { column: &held, ..at })?;
        store.delete(Row { column: &timed, ..at })?;
        count.saturating_sub(1)
    };
    if count == 0 { store.delete(counted) } else { store.put(counted, &count.to_bytes()) }?;
    Ok(())
}

impl ReadStream for Reader<'_> {
    fn held_counts(&mut self, group: &[u8]) -> Result<BTreeMap<Vec<u8>, u64>, TypeError> {
        let mut counts = BTreeMap::new();
        self.scan_derived(&group_prefix(COUNT_COLUMN, group), &[], |consumer, row| {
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
            let id = read_id(id)?;
            if id > range.last || ids.len() as u64 == limit {
                return Ok(ReadControl::Stop);
            }
            ids.push(id);
            Ok(ReadControl::Continue)
        })?;
        Ok(ids)
    }

    fn next_delivery(
        &mut self,
        group: &[u8],
        after: Option<Delivery>,
    ) -> Result<Option<Delivery>, TypeError> {
        let mut from = Vec::new();
        after.inspect(|after| put_delivery(&mut from, *after));
        from.push(0);
        let mut next = None;
        self.scan_derived(&group_prefix(DELIVERED_COLUMN, group), &from, |rest, _| {
            let (at, id) = rest.split_first_chunk().ok_or(MALFORMED)?;
            next = Some(Delivery { at: Millis(u64::from_be_bytes(*at)), id: read_id(id)? });
            Ok(ReadControl::Stop)
        })?;
        Ok(next)
    }
}
