//! A cache of tombstone runs found by scans, so that the next scan seeks past them.
//!
//! A queue leaves tombstones in front of its first element until they are compacted away. Without
//! this, each pop would read all of them.
//!
//! Invariant: no live row is in a run. It is a cache: any run may be forgotten.

use std::collections::BTreeMap;

use crate::store::Row;
use crate::table::Direction;

/// Limits on runs per group, and on groups.
const RUNS_COUNT_MAX: usize = 32;
const GROUPS_COUNT_MAX: usize = 1_024;

/// Tombstone runs by group hash.
#[derive(Debug, Default)]
pub(super) struct TombstoneRuns(BTreeMap<u64, OfGroup>);

#[derive(Debug, Default)]
struct OfGroup {
    shard: u16,
    group: Vec<u8>,
    /// Half-open column ranges, least recently seen first.
    runs: Vec<(Vec<u8>, Vec<u8>)>,
}

impl TombstoneRuns {
    /// Records that no row is live between `row.column` and `other`, both inclusive.
    pub(super) fn insert(&mut self, hash: u64, row: Row<'_>, other: &[u8]) {
        if self.0.len() == GROUPS_COUNT_MAX && !self.0.contains_key(&hash) {
            let next = self.0.range(hash..).chain(&self.0).next().map(|(next, _)| *next);
            self.0.remove(&next.expect("there are many"));
        }
        let of_group = self.0.entry(hash).or_default();
        if !of_group.is_of(row) {
            *of_group = OfGroup { shard: row.shard, group: row.group.to_vec(), runs: Vec::new() };
        }
        let (mut first, mut end) =
            (row.column.min(other).to_vec(), successor(row.column.max(other)));
        while let Some(at) = of_group.runs.iter().position(|run| run.0 <= end && first <= run.1) {
            let run = of_group.runs.remove(at);
            (first, end) = (first.min(run.0), end.max(run.1));
        }
        of_group.push(first, end);
    }

    /// Removes a newly written row from its run.
    #[inline]
    pub(super) fn split(&mut self, hash: u64, row: Row<'_>) {
        if !self.0.is_empty() {
            self.split_run(hash, row);
        }
    }

    #[inline(never)]
    fn split_run(&mut self, hash: u64, row: Row<'_>) {
        if let Some(of_group) = self.0.get_mut(&hash)
            && let Some(at) = of_group.find(row)
        {
            let (first, end) = of_group.runs.remove(at);
            of_group.push(first, row.column.to_vec());
            of_group.push(successor(row.column), end);
        }
    }

    /// If the row is in a run, returns the column at which the scan can resume.
    pub(super) fn skip(&self, hash: u64, row: Row<'_>, direction: Direction) -> Option<Vec<u8>> {
        let of_group = self.0.get(&hash)?;
        let (first, end) = &of_group.runs[of_group.find(row)?];
        Some(if direction == Direction::Up { end } else { first }.clone())
    }
}

impl OfGroup {
    fn push(&mut self, first: Vec<u8>, end: Vec<u8>) {
        if first < end {
            self.runs.push((first, end));
        }
        if self.runs.len() > RUNS_COUNT_MAX {
            self.runs.remove(0);
        }
    }

    fn is_of(&self, row: Row<'_>) -> bool {
        self.shard == row.shard && self.group == row.group
    }

    fn find(&self, row: Row<'_>) -> Option<usize> {
        let at = self.runs.iter().position(|run| *run.0 <= *row.column && *row.column < *run.1);
        at.filter(|_| self.is_of(row))
    }
}

/// The smallest column that sorts after `column`.
fn successor(column: &[u8]) -> Vec<u8> {
    [column, &[0]].concat()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::{DurableStore, Options, ScanControl, SimDisk, Store};

    fn row(column: &[u8]) -> Row<'_> {
        Row { shard: 1, group: b"queue", column }
    }

    #[test]
    fn scans_that_skip_runs_see_every_live_row() {
        for seed in 0..20 {
            let (mut rng, disk) = (fastrand::Rng::with_seed(seed), SimDisk::new(seed));
            let options = Options { free_bytes_min: 0, ..Options::default() };
            let mut store = DurableStore::open(disk.process(), disk.process(), options).unwrap().0;
            let mut live: BTreeSet<[u8; 2]> = (0..1_000).map(u16::to_be_bytes).collect();
            live.iter().for_each(|column| store.put(row(column), b"v").unwrap());
            store.checkpoint().unwrap();
            // A group that is wholly in memory needs no runs.
            store.drop_caches();
            for step in 0..200 {
                let first = rng.u16(..1_000);
                for column in (first..first + rng.u16(..60)).map(u16::to_be_bytes) {
                    store.delete(row(&column)).unwrap();
                    live.remove(&column);
                }
                let [written, from] = [(); 2].map(|()| rng.u16(..1_000).to_be_bytes());
                store.put(row(&written), b"v").unwrap();
                live.insert(written);
                if step == 100 {
                    store.checkpoint().unwrap();
                }
                let mut seen = Vec::new();
                let mut see = |column: &[u8], _: &[u8]| {
                    seen.push([column[0], column[1]]);
                    ScanControl::Continue
                };
                store.scan_group(row(&from), &mut see).unwrap();
                store.scan_group_back(row(&from), &mut see).unwrap();
                let expected = live.range(from..).chain(live.range(..=from).rev());
                assert!(seen.iter().eq(expected), "seed {seed}, step {step}");
                // The same seek each time, also after the tables have changed.
                let mut expected = live.iter().rev();
                let mut check = |column: &[u8], _: &[u8]| {
                    assert_eq!(column, expected.next().unwrap());
                    ScanControl::Continue
                };
                store.scan_group_back(row(&[0xff]), &mut check).unwrap();
                assert_eq!(expected.next(), None);
            }
            assert!(store.tombstone_runs.0.values().any(|of_group| !of_group.runs.is_empty()));
        }
    }
}
