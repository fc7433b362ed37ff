//! The data directory of a node that founds a cluster with restored data.
//!
//! Invariant: the identity file is written last, so no node starts on an unfinished restore.

use std::path::{Path, PathBuf};
use std::{fs, io};

use causality::Incarnation;
use cells::Keyspace;
use node::{OpenError, Origin};
use replica::Replica;
use sorted::VecMap;
use storage::DurableStore;
use wire::HomeChoice;

use crate::clock;
use crate::disk::identity::{self, DirectoryError, Identity, RESTORING, unusable};
use crate::disk::store;
use crate::serve::ServeError;
use config::Config;

/// A new data directory. If it is dropped unfinished, what was written there is removed.
#[derive(Debug)]
pub struct RestoredDirectory {
    identity: Identity,
    node: node::Config,
    /// `None` once it is finished.
    path: Option<PathBuf>,
}

impl RestoredDirectory {
    /// Locks a node's directory, and makes its store.
    ///
    /// # Errors
    /// The directory is not empty, or cannot be used.
    pub fn create(config: &Config) -> Result<(Self, DurableStore), ServeError> {
        let mut opened = Identity::open(config, clock::wall());
        if let Err(DirectoryError::Unfinished(path)) = opened {
            let lock = identity::lock(&path)?;
            undo(&path).map_err(unusable(&path))?;
            drop(lock);
            opened = Identity::open(config, clock::wall());
        }
        let identity = match opened {
            Ok(identity) if identity.is_new() => identity,
            Ok(_) | Err(DirectoryError::Foreign { .. } | DirectoryError::Unknown(_)) => {
                return Err(DirectoryError::NotEmpty(config.data.clone()).into());
            }
            Err(error) => return Err(error.into()),
        };
        let node = config.of_node(identity.incarnation(), Origin::Founder);
        fs::write(config.data.join(RESTORING), "").map_err(unusable(&config.data))?;
        let directory = Self { identity, node, path: Some(config.data.clone()) };
        Ok((directory, store::open(config)?))
    }

    /// Returns the shards that the node will own.
    ///
    /// # Errors
    /// The members cannot hold the copies.
    pub fn shards(&self) -> Result<Vec<u16>, ServeError> {
        Ok(node::founding_shards(&self.node).map_err(OpenError::Config)?)
    }

    /// Retires the old cluster's actors, and makes the directory that of a founder with these
    /// replicas. Returns the keyspaces that have lost their home.
    ///
    /// # Errors
    /// The disk failed.
    pub fn finish(
        mut self,
        (replicas, mut store): (Vec<Replica>, DurableStore),
        homes: &VecMap<Keyspace, HomeChoice>,
    ) -> Result<Vec<Keyspace>, ServeError> {
        let mut incarnation = self.node.incarnation;
        for mut replica in replicas {
            let shard = replica.shard();
            let saved = replica.seal_all(&mut store).and_then(|()| replica.save_state(&mut store));
            saved.map_err(|source| OpenError::Shard { shard, source })?;
            let old = node::last_incarnation_of(self.node.me, &replica.whole_clock());
            incarnation = incarnation.max(old.unwrap_or(Incarnation(0)));
        }
        self.node.incarnation = incarnation;
        let homeless = node::save_restored_founder(&self.node, &mut store, homes)?;
        store.checkpoint()?;
        store.close()?;
        self.identity.set_incarnation(incarnation)?;
        self.identity.set_checked(incarnation)?;
        // Beside an identity it means nothing.
        self.path.take().into_iter().for_each(|path| _ = fs::remove_file(path.join(RESTORING)));
        Ok(homeless)
    }
}

impl Drop for RestoredDirectory {
    fn drop(&mut self) {
        // What cannot be removed keeps a node from starting there.
        self.path.iter().for_each(|path| _ = undo(path));
    }
}

/// Removes what an unfinished restore has written.
fn undo(directory: &Path) -> io::Result<()> {
    let store = directory.join("store");
    if store.exists() {
        fs::remove_dir_all(store)?;
    }
    fs::remove_file(directory.join(RESTORING))
}
