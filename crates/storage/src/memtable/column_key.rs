//! The column of a row in memory: short ones are stored inline.
//!
//! An insert into a large collection compares about twenty columns. If each were on the heap,
//! nearly every comparison would be a cache miss.

use std::cmp::Ordering;

use super::bytes::Bytes;

/// The longest inline column.
const SHORT_SIZE_MAX: usize = 30;

/// A column; ordered as its bytes are.
#[derive(Clone, Debug)]
pub(crate) struct ColumnKey(Bytes<SHORT_SIZE_MAX>);

/// Two fit a cache line.
const _: () = assert!(size_of::<ColumnKey>() == 32);

impl ColumnKey {
    pub(crate) fn new(column: &[u8]) -> Self {
        Self(Bytes::new(column))
    }

    /// Whether a column needs no allocation of its own.
    pub(crate) const fn is_short(column: &[u8]) -> bool {
        column.len() <= SHORT_SIZE_MAX
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Compares two columns. Those of one group mostly differ in length or in their last byte, which
/// saves calling `memcmp`.
#[inline]
pub(super) fn is_same(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len() && one.last() == other.last() && (one.len() == 1 || one == other)
}

impl PartialEq for ColumnKey {
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl Eq for ColumnKey {}

impl PartialOrd for ColumnKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for ColumnKey {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let (Bytes::Short(size, bytes), Bytes::Short(others_size, others_bytes)) =
            (&self.0, &other.0)
        else {
            return self.as_bytes().cmp(other.as_bytes());
        };
        // Inline columns are zero-padded, so compare 64-bit words and break ties by length.
        for at in PARTS {
            let (word, others) = (word(bytes, at), word(others_bytes, at));
            if word != others {
                return word.cmp(&others);
            }
        }
        size.cmp(others_size)
    }
}

/// Where the words of a short column begin; the last two overlap.
const PARTS: [usize; 4] = [0, 8, 16, SHORT_SIZE_MAX - 8];

#[inline]
fn word(bytes: &[u8; SHORT_SIZE_MAX], at: usize) -> u64 {
    u64::from_be_bytes(*bytes[at..].first_chunk().expect("each word lies within"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_keys_of_any_size_sort_like_their_bytes() {
        let mut rng = fastrand::Rng::with_seed(1);
        let mut one = || {
            let size = rng.usize(..70);
            (0..size).map(|_| rng.u8(..2)).collect::<Vec<u8>>()
        };
        for _ in 0..20_000 {
            let (a, b) = (one(), one());
            let (first, second) = (ColumnKey::new(&a), ColumnKey::new(&b));
            assert_eq!(first.as_bytes(), a);
            assert_eq!(first.cmp(&second), a.cmp(&b));
            assert_eq!(first == second, a == b);
            assert_eq!(matches!(first.0, Bytes::Short(..)), ColumnKey::is_short(&a));
        }
    }
}
