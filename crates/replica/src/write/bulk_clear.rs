//! The fast path for clearing a large key: one pass sums its cells, and one range tombstone drops
//! its rows, the metadata and the score index included.
//!
//! Invariant: the result equals that of dropping cell by cell. Cells that survive the clear, or are
//! listed in an index of the shard, are removed one by one first, and written back afterwards.

use causality::Clock;
use cells::{Cell, CellAddress, CellHash, KeyAddress, element_digest};
use merkle::Digest;
use storage::{Row, ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::decode_cell;
use crate::format::layout::{is_cell_column, put_group, successor};
use crate::index::key_metadata::is_element;
use crate::index::totals::bytes_of;
use crate::replica::Replica;
use crate::write::edit::Listed;

/// The sums over the cells that the range tombstone drops, and the rows of all other cells.
#[derive(Default)]
struct Scanned {
    digest: u128,
    version_count: u64,
    bytes: u64,
    others: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Replica {
    /// Drops the covered versions of a key, if it is large and most of it is covered; returns
    /// whether it did.
    pub(crate) fn clear_in_bulk(
        &mut self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
        covered: &Clock,
    ) -> Result<bool, ReplicaError> {
        let mut group = Vec::new();
        let key_hash = put_group(key, &mut group);
        let metadata = self.read_metadata(store, &group)?;
        let cell_count: u64 = metadata.families().map(|family| metadata.count(family)).sum();
        if cell_count < self.settings.bulk_clear_min {
            return Ok(false);
        }
        let Some(scanned) = self.scan_covered(store, key, &group, covered, cell_count / 3)? else {
            return Ok(false);
        };

        self.undo.settle_all();
        let mut survivors = Vec::new();
        for (column, bytes) in &scanned.others {
            let address = CellAddress { key, column };
            let mut cell = self.decode_row(bytes)?;
            self.replace_cell(store, address, &cell, &Cell::default())?;
            if address.family().is_none_or(cells::Family::is_clearable) {
                cell.live.retain(|version| !covered.contains(version.dot));
            }
            survivors.push((address, cell));
        }

        store.drop_groups(self.rows, &group, &successor(&group))?;
        self.tree.subtract_many(key_hash, Digest(scanned.digest), scanned.version_count);
        self.state.digest = self.state.digest.wrapping_sub(scanned.digest);
        self.state.element_count = self.state.element_count.saturating_sub(scanned.version_count);
        self.totals.note_bytes(key, scanned.bytes, 0);
        self.totals.note_key(key.keyspace, Listed::No);
        self.resize = None;
        self.ranks.clear();

        for (address, cell) in &survivors {
            self.replace_cell(store, *address, &Cell::default(), cell)?;
        }
        Ok(true)
    }

    /// Returns `None` if more than `others_max` cells must be removed one by one, or all must.
    fn scan_covered(
        &self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
        group: &[u8],
        covered: &Clock,
        others_max: u64,
    ) -> Result<Option<Scanned>, ReplicaError> {
        let mut scanned = Scanned::default();
        let is_too_many = |scanned: &Scanned| scanned.others.len() as u64 > others_max;
        let from = Row { shard: self.rows, group, column: &[cells::Family::Clear as u8] };
        store.scan_group(from, &mut |column, bytes| {
            if !is_cell_column(column) || is_too_many(&scanned) {
                return ScanControl::Stop;
            }
            let address = CellAddress { key, column };
            match decode_cell(bytes) {
                Ok(cell) if is_dropped_whole(address, &cell, covered) => {
                    let hash = CellHash::new(address);
                    for version in &cell.live {
                        let digest = element_digest(hash, version.dot);
                        scanned.digest = scanned.digest.wrapping_add(digest);
                        scanned.version_count += 1;
                    }
                    scanned.bytes += bytes_of(address, &cell);
                }
                _ => scanned.others.push((column.to_vec(), bytes.to_vec())),
            }
            ScanControl::Continue
        })?;
        Ok((scanned.version_count > 0 && !is_too_many(&scanned)).then_some(scanned))
    }
}

fn is_dropped_whole(address: CellAddress<'_>, cell: &Cell<'_>, covered: &Clock) -> bool {
    address.family().is_some_and(is_element)
        && cell.gone.is_empty()
        && !cell.has_expiry()
        && cell.live.iter().all(|version| covered.contains(version.dot))
}
