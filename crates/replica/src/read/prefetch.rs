//! Prefetching: loads the rows of upcoming operations into the CPU cache, or from disk.

use cells::types::Item;
use cells::{CellAddress, KeyAddress};
use smallvec::SmallVec;
use storage::{ByShard, Entry, ReadId, Row, Store};

use crate::format::layout::{METADATA_COLUMN, REGISTER, put_group};
use crate::format::record_cell;
use crate::replica::{Replica, Scratch};

/// The most rows that are fetched at once.
const ROWS_MAX: usize = 32;

/// How many log entries to prefetch at a time during replay.
pub const PREFETCH_ENTRIES: usize = 16;

/// An upcoming access.
#[derive(Clone, Copy, Debug)]
pub enum Prefetch<'a> {
    /// An item of a key.
    Item {
        /// The key.
        key: KeyAddress<'a>,
        /// The item accessed.
        item: Item<'a>,
        /// Whether it is written too.
        is_write: bool,
    },
    /// A cell that is written.
    Cell(CellAddress<'a>),
}

/// Prefetches the rows of upcoming accesses, the uses of clients' keys, and the hash tree leaves of
/// writes.
pub fn prefetch<'a>(
    store: &dyn Store,
    replicas: &ByShard<Replica>,
    ahead: impl Iterator<Item = (u16, Prefetch<'a>)>,
) {
    const USUAL_SIZE: usize = 64;
    let mut group = Vec::with_capacity(USUAL_SIZE);
    let mut column = Vec::new();
    let mut written: SmallVec<_, ROWS_MAX> = SmallVec::new();
    let mut used: SmallVec<_, ROWS_MAX> = SmallVec::new();
    let mut rows: SmallVec<_, ROWS_MAX> = SmallVec::new();
    for (shard, ahead) in ahead.take(ROWS_MAX) {
        let (key, column, is_write) = match ahead {
            Prefetch::Item { key, item: Item::String, is_write } => (key, REGISTER, is_write),
            Prefetch::Item { key, item, is_write } => {
                item.put_column(&mut column);
                (key, &column[..], is_write)
            }
            Prefetch::Cell(cell) => (cell.key, cell.column, true),
        };
        let hash = put_group(key, &mut group);
        let replica = replicas.get(shard);
        let row = Row { shard: replica.map_or(shard, Replica::rows), group: &group, column };
        // There is none while the store is too small to gain from prefetching.
        let Some(row) = store.prefetched(row) else { return };
        rows.push(row);
        let Some(replica) = replica else { continue };
        if is_write {
            written.push((&replica.tree, hash));
        }
        if matches!(ahead, Prefetch::Item { .. }) && replica.uses.count() > 0 {
            used.push((&replica.uses, hash));
        }
    }
    used.iter().for_each(|(uses, hash)| uses.fetch(*hash));
    written.iter().for_each(|(tree, hash)| tree.fetch(*hash));
    store.fetch(&rows);
}

/// Prefetches the rows of the log entries that are replayed next.
pub fn prefetch_entries(store: &dyn Store, replicas: &ByShard<Replica>, entries: &[Entry]) {
    let cells = entries
        .iter()
        .filter_map(|entry| Some((entry.shard, Prefetch::Cell(record_cell(&entry.record).ok()?))));
    prefetch(store, replicas, cells);
}

/// Reads the rows of the log entries that are replayed next from disk, many at once.
pub fn read_entries_ahead(
    store: &mut dyn Store,
    replicas: &mut ByShard<Replica>,
    entries: &[Entry],
) {
    // The filters first, and then the blocks that they point to.
    for _ in 0..2 {
        let read = |entry: &Entry| {
            let cell = record_cell(&entry.record).ok()?;
            replicas.get_mut(entry.shard)?.read_ahead(store, Prefetch::Cell(cell))
        };
        if entries.iter().filter_map(read).count() == 0 {
            return;
        }
        store.await_reads();
    }
}

impl Replica {
    /// Begins to read from disk what an access would wait for. Returns a read after which to ask
    /// again; `None` if there is nothing to wait for.
    #[inline]
    pub fn read_ahead(&mut self, store: &mut dyn Store, access: Prefetch<'_>) -> Option<ReadId> {
        store.has_rows_on_disk(self.rows).then(|| self.begin_reads(store, access))?
    }

    fn begin_reads(&mut self, store: &mut dyn Store, access: Prefetch<'_>) -> Option<ReadId> {
        let Scratch { group, index: column, .. } = &mut self.scratch;
        let (key, column) = match access {
            Prefetch::Item { key, item, .. } => {
                item.put_column(column);
                (key, &column[..])
            }
            Prefetch::Cell(cell) => (cell.key, cell.column),
        };
        put_group(key, group);
        let row = Row { shard: self.rows, group, column };
        let of_cell = store.read_ahead(row);
        // A string has no metadata. Any other key's is in the block that its register would be in.
        let of_key =
            (column != REGISTER).then(|| store.read_ahead(Row { column: METADATA_COLUMN, ..row }));
        of_cell.max(of_key.flatten())
    }
}
