//! One record per known node, the hash over all of them, and which changed last.
//!
//! Invariants: one generation per node; `hash` is the sum of the fingerprints of all records;
//! `recency` names every record exactly once.
//!
//! A removed node has no record, so nothing about it is listed, requested, sent or hashed.

mod exchange;
mod record;

use std::collections::BTreeMap;

use causality::NodeId;
use sorted::VecMap;
use thiserror::Error;

use crate::config::Config;
use crate::ids::{Identity, StateHash, Version};
use crate::message::{Delta, Digest, Entry, Key};
pub(crate) use record::Contents;
use record::{Bounds, Record};

/// Why a write was refused; nothing was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum WriteError {
    /// The key is too long.
    #[error("the key has {bytes} bytes, {bytes_max} are allowed")]
    KeyTooLong {
        /// The key's size.
        bytes: usize,
        /// The configured limit.
        bytes_max: usize,
    },
    /// The value is too large.
    #[error("the value has {bytes} bytes, {bytes_max} are allowed")]
    ValueTooLarge {
        /// The value's size.
        bytes: usize,
        /// The configured limit.
        bytes_max: usize,
    },
    /// There are too many keys.
    #[error("all {count_max} keys are taken")]
    KeysFull {
        /// The configured limit.
        count_max: usize,
    },
}

#[derive(Debug)]
pub(crate) struct Store {
    me: Identity,
    bounds: Bounds,
    records: VecMap<NodeId, Record>,
    /// Change numbers to nodes: the last entry changed last.
    recency: BTreeMap<u64, NodeId>,
    change_count: u64,
    hash: u64,
}

impl Store {
    pub(crate) fn new(me: Identity, config: &Config) -> Self {
        let bounds = Bounds {
            key_count_max: config.key_count_max,
            key_bytes_max: config.key_bytes_max,
            value_bytes_max: config.value_bytes_max,
        };
        let mut store = Self {
            me,
            bounds,
            records: VecMap::new(),
            recency: BTreeMap::new(),
            change_count: 0,
            hash: 0,
        };
        store.renew(me);
        store
    }

    /// Starts an empty record in place of that of an older generation.
    pub(crate) fn renew(&mut self, identity: Identity) {
        self.remove(identity.node);
        let record = Record::new(identity.generation);
        self.hash = self.hash.wrapping_add(record.fingerprint(identity.node));
        self.records.insert(identity.node, record);
        self.touch(identity.node);
    }

    pub(crate) fn remove(&mut self, node: NodeId) {
        if let Some(record) = self.records.remove(&node) {
            self.hash = self.hash.wrapping_sub(record.fingerprint(node));
            self.recency.remove(&record.changed_at);
        }
    }

    /// Writes a key of this node's own map. Rewriting the same value creates no new version.
    pub(crate) fn set(&mut self, key: &str, value: &[u8]) -> Result<Version, WriteError> {
        let Bounds { key_count_max, key_bytes_max, value_bytes_max } = self.bounds;
        if key.len() > key_bytes_max {
            return Err(WriteError::KeyTooLong { bytes: key.len(), bytes_max: key_bytes_max });
        }
        if value.len() > value_bytes_max {
            let bytes_max = value_bytes_max;
            return Err(WriteError::ValueTooLarge { bytes: value.len(), bytes_max });
        }
        let written = self.change(self.me.node, |Record { published: own, .. }| {
            match own.entries.iter().find(|entry| &*entry.key == key) {
                Some(entry) if *entry.value == *value => return Ok(entry.version),
                None if own.entries.len() >= key_count_max => {
                    return Err(WriteError::KeysFull { count_max: key_count_max });
                }
                _ => {}
            }
            own.version = own.version.next();
            own.put(Entry { key: key.into(), version: own.version, value: value.into() });
            Ok(own.version)
        });
        written.expect("the own record is never removed")
    }

    /// Applies a delta to another node's record, and returns the keys that have changed. `None` if
    /// the delta is malformed or exceeds a limit; nothing has changed then.
    pub(crate) fn apply(&mut self, delta: &Delta) -> Option<Vec<Key>> {
        assert_ne!(delta.identity.node, self.me.node, "only this node writes its own map");
        let bounds = self.bounds;
        self.change(delta.identity.node, |record| record.apply(delta, &bounds))?
    }

    pub(crate) fn hash(&self) -> StateHash {
        StateHash(self.hash)
    }

    /// Returns a node's published map.
    pub(crate) fn contents(&self, node: NodeId) -> Option<&Contents> {
        self.records.get(&node).map(|record| &record.published)
    }

    /// Returns the generation and version of a node's published map.
    pub(crate) fn published(&self, node: NodeId) -> Option<Digest> {
        let Record { generation, published, .. } = self.records.get(&node)?;
        let identity = Identity { node, generation: *generation };
        Some(Digest { identity, version: published.version })
    }

    /// Changes a record and keeps the hash and the order of changes in step with it.
    fn change<R>(&mut self, node: NodeId, change: impl FnOnce(&mut Record) -> R) -> Option<R> {
        let record = self.records.get_mut(&node)?;
        let before = record.fingerprint(node);
        let result = change(record);
        let after = record.fingerprint(node);
        if before != after {
            self.hash = self.hash.wrapping_sub(before).wrapping_add(after);
            self.touch(node);
        }
        Some(result)
    }

    fn touch(&mut self, node: NodeId) {
        self.change_count += 1;
        let record = self.records.get_mut(&node).expect("callers touch what they just held");
        self.recency.remove(&record.changed_at);
        record.changed_at = self.change_count;
        self.recency.insert(self.change_count, node);
    }
}

#[cfg(test)]
mod tests;
