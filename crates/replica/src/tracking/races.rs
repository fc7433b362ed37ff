//! Finds the races between increments and resets; see [`cells::types::counter`].
//!
//! | what is applied | the race | what was reset |
//! |---|---|---|
//! | a removal or an overwrite | an entry that it saw is still live | the totals that it carries |
//! | a clear | it covers a logged increment's predecessor | the totals before that increment |
//! | an increment | a logged reset names or covers its predecessor | the totals before it |
//!
//! Every owner that finds a race mints a floor, so nobody waits for an absent one. The log has what
//! is needed, because an operation stays in it until all that is concurrent has arrived. Only where
//! that does not hold is the absence of an entry evidence of its reset: otherwise one lost row
//! would reset the counter everywhere.
//!
//! Spent entries are only noted here. Whether the replica may remove them is the node's decision.

use std::collections::{BTreeMap, BTreeSet};

use causality::{Actor, Clock, Dot, Dots, Millis};
use cells::types::birth::{self, Ties};
use cells::types::counter::{self, Increment, Observed};
use cells::{
    Body, Cell, CellAddress, Draft, Family, KeyAddress, Keyspace, Op, OwnedCellAddress, OwnedOp,
};
use storage::{Row, ScanControl, Store};

use super::logouts::Logouts;
use crate::error::ReplicaError;
use crate::format::decode_cell;
use crate::format::layout::{REGISTER, group_of};
use crate::mutation::Mutation;
use crate::repair::scrub::is_clear_of;
use crate::replica::Replica;

/// The most cells that one call settles.
const SETTLED_COUNT_MAX: usize = 1_024;

/// The most cells with spent entries that are remembered. The walk over all keys finds the others.
const SPENT_COUNT_MAX: usize = 16_384;

/// The most suspicions that wait with their keys. Further ones add to the count of an earlier one.
const SUSPICIONS_COUNT_MAX: usize = 16_384;

/// A sign that a race has cost a key an acknowledged write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suspicion {
    /// What may have happened.
    pub kind: Suspected,
    /// The keyspace of the key.
    pub keyspace: Keyspace,
    /// The key.
    pub key: Vec<u8>,
    /// How many times.
    pub count: u64,
}

/// What a race may have done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Suspected {
    /// A reset or a logout is undone: the race was found only after the logs were truncated.
    UncheckedDelete,
    /// A session was ended because its value was gone, and the log no longer showed why. It may
    /// only have expired, or have been evicted.
    PresumedLogout,
    /// A setting has arrived, and these things that it names are gone.
    LateSetting(Ties),
}

/// The races that have been found and not settled yet.
#[derive(Debug, Default)]
pub(crate) struct Races {
    /// What resets have seen of each counter.
    reset: BTreeMap<OwnedCellAddress, Observed>,
    /// The log is searched for all of these at once.
    unexplained: Vec<Unexplained>,
    pub(crate) logouts: Logouts,
    spent: BTreeSet<OwnedCellAddress>,
    suspicions: Vec<Suspicion>,
}

/// An increment whose predecessor was not live when it arrived.
#[derive(Debug)]
struct Unexplained {
    address: OwnedCellAddress,
    actor: Actor,
    removed: Dots,
    increment: Increment,
}

impl Races {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.reset.is_empty()
            && self.unexplained.is_empty()
            && self.logouts.is_empty()
            && self.suspicions.is_empty()
    }

    /// Notes a cell that needs to be settled.
    fn note(&mut self, address: CellAddress<'_>) -> &mut Observed {
        self.reset.entry(address.into()).or_default()
    }

    /// Notes a cell that has a spent entry.
    pub(crate) fn note_spent(&mut self, address: CellAddress<'_>) {
        if self.spent.len() < SPENT_COUNT_MAX {
            self.spent.insert(address.into());
        }
    }

    pub(crate) fn suspect(&mut self, kind: Suspected, key: KeyAddress<'_>, count: u64) {
        if count == 0 {
            return;
        }
        if self.suspicions.len() >= SUSPICIONS_COUNT_MAX
            && let Some(alike) = self
                .suspicions
                .iter_mut()
                .rev()
                .find(|it| std::mem::discriminant(&it.kind) == std::mem::discriminant(&kind))
        {
            alike.count += count;
            return;
        }
        let KeyAddress { keyspace, key } = key;
        self.suspicions.push(Suspicion { kind, keyspace, key: key.to_vec(), count });
    }

    /// Takes over the races of a staged replica.
    pub(crate) fn extend(&mut self, other: Self) {
        for (address, reset) in other.reset {
            self.reset.entry(address).or_default().join(&reset);
        }
        self.unexplained.extend(other.unexplained);
        self.logouts.extend(other.logouts);
        self.spent.extend(other.spent);
        self.suspicions.extend(other.suspicions);
    }
}

