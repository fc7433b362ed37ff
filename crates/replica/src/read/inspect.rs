//! Read-only access to raw cells and log entries, for tracing and for checkers.

use causality::{Dot, Dots, HybridTime};
use cells::{Cell, CellAddress, Op, OwnedBody, OwnedOp};
use codec::DecodeError;
use storage::{EntryId, Row, ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::layout::{Index, is_cell_column, scan_keys};
use crate::format::{decode_cell, decode_record, record_cell};
use crate::replica::Replica;
use crate::tracking::conflicts::Conflicts;
use crate::write::pending_clears::Clear;

/// The id of an operation's record in the log.
pub(crate) fn entry_id(dot: Dot) -> EntryId {
    EntryId { actor: dot.actor.bits(), counter: dot.counter }
}

impl Replica {
    /// Visits every cell with its live versions and gone dots, in store order.
    ///
    /// # Errors
    /// A row is malformed or the store failed.
    pub fn for_each_cell(
        &self,
        store: &mut dyn Store,
        visit: &mut dyn FnMut(CellAddress<'_>, &Cell<'_>),
    ) -> Result<(), ReplicaError> {
        self.for_each_row(store, &mut |address, _, cell| visit(address, cell))
    }

    /// Returns when an operation was minted, as long as the log holds it.
    ///
    /// # Errors
    /// The record is malformed or the store failed.
    pub fn time_of(
        &self,
        store: &mut dyn Store,
        dot: Dot,
    ) -> Result<Option<HybridTime>, ReplicaError> {
        self.read_logged(store, dot, |op| op.time)
    }

    /// Returns the counts of concurrent writes.
    #[must_use]
    pub const fn conflicts(&self) -> Conflicts {
        self.conflicts
    }

    /// Returns the clears that cover versions which have not arrived yet.
    pub fn outstanding_clears(&self) -> impl Iterator<Item = &Clear> {
        self.state.clears.iter()
    }

    /// Reads an operation from the log; `None` if it was truncated or arrived without its value.
    ///
    /// # Errors
    /// The record is malformed or the store failed.
    pub fn logged(&self, store: &mut dyn Store, dot: Dot) -> Result<Option<OwnedOp>, ReplicaError> {
        let op = self.read_logged(store, dot, |op| OwnedOp::from(op))?;
        Ok(op.filter(|op| !matches!(op.body, OwnedBody::Dead { .. })))
    }

    /// Hands an operation of the log to `see`; `None` if the log does not have it.
    pub(crate) fn read_logged<T>(
        &self,
        store: &mut dyn Store,
        dot: Dot,
        see: impl FnOnce(&Op<'_>) -> T,
    ) -> Result<Option<T>, ReplicaError> {
        let (mut record, mut removed) = (Vec::new(), Dots::new());
        if !store.entry(self.shard, entry_id(dot), &mut record)? {
            return Ok(None);
        }
        let op = decode_record(dot, &record, &mut removed)
            .map_err(|source| self.damaged("record", source))?;
        Ok(Some(see(&op)))
    }

    /// Reads an operation of the log into `record`, and returns only its cell.
    pub(crate) fn logged_cell<'a>(
        &self,
        store: &mut dyn Store,
        dot: Dot,
        record: &'a mut Vec<u8>,
    ) -> Result<Option<CellAddress<'a>>, ReplicaError> {
        if !store.entry(self.shard, entry_id(dot), record)? {
            return Ok(None);
        }
        record_cell(record).map(Some).map_err(|source| self.damaged("record", source))
    }

    pub(crate) fn for_each_row(
        &self,
        store: &mut dyn Store,
        visit: &mut dyn FnMut(CellAddress<'_>, u64, &Cell<'_>),
    ) -> Result<(), ReplicaError> {
        let mut failed = Ok(());
        scan_keys(store, self.rows, &[], &mut |row, (key, key_hash), bytes| {
            if !is_cell_column(row.column) {
                return ScanControl::Continue;
            }
            match decode_cell(bytes) {
                Ok(cell) => {
                    visit(CellAddress { key, column: row.column }, key_hash, &cell);
                    ScanControl::Continue
                }
                Err(source) => {
                    failed = Err(self.damaged("row", source));
                    ScanControl::Stop
                }
            }
        })?;
        failed
    }

    /// Visits the columns of an index from `from` on; a decoding error in `visit` counts as damage.
    pub(crate) fn scan_index(
        &self,
        store: &mut dyn Store,
        index: Index,
        from: &[u8],
        mut visit: impl FnMut(&[u8]) -> Result<ScanControl, DecodeError>,
    ) -> Result<(), ReplicaError> {
        let mut last = Ok(ScanControl::Stop);
        store.scan_group(
            Row { shard: self.rows, group: &index.group(), column: from },
            &mut |column, _| {
                last = visit(column);
                last.unwrap_or(ScanControl::Stop)
            },
        )?;
        last.map(drop).map_err(|source| self.damaged("index", source))
    }
}
