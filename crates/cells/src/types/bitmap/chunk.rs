//! One chunk of a bitmap: its bits, and a *level* for each, by which concurrent versions merge.
//!
//! A write gives the bits that it covers a level above the highest that any of them had. Of two
//! versions of a bit, that with the higher level counts, so a bit that was only copied along never
//! undoes a change. At equal levels the version with the higher dot counts, which keeps a field of
//! several bits whole. A bit that was never written has level 0, and is set if either version says.
//!
//! Levels are kept as planes: plane `n` has bit `n` of every level. Where bits are only ever set,
//! plane 0 equals the bits, so it may be stored as its difference to them.
//!
//! ```text
//! payload: size * 2 + (plane 0 is a difference) varint | bits | planes, the lowest first
//! bits, plane: leading zero bytes varint | length varint | bytes, without the trailing zeros
//! ```

use std::iter::zip;
use std::ops::Range;

use codec::{DecodeError, Reader, put_slice, put_varint};

use crate::{Cell, Family, TypeError};

/// The bytes of a bitmap that one cell holds.
pub const CHUNK_SIZE: usize = 512;

type Plane = [u8; CHUNK_SIZE];

const ZEROS: Plane = [0; CHUNK_SIZE];

#[derive(Clone, Debug)]
pub(super) struct Chunk {
    /// How far the bitmap reaches into this chunk, at least.
    pub(super) size: usize,
    pub(super) bits: Plane,
    levels: Vec<Plane>,
}

impl Chunk {
    /// A chunk of bytes that have not been written bit by bit.
    pub(super) fn of_bytes(bytes: &[u8]) -> Self {
        let mut bits = ZEROS;
        bits[..bytes.len()].copy_from_slice(bytes);
        Self { size: bytes.len(), bits, levels: Vec::new() }
    }

    /// Merges the versions of a cell.
    pub(super) fn of(cell: &Cell<'_>) -> Result<Self, TypeError> {
        let versions = cell.live.iter().map(|version| Self::decode(version.payload));
        let merged = versions.reduce(|low, high| Ok(low?.merge(high?)));
        merged
            .unwrap_or_else(|| Ok(Self::of_bytes(&[])))
            .map_err(|_| TypeError::Malformed(Family::Chunk))
    }

    /// Writes those bits of `bytes` that are set in `mask`, from a byte on.
    pub(super) fn write(&mut self, at: usize, bytes: &[u8], mask: &[u8]) {
        let span = at..at + bytes.len();
        let level = self.highest_level(span.clone(), mask).saturating_add(1);
        self.levels.resize(self.levels.len().max(level.ilog2() as usize + 1), ZEROS);
        for (number, plane) in self.levels.iter_mut().enumerate() {
            let filled = if level >> number & 1 == 1 { u8::MAX } else { 0 };
            zip(&mut plane[span.clone()], mask).for_each(|(old, mask)| blend(old, filled, *mask));
        }
        let written = zip(&mut self.bits[span], zip(bytes, mask));
        written.for_each(|(old, (new, mask))| blend(old, *new, *mask));
    }

    /// Sets the one bit of `mask` in a byte, unless it is set.
    #[inline]
    pub(super) fn set_bit(&mut self, at: usize, mask: u8) {
        match &mut self.levels[..] {
            _ if self.bits[at] & mask != 0 => {}
            // What `write` does with a bit that was never written, without its loops.
            [only] if only[at] & mask == 0 => {
                only[at] |= mask;
                self.bits[at] |= mask;
            }
            _ => self.write(at, &[mask], &[mask]),
        }
    }

    fn highest_level(&self, span: Range<usize>, mask: &[u8]) -> u64 {
        let mut highest = mask.to_vec();
        self.levels.iter().rev().fold(0, |level, plane| {
            let plane = &plane[span.clone()];
            let is_set = zip(&highest, plane).any(|(mask, byte)| mask & byte != 0);
            if is_set {
                zip(&mut highest, plane).for_each(|(mask, byte)| *mask &= byte);
            }
            level << 1 | u64::from(is_set)
        })
    }

    /// Merges with a version that has a higher dot.
    fn merge(mut self, mut other: Self) -> Self {
        let count = self.levels.len().max(other.levels.len());
        self.levels.resize(count, ZEROS);
        other.levels.resize(count, ZEROS);
        for at in 0..CHUNK_SIZE {
            let (mut lower, mut equal, mut written) = (0, u8::MAX, 0);
            for (own, theirs) in zip(&self.levels, &other.levels).rev() {
                lower |= equal & !own[at] & theirs[at];
                equal &= !(own[at] ^ theirs[at]);
                written |= own[at];
            }
            let taken = lower | equal & (written | other.bits[at]);
            blend(&mut self.bits[at], other.bits[at], taken);
            for (own, theirs) in zip(&mut self.levels, &other.levels) {
                blend(&mut own[at], theirs[at], taken);
            }
        }
        Self { size: self.size.max(other.size), ..self }
    }

    pub(super) fn encode(mut self) -> Vec<u8> {
        let difference = self.levels.first().map(|plane| xor(plane, &self.bits));
        let is_shorter = |it: &Plane| nonzero(it).len() < nonzero(&self.levels[0]).len();
        let difference = difference.filter(is_shorter);
        let mut payload = Vec::new();
        put_varint(&mut payload, (self.size as u64) << 1 | u64::from(difference.is_some()));
        difference.into_iter().for_each(|difference| self.levels[0] = difference);
        for plane in std::iter::once(&self.bits).chain(&self.levels) {
            let span = nonzero(plane);
            put_varint(&mut payload, span.start as u64);
            put_slice(&mut payload, &plane[span]);
        }
        payload
    }

    fn decode(payload: &[u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader::new(payload);
        let head = reader.count("size of a chunk", 2 * CHUNK_SIZE + 1)?;
        let size = head >> 1;
        let plane = |reader: &mut Reader<'_>| {
            let (start, mut plane) = (reader.count("zeros", size)?, ZEROS);
            let bytes = reader.slice("plane", size - start)?;
            plane[start..start + bytes.len()].copy_from_slice(bytes);
            Ok::<_, DecodeError>(plane)
        };
        let (bits, mut levels) = (plane(reader)?, Vec::new());
        while !reader.is_empty() {
            if levels.len() == u64::BITS as usize {
                return Err(DecodeError::Limit("levels"));
            }
            levels.push(plane(reader)?);
        }
        if let Some(first) = levels.first_mut().filter(|_| head & 1 == 1) {
            *first = xor(first, &bits);
        }
        Ok(Self { size, bits, levels })
    }
}

const fn blend(old: &mut u8, new: u8, mask: u8) {
    *old = *old & !mask | new & mask;
}

fn xor(one: &Plane, other: &Plane) -> Plane {
    std::array::from_fn(|at| one[at] ^ other[at])
}

/// The span from the first to the last byte that is not zero.
fn nonzero(plane: &Plane) -> Range<usize> {
    let Some(first) = plane.iter().position(|byte| *byte != 0) else { return 0..0 };
    first..plane.iter().rposition(|byte| *byte != 0).map_or(first, |last| last + 1)
}
