//! Prefetches rows that will be read soon.
//!
//! In a large store a lookup finds its group in none of the processor's caches and waits for memory
//! three or four times, one time after the other: for the entry of its hash, for the slot, for the
//! row. Given many rows in advance, prefetching goes step by step through all of them, so that the
//! waits of one step run at the same time.

use std::hint::black_box;

use super::Memtable;
use super::group::{Body, Group};
use super::many::Many;
use crate::store::Prefetched;

/// Rows that take less than this are mostly at hand.
const AT_HAND_BYTES: usize = 4 << 20;
/// So many rows at once keep the processor busy and are still there when they are needed.
const AT_ONCE: usize = 16;

impl Memtable {
    /// Says whether fetching is worth its time.
    pub(crate) const fn are_far(&self) -> bool {
        self.bytes > AT_HAND_BYTES
    }

    /// Fetches rows, where they are in memory.
    pub(crate) fn fetch(&self, rows: &[Prefetched]) {
        for rows in rows.chunks(AT_ONCE) {
            let held = |row: &Prefetched| Some((self.shards.held.get(row.shard)?, *row));
            let places: Vec<_> = rows.iter().filter_map(held).collect();
            places.iter().for_each(|(shard, row)| shard.touch_place(row.hash));
            let likely = places
                .iter()
                .filter_map(|&(shard, row)| Some((shard.likely(row.hash)?, row.column_hash)));
            let likely: Vec<_> = likely.collect();
            black_box(likely.iter().fold(0, |all, (group, _)| all ^ group.epoch));
            likely.iter().for_each(|(group, _)| group.fetch());
            let collections = likely.iter().filter_map(|(group, hash)| match &group.body {
                Body::Many(many) => Some((&**many, *hash)),
                _ => None,
            });
            let collections: Vec<_> = collections.collect();
            if !collections.is_empty() {
                Many::fetch(&collections);
            }
        }
    }
}

/// Reads something of each of some groups, so that their waits run at the same time.
pub(super) fn touch_groups<'a>(
    groups: impl Iterator<Item = &'a Group> + Clone,
    touch: impl Fn(&Group),
) {
    black_box(groups.clone().fold(0, |all, group| all ^ group.epoch));
    groups.for_each(touch);
}

/// Reads a byte of every line of memory that some bytes lie in, up to a bound.
pub(super) fn touch_lines(bytes: &[u8]) {
    const LINE_SIZE: usize = 64;
    const LINES_MAX: usize = 4;
    black_box(bytes.iter().step_by(LINE_SIZE).take(LINES_MAX).fold(0, |all, byte| all ^ byte));
}

#[cfg(test)]
mod tests {
    use super::super::{Below, HashSeed, Hashed};
    use super::*;
    use crate::store::Row;

    #[test]
    fn groups_of_every_kind_may_be_fetched() {
        let seed = HashSeed(7);
        let mut rows = Memtable::new(seed, Below::Absent);
        let at = |group: &'static [u8], column: &'static [u8]| {
            let row = Row { shard: 1, group, column };
            Hashed { row, hash: seed.hash(1, group) }
        };
        rows.fetch(&[Prefetched { shard: 1, hash: 3, column_hash: 4 }]);
        rows.put(at(b"one", b"a"), b"value", || Below::Absent);
        rows.put(at(b"empty", b""), b"", || Below::Absent);
        rows.put(at(b"gone", b"a"), b"value", || Below::Absent);
        rows.delete(at(b"gone", b"a"), || Below::Absent);
        for column in [b"a", b"b", b"c", b"d", b"e"] {
            rows.put(at(b"many", column), &[1; 300], || Below::Absent);
            let names = [&b"one"[..], b"empty", b"gone", b"many", b"never"];
            let prefetched = names.map(|group| seed.prefetched(at(group, b"a").row));
            rows.fetch(&prefetched.repeat(AT_ONCE));
        }
    }
}
