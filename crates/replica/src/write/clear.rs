//! Whole-key clears: hiding every covered version of a key or keyspace, now and later.

use causality::{Actor, Clock, Counters, Dot};
use cells::{Cell, CellAddress, Family, KeyAddress, Keyspace, Op, OwnedCellAddress};
use storage::{Row, ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::decode_cell;
use crate::format::layout::{
    Index, drop_keys, first_group, group_of, is_cell_column, read_expiry_column, scan_keys,
    successor,
};
use crate::mutation::Mutation;
use crate::replica::Replica;
use crate::tracking::races::survivors;
use crate::write::pending_clears::Clear;

/// A row picked for change, with its bytes.
type Picked = (OwnedCellAddress, Vec<u8>);

/// A row visitor: key, column, bytes.
type RowVisitor<'a> = dyn FnMut(KeyAddress<'_>, &[u8], &[u8]) -> ScanControl + 'a;

impl Replica {
    /// Applies a clear: drops what it covers and remembers it while covered dots may still arrive.
    pub(crate) fn apply_clear(
        &mut self,
        store: &mut dyn Store,
        op: &Op<'_>,
        covered: &Clock,
    ) -> Result<(), ReplicaError> {
        let clear = Clear {
            keyspace: op.cell.key.keyspace,
            key: op.cell.key.key.to_vec(),
            dot: op.dot,
            covered: covered.clone(),
        };
        let survivors = self.drop_covered(store, &clear, op.cell.subkey())?;
        self.note_races_of_clear(store, (op.cell.key, covered), &survivors)?;
        if !self.state.covers(covered) && !self.is_mutated(Mutation::ClearForgotten) {
            self.state.clears.add(clear);
        }
        Ok(())
    }

    /// Forgets clears whose covered dots have all been applied: none can arrive as new.
    pub fn retire_clears(&mut self) {
        if self.state.clears.is_empty() {
            return;
        }
        let mut clears = std::mem::take(&mut self.state.clears);
        let is_forgotten = self.is_mutated(Mutation::ClearForgotten);
        clears.retain(|clear| !is_forgotten && !self.state.covers(&clear.covered));
        self.state.clears = clears;
    }

    /// Drops the live versions that a clear covers. `range` is the first and the last column that
    /// can hold them, concatenated; it is empty if they can be anywhere in the key. Returns the
    /// [`survivors`].
    pub(crate) fn drop_covered(
        &mut self,
        store: &mut dyn Store,
        clear: &Clear,
        range: &[u8],
    ) -> Result<Vec<Dot>, ReplicaError> {
        let key = KeyAddress { keyspace: clear.keyspace, key: &clear.key };
        let mut births = Vec::new();
        let is_done = match clear.key.is_empty() {
            true => self.drop_keyspace(store, clear)?,
            false if range.is_empty() => {
                self.clear_in_bulk(store, key, &clear.covered, &mut births)?
            }
            false => false,
        };
        if is_done {
            return Ok(births);
        }
        let picked = self.pick_covered(store, clear, range, &mut births)?;
        for of_key in picked.chunk_by(|one, next| one.0.key == next.0.key) {
            self.with_key(store, of_key[0].0.borrow().key, |this, store, open| {
                of_key.iter().try_for_each(|(cell, bytes)| {
                    let old = this.decode_row(bytes)?;
                    let mut new = old.clone();
                    // A version that is alone is the one for which its cell was picked.
                    new.live.retain(|it| old.live.len() > 1 && !clear.covered.contains(it.dot));
                    this.replace_cell_of(store, &mut open.key, cell.borrow(), &old, &new)
                })
            })?;
        }
        Ok(births)
    }