/// The births of the entries in a cell that a clear does not cover, but may have seen a part of.
pub(crate) fn survivors<'c>(
    address: CellAddress<'_>,
    cell: &'c Cell<'_>,
    covered: &'c Clock,
) -> impl Iterator<Item = Dot> + 'c {
    let versions =
        if address.family().is_some_and(Family::has_counters) { &cell.live[..] } else { &[] };
    let left =
        versions.iter().filter(|it| counter::is_entry(it.payload) && !covered.contains(it.dot));
    let entries = left.filter_map(|version| Increment::of_payload(version.payload));
    entries.filter(|entry| !entry.is_first()).map(|entry| entry.birth)
}

impl Replica {
    /// Whether [`Self::settle_races`] has something to look at.
    #[must_use]
    #[inline]
    pub fn has_races(&self) -> bool {
        !self.races.is_empty()
    }

    /// Returns what the races since the last call may have cost.
    pub fn take_suspicions(&mut self) -> Vec<Suspicion> {
        std::mem::take(&mut self.races.suspicions)
    }

    /// Whether [`Self::next_sweep`] has something to look at.
    #[must_use]
    #[inline]
    pub fn has_spent_entries(&self) -> bool {
        !self.races.spent.is_empty()
    }

    /// Drafts the removal of the next cell's spent entries. It may be minted only while this
    /// replica has the causes of all its operations. An unreadable row is left to verification.
    pub fn next_sweep(&mut self, store: &mut dyn Store) -> Option<(OwnedCellAddress, Draft)> {
        loop {
            let address = self.races.spent.pop_first()?;
            let Ok(row) = self.read_row(store, address.borrow()) else { continue };
            let Ok(cell) = self.decode_row(&row) else { continue };
            if let Some(removal) = counter::sweep(&address.column, &cell)
                && !self.is_mutated(Mutation::SpentKept)
            {
                let mut draft = Draft::new(self.next_dot());
                draft.push(removal);
                return Some((address, draft));
            }
        }
    }

    /// Mints the floors for some races that were found, and removes values that were logged out.
    /// Call it in the turn that has applied operations, until it returns nothing. What fails is
    /// tried again then.
    pub fn settle_races(&mut self, store: &mut dyn Store, now: Millis) -> Vec<OwnedOp> {
        let mut minted = Vec::new();
        if self.check_serving().is_err() {
            return minted;
        }
        // An unreadable record is left to verification, and holds up no other race.
        let _ = self.explain_increments(store);
        let mut postponed = Races::default();
        while minted.len() < SETTLED_COUNT_MAX
            && let Some((address, reset)) = self.races.reset.pop_first()
        {
            if self.settle_cell(store, now, (address.borrow(), &reset), &mut minted).is_err() {
                postponed.reset.insert(address, reset);
            }
        }
        self.races.extend(postponed);
        self.settle_logouts(store, now, SETTLED_COUNT_MAX, &mut minted);
        minted
    }

