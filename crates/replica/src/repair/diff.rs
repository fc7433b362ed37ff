//! Comparing two replicas version by version, in the ranges where their hash trees differ.
//!
//! Invariant: absence alone proves nothing. A version that is applied but not live on one side was
//! either removed or lost there. This module only finds candidates; the replica that lacks the
//! version decides from its own log whether to reinstate it.

use std::collections::BTreeMap;

use causality::{Dot, Millis};
use cells::{Cell, CellAddress, Keyspace, OwnedCellAddress, Version};
use storage::{Row, RowKey, ScanControl, Store};
use wire::shard::{CellsRequest, Detail, LostVersion, StateCell, StateVersion, VersionList};

use crate::error::ReplicaError;
use crate::format::layout::{first_group, group_of, is_cell_column, scan_keys, split_group};
use crate::replica::Replica;

/// Versions that one of two replicas seems to have lost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Differences {
    /// Live at the peer; applied but not live here, and no operation that the peer lacks can have
    /// removed it.
    pub lost_here: Vec<LostVersion>,
    /// Live here; applied but not live at the peer.
    pub lost_there: Vec<LostVersion>,
}

/// The live versions of a range, by cell.
type Live<'a> = BTreeMap<&'a OwnedCellAddress, &'a [StateVersion]>;

impl Replica {
    /// Lists the current live versions of a range.
    ///
    /// # Errors
    /// The store failed, or this replica is not serving.
    pub fn version_list(
        &self,
        store: &mut dyn Store,
        query: &CellsRequest,
    ) -> Result<VersionList, ReplicaError> {
        self.check_serving()?;
        let (mut cells, next) = self.range_cells(store, query, None)?;
        cells.iter_mut().for_each(|cell| cell.gone.clear());
        Ok(VersionList { clock: self.whole_clock(), horizon: self.horizon(), next, cells })
    }

    /// Compares the local live versions with a peer's list for the same request.
    ///
    /// # Errors
    /// The store failed, or this replica is not serving.
    pub fn differences(
        &self,
        store: &mut dyn Store,
        query: &CellsRequest,
        list: &VersionList,
    ) -> Result<Differences, ReplicaError> {
        self.check_serving()?;
        let unbounded =
            CellsRequest { budget: u32::MAX, detail: Detail::Metadata, ..query.clone() };
        let (mine, _) = self.range_cells(store, &unbounded, list.next.as_ref())?;
        let (mine, theirs) = (by_cell(&mine), by_cell(&list.cells));
        let mut found = Differences::default();
        for (cell, dot) in only_in(&theirs, &mine, self.horizon()) {
            // Skip versions that an operation unknown to the peer may have removed.
            if self.is_applied(dot) && !self.may_be_removed(store, cell.borrow(), &list.clock)? {
                found.lost_here.push(LostVersion { cell: cell.clone(), dot });
            }
        }
        for (cell, dot) in only_in(&mine, &theirs, list.horizon) {
            if list.clock.contains(dot) {
                found.lost_there.push(LostVersion { cell: cell.clone(), dot });
            }
        }
        Ok(found)
    }

    /// Reads the cells of a range in store order, up to about the budget and none after `until`.
    /// Also returns the last cell if more may follow.
    fn range_cells(
        &self,
        store: &mut dyn Store,
        query: &CellsRequest,
        until: Option<&OwnedCellAddress>,
    ) -> Result<(Vec<StateCell>, Option<OwnedCellAddress>), ReplicaError> {
        let (after, until) = (query.after.as_ref().map(row_of), until.map(row_of));
        let mut scan = RangeScan { query, after, until, size: 0, rows: Vec::new(), next: None };
        scan.read(store, self.rows)?;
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

/// The versions in `one` but not in `other`, except those dropped at `horizon`.
fn only_in<'a>(
    one: &Live<'a>,
    other: &Live<'_>,
    horizon: Millis,
) -> Vec<(&'a OwnedCellAddress, Dot)> {
    let mut found = Vec::new();
    for (&cell, versions) in one {
        let others = other.get(cell).copied().unwrap_or_default();
        let unexpired =
            versions.iter().filter(|version| !cell.borrow().is_dropped(version.expiry, horizon));
        let alone = unexpired.filter(|version| others.iter().all(|other| other.dot != version.dot));
        found.extend(alone.map(|version| (cell, version.dot)));
    }
    found
}

fn by_cell(cells: &[StateCell]) -> Live<'_> {
    cells.iter().map(|one| (&one.cell, &one.versions[..])).collect()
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

/// Scans the rows of a hash range in every keyspace.
struct RangeScan<'a> {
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
        if is_cell_column(row.column) && self.after.as_ref().is_none_or(is_after) {
            self.size += row.group.len() + row.column.len() + bytes.len();
            self.rows.push(((row.group.to_vec(), row.column.to_vec()), bytes.to_vec()));
        }
        if self.is_over_budget() { ScanControl::Stop } else { ScanControl::Continue }
    }

    const fn is_over_budget(&self) -> bool {
        self.size > self.query.budget as usize
    }
}
