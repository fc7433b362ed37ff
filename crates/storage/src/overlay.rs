//! Changed rows that are laid over a store, so that operations can be tried without any effect.
//!
//! Invariant: nothing that is done through an [`Overlaid`] store changes the one below it.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use crate::store::{EntryId, Pin, Pinned, Row, RowKey, ScanControl, Store, StoreError};

/// The rows that a trial has changed, in one shard of the store.
#[derive(Debug, Default)]
pub struct Overlay {
    groups: BTreeMap<Vec<u8>, Columns>,
    /// The ranges of groups whose stored rows are dropped.
    dropped: Vec<(Vec<u8>, Vec<u8>)>,
}

/// The value of each changed column; `None` if it is deleted.
type Columns = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// A store as it would be with an overlay's rows. It keeps no log and no states.
#[derive(Debug)]
pub struct Overlaid<'a> {
    overlay: &'a mut Overlay,
    below: &'a mut dyn Store,
}

impl Overlay {
    /// Lays it over a store.
    pub fn over<'a>(&'a mut self, below: &'a mut dyn Store) -> Overlaid<'a> {
        Overlaid { overlay: self, below }
    }

    fn is_dropped(&self, group: &[u8]) -> bool {
        self.dropped.iter().any(|(from, to)| (&from[..]..&to[..]).contains(&group))
    }

    fn set(&mut self, row: Row<'_>, value: Option<Vec<u8>>) {
        self.groups.entry(row.group.to_vec()).or_default().insert(row.column.to_vec(), value);
    }
}

type Address<'a> = (&'a [u8], &'a [u8]);
type Visit<'v> = &'v mut dyn FnMut(Address<'_>, &[u8]) -> ScanControl;

/// Visits changed and stored rows as one sequence. Both come in the same order.
fn merge<'a>(
    changed: impl Iterator<Item = (Address<'a>, &'a Option<Vec<u8>>)>,
    is_descending: bool,
    scan_stored: impl FnOnce(Visit<'_>) -> Result<(), StoreError>,
    visit: Visit<'_>,
) -> Result<(), StoreError> {
    let (mut changed, mut control) = (changed.peekable(), ScanControl::Continue);
    scan_stored(&mut |stored, value| {
        let is_due = |at: Address<'_>| if is_descending { at >= stored } else { at <= stored };
        let mut is_replaced = false;
        while control == ScanControl::Continue
            && let Some((at, value)) = changed.next_if(|(at, _)| is_due(*at))
        {
            is_replaced = at == stored;
            control = value.as_ref().map_or(control, |value| visit(at, value));
        }
        if control == ScanControl::Continue && !is_replaced {
            control = visit(stored, value);
        }
        control
    })?;
    while control == ScanControl::Continue
        && let Some((at, value)) = changed.next()
    {
        control = value.as_ref().map_or(control, |value| visit(at, value));
    }
    Ok(())
}

impl Overlaid<'_> {
    fn scan(
        &mut self,
        from: Row<'_>,
        is_descending: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanControl,
    ) -> Result<(), StoreError> {
        let Self { overlay, below } = self;
        let start = Included(from.column);
        let range = if is_descending { (Unbounded, start) } else { (start, Unbounded) };
        let mut columns = overlay.groups.get(from.group).map(|it| it.range::<[u8], _>(range));
        let changed = std::iter::from_fn(|| {
            let columns = columns.as_mut()?;
            let (column, value) = if is_descending { columns.next_back() } else { columns.next() }?;
            Some(((from.group, &column[..]), value))
        });
        let scan_stored = |visit: Visit<'_>| {
            let visit = &mut |column: &[u8], value: &[u8]| visit((from.group, column), value);
            match is_descending {
                _ if overlay.is_dropped(from.group) => Ok(()),
                true => below.scan_group_back(from, visit),
                false => below.scan_group(from, visit),
            }
        };
        merge(changed, is_descending, scan_stored, &mut |(_, column), value| visit(column, value))
    }
}

