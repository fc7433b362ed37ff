//! The data directory of a node that founds a cluster with restored data.
//!
//! Invariant: the identity file is written last, so no node starts on an unfinished restore.

use std::collections::BTreeMap;
use std::path::PathBuf;

use causality::Incarnation;
use cells::Keyspace;
use node::{OpenError, Origin};
use replica::Replica;
use storage::DurableStore;
use wire::HomeChoice;

use crate::clock;
use crate::config::Config;
use crate::disk::identity::{DirectoryError, Identity};
use crate::disk::store;
use crate::serve::ServeError;

/// A new data directory. If it is dropped unfinished, what was written there is removed.
#[derive(Debug)]
pub struct RestoredDirectory {
    identity: Identity,
    node: node::Config,
    /// `None` once it is finished.
    store_path: Option<PathBuf>,
}

impl RestoredDirectory {
    /// Locks a node's directory, and makes its store.
    ///
    /// # Errors
    /// The directory is not empty, or cannot be used.
    pub fn create(config: &Config) -> Result<(Self, DurableStore), ServeError> {
        let identity = match Identity::open(config, clock::wall()) {
            Ok(identity) if identity.is_new() => identity,
            Ok(_) | Err(DirectoryError::Foreign { .. } | DirectoryError::Unknown(_)) => {
                return Err(DirectoryError::NotEmpty(config.data.clone()).into());
            }
            Err(error) => return Err(error.into()),
        };
        let node = config.of_node(identity.incarnation(), Origin::Founder);
        let directory = Self { identity, node, store_path: Some(config.data.join("store")) };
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
        homes: &BTreeMap<Keyspace, HomeChoice>,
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
        self.store_path = None;
        Ok(homeless)
    }
}

impl Drop for RestoredDirectory {
    fn drop(&mut self) {
        // What cannot be removed keeps a node from starting there.
        self.store_path.iter().for_each(|path| _ = std::fs::remove_dir_all(path));
    }
}
