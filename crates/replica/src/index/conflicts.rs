//! The conflicts that are stored: cells with concurrent values, and keys with concurrent types.
//!
//! ```text
//! column  hash of the key 8 B | hash of the cell's column 8 B, or 0 for the key's types
//! value   key length varint | key | column
//! ```
//!
//! The order is the same at every owner, and a position in it is short, however long the names.

use cells::types::counter::is_written;
use cells::types::key::Kind;
use cells::{Cell, CellAddress, Family, KeyAddress, Keyspace, OwnedCellAddress};
use storage::{Row, ScanControl, Store};
use xxhash_rust::xxh3::xxh3_64;

use crate::error::ReplicaError;
use crate::format::layout::Index;
use crate::index::key_metadata::is_element;
use crate::open_key::Key;
use crate::replica::Replica;
use crate::tracking::conflicts::has_winner;
use crate::write::edit::{Edit, Listed};

/// A row of the index. What it names may have expired, or be hidden by another type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredConflict {
    /// Its place in the index. Those of one key share the upper half.
    pub position: u128,
    /// Without a column, it is the key's types that conflict.
    pub cell: OwnedCellAddress,
}

/// Whether a cell has values that differ, of which readers see one.
#[inline(never)]
pub(crate) fn is_conflict(address: CellAddress<'_>, cell: &Cell<'_>) -> bool {
    let mut values = cell.live.iter().map(|it| it.payload).filter(|it| is_written(it));
    values.next().is_some_and(|first| values.any(|other| other != first)) && has_winner(address)
}

fn position_of(CellAddress { key, column }: CellAddress<'_>) -> u128 {
    let lower = if column.is_empty() { 0 } else { xxh3_64(column).max(1) };
    u128::from(key.hash()) << u64::BITS | u128::from(lower)
}

impl Replica {
    /// Returns the first conflict of a keyspace from a position on.
    ///
    /// # Errors
    /// The store failed, or the index is malformed.
    pub fn next_conflict(
        &self,
        store: &mut dyn Store,
        keyspace: Keyspace,
        from: u128,
    ) -> Result<Option<StoredConflict>, ReplicaError> {
        let read = |column: &[u8], value: &[u8]| {
            let position = u128::from_be_bytes(codec::Reader::new(column).array()?);
            let mut value = codec::Reader::new(value);
            let key = value.slice("key", usize::MAX)?;
            Ok(StoredConflict {
                position,
                cell: CellAddress::new(keyspace, key, value.rest()).into(),
            })
        };
        let mut found = None;
        let group = &Index::Conflicts(keyspace).group();
        let from = Row { shard: self.rows, group, column: &from.to_be_bytes() };
        store.scan_group(from, &mut |column, value| {
            found = Some(read(column, value));
            ScanControl::Stop
        })?;
        found.transpose().map_err(|source| self.damaged("index", source))
    }

    #[cold]
    pub(crate) fn list_conflict(
        &self,
        store: &mut dyn Store,
        cell: CellAddress<'_>,
        listed: Listed,
    ) -> Result<(), ReplicaError> {
        let group = &Index::Conflicts(cell.key.keyspace).group();
        let at = Row { shard: self.rows, group, column: &position_of(cell).to_be_bytes() };
        if listed == Listed::No {
            return Ok(store.delete(at)?);
        }
        let mut value = Vec::new();
        codec::put_slice(&mut value, cell.key.key);
        value.extend_from_slice(cell.column);
        Ok(store.put(at, &value)?)
    }

    /// Removes all rows of a key that is dropped in bulk.
    pub(crate) fn unlist_conflicts(
        &self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
    ) -> Result<(), ReplicaError> {
        let mut from = position_of(CellAddress { key, column: &[] });
        while let Some(next) = self.next_conflict(store, key.keyspace, from)?
            && next.cell.borrow().key == key
        {
            self.list_conflict(store, next.cell.borrow(), Listed::No)?;
            from = next.position;
        }
        Ok(())
    }

    /// Follows a cell that has come or gone in a key that may have others.
    #[inline]
    pub(crate) fn index_types(
        &self,
        store: &mut dyn Store,
        key: &Key,
        edit: &Edit<'_>,
    ) -> Result<(), ReplicaError> {
        match edit.address.family() {
            Some(family) if key.metadata.count(family) <= u64::from(edit.after.live) => {
                self.index_family(store, key, edit, family)
            }
            _ => Ok(()),
        }
    }

    /// The same for the first or the last cell of a family.
    #[cold]
    fn index_family(
        &self,
        store: &mut dyn Store,
        key: &Key,
        edit: &Edit<'_>,
        family: Family,
    ) -> Result<(), ReplicaError> {
        if edit.before.live == edit.after.live || !is_element(family) {
            return Ok(());
        }
        let has_string = family != Family::Register && self.has_register(store, &key.group)?;
        let others = key.metadata.families().filter(|it| *it != family && is_element(*it));
        let mut kinds = others.chain(has_string.then_some(Family::Register)).map(Kind::of);
        let is_second = kinds
            .next()
            .is_some_and(|first| first != Kind::of(family) && kinds.all(|it| it == first));
        if is_second {
            let types = CellAddress { key: edit.address.key, column: &[] };
            self.list_conflict(store, types, Listed::when(edit.after.live))?;
        }
        Ok(())
    }
}
