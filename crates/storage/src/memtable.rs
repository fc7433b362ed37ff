//! The memtable: rows changed since the last checkpoint, and cached clean rows.
//!
//! A checkpoint begins by incrementing the epoch, which freezes the rows changed before it. They
//! are written to a new table in slices, while the owner goes on changing rows. If a frozen row
//! changes before it is written, its old value is saved as a pre-image. Rows covered by a finished
//! checkpoint are clean: the tables have them, so they may be evicted.

mod drop;
mod evict;
mod few;
mod freeze;
mod group;
mod hash_index;
mod heads;
mod leaf;
mod many;
mod partitioned_index;
mod pre_images;
mod prefetch;
mod record;
mod shard;
mod slots;
mod sorting;
mod tree;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::by_shard::ByShard;
use crate::splice::Splice;
use crate::store::{Opening, Prefetched, Row};
use drop::Dropped;
use evict::Eviction;
use freeze::Freeze;
use group::Flag;
use record::Unpacked;
use shard::ShardRows;

pub(crate) use freeze::Slice;
pub(crate) use group::{Group, Wanted};

/// The number of checkpoints begun. Each row is stamped with the epoch of its last change.
pub(crate) type Epoch = u32;

/// The epoch of rows that came from the tables.
const LOADED: Epoch = 0;

/// Sorting this many groups takes about 15 ms.
const UNSORTED_COUNT_MAX: usize = 1 << 16;

/// Whether the tables may have rows of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InTables {
    /// No table has rows of it.
    Absent,
    /// Some table may.
    Possible,
}

/// The secret seed of group hashes, so that an attacker cannot make them collide.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HashSeed(pub(crate) u64);

impl HashSeed {
    pub(crate) fn hash(self, shard: u16, group: &[u8]) -> u64 {
        xxh3_64_with_seed(group, self.0 ^ u64::from(shard))
    }

    pub(crate) fn prefetched(self, Row { shard, group, column }: Row<'_>) -> Prefetched {
        let mut row = Prefetched { shard, hash: self.hash(shard, group), column: None };
        if column.len() > 1 {
            let kept = row.column.insert([0; _]);
            let len = column.len().min(kept.len());
            kept[..len].copy_from_slice(&column[..len]);
        }
        row
    }
}

/// A row's address with the hash of its group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hashed<'a> {
    pub(crate) row: Row<'a>,
    pub(crate) hash: u64,
}

/// A row's address, and where its group is. It holds until the memtable changes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Located<'a> {
    pub(crate) at: Hashed<'a>,
    slot: Option<u32>,
    /// All live rows of the group are in memory, or it has none.
    pub(crate) is_complete: bool,
}

/// The rows in memory, by shard.
#[derive(Debug)]
struct Shards {
    rows: ByShard<ShardRows>,
    /// There were no tables at open, so a shard that is not in `rows` is empty.
    are_resident: bool,
    /// Some shard has ceased to be resident.
    has_lost_rows: bool,
}

impl Shards {
    #[inline]
    fn shard_mut(&mut self, shard: u16) -> &mut ShardRows {
        if !self.rows.contains(shard) {
            self.add(shard);
        }
        self.rows.get_mut(shard).expect("it has been added")
    }

    #[cold]
    fn add(&mut self, shard: u16) {
        self.rows.insert(shard, ShardRows::new(self.are_resident));
    }
}

/// All rows of one worker that are in memory.
#[derive(Debug)]
pub(crate) struct Memtable {
    seed: HashSeed,
    shards: Shards,
    epoch: Epoch,
    /// Rows of this epoch and before are clean.
    flushed: Epoch,
    freeze: Option<Freeze>,
    /// Memory of all groups.
    bytes: usize,
    /// Memory of rows changed in this epoch, estimated.
    changed_bytes: usize,
    changed_count: usize,
    eviction: Eviction,
    dropped: Vec<Dropped>,
    /// See [`Self::free_emptied`].
    emptied: Vec<(u16, u32)>,
    /// The shard, slot and hash of the group that was found last. A command uses its key's group
    /// many times in a row.
    recent: (u16, u32, u64),
    /// The value that was read last, if it is stored packed.
    unpacked: Unpacked,
}

