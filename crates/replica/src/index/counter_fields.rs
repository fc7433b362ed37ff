//! Counts the fields of a hash that have increments and no register, in the key's metadata.
//!
//! Whether such a field exists depends on its entries and their floors. Without this count, the
//! length of a hash, and whether it exists at all, would take a scan of all its counters.

use cells::types::counter::split_birth;
use cells::types::map;
use cells::{CellAddress, Family, KeyAddress};
use storage::Store;

use crate::error::ReplicaError;
use crate::replica::Replica;
use crate::write::edit::Edit;

/// A field that has a cell about to change.
pub(crate) struct ChangedField<'a> {
    subkey: &'a [u8],
    was_counted: bool,
}

impl Replica {
    /// Reads a field before an edit, if the edit may change the count.
    #[inline]
    pub(crate) fn field_before<'a>(
        &self,
        store: &mut dyn Store,
        address: CellAddress<'a>,
        group: &[u8],
        edit: &Edit,
    ) -> Result<Option<ChangedField<'a>>, ReplicaError> {
        let comes_or_goes = edit.before.live != edit.after.live;
        let mut has =
            |family| self.read_metadata(store, group).map(|metadata| metadata.count(family) > 0);
        let subkey = match address.family() {
            Some(Family::MapField)
                if comes_or_goes && self.totals.has_counters() && has(Family::MapCount)? =>
            {
                Some(address.subkey())
            }
            Some(family @ (Family::MapCount | Family::MapFloor))
                if comes_or_goes || has(Family::MapFloor)? =>
            {
                split_birth(address.subkey(), family).ok().map(|(subkey, _)| subkey)
            }
            _ => None,
        };
        Ok(subkey.map(|subkey| ChangedField {
            subkey,
            was_counted: self.is_counter_field(store, address.key, subkey),
        }))
    }

    /// Updates the count after the edit.
    pub(crate) fn field_after(
        &mut self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
        group: &[u8],
        field: &ChangedField<'_>,
    ) -> Result<(), ReplicaError> {
        let mut metadata = self.read_metadata(store, group)?;
        let count = match metadata.counter_fields() {
            _ if metadata.count(Family::MapCount) == 0 => None,
            Some(count) => {
                let is_counted = self.is_counter_field(store, key, field.subkey);
                (count + u64::from(is_counted)).checked_sub(u64::from(field.was_counted))
            }
            None => {
                let cells = self.stored_reader(store, key);
                cells.and_then(|mut cells| map::count_counter_fields(&mut cells)).ok()
            }
        };
        if count == metadata.counter_fields() {
            return Ok(());
        }
        metadata.set_counter_fields(count);
        self.write_metadata(store, group, &metadata)
    }

    /// Returns true for malformed cells, so that their key does not appear deleted.
    fn is_counter_field(&self, store: &mut dyn Store, key: KeyAddress<'_>, subkey: &[u8]) -> bool {
        let cells = self.stored_reader(store, key);
        cells.and_then(|mut cells| map::is_counter_field(&mut cells, subkey)).unwrap_or(true)
    }
}
