//! Anti-entropy by operations: one replica sends its clock, the other the missing operations.
//!
//! Operations travel in groups: all that the receiver misses on one cell, with the evidence for
//! every removal. Nothing is ever inferred from absence. The source keeps no session: a receiver
//! that applied half an answer asks again with its new clock.

use std::collections::BTreeMap;

use causality::{Clock, Dot, Dots, Millis, Sealed};
use cells::types::counter::{Increment, is_entry};
use cells::{Cell, CellAddress, Family, OwnedBody, OwnedCellAddress, OwnedOp};
use codec::Coded;
use storage::{Row, Store};
use wire::shard::{Group, Member, OpsRequest, OpsResponse, Remaining, SealedPart};
use xxhash_rust::xxh3::xxh3_64;

use crate::error::ReplicaError;
use crate::format::layout::group_of;
use crate::mutation::Mutation;
use crate::replica::{Condition, Replica};

/// The result of applying groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedGroups {
    /// The newly applied operations.
    pub applied: Vec<Dot>,
    /// How many were already applied.
    pub known_count: usize,
    /// Some were refused because their actor is being sealed, so the local cells are incomplete.
    pub is_refused: bool,
}

/// The missing dots on each cell, clears first.
pub(crate) type Missing = BTreeMap<(Order, OwnedCellAddress), Dots>;

/// The dots that a requester has not applied.
pub(crate) enum Missed {
    /// The dots, and the local retired actors if the requester's differ.
    These { dots: Clock, sealed: Option<Sealed> },
    /// The retired actors differ, and the requester sent only their hash.
    Unknown,
}

/// The order of groups. Clears come first: they are the evidence for the versions they cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Order {
    Clear,
    Cell,
    /// Deliberately wrong; used only by a mutation test.
    AfterCells,
}

impl Replica {
    /// Builds a request for all operations that this replica lacks.
    #[must_use]
    pub fn groups_request(&self, budget: u32, sealed: SealedDetail) -> OpsRequest {
        let sealed = match sealed {
            SealedDetail::Hash => SealedPart::Hash(sealed_hash(&self.state.sealed)),
            SealedDetail::Whole => SealedPart::Whole(self.state.sealed.clone()),
        };
        OpsRequest {
            applied: self.without_proposed(self.state.applied.clone()),
            sealed,
            horizon: self.state.horizon,
            budget,
        }
    }

    /// Answers a request for missing operations.
    ///
    /// A quarantined replica answers too: every removal it sends is proven.
    ///
    /// # Errors
    /// The store failed.
    pub fn serve_groups(
        &self,
        store: &mut dyn Store,
        query: &OpsRequest,
    ) -> Result<OpsResponse, ReplicaError> {
        self.build_response(store, query, None)
    }

    /// Like [`Replica::serve_groups`], but skips cells whose missing operations were all minted at
    /// or after `moment`: those are probably in flight.
    ///
    /// Any other cell is sent with all its missing operations, or its dead versions would lack
    /// evidence.
    ///
    /// # Errors
    /// As [`Replica::serve_groups`].
    pub fn serve_settled_groups(
        &self,
        store: &mut dyn Store,
        query: &OpsRequest,
        moment: Millis,
    ) -> Result<OpsResponse, ReplicaError> {
        self.build_response(store, query, Some(moment))
    }

