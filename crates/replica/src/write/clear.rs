//! Whole-key clears: hiding every covered version of a key or keyspace, now and later.

use causality::{Actor, Clock, Counters, Dot};
use cells::{Cell, CellAddress, Family, KeyAddress, Keyspace, Op, OwnedCellAddress};
use codec::{DecodeError, Reader, put_slice};
use storage::{Row, ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::layout::{
    Index, drop_keys, first_group, is_cell_column, read_expiry_column, scan_keys, successor,
};
use crate::format::{decode_cell, only_version};
use crate::index::scores::SCORE_COLUMN;
use crate::mutation::Mutation;
use crate::replica::Replica;
use crate::tracking::races::survivors;
use crate::write::edit::Listed;
use crate::write::pending_clears::Clear;

/// The rows of a page are still in the processor's cache when they are removed.
const PAGE_SIZE: usize = if cfg!(test) { 64 } else { 64 << 10 };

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
        let count_before = self.state.element_count;
        let survivors = self.drop_covered(store, &clear, op.cell.subkey())?;
        // An increment that has raced with the clear has superseded a version that it covers. If
        // all of those were live, the survivors are only what a trim has spared.
        if count_before.checked_sub(self.state.element_count) != Some(covered.dot_count()) {
            self.note_races_of_clear(store, (op.cell.key, covered), &survivors)?;
        }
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
    /// [`survivors`], or only some if every covered version was live.
    pub(crate) fn drop_covered(
        &mut self,
        store: &mut dyn Store,
        clear: &Clear,
        range: &[u8],
    ) -> Result<Vec<Dot>, ReplicaError> {
        let key = KeyAddress { keyspace: clear.keyspace, key: &clear.key };
        let mut births = Vec::new();
        if clear.key.is_empty() {
            if !self.drop_keyspace(store, clear)? {
                for name in keys_of(store, self.rows, clear.keyspace)? {
                    let key = KeyAddress { key: &name, ..key };
                    births.extend(self.drop_each(store, key, &clear.covered, &[])?);
                }
            }
        } else if !range.is_empty()
            || !self.clear_in_bulk(store, key, &clear.covered, &mut births)?
        {
            births = self.drop_each(store, key, &clear.covered, range)?;
        }
        Ok(births)
    }

    /// The same for one key, cell by cell.
    fn drop_each(
        &mut self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
        covered: &Clock,
        range: &[u8],
    ) -> Result<Vec<Dot>, ReplicaError> {
        let (first, last) = range.split_at(range.len() / 2);
        let mut search = Search {
            key,
            covered,
            last,
            next: Some(first.to_vec()),
            missing_count: covered.dot_count(),
            page: Vec::new(),
            births: Vec::new(),
        };
        self.with_key(store, key, |this, store, open| {
            while let Some(from) = &search.next.take() {
                let mut seen = Ok(ScanControl::Stop);
                let from = Row { shard: this.rows, group: &open.key.group, column: from };
                store.scan_group(from, &mut |column, row| {
                    seen = search.see(column, row);
                    seen.unwrap_or(ScanControl::Stop)
                })?;
                seen.map_err(|source| this.damaged("row", source))?;
                for (address, row) in search.picked() {
                    if let Some(only) = &only_version(row)
                        && this.commit_element(store, &mut open.key, address, (only, Listed::No))?
                    {
                        continue;
                    }
                    let old = this.decode_row(row)?;
                    let mut new = Cell { gone: old.gone.clone(), ..Cell::default() };
                    // A version that is alone is the one for which its cell was picked.
                    if old.live.len() > 1 {
                        new.live.extend(
                            old.live.iter().filter(|it| !covered.contains(it.dot)).copied(),
                        );
                    }
                    this.replace_cell_of(store, &mut open.key, address, &old, &new)?;
                }
                search.page.clear();
            }
            Ok(())
        })?;
        Ok(search.births)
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
        self.forget_expired_size();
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

/// A scan of one key for the cells that a clear changes. The store cannot be written during a scan,
/// so it goes page by page.
struct Search<'a> {
    key: KeyAddress<'a>,
    covered: &'a Clock,
    /// The last column to look at; empty for that of the key.
    last: &'a [u8],
    /// The column at which the next page begins.
    next: Option<Vec<u8>>,
    /// The covered dots that have not been found.
    missing_count: u64,
    /// Columns and rows in turn, each after its length.
    page: Vec<u8>,
    /// The [`survivors`].
    births: Vec<Dot>,
}

impl Search<'_> {
    fn see(&mut self, column: &[u8], row: &[u8]) -> Result<ScanControl, DecodeError> {
        let is_past = column.first() >= Some(&SCORE_COLUMN);
        if is_past || self.missing_count == 0 || !self.last.is_empty() && column > self.last {
            return Ok(ScanControl::Stop);
        }
        if self.page.len() >= PAGE_SIZE {
            self.next = Some(column.to_vec());
            return Ok(ScanControl::Stop);
        }
        let address = CellAddress { key: self.key, column };
        if is_cell_column(column) && address.family().is_none_or(Family::is_clearable) {
            let cell = decode_cell(row)?;
            let count = cell.live.iter().filter(|it| self.covered.contains(it.dot)).count();
            if count < cell.live.len() {
                self.births.extend(survivors(address, &cell, self.covered));
            }
            if count > 0 {
                self.missing_count = self.missing_count.saturating_sub(count as u64);
                put_slice(&mut self.page, column);
                put_slice(&mut self.page, row);
            }
        }
        Ok(ScanControl::Continue)
    }

    fn picked(&self) -> impl Iterator<Item = (CellAddress<'_>, &[u8])> {
        let mut page = Reader::new(&self.page);
        let mut next = move || page.slice("page", usize::MAX).ok();
        std::iter::from_fn(move || Some((CellAddress { key: self.key, column: next()? }, next()?)))
    }
}

fn keys_of(
    store: &mut dyn Store,
    shard: u16,
    keyspace: Keyspace,
) -> Result<Vec<Vec<u8>>, ReplicaError> {
    let mut keys: Vec<Vec<u8>> = Vec::new();
    scan_keyspace(store, shard, keyspace, &mut |key, _, _| {
        if keys.last().is_none_or(|last| last != key.key) {
            keys.push(key.key.to_vec());
        }
        ScanControl::Continue
    })?;
    Ok(keys)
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
