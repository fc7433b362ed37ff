//! Touches that have outlived a concurrent removal of their value; see [`cells::types::register`].
//!
//! The replica only finds them. Its node removes them, because it alone can send the removal on.

use causality::{Dot, Dots};
use cells::types::register::{self, Held};
use cells::{Body, Cell, CellAddress, Change, Family, Keyspace, Op, OwnedCellAddress, Version};
use storage::Store;

use crate::error::ReplicaError;
use crate::replica::Replica;

/// A value whose touches seem to be orphans. It is not one touch, since the next operation of the
/// same batch may replace that with another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Orphan {
    address: OwnedCellAddress,
    origin: Dot,
    /// An operation has named the origin. Otherwise it was merely absent when a touch arrived.
    pub(crate) is_named: bool,
}

/// What the log says about a value that is absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Absence {
    /// Another touch shortened its expiry, and that has passed.
    Expired,
    Removed,
    Unexplained,
}

impl Replica {
    /// Returns the removals of the orphans found since the last call, each with its key.
    pub fn take_orphans(&mut self, store: &mut dyn Store) -> Vec<(Keyspace, Box<[u8]>, Change)> {
        if self.orphans.is_empty() || self.check_serving().is_err() {
            return Vec::new();
        }
        let mut found = std::mem::take(&mut self.orphans);
        found.sort_unstable();
        let mut removals = Vec::new();
        for same in found.chunk_by(|left, right| left.address == right.address) {
            let address = &same[0].address;
            // Unreadable rows are left to verification.
            let removed = self.confirm_orphans(store, address.borrow(), same).unwrap_or_default();
            if !removed.is_empty() {
                let change = Change { column: address.column.to_vec(), removed, insert: None };
                removals.push((address.keyspace, address.key.clone(), change));
            }
        }
        removals
    }

    /// Returns those of a cell's orphans that are live and must be removed.
    fn confirm_orphans(
        &mut self,
        store: &mut dyn Store,
        address: CellAddress<'_>,
        found: &[Orphan],
    ) -> Result<Dots, ReplicaError> {
        let row = self.read_row(store, address)?;
        let (cell, mut removed) = (self.decode_row(&row)?, Dots::new());
        for version in &cell.live {
            let origin = register::origin_of(version);
            let Some(orphan) = found.iter().rfind(|one| Some(one.origin) == origin) else {
                continue;
            };
            let is_orphan = orphan.is_named
                || match self.absence(store, address)? {
                    // Of two concurrent expiries the later one holds.
                    Absence::Expired => false,
                    Absence::Removed => true,
                    // The log has been truncated. In doubt, what was made permanent is kept.
                    Absence::Unexplained => {
                        version.expiry.is_some() || version.time.millis() > self.horizon()
                    }
                };
            removed.extend(is_orphan.then_some(version.dot));
        }
        Ok(removed)
    }

    /// Looks in the log for what ended a cell's value. It has the operations that the writer of a
    /// concurrent touch had not seen, unless it could not be kept for that long.
    fn absence(
        &mut self,
        store: &mut dyn Store,
        address: CellAddress<'_>,
    ) -> Result<Absence, ReplicaError> {
        let logged = self.logged_dots();
        let (mut expired, mut superseded, mut is_removed) = (Dots::new(), Dots::new(), false);
        let by_cell = self.group_by_key(store, &logged, &[address.key])?.unwrap_or_default();
        for ((_, cell), dots) in by_cell {
            let is_clear = cell.borrow().family() == Some(Family::Clear);
            for dot in dots.into_iter().filter(|_| is_clear || *cell.column == *address.column) {
                self.read_logged(store, dot, |op| {
                    let has_expired = op.body.expiry().is_some_and(|at| at <= self.horizon());
                    expired.extend(has_expired.then_some(dot));
                    superseded.extend_from_slice(op.removed);
                    is_removed |= matches!(op.body, Body::Remove | Body::Clear(_));
                })?;
            }
        }
        superseded.sort_unstable();
        Ok(match expired.iter().any(|dot| superseded.binary_search(dot).is_err()) {
            true => Absence::Expired,
            false if is_removed => Absence::Removed,
            false => Absence::Unexplained,
        })
    }

    /// Notes the orphans that an operation reveals in the cell that it is about to change.
    #[inline(never)]
    pub(crate) fn note_orphans(&mut self, cell: &Cell<'_>, op: &Op<'_>) {
        if !register::is_register(op.cell.family()) {
            return;
        }
        self.decide_orphans(op.dot);
        let is_applied = |dot| self.is_applied(dot);
        let found = register::orphans(&Held { cell, is_applied, horizon: self.horizon() }, op);
        if found.is_empty() || self.has_losses() {
            return;
        }
        // An operation that was minted again names its first dot, which never arrives. It may
        // repeat a touch as a removal, or follow one that did, and so proves no deletion.
        let is_refused = |dot: &Dot| !is_applied(*dot) && !self.may_arrive(*dot);
        let refused: Dots = op.removed.iter().copied().filter(is_refused).collect();
        let is_named = register::ends_values(&op.body);
        let found =
            found.into_iter().map(|origin| Orphan { address: op.cell.into(), origin, is_named });
        if refused.is_empty() {
            self.orphans.extend(found);
        } else {
            self.undecided_orphans.extend(found.map(|orphan| (refused.clone(), orphan)));
        }
    }

    /// A dot that is refused because its actor is frozen may still arrive. Then the operation that
    /// named it was not minted again, and what it revealed are orphans after all.
    fn decide_orphans(&mut self, arriving: Dot) {
        let Self { undecided_orphans, orphans, state, .. } = self;
        undecided_orphans.retain_mut(|(missing, orphan)| {
            missing.retain(|dot| *dot != arriving && !state.is_applied(*dot));
            if missing.is_empty() {
                orphans.push(orphan.clone());
            }
            !missing.is_empty() && !missing.iter().any(|dot| state.sealed.is_retired(dot.actor))
        });
    }

    /// Returns the orphans among the touches that a cell of a snapshot would add here.
    pub(crate) fn orphans_in(
        &self,
        store: &mut dyn Store,
        address: CellAddress<'_>,
        cell: &Cell<'_>,
    ) -> Result<Vec<Orphan>, ReplicaError> {
        let is_new_touch =
            |one: &&Version<'_>| register::origin_of(one).is_some() && !self.is_applied(one.dot);
        let touches = || cell.live.iter().filter(is_new_touch);
        if !register::is_register(address.family())
            || touches().next().is_none()
            || self.has_losses()
        {
            return Ok(Vec::new());
        }
        let row = self.read_row(store, address)?;
        let (cell, is_applied) = (&self.decode_row(&row)?, |dot| self.state.is_applied(dot));
        let held = Held { cell, is_applied, horizon: self.state.horizon };
        let origins = touches().filter(|one| held.has_removed(one)).filter_map(register::origin_of);
        Ok(origins
            .map(|origin| Orphan { address: address.into(), origin, is_named: false })
            .collect())
    }
}