    fn build_response(
        &self,
        store: &mut dyn Store,
        query: &OpsRequest,
        moment: Option<Millis>,
    ) -> Result<OpsResponse, ReplicaError> {
        let (missing_dots, sealed_here) = match self.missed(query) {
            Missed::Unknown => return Ok(OpsResponse::SealedNeeded),
            Missed::These { dots, sealed } => (dots, sealed),
        };
        let is_settled = |dot: Dot| moment.is_none_or(|moment| self.is_before(dot, moment));
        let mut missing = Missing::new();
        if first_dots(&missing_dots).any(is_settled) {
            let Some(found) = self.group_by_cell(store, &missing_dots, |_| true)? else {
                return Ok(OpsResponse::SnapshotNeeded);
            };
            missing = found;
            // Clears are always sent: they are the only evidence for the versions they removed.
            missing.retain(|(order, _), dots| {
                *order == Order::Clear || dots.iter().any(|dot| is_settled(*dot))
            });
        }
        let (groups, rest) = self.build_groups(store, missing, query.budget)?;
        let horizon = self.state.horizon;
        Ok(OpsResponse::Groups { groups, rest, horizon, sealed: sealed_here })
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

    /// Applies the groups of an answer, each as one batch.
    ///
    /// # Errors
    /// `NoEvidence` after all groups were tried: everything else was applied.
    pub fn apply_groups(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        horizon: Millis,
        groups: &[Group],
    ) -> Result<AppliedGroups, ReplicaError> {
        self.check_serving()?;
        if horizon <= now {
            self.advance_horizon(store, horizon)?;
        }
        let mut outcome = AppliedGroups::default();
        let mut unproven = Vec::new();
        for group in groups {
            self.apply_group(store, now, group, &mut outcome, &mut unproven)?;
        }
        self.seal_completed(store)?;
        if unproven.is_empty() {
            Ok(outcome)
        } else {
            Err(ReplicaError::NoEvidence { dots: unproven })
        }
    }

    /// Applies one group. Members that supersede others come first and leave their evidence in the
    /// cell's gone dots. So whatever prefix of the batch survives a crash, every dead version in it
    /// has evidence.
    fn apply_group(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        group: &Group,
        outcome: &mut AppliedGroups,
        unproven: &mut Vec<Dot>,
    ) -> Result<(), ReplicaError> {
        // Increments need no evidence, and only the earliest of them can show a race with a reset.
        let has_counter = group.cell.borrow().family().is_some_and(Family::has_counters);
        let is_increment = |member: &&Member| {
            has_counter
                && matches!(&member.body, OwnedBody::Insert { payload, .. } if is_entry(payload))
        };
        let others =
            in_order_of_evidence(&group.members).into_iter().filter(|it| !is_increment(it));
        for member in group.members.iter().filter(is_increment).chain(others) {
            if self.state.is_applied(member.dot) {
                outcome.known_count += 1;
                continue;
            }
            match self.check_actor(member.dot) {
                // Left missing until the actor's sealing round is over.
                Err(ReplicaError::Frozen { .. }) => {
                    outcome.is_refused = true;
                    continue;
                }
                // The actor was sealed without this dot, so it is skipped.
                Err(ReplicaError::Sealed { .. }) => continue,
                other => other?,
            }
            if self.has_evidence(store, group.cell.borrow(), member.dot, &member.body.borrow())? {
                let op = OwnedOp {
                    dot: member.dot,
                    time: member.time,
                    cell: group.cell.clone(),
                    removed: member.removed.clone(),
                    totals: member.totals.clone(),
                    body: member.body.clone(),
                };
                self.check_form(&op.borrow())?;
                self.apply_new(store, now, &op.borrow())?;
                outcome.applied.push(member.dot);
            } else {
                unproven.push(member.dot);
            }
        }
        Ok(())
    }

    /// Returns false for a dead version that nothing here has superseded, cleared or expired.
    pub(super) fn has_evidence(
        &mut self,
        store: &mut dyn Store,
        cell: CellAddress<'_>,
        dot: Dot,
        body: &cells::Body<'_>,
    ) -> Result<bool, ReplicaError> {
        let cells::Body::Dead { expiry } = *body else { return Ok(true) };
        if self.is_mutated(Mutation::DeadNeedsNoEvidence) {
            return Ok(true);
        }
        if cell.is_dropped(expiry, self.state.horizon) {
            return Ok(true);
        }
        self.is_superseded(store, cell, dot)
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
            let order = match cell.family() {
                Some(Family::Clear) if self.is_mutated(Mutation::ClearsLast) => Order::AfterCells,
                Some(Family::Clear) => Order::Clear,
                _ => Order::Cell,
            };
            by_cell.entry((order, cell.into())).or_default().push(dot);
        }
        Ok(Some(by_cell))
    }

