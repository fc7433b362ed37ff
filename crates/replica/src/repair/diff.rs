//! Comparing two replicas version by version, in the ranges where their hash trees differ.
//!
//! Invariant: absence alone proves nothing. A version that is applied but not live on one side was
//! either removed or lost there. This module only finds candidates; the replica that lacks the
//! version decides from its own log whether to reinstate it.

use std::collections::BTreeMap;

use causality::{Dot, Millis};
use cells::{CellAddress, OwnedCellAddress};
use storage::Store;
use wire::shard::{CellsRequest, LostVersion, StateCell, StateVersion, VersionList};

use crate::error::ReplicaError;
use crate::format::layout::split_group;
use crate::replica::Replica;
use crate::snapshot::Snapshot;
use crate::snapshot::source::{Cut, RangeScan, SnapshotRow, state_version};

/// Versions that one of two replicas seems to have lost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Differences {
    /// Live at the peer; applied but not live here, and no operation that the peer lacks can have
    /// removed it.
    pub lost_here: Vec<LostVersion>,
    /// Live here; applied but not live at the peer.
    pub lost_there: Vec<LostVersion>,
}

/// The live versions of a range: dots and expiries, by cell.
type Live = BTreeMap<OwnedCellAddress, Vec<(Dot, Option<Millis>)>>;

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
        let nothing = Snapshot::default();
        let (rows, cut) = RangeScan::new(&nothing, query).read(store, self.shard)?;
        let mut cells = Vec::with_capacity(rows.len());
        for (group, column, bytes) in &rows {
            let held = self.decode_row(bytes)?;
            let versions = held.live.iter().map(|one| state_version(one, query.detail)).collect();
            let gone = causality::Dots::new();
            cells.push(StateCell { cell: address_of(group, column), versions, gone });
        }
        let last = cells.last().map(|cell| cell.cell.clone());
        let next = if cut == Cut::AtBudget { last } else { None };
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
        let mine = self.live_until(store, query, list.next.as_ref())?;
        let theirs: Live = list
            .cells
            .iter()
            .map(|cell| (cell.cell.clone(), cell.versions.iter().map(named).collect()))
            .collect();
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

    fn live_until(
        &self,
        store: &mut dyn Store,
        query: &CellsRequest,
        last: Option<&OwnedCellAddress>,
    ) -> Result<Live, ReplicaError> {
        let nothing = Snapshot::default();
        let unbounded = CellsRequest { budget: u32::MAX, ..query.clone() };
        let picker = RangeScan::new(&nothing, &unbounded).until(last);
        let (rows, _): (Vec<SnapshotRow>, Cut) = picker.read(store, self.shard)?;
        let mut live = Live::new();
        for (group, column, bytes) in &rows {
            let held = self.decode_row(bytes)?;
            let versions = held.live.iter().map(|one| (one.dot, one.expiry)).collect();
            live.insert(address_of(group, column), versions);
        }
        Ok(live)
    }
}

/// The versions in `one` but not in `other`, except those expired by `horizon`.
fn only_in<'a>(
    one: &'a Live,
    other: &'a Live,
    horizon: Millis,
) -> impl Iterator<Item = (&'a OwnedCellAddress, Dot)> {
    let is_there = |cell: &OwnedCellAddress, dot: Dot| {
        other.get(cell).is_some_and(|held| held.iter().any(|(held, _)| *held == dot))
    };
    let all = one.iter().flat_map(|(cell, versions)| versions.iter().map(move |v| (cell, v)));
    all.filter(move |(cell, (dot, expiry))| {
        !expiry.is_some_and(|expiry| expiry <= horizon) && !is_there(cell, *dot)
    })
    .map(|(cell, (dot, _))| (cell, *dot))
}

const fn named(version: &StateVersion) -> (Dot, Option<Millis>) {
    (version.dot, version.expiry)
}

fn address_of(group: &[u8], column: &[u8]) -> OwnedCellAddress {
    let (key, _) = split_group(group).expect("the picker keeps rows of client keys");
    CellAddress { key, column }.into()
}