    /// Drops a large keyspace with one range deletion, if the clear covers every dot. Its accounts
    /// are written back, and the digests are recomputed from the rows that remain. Returns whether
    /// it did.
    fn drop_keyspace(
        &mut self,
        store: &mut dyn Store,
        &Clear { keyspace, ref covered, .. }: &Clear,
    ) -> Result<bool, ReplicaError> {
        let is_simple = self.state.gone_digest == 0
            && self.totals.is_large_part(keyspace, self.settings.bulk_clear_min.div_ceil(16))
            && covered.covers(&self.state.whole_clock());
        if !is_simple {
            return Ok(false);
        }
        let mut accounts: Vec<Picked> = Vec::new();
        if self.totals.has_unclearable() {
            scan_keyspace(store, self.rows, keyspace, &mut |key, column, bytes| {
                if Family::of_column(column).is_some_and(|family| !family.is_clearable()) {
                    accounts.push((CellAddress { key, column }.into(), bytes.to_vec()));
                }
                ScanControl::Continue
            })?;
        }
        if self.totals.is_alone(keyspace) {
            store.drop_groups(self.rows, &[], &first_group(Keyspace(keyspace.0 + 1), 0))?;
            // The new hash tree is sized by this.
            self.state.element_count = 0;
        } else {
            drop_keys(store, self.rows, keyspace)?;
            self.unlist_expiries(store, keyspace)?;
        }
        self.recompute_digests(store)?;
        for (address, bytes) in &accounts {
            let cell = self.decode_row(bytes)?;
            self.replace_cell(store, address.borrow(), &Cell::default(), &cell)?;
        }
        Ok(true)
    }

    /// Removes the keys of a keyspace from the index of fixed expiries.
    fn unlist_expiries(
        &self,
        store: &mut dyn Store,
        keyspace: Keyspace,
    ) -> Result<(), ReplicaError> {
        let (mut listed, mut has_others) = (Vec::new(), false);
        self.scan_index(store, Index::Expiry, &[], |column| {
            let is_listed = read_expiry_column(column)?.1.key.keyspace == keyspace;
            has_others |= !is_listed;
            listed.extend(is_listed.then(|| column.to_vec()));
            Ok(ScanControl::Continue)
        })?;
        let (shard, group) = (self.rows, &Index::Expiry.group());
        if has_others {
            listed.iter().try_for_each(|column| store.delete(Row { shard, group, column }))?;
        } else if !listed.is_empty() {
            store.drop_groups(shard, group, &successor(group))?;
        }
        Ok(())
    }

    fn pick_covered(
        &self,
        store: &mut dyn Store,
        clear: &Clear,
        range: &[u8],
        births: &mut Vec<Dot>,
    ) -> Result<Vec<Picked>, ReplicaError> {
        let mut picked = Vec::new();
        let mut failed = Ok(());
        let mut look = |key: KeyAddress<'_>, column: &[u8], bytes: &[u8]| {
            let cell = CellAddress { key, column };
            let is_clearable = cell.family().is_none_or(Family::is_clearable);
            if !is_cell_column(column) || !is_clearable {
                return ScanControl::Continue;
            }
            match decode_cell(bytes) {
                Ok(stored) => {
                    births.extend(survivors(cell, &stored, &clear.covered));
                    if is_covered(&stored, &clear.covered) {
                        picked.push((cell.into(), bytes.to_vec()));
                    }
                }
                Err(source) => {
                    failed = Err(self.damaged("row", source));
                    return ScanControl::Stop;
                }
            }
            ScanControl::Continue
        };
        if clear.key.is_empty() {
            scan_keyspace(store, self.rows, clear.keyspace, &mut look)?;
        } else {
            let key = KeyAddress { keyspace: clear.keyspace, key: &clear.key };
            let group = group_of(key);
            let (first, last) = range.split_at(range.len() / 2);
            let from = Row { shard: self.rows, group: &group, column: first };
            store.scan_group(from, &mut |column, bytes| {
                let is_behind = !last.is_empty() && column > last;
                if is_behind { ScanControl::Stop } else { look(key, column, bytes) }
            })?;
        }
        failed.map(|()| picked)
    }

    /// Removes a retired actor's unsealed dots from pending clears, which would otherwise wait for
    /// them for ever.
    pub(crate) fn trim_clears(&mut self, actor: Actor, sealed: &Counters) {
        for clear in self.state.clears.iter_mut() {
            if let Some(mut covered) = clear.covered.remove(actor) {
                covered.intersect(sealed);
                clear.covered.insert_all(actor, &covered);
            }
        }
    }
}

