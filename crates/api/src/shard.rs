//! Operations on a whole shard of a keyspace.
//!
//! Keys are scanned in hash order, which is the same on every owner. A scan returns each key that
//! exists throughout exactly once, even if it moves to another owner or races with writes.

use cells::Keyspace;
use codec::{DecodeError, Reader, coded_enum, coded_struct};

use crate::{ConflictPosition, Keyspaces};

/// A scan position in a shard: the upper 48 bits of a key's hash. Keys at the same position are
/// returned together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position(u64);
coded_struct!(Position { 0 = read_position });

impl Position {
    const BITS: u32 = 48;

    /// The first position.
    pub const START: Self = Self(0);

    /// Converts a number; `None` if it exceeds 48 bits.
    #[must_use]
    pub fn new(number: u64) -> Option<Self> {
        (number >> Self::BITS == 0).then_some(Self(number))
    }

    /// Returns the position of a hash.
    #[must_use]
    pub const fn of_hash(hash: u64) -> Self {
        Self(hash >> (u64::BITS - Self::BITS))
    }

    /// Returns the smallest hash at this position.
    #[must_use]
    pub const fn first_hash(self) -> u64 {
        self.0 << (u64::BITS - Self::BITS)
    }

    /// Returns the next position, if there is one.
    #[must_use]
    pub fn next(self) -> Option<Self> {
        Self::new(self.0 + 1)
    }

    /// Returns the number.
    #[must_use]
    pub const fn number(self) -> u64 {
        self.0
    }
}

/// An operation on one shard of a keyspace; its call has the empty key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShardOperation {
    /// Scans keys. Returns them with their types as `Keys`.
    Keys {
        /// The position to start at.
        from: Position,
        /// How many keys to scan; keys that share the last one's position are scanned too.
        count_max: u32,
    },
    /// Returns the number of keys as `Integer`.
    Count,
    /// Removes every key that the coordinator has stored. Returns `Done`.
    Clear {
        /// The keyspaces to clear; the call's own keyspace is ignored.
        keyspaces: Vec<Keyspace>,
    },
    /// Lists conflicts as `Conflicts`.
    Conflicts {
        /// Their keyspaces; the call's own is ignored.
        keyspaces: Keyspaces,
        /// The position to start at.
        from: Box<ConflictPosition>,
        /// How many to look at; those of one document count as one.
        count_max: u32,
    },
}
coded_enum!(ShardOperation {
    0 => Keys { from, count_max },
    1 => Count,
    2 => Clear { keyspaces },
    3 => Conflicts { keyspaces, from, count_max },
});

fn read_position(reader: &mut Reader<'_>) -> Result<u64, DecodeError> {
    Position::new(reader.varint()?).map(Position::number).ok_or(DecodeError::Number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_preserve_hash_order_and_are_bounded() {
        let hashes = [0, 1, 0xffff, 0x1_0000, u64::MAX >> 1, u64::MAX];
        for pair in hashes.windows(2) {
            assert!(Position::of_hash(pair[0]) <= Position::of_hash(pair[1]));
        }
        for hash in hashes {
            let at = Position::of_hash(hash);
            assert!(at.first_hash() <= hash);
            assert_eq!(Position::of_hash(at.first_hash()), at);
            assert!(at.next().is_none_or(|next| next.first_hash() > hash));
            assert_eq!(Position::new(at.number()), Some(at));
        }
        assert_eq!(Position::of_hash(u64::MAX).next(), None);
        assert_eq!(Position::new(1 << 48), None);
    }
}
