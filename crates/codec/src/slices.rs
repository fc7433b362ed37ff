//! Many short byte strings in one allocation.

use crate::{Coded, DecodeError, Reader, put_slice, put_varint};

/// A list of byte strings, each stored after its length. It is encoded like a `Vec<Vec<u8>>`, which
/// takes about 40 more bytes of memory for each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Slices {
    bytes: Vec<u8>,
    count: usize,
}

/// An iterator over [`Slices`].
#[derive(Clone, Debug)]
pub struct SlicesIter<'a>(&'a [u8]);

impl Slices {
    /// Returns an empty list.
    #[must_use]
    pub const fn new() -> Self {
        Self { bytes: Vec::new(), count: 0 }
    }

    /// Appends a byte string.
    pub fn push(&mut self, bytes: &[u8]) {
        put_slice(&mut self.bytes, bytes);
        self.count += 1;
    }

    /// Counts the byte strings.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.count
    }

    /// Returns whether there are none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns how many bytes they take, with their lengths.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Iterates over the byte strings.
    #[must_use]
    #[inline]
    pub fn iter(&self) -> SlicesIter<'_> {
        SlicesIter(&self.bytes)
    }

    /// Iterates over the first and the second, the third and the fourth, and so on.
    pub fn pairs(&self) -> impl Iterator<Item = (&[u8], &[u8])> + Clone {
        let mut rest = self.iter();
        std::iter::from_fn(move || Some((rest.next()?, rest.next()?)))
    }
}

impl SlicesIter<'_> {
    /// Returns whether none is left.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<'a> Iterator for SlicesIter<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.is_empty() {
            return None;
        }
        let mut reader = Reader::new(self.0);
        let next = reader.slice("bytes", usize::MAX).expect("only whole slices are stored");
        self.0 = reader.rest();
        Some(next)
    }
}

impl<'a> IntoIterator for &'a Slices {
    type Item = &'a [u8];
    type IntoIter = SlicesIter<'a>;

    fn into_iter(self) -> SlicesIter<'a> {
        self.iter()
    }
}

impl<T: AsRef<[u8]>> Extend<T> for Slices {
    fn extend<I: IntoIterator<Item = T>>(&mut self, items: I) {
        items.into_iter().for_each(|item| self.push(item.as_ref()));
    }
}

impl<T: AsRef<[u8]>> FromIterator<T> for Slices {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut slices = Self::new();
        slices.extend(items);
        slices
    }
}

impl Coded for Slices {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.count as u64);
        out.extend_from_slice(&self.bytes);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let count = reader.count("items", reader.rest().len())?;
        (0..count).map(|_| reader.slice("bytes", usize::MAX)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slices_read_and_encode_like_vectors() {
        let vectors = vec![b"one".to_vec(), Vec::new(), vec![7; 300], b"four".to_vec(), vec![0]];
        let slices = Slices::from_iter(&vectors);
        assert!(slices.iter().eq(&vectors));
        assert_eq!((slices.len(), slices.pairs().count()), (5, 2));
        let bytes = vectors.to_bytes();
        assert_eq!(slices.to_bytes(), bytes);
        assert_eq!(Slices::from_bytes(&bytes), Ok(slices));
        assert_eq!(Slices::from_bytes(&bytes[..bytes.len() - 1]), Err(DecodeError::Truncated));
    }
}
