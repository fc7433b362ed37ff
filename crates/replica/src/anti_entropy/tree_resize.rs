//! Resizing the hash tree: a deeper tree is built incrementally while writes continue.
//!
//! Invariant: the new tree holds exactly the elements of the cells up to the scan position. Changes
//! to those cells are applied to both trees; the scan picks up later cells.

use cells::{CellAddress, CellHash, element_digest};
use merkle::{Digest, Tree};
use storage::{Row, ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::decode_cell;
use crate::format::layout::{is_cell_column, scan_keys, split_group, successor};
use crate::replica::Replica;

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
    tree: Tree,
    /// The group and column of the last cell scanned.
    reached: Option<(Vec<u8>, Vec<u8>)>,
}

impl TreeResize {
    /// Returns the new tree if the cell was already scanned, so that its changes go there too.
    pub(crate) fn tree_with(
        &mut self,
        address: CellAddress<'_>,
        key_hash: u64,
    ) -> Option<&mut Tree> {
        let (group, column) = self.reached.as_ref()?;
        let (key, hash) = split_group(group)?;
        let reached = (key.keyspace, hash, key.key, &column[..]);
        let is_scanned =
            (address.key.keyspace, key_hash, address.key.key, address.column) <= reached;
        is_scanned.then_some(&mut self.tree)
    }
}

impl Replica {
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
        let mut resize = match (self.resize.take(), self.tree.wants_depth()) {
            (None, None) => return Ok(Fit::Good),
            (None, Some(depth)) if depth < self.tree.depth() => {
                self.tree.shrink_to(depth);
                return Ok(Fit::Good);
            }
            (None, Some(depth)) => TreeResize { tree: Tree::with_depth(depth), reached: None },
            (Some(resize), _) => resize,
        };
        if !self.scan_step(store, &mut resize, cells_max)? {
            self.resize = Some(resize);
            return Ok(Fit::NotYet);
        }
        if (resize.tree.root(), resize.tree.count()) != (self.tree.root(), self.tree.count()) {
            return Ok(Fit::Differs);
        }
        self.tree = resize.tree;
        Ok(Fit::Good)
    }

    /// Adds the elements of the next cells to the new tree; returns whether the scan is finished.
    fn scan_step(
        &self,
        store: &mut dyn Store,
        resize: &mut TreeResize,
        cells_max: usize,
    ) -> Result<bool, ReplicaError> {
        let TreeResize { tree, reached } = resize;
        let (mut left, mut failed) = (cells_max, Ok(()));
        let mut last: Option<(Vec<u8>, Vec<u8>)> = None;
        let mut sum = |group: &[u8], column: &[u8], bytes: &[u8]| {
            let Some((key, key_hash)) = split_group(group).filter(|_| is_cell_column(column))
            else {
                return ScanControl::Continue;
            };
            let cell = match decode_cell(bytes) {
                Ok(cell) => cell,
                Err(source) => {
                    failed = Err(self.damaged("row", source));
                    return ScanControl::Stop;
                }
            };
            let hash = CellHash::new(CellAddress { key, column });
            for version in &cell.live {
                tree.add(key_hash, Digest(element_digest(hash, version.dot)));
            }
            left = left.saturating_sub(1);
            if left == 0 {
                last = Some((group.to_vec(), column.to_vec()));
                return ScanControl::Stop;
            }
            ScanControl::Continue
        };
        let (mut from, mut is_over) = (Vec::new(), true);
        let mut go_on = |control: ScanControl| {
            is_over &= control == ScanControl::Continue;
            control
        };
        if let Some((group, column)) = reached {
            let rest = successor(column);
            let row = Row { shard: self.shard, group, column: &rest };
            store.scan_group(row, &mut |column, bytes| go_on(sum(group, column, bytes)))?;
            from = successor(group);
        }
        if is_over {
            scan_keys(store, self.shard, &from, &mut |row, _, bytes| {
                sum(row.group, row.column, bytes)
            })?;
        }
        failed?;
        if last.is_some() {
            *reached = last;
            return Ok(false);
        }
        Ok(true)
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
