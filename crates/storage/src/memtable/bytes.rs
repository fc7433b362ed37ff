//! Bytes stored inline when short, and on the heap when long.
//!
//! Large groups store their values this way: most are short, and reading them inline
//! saves a cache miss.

use std::ops::Deref;

/// A byte string, inline up to `SHORT` bytes.
#[derive(Clone, Debug)]
pub(crate) enum Bytes<const SHORT: usize> {
    /// Length and bytes, padded with zeros.
    Short(u8, [u8; SHORT]),
    Long(Box<[u8]>),
}

impl<const SHORT: usize> Bytes<SHORT> {
    pub(crate) fn new(bytes: &[u8]) -> Self {
        let mut held = [0; SHORT];
        match held.get_mut(..bytes.len()) {
            Some(place) => {
                place.copy_from_slice(bytes);
                Self::Short(u8::try_from(bytes.len()).expect("they are few"), held)
            }
            None => Self::Long(bytes.into()),
        }
    }

    /// Replaces a value, reusing its allocation if the length is the same, as it usually is.
    pub(crate) fn replace(held: &mut Option<Self>, bytes: Option<&[u8]>) {
        match (held, bytes) {
            (Some(Self::Long(held)), Some(bytes)) if held.len() == bytes.len() => {
                held.copy_from_slice(bytes);
            }
            (held, bytes) => *held = bytes.map(Self::new),
        }
    }

    /// The number of bytes on the heap.
    pub(crate) fn heap_size(&self) -> usize {
        match self {
            Self::Short(..) => 0,
            Self::Long(bytes) => bytes.len(),
        }
    }
}

impl<const SHORT: usize> Deref for Bytes<SHORT> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Short(size, bytes) => &bytes[..usize::from(*size)],
            Self::Long(bytes) => bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replace_handles_inline_and_heap_values() {
        const SHORT: usize = 22;
        let mut rng = fastrand::Rng::with_seed(1);
        let mut held: Option<Bytes<SHORT>> = None;
        for _ in 0..10_000 {
            let next: Option<Vec<u8>> = (rng.u8(..5) > 0).then(|| {
                let size = rng.usize(..SHORT + 3);
                (0..size).map(|_| rng.u8(..)).collect()
            });
            Bytes::replace(&mut held, next.as_deref());
            assert_eq!(held.as_deref(), next.as_deref());
            let is_long = next.is_some_and(|next| next.len() > SHORT);
            assert_eq!(held.as_ref().map_or(0, Bytes::heap_size) > 0, is_long);
        }
    }
}
