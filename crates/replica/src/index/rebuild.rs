//! Rebuilds the metadata and indexes of keys after rows were lost: they still count the lost cells,
//! and would count them twice once those are reinstated.

use std::collections::BTreeMap;

use cells::types::{counter, zset};
use cells::{CellAddress, Family, KeyAddress};
use storage::{Row, ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::decode_cell;
use crate::format::layout::{REGISTER, is_cell_column, scan_keys, split_group};
use crate::index::expiry::settings_of;
use crate::index::field_ends::Listing;
use crate::index::key_metadata::KeyMetadata;
use crate::index::scores::{SCORE_COLUMN, score_column};
use crate::replica::Replica;
use crate::write::edit::{CellSummary, Listed};

impl Replica {
    /// Derives the metadata and the indexes of each key from its cells.
    pub(crate) fn reindex(&mut self, store: &mut dyn Store) -> Result<(), ReplicaError> {
        let mut by_key: BTreeMap<Vec<u8>, KeyMetadata> = BTreeMap::new();
        scan_keys(store, self.rows, &[], &mut |row, _, bytes| {
            let cell = decode_cell(bytes).ok().filter(|_| is_cell_column(row.column));
            let family = Family::of_column(row.column);
            if row.column != REGISTER
                || cell.as_ref().is_some_and(|it| counter::has_spent(family, it))
            {
                let metadata = by_key.entry(row.group.to_vec()).or_default();
                cell.inspect(|cell| metadata.include(row.column, cell));
            }
            ScanControl::Continue
        })?;
        for (group, metadata) in by_key {
            let Some((key, _)) = split_group(&group) else { continue };
            self.reindex_key(store, key, &group, metadata)?;
        }
        self.ranks.clear();
        Ok(())
    }

    fn reindex_key(
        &mut self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
        group: &[u8],
        mut metadata: KeyMetadata,
    ) -> Result<(), ReplicaError> {
        for listing in [Listing::EachField, Listing::FirstField] {
            self.list_fields(store, key, listing, Listed::No)?;
        }
        let (shard, mut stale) = (self.rows, Vec::new());
        store.scan_group(Row { shard, group, column: &[SCORE_COLUMN] }, &mut |column, _| {
            stale.push(column.to_vec());
            ScanControl::Continue
        })?;
        stale.iter().try_for_each(|column| store.delete(Row { shard, group, column }))?;
        let was_raced = self.read_metadata(store, group).ok().and_then(|old| old.raced_deadline());
        self.index_deadline(store, settings_of(key), was_raced, metadata.raced_deadline())?;
        // A reader looks only for the families that the metadata counts.
        self.write_metadata(store, group, &metadata)?;
        let members =
            self.stored_reader(store, key).and_then(|mut cells| zset::members(&mut cells));
        for (member, score) in members.unwrap_or_default() {
            store.put(Row { shard, group, column: &score_column(score, &member) }, &[])?;
        }
        if metadata.has_expiring_fields() {
            for column in &self.columns_of(store, group, Family::MapField)? {
                let field = CellAddress { key, column };
                let row = self.read_row(store, field)?;
                let end = CellSummary::of(field, &self.decode_row(&row)?).field_end;
                self.index_field_end(store, group, field, None, end)?;
            }
        }
        for column in &self.columns_of(store, group, Family::StreamState)? {
            self.reindex_holder(store, Row { shard, group, column })?;
        }
        if metadata.summed_count() >= self.settings.bulk_clear_min {
            metadata.sums = self.sum_elements(store, key, group).ok();
        }
        self.list_fields(store, key, Listing::of(&metadata), Listed::Yes)?;
        self.write_metadata(store, group, &metadata)
    }

    fn columns_of(
        &self,
        store: &mut dyn Store,
        group: &[u8],
        family: Family,
    ) -> Result<Vec<Vec<u8>>, ReplicaError> {
        let mut columns = Vec::new();
        self.scan_key(store, group, &[family as u8], |column, _| {
            let is_of_family = column[0] == family as u8;
            columns.extend(is_of_family.then(|| column.to_vec()));
            is_of_family
        })?;
        Ok(columns)
    }
}
