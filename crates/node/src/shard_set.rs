//! A bit set of shards.

use codec::{Coded, DecodeError, Reader};
use placement::SLOT_COUNT;
use smallvec::SmallVec;

/// Some shards, one bit each.
#[derive(Clone, Debug, Default)]
#[cfg_attr(test, derive(PartialEq))]
pub(crate) struct ShardSet(SmallVec<u64, 2>);

impl ShardSet {
    #[inline]
    pub(crate) fn insert(&mut self, shard: u16) {
        let (word, bit) = (usize::from(shard) / 64, shard % 64);
        *self.word_mut(word) |= 1 << bit;
    }

    pub(crate) fn insert_all(&mut self, other: &Self) {
        for (word, bits) in other.0.iter().enumerate() {
            *self.word_mut(word) |= bits;
        }
    }

    #[inline]
    fn word_mut(&mut self, word: usize) -> &mut u64 {
        if self.0.len() <= word {
            self.grow(word + 1);
        }
        &mut self.0[word]
    }

    #[inline(never)]
    fn grow(&mut self, count: usize) {
        while self.0.len() < count {
            self.0.push(0);
        }
    }

    /// Encodes it bit by bit, which suits scattered shards better than the runs of [`Coded`].
    pub(crate) fn put_bits(&self, out: &mut Vec<u8>) {
        self.0.len().put(out);
        self.0.iter().for_each(|bits| out.extend_from_slice(&bits.to_le_bytes()));
    }

    pub(crate) fn read_bits(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut set = Self::default();
        for _ in 0..reader.count("shards", usize::from(SLOT_COUNT) / 64)? {
            set.0.push(reader.u64()?);
        }
        Ok(set)
    }

    pub(crate) fn is_within(&self, other: &Self) -> bool {
        self.0.iter().enumerate().all(|(at, bits)| bits & !other.0.get(at).unwrap_or(&0) == 0)
    }

    pub(crate) fn remove(&mut self, shard: u16) {
        if let Some(bits) = self.0.get_mut(usize::from(shard) / 64) {
            *bits &= !(1 << (shard % 64));
        }
    }

    pub(crate) fn contains(&self, shard: u16) -> bool {
        let (word, bit) = (usize::from(shard) / 64, shard % 64);
        self.0.get(word).is_some_and(|bits| bits & (1 << bit) != 0)
    }

    pub(crate) fn union(&self, other: &Self) -> Self {
        let word = |set: &Self, at: usize| set.0.get(at).copied().unwrap_or(0);
        let count = self.0.len().max(other.0.len());
        Self((0..count).map(|at| word(self, at) | word(other, at)).collect())
    }

    pub(crate) fn subtract(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(own, other)| *own &= !other);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().all(|bits| *bits == 0)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = u16> + '_ {
        let in_word = |(word, bits): (u16, &u64)| {
            let rests =
                std::iter::successors(Some(*bits), |rest| Some(rest & rest.wrapping_sub(1)));
            let bit = |rest: u64| u16::try_from(rest.trailing_zeros()).expect("less than 64");
            rests.take_while(|rest| *rest != 0).map(move |rest| word * 64 + bit(rest))
        };
        (0..).zip(&self.0).flat_map(in_word)
    }
}

impl Extend<u16> for ShardSet {
    fn extend<I: IntoIterator<Item = u16>>(&mut self, shards: I) {
        shards.into_iter().for_each(|shard| self.insert(shard));
    }
}

impl FromIterator<u16> for ShardSet {
    fn from_iter<I: IntoIterator<Item = u16>>(shards: I) -> Self {
        let mut set = Self::default();
        set.extend(shards);
        set
    }
}
