//! The keys that this node has removed for their TTL, while another owner could still renew them.
//!
//! A renewal that finds its key gone has mostly raced a client's delete, which is no loss. The
//! operations do not tell the two apart, so the node that has removed the key remembers it. A Bloom
//! filter bounds the memory however long an owner stays away: when it fills up, the count of late
//! renewals includes such deletes, and misses none. Each checkpoint saves the filter. After a crash
//! all keys are added from which the node has removed anything since.

use causality::{Millis, SKEW_BOUND_MS};
use cells::KeyAddress;
use codec::{Coded, DecodeError, Reader};

/// A filter takes 128 KiB. With 100,000 keys, 3 % of the races with deletes count as losses.
const WORDS_COUNT: usize = 1 << 14;

#[derive(Debug, Default)]
pub(crate) struct UnconfirmedRemovals {
    newer: Filter,
    older: Filter,
    /// When the older filter was closed.
    closed_at: Millis,
}

/// Empty until something is inserted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Filter(Vec<u64>);

impl UnconfirmedRemovals {
    pub(crate) fn resumed(saved: Option<&Filter>) -> Self {
        Self { newer: saved.cloned().unwrap_or_default(), ..Self::default() }
    }

    /// Returns what the next process must remember.
    pub(crate) fn saved(&self) -> Filter {
        let mut both = self.newer.clone();
        self.older.words().for_each(|(index, bits)| both.set(index, bits));
        both
    }

    /// Notes a key that is gone, so that any renewal of it is late.
    pub(crate) fn insert(&mut self, key: KeyAddress<'_>) {
        self.newer.insert(key.hash());
    }

    /// Notes a key that has begun a new life, so that only a renewal of the old one is late.
    /// Without ties, the lives cannot be told apart.
    pub(super) fn insert_ties(&mut self, key: KeyAddress<'_>, ties: &[u64]) {
        if ties.is_empty() {
            return self.insert(key);
        }
        let hash = key.hash();
        for tie in ties {
            self.newer.insert(hash ^ tie);
        }
    }

    /// Drops the older filter if every owner had seen its removals by `compared_until`.
    pub(super) fn age(&mut self, compared_until: Millis, time: Millis) {
        if self.older.0.is_empty() || self.closed_at.plus(SKEW_BOUND_MS) < compared_until {
            self.older = std::mem::take(&mut self.newer);
            self.closed_at = time;
        }
        // Cluster time may have been set back.
        self.closed_at = self.closed_at.min(time);
    }

    pub(super) fn may_have(&self, key: KeyAddress<'_>, ties: &[u64]) -> bool {
        let hash = key.hash();
        let has = |entry| self.newer.may_have(entry) || self.older.may_have(entry);
        has(hash) || ties.iter().any(|tie| has(hash ^ tie))
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.newer.0.is_empty() && self.older.0.is_empty()
    }
}

impl Filter {
    fn insert(&mut self, hash: u64) {
        let (index, bits) = place_of(hash);
        self.set(index, bits);
    }

    fn set(&mut self, index: usize, bits: u64) {
        self.0.resize(WORDS_COUNT, 0);
        self.0[index] |= bits;
    }

    /// The words that are not zero, each with its index.
    fn words(&self) -> impl Iterator<Item = (usize, u64)> {
        self.0.iter().copied().enumerate().filter(|(_, bits)| *bits != 0)
    }

    fn may_have(&self, hash: u64) -> bool {
        let (word, bits) = place_of(hash);
        self.0.get(word).is_some_and(|word| word & bits == bits)
    }
}

/// It must end its record: 0.2.0 has saved none.
impl Coded for Filter {
    fn put(&self, out: &mut Vec<u8>) {
        for (index, bits) in self.words() {
            codec::put_varint(out, index as u64);
            bits.put(out);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut filter = Self::default();
        while !reader.rest().is_empty() {
            filter.set(reader.count("word of a filter", WORDS_COUNT - 1)?, u64::read(reader)?);
        }
        Ok(filter)
    }
}

/// A word of the filter, and two of its bits.
fn place_of(hash: u64) -> (usize, u64) {
    let [low, high, first, second, ..] = hash.to_le_bytes();
    let word = usize::from(u16::from_le_bytes([low, high])) % WORDS_COUNT;
    (word, 1 << (first % 64) | 1 << (second % 64))
}
