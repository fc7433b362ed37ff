//! Minting: giving changes a dot and a time, and applying them here first.
//!
//! This replica's own dots have no gaps, and their timestamps never fall as their counters
//! rise. The operations of a unit share one, so of two units the same wins in every cell.

use std::borrow::Cow;

use causality::{Dot, Dots, HybridTime, Millis};
use cells::types::counter::Observed;
use cells::types::{Draft, Packed, RangeClear};
use cells::{
    Body, CellAddress, Change, Family, Insert, KeyAddress, Op, OpList, OwnedBody, OwnedCellAddress,
    OwnedOp,
};
use storage::Store;

use crate::error::ReplicaError;
use crate::open_key::{Buffers, Key, OpenKey};
use crate::replica::Replica;

/// What minting adds to a change.
pub(crate) struct Minted {
    pub(crate) dot: Dot,
    pub(crate) time: HybridTime,
    pub(crate) totals: Box<[u8]>,
}

/// An operation before that.
pub(crate) struct Unminted<'a> {
    pub(crate) cell: CellAddress<'a>,
    pub(crate) removed: &'a [Dot],
    pub(crate) body: Body<'a>,
    /// The row of its cell, read just now; empty if there is none.
    pub(crate) before: &'a [u8],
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
        let mut minted = None;
        self.with_key(store, key, |this, store, open| {
            this.mint_change(store, now, (key, open), change, |op| minted = Some(op))
        })?;
        Ok(minted.expect("it was minted"))
    }

    /// Mints what was drafted for an open key: the clear first, if it asks for one, then every
    /// change.
    ///
    /// # Errors
    /// Nothing was minted, unless the store has failed; see [`ReplicaError`].
    pub fn mint_draft(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        key: KeyAddress<'_>,
        mut open: OpenKey,
        mut draft: Draft,
    ) -> Result<OpList, ReplicaError> {
        let count = draft.changes().len() + usize::from(draft.has_clear());
        let packed = draft.take_packed();
        if count > 1 || packed.is_some() {
            self.check_draft(key, &draft, packed.as_deref().unwrap_or_default())?;
        }
        let mut ops = OpList::with_capacity(count);
        if let Some(clear) = draft.first_clear(|| self.whole_clock()) {
            self.release_key(open);
            ops.push(self.mint_range_clear(store, now, key, clear)?);
            open = self.open_key(key);
        }
        let changes = draft.into_changes();
        let at = (key, &mut *open.0);
        let done = match packed {
            None => self.mint_changes(store, now, at, changes.into_iter(), &mut ops),
            Some(packed) => self.mint_collection(store, now, at, (changes, packed), &mut ops),
        };
        self.close_key(store, open)?;
        done.map(|()| ops)
    }

    /// Checks all sizes at once: a failure halfway would leave the earlier changes written.
    #[inline(never)]
    fn check_draft(
        &self,
        key: KeyAddress<'_>,
        draft: &Draft,
        packed: &[Packed],
    ) -> Result<(), ReplicaError> {
        let mut packed = packed.iter().flat_map(|packed| packed.cells.pairs());
        packed.try_for_each(|(column, payload)| self.check_sizes(key, column, payload))?;
        draft.changes().iter().try_for_each(|change| self.check_size(key, change))
    }

    #[inline]
    fn mint_changes(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        (key, open): (KeyAddress<'_>, &mut Buffers),
        mut changes: impl Iterator<Item = Change>,
        ops: &mut OpList,
    ) -> Result<(), ReplicaError> {
        changes.try_for_each(|change| {
            self.mint_change(store, now, (key, open), change, |op| ops.push(op))
        })
    }

    /// Mints changes, each with the elements that are packed behind it.
    #[inline(never)]
    fn mint_collection(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        (key, open): (KeyAddress<'_>, &mut Buffers),
        (changes, packed): (Vec<Change>, Vec<Packed>),
        ops: &mut OpList,
    ) -> Result<(), ReplicaError> {
        let mut changes = changes.into_iter();
        let mut minted_count = 0;
        for Packed { after, cells } in packed {
            let before = changes.by_ref().take(after + 1 - minted_count);
            self.mint_changes(store, now, (key, open), before, ops)?;
            minted_count = after + 1;
            let expiry = ops.heads().next_back().and_then(|head| head.body.borrow().expiry());
            for (column, payload) in cells.pairs() {
                let cell = CellAddress { key, column };
                let body = Body::Insert(Insert { payload, expiry });
                let Minted { dot, time, totals } =
                    self.read_and_mint(store, now, open, cell, (&[], body.clone()))?;
                ops.push_copy(&Op { dot, time, cell, removed: &[], totals: &totals, body });
            }
        }
        self.mint_changes(store, now, (key, open), changes, ops)
    }

    #[expect(clippy::inline_always, reason = "its arguments are large, and only passed on")]
    #[inline(always)]
    fn read_and_mint(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        open: &mut Buffers,
        cell: CellAddress<'_>,
        (removed, body): (&[Dot], Body<'_>),
    ) -> Result<Minted, ReplicaError> {
        self.check_serving()?;
        self.read_before(store, open, cell.column, (removed, &body))?;
        let new = Unminted { cell, removed, body, before: &open.before };
        self.mint_over(store, now, &mut open.key, new).inspect_err(|_| open.key.long = None)
    }

    #[inline]
    fn mint_change(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        (key, open): (KeyAddress<'_>, &mut Buffers),
        change: Change,
        keep: impl FnOnce(OwnedOp),
    ) -> Result<(), ReplicaError> {
        let Change { column, removed, insert } = change;
        let cell = CellAddress { key, column: &column };
        let body = match &insert {
            Some((payload, expiry)) => Body::Insert(Insert { payload, expiry: *expiry }),
            None => Body::Remove,
        };
        let Minted { dot, time, totals } =
            self.read_and_mint(store, now, open, cell, (&removed, body))?;
        let body = match insert {
            Some((payload, expiry)) => OwnedBody::Insert { payload: payload.into(), expiry },
            None => OwnedBody::Remove,
        };
        let (keyspace, key) = (key.keyspace, key.key.into());
        let cell = OwnedCellAddress { keyspace, key, column: column.into() };
        keep(OwnedOp { dot, time, cell, removed, totals, body });
        Ok(())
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
    #[cold]
    pub fn mint_range_clear(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        key: KeyAddress<'_>,
        RangeClear { column, covered }: RangeClear,
    ) -> Result<OwnedOp, ReplicaError> {
        let cell = CellAddress { key, column: &column };
        let body = Body::Clear(Cow::Borrowed(&covered));
        let new = Unminted { cell, removed: &[], body, before: &[] };
        self.check_serving()?;
        let Minted { dot, time, .. } = self.with_key(store, key, |this, store, open| {
            this.mint_over(store, now, &mut open.key, new)
        })?;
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

    /// Mints an operation, logs it and applies it.
    pub(crate) fn mint_over(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        key: &mut Key,
        Unminted { cell, removed, body, before: row }: Unminted<'_>,
    ) -> Result<Minted, ReplicaError> {
        let dot = self.next_dot();
        self.check_actor(dot)?;
        let totals;
        let time;
        {
            let before = &mut self.decode_before(row)?;
            // A new version must be newer than every version in the cell.
            // A text finds the order in which its characters were typed by their times.
            let newest = before.newest();
            time = match self.unit_time.filter(|_| cell.family() != Some(Family::Text)) {
                Some(unit) => self.time.mint_in_unit(now, unit, newest),
                None => self.time.mint(now, newest),
            };
            totals = Observed::totals_for(cell.family(), before, removed, &body);
            let op = Op { dot, time, cell, removed, totals: &totals, body };
            self.check_form(&op)?;
            self.log(store, &op)?;
            let done = self.apply_to(store, now, key, &op, before);
            done.inspect_err(|error| self.note_failure(error, &op))?;
        }
        Ok(Minted { dot, time, totals: totals.into() })
    }
}
