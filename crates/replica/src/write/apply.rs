//! Applying one operation, whether it was minted here, replicated, or received in an exchange.
//!
//! The order within a call is: check, append to the log, change the rows, add to the clock. After a
//! crash in between, recovery replays the log.

use std::borrow::Cow;

use causality::{Dot, Dots, Millis};
use cells::{Body, Cell, CellAddress, Facts, KeyAddress, Op, apply};
use storage::{Row, Store};

use crate::error::ReplicaError;
use crate::format::layout::put_group;
use crate::format::{decode_record, encode_cell, encode_record};
use crate::mutation::Mutation;
use crate::read::inspect::entry_id;
use crate::replica::{Condition, Replica};
use crate::state::DurableState;
use crate::write::edit::{CellSummary, Edit, Target};
use crate::write::overwrite::Overwrite;

/// The outcome of applying an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applied {
    /// This call applied it.
    Now,
    /// It was already applied.
    Before,
}

/// How an operation changes its cell, apart from the row's bytes.
enum Change {
    Nothing,
    Overwrite(Overwrite),
    Edit(Edit),
}

/// The replica's state, as the [`Facts`] that `cells::apply` needs.
struct ReplicaFacts<'a> {
    state: &'a DurableState,
    cell: CellAddress<'a>,
    is_clearable: bool,
}

impl Facts for ReplicaFacts<'_> {
    /// An unapplied dot of a sealed actor can never arrive, so it counts as applied.
    fn is_applied(&self, dot: Dot) -> bool {
        self.state.is_applied(dot) || self.state.sealed.is_retired(dot.actor)
    }

    fn is_cleared(&self, dot: Dot) -> bool {
        self.is_clearable && self.state.clears.cover(self.cell.key, dot)
    }

    fn horizon(&self) -> Millis {
        self.state.horizon
    }
}

impl Replica {
    /// Applies one operation. Late and duplicate deliveries are safe.
    ///
    /// # Errors
    /// Refused operations have changed nothing; see [`ReplicaError`].
    pub fn apply(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        op: &Op<'_>,
    ) -> Result<Applied, ReplicaError> {
        self.check_serving()?;
        self.check_form(op)?;
        if self.state.is_applied(op.dot) {
            self.check_same(store, op)?;
            return Ok(Applied::Before);
        }
        self.check_actor(op.dot)?;
        if matches!(op.body, Body::Dead { .. }) {
            return Err(ReplicaError::Unexpected("dead version outside a group"));
        }
        self.apply_new(store, now, op)?;
        Ok(Applied::Now)
    }

    /// Applies an operation that is known to be new and allowed, and appends it to the log.
    pub(crate) fn apply_new(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        op: &Op<'_>,
    ) -> Result<(), ReplicaError> {
        self.changes.note(op);
        self.apply_over(store, now, op, None)
    }

