//! Touches that have outlived a concurrent removal of their value; see [`cells::types::register`].
//!
//! The replica only finds them. Its node removes them, because it alone can send the removal on.

use causality::{Dot, Dots};
use cells::types::register::{self, Held};
use cells::{Cell, CellAddress, Change, Keyspace, Op, OwnedCellAddress, Version};
use storage::Store;
use wire::shard::StateCell;

use crate::replica::Replica;

/// The orphans that were found and not yet taken.
pub(crate) type Orphans = Vec<(OwnedCellAddress, Dots)>;

impl Replica {
    /// Returns the removals of the orphans found since the last call, each with its key.
    pub fn take_orphans(&mut self, store: &mut dyn Store) -> Vec<(Keyspace, Box<[u8]>, Change)> {
        if self.orphans.is_empty() || self.check_serving().is_err() {
            return Vec::new();
        }
        let mut found = std::mem::take(&mut self.orphans);
        found.sort_unstable();
        let mut removals = Vec::new();
        for same in found.chunk_by(|left, right| left.0 == right.0) {
            let address = &same[0].0;
            // Unreadable rows are left to verification.
            let Ok(row) = self.read_row(store, address.borrow()) else { continue };
            let Ok(cell) = self.decode_row(&row) else { continue };
            let mut removed = cell.dots();
            removed.retain(|dot| same.iter().any(|(_, dots)| dots.contains(dot)));
            if !removed.is_empty() {
                let change = Change { column: address.column.to_vec(), removed, insert: None };
                removals.push((address.keyspace, address.key.clone(), change));
            }
        }
        removals
    }

    /// Returns the orphans that an operation reveals in the cell that it is about to change.
    pub(crate) fn orphans_by(&self, cell: &Cell<'_>, op: &Op<'_>) -> Dots {
        if !register::is_register(op.cell.family()) {
            return Dots::new();
        }
        let is_applied = |dot| self.is_applied(dot);
        let found = register::orphans(&Held { cell, is_applied, horizon: self.horizon() }, op);
        // An operation that was minted again names its first dot, which never arrives. It may
        // repeat a touch as a removal, or follow one that did, and so proves no deletion.
        let is_repeated =
            || op.removed.iter().any(|dot| !is_applied(*dot) && !self.may_arrive(*dot));
        if found.is_empty() || self.has_losses() || is_repeated() { Dots::new() } else { found }
    }

    /// Returns the orphans among the versions that joining a snapshot has left in a cell: the
    /// touches of one side whose value the other has removed.
    pub(crate) fn orphans_of_join(
        &self,
        address: CellAddress<'_>,
        (mine, joined): (&Cell<'_>, &Cell<'_>),
        received: Option<&StateCell>,
        is_known_there: impl Fn(Dot) -> bool,
    ) -> Dots {
        if !register::is_register(address.family()) || self.has_losses() {
            return Dots::new();
        }
        let mut theirs = Cell::default();
        for version in received.iter().flat_map(|received| &received.versions) {
            // Without its payload a version may be of any origin, like a malformed one.
            let payload = version.payload.as_deref().unwrap_or_default();
            let (dot, time, expiry) = (version.dot, version.time, version.expiry);
            theirs.live.push(Version { dot, time, expiry, payload });
        }
        let horizon = self.horizon();
        let here = Held { cell: mine, is_applied: |dot| self.is_applied(dot), horizon };
        let there = Held { cell: &theirs, is_applied: is_known_there, horizon };
        let is_orphan = |one: &&Version<'_>| here.has_removed(one) || there.has_removed(one);
        joined.live.iter().filter(is_orphan).map(|version| version.dot).collect()
    }

    #[inline]
    pub(crate) fn note_orphans(&mut self, address: CellAddress<'_>, orphans: &[Dot]) {
        if !orphans.is_empty() {
            self.orphans.push((address.into(), orphans.into()));
        }
    }
}
