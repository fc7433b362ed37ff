//! Comparing two replicas version by version, in the ranges where their hash trees differ.
//!
//! Invariant: absence alone proves nothing. A version that is applied but not live on one side was
//! either removed or lost there. This module only finds candidates; the replica that lacks the
//! version decides from its own log whether to reinstate it.

use std::collections::BTreeMap;

use causality::{Dot, Millis};
use cells::OwnedCellAddress;
use storage::Store;
use wire::shard::{CellsRequest, Detail, LostVersion, StateCell, StateVersion, VersionList};

use crate::error::ReplicaError;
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
        let (mut cells, next) = self.range_cells(store, query, None, None)?;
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
        let (mine, _) = self.range_cells(store, &unbounded, None, list.next.as_ref())?;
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
}

/// The versions in `one` but not in `other`, except those expired by `horizon`.
fn only_in<'a>(
    one: &Live<'a>,
    other: &Live<'_>,
    horizon: Millis,
) -> Vec<(&'a OwnedCellAddress, Dot)> {
    let mut found = Vec::new();
    for (&cell, versions) in one {
        let others = other.get(cell).copied().unwrap_or_default();
        let unexpired =
            versions.iter().filter(|version| version.expiry.is_none_or(|at| at > horizon));
        let alone = unexpired.filter(|version| others.iter().all(|other| other.dot != version.dot));
        found.extend(alone.map(|version| (cell, version.dot)));
    }
    found
}

fn by_cell(cells: &[StateCell]) -> Live<'_> {
    cells.iter().map(|one| (&one.cell, &one.versions[..])).collect()
}