impl Memtable {
    /// Creates an empty memtable; `below` is whether any tables exist.
    pub(crate) fn new(seed: HashSeed, below: InTables) -> Self {
        Self {
            seed,
            shards: Shards {
                rows: ByShard::default(),
                are_resident: below == InTables::Absent,
                has_lost_rows: false,
            },
            epoch: LOADED + 1,
            flushed: LOADED,
            freeze: None,
            bytes: 0,
            changed_bytes: 0,
            changed_count: 0,
            eviction: Eviction::default(),
            dropped: Vec::new(),
            emptied: Vec::new(),
            recent: (0, u32::MAX, 0),
            unpacked: Unpacked::default(),
        }
    }

    /// Finds the group of a row, and notes that it is in use.
    #[inline]
    pub(crate) fn locate<'a>(&mut self, row: Row<'a>) -> Located<'a> {
        let (shard, slot, hash) = self.recent;
        if shard == row.shard
            && let Some(rows) = self.shards.rows.get_mut(shard)
            && let Some(is_complete) = rows.use_at(slot, row.group)
        {
            debug_assert_eq!(rows.find(hash, row.group), Some(slot), "only groups are in slots");
            return Located { at: Hashed { row, hash }, slot: Some(slot), is_complete };
        }
        self.locate_by_hash(row)
    }

    #[inline(never)]
    fn locate_by_hash<'a>(&mut self, row: Row<'a>) -> Located<'a> {
        let hash = self.seed.hash(row.shard, row.group);
        let (slot, is_complete) = self.shards.shard_mut(row.shard).find_and_use(hash, row.group);
        self.recent = (row.shard, slot.unwrap_or(u32::MAX), hash);
        Located { at: Hashed { row, hash }, slot, is_complete }
    }

    /// Returns what is in memory of a group.
    #[inline]
    pub(crate) fn group(&self, located: Located<'_>) -> Option<&Group> {
        Some(self.shards.rows.get(located.at.row.shard)?.group(located.slot?))
    }

    /// Returns how a group begins, if it is in memory as a whole.
    pub(crate) fn opening(&self, located: Located<'_>) -> Opening<'_> {
        if !located.is_complete {
            return Opening::Unknown;
        }
        self.group(located).map_or(Opening::Empty, Group::opening)
    }

    /// Returns the value of a row, if it is live and in memory.
    #[inline]
    pub(crate) fn value(&mut self, located: Located<'_>) -> Option<&[u8]> {
        self.row(located)?.1
    }

    /// Whether a row or its tombstone is in memory.
    pub(crate) fn has_row(&mut self, located: Located<'_>) -> bool {
        self.row(located).is_some()
    }

    #[inline]
    fn row(&mut self, Located { at, slot, .. }: Located<'_>) -> Option<(Epoch, Option<&[u8]>)> {
        let group = self.shards.rows.get_mut(at.row.shard)?.group_mut(slot?);
        group.row(at.row.column, &mut self.unpacked)
    }

    /// Changes a row; `below` is called only when its group is not in memory yet.
    pub(crate) fn put(
        &mut self,
        Located { at, slot, .. }: Located<'_>,
        value: &[u8],
        below: impl FnOnce() -> InTables,
    ) {
        if let Some(slot) = slot {
            return self.change(slot, at.row, Some(value));
        }
        let below = if self.is_resident(at.row.shard) { InTables::Absent } else { below() };
        self.insert(at, Some(value), self.epoch, below);
    }

    /// Changes a row where it lies. Returns false unless it is here, and long before and after.
    pub(crate) fn splice(&mut self, located: Located<'_>, splice: &Splice<'_>) -> bool {
        let Located { at: Hashed { row, .. }, slot: Some(slot), .. } = located else {
            return false;
        };
        let rows = self.shards.shard_mut(row.shard);
        let found = rows.group_mut(slot).row(row.column, &mut self.unpacked);
        let Some((changed, Some(value))) = found else { return false };
        let kept_size = value.len() - splice.range.len();
        if kept_size <= leaf::SIZE_MAX {
            return false;
        }
        let group = rows.changing(slot, self.epoch);
        if let Some(freeze) = &mut self.freeze {
            freeze.keep(slot, group, row);
        }
        let before = group.bytes();
        group.splice(row.column, splice, self.epoch, self.flushed);
        self.bytes = self.bytes + group.bytes() - before;
        if changed != self.epoch {
            self.count_change(row_bytes(row, kept_size + splice.bytes.len()));
        }
        true
    }

    /// Removes a row; `below` is called only when its group is not in memory yet.
    pub(crate) fn delete(
        &mut self,
        Located { at, slot, .. }: Located<'_>,
        below: impl FnOnce() -> InTables,
    ) {
        let rows = self.shards.shard_mut(at.row.shard);
        let Some(slot) = slot else {
            if !rows.is_resident && below() == InTables::Possible {
                self.insert(at, None, self.epoch, InTables::Possible);
            }
            return;
        };
        let group = rows.group_mut(slot);
        let is_memory_only = group.is(Flag::MemoryOnly) && self.freeze.is_none();
        if is_memory_only || group.is_new(at.row.column, self.epoch) {
            return self.take(at, slot);
        }
        if !group.is(Flag::Complete) || group.row(at.row.column, &mut self.unpacked).is_some() {
            self.change(slot, at.row, None);
        }
    }

    /// Caches a row read from a table.
    pub(crate) fn load(&mut self, at: Hashed<'_>, value: &[u8]) -> u32 {
        let rows = self.shards.shard_mut(at.row.shard);
        if let Some(slot) = rows.find(at.hash, at.row.group) {
            let group = rows.group_mut(slot);
            let before = group.bytes();
            group.set((at.row.column, LOADED, Some(value)), self.flushed);
            self.bytes = self.bytes + group.bytes() - before;
            return slot;
        }
        self.insert(at, Some(value), LOADED, InTables::Possible)
    }

    /// Caches all live rows of a group that is not in memory.
    pub(crate) fn load_group(&mut self, at: Hashed<'_>, rows: &[(Vec<u8>, Vec<u8>)]) {
        let of = |column| Hashed { row: Row { column, ..at.row }, ..at };
        if let Some(slot) = rows.iter().map(|(column, value)| self.load(of(column), value)).last() {
            self.shards.shard_mut(at.row.shard).group_mut(slot).mark(Flag::Complete, true);
        }
    }

    /// Notes that a table has rows of a shard that never were in memory.
    pub(crate) fn note_loaded(&mut self, shard: u16) {
        self.shards.shard_mut(shard).is_resident = false;
        self.shards.has_lost_rows = true;
    }

    /// Returns whether a lookup of a row needs no table.
    pub(crate) fn knows_row(&mut self, row: Row<'_>) -> bool {
        let located = self.locate(row);
        located.is_complete || self.has_row(located)
    }

    /// Returns whether all live rows of the store have always been in memory.
    pub(crate) const fn has_kept_all(&self) -> bool {
        self.shards.are_resident && !self.shards.has_lost_rows
    }

    /// Returns whether all live rows of a shard are in memory.
    pub(crate) fn is_resident(&self, shard: u16) -> bool {
        self.shards.rows.get(shard).map_or(self.shards.are_resident, |rows| rows.is_resident)
    }

    /// Returns whether all live rows of a group are in memory.
    pub(crate) fn is_complete(&self, at: Hashed<'_>) -> bool {
        let Some(rows) = self.shards.rows.get(at.row.shard) else {
            return self.shards.are_resident;
        };
        let slot = rows.find(at.hash, at.row.group);
        rows.is_resident || slot.is_some_and(|slot| rows.group(slot).is(Flag::Complete))
    }

    /// Sorts a shard's groups before a scan.
    pub(crate) fn sort(&mut self, shard: u16) {
        if let Some(rows) = self.shards.rows.get_mut(shard) {
            let before = rows.overhead_bytes();
            rows.sort();
            self.bytes = self.bytes + rows.overhead_bytes() - before;
        }
    }

    /// Sorts a little of a shard that its next scan would otherwise sort for long. Returns whether
    /// there was one.
    pub(crate) fn sort_ahead(&mut self, mut left: usize) -> bool {
        let mut shards = self.shards.rows.iter_mut().map(|(_, rows)| rows);
        let Some(rows) = shards.find(|rows| rows.unsorted_count() > UNSORTED_COUNT_MAX) else {
            return false;
        };
        let before = rows.overhead_bytes();
        rows.sort_some(&mut left);
        self.bytes = self.bytes + rows.overhead_bytes() - before;
        true
    }

    /// Returns the groups of a sorted shard from a key on, in order.
    pub(crate) fn groups<'a>(
        &'a self,
        shard: u16,
        from_group: &[u8],
    ) -> impl Iterator<Item = &'a Group> + use<'a> {
        let rows = self.shards.rows.get(shard);
        let start = rows.map_or(0, |rows| rows.place(from_group));
        let slots = rows.into_iter().flat_map(move |rows| {
            (start..).map_while(|place| rows.at_place(place)).map(|slot| rows.group(slot))
        });
        slots.filter(|group| !group.is(Flag::Gone))
    }

    /// Returns the memory held, estimated.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes + self.freeze.as_ref().map_or(0, |freeze| freeze.pre_images_bytes)
    }

    /// Estimates the memory of rows changed since the last freeze.
    pub(crate) fn changed_bytes(&self) -> usize {
        self.changed_bytes
    }

    /// Counts the rows changed since the last freeze.
    pub(crate) fn changed_count(&self) -> usize {
        self.changed_count
    }

    fn count_change(&mut self, bytes: usize) {
        self.changed_bytes += bytes;
        self.changed_count += 1;
    }

    fn insert(
        &mut self,
        at: Hashed<'_>,
        value: Option<&[u8]>,
        epoch: Epoch,
        below: InTables,
    ) -> u32 {
        let group = Group::new(at.row.group, (at.row.column, epoch, value), below);
        self.bytes += group.bytes();
        if epoch == self.epoch {
            self.count_change(row_bytes(at.row, value.map_or(0, <[u8]>::len)));
        }
        let rows = self.shards.shard_mut(at.row.shard);
        let before = rows.overhead_bytes();
        let slot = rows.insert(at.hash, group);
        if epoch == self.epoch {
            rows.changed.push(slot);
        }
        self.bytes = self.bytes + rows.overhead_bytes() - before;
        slot
    }

    /// Writes a row or its tombstone into a group that is in memory.
    fn change(&mut self, slot: u32, row: Row<'_>, value: Option<&[u8]>) {
        let group = self.shards.shard_mut(row.shard).changing(slot, self.epoch);
        if let Some(freeze) = &mut self.freeze {
            freeze.keep(slot, group, row);
        }
        let before = group.bytes();
        let changed = group.set((row.column, self.epoch, value), self.flushed);
        self.bytes = self.bytes + group.bytes() - before;
        if changed != Some(self.epoch) {
            self.count_change(row_bytes(row, value.map_or(0, <[u8]>::len)));
        }
    }

    /// Removes a row without a tombstone, and its group if that was the last row.
    fn take(&mut self, at: Hashed<'_>, slot: u32) {
        let group = self.shards.shard_mut(at.row.shard).group_mut(slot);
        let before = group.bytes();
        let is_empty = group.take(at.row.column);
        self.bytes = self.bytes + group.bytes() - before;
        if is_empty {
            self.remove_group(at.row.shard, at.hash, slot);
        }
    }

    fn remove_group(&mut self, shard: u16, hash: u64, slot: u32) {
        let rows = self.shards.shard_mut(shard);
        let before = rows.overhead_bytes();
        let group = rows.remove(hash, slot);
        self.bytes = self.bytes + rows.overhead_bytes() - before;
        self.discard(group);
    }
}

/// What a changed row counts for towards the next checkpoint: its bytes, and the work of a row.
fn row_bytes(row: Row<'_>, value_len: usize) -> usize {
    row.group.len() + row.column.len() + value_len + 80
}
