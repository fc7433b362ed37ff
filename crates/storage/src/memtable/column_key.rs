//! The column of a row in memory: short ones are stored inline.
//!
//! An insert into a large collection compares about twenty columns. If each were on the heap,
//! nearly every comparison would be a cache miss. So a long one, such as a counter's or one of the
//! index by expiry, has its first bytes inline too, which decide most comparisons.

use std::cmp::Ordering;

/// The longest inline column.
const SHORT_SIZE_MAX: usize = 30;

/// The inline part of a longer one.
const HEAD_SIZE: usize = 15;

/// A column; ordered as its bytes are.
#[derive(Clone, Debug)]
pub(crate) enum ColumnKey {
    /// Length and bytes, padded with zeros.
    Short(u8, [u8; SHORT_SIZE_MAX]),
    /// The first bytes, and all.
    Long([u8; HEAD_SIZE], Box<[u8]>),
}

/// The empty column.
pub(super) static LEAST: ColumnKey = ColumnKey::Short(0, [0; SHORT_SIZE_MAX]);

/// Two fit a cache line.
const _: () = assert!(size_of::<ColumnKey>() == 32);

impl ColumnKey {
    pub(crate) fn new(column: &[u8]) -> Self {
        let mut held = [0; SHORT_SIZE_MAX];
        match held.get_mut(..column.len()) {
            Some(place) => {
                place.copy_from_slice(column);
                Self::Short(u8::try_from(column.len()).expect("they are few"), held)
            }
            None => Self::Long(*column.first_chunk().expect("it is long"), column.into()),
        }
    }

    /// Whether a column needs no allocation of its own.
    pub(crate) const fn is_short(column: &[u8]) -> bool {
        column.len() <= SHORT_SIZE_MAX
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Short(size, bytes) => &bytes[..usize::from(*size)],
            Self::Long(_, bytes) => bytes,
        }
    }

    /// The first bytes, padded with zeros, as two overlapping words.
    #[inline]
    fn head(&self) -> (u64, u64) {
        let head = match self {
            Self::Short(_, bytes) => &bytes[..HEAD_SIZE],
            Self::Long(head, _) => head,
        };
        (word(head, 0), word(head, HEAD_SIZE - 8))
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
        let (Self::Short(size, bytes), Self::Short(others_size, others_bytes)) = (self, other)
        else {
            return self
                .head()
                .cmp(&other.head())
                .then_with(|| self.as_bytes().cmp(other.as_bytes()));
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
fn word(bytes: &[u8], at: usize) -> u64 {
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
            let (a, mut b) = (one(), one());
            // Every other pair begins alike.
            if b.len() % 2 == 0 {
                b.splice(..0, a[..b.len().min(a.len())].iter().copied());
            }
            let (first, second) = (ColumnKey::new(&a), ColumnKey::new(&b));
            assert_eq!(first.as_bytes(), a);
            assert_eq!(first.cmp(&second), a.cmp(&b));
            assert_eq!(first == second, a == b);
            assert_eq!(matches!(first, ColumnKey::Short(..)), ColumnKey::is_short(&a));
        }
    }
}
