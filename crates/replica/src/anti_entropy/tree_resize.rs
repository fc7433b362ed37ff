//! Resizing the hash tree: a deeper tree is built incrementally while writes continue. The same
//! scan verifies the rows of a replica that was opened without reading them.
//!
//! Invariant: the new sums hold exactly the cells before the scan position. Changes to those cells
//! are applied to both trees; the scan picks up later cells.

use cells::CellAddress;
use storage::{Row, RowKey, ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::decode_cell;
use crate::format::layout::{scan_cells, split_group};
use crate::repair::scrub::{Digests, Scrubbed};
use crate::replica::Replica;

/// A large cell counts once more for each this many bytes.
const CELL_SIZE: usize = 256;

/// Whether the tree's depth suits its number of elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fit {
    Good,
    NotYet,
    /// The new tree's sums differ from the old one's.
    Differs,
}

/// A deeper tree being built.
#[derive(Debug)]
pub(crate) struct TreeResize {
    digests: Digests,
    /// The cell to scan next.
    next: RowKey,
}

impl TreeResize {
    /// Returns the new sums if the cell was already scanned, so that its changes go there too.
    pub(crate) fn digests_with(
        &mut self,
        address: CellAddress<'_>,
        key_hash: u64,
    ) -> Option<&mut Digests> {
        let (key, hash) = split_group(&self.next.0)?;
        let next = (key.keyspace, hash, key.key, &self.next.1[..]);
        let is_scanned = (address.key.keyspace, key_hash, address.key.key, address.column) < next;
        is_scanned.then_some(&mut self.digests)
    }
}

impl Replica {
    /// Has [`Self::fit_tree`] verify the rows, if there are too many to scrub them at once. Returns
    /// whether there are.
    pub fn verify_in_steps(&mut self) -> bool {
        let is_large = self.state.element_count > self.settings.read_at_open_max;
        let is_stepwise = is_large && self.check_serving().is_ok();
        if is_stepwise {
            (self.resize, self.is_unverified) = (None, true);
        }
        is_stepwise
    }

    /// Resizes the tree to the number of elements, scanning at most `cells_max` cells. Returns
    /// whether it is done. The depth grows only when the elements have grown sixteenfold.
    ///
    /// # Errors
    /// The store failed, or a row is malformed; the tree is as it was.
    pub fn fit_tree(
        &mut self,
        store: &mut dyn Store,
        cells_max: usize,
    ) -> Result<bool, ReplicaError> {
        match self.resize_step(store, cells_max) {
            Ok(fit) if fit != Fit::Differs => Ok(fit == Fit::Good),
            Err(error) if !error.is_damage() => Err(error),
            // The rows do not match the tree: verify them all.
            _ => self.rebuild_tree(store).map(|()| true),
        }
    }

    fn resize_step(
        &mut self,
        store: &mut dyn Store,
        cells_max: usize,
    ) -> Result<Fit, ReplicaError> {
        let wanted = self.tree.wants_depth().or(self.is_unverified.then(|| self.tree.depth()));
        let mut resize = match (self.resize.take(), wanted) {
            (None, None) => return Ok(Fit::Good),
            (None, Some(depth)) if depth < self.tree.depth() => {
                self.tree.shrink_to(depth);
                return Ok(Fit::Good);
            }
            (None, Some(_)) => {
                TreeResize { digests: self.empty_digests(), next: RowKey::default() }
            }
            (Some(resize), _) => resize,
        };
        if !self.scan_step(store, &mut resize, cells_max)? {
            self.resize = Some(resize);
            return Ok(Fit::NotYet);
        }
        if resize.digests.judge(&self.state) != Scrubbed::Sound {
            return Ok(Fit::Differs);
        }
        self.time.note(resize.digests.newest);
        (self.tree, self.is_unverified) = (resize.digests.tree, false);
        // A count that was not verified has not been trusted with the whole depth.
        Ok(if self.tree.wants_depth().is_some() { Fit::NotYet } else { Fit::Good })
    }

