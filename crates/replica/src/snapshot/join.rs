//! Joining a pinned checkpoint of this replica into a staged one, cell by cell.
//!
//! It is needed when the snapshot lacks operations that are in no log here. A version that one side
//! holds stays unless the other side knows its dot. Until the last step the staged rows belong to
//! no clock.

use std::collections::BTreeMap;

use causality::Dot;
use cells::types::counter::Increment;
use cells::types::logins;
use cells::{Cell, CellAddress, Family};
use storage::{Row, RowKey, ScanControl, Store};

use super::receiver::check_counted;
use super::{SnapshotSync, Stage};
use crate::error::ReplicaError;
use crate::format::Saved;
use crate::format::layout::{REGISTER, is_cell_column, scan_cells, split_group};
use crate::mutation::Mutation;
use crate::repair::scrub::{Digests, Scrubbed};
use crate::replica::Replica;
use crate::state::DurableState;
use crate::tracking::races::Suspected;

/// The bytes of rows that count as one operation of a step.
const OP_SIZE: u64 = 256;
/// The row of a cell that is absent.
const ABSENT: &[u8] = &[0];

/// A join under way.
#[derive(Debug)]
pub(super) struct Joining {
    /// The state of the pinned checkpoint, and the sums of its cells so far.
    local: DurableState,
    digests: Digests,
    next: RowKey,
}

/// The staged and the local row of some cells.
type Pairs = BTreeMap<RowKey, [Option<Vec<u8>>; 2]>;

impl Replica {
    /// Joins the next cells; `blob` is the pinned state.
    pub(super) fn join_step(
        &mut self,
        store: &mut dyn Store,
        sync: &mut SnapshotSync,
        blob: &[u8],
    ) -> Result<(), ReplicaError> {
        let (Stage::Joining(joining), Some(staged), Some(pin)) =
            (&mut sync.stage, &mut sync.staged, sync.pin)
        else {
            unreachable!("a join has its rows and its pin");
        };
        let joining = match joining {
            Some(joining) => joining,
            None => {
                let saved = Saved::from_bytes(blob).map_err(|source| self.damaged("state", source));
                let (local, digests, next) = (saved?.state, Digests::default(), RowKey::default());
                check_counted(&local, &staged.state)?;
                staged.advance_horizon(store, local.horizon)?;
                joining.insert(Box::new(Joining { local, digests, next }))
            }
        };
        let size = usize::try_from(self.settings.sync_step_count * OP_SIZE).unwrap_or(usize::MAX);
        let from = Row { shard: self.rows, group: &joining.next.0, column: &joining.next.1 };
        let mut pairs = Pairs::new();
        let end = store
            .scan_pinned(pin, from, size, &mut |row, bytes| note(&mut pairs, row, 1, bytes))?;
        let end = read_staged(store, Row { shard: staged.rows, ..from }, end, size, &mut pairs)?;
        for ((group, column), rows) in &pairs {
            let (key, key_hash) = split_group(group).expect("only cells are noted");
            let address = CellAddress { key, column };
            let [old, local] = rows.each_ref().map(|row| row.as_deref().unwrap_or(ABSENT));
            let (old, local) = (self.decode_row(old)?, self.decode_row(local)?);
            joining.digests.add(&joining.local, address, key_hash, &local);
            let new = staged.join(address, &old, &local, &joining.local);
            for side in [(&old, &staged.state), (&local, &joining.local)] {
                let count =
                    count_reset(address, &new, side) + count_logged_out(address, &new, side);
                staged.races.suspect(Suspected::UncheckedDelete, key, count);
            }
            staged.replace_cell(store, address, &old, &new)?;
        }
        if let Some(end) = end {
            joining.next = end;
            return Ok(());
        }
        if joining.digests.judge(&joining.local) != Scrubbed::Sound {
            return Err(self.damaged("rows", codec::DecodeError::Inconsistent("digest")));
        }
        staged.join_state(store, &joining.local)?;
        sync.repin(store, None);
        sync.stage = Stage::Replaying;
        Ok(())
    }