fn is_covered(cell: &Cell<'_>, covered: &Clock) -> bool {
    cell.live.iter().any(|version| covered.contains(version.dot))
}

fn scan_keyspace(
    store: &mut dyn Store,
    shard: u16,
    keyspace: Keyspace,
    look: &mut RowVisitor<'_>,
) -> Result<(), ReplicaError> {
    scan_keys(store, shard, &first_group(keyspace, 0), &mut |row, (key, _), bytes| {
        if key.keyspace == keyspace { look(key, row.column, bytes) } else { ScanControl::Stop }
    })?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use causality::{Dots, Incarnation, Millis, NodeId};
    use cells::{Change, OwnedOp};
    use storage::MemoryStore;

    use super::*;
    use crate::{Scrubbed, Settings};

    const NOW: Millis = Millis(1_000);

    fn open(node: u32, store: &mut MemoryStore) -> Replica {
        let me = Actor::new(NodeId(node), Incarnation(1));
        Replica::open(3, me, Settings::default(), store).unwrap()
    }

    fn write(
        replica: &mut Replica,
        store: &mut MemoryStore,
        at: (u32, u32),
        column: Vec<u8>,
    ) -> OwnedOp {
        let key = at.1.to_be_bytes();
        let key = KeyAddress { keyspace: Keyspace(at.0), key: &key };
        let expiry = at.1.is_multiple_of(3).then_some(Millis(90_000));
        let insert = Some((b"value".to_vec(), expiry));
        let change = Change { column, removed: Dots::new(), insert };
        replica.mint(store, NOW, key, change).unwrap()
    }

    #[test]
    fn a_bulk_keyspace_clear_matches_a_per_key_clear() {
        let (mut store, mut other_store) = (MemoryStore::new(), MemoryStore::new());
        let (mut replica, mut other) = (open(1, &mut store), open(2, &mut other_store));
        let set = |number: u32| Family::SetMember.column(&number.to_be_bytes());
        let mut ops = Vec::new();
        for number in 0..1_000 {
            let column = if number % 2 == 0 { Family::Register.column(&[]) } else { set(number) };
            ops.push(write(&mut replica, &mut store, (2, number), column));
        }
        (0..5).for_each(|number| {
            ops.push(write(&mut replica, &mut store, (0, number), set(1)));
        });
        (0..5).for_each(|number| {
            ops.push(write(&mut replica, &mut store, (7, number * 3 + 1), set(1)));
        });
        for op in &ops {
            other.apply(&mut other_store, NOW, &op.borrow()).unwrap();
        }
        let whole = KeyAddress { keyspace: Keyspace(2), key: &[] };
        assert!(replica.totals.is_large_part(Keyspace(2), 1_000));
        let clear = replica.mint_clear(&mut store, NOW, whole).unwrap();
        // A dot that the clear does not cover forces the per-row path.
        other.state.applied.insert(Dot::new(other.actor(), 1));
        other.apply(&mut other_store, NOW, &clear.borrow()).unwrap();
        other.state.applied.remove(other.actor());
        assert_eq!(replica.summary(), other.summary());
        for (replica, store) in [(&mut replica, &mut store), (&mut other, &mut other_store)] {
            assert_eq!(replica.scrub(store).unwrap(), Scrubbed::Sound);
            assert_eq!(replica.count_keys(store, Keyspace(2), NOW).unwrap(), 0);
            assert_eq!(replica.count_keys(store, Keyspace(7), NOW).unwrap(), 5);
            replica.expire(store, Millis(900_000)).unwrap();
        }
        let rows = |store: &mut MemoryStore| {
            let mut rows = Vec::new();
            let mut visit = |row: Row<'_>, value: &[u8]| {
                rows.push((row.group.to_vec(), row.column.to_vec(), value.to_vec()));
                ScanControl::Continue
            };
            store.scan_shard(3, &[], &mut visit).unwrap();
            rows
        };
        assert_eq!(rows(&mut store), rows(&mut other_store));
    }
}
