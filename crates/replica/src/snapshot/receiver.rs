//! The receiver's side of a snapshot sync: staged, then published atomically.
//!
//! Used when the log no longer has the missing operations, and by replicas that start empty. The
//! replica accepts no other changes meanwhile, so the comparison is still valid at publication.
//! Publishing treats absence at the source as deletion. That is safe only because the snapshot is
//! frozen and verified, and because clock and cells are published together.

use std::collections::BTreeMap;

use causality::{Clock, Counters, Dot, Millis};
use cells::{Cell, CellAddress, CellHash, Family, OwnedCellAddress, Version, element_digest};
use merkle::HashRange;
use storage::{ScanControl, Store};
use wire::shard::{CellsResponse, SnapshotOpened, StateCell};

use crate::error::ReplicaError;
use crate::format::layout::{is_cell_column, scan_keys};
use crate::mutation::Mutation;
use crate::replica::{Condition, Replica};
use crate::snapshot::source::snapshot_digest_of_gone;
use crate::write::pending_clears::Clear;

/// The staged data of a snapshot sync.
#[derive(Debug)]
pub struct StagedSnapshot {
    opened: SnapshotOpened,
    /// The completed ranges, disjoint: first hash to last hash.
    ranges: BTreeMap<u64, u64>,
    /// The received cells, sorted by key hash first, so that a hash range is contiguous.
    staged: BTreeMap<(u64, OwnedCellAddress), StateCell>,
}

/// Every key.
pub const EVERY_KEY: HashRange = HashRange { first: 0, last: u64::MAX };

impl StagedSnapshot {
    /// Stages cells of the snapshot, with their values. The last page completes its range: any cell
    /// of that range that is not staged is absent at the source.
    ///
    /// # Errors
    /// The cells are of another snapshot or range, or do not match the digest: restart the sync.
    pub fn stage(&mut self, range: HashRange, cells: CellsResponse) -> Result<(), ReplicaError> {
        if cells.session != self.opened.session {
            return Err(ReplicaError::Unexpected("cells of another snapshot"));
        }
        if cells.cells.iter().any(|cell| !range.contains(cell.cell.borrow().key.hash())) {
            return Err(ReplicaError::Unexpected("cells of another range"));
        }
        self.staged.extend(cells.cells.into_iter().map(|cell| (place(&cell.cell), cell)));
        if cells.next.is_none() {
            if self.sum_of(range) != cells.digest {
                return Err(ReplicaError::SnapshotDamaged);
            }
            self.complete(range);
        }
        Ok(())
    }

    /// Returns the source's description of its snapshot.
    #[must_use]
    pub const fn opened(&self) -> &SnapshotOpened {
        &self.opened
    }

    /// Marks a range as complete, merging it with those it overlaps.
    fn complete(&mut self, range: HashRange) {
        let HashRange { mut first, mut last } = range;
        while let Some((before, end)) = self.ranges.range(..=last).next_back()
            && *end >= first
        {
            let (before, end) = (*before, *end);
            self.ranges.remove(&before);
            (first, last) = (first.min(before), last.max(end));
        }
        self.ranges.insert(first, last);
    }

    fn is_in_range(&self, hash: u64) -> bool {
        self.ranges.range(..=hash).next_back().is_some_and(|(_, last)| hash <= *last)
    }

    fn sum_of(&self, range: HashRange) -> u128 {
        let start = (range.first, OwnedCellAddress::default());
        let from_start = self.staged.range(start..);
        let mut sum = 0u128;
        for (_, cell) in from_start.take_while(|((hash, _), _)| *hash <= range.last) {
            let address = cell.cell.borrow();
            let hash = CellHash::new(address);
            let digests = cell.versions.iter().map(|v| element_digest(hash, v.dot));
            sum = digests.fold(sum, u128::wrapping_add);
            sum = sum.wrapping_add(snapshot_digest_of_gone(address, &cell.gone));
        }
        sum
    }

    fn staged(&self, address: &OwnedCellAddress) -> Option<&StateCell> {
        self.staged.get(&place(address))
    }
}

/// A cell's key in `staged`.
fn place(address: &OwnedCellAddress) -> (u64, OwnedCellAddress) {
    (address.borrow().key.hash(), address.clone())
}

