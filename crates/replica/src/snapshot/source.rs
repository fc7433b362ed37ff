//! The source's side of a snapshot sync: a frozen, verified snapshot, read range by range.
//!
//! The tree of a snapshot also sums the gone dots (superseded before they arrived). The receiver
//! needs all of those too: the snapshot's clock includes the operations that superseded them, so
//! these are never sent again.

use causality::{Dots, Millis};
use cells::{CellAddress, Family, KeyAddress, Keyspace, OwnedCellAddress, Version};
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
use crate::snapshot::Snapshot;
use crate::write::edit::gone_digest;

/// A row of the snapshot: group, column, bytes.
pub(crate) type SnapshotRow = (Vec<u8>, Vec<u8>, Vec<u8>);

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
        let tree = self.tree_with_gone(store)?;
        let session = self.snapshots.open(tree, self.settings.snapshot_bytes_max);
        let column = Family::Clear.column(&[]);
        let clears = self.clears().iter().map(|clear| {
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
            let held = self.decode_row(&bytes)?;
            let digest = snapshot_digest_of_gone(cell.borrow(), &held.gone);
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
        let (rows, cut) = self.snapshot_rows(store, snapshot, query)?;
        let mut cells = Vec::with_capacity(rows.len());
        for (group, column, bytes) in rows {
            let (key, _) = split_group(&group).expect("the picker keeps rows of client keys");
            let held = self.decode_row(&bytes)?;
            cells.push(StateCell {
                cell: CellAddress { key, column: &column }.into(),
                versions: held.live.iter().map(|v| state_version(v, query.detail)).collect(),
                gone: held.gone.clone(),
            });
        }
        let last = cells.last().map(|cell| cell.cell.clone());
        let next = if cut == Cut::AtBudget { last } else { None };
        let digest = range_digest(&snapshot.tree, query.first, query.last);
        Ok(CellsResponse { session: query.session, cells, next, digest })
    }

    /// Collects the snapshot's rows of a range, at most about a budget of them, in store order.
    fn snapshot_rows(
        &self,
        store: &mut dyn Store,
        snapshot: &Snapshot,
        query: &CellsRequest,
    ) -> Result<(Vec<SnapshotRow>, Cut), ReplicaError> {
        let nothing = Snapshot::default();
        let is_thawed = self.is_mutated(Mutation::SnapshotNotFrozen);
        RangeScan::new(if is_thawed { &nothing } else { snapshot }, query).read(store, self.shard)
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
fn row_of(cell: &OwnedCellAddress) -> (Vec<u8>, Vec<u8>) {
    let group = group_of(cell.borrow().key);
    (group, cell.column.to_vec())
}

/// Whether a range was read to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    Nowhere,
    AtBudget,
}

/// Scans the rows of a hash range in every keyspace, substituting preimages for changed rows.
pub(crate) struct RangeScan<'a> {
    snapshot: &'a Snapshot,
    /// The last row that is wanted, group and column.
    until: Option<(Vec<u8>, Vec<u8>)>,
    first: u64,
    last: u64,
    after: Option<(Vec<u8>, Vec<u8>)>,
    budget: usize,
    size: usize,
    rows: Vec<SnapshotRow>,
    start: Option<Vec<u8>>,
    jump: Option<Vec<u8>>,
}

impl<'a> RangeScan<'a> {
    pub(crate) fn new(snapshot: &'a Snapshot, query: &CellsRequest) -> Self {
        let after = query.after.as_ref().map(row_of);
        let start = after
            .as_ref()
            .map_or_else(|| first_group(Keyspace::OWN, query.first), |(group, _)| group.clone());
        Self {
            snapshot,
            until: None,
            first: query.first,
            last: query.last,
            after,
            budget: query.budget as usize,
            size: 0,
            rows: Vec::new(),
            start: Some(start),
            jump: None,
        }
    }

    /// Ends the walk after a cell.
    pub(crate) fn until(mut self, last: Option<&OwnedCellAddress>) -> Self {
        self.until = last.map(row_of);
        self
    }

    /// Reads the rows, and returns whether there are more than the budget allowed.
    pub(crate) fn read(
        mut self,
        store: &mut dyn Store,
        shard: u16,
    ) -> Result<(Vec<SnapshotRow>, Cut), ReplicaError> {
        while let Some(from) = self.start.take() {
            scan_keys(store, shard, &from, &mut |row, key, bytes| self.visit(row, key, bytes))?;
            self.end_of_scan();
        }
        Ok(self.into_rows())
    }

    fn visit(
        &mut self,
        row: Row<'_>,
        (key, hash): (KeyAddress<'_>, u64),
        bytes: &[u8],
    ) -> ScanControl {
        let is_beyond = |(group, column): &(Vec<u8>, Vec<u8>)| {
            (row.group, row.column) > (&group[..], &column[..])
        };
        if self.until.as_ref().is_some_and(is_beyond) {
            return ScanControl::Stop;
        }
        if hash < self.first {
            self.jump = Some(first_group(key.keyspace, self.first));
            return ScanControl::Stop;
        }
        if hash > self.last {
            let next = key.keyspace.0.checked_add(1);
            self.jump = next.map(|next| first_group(Keyspace(next), self.first));
            return ScanControl::Stop;
        }
        let is_behind = self
            .after
            .as_ref()
            .is_some_and(|(group, column)| (row.group, row.column) <= (&group[..], &column[..]));
        let is_new = self.snapshot.preimage(row.group, row.column).is_some();
        if is_cell_column(row.column) && !is_behind && !is_new {
            self.push(row.group, row.column, bytes);
        }
        if self.size > self.budget { ScanControl::Stop } else { ScanControl::Continue }
    }

    /// Goes on in the next keyspace, or ends the walk.
    fn end_of_scan(&mut self) {
        self.start = if self.size > self.budget { None } else { self.jump.take() };
    }

    /// Adds the preimages of the range, and sorts both into store order. Rows beyond the last
    /// scanned one are cut off when the scan stopped at the budget: they come next time.
    fn into_rows(mut self) -> (Vec<SnapshotRow>, Cut) {
        let is_cut = self.size > self.budget;
        let end = self.rows.last().map(|(group, column, _)| (group.clone(), column.clone()));
        let (from_group, from_column) = self.after.clone().unwrap_or_default();
        for ((group, column), bytes) in self.snapshot.preimages_from(&from_group, &from_column) {
            let Some((_, hash)) = split_group(group) else { continue };
            let is_in = (self.first..=self.last).contains(&hash) && is_cell_column(column);
            let key = (group.clone(), column.clone());
            let is_behind = self.after.as_ref().is_some_and(|after| key <= *after);
            let is_beyond = is_cut && end.as_ref().is_some_and(|end| key > *end);
            if let (Some(bytes), true, false, false) = (bytes, is_in, is_behind, is_beyond) {
                self.rows.push((group.clone(), column.clone(), bytes.to_vec()));
            }
        }
        self.rows.sort_unstable();
        (self.rows, if is_cut { Cut::AtBudget } else { Cut::Nowhere })
    }

    fn push(&mut self, group: &[u8], column: &[u8], bytes: &[u8]) {
        self.size += group.len() + column.len() + bytes.len();
        self.rows.push((group.to_vec(), column.to_vec(), bytes.to_vec()));
    }
}