    fn settle_cell(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        (address, reset): (CellAddress<'_>, &Observed),
        minted: &mut Vec<OwnedOp>,
    ) -> Result<(), ReplicaError> {
        let row = self.read_row(store, address)?;
        let floors = counter::floors(address.column, &self.decode_row(&row)?, reset);
        // A malformed counter is left to an operator.
        for floor in floors.unwrap_or_default() {
            minted.push(self.mint(store, now, address.key, floor)?);
        }
        Ok(())
    }

    /// Notes the cells of a key that have spent entries: those of a snapshot, or from before a
    /// crash.
    ///
    /// # Errors
    /// The store failed.
    pub fn find_spent(
        &mut self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
    ) -> Result<(), ReplicaError> {
        let from = Row { shard: self.rows, group: &group_of(key), column: REGISTER };
        Ok(store.scan_group(from, &mut |column, bytes| {
            let Some(family) = Family::of_column(column) else { return ScanControl::Stop };
            if decode_cell(bytes).is_ok_and(|cell| counter::has_spent(Some(family), &cell)) {
                self.races.note_spent(CellAddress { key, column });
            }
            ScanControl::Continue
        })?)
    }

    /// Notes the race that an operation reveals in the cell that it is about to change.
    #[inline]
    pub(crate) fn note_race(&mut self, cell: &Cell<'_>, op: &Op<'_>) {
        if !op.totals.is_empty() {
            self.note_reset(cell, op);
        } else if let Body::Insert(insert) = &op.body
            && counter::is_entry(insert.payload)
            && op.removed.iter().all(|dot| cell.version(*dot).is_none())
        {
            self.note_increment(cell, op);
        } else if op.dot.actor != self.me {
            let ties = birth::loose_ties(cell, op);
            if !ties.is_empty() {
                self.races.suspect(Suspected::LateSetting(ties), op.cell.key, 1);
            }
        }
    }

    fn note_reset(&mut self, cell: &Cell<'_>, op: &Op<'_>) {
        let mut left = cell.live.iter().filter(|version| !op.removed.contains(&version.dot));
        if left.any(|version| counter::is_entry(version.payload))
            && op.cell.family().is_some_and(Family::has_counters)
            && !self.is_mutated(Mutation::TotalsIgnored)
            && let Ok(seen) = Observed::decode(op.totals)
        {
            self.races.note(op.cell).join(&seen);
        }
    }

    fn note_increment(&mut self, cell: &Cell<'_>, op: &Op<'_>) {
        let Some(increment) = Increment::of(op).filter(|it| !it.is_first()) else { return };
        if self.is_mutated(Mutation::IncrementUnchecked) {
            return;
        }
        let any = |holds: &dyn Fn(Dot) -> bool| op.removed.iter().copied().any(holds);
        let was_here = any(&|dot| self.state.is_applied(dot));
        let is_absent = was_here && !increment.has_entry_in(cell) && !self.has_losses();
        // One that has a new dot was minted long before that. A majority has logged those of a
        // shared writer, so they keep theirs.
        let is_log_whole = || {
            (op.dot.actor == increment.birth.actor || increment.writer.is_some())
                && self.logs_all_concurrent_with(op.dot.actor)
                && !self.is_mutated(Mutation::AbsenceIsEvidence)
                || self.is_mutated(Mutation::AbsenceIsNoEvidence)
        };
        if any(&|dot| self.state.clears.cover(op.cell.key, dot)) || is_absent && !is_log_whole() {
            self.races.note(op.cell).include_predecessor(increment);
        } else if was_here || any(&|dot| cell.gone.contains(&dot)) {
            let (address, removed) = (op.cell.into(), op.removed.into());
            let actor = op.dot.actor;
            self.races.unexplained.push(Unexplained { address, actor, removed, increment });
        } else if self.state.is_applied(increment.birth) && !increment.has_entry_in(cell) {
            // It has overtaken the increment that raced a reset here. If a snapshot brings that
            // one, nothing shows the race any more.
            marks::hit!(increment_overtook_its_race);
            self.races.suspect(Suspected::UncheckedDelete, op.cell.key, 1);
        }
    }

    /// Returns those of some dots whose logged operations touch the keys; the empty key stands for
    /// its keyspace. Unlike the exchange, it passes over an entry that the log has lost.
    pub(super) fn search_log(
        &mut self,
        store: &mut dyn Store,
        dots: &Clock,
        keys: &[KeyAddress<'_>],
    ) -> Result<Vec<Dot>, ReplicaError> {
        if keys.iter().all(|key| !key.key.is_empty()) {
            let indexed = self.group_by_key(store, dots, keys)?;
            if indexed.is_some() || self.is_mutated(Mutation::GapEndsSearch) {
                return Ok(indexed.into_iter().flatten().flat_map(|(_, dots)| dots).collect());
            }
        }
        let keys = BTreeSet::from_iter(keys.iter().copied());
        let mut found = Vec::new();
        let mut record = Vec::new();
        for dot in dots.dots() {
            let Some(cell) = self.logged_cell(store, dot, &mut record)? else { continue };
            let whole = KeyAddress { key: &[], ..cell.key };
            let is_flush = cell.key == whole && keys.iter().any(|it| it.keyspace == whole.keyspace);
            if is_flush || keys.contains(&cell.key) || keys.contains(&whole) {
                found.push(dot);
            }
        }
        Ok(found)
    }

    /// Looks in the log for resets of the predecessors of the unexplained increments.
    fn explain_increments(&mut self, store: &mut dyn Store) -> Result<(), ReplicaError> {
        let mut all = std::mem::take(&mut self.races.unexplained);
        all.sort_unstable_by_key(|one| one.actor);
        // Noting a reset twice changes nothing.
        self.note_logged_resets(store, &all).inspect_err(|_| self.races.unexplained = all)
    }

    fn note_logged_resets(
        &mut self,
        store: &mut dyn Store,
        all: &[Unexplained],
    ) -> Result<(), ReplicaError> {
        for same in all.chunk_by(|one, other| one.actor == other.actor) {
            // An actor does not continue an entry that it has reset, and a hot counter has many of
            // its increments in the log.
            let mut others = self.logged_dots();
            others.remove(same[0].actor);
            let keys: Vec<_> = same.iter().map(|one| one.address.borrow().key).collect();
            let (mut named, mut clears) = (Vec::new(), Vec::new());
            for dot in self.search_log(store, &others, &keys)? {
                self.read_logged(store, dot, |op| match &op.body {
                    Body::Clear(covered) => {
                        clears.push((OwnedCellAddress::from(op.cell), covered.as_ref().clone()));
                    }
                    _ if Increment::of(op).is_some() => {}
                    _ => named.extend_from_slice(op.removed),
                })?;
            }
            named.sort_unstable();
            for Unexplained { address, removed, increment, .. } in same {
                let is_reset = |dot: &Dot| {
                    let is_cover = |(clear, covered): &(OwnedCellAddress, Clock)| {
                        is_clear_of(clear.borrow(), address.borrow()) && covered.contains(*dot)
                    };
                    named.binary_search(dot).is_ok() || clears.iter().any(is_cover)
                };
                if removed.iter().any(is_reset) {
                    self.races.note(address.borrow()).include_predecessor(*increment);
                }
            }
        }
        Ok(())
    }

    /// Looks in the log for the increments that a clear has not seen, if entries have survived it.
    pub(crate) fn note_races_of_clear(
        &mut self,
        store: &mut dyn Store,
        (key, covered): (KeyAddress<'_>, &Clock),
        survivors: &[Dot],
    ) -> Result<(), ReplicaError> {
        if survivors.is_empty() || self.is_mutated(Mutation::ClearUnchecked) {
            return Ok(());
        }
        let unseen = self.logged_dots().difference(covered);
        let mut explained = Vec::new();
        for dot in self.search_log(store, &unseen, &[key])? {
            let raced = self.read_logged(store, dot, |op| {
                let is_cut = op.removed.iter().any(|dot| covered.contains(*dot));
                let increment = Increment::of(op).filter(|_| is_cut)?;
                Some((OwnedCellAddress::from(op.cell), increment))
            })?;
            if let Some((address, increment)) = raced.flatten() {
                self.races.note(address.borrow()).include_predecessor(increment);
                explained.push(increment.birth);
            }
        }
        explained.sort_unstable();
        let raced = survivors.iter().filter(|birth| covered.contains(**birth));
        let unchecked = raced.filter(|birth| explained.binary_search(birth).is_err());
        self.races.suspect(Suspected::UncheckedDelete, key, unchecked.count() as u64);
        Ok(())
    }
}