impl Replica {
    /// Starts a snapshot sync; nothing else changes in this replica until it is published or
    /// aborted.
    ///
    /// # Errors
    /// The snapshot's horizon lies in this node's future; one side holds operations of an actor
    /// that was retired without them, which must be minted again first; or the rows here are
    /// damaged.
    pub fn begin_snapshot_sync(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        opened: SnapshotOpened,
    ) -> Result<StagedSnapshot, ReplicaError> {
        match self.check_serving() {
            // An earlier sync was dropped without an abort; this one replaces it.
            Err(ReplicaError::Fetching) => {}
            other => other?,
        }
        self.undo.settle_all();
        self.adopt_horizon(store, now, opened.horizon)?;
        if self.state.horizon != opened.horizon {
            return Err(ReplicaError::Unexpected("snapshot behind this replica's horizon"));
        }
        if let Some(dot) = self.uncounted_with(&opened) {
            return Err(ReplicaError::Sealed { dot });
        }
        self.condition = Condition::Fetching;
        Ok(StagedSnapshot { opened, ranges: BTreeMap::new(), staged: BTreeMap::new() })
    }

    /// Aborts a snapshot sync and leaves the replica unchanged.
    pub fn abort_snapshot_sync(&mut self) {
        if self.condition == Condition::Fetching {
            self.condition = Condition::Serving;
        }
    }

    /// Publishes what was staged: rows, clock and truncation points together. The clock must not be
    /// sent to peers before the store has made a checkpoint of it.
    ///
    /// # Errors
    /// The store failed midway: open the replica again from its last checkpoint.
    #[expect(clippy::needless_pass_by_value, reason = "a snapshot is published once")]
    pub fn publish(
        &mut self,
        store: &mut dyn Store,
        snapshot: StagedSnapshot,
    ) -> Result<(), ReplicaError> {
        assert_eq!(self.condition, Condition::Fetching, "published outside a snapshot sync");
        let mut theirs = snapshot.opened.applied.clone();
        snapshot.opened.sealed.add_to(&mut theirs);
        for (address, mine) in self.cells_to_join(store, &snapshot)? {
            let old = self.decode_row(&mine)?;
            let received = snapshot.staged(&address);
            let new = self.join(address.borrow(), &old, received, |dot| theirs.contains(dot));
            self.note_joined(address.borrow(), &old, &new);
            self.replace_cell(store, address.borrow(), &old, &new)?;
        }
        if !self.is_mutated(Mutation::FloorsNotRaised) {
            self.raise_truncation_points(&theirs);
        }
        self.join_clock(&snapshot.opened);
        self.drop_index();
        self.join_clears(store, &snapshot.opened)?;
        self.condition = Condition::Serving;
        for (actor, counters) in snapshot.opened.sealed.iter() {
            self.trim_clears(actor, counters);
            self.drop_lost_gone(store, actor, counters)?;
        }
        self.seal_completed(store)?;
        // Cells outside the ranges that differ may hold gone dots that are now applied.
        self.retain_gone(store, |replica, dot| !replica.is_applied(dot))
    }

    /// Finds a dot that one side has although the other sealed its actor without it.
    fn uncounted_with(&self, opened: &SnapshotOpened) -> Option<Dot> {
        let first = |actor, extra: &Counters| Some(Dot::new(actor, extra.iter().next()?));
        let here = opened.sealed.iter().find_map(|(actor, theirs)| {
            first(actor, &self.state.counters(actor).difference(theirs))
        });
        let there = || {
            self.state.sealed.iter().find_map(|(actor, mine)| {
                first(actor, &opened.applied.get(actor)?.difference(mine))
            })
        };
        here.or_else(there)
    }

    /// The cells that either side holds in the ranges that differ, with the rows held here.
    fn cells_to_join(
        &self,
        store: &mut dyn Store,
        snapshot: &StagedSnapshot,
    ) -> Result<BTreeMap<OwnedCellAddress, Vec<u8>>, ReplicaError> {
        let absent = || vec![0];
        let mut rows: BTreeMap<OwnedCellAddress, Vec<u8>> =
            snapshot.staged.keys().map(|(_, cell)| (cell.clone(), absent())).collect();
        scan_keys(store, self.shard, &[], &mut |row, (key, hash), bytes| {
            if is_cell_column(row.column) && snapshot.is_in_range(hash) {
                let cell = CellAddress { key, column: row.column };
                rows.insert(cell.into(), bytes.to_vec());
            }
            ScanControl::Continue
        })?;
        Ok(rows)
    }