impl Store for Overlaid<'_> {
    fn get(&mut self, row: Row<'_>) -> Result<Option<&[u8]>, StoreError> {
        match self.overlay.groups.get(row.group).and_then(|columns| columns.get(row.column)) {
            Some(changed) => Ok(changed.as_deref()),
            None if self.overlay.is_dropped(row.group) => Ok(None),
            None => self.below.get(row),
        }
    }

    fn put(&mut self, row: Row<'_>, value: &[u8]) -> Result<(), StoreError> {
        self.overlay.set(row, Some(value.to_vec()));
        Ok(())
    }

    fn delete(&mut self, row: Row<'_>) -> Result<(), StoreError> {
        self.overlay.set(row, None);
        Ok(())
    }

    fn scan_group(
        &mut self,
        from: Row<'_>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanControl,
    ) -> Result<(), StoreError> {
        self.scan(from, false, visit)
    }

    fn scan_group_back(
        &mut self,
        from: Row<'_>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanControl,
    ) -> Result<(), StoreError> {
        self.scan(from, true, visit)
    }

    fn scan_shard(
        &mut self,
        shard: u16,
        from_group: &[u8],
        visit: &mut dyn FnMut(Row<'_>, &[u8]) -> ScanControl,
    ) -> Result<(), StoreError> {
        let Self { overlay, below } = self;
        let groups = overlay.groups.range::<[u8], _>((Included(from_group), Unbounded));
        let changed = groups.flat_map(|(group, columns)| {
            columns.iter().map(move |(column, value)| ((&group[..], &column[..]), value))
        });
        let scan_stored = |visit: Visit<'_>| {
            below.scan_shard(shard, from_group, &mut |row, value| match overlay
                .is_dropped(row.group)
            {
                true => ScanControl::Continue,
                false => visit((row.group, row.column), value),
            })
        };
        merge(changed, false, scan_stored, &mut |(group, column), value| {
            visit(Row { shard, group, column }, value)
        })
    }

    fn drop_groups(&mut self, _: u16, from: &[u8], to: &[u8]) -> Result<(), StoreError> {
        self.overlay.groups.retain(|group, _| !(from..to).contains(&&group[..]));
        self.overlay.dropped.push((from.to_vec(), to.to_vec()));
        Ok(())
    }

    fn append(&mut self, _: u16, _: EntryId, _: &[u8]) -> Result<(), StoreError> {
        Ok(())
    }

    fn entry(&mut self, _: u16, _: EntryId, _: &mut Vec<u8>) -> Result<bool, StoreError> {
        Ok(false)
    }

    fn forget(&mut self, _: u16, _: u64, _: u64) -> Result<(), StoreError> {
        Ok(())
    }

    fn set_state(&mut self, _: u16, _: &[u8]) -> Result<(), StoreError> {
        Ok(())
    }

    fn state(&mut self, _: u16) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(None)
    }

    fn drop_shard(&mut self, _: u16) -> Result<(), StoreError> {
        unreachable!("no operation drops a shard")
    }

    fn drop_rows(&mut self, _: u16) {
        unreachable!("no operation drops a shard")
    }

    fn pin(&mut self) -> Pin {
        Pin(0)
    }

    fn unpin(&mut self, _: Pin) {}

    fn pinned(&self, _: Pin, _: u16) -> Pinned {
        Pinned::Gone
    }

    fn scan_pinned(
        &mut self,
        _: Pin,
        _: Row<'_>,
        _: usize,
        _: &mut dyn FnMut(Row<'_>, &[u8]),
    ) -> Result<Option<RowKey>, StoreError> {
        Err(StoreError::Unpinned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryStore;

    /// What each kind of read returns, when it stops after some rows.
    fn reads(store: &mut dyn Store, from: Row<'_>, count: usize) -> Vec<Vec<Vec<u8>>> {
        let mut found = vec![Vec::from_iter(store.get(from).unwrap().map(Vec::from))];
        for kind in 0..3 {
            let mut rows = Vec::new();
            let mut keep = |row: &[u8], value: &[u8]| {
                rows.push([row, value].concat());
                if rows.len() < count { ScanControl::Continue } else { ScanControl::Stop }
            };
            match kind {
                0 => store.scan_group(from, &mut keep),
                1 => store.scan_group_back(from, &mut keep),
                _ => store.scan_shard(0, from.group, &mut |row, value| {
                    keep(&[row.group, row.column].concat(), value)
                }),
            }
            .unwrap();
            found.push(rows);
        }
        found
    }

    #[test]
    fn it_reads_like_a_store_that_has_its_changes_and_leaves_the_one_below_alone() {
        for seed in 0..300 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let [mut below, mut before, mut model] = [(); 3].map(|()| MemoryStore::new());
            let mut overlay = Overlay::default();
            for step in 0..80_u8 {
                let (group, column, kind) = ([rng.u8(..5)], [rng.u8(..5)], rng.u8(..12));
                let row = Row { shard: 0, group: &group, column: &column };
                let change = |store: &mut dyn Store| match kind {
                    0 => store.drop_groups(0, &group, &[group[0] + 2]).unwrap(),
                    1..4 => store.delete(row).unwrap(),
                    _ => store.put(row, &[step]).unwrap(),
                };
                change(&mut model);
                if step < 40 {
                    change(&mut below);
                    change(&mut before);
                    continue;
                }
                change(&mut overlay.over(&mut below));
                let (from, count) =
                    (Row { group: &column, column: &group, ..row }, rng.usize(1..30));
                let expected = reads(&mut model, from, count);
                assert_eq!(
                    reads(&mut overlay.over(&mut below), from, count),
                    expected,
                    "seed {seed}"
                );
                assert_eq!(reads(&mut below, from, 99), reads(&mut before, from, 99));
            }
        }
    }
}