    /// Joins one cell with the cell of another state.
    fn join<'a>(
        &self,
        address: CellAddress<'_>,
        mine: &Cell<'a>,
        theirs: &Cell<'a>,
        there: &DurableState,
    ) -> Cell<'a> {
        let mut joined = mine.clone();
        let is_over_there = |dot: Dot| there.is_applied(dot) || theirs.gone.contains(&dot);
        joined.live.retain(|one| theirs.version(one.dot).is_some() || !is_over_there(one.dot));
        let is_clearable = address.family().is_none_or(Family::is_clearable);
        for version in &theirs.live {
            let is_known_here = self.state.is_applied(version.dot)
                || (!self.is_mutated(Mutation::JoinIgnoresGone)
                    && mine.gone.contains(&version.dot))
                || (is_clearable
                    && !self.is_mutated(Mutation::JoinIgnoresClears)
                    && self.state.clears.cover(address.key, version.dot));
            if !is_known_here && !address.is_dropped(version.expiry, self.state.horizon) {
                joined.put(*version);
            }
        }
        for dot in &theirs.gone {
            if !self.state.is_applied(*dot) && !self.state.sealed.is_retired(dot.actor) {
                joined.mark_gone(*dot);
            }
        }
        joined.gone.retain(|dot| !there.is_applied(*dot));
        joined
    }

    /// Joins the clock and the pending clears, once all cells are joined.
    fn join_state(
        &mut self,
        store: &mut dyn Store,
        there: &DurableState,
    ) -> Result<(), ReplicaError> {
        // An actor that is sealed only there is sealed here when the state is handed over.
        for (actor, counters) in there.whole_clock().iter() {
            if !self.state.sealed.is_retired(actor) {
                self.state.applied.insert_all(actor, counters);
            }
        }
        for clear in there.clears.iter() {
            self.drop_covered(store, clear, &[])?;
            self.state.clears.add(clear.clone());
        }
        for (actor, counters) in self.state.sealed.clone().iter() {
            self.trim_clears(actor, counters);
        }
        Ok(())
    }
}

/// Counts the entries of a joined cell that one side had reset. Only a log says how far.
fn count_reset(
    address: CellAddress<'_>,
    joined: &Cell<'_>,
    (side, state): (&Cell<'_>, &DurableState),
) -> u64 {
    let entries = joined.live.iter().filter_map(|one| Increment::of_payload(one.payload));
    // An unordered replica may have had a later version of the entry, and never its first.
    let was_there = |birth: Dot| {
        let follows = |dot: &Dot| dot.actor == birth.actor && dot.counter >= birth.counter;
        state.is_applied(birth) || side.gone.iter().any(follows)
    };
    let reset = entries.filter(|entry| was_there(entry.birth) && !entry.has_entry_in(side));
    if address.family().is_some_and(Family::has_counters) { reset.count() as u64 } else { 0 }
}

/// Counts a joined string with a login that one side had removed. Only a log says whether that was
/// a logout.
fn count_logged_out(
    address: CellAddress<'_>,
    joined: &Cell<'_>,
    (side, state): (&Cell<'_>, &DurableState),
) -> u64 {
    let is_removed =
        |login: &Dot| state.is_applied(*login) && !logins::of_cell(side).contains(login);
    u64::from(address.column == REGISTER && logins::of_cell(joined).iter().any(is_removed))
}

/// Adds the staged cells before `end`, or about `size` bytes of them. Returns the end of what both
/// sides have read; cells beyond it are taken out.
fn read_staged(
    store: &mut dyn Store,
    from: Row<'_>,
    mut end: Option<RowKey>,
    mut size: usize,
    pairs: &mut Pairs,
) -> Result<Option<RowKey>, ReplicaError> {
    scan_cells(store, from, &mut |row, _, bytes| {
        let is_at_end = |(group, column): &RowKey| (row.group, row.column) >= (group, column);
        if end.as_ref().is_some_and(is_at_end) {
            return ScanControl::Stop;
        }
        if size == 0 {
            end = Some((row.group.to_vec(), row.column.to_vec()));
            return ScanControl::Stop;
        }
        size = size.saturating_sub(row.group.len() + row.column.len() + bytes.len());
        note(pairs, row, 0, bytes);
        ScanControl::Continue
    })?;
    end.iter().for_each(|end| drop(pairs.split_off(end)));
    Ok(end)
}

fn note(pairs: &mut Pairs, row: Row<'_>, side: usize, bytes: &[u8]) {
    if split_group(row.group).is_some() && is_cell_column(row.column) {
        let pair = pairs.entry((row.group.to_vec(), row.column.to_vec())).or_default();
        pair[side] = Some(bytes.to_vec());
    }
}
