//! The source's side of a snapshot sync: a frozen, verified snapshot, read range by range.
//!
//! The tree of a snapshot also sums the gone dots (superseded before they arrived). The receiver
//! needs them too: the snapshot's clock includes the operations that superseded them, so those
//! operations are never sent again.

use std::ops::Bound;

use causality::{Dots, Millis};
use cells::{Cell, CellAddress, Family, KeyAddress, Keyspace, OwnedCellAddress, Version};
use merkle::{Digest, Tree};
use storage::{Row, ScanControl, Store};
use wire::shard::{
    CellsRequest, CellsResponse, Detail, SnapshotId, SnapshotOpened, StateCell, StateClear,
    StateVersion,
};

use crate::error::ReplicaError;
use crate::format::layout::{first_group, group_of, is_cell_column, scan_keys, split_group};
use crate::mutation::Mutation;
use crate::repair::scrub::Scrubbed;
use crate::replica::Replica;
use crate::snapshot::{RowKey, Snapshot};
use crate::write::edit::gone_digest;

impl Replica {
    /// Freezes a snapshot for a peer's snapshot sync. Absence in the snapshot will be read as
    /// deletion, so the rows are verified first, and the receiver's horizon is adopted so that both
    /// drop the same expired versions.
    ///
    /// # Errors
    /// Unverified rows quarantine this replica; a horizon ahead of this node's clock is refused.
    pub fn open_snapshot(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        horizon: Millis,
    ) -> Result<SnapshotOpened, ReplicaError> {
        self.check_serving()?;
        if self.state.has_losses && !self.is_mutated(Mutation::SourceUnverified) {
            return Err(ReplicaError::Quarantined);
        }
        self.adopt_horizon(store, now, horizon)?;
        if !self.is_mutated(Mutation::SourceUnverified) && self.scrub(store)? != Scrubbed::Sound {
            return Err(ReplicaError::Quarantined);
        }
        // The receiver of a snapshot cannot tell which of its operations are tentative.
        self.undo.settle_all();
        let tree = self.tree_with_gone(store)?;
        let session = self.snapshots.open(tree, self.settings.snapshot_bytes_max);
        let column = Family::Clear.column(&[]);
        let clears = self.state.clears.iter().map(|clear| {
            let key = KeyAddress { keyspace: clear.keyspace, key: &clear.key };
            let cell = CellAddress { key, column: &column };
            StateClear { cell: cell.into(), dot: clear.dot, covered: clear.covered.clone() }
        });
        Ok(SnapshotOpened {
            session,
            applied: self.state.applied.clone(),
            sealed: self.state.sealed.clone(),
            horizon: self.state.horizon,
            clears: clears.collect(),
            digest: self.state.digest,
            element_count: self.state.element_count,
        })
    }

    fn tree_with_gone(&self, store: &mut dyn Store) -> Result<Tree, ReplicaError> {
        let mut tree = self.tree.clone();
        if self.is_mutated(Mutation::SnapshotWithoutGone) {
            return Ok(tree);
        }
        for cell in self.cells_with_gone(store)? {
            let bytes = self.read_row(store, cell.borrow())?;
            let stored = self.decode_row(&bytes)?;
            let digest = snapshot_digest_of_gone(cell.borrow(), &stored.gone);
            tree.add(cell.borrow().key.hash(), Digest(digest));
        }
        Ok(tree)
    }

    /// Releases a snapshot.
    pub fn close_snapshot(&mut self, session: SnapshotId) {
        self.snapshots.close(session);
    }

    /// Reads cells of a snapshot.
    ///
    /// # Errors
    /// The snapshot outgrew its budget or was never opened: the receiver starts again.
    pub fn snapshot_cells(
        &self,
        store: &mut dyn Store,
        query: &CellsRequest,
    ) -> Result<CellsResponse, ReplicaError> {
        // Two replicas may sync from each other, so one that is fetching still serves its frozen
        // snapshot.
        match self.check_serving() {
            Err(ReplicaError::Fetching) => {}
            other => other?,
        }
        let snapshot = self.snapshots.get(query.session).ok_or(ReplicaError::SnapshotGone)?;
        let preimages = (!self.is_mutated(Mutation::SnapshotNotFrozen)).then_some(snapshot);
        let (cells, next) = self.range_cells(store, query, preimages, None)?;
        let digest = range_digest(&snapshot.tree, query.first, query.last);
        Ok(CellsResponse { session: query.session, cells, next, digest })
    }

    /// Reads the cells of a range in store order, up to about the budget and none after `until`,
    /// from `snapshot` or else the current rows. Also returns the last cell if more may follow.
    pub(crate) fn range_cells(
        &self,
        store: &mut dyn Store,
        query: &CellsRequest,
        snapshot: Option<&Snapshot>,
        until: Option<&OwnedCellAddress>,
    ) -> Result<(Vec<StateCell>, Option<OwnedCellAddress>), ReplicaError> {
        let (after, until) = (query.after.as_ref().map(row_of), until.map(row_of));
        let mut scan =
            RangeScan { snapshot, query, after, until, size: 0, rows: Vec::new(), next: None };
        scan.read(store, self.shard)?;
        let mut cells = Vec::with_capacity(scan.rows.len());
        for ((group, column), bytes) in &scan.rows {
            let (key, _) = split_group(group).expect("the scan keeps rows of client keys");
            let Cell { live, gone } = self.decode_row(bytes)?;
            let versions = live.iter().map(|one| state_version(one, query.detail)).collect();
            cells.push(StateCell { cell: CellAddress { key, column }.into(), versions, gone });
        }
        let last = cells.last().filter(|_| scan.is_over_budget()).map(|last| last.cell.clone());
        Ok((cells, last))
    }
}

