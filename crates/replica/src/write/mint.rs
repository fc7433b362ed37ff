//! Minting: giving changes a dot and a time, and applying them here first.
//!
//! This replica's own dots have no gaps, and their timestamps never fall as their counters
//! rise. The operations of a unit share one, so of two units the same wins in every cell.

use std::borrow::Cow;

use causality::{Dot, Dots, HybridTime, Millis};
use cells::types::RangeClear;
use cells::types::counter::Observed;
use cells::{
    Body, Cell, CellAddress, Change, Family, Insert, KeyAddress, Op, OwnedBody, OwnedCellAddress,
    OwnedOp,
};
use storage::{Row, Store};

use crate::error::ReplicaError;
use crate::format::layout::put_group;
use crate::replica::Replica;

/// What minting adds to a change.
pub(crate) struct Minted {
    pub(crate) dot: Dot,
    pub(crate) time: HybridTime,
    pub(crate) totals: Vec<u8>,
}

impl Replica {
    /// Returns the dot of the next minted operation.
    #[must_use]
    pub fn next_dot(&self) -> Dot {
        let minted = self.state.applied.get(self.me).map_or(0, causality::Counters::highest);
        Dot::new(self.me, minted + 1)
    }

    /// Gives the operations that are minted from now on one time, or with `None` each its own.
    pub const fn set_unit_time(&mut self, time: Option<HybridTime>) {
        self.unit_time = time;
    }

    /// Mints an operation from a change and applies it here.
    ///
    /// # Errors
    /// Nothing was minted; see [`ReplicaError`].
    pub fn mint(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        key: KeyAddress<'_>,
        change: Change,
    ) -> Result<OwnedOp, ReplicaError> {
        let Change { column, removed, insert } = change;
        let cell = CellAddress { key, column: &column };
        let body = match &insert {
            Some((payload, expiry)) => Body::Insert(Insert { payload, expiry: *expiry }),
            None => Body::Remove,
        };
        let Minted { dot, time, totals } = self.mint_op(store, now, cell, &removed, body)?;
        let body = match insert {
            Some((payload, expiry)) => OwnedBody::Insert { payload: payload.into(), expiry },
            None => OwnedBody::Remove,
        };
        let (keyspace, key) = (key.keyspace, key.key.into());
        let cell = OwnedCellAddress { keyspace, key, column: column.into() };
        Ok(OwnedOp { dot, time, cell, removed, totals: totals.into(), body })
    }

    /// Mints a clear of a key, or of a keyspace when the key is empty: it hides every version
    /// that has been applied here.
    ///
    /// # Errors
    /// Nothing was minted; see [`ReplicaError`].
    pub fn mint_clear(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        key: KeyAddress<'_>,
    ) -> Result<OwnedOp, ReplicaError> {
        let (column, covered) = (Family::Clear.column(&[]), self.state.whole_clock());
        self.mint_range_clear(store, now, key, RangeClear { column, covered })
    }

    /// Mints and applies a clear of some versions of a key.
    ///
    /// # Errors
    /// Nothing was minted; see [`ReplicaError`].
    pub fn mint_range_clear(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        key: KeyAddress<'_>,
        RangeClear { column, covered }: RangeClear,
    ) -> Result<OwnedOp, ReplicaError> {
        let cell = CellAddress { key, column: &column };
        let body = Body::Clear(Cow::Borrowed(&covered));
        let Minted { dot, time, .. } = self.mint_op(store, now, cell, &[], body)?;
        let body = OwnedBody::Clear(covered);
        Ok(OwnedOp { dot, time, cell: cell.into(), removed: Dots::new(), totals: [].into(), body })
    }

    /// Gives a new dot to a late operation of a retired actor that no replica has; timestamp and
    /// effect stay the same.
    ///
    /// Doing it twice is harmless: sets and registers then hold the value twice, and counter
    /// entries with the same birth are merged by maximum.
    ///
    /// # Errors
    /// Nothing was minted; see [`ReplicaError`].
    pub fn remint(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        late: &Op<'_>,
    ) -> Result<OwnedOp, ReplicaError> {
        self.check_serving()?;
        if !self.state.sealed.is_retired(late.dot.actor) || self.state.is_applied(late.dot) {
            return Err(ReplicaError::Unexpected("operation to name anew"));
        }
        let op = Op { dot: self.next_dot(), ..late.clone() };
        self.check_actor(op.dot)?;
        self.apply_new(store, now, &op)?;
        Ok(OwnedOp::from(&op))
    }

    fn mint_op(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        cell: CellAddress<'_>,
        removed: &[Dot],
        body: Body<'_>,
    ) -> Result<Minted, ReplicaError> {
        self.check_serving()?;
        let mut row = std::mem::take(&mut self.scratch.before);
        let before = self.cell_before(store, cell, &mut row);
        let done =
            before.and_then(|before| self.mint_over(store, now, cell, (removed, body), &before));
        self.scratch.before = row;
        done
    }

    /// Mints an operation on a cell that was read just now.
    pub(crate) fn mint_over<'a>(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        cell: CellAddress<'a>,
        (removed, body): (&'a [Dot], Body<'a>),
        before: &Cell<'a>,
    ) -> Result<Minted, ReplicaError> {
        let dot = self.next_dot();
        self.check_actor(dot)?;
        // A new version must be newer than every version in the cell.
        // A text finds the order in which its characters were typed by their times.
        let time = match self.unit_time.filter(|_| cell.family() != Some(Family::Text)) {
            Some(unit) => self.time.mint_in_unit(now, unit, before.newest()),
            None => self.time.mint(now, before.newest()),
        };
        let totals = Observed::totals_for(cell.family(), before, removed, &body);
        let op = Op { dot, time, cell, removed, totals: &[], body };
        self.check_form(&op)?;
        if totals.is_empty() {
            self.apply_over(store, now, &op, Some(before))?;
        } else {
            // A cell is invariant in its lifetime, which the totals do not have.
            let live = before.live.iter().copied().collect();
            let before = Cell { live, gone: before.gone.clone() };
            self.apply_over(store, now, &Op { totals: &totals, ..op }, Some(&before))?;
        }
        Ok(Minted { dot, time, totals })
    }

    /// Reads a cell into `row`, so that one read serves both to choose the timestamp and to apply.
    fn cell_before<'a>(
        &mut self,
        store: &mut dyn Store,
        cell: CellAddress<'_>,
        row: &'a mut Vec<u8>,
    ) -> Result<Cell<'a>, ReplicaError> {
        put_group(cell.key, &mut self.scratch.group);
        let at = Row { shard: self.rows, group: &self.scratch.group, column: cell.column };
        let Some(bytes) = store.get(at)? else { return Ok(Cell::default()) };
        row.clear();
        row.extend_from_slice(bytes);
        self.decode_row(row)
    }
}
