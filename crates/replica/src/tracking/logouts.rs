//! Finds the strings that were overwritten beside a delete that wins; see [`cells::types::logins`].
//!
//! Either the delete arrives and names the login of a live value, or the value arrives and the log
//! has the delete. As for [counters](super::races), the absence of the old value is evidence only
//! where the log may be incomplete. It may then have expired, and the session is ended all the
//! same.

use std::collections::BTreeMap;

use causality::{Dot, Dots, Millis};
use cells::types::logins;
use cells::{Body, Cell, CellAddress, Op, OwnedCellAddress, OwnedOp};
use storage::Store;

use crate::error::ReplicaError;
use crate::format::layout::REGISTER;
use crate::mutation::Mutation;
use crate::replica::Replica;

/// The strings that may have to be removed.
#[derive(Debug, Default)]
pub(crate) struct Logouts(BTreeMap<OwnedCellAddress, Logins>);

/// Some logins of one string.
#[derive(Debug, Default)]
struct Logins {
    ended: Dots,
    /// These are ended if the log has their delete.
    doubted: Dots,
}

impl Logouts {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn extend(&mut self, other: Self) {
        for (address, Logins { ended, doubted }) in other.0 {
            let known = self.0.entry(address).or_default();
            known.ended.extend(ended);
            known.doubted.extend(doubted);
        }
    }

    fn of(&mut self, address: CellAddress<'_>) -> &mut Logins {
        self.0.entry(address.into()).or_default()
    }
}

impl Replica {
    /// Notes what an operation reveals about the string that it is about to change.
    #[inline]
    pub(crate) fn note_logout(&mut self, cell: &Cell<'_>, op: &Op<'_>) {
        match &op.body {
            _ if op.cell.column != REGISTER => {}
            Body::Insert(insert) if logins::has_logins(insert.payload) => {
                self.note_overwrite(cell, op, logins::of_payload(insert.payload));
            }
            Body::Remove if cell.live.iter().any(|version| logins::has_logins(version.payload)) => {
                self.note_delete(cell, op);
            }
            _ => {}
        }
    }

    fn note_delete(&mut self, cell: &Cell<'_>, op: &Op<'_>) {
        let left = cell.live.iter().filter(|version| !op.removed.contains(&version.dot));
        let named = left.flat_map(|version| logins::of_payload(version.payload));
        let ended: Dots = named.filter(|login| op.removed.contains(login)).collect();
        if !ended.is_empty() && !self.is_mutated(Mutation::LogoutUnchecked) {
            self.races.logouts.of(op.cell).ended.extend(ended);
        }
    }

    fn note_overwrite(&mut self, cell: &Cell<'_>, op: &Op<'_>, mut doubted: Dots) {
        let live = logins::of_cell(cell);
        doubted.retain(|login| !live.contains(login));
        // A value that overwrites only what is live here begins a new login.
        let has_missed = op.removed.iter().any(|dot| cell.version(*dot).is_none());
        if doubted.is_empty() || !has_missed || self.is_mutated(Mutation::OverwriteUnchecked) {
            return;
        }
        let was_here = op.removed.iter().chain(&doubted).all(|dot| self.state.is_applied(*dot));
        let is_evident =
            was_here && !self.has_losses() && !self.logs_all_concurrent_with(op.dot.actor);
        // A login that has just begun is not in doubt.
        let is_new =
            |login: &Dot| login.actor == op.dot.actor && login.counter + 1 == op.dot.counter;
        let noted = self.races.logouts.of(op.cell);
        let noted = if is_evident { &mut noted.ended } else { &mut noted.doubted };
        noted.extend(doubted.into_iter().filter(|login| !is_new(login)));
    }

    /// Removes the values whose logins have ended, until `minted` has `count_max` operations.
    pub(crate) fn settle_logouts(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        count_max: usize,
        minted: &mut Vec<OwnedOp>,
    ) {
        let mut postponed = Logouts::default();
        while minted.len() < count_max
            && let Some((address, logins)) = self.races.logouts.0.pop_first()
        {
            // A write would make the key's tentative ones final.
            let is_free = !self.has_tentative(address.borrow().key);
            match is_free.then(|| self.end_logins(store, now, address.borrow(), &logins)) {
                Some(Ok(removal)) => minted.extend(removal),
                None | Some(Err(_)) => _ = postponed.0.insert(address, logins),
            }
        }
        self.races.logouts.extend(postponed);
    }

    fn end_logins(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        address: CellAddress<'_>,
        Logins { ended, doubted }: &Logins,
    ) -> Result<Option<OwnedOp>, ReplicaError> {
        let mut ended = ended.clone();
        if !doubted.is_empty() {
            let by_cell = self.group_by_key(store, &self.logged_dots(), &[address.key])?;
            for dot in by_cell.unwrap_or_default().into_values().flatten() {
                self.read_logged(store, dot, |op| {
                    ended.extend(op.removed.iter().copied().filter(|dot| doubted.contains(dot)));
                })?;
            }
        }
        let row = self.read_row(store, address)?;
        let removal = logins::end(&self.decode_row(&row)?, &ended);
        removal.map(|removal| self.mint(store, now, address.key, removal)).transpose()
    }
}
