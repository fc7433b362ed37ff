//! Prefetches rows that will be read soon.
//!
//! In a large store a lookup takes three or four dependent cache misses: hash entry, slot, row.
//! Prefetching does each step for a whole batch of rows, so that the misses overlap.

use std::hint::black_box;

use super::Memtable;
use super::group::Group;
use crate::store::Prefetched;

/// A smaller memtable mostly fits the CPU cache.
const CPU_CACHE_BYTES: usize = 4 << 20;
/// A row of a smaller group is not worth a second search.
const SEARCHED_BYTES_MIN: usize = 256 << 10;
/// Enough rows to overlap the misses, and few enough to stay cached until they are used.
const AT_ONCE: usize = 16;

impl Memtable {
    pub(crate) const fn is_worth_prefetching(&self) -> bool {
        self.bytes > CPU_CACHE_BYTES
    }

    /// Prefetches those rows that are in the memtable.
    pub(crate) fn fetch(&self, rows: &[Prefetched]) {
        for rows in rows.chunks(AT_ONCE) {
            let places =
                || rows.iter().filter_map(|row| Some((self.shards.rows.get(row.shard)?, row)));
            places().for_each(|(shard, row)| shard.touch_place(row.hash));
            let mut likely = Vec::with_capacity(AT_ONCE);
            likely.extend(places().filter_map(|(shard, row)| Some((shard.likely(row.hash)?, row))));
            touch_groups(likely.iter().map(|(group, _)| *group), Group::fetch);
            let leaves = likely.iter().filter_map(|(group, row)| match (group, &row.column) {
                (Group::Many(many), Some(column)) if group.bytes() >= SEARCHED_BYTES_MIN => {
                    Some((many.tree(column)?.leaf_of(column, |_| {}), column))
                }
                _ => None,
            });
            let leaves: Vec<_> = leaves.collect();
            leaves.iter().for_each(|(leaf, _)| leaf.touch());
            leaves.iter().for_each(|(leaf, column)| leaf.touch_row(*column));
        }
    }
}

/// Touches several groups, so that their cache misses overlap.
pub(super) fn touch_groups<'a>(
    groups: impl Iterator<Item = &'a Group> + Clone,
    touch: impl Fn(&Group),
) {
    black_box(groups.clone().filter(|group| matches!(group, Group::Few(_))).count());
    groups.for_each(touch);
}

/// Reads one byte of each of the first four cache lines of `bytes`.
#[inline]
pub(super) fn touch_lines(bytes: &[u8]) {
    const LINE_SIZE: usize = 64;
    let first_of = |line: usize| bytes.get(line * LINE_SIZE).copied().unwrap_or(0);
    black_box(first_of(0) ^ first_of(1) ^ first_of(2) ^ first_of(3));
}

#[cfg(test)]
mod tests {
    use super::super::{HashSeed, InTables};
    use super::*;
    use crate::store::Row;

    #[test]
    fn prefetching_any_kind_of_group_does_not_panic() {
        let seed = HashSeed(7);
        let mut rows = Memtable::new(seed, InTables::Absent);
        let at = |group: &'static [u8], column: &'static [u8]| Row { shard: 1, group, column };
        let write = |rows: &mut Memtable, row, value: Option<&[u8]>| match (rows.locate(row), value)
        {
            (located, Some(value)) => rows.put(located, value, || InTables::Absent),
            (located, None) => rows.delete(located, || InTables::Absent),
        };
        rows.fetch(&[Prefetched { shard: 1, hash: 3, column: None }]);
        write(&mut rows, at(b"one", b"a"), Some(b"value"));
        write(&mut rows, at(b"empty", b""), Some(b""));
        write(&mut rows, at(b"gone", b"a"), Some(b"value"));
        write(&mut rows, at(b"gone", b"a"), None);
        for column in [b"a", b"b", b"c", b"d", b"e"] {
            write(&mut rows, at(b"many", column), Some(&vec![1; SEARCHED_BYTES_MIN / 3]));
            let names = [&b"one"[..], b"empty", b"gone", b"many", b"never"];
            let prefetched = names.map(|group| seed.prefetched(at(group, b"ab")));
            rows.fetch(&prefetched.repeat(AT_ONCE));
        }
    }
}