    /// Joins one cell: a version held by one side stays unless the other side knows its dot.
    fn join<'a>(
        &self,
        address: CellAddress<'_>,
        mine: &Cell<'a>,
        received: Option<&'a StateCell>,
        is_known_there: impl Fn(Dot) -> bool,
    ) -> Cell<'a> {
        let mut joined = mine.clone();
        let gone_there = |dot: Dot| received.is_some_and(|received| received.gone.contains(&dot));
        let live_there = |dot: Dot| {
            received.is_some_and(|received| received.versions.iter().any(|v| v.dot == dot))
        };
        joined.live.retain(|version| {
            live_there(version.dot) || !(is_known_there(version.dot) || gone_there(version.dot))
        });
        let is_clearable = address.family().is_none_or(Family::is_clearable);
        for version in received.map(|received| &received.versions[..]).unwrap_or_default() {
            let is_known_here = self.state.is_applied(version.dot)
                || (!self.is_mutated(Mutation::JoinIgnoresGone)
                    && mine.gone.contains(&version.dot))
                || (is_clearable
                    && !self.is_mutated(Mutation::JoinIgnoresClears)
                    && self.state.clears.cover(address.key, version.dot));
            let Some(payload) = version.payload.as_deref() else { continue };
            // A faulty source may send a version twice; that must not panic.
            if !is_known_here && joined.version(version.dot).is_none() {
                let (dot, time, expiry) = (version.dot, version.time, version.expiry);
                joined.put(Version { dot, time, expiry, payload });
            }
        }
        for dot in received.map(|received| &received.gone[..]).unwrap_or_default() {
            if !self.state.is_applied(*dot) && !self.state.sealed.is_retired(dot.actor) {
                joined.mark_gone(*dot);
            }
        }
        joined.gone.retain(|dot| !is_known_there(*dot));
        joined
    }

    /// Raises the truncation points over the dots that arrived without log entries.
    fn raise_truncation_points(&mut self, theirs: &Clock) {
        let mine = self.state.whole_clock();
        for (actor, counters) in theirs.difference(&mine).iter() {
            // This node's own operations may come back, and other owners still lack them.
            if actor.node() == self.me.node() {
                self.state.unconfirmed.insert(actor, self.confirmed_through(actor));
            }
            self.state.raise_floor(actor, counters.highest());
        }
    }

    fn join_clock(&mut self, opened: &SnapshotOpened) {
        self.state.applied.union(&opened.applied);
        for (actor, counters) in opened.sealed.iter() {
            self.state.sealed.insert(actor, counters.clone());
            self.state.freezes.remove(&actor);
        }
        // An actor may be sealed on one side only. The sealed set wins: it is complete.
        let sealed: Vec<_> = self.state.sealed.iter().map(|(actor, _)| actor).collect();
        for actor in sealed {
            self.state.applied.remove(actor);
        }
    }

    fn join_clears(
        &mut self,
        store: &mut dyn Store,
        opened: &SnapshotOpened,
    ) -> Result<(), ReplicaError> {
        self.changes.note_any();
        for clear in &opened.clears {
            let clear = Clear {
                keyspace: clear.cell.keyspace,
                key: clear.cell.key.to_vec(),
                dot: clear.dot,
                covered: clear.covered.clone(),
            };
            self.drop_covered(store, &clear, &[])?;
            self.state.clears.add(clear);
        }
        self.retire_clears();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ranges may complete in any order.
    #[test]
    fn overlapping_and_adjacent_complete_ranges_are_merged() {
        for seed in 0..200 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let opened = SnapshotOpened {
                session: wire::shard::SnapshotId(1),
                applied: Clock::default(),
                sealed: causality::Sealed::default(),
                horizon: Millis(0),
                clears: Vec::new(),
                digest: 0,
                element_count: 0,
            };
            let mut snapshot =
                StagedSnapshot { opened, ranges: BTreeMap::new(), staged: BTreeMap::new() };
            let mut added = Vec::new();
            for _ in 0..rng.usize(0..8) {
                let first = rng.u64(0..60);
                let range = HashRange { first, last: first + rng.u64(0..8) };
                snapshot.complete(range);
                added.push(range);
                for hash in 0..80 {
                    let is_in = added.iter().any(|range| range.contains(hash));
                    assert_eq!(snapshot.is_in_range(hash), is_in, "seed {seed}: {hash} {added:?}");
                }
            }
        }
    }
}
