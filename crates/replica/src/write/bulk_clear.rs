//! The fast path for clearing a large key: the sums of its elements leave the digests, and one
//! range tombstone drops its rows, the metadata and its own indexes included. The metadata has the
//! sums, and the log shows which elements are newer than the clear, so usually none is read.
//!
//! Invariant: the result equals that of dropping cell by cell. Cells that survive the clear, or are
//! listed in an index of the shard, are removed one by one first, and written back afterwards.

use std::collections::BTreeMap;

use causality::{Clock, Dot};
use cells::types::deadline::NEVER;
use cells::{Cell, CellAddress, CellHash, Family, KeyAddress, Keyspace, version_digest};
use merkle::Digest;
use storage::{Row, ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::decode_cell;
use crate::format::layout::{
    Index, REGISTER, is_cell_column, put_gone_column, put_group, read_index_cell, successor,
};
use crate::index::expiry::settings_of;
use crate::index::field_ends::{ALWAYS, Listing, end_of};
use crate::index::key_metadata::{ElementSums, Existence, KeyMetadata};
use crate::index::totals::bytes_of;
use crate::mutation::Mutation;
use crate::replica::Replica;
use crate::tracking::races;
use crate::write::edit::Listed;

/// The rows, by column, of the cells that the range tombstone alone must not drop.
type Others = BTreeMap<Vec<u8>, Vec<u8>>;

/// At most this part of a key's cells is taken out and written back.
const OTHERS_PART_MAX: u64 = 3;

impl Replica {
    /// Drops the covered versions of a key, if it is large and most of it is covered; returns
    /// whether it did. Adds the [surviving entries](races::survivors) to `births`.
    pub(crate) fn clear_in_bulk(
        &mut self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
        covered: &Clock,
        births: &mut Vec<Dot>,
    ) -> Result<bool, ReplicaError> {
        let mut group = Vec::new();
        let key_hash = put_group(key, &mut group);
        let metadata = self.read_metadata(store, &group)?;
        let count = metadata.summed_count();
        let all_count: u64 = metadata.families().map(|family| metadata.count(family)).sum();
        let others_max = all_count / OTHERS_PART_MAX;
        if count < self.settings.bulk_clear_min
            || all_count - count > others_max
            || all_count - others_max > covered.dot_count()
            || metadata.has_spent()
        {
            return Ok(false);
        }
        let others = match self.look_up_others(store, (key, &group), &metadata, covered)? {
            None => self.scan_others(store, (key, &group), covered, others_max)?,
            found => found,
        };
        let Some(others) = others else { return Ok(false) };

        let mut survivors = Vec::new();
        for (column, bytes) in &others {
            let address = CellAddress { key, column };
            let mut cell = self.decode_row(bytes)?;
            self.replace_cell(store, address, &cell, &Cell::default())?;
            births.extend(races::survivors(address, &cell, covered));
            if address.family().is_none_or(Family::is_clearable) {
                cell.live.retain(|version| !covered.contains(version.dot));
            }
            survivors.push((address, cell));
        }
        self.drop_elements(store, (key, &group), key_hash)?;
        for (address, cell) in &survivors {
            self.replace_cell(store, *address, &Cell::default(), cell)?;
        }
        Ok(true)
    }

    /// Drops a key that has nothing but elements, each with a value and without gone dots.
    fn drop_elements(
        &mut self,
        store: &mut dyn Store,
        (key, group): (KeyAddress<'_>, &[u8]),
        key_hash: u64,
    ) -> Result<(), ReplicaError> {
        let metadata = self.read_metadata(store, group)?;
        self.index_deadline(store, settings_of(key), metadata.raced_deadline(), None)?;
        if metadata.has_expiring_fields() {
            self.list_fields(store, key, Listing::of(&metadata), Listed::No)?;
            self.forget_expired_size();
        }
        self.unlist_conflicts(store, key)?;
        let existence = metadata.existence();
        let ElementSums { digest, version_count, bytes, .. } = match metadata {
            metadata if metadata.is_empty() => return Ok(()),
            KeyMetadata { sums: Some(sums), .. } => sums,
            _ => self.sum_elements(store, key, group)?,
        };
        store.drop_groups(self.rows, group, &successor(group))?;
        self.tree.subtract_many(key_hash, Digest(digest), version_count);
        self.state.digest = self.state.digest.wrapping_sub(digest);
        self.state.element_count = self.state.element_count.saturating_sub(version_count);
        self.totals.note_bytes(key, bytes, 0);
        if existence != Existence::Absent {
            self.totals.note_key(key.keyspace, Listed::No);
        }
        self.uses.forget(key_hash);
        self.ranks.forget(group);
        if let Some(resize) = &mut self.resize {
            let (first, last) =
                (CellAddress { key, column: &[] }, CellAddress { key, column: &[u8::MAX] });
            if let Some(digests) = resize.digests_with(last, key_hash) {
                digests.tree.subtract_many(key_hash, Digest(digest), version_count);
            } else if resize.digests_with(first, key_hash).is_some() {
                self.resize = None;
            }
        }
        Ok(())
    }

    /// Sums the elements of a key by reading them.
    pub(crate) fn sum_elements(
        &self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
        group: &[u8],
    ) -> Result<ElementSums, ReplicaError> {
        let (mut sums, mut failed) = (ElementSums::default(), Ok(()));
        self.scan_key(store, group, REGISTER, |column, bytes| {
            let address = CellAddress { key, column };
            match decode_cell(bytes) {
                _ if !address.family().is_some_and(Family::is_collection) => {}
                Ok(cell) => {
                    let hash = CellHash::new(address);
                    let digests = cell.live.iter().map(|one| version_digest(hash, one));
                    let (digest, bytes) =
                        (digests.fold(0, u128::wrapping_add), bytes_of(address, &cell));
                    let (version_count, written_until) =
                        (cell.live.len() as u64, cell.newest().millis());
                    sums.add(ElementSums { digest, version_count, bytes, written_until });
                }
                Err(source) => failed = Err(self.damaged("row", source)),
            }
            failed.is_ok()
        })?;
        failed.map(|()| sums)
    }

    /// Finds the other cells without reading the elements; `None` if that is not possible, or not
    /// cheaper.
    fn look_up_others(
        &self,
        store: &mut dyn Store,
        (key, group): (KeyAddress<'_>, &[u8]),
        metadata: &KeyMetadata,
        covered: &Clock,
    ) -> Result<Option<Others>, ReplicaError> {
        if key.keyspace == Keyspace::OWN {
            return Ok(None);
        }
        let mut others = Others::new();
        let families = metadata.families().filter(|family| !family.is_collection());
        for family in families.chain([Family::Register]) {
            self.scan_key(store, group, &[family as u8], |column, bytes| {
                column[0] == family as u8 && others.insert(column.into(), bytes.into()).is_none()
            })?;
        }
        let unseen = self.whole_clock().difference(covered);
        if unseen.dot_count() > metadata.summed_count() / OTHERS_PART_MAX {
            return Ok(None);
        }
        // What a trim has spared may have left the log long ago.
        let spared = self.find_spared(store, group, covered, &mut others)?;
        let unseen = unseen.difference(&spared);
        let is_wanted = |cell: CellAddress<'_>| {
            cell.key == key && !self.is_mutated(Mutation::BulkClearDropsUnseen)
        };
        let Some(newer) = self.group_by_cell(store, &unseen, is_wanted)? else { return Ok(None) };
        let newer = newer.into_keys().map(|cell| cell.column.into_vec());
        let raced = self.valueless_fields(store, key)?.into_iter().map(|it| it.cell.column.into());
        for column in self.columns_with_gone(store, key)?.into_iter().chain(newer).chain(raced) {
            let row = self.read_row(store, CellAddress { key, column: &column })?;
            others.insert(column, row);
        }
        Ok(Some(others))
    }

    /// Adds the uncovered elements at the ends of a list to `others`, and returns the dots of all.
    fn find_spared(
        &self,
        store: &mut dyn Store,
        group: &[u8],
        covered: &Clock,
        others: &mut Others,
    ) -> Result<Clock, ReplicaError> {
        const LIST: u8 = Family::ListItem as u8;
        let mut add = |column: &[u8], bytes: &[u8]| {
            let is_spared = |cell: Cell<'_>| cell.live.iter().any(|it| !covered.contains(it.dot));
            if column[0] != LIST || !decode_cell(bytes).is_ok_and(is_spared) {
                return ScanControl::Stop;
            }
            others.insert(column.into(), bytes.into());
            ScanControl::Continue
        };
        store.scan_group(Row { shard: self.rows, group, column: &[LIST] }, &mut add)?;
        store.scan_group_back(Row { shard: self.rows, group, column: &[LIST + 1] }, &mut add)?;
        let mut dots = Vec::new();
        for row in others.values() {
            dots.extend(self.decode_row(row)?.dots());
        }
        dots.sort_unstable();
        Ok(dots.into_iter().collect())
    }

    fn columns_with_gone(
        &self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
    ) -> Result<Vec<Vec<u8>>, ReplicaError> {
        let (mut columns, mut from) = (Vec::new(), Vec::new());
        put_gone_column(CellAddress { key, column: &[] }, &mut from);
        self.scan_index(store, Index::Gone, &from, |listed| {
            if !listed.starts_with(&from) {
                return Ok(ScanControl::Stop);
            }
            columns.push(read_index_cell(listed)?.column.to_vec());
            Ok(ScanControl::Continue)
        })?;
        Ok(columns)
    }

    /// Finds the other cells by reading all; `None` if there are more than `others_max`.
    fn scan_others(
        &self,
        store: &mut dyn Store,
        (key, group): (KeyAddress<'_>, &[u8]),
        covered: &Clock,
        others_max: u64,
    ) -> Result<Option<Others>, ReplicaError> {
        let mut others = Vec::new();
        self.scan_key(store, group, &[Family::Clear as u8], |column, bytes| {
            let is_whole = |cell| is_dropped_whole(CellAddress { key, column }, &cell, covered);
            if !decode_cell(bytes).is_ok_and(is_whole) {
                others.push((column.to_vec(), bytes.to_vec()));
            }
            others.len() as u64 <= others_max
        })?;
        Ok((others.len() as u64 <= others_max).then(|| others.into_iter().collect()))
    }

    /// Visits the rows of a key's cells from a column on, while `goes_on` says so.
    pub(crate) fn scan_key(
        &self,
        store: &mut dyn Store,
        group: &[u8],
        column: &[u8],
        mut goes_on: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), ReplicaError> {
        Ok(store.scan_group(Row { shard: self.rows, group, column }, &mut |column, bytes| {
            match is_cell_column(column) && goes_on(column, bytes) {
                true => ScanControl::Continue,
                false => ScanControl::Stop,
            }
        })?)
    }
}

fn is_dropped_whole(address: CellAddress<'_>, cell: &Cell<'_>, covered: &Clock) -> bool {
    address.family().is_some_and(Family::is_collection)
        && cell.gone.is_empty()
        && (address.family() != Some(Family::MapField) || end_of(cell) != Some(ALWAYS))
        && !cell.live.iter().any(|version| address.is_dropped(version.expiry, NEVER))
        && cell.live.iter().all(|version| covered.contains(version.dot))
}
