//! Values that a stretch of the log overwrites itself need not be sent.
//!
//! Such an operation travels as a *dead* version: with its dot and its removals, and without its
//! value. The receiver applies the stretch in one turn, between two marks of its log. So no reader,
//! archive or crash sees the cell without the value that takes its place.
//!
//! Invariant: a dead version is applied only with evidence, which here is its successor.

use std::collections::BTreeMap;

use causality::Dot;
use cells::types::{counter, logins};
use cells::{CellAddress, Family, Op, OwnedBody, OwnedOp};
use storage::Store;

use crate::replica::Replica;

/// The dots that later operations of a page supersede, each with its cell.
#[derive(Debug, Default)]
pub struct Successors<'a>(BTreeMap<Dot, CellAddress<'a>>);

impl Successors<'_> {
    pub(super) fn supersede(&self, op: &Op<'_>) -> bool {
        self.0.get(&op.dot).is_some_and(|cell| *cell == op.cell)
    }
}

impl Replica {
    /// Finds the evidence for the dead versions among operations that are applied together. An
    /// operation that this replica would refuse is no evidence.
    #[must_use]
    pub fn successors<'a>(
        &self,
        store: &mut dyn Store,
        ops: impl DoubleEndedIterator<Item = &'a OwnedOp>,
    ) -> Successors<'a> {
        let mut successors = Successors::default();
        for op in ops.rev().map(OwnedOp::borrow) {
            let is_proven =
                successors.supersede(&op) || self.has_evidence(store, &op).is_ok_and(|it| it);
            if is_proven && self.check_log_entry(&op).is_ok() {
                successors.0.extend(op.removed.iter().map(|dot| (*dot, op.cell)));
            }
        }
        successors
    }
}

/// Makes the values dead that the next operation on their cell overwrites. Returns their bytes.
///
/// Increments, logins, expiries and deletes are checked for races against what they find in their
/// key. So a value stays if anything but plain values comes between it and its successor.
pub fn leave_out_overwritten(ops: &mut [OwnedOp]) -> usize {
    let mut overwritten = Vec::new();
    let mut next_by_key = BTreeMap::new();
    for (index, op) in ops.iter().enumerate().rev() {
        let CellAddress { key, column } = op.cell.borrow();
        if !is_plain_value(op) {
            next_by_key.remove(&key);
            continue;
        }
        let next_by_column = next_by_key.entry(key).or_insert_with(BTreeMap::new);
        // A later stream may skip an actor, or end between two, but never splits these.
        let is_successor =
            |next: &OwnedOp| next.dot.actor == op.dot.actor && next.removed.contains(&op.dot);
        if next_by_column.insert(column, op).is_some_and(is_successor) {
            overwritten.push(index);
        }
    }
    let mut size = 0;
    for index in overwritten {
        size += ops[index].borrow().payload().len();
        ops[index].body = OwnedBody::Dead { expiry: None };
    }
    size
}

fn is_plain_value(op: &OwnedOp) -> bool {
    let OwnedBody::Insert { payload, .. } = &op.body else { return false };
    matches!(op.cell.borrow().family(), Some(Family::Register | Family::MapField))
        && op.totals.is_empty()
        && counter::is_written(payload)
        && !logins::has_logins(payload)
}