    /// Adds the next cells to the new sums; returns whether the scan is finished.
    fn scan_step(
        &self,
        store: &mut dyn Store,
        TreeResize { digests, next }: &mut TreeResize,
        mut cells_left: usize,
    ) -> Result<bool, ReplicaError> {
        let mut outcome = Ok(None);
        let from = Row { shard: self.rows, group: &next.0, column: &next.1 };
        scan_cells(store, from, &mut |row, (key, key_hash), bytes| {
            outcome = match decode_cell(bytes) {
                _ if cells_left == 0 => Ok(Some((row.group.to_vec(), row.column.to_vec()))),
                Ok(cell) => {
                    digests.add(
                        &self.state,
                        CellAddress { key, column: row.column },
                        key_hash,
                        &cell,
                    );
                    cells_left = cells_left.saturating_sub(1 + bytes.len() / CELL_SIZE);
                    return ScanControl::Continue;
                }
                Err(source) => Err(self.damaged("row", source)),
            };
            ScanControl::Stop
        })?;
        Ok(outcome?.map(|row| *next = row).is_none())
    }
}

#[cfg(test)]
mod tests {
    use causality::{Actor, Incarnation, Millis, NodeId};
    use cells::{Change, Family, KeyAddress, Keyspace, ReadCells as _};
    use storage::MemoryStore;

    use super::*;
    use crate::format::layout::put_group;
    use crate::{Condition, Scrubbed, Settings};

    /// Sets one of many strings, or adds a member to one of a few sets.
    fn write(replica: &mut Replica, store: &mut MemoryStore, rng: &mut fastrand::Rng) {
        let number = rng.u32(..6_000).to_be_bytes();
        let (key, column) = match rng.bool() {
            true => (number.to_vec(), Family::Register.column(&[])),
            false => (vec![number[3] % 4], Family::SetMember.column(&number)),
        };
        let key = KeyAddress { keyspace: Keyspace(1), key: &key };
        let removed = replica.reader(store, key, Millis(1)).unwrap().live_dots(&column);
        let insert = Some((b"v".to_vec(), None));
        let change = Change { column, removed: removed.unwrap(), insert };
        replica.mint(store, Millis(1), key, change).unwrap();
    }

    #[test]
    fn a_tree_resizes_under_concurrent_writes() {
        let me = Actor::new(NodeId(1), Incarnation(1));
        for seed in 0..20 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let mut store = MemoryStore::new();
            let mut replica = Replica::open(3, me, Settings::default(), &mut store).unwrap();
            (0..5_000).for_each(|_| write(&mut replica, &mut store, &mut rng));
            let (mut slices, depth) = (0, replica.tree.depth());
            loop {
                match replica.resize_step(&mut store, rng.usize(1..200)).unwrap() {
                    Fit::NotYet => slices += 1,
                    Fit::Good => break,
                    Fit::Differs => panic!("seed {seed}: after {slices} slices"),
                }
                (0..rng.usize(..50)).for_each(|_| write(&mut replica, &mut store, &mut rng));
            }
            assert!(slices > 20 && replica.tree.depth() > depth, "seed {seed}: {slices} slices");
            assert_eq!(replica.scrub(&mut store).unwrap(), Scrubbed::Sound);
        }
    }

    #[test]
    fn a_damaged_row_found_while_resizing_quarantines_the_shard() {
        let me = Actor::new(NodeId(1), Incarnation(1));
        let (mut store, mut rng) = (MemoryStore::new(), fastrand::Rng::with_seed(1));
        let mut replica = Replica::open(3, me, Settings::default(), &mut store).unwrap();
        (0..5_000).for_each(|_| write(&mut replica, &mut store, &mut rng));
        let mut group = Vec::new();
        put_group(KeyAddress { keyspace: Keyspace(1), key: &[1] }, &mut group);
        let column = Family::SetMember.column(b"rotten");
        store.put(Row { shard: 3, group: &group, column: &column }, &[0xff; 3]).unwrap();
        while !replica.fit_tree(&mut store, 100).unwrap() {}
        assert_eq!(replica.condition(), Condition::Quarantined);
    }
}
