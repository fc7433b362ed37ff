//! Pending clears: those that cover versions which have not arrived yet.
//!
//! A clear carries the clock its coordinator had: every covered version of the key is hidden,
//! also one that arrives later. It is kept until everything it covers has been applied here;
//! after that no covered version can arrive as new. Its log record is kept like any other.

use causality::{Clock, Dot};
use cells::{KeyAddress, Keyspace};
use codec::{Coded, DecodeError, Reader};

/// One clear of a key, or of a whole keyspace when the key is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clear {
    /// The keyspace.
    pub keyspace: Keyspace,
    /// The key; empty for the whole keyspace.
    pub key: Vec<u8>,
    /// The dot of the clear operation.
    pub dot: Dot,
    /// The dots of the versions that it hides; usually all that its coordinator had applied.
    pub covered: Clock,
}

/// The clears that are still needed: most of the time none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PendingClears {
    by_dot: Vec<Clear>,
}

impl Clear {
    pub(crate) fn hits(&self, key: KeyAddress<'_>) -> bool {
        self.keyspace == key.keyspace && (self.key.is_empty() || self.key == key.key)
    }
}

impl PendingClears {
    /// Adds a clear; clears are kept in the order of their dots.
    pub(crate) fn add(&mut self, clear: Clear) {
        if let Err(at) = self.by_dot.binary_search_by_key(&clear.dot, |other| other.dot) {
            self.by_dot.insert(at, clear);
        }
    }

    /// Returns whether a clear of the key covers the dot.
    #[inline]
    pub(crate) fn cover(&self, key: KeyAddress<'_>, dot: Dot) -> bool {
        !self.by_dot.is_empty() && self.has_covering(key, dot)
    }

    #[cold]
    fn has_covering(&self, key: KeyAddress<'_>, dot: Dot) -> bool {
        self.by_dot.iter().any(|clear| clear.hits(key) && clear.covered.contains(dot))
    }

    pub(crate) fn retain(&mut self, keep: impl FnMut(&Clear) -> bool) {
        self.by_dot.retain(keep);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Clear> {
        self.by_dot.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Clear> {
        self.by_dot.iter_mut()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_dot.is_empty()
    }
}

impl Coded for PendingClears {
    fn put(&self, out: &mut Vec<u8>) {
        self.by_dot.put(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut clears = Self::default();
        Vec::<Clear>::read(reader)?.into_iter().for_each(|clear| clears.add(clear));
        Ok(clears)
    }
}
