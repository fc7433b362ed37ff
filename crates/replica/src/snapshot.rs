//! Frozen snapshots of a replica, for snapshot sync.
//!
//! A snapshot is a copy of the hash tree, plus the preimages (old contents) of the rows that have
//! changed since. A snapshot read uses a row's preimage, or else the row itself. A snapshot that
//! outgrows its budget is dropped, and the receiver starts again.

pub(crate) mod receiver;
pub(crate) mod source;

use std::collections::BTreeMap;

use merkle::Tree;
use wire::shard::SnapshotId;

/// The most snapshots a replica keeps at once.
const SNAPSHOTS_MAX: usize = 2;

/// Group and column of a row.
type RowKey = (Vec<u8>, Vec<u8>);

/// A replica's state at one point in time.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) session: SnapshotId,
    pub(crate) tree: Tree,
    /// The old contents of changed rows; `None` if a row did not exist.
    preimages: BTreeMap<RowKey, Option<Vec<u8>>>,
    preimage_bytes: usize,
    budget: usize,
}

/// The snapshots that are open.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    open: Vec<Snapshot>,
    opened: u64,
}

impl Snapshot {
    /// Returns whether a row has changed since the snapshot was opened.
    fn has_preimage(&self, group: &[u8], column: &[u8]) -> bool {
        self.preimages.contains_key(&(group.to_vec(), column.to_vec()))
    }

    fn keep(&mut self, group: &[u8], column: &[u8], old: Option<&[u8]>) {
        let key = (group.to_vec(), column.to_vec());
        if let std::collections::btree_map::Entry::Vacant(entry) = self.preimages.entry(key) {
            self.preimage_bytes += group.len() + column.len() + old.map_or(0, <[u8]>::len) + 64;
            entry.insert(old.map(<[u8]>::to_vec));
        }
    }
}

impl Snapshots {
    /// Opens a snapshot, evicting the oldest at the limit.
    pub(crate) fn open(&mut self, tree: Tree, budget: usize) -> SnapshotId {
        if self.open.len() == SNAPSHOTS_MAX {
            self.open.remove(0);
        }
        self.opened += 1;
        let session = SnapshotId(self.opened);
        self.open.push(Snapshot {
            session,
            tree,
            preimages: BTreeMap::new(),
            preimage_bytes: 0,
            budget,
        });
        session
    }

    pub(crate) fn close(&mut self, session: SnapshotId) {
        self.open.retain(|snapshot| snapshot.session != session);
    }

    pub(crate) fn get(&self, session: SnapshotId) -> Option<&Snapshot> {
        self.open.iter().find(|snapshot| snapshot.session == session)
    }

    pub(crate) fn get_mut(&mut self, session: SnapshotId) -> Option<&mut Snapshot> {
        self.open.iter_mut().find(|snapshot| snapshot.session == session)
    }

    /// Saves a row's preimage in every snapshot that does not have one yet.
    pub(crate) fn keep_preimage(&mut self, group: &[u8], column: &[u8], old: Option<&[u8]>) {
        for snapshot in &mut self.open {
            snapshot.keep(group, column, old);
        }
        self.open.retain(|snapshot| snapshot.preimage_bytes <= snapshot.budget);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }
}
