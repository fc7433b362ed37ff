//! Conflicts: concurrent writes of which readers see only one.

use cells::Keyspace;
use codec::coded_struct;

use crate::KeyType;

/// A value or a key that has a conflict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The key's keyspace.
    pub keyspace: Keyspace,
    /// The key.
    pub key: Vec<u8>,
    /// The type that readers see.
    pub kind: KeyType,
    /// The field, member or path; `None` for a string, or if types conflict.
    pub element: Option<Vec<u8>>,
    /// The types that readers do not see; none if values conflict.
    pub hidden: Vec<KeyType>,
}
coded_struct!(Conflict { keyspace, key, kind, element, hidden });

/// A place in the order of a shard's conflicts, which is the same at every owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConflictPosition {
    /// Keyspaces ascend.
    pub keyspace: Keyspace,
    /// The hash of a key.
    pub key: u64,
    /// The hash of one of its cells.
    pub cell: u64,
}
coded_struct!(ConflictPosition { keyspace, key, cell });

impl ConflictPosition {
    /// The first position.
    pub const START: Self = Self { keyspace: Keyspace::OWN, key: 0, cell: 0 };
}

/// Some of a shard's conflicts. Those of one key follow each other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConflictPage {
    /// It may be empty although more follow.
    pub conflicts: Vec<Conflict>,
    /// `None` at the end of the shard.
    pub next: Option<ConflictPosition>,
}
coded_struct!(ConflictPage { conflicts, next });