/// The snapshot digest of a cell's gone dots, rotated to differ from that of the same live dots.
pub(crate) fn snapshot_digest_of_gone(cell: CellAddress<'_>, gone: &Dots) -> u128 {
    gone_digest(cell, gone).rotate_left(1)
}

/// Sums the leaves of a range of key hashes, as the tree has them.
fn range_digest(tree: &Tree, first: u64, last: u64) -> u128 {
    let leaf_bits = u64::BITS - u64::BITS / 16 * u32::from(tree.depth().get());
    let is_in = |leaf: &merkle::Leaf| {
        let start = (leaf.index as u64) << leaf_bits;
        first <= start && start <= last
    };
    let sums = tree.leaves().filter(is_in).map(|leaf| leaf.digest.0);
    sums.fold(0, u128::wrapping_add)
}

pub(crate) fn state_version(version: &Version<'_>, detail: Detail) -> StateVersion {
    StateVersion {
        dot: version.dot,
        time: version.time,
        expiry: version.expiry,
        payload: (detail == Detail::Values).then(|| version.payload.into()),
    }
}

/// The group and column of a cell's row.
fn row_of(cell: &OwnedCellAddress) -> RowKey {
    (group_of(cell.borrow().key), cell.column.to_vec())
}

/// Scans the rows of a hash range in every keyspace, substituting preimages for changed rows.
struct RangeScan<'a> {
    snapshot: Option<&'a Snapshot>,
    query: &'a CellsRequest,
    /// The scan starts after `after` and ends at `until`, inclusive.
    after: Option<RowKey>,
    until: Option<RowKey>,
    size: usize,
    rows: Vec<(RowKey, Vec<u8>)>,
    /// The group to seek next.
    next: Option<Vec<u8>>,
}

impl RangeScan<'_> {
    fn read(&mut self, store: &mut dyn Store, shard: u16) -> Result<(), ReplicaError> {
        let start = self.after.as_ref().map(|(group, _)| group.clone());
        self.next = start.or_else(|| Some(first_group(Keyspace::OWN, self.query.first)));
        while let Some(from) = self.next.take() {
            scan_keys(store, shard, &from, &mut |row, (key, hash), bytes| {
                self.visit(row, key.keyspace, hash, bytes)
            })?;
        }
        if let Some(snapshot) = self.snapshot {
            self.add_preimages(snapshot);
        }
        Ok(())
    }

    fn visit(&mut self, row: Row<'_>, keyspace: Keyspace, hash: u64, bytes: &[u8]) -> ScanControl {
        let is_after =
            |(group, column): &RowKey| (row.group, row.column) > (&group[..], &column[..]);
        if self.until.as_ref().is_some_and(is_after) {
            return ScanControl::Stop;
        }
        let CellsRequest { first, last, .. } = *self.query;
        if hash < first {
            self.next = Some(first_group(keyspace, first));
            return ScanControl::Stop;
        }
        if hash > last {
            self.next = keyspace.0.checked_add(1).map(|next| first_group(Keyspace(next), first));
            return ScanControl::Stop;
        }
        let has_changed = self.snapshot.is_some_and(|one| one.has_preimage(row.group, row.column));
        if is_cell_column(row.column) && self.after.as_ref().is_none_or(is_after) && !has_changed {
            self.size += row.group.len() + row.column.len() + bytes.len();
            self.rows.push(((row.group.to_vec(), row.column.to_vec()), bytes.to_vec()));
        }
        if self.is_over_budget() { ScanControl::Stop } else { ScanControl::Continue }
    }

    /// Adds the preimages of the range, and sorts all rows into store order. If the scan stopped at
    /// the budget, preimages beyond its last row are left for the next page.
    fn add_preimages(&mut self, snapshot: &Snapshot) {
        let end = self.rows.last().filter(|_| self.is_over_budget()).map(|(key, _)| key.clone());
        let start = self.after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        for (key @ (group, column), bytes) in
            snapshot.preimages.range::<RowKey, _>((start, Bound::Unbounded))
        {
            if let Some(bytes) = bytes
                && let Some((_, hash)) = split_group(group)
                && (self.query.first..=self.query.last).contains(&hash)
                && is_cell_column(column)
                && end.as_ref().is_none_or(|end| key <= end)
            {
                self.rows.push((key.clone(), bytes.clone()));
            }
        }
        self.rows.sort_unstable();
    }

    const fn is_over_budget(&self) -> bool {
        self.size > self.query.budget as usize
    }
}
