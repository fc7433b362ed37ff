//! Ids of entries, and how a new one is chosen.

use std::fmt;

use causality::{Millis, NodeId};
use codec::{coded_enum, coded_struct};

use super::StreamError;

/// How many sequence numbers of each millisecond are reserved per node when several nodes append.
const SEQUENCES_PER_NODE: u64 = 1_000_000;

/// The id of an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId {
    /// Usually the time at which it was added.
    pub millis: u64,
    /// Distinguishes entries of the same millisecond.
    pub sequence: u64,
}
coded_struct!(StreamId { millis, sequence });

/// The id that a client asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewId {
    /// Generated from the current time.
    Any,
    /// The next free id within this millisecond.
    Within(u64),
    /// An explicit id.
    Exactly(StreamId),
}
coded_enum!(NewId { 0 => Any, 1 => Within(millis), 2 => Exactly(id) });

/// How many nodes may append at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writers {
    /// Sequence numbers count from 0, as in Redis.
    One,
    /// Each node has sequence numbers of its own, so that ids do not collide.
    Several,
}

impl StreamId {
    /// Lower than the id of any entry.
    pub const ZERO: Self = Self::from_bits(0);
    /// The highest id.
    pub const MAX: Self = Self::from_bits(u128::MAX);

    /// Splits a number into the milliseconds, its upper half, and the sequence number.
    #[expect(clippy::cast_possible_truncation, reason = "the two halves")]
    #[must_use]
    pub const fn from_bits(bits: u128) -> Self {
        Self { millis: (bits >> 64) as u64, sequence: bits as u64 }
    }

    /// Returns it as one number.
    #[must_use]
    pub const fn bits(self) -> u128 {
        (self.millis as u128) << 64 | self.sequence as u128
    }

    /// Returns the next higher id.
    #[must_use]
    pub fn next(self) -> Option<Self> {
        self.bits().checked_add(1).map(Self::from_bits)
    }

    /// Returns the next lower id.
    #[must_use]
    pub fn previous(self) -> Option<Self> {
        self.bits().checked_sub(1).map(Self::from_bits)
    }

    /// The lowest id at or above this one that is in `node`'s range of sequence numbers.
    fn owned_by(self, node: NodeId) -> Option<Self> {
        let first = u64::from(node.0) * SEQUENCES_PER_NODE;
        if self.sequence < first + SEQUENCES_PER_NODE {
            return Some(Self { sequence: self.sequence.max(first), ..self });
        }
        Some(Self { millis: self.millis.checked_add(1)?, sequence: first })
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.millis, self.sequence)
    }
}

impl NewId {
    /// Chooses an id above the last one.
    pub(super) fn choose(
        self,
        last: StreamId,
        now: Millis,
        node: NodeId,
        writers: Writers,
    ) -> Result<StreamId, StreamError> {
        let least = last.next().ok_or(StreamError::IdsExhausted)?;
        let from = |millis| least.max(StreamId { millis, sequence: 0 });
        let own = |id: StreamId| if writers == Writers::One { Some(id) } else { id.owned_by(node) };
        match self {
            Self::Any => own(from(now.0)).ok_or(StreamError::IdsExhausted),
            Self::Within(millis) => {
                let mut candidates = own(from(millis)).into_iter().chain([least]);
                candidates.find(|id| id.millis == millis).ok_or(StreamError::IdTooSmall)
            }
            Self::Exactly(id) if id >= least => Ok(id),
            Self::Exactly(_) => Err(StreamError::IdTooSmall),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_see_the_same_last_id_choose_different_ones() {
        let last = StreamId { millis: 7, sequence: 2_000_004 };
        let chosen = |now, node| {
            let id = NewId::Any.choose(last, Millis(now), NodeId(node), Writers::Several);
            id.unwrap().to_string()
        };
        assert_eq!([1, 2, 3].map(|node| chosen(5, node)), ["8-1000000", "7-2000005", "7-3000000"]);
        assert_eq!([1, 2].map(|node| chosen(9, node)), ["9-1000000", "9-2000000"]);
    }
}