    pub(crate) fn build_groups(
        &self,
        store: &mut dyn Store,
        missing: Missing,
        budget: u32,
    ) -> Result<(Vec<Group>, Remaining), ReplicaError> {
        let mut groups = Vec::new();
        let mut size = 0;
        let mut rest = Remaining::Nothing;
        for ((_, cell), dots) in missing {
            if size >= budget as usize {
                rest = Remaining::More;
                break;
            }
            let group = self.build_group(store, cell, &dots)?;
            size += size_of_group(&group);
            groups.push(group);
        }
        Ok((groups, rest))
    }

    /// Builds the group of one cell: versions live here travel with their value, others as dead.
    fn build_group(
        &self,
        store: &mut dyn Store,
        cell: OwnedCellAddress,
        dots: &Dots,
    ) -> Result<Group, ReplicaError> {
        // A quarantined replica ignores its rows and sends operations as logged. Whatever
        // superseded them is in the same group, or the receiver has it already.
        let is_trusted = self.condition != Condition::Quarantined;
        let row = if is_trusted { self.read_row(store, cell.borrow())? } else { vec![0] };
        let stored = self.decode_row(&row)?;
        let mut members = Vec::with_capacity(dots.len());
        for &dot in dots {
            let member = self.read_logged(store, dot, |op| {
                let body =
                    if is_trusted { body_to_send(op, &stored) } else { OwnedOp::from(op).body };
                let (removed, totals) = (op.removed.into(), op.totals.into());
                Member { dot, time: op.time, removed, totals, body }
            })?;
            members.push(member.expect("the entry was read when the missing dots were sorted"));
        }
        Ok(Group { cell, members })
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

fn body_to_send(op: &cells::Op<'_>, stored: &Cell<'_>) -> OwnedBody {
    match &op.body {
        // The receiver may have reset its predecessor, and then needs the totals before it.
        cells::Body::Insert(_) if Increment::of(op).is_some() => OwnedOp::from(op).body,
        // A version that arrived dead may have been reinstated since.
        cells::Body::Insert(_) | cells::Body::Dead { .. } => match stored.version(op.dot) {
            Some(version) => {
                OwnedBody::Insert { payload: version.payload.into(), expiry: version.expiry }
            }
            None => OwnedBody::Dead { expiry: op.body.expiry() },
        },
        cells::Body::Remove => OwnedBody::Remove,
        cells::Body::Clear(covered) => OwnedBody::Clear(covered.as_ref().clone()),
    }
}

/// Orders members so that each comes after every member that supersedes it.
fn in_order_of_evidence(members: &[Member]) -> Vec<&Member> {
    let mut removers: BTreeMap<Dot, usize> = members.iter().map(|m| (m.dot, 0)).collect();
    for removed in members.iter().flat_map(|member| &member.removed) {
        if let Some(count) = removers.get_mut(removed) {
            *count += 1;
        }
    }
    let by_dot: BTreeMap<Dot, &Member> = members.iter().map(|m| (m.dot, m)).collect();
    let mut ready: Vec<Dot> =
        removers.iter().filter(|(_, count)| **count == 0).map(|(dot, _)| *dot).collect();
    let mut ordered = Vec::with_capacity(members.len());
    while let Some(dot) = ready.pop() {
        let member = by_dot[&dot];
        ordered.push(member);
        for removed in &member.removed {
            if let Some(count) = removers.get_mut(removed) {
                *count -= 1;
                if *count == 0 {
                    ready.push(*removed);
                }
            }
        }
    }
    // Only a forged group can have a cycle; the members in it are dropped.
    ordered
}

fn size_of_group(group: &Group) -> usize {
    let member_size = |member: &Member| {
        let payload = match &member.body {
            OwnedBody::Insert { payload, .. } => payload.len(),
            OwnedBody::Clear(covered) => clock_size(covered),
            OwnedBody::Remove | OwnedBody::Dead { .. } => 0,
        };
        20 + payload + member.totals.len() + 4 * member.removed.len()
    };
    let cell = group.cell.key.len() + group.cell.column.len() + 8;
    cell + group.members.iter().map(member_size).sum::<usize>()
}

fn clock_size(clock: &Clock) -> usize {
    clock.actor_count() * 14 + clock.run_count() * 4
}
