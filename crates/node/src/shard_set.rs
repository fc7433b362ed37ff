//! A bit set of shards.

/// Some shards, one bit each.
#[derive(Clone, Debug, Default)]
#[cfg_attr(test, derive(PartialEq))]
pub(crate) struct ShardSet(Vec<u64>);

impl ShardSet {
    pub(crate) fn insert(&mut self, shard: u16) {
        let (word, bit) = (usize::from(shard) / 64, shard % 64);
        if self.0.len() <= word {
            self.0.resize(word + 1, 0);
        }
        self.0[word] |= 1 << bit;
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

    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().all(|bits| *bits == 0)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = u16> + '_ {
        let count = u16::try_from(self.0.len() * 64).unwrap_or(u16::MAX);
        (0..count).filter(|shard| self.contains(*shard))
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
