//! The encoding primitives of all formats: varints, fixed-width integers, length-prefixed slices.
//!
//! Decoders never panic: any input gives a value or an error, and nothing is allocated for a length
//! that exceeds the input. The formats themselves are defined in `wire` and `replica`.
//! Integers of fixed width are little-endian, except where a format needs bytewise order.

mod coded;
mod slices;

pub use coded::Coded;
pub use slices::{Slices, SlicesIter};
use thiserror::Error;

/// A decoding error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The input ends inside a value.
    #[error("input ends early")]
    Truncated,
    /// A varint is longer than its type or not in its shortest form.
    #[error("malformed number")]
    Number,
    /// A length or count is above its limit.
    #[error("{0} is over its limit")]
    Limit(&'static str),
    /// A tag, flag or version is not known.
    #[error("unknown {0}")]
    Unknown(&'static str),
    /// Values contradict each other (order, range, emptiness).
    #[error("inconsistent {0}")]
    Inconsistent(&'static str),
    /// Bytes are left over after a complete value.
    #[error("trailing bytes")]
    Trailing,
}

/// Appends an unsigned integer as a LEB128 varint: 7 bits a byte, shortest form.
///
/// A write encodes dozens, and a copy of this loop for each would crowd the instruction cache.
#[inline(never)]
pub fn put_varint(out: &mut Vec<u8>, value: u64) {
    match u8::try_from(value) {
        Ok(byte @ ..0x80) if out.len() < out.capacity() => out.push(byte),
        _ if (0x80..0x4000).contains(&value) && out.capacity() - out.len() >= 2 => {
            out.extend_from_slice(&[value.to_le_bytes()[0] | 0x80, (value >> 7).to_le_bytes()[0]]);
        }
        _ => put_long_varint(out, value),
    }
}

#[inline(never)]
fn put_long_varint(out: &mut Vec<u8>, value: u64) {
    let size = varint_len(value);
    let start = out.len();
    if size > size_of::<u64>() || out.capacity() - start < size_of::<u64>() {
        return put_varint_bytes(out, value);
    }
    let continued = 0x0080_8080_8080_8080 >> (8 * (size_of::<u64>() - size));
    out.extend_from_slice(&(spread(value) | continued).to_le_bytes());
    out.truncate(start + size);
}

#[inline(never)]
fn put_varint_bytes(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        #[expect(clippy::cast_possible_truncation, reason = "the low seven bits are meant")]
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    #[expect(clippy::cast_possible_truncation, reason = "the loop left seven bits")]
    out.push(value as u8);
}

/// Appends a length as a varint, then the bytes.
#[inline(never)]
pub fn put_slice(out: &mut Vec<u8>, bytes: &[u8]) {
    match u8::try_from(bytes.len()) {
        Ok(size @ ..0x80) => out.push(size),
        _ => put_varint(out, bytes.len() as u64),
    }
    out.extend_from_slice(bytes);
}

/// Returns how many bytes [`put_varint`] takes for a value.
#[must_use]
pub const fn varint_len(value: u64) -> usize {
    let bits = (value | 1).bit_width() as usize;
    bits.div_ceil(7)
}

/// The reverse of [`packed`].
const fn spread(value: u64) -> u64 {
    let fours = value & 0x0fff_ffff | (value >> 28) << 32;
    let pairs = fours & 0x0000_3fff_0000_3fff | (fours & 0x0fff_c000_0fff_c000) << 2;
    pairs & 0x007f_007f_007f_007f | (pairs & 0x3f80_3f80_3f80_3f80) << 1
}

/// Joins the lower seven bits of eight bytes.
const fn packed(word: u64) -> u64 {
    let pairs = word & 0x007f_007f_007f_007f | (word & 0x7f00_7f00_7f00_7f00) >> 1;
    let fours = pairs & 0x0000_3fff_0000_3fff | (pairs & 0x3fff_0000_3fff_0000) >> 2;
    fours & 0x0fff_ffff | (fours >> 32) << 28
}

/// A cursor over input that is read from front to back.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Starts at the front of `bytes`.
    #[must_use]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Reads the next `count` bytes.
    ///
    /// # Errors
    /// `Truncated` when fewer are left; the cursor has not moved.
    #[inline]
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], DecodeError> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or(DecodeError::Truncated)?;
        self.rest = rest;
        Ok(taken)
    }

    /// Reads a fixed number of bytes as an array.
    ///
    /// # Errors
    /// `Truncated` when fewer are left.
    #[inline]
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (taken, rest) = self.rest.split_first_chunk::<N>().ok_or(DecodeError::Truncated)?;
        self.rest = rest;
        Ok(*taken)
    }

    /// Reads one byte.
    ///
    /// # Errors
    /// `Truncated` at the end.
    #[inline]
    pub fn byte(&mut self) -> Result<u8, DecodeError> {
        Ok(self.array::<1>()?[0])
    }

    /// Reads a varint in its shortest form.
    ///
    /// # Errors
    /// `Truncated` at the end; `Number` if it exceeds 64 bits or is padded.
    #[inline]
    pub fn varint(&mut self) -> Result<u64, DecodeError> {
        let first = self.byte()?;
        if first < 0x80 {
            return Ok(u64::from(first));
        }
        self.varint_rest(u64::from(first & 0x7f))
    }

    fn varint_rest(&mut self, mut value: u64) -> Result<u64, DecodeError> {
        if let [second @ 1..0x80, rest @ ..] = self.rest {
            self.rest = rest;
            return Ok(value | u64::from(*second) << 7);
        }
        // Counters and times take several bytes. With eight at hand, they need no loop.
        if let Some(word) = self.rest.first_chunk().copied().map(u64::from_le_bytes)
            && let ends @ 1.. = !word & 0x8080_8080_8080_8080
        {
            let last = ends.trailing_zeros() as usize / 8;
            if self.rest[last] == 0 {
                return Err(DecodeError::Number);
            }
            self.rest = &self.rest[last + 1..];
            return Ok(value | packed(word & (ends ^ (ends - 1))) << 7);
        }
        for (index, &byte) in self.rest.iter().enumerate().take(9) {
            value |= u64::from(byte & 0x7f) << (7 * index + 7);
            if byte < 0x80 {
                self.rest = &self.rest[index + 1..];
                let is_valid = byte > 0 && (index < 8 || byte == 1);
                return if is_valid { Ok(value) } else { Err(DecodeError::Number) };
            }
        }
        Err(if self.rest.len() < 9 { DecodeError::Truncated } else { DecodeError::Number })
    }

    /// Reads a count or length of at most `limit`; `what` names it in the error.
    ///
    /// # Errors
    /// As [`Reader::varint`]; `Limit` above `limit`.
    #[inline]
    pub fn count(&mut self, what: &'static str, limit: usize) -> Result<usize, DecodeError> {
        let value = self.varint()?;
        usize::try_from(value).ok().filter(|v| *v <= limit).ok_or(DecodeError::Limit(what))
    }

    /// Reads a length of at most `limit`, then that many bytes.
    ///
    /// # Errors
    /// As [`Reader::count`] and [`Reader::take`].
    #[inline]
    pub fn slice(&mut self, what: &'static str, limit: usize) -> Result<&'a [u8], DecodeError> {
        let length = self.count(what, limit)?;
        self.take(length)
    }

    /// Reads eight bytes, little-endian.
    ///
    /// # Errors
    /// `Truncated` when fewer are left.
    #[inline]
    pub fn u64(&mut self) -> Result<u64, DecodeError> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    /// Reads sixteen bytes, little-endian.
    ///
    /// # Errors
    /// `Truncated` when fewer are left.
    #[inline]
    pub fn u128(&mut self) -> Result<u128, DecodeError> {
        Ok(u128::from_le_bytes(self.array()?))
    }

    /// Checks that all input has been read.
    ///
    /// # Errors
    /// `Trailing` when bytes are left.
    pub const fn finish(self) -> Result<(), DecodeError> {
        if self.rest.is_empty() { Ok(()) } else { Err(DecodeError::Trailing) }
    }

    /// Returns the unread bytes.
    #[must_use]
    pub const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Returns whether everything has been read.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints_round_trip_in_shortest_form() {
        let mut rng = fastrand::Rng::with_seed(1);
        let edges = (0..64).flat_map(|bit| [1u64 << bit, (1u64 << bit) - 1]).chain([u64::MAX]);
        let random: Vec<u64> = (0..10_000).map(|_| rng.u64(..) >> rng.u32(0..64)).collect();
        for value in edges.chain(random) {
            let mut out = Vec::new();
            put_varint(&mut out, value);
            assert_eq!(out.len(), varint_len(value), "{value}");
            let mut reader = Reader::new(&out);
            assert_eq!(reader.varint(), Ok(value));
            assert!(reader.is_empty());
        }
    }

    #[test]
    fn a_varint_reads_the_same_whatever_follows_it() {
        for bits in 0..64 {
            for value in [1 << bits, (1 << bits) - 1, 0xa5c3_96f0_5a3c_690f >> bits] {
                for following in [&[][..], &[0; 9], &[0xff; 9], &[0x80, 1]] {
                    let mut bytes = Vec::new();
                    put_varint(&mut bytes, value);
                    let (mut padded, last) = (bytes.clone(), bytes.len() - 1);
                    bytes.extend(following);
                    let mut reader = Reader::new(&bytes);
                    assert_eq!((reader.varint(), reader.rest()), (Ok(value), following));
                    padded[last] |= 0x80;
                    padded.extend([&[0], following].concat());
                    assert_eq!(Reader::new(&padded).varint(), Err(DecodeError::Number));
                }
            }
        }
    }

    #[test]
    fn padded_oversized_and_truncated_varints_are_errors() {
        let check = |bytes: &[u8], error| assert_eq!(Reader::new(bytes).varint(), Err(error));
        check(&[0x80, 0x00], DecodeError::Number);
        check(&[0xff; 11], DecodeError::Number);
        check(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 2], DecodeError::Number);
        check(&[0x80], DecodeError::Truncated);
        check(&[], DecodeError::Truncated);
    }

    #[test]
    fn lengths_are_checked_before_reading() {
        let mut out = Vec::new();
        put_varint(&mut out, u64::MAX);
        assert_eq!(Reader::new(&out).slice("key", 10), Err(DecodeError::Limit("key")));
        let mut out = Vec::new();
        put_slice(&mut out, b"abc");
        assert_eq!(Reader::new(&out).slice("key", 2), Err(DecodeError::Limit("key")));
        assert_eq!(Reader::new(&out[..3]).slice("key", 9), Err(DecodeError::Truncated));
        let mut reader = Reader::new(&out);
        assert_eq!(reader.slice("key", 3), Ok(&b"abc"[..]));
        assert_eq!(reader.finish(), Ok(()));
        assert_eq!(Reader::new(&out).finish(), Err(DecodeError::Trailing));
    }
}
