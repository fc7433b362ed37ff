//! A string without its zeros, so that a bitmap takes the memory of what is stored of it.
//!
//! Invariant: the chunks are in order, and lie within the size. All other bytes are zero.

use codec::{Coded, DecodeError, Reader};

use super::{BITMAP_SIZE_MAX, CHUNK_SIZE, parts};

/// The bytes of a string, as the chunks that have a bit set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sparse {
    size: usize,
    /// The number of each, and its first bytes.
    chunks: Vec<(usize, Vec<u8>)>,
}

impl Sparse {
    /// Makes a string of zeros.
    #[must_use]
    pub const fn zeros(size: usize) -> Self {
        Self { size, chunks: Vec::new() }
    }

    /// Copies a string.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        let mut sparse = Self::zeros(bytes.len());
        sparse.write(0, bytes);
        sparse
    }

    /// Writes bytes at an offset.
    ///
    /// # Panics
    /// They are not after all that were written before, or not within the size.
    pub fn write(&mut self, offset: usize, bytes: &[u8]) {
        assert!(self.end() <= offset && offset + bytes.len() <= self.size, "pieces come in order");
        for (number, at, part) in parts(offset, bytes.len()) {
            let piece = &bytes[part];
            if piece.iter().all(|byte| *byte == 0) {
                continue;
            }
            let begun = self.chunks.pop_if(|(last, _)| *last == number);
            let mut chunk = begun.map(|(_, chunk)| chunk).unwrap_or_default();
            chunk.reserve_exact(at + piece.len() - chunk.len());
            chunk.resize(at, 0);
            chunk.extend_from_slice(piece);
            self.chunks.push((number, chunk));
        }
    }

    /// Returns the length in bytes.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.size
    }

    /// Returns about how many of its bytes take no memory.
    #[must_use]
    pub const fn omitted_size(&self) -> usize {
        self.size.saturating_sub(self.chunks.len() * CHUNK_SIZE)
    }

    /// Returns the number of each chunk that has a bit set, and its first bytes.
    #[must_use]
    pub fn chunks(&self) -> &[(usize, Vec<u8>)] {
        &self.chunks
    }

    /// Visits all bytes, in order and in pieces.
    pub fn visit(&self, mut visit: impl FnMut(&[u8])) {
        static ZEROS: [u8; 8 * CHUNK_SIZE] = [0; 8 * CHUNK_SIZE];
        let pieces = self.chunks.iter().map(|(number, bytes)| (number * CHUNK_SIZE, &bytes[..]));
        let mut end = 0;
        for (offset, piece) in pieces.chain([(self.size, &[][..])]) {
            for start in (end..offset).step_by(ZEROS.len()) {
                visit(&ZEROS[..ZEROS.len().min(offset - start)]);
            }
            visit(piece);
            end = offset + piece.len();
        }
    }

    /// Returns all bytes.
    #[must_use]
    pub fn to_vec(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.size);
        self.visit(|piece| bytes.extend_from_slice(piece));
        bytes
    }

    /// The offset after the last byte that was written.
    fn end(&self) -> usize {
        self.chunks.last().map_or(0, |(number, bytes)| number * CHUNK_SIZE + bytes.len())
    }
}

impl Coded for Sparse {
    fn put(&self, out: &mut Vec<u8>) {
        self.size.put(out);
        self.chunks.put(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let size = reader.count("size of a bitmap", BITMAP_SIZE_MAX)?;
        let sparse = Self { size, chunks: Coded::read(reader)? };
        let fits = |(number, bytes): &(usize, Vec<u8>)| {
            *number < size.div_ceil(CHUNK_SIZE) && bytes.len() <= CHUNK_SIZE
        };
        let is_valid = sparse.chunks.iter().all(fits)
            && sparse.chunks.is_sorted_by(|(one, _), (next, _)| one < next)
            && sparse.end() <= size;
        if is_valid { Ok(sparse) } else { Err(DecodeError::Inconsistent("chunks of a bitmap")) }
    }
}
