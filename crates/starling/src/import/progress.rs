//! How far an import has come. It is kept in the cluster, where it changes together with the data.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The key that holds it, in database 0.
pub(super) const KEY: &[u8] = b"starling:import";

/// How the keys of single shards begin.
pub(super) const SHARD_PREFIX: &str = "starling:import:{";

/// Whether a key is the import's own, and not the application's.
pub(super) fn is_own(key: &rdb::Key) -> bool {
    key.database == 0 && (key.name == KEY || key.name.starts_with(SHARD_PREFIX.as_bytes()))
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    /// Names the dumps.
    pub(super) id: String,
    /// The directory of an import that follows a server.
    pub(super) spool: Option<PathBuf>,
    /// How many records of the dumps are loaded.
    pub(super) records_count: u64,
    /// For each master, once the dumps are loaded.
    pub(super) positions: Option<Vec<Position>>,
}

/// A place in the stream of a master's writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    /// The replication offset up to which they are applied.
    pub(super) offset: u64,
    /// The database that is selected there.
    pub(super) database: u64,
}

impl Progress {
    pub(super) const fn new(id: String) -> Self {
        Self { id, spool: None, records_count: 0, positions: None }
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("its path was checked to be text")
    }
}
