//! The local copy of one node's map, and how deltas apply to it.
//!
//! The published state is the owner's exact map at one of its versions. A delta that was truncated
//! to fit its message gives a state that the owner never had: a key rewritten after the truncation
//! point still shows an older value. Such a state is staged, and published only when it reaches the
//! version of every source it was built from. (Plain Scuttlebutt publishes it at once, so two
//! copies at one version may differ for ever if the owner is lost.)
//!
//! Meanwhile the published state stays readable. A staged state that makes no progress is dropped.
//!
//! Invariants: entries are in order of version, one per key; the published version never falls
//! within a generation; no key is ever deleted.

use causality::NodeId;

use crate::ids::{Generation, Identity, Version};
use crate::message::{DELTA_FIXED_BYTES, Delta, Digest, Entry, Key, Value};

/// The size limits of a record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(crate) key_count_max: usize,
    pub(crate) key_bytes_max: usize,
    pub(crate) value_bytes_max: usize,
}

/// How often a staged state is listed without progress before it is given up.
const STAGED_LISTED_MAX: u8 = 20;

#[derive(Debug)]
pub(super) struct Record {
    pub(super) generation: Generation,
    pub(super) published: Contents,
    /// An incomplete state, built from truncated deltas; boxed because it is rare.
    staged: Option<Box<Staged>>,
    /// The number of the store's change that touched this record last.
    pub(super) changed_at: u64,
}

#[derive(Debug)]
struct Staged {
    contents: Contents,
    /// The latest version of all its sources.
    target: Version,
    listed_count: u8,
}

/// A node's map up to a version.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contents {
    pub(crate) version: Version,
    pub(super) entries: Vec<Entry>,
}

impl Record {
    pub(super) const fn new(generation: Generation) -> Self {
        let published = Contents { version: Version(0), entries: Vec::new() };
        Self { generation, published, staged: None, changed_at: 0 }
    }

    /// Applies a delta and returns the changed keys; `None` if it is malformed or exceeds a limit.
    pub(super) fn apply(&mut self, delta: &Delta, bounds: &Bounds) -> Option<Vec<Key>> {
        if !is_well_formed(delta, bounds) {
            return None;
        }
        let current = self.latest();
        let is_next = delta.base <= current.version && delta.through > current.version;
        if delta.identity.generation != self.generation || !is_next {
            return Some(Vec::new());
        }
        let contents = current.extended(delta);
        if contents.entries.len() > bounds.key_count_max {
            return None;
        }
        let target = self.staged.take().map_or(delta.latest, |one| one.target.max(delta.latest));
        if contents.version < target {
            self.staged = Some(Box::new(Staged { contents, target, listed_count: 0 }));
            return Some(Vec::new());
        }
        assert!(contents.version > self.published.version, "only progress is published");
        let before = std::mem::replace(&mut self.published, contents);
        let changed = self.published.iter().filter(|(key, value)| before.get(key) != Some(value));
        Some(changed.map(|(key, _)| key.clone()).collect())
    }

    /// The staged state if there is one, or else the published one.
    fn latest(&self) -> &Contents {
        self.staged.as_ref().map_or(&self.published, |staged| &staged.contents)
    }

    /// The position from which this record needs deltas.
    pub(super) fn digest(&self, node: NodeId) -> Digest {
        let identity = Identity { node, generation: self.generation };
        Digest { identity, version: self.latest().version }
    }

    /// Counts a request for more deltas. A staged state that makes no progress is eventually
    /// dropped, so that the published state can catch up from other sources.
    pub(super) fn note_listed(&mut self) {
        if let Some(staged) = &mut self.staged {
            staged.listed_count += 1;
        }
        self.staged = self.staged.take().filter(|s| s.listed_count <= STAGED_LISTED_MAX);
    }

    /// As much of the published map after `base` as fits; `None` when not even one entry does.
    pub(super) fn delta(&self, node: NodeId, base: Version, bytes_max: usize) -> Option<Delta> {
        let Contents { version, ref entries } = self.published;
        let pending = &entries[entries.partition_point(|entry| entry.version <= base)..];
        let mut bytes_left = bytes_max.checked_sub(DELTA_FIXED_BYTES)?;
        let mut taken: Vec<Entry> = Vec::new();
        for entry in pending {
            let Some(rest) = bytes_left.checked_sub(entry.size_estimate()) else { break };
            bytes_left = rest;
            taken.push(entry.clone());
        }
        let through = match (taken.len() == pending.len(), taken.last()) {
            (true, _) => version,
            (false, Some(last)) => last.version,
            (false, None) => return None,
        };
        let identity = Identity { node, generation: self.generation };
        Some(Delta { identity, base, through, latest: version, entries: taken })
    }

    /// The record's term in the state hash: a hash of (node, generation, version).
    pub(super) fn fingerprint(&self, node: NodeId) -> u64 {
        let seed = mix(u64::from(node.0) ^ 0x5354_4152_4c49_4e47);
        mix(mix(seed ^ self.generation.0) ^ self.published.version.0)
    }
}

impl Contents {
    /// The value of a key.
    pub(crate) fn get(&self, key: &str) -> Option<&Value> {
        Some(&self.entries.iter().find(|entry| &*entry.key == key)?.value)
    }

    /// Keys and values, in write order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Key, &Value)> {
        self.entries.iter().map(|entry| (&entry.key, &entry.value))
    }

    fn extended(&self, delta: &Delta) -> Self {
        let mut next = self.clone();
        for entry in delta.entries.iter().filter(|entry| entry.version > self.version) {
            next.put(entry.clone());
        }
        next.version = delta.through;
        next
    }

    /// Puts the newest entry in place of an older one of its key.
    pub(super) fn put(&mut self, entry: Entry) {
        self.entries.retain(|older| older.key != entry.key);
        self.entries.push(entry);
    }
}

fn is_well_formed(delta: &Delta, bounds: &Bounds) -> bool {
    let mut last = delta.base;
    let mut is_next = |version| std::mem::replace(&mut last, version) < version;
    delta.through <= delta.latest
        && delta.entries.len() <= bounds.key_count_max
        && delta.entries.iter().all(|entry| {
            is_next(entry.version)
                && entry.version <= delta.through
                && entry.key.len() <= bounds.key_bytes_max
                && entry.value.len() <= bounds.value_bytes_max
        })
}

/// The finalizer of splitmix64 (Steele et al., 2014): every input bit reaches every output bit.
const fn mix(input: u64) -> u64 {
    let a = input.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let b = (a ^ (a >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let c = (b ^ (b >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    c ^ (c >> 31)
}