    /// As [`Replica::apply_new`], with the cell if it was read just now.
    pub(crate) fn apply_over<'a>(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        op: &Op<'a>,
        before: Option<&Cell<'a>>,
    ) -> Result<(), ReplicaError> {
        let mut record = std::mem::take(&mut self.scratch.record);
        encode_record(op, &mut record);
        let id = entry_id(op.dot);
        let appended = store.append(self.shard, id, &record);
        self.scratch.record = record;
        appended?;
        self.undo.note_op(op, before);
        // The operation is logged: if it does not reach the rows, the replica must stop serving.
        let done = self.apply_logged(store, now, op, before);
        done.inspect_err(|error| self.note_failure(error, op))
    }

    /// Handles an operation that was logged but not applied to the rows. Damaged rows quarantine
    /// the replica; peers can still fetch the operation from the log.
    pub(crate) fn note_failure(&mut self, error: &ReplicaError, op: &Op<'_>) {
        if error.is_damage() {
            self.state.applied.insert(op.dot);
        }
        self.stop_serving(error);
    }

    /// Stops serving, because a change has reached only some of the rows.
    pub(crate) fn stop_serving(&mut self, error: &ReplicaError) {
        if error.is_damage() {
            self.condition = Condition::Quarantined;
            // Invalidate the digest, so that the quarantine survives a restart.
            self.state.gone_digest = self.state.gone_digest.wrapping_add(1);
        } else {
            self.condition = Condition::Broken;
        }
    }

    /// Applies an operation that is in the log already.
    pub(crate) fn apply_logged<'a>(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        op: &Op<'a>,
        before: Option<&Cell<'a>>,
    ) -> Result<(), ReplicaError> {
        match &op.body {
            Body::Clear(covered) => self.apply_clear(store, op, covered)?,
            Body::Remove | Body::Insert(_) | Body::Dead { .. } => {
                self.apply_to_cell(store, op, before)?;
            }
        }
        let was_new = self.state.applied.insert(op.dot);
        assert!(was_new, "{} was applied twice", op.dot);
        self.watches.note(op);
        self.time.observe(now, op.time);
        self.record_mint_time(now, op.dot, op.time);
        Ok(())
    }

    /// The hot path: one row read, one row written, no allocation beyond the row itself.
    fn apply_to_cell<'a>(
        &mut self,
        store: &mut dyn Store,
        op: &Op<'a>,
        before: Option<&Cell<'a>>,
    ) -> Result<(), ReplicaError> {
        let mut group = std::mem::take(&mut self.scratch.group);
        let mut row = std::mem::take(&mut self.scratch.row);
        let key_hash = put_group(op.cell.key, &mut group);
        let done = self.change_cell(store, op, before, (&group, key_hash), &mut row);
        self.scratch.group = group;
        self.scratch.row = row;
        done
    }

    fn change_cell<'a>(
        &mut self,
        store: &mut dyn Store,
        op: &Op<'a>,
        before: Option<&Cell<'a>>,
        (group, key_hash): (&[u8], u64),
        row: &mut Vec<u8>,
    ) -> Result<(), ReplicaError> {
        let change = match before {
            Some(cell) => self.change_row(Cow::Borrowed(cell), op, row),
            None => {
                let at = Row { shard: self.rows, group, column: op.cell.column };
                let cell = self.read_cell(store, at)?;
                self.change_row(Cow::Owned(cell), op, row)
            }
        };
        let target = Target { address: op.cell, key_hash, group, row };
        match change {
            Change::Nothing => Ok(()),
            Change::Overwrite(overwrite) => self.commit_overwrite(store, &target, overwrite),
            Change::Edit(edit) => self.commit_edit(store, &target, &edit),
        }
    }

    fn read_cell<'s>(
        &self,
        store: &'s mut dyn Store,
        at: Row<'_>,
    ) -> Result<Cell<'s>, ReplicaError> {
        match store.get(at)? {
            Some(bytes) => self.decode_row(bytes),
            None => Ok(Cell::default()),
        }
    }

    /// Computes a cell's new row, if it changes.
    fn change_row<'a>(
        &mut self,
        cell: Cow<'_, Cell<'a>>,
        op: &Op<'a>,
        row: &mut Vec<u8>,
    ) -> Change {
        if let Some(overwrite) = self.try_overwrite_row(&cell, op, row) {
            return Change::Overwrite(overwrite);
        }
        self.note_race(&cell, op);
        self.note_logout(&cell, op);
        self.edit_row(cell.into_owned(), op, row).map_or(Change::Nothing, Change::Edit)
    }

    /// Computes a cell's new row on the general path; `None` if it is unchanged.
    pub(crate) fn edit_row<'a>(
        &self,
        mut cell: Cell<'a>,
        op: &Op<'a>,
        row: &mut Vec<u8>,
    ) -> Option<Edit> {
        let before = CellSummary::of(op.cell, &cell);
        let gone_count = cell.gone.len();
        let facts = ReplicaFacts {
            state: &self.state,
            cell: op.cell,
            is_clearable: op.cell.family().is_none_or(cells::Family::is_clearable),
        };
        let mut effect = apply(&mut cell, op, &facts);
        self.mutate_effect(&mut cell, &mut effect);
        let is_same = effect.dropped.is_empty()
            && effect.inserted.is_none()
            && cell.gone.len() == gone_count
            && !op.removed.iter().any(|dot| cell.gone.contains(dot));
        if is_same {
            return None;
        }
        encode_cell(&cell, row);
        Some(Edit::of_effect(op.cell, before, &cell, &effect))
    }

    /// Rejects malformed operations: input from peers is untrusted.
    pub(crate) fn check_form(&self, op: &Op<'_>) -> Result<(), ReplicaError> {
        let is_named = |dot: &Dot| dot.counter > 0;
        if !is_named(&op.dot) || !op.removed.iter().all(is_named) || op.removed.contains(&op.dot) {
            return Err(ReplicaError::Unexpected("operation"));
        }
        let payload = if let Body::Insert(insert) = &op.body { insert.payload } else { &[] };
        self.check_sizes(op.cell.key, op.cell.column, payload)
    }

    /// Checks a change against the size limits.
    ///
    /// # Errors
    /// `TooLarge`.
    pub fn check_size(
        &self,
        key: KeyAddress<'_>,
        change: &cells::Change,
    ) -> Result<(), ReplicaError> {
        let payload = change.insert.as_ref().map_or(&[][..], |(payload, _)| payload);
        self.check_sizes(key, &change.column, payload)
    }

    fn check_sizes(
        &self,
        key: KeyAddress<'_>,
        column: &[u8],
        payload: &[u8],
    ) -> Result<(), ReplicaError> {
        let check = |what, size: usize, limit| {
            if size <= limit { Ok(()) } else { Err(ReplicaError::TooLarge { what, limit }) }
        };
        check("key", key.key.len(), self.settings.key_size_max)?;
        check("subkey", column.len(), self.settings.column_size_max)?;
        check("value", payload.len(), self.settings.payload_size_max)
    }

    /// Refuses new dots of actors that are retired or being retired.
    pub(crate) fn check_actor(&self, dot: Dot) -> Result<(), ReplicaError> {
        if self.state.sealed.is_retired(dot.actor) {
            return Err(ReplicaError::Sealed { dot });
        }
        match self.state.freezes.get(&dot.actor) {
            Some(freeze)
                if !freeze.allows(dot.counter) && !self.is_mutated(Mutation::FreezeIgnored) =>
            {
                Err(ReplicaError::Frozen { dot })
            }
            _ => Ok(()),
        }
    }

    /// Fails with `Equivocation` if the log has a different operation under the same dot. The
    /// payload of a dead version is unavailable and is not compared.
    fn check_same(&mut self, store: &mut dyn Store, op: &Op<'_>) -> Result<(), ReplicaError> {
        let id = entry_id(op.dot);
        let mut record = std::mem::take(&mut self.scratch.record);
        let found = store.entry(self.shard, id, &mut record);
        let outcome = match found {
            Ok(true) => self.compare(op, &record),
            other => other.map(drop).map_err(ReplicaError::from),
        };
        self.scratch.record = record;
        outcome
    }

    fn compare(&self, op: &Op<'_>, record: &[u8]) -> Result<(), ReplicaError> {
        let mut removed = Dots::new();
        let logged = decode_record(op.dot, record, &mut removed)
            .map_err(|source| self.damaged("record", source))?;
        let is_dead = |body: &Body<'_>| matches!(body, Body::Dead { .. });
        let same_body = logged.body == op.body
            || (is_dead(&logged.body) && matches!(op.body, Body::Insert(_)))
            || (is_dead(&op.body) && matches!(logged.body, Body::Insert(_)));
        let same = logged.cell == op.cell
            && logged.time == op.time
            && logged.removed == op.removed
            && logged.totals == op.totals
            && same_body;
        if same { Ok(()) } else { Err(ReplicaError::Equivocation { dot: op.dot }) }
    }
}
