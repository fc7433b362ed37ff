//! Finds the strings that were overwritten beside a delete that wins; see [`cells::types::logins`].
//!
//! Either the delete arrives and names the login of a live value, or the value arrives and the log
//! has the delete. As for [counters](super::races), the absence of the old value is evidence only
//! where the log may be incomplete, and does not show what else has removed it. It may then have
//! expired, and the session is ended all the same; such cases are counted.

use std::collections::{BTreeMap, BTreeSet};

use causality::{Clock, Dot, Dots, Millis};
use cells::types::logins;
use cells::{Body, Cell, CellAddress, Op, OwnedCellAddress, OwnedOp};
use storage::Store;

use super::races::Suspected;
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
    /// Overwrites of a value that was gone, while the log may be incomplete.
    orphans: Vec<Orphan>,
    /// Their value was overwritten by one that came without its payload, since it is overwritten
    /// too. They are absent until the end of that chain is applied.
    overwritten: Dots,
}

/// A value that found nothing of its session.
#[derive(Debug)]
struct Orphan {
    dot: Dot,
    predecessors: Dots,
    logins: Dots,
}

/// What the logged operations of a key have removed.
#[derive(Default)]
struct Removals {
    /// For each dot, the operations that name it.
    successors: BTreeMap<Dot, Vec<Successor>>,
    clears: Vec<Clock>,
}

#[derive(Clone, Copy)]
struct Successor {
    dot: Dot,
    /// It has written nothing in the place of what it names.
    is_removal: bool,
}

impl Removals {
    fn add(&mut self, op: &Op<'_>) {
        if let Body::Clear(covered) = &op.body {
            self.clears.push(covered.as_ref().clone());
        }
        let successor = Successor { dot: op.dot, is_removal: matches!(op.body, Body::Remove) };
        op.removed.iter().for_each(|dot| self.successors.entry(*dot).or_default().push(successor));
    }

    /// Whether they lead from an orphan's predecessors to a removal, other than through the orphan.
    fn explain(&self, orphan: &Orphan) -> bool {
        let mut visited = BTreeSet::from([orphan.dot]);
        let mut open = orphan.predecessors.to_vec();
        while let Some(dot) = open.pop() {
            let next = self.successors.get(&dot).map_or(&[][..], Vec::as_slice);
            if next.iter().any(|op| op.is_removal) || self.clears.iter().any(|it| it.contains(dot))
            {
                return true;
            }
            open.extend(next.iter().map(|op| op.dot).filter(|dot| visited.insert(*dot)));
        }
        false
    }
}

impl Logouts {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn extend(&mut self, other: Self) {
        for (address, Logins { ended, doubted, orphans, .. }) in other.0 {
            let known = self.0.entry(address).or_default();
            known.ended.extend(ended);
            known.doubted.extend(doubted);
            known.orphans.extend(orphans);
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
            Body::Dead { .. } => self.note_dead(cell, op),
            _ => {}
        }
    }

    fn note_dead(&mut self, cell: &Cell<'_>, op: &Op<'_>) {
        let removed = cell.live.iter().filter(|version| op.removed.contains(&version.dot));
        let named: Dots = removed.flat_map(|version| logins::of_payload(version.payload)).collect();
        if !named.is_empty() && !self.is_mutated(Mutation::DeadTakenForLogout) {
            self.races.logouts.of(op.cell).overwritten.extend(named);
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
        doubted.retain(|login| !is_new(login));
        noted.doubted.extend(&doubted);
        doubted.retain(|login| !noted.overwritten.contains(login));
        if is_evident && !doubted.is_empty() {
            let predecessors = op.removed.into();
            noted.orphans.push(Orphan { dot: op.dot, predecessors, logins: doubted });
        }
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
            match self.end_logins(store, now, address.borrow(), &logins) {
                Ok(removal) => minted.extend(removal),
                Err(_) => _ = postponed.0.insert(address, logins),
            }
        }
        self.races.logouts.extend(postponed);
    }

    fn end_logins(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        address: CellAddress<'_>,
        Logins { ended, doubted, orphans, .. }: &Logins,
    ) -> Result<Option<OwnedOp>, ReplicaError> {
        let mut log = Removals::default();
        if !doubted.is_empty() {
            for dot in self.search_log(store, &self.logged_dots(), &[address.key])? {
                self.read_logged(store, dot, |op| log.add(op))?;
            }
        }
        let mut ended = ended.clone();
        ended.extend(doubted.iter().copied().filter(|login| log.successors.contains_key(login)));
        let known_count = ended.len();
        for orphan in orphans {
            if !log.explain(orphan) || self.is_mutated(Mutation::EvictionTakenForLogout) {
                ended.extend(&orphan.logins);
            }
        }
        let row = self.read_row(store, address)?;
        let cell = self.decode_row(&row)?;
        let Some(removal) = logins::end(&cell, &ended) else { return Ok(None) };
        let is_presumed = logins::end(&cell, &ended[..known_count]).is_none();
        let minted = self.mint(store, now, address.key, removal)?;
        self.races.suspect(Suspected::PresumedLogout, address.key, is_presumed.into());
        Ok(Some(minted))
    }
}
