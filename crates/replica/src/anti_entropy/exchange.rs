//! The exchange: one replica sends its clock, and the other names the operations that it lacks.
//!
//! Those then come in the [order of the log](super::log_order). Nothing is ever inferred from
//! absence, and the source keeps no session.

use std::collections::BTreeMap;

use causality::{Clock, Dot, Dots, Millis, Sealed};
use cells::{CellAddress, Family, OwnedCellAddress};
use codec::Coded;
use storage::{Row, Store};
use wire::shard::{OpsRequest, OpsResponse, SealedPart};
use xxhash_rust::xxh3::xxh3_64;

use crate::error::ReplicaError;
use crate::format::layout::group_of;
use crate::mutation::Mutation;
use crate::replica::Replica;

/// The missing dots on each cell.
pub(crate) type Missing = BTreeMap<OwnedCellAddress, Dots>;

/// The dots that a requester has not applied.
pub(crate) enum Missed {
    /// The dots, and the local retired actors if the requester's differ.
    These { dots: Clock, sealed: Option<Sealed> },
    /// The retired actors differ, and the requester sent only their hash.
    Unknown,
}

impl Replica {
    /// Builds a request for all operations that this replica lacks.
    #[must_use]
    pub fn ops_request(&self, sealed: SealedDetail) -> OpsRequest {
        let sealed = match sealed {
            SealedDetail::Hash => SealedPart::Hash(sealed_hash(&self.state.sealed)),
            SealedDetail::Whole => SealedPart::Whole(self.state.sealed.clone()),
        };
        OpsRequest {
            applied: self.without_proposed(self.state.applied.clone()),
            sealed,
            horizon: self.state.horizon,
            is_ordered: true,
        }
    }

    /// Names the operations that a requester lacks. If all were minted at or after `moment` they
    /// are probably in flight, and none is named.
    ///
    /// # Errors
    /// The store failed.
    pub fn serve_dots(
        &self,
        store: &mut dyn Store,
        query: &OpsRequest,
        moment: Option<Millis>,
    ) -> Result<OpsResponse, ReplicaError> {
        let Missed::These { dots, sealed } = self.missed(query) else {
            return Ok(OpsResponse::SealedNeeded);
        };
        let mut dots = self.without_proposed(dots);
        if moment.is_some_and(|moment| !first_dots(&dots).any(|dot| self.is_before(dot, moment))) {
            dots = Clock::new();
        }
        let mut record = Vec::new();
        for dot in first_dots(&dots) {
            if self.log_position(store, dot).is_none()
                || self.logged_cell(store, dot, &mut record)?.is_none()
            {
                return Ok(OpsResponse::SnapshotNeeded);
            }
        }
        Ok(OpsResponse::Dots { dots, oldest: None, horizon: self.state.horizon, sealed })
    }

    /// Computes the dots that a requester has not applied.
    pub(crate) fn missed(&self, query: &OpsRequest) -> Missed {
        match &query.sealed {
            SealedPart::Hash(hash) if *hash == sealed_hash(&self.state.sealed) => {
                let dots = self.state.applied.difference(&query.applied);
                Missed::These { dots, sealed: None }
            }
            SealedPart::Hash(_) => Missed::Unknown,
            SealedPart::Whole(sealed) => {
                let mut theirs = query.applied.clone();
                sealed.add_to(&mut theirs);
                let dots = self.state.whole_clock().difference(&theirs);
                Missed::These { dots, sealed: Some(self.retired()) }
            }
        }
    }

    /// Returns whether any missing operation has been truncated from the log.
    pub(crate) fn is_any_truncated(&self, missing: &Clock) -> bool {
        first_dots(missing).any(|dot| dot.counter <= self.state.floor(dot.actor))
            && !self.is_mutated(Mutation::TruncatedMeansSuperseded)
    }

    /// Takes the horizon of a peer's answer, unless it is in the future. That is the evidence for
    /// the expired versions that a log of 0.2.0 has as dead.
    ///
    /// # Errors
    /// The replica is not serving, or the store failed.
    pub fn take_horizon(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        horizon: Millis,
    ) -> Result<(), ReplicaError> {
        self.check_serving()?;
        if horizon <= now {
            self.advance_horizon(store, horizon)?;
        }
        self.seal_completed(store)
    }

    /// Returns whether an applied operation removed a version that has not arrived yet.
    pub(crate) fn is_superseded(
        &self,
        store: &mut dyn Store,
        cell: CellAddress<'_>,
        dot: Dot,
    ) -> Result<bool, ReplicaError> {
        let is_clearable = cell.family().is_none_or(Family::is_clearable);
        if is_clearable && self.state.clears.cover(cell.key, dot) {
            return Ok(true);
        }
        let row = self.read_row(store, cell)?;
        let stored = self.decode_row(&row)?;
        Ok(stored.gone.contains(&dot))
    }

    /// Groups the missing dots by cell, keeping wanted cells; `None` if the log lacks one.
    pub(crate) fn group_by_cell(
        &self,
        store: &mut dyn Store,
        missing: &Clock,
        is_wanted: impl Fn(CellAddress<'_>) -> bool,
    ) -> Result<Option<Missing>, ReplicaError> {
        let mut by_cell = Missing::new();
        let mut record = Vec::new();
        if self.is_any_truncated(missing) {
            return Ok(None);
        }
        let is_forgiving = self.is_mutated(Mutation::TruncatedMeansSuperseded);
        for dot in missing.dots() {
            let cell = match self.logged_cell(store, dot, &mut record)? {
                None if !is_forgiving => return Ok(None),
                Some(cell) if is_wanted(cell) => cell,
                _ => continue,
            };
            by_cell.entry(cell.into()).or_default().push(dot);
        }
        Ok(Some(by_cell))
    }

    /// Reads a cell's row, empty when there is none.
    pub(crate) fn read_row(
        &self,
        store: &mut dyn Store,
        cell: CellAddress<'_>,
    ) -> Result<Vec<u8>, ReplicaError> {
        let group = group_of(cell.key);
        let at = Row { shard: self.rows, group: &group, column: cell.column };
        Ok(store.get(at)?.map_or_else(|| vec![0], <[u8]>::to_vec))
    }
}

/// How a request describes the retired actors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SealedDetail {
    /// By hash: the usual case.
    Hash,
    /// In full, after the peer replied that the hashes differ.
    Whole,
}

pub(super) fn sealed_hash(sealed: &Sealed) -> u64 {
    xxh3_64(&sealed.to_bytes())
}

/// The first dot of each actor.
pub(super) fn first_dots(clock: &Clock) -> impl Iterator<Item = Dot> {
    clock.iter().filter_map(|(actor, counters)| Some(Dot::new(actor, counters.iter().next()?)))
}
