//! The HyperLogLog: estimates the number of distinct elements added, with about 0.81 % error.
//!
//! Concurrent sketches are merged register by register, so no addition is lost. Hash, registers and
//! estimate are those of Redis, so counts are the same. An addition wins over a concurrent deletion
//! and may keep the other elements, because a sketch cannot separate them.
//!
//! A sketch is the join of two cells. Once the *base* is large, additions go to the small cell of
//! *recent* ones until that is full, so that few of them log and replicate all registers.
//!
//! ```text
//! payload: 0 | registers as 16,384 times 6 bits, little-endian          dense
//!          1 | (gap varint, register 1 B) for each that is not 0        sparse
//! ```

use std::borrow::Cow;

use codec::{DecodeError, Reader, put_varint};
use smallvec::SmallVec;

use super::{Draft, TypeError};
use crate::{Cell, Family, ReadCells, ReadControl};

const INDEX_BITS: u32 = 14;
const REGISTER_COUNT: usize = 1 << INDEX_BITS;
/// Bits of a hash that are left to count zeros in.
const RANK_BITS: u8 = 50;
const _: () = assert!(RANK_BITS as u32 + INDEX_BITS == u64::BITS);
const RANK_MAX: u8 = RANK_BITS + 1;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const DENSE_SIZE: usize = REGISTER_COUNT * 6 / 8;
/// With this size the two cells cost about the same: 130 bytes for each addition that changes one.
const RECENT_SIZE_MAX: usize = 256;
const BASE: &[u8] = &[Family::Sketch as u8];
const RECENT: &[u8] = &[Family::Sketch as u8, 0];
/// For more elements, decoding a sparse sketch once costs less than searching it for each.
const ENCODED_COUNT_MAX: usize = 32;
const HASH_SEED: u64 = 0xadc8_3b19;

/// A set of registers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sketch {
    registers: Box<[u8]>,
}

impl Default for Sketch {
    fn default() -> Self {
        Self { registers: vec![0; REGISTER_COUNT].into_boxed_slice() }
    }
}

impl Sketch {
    /// Takes registers of a byte each; `None` if their number or one of them is wrong.
    #[must_use]
    pub fn of_registers(registers: Vec<u8>) -> Option<Self> {
        let is_valid =
            registers.len() == REGISTER_COUNT && registers.iter().all(|it| *it <= RANK_MAX);
        is_valid.then(|| Self { registers: registers.into() })
    }

    /// Returns the registers.
    #[must_use]
    pub fn registers(&self) -> &[u8] {
        &self.registers
    }

    /// Adds an element; returns whether a register increased.
    pub fn add(&mut self, element: &[u8]) -> bool {
        let Register { index, rank } = register_of(element);
        let rises = rank > self.registers[index];
        self.registers[index] = rank.max(self.registers[index]);
        rises
    }

    /// Merges another sketch into this one.
    pub fn join(&mut self, other: &Self) {
        for (mine, theirs) in self.registers.iter_mut().zip(&other.registers) {
            *mine = (*mine).max(*theirs);
        }
    }

    /// Estimates how many different elements were added.
    ///
    /// Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches", 2017: the
    /// estimator without empirical constants, as Redis computes it.
    #[must_use]
    pub fn count(&self) -> u64 {
        let mut histogram = [0u32; RANK_MAX as usize + 1];
        for register in &self.registers {
            histogram[usize::from(*register)] += 1;
        }
        let registers = REGISTER_COUNT as f64;
        let full = f64::from(histogram[usize::from(RANK_MAX)]);
        let mut z = registers * tau((registers - full) / registers);
        for rank in (1..usize::from(RANK_MAX)).rev() {
            z = (z + f64::from(histogram[rank])) * 0.5;
        }
        z += registers * sigma(f64::from(histogram[0]) / registers);
        let half_over_ln2 = 0.5 / std::f64::consts::LN_2;
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "rounded")]
        let estimate = (half_over_ln2 * registers * registers / z).round() as u64;
        estimate
    }

    /// Writes the sketch in the smaller of its two forms.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut sparse = vec![SPARSE];
        let mut next = 0;
        let filled = self.registers.iter().enumerate().filter(|(_, register)| **register > 0);
        for (index, register) in filled {
            if sparse.len() > DENSE_SIZE {
                return self.encode_dense();
            }
            put_varint(&mut sparse, (index - next) as u64);
            sparse.push(*register);
            next = index + 1;
        }
        sparse
    }

    /// Reads a sketch.
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn decode(payload: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(payload);
        let mut sketch = Self::default();
        match reader.byte()? {
            DENSE => sketch.decode_dense(reader.rest())?,
            SPARSE => sketch.decode_sparse(&mut reader)?,
            _ => return Err(DecodeError::Unknown("form of sketch")),
        }
        if sketch.registers.iter().any(|register| *register > RANK_MAX) {
            return Err(DecodeError::Limit("register"));
        }
        Ok(sketch)
    }

    fn encode_dense(&self) -> Vec<u8> {
        let mut dense = Vec::with_capacity(1 + DENSE_SIZE);
        dense.push(DENSE);
        for four in self.registers.as_chunks::<4>().0 {
            let bits =
                four.iter().rev().fold(0u32, |bits, register| bits << 6 | u32::from(*register));
            dense.extend_from_slice(&bits.to_le_bytes()[..3]);
        }
        dense
    }

    fn decode_dense(&mut self, bytes: &[u8]) -> Result<(), DecodeError> {
        if bytes.len() != DENSE_SIZE {
            return Err(DecodeError::Inconsistent("size of sketch"));
        }
        let (fours, _) = self.registers.as_chunks_mut::<4>();
        for (four, three) in fours.iter_mut().zip(bytes.as_chunks::<3>().0) {
            let bits = u32::from_le_bytes([three[0], three[1], three[2], 0]);
            for (place, register) in (0..).zip(four) {
                *register = u8::try_from(bits >> (6 * place) & 0x3f).expect("six bits");
            }
        }
        Ok(())
    }

    fn decode_sparse(&mut self, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        let mut next = 0;
        while !reader.is_empty() {
            let index = next + reader.count("register", REGISTER_COUNT)?;
            let register = self.registers.get_mut(index).ok_or(DecodeError::Limit("register"))?;
            *register = reader.byte()?;
            next = index + 1;
        }
        Ok(())
    }
}

/// An element's register, and the rank to which it raises that.
#[derive(Clone, Copy, Debug)]
struct Register {
    index: usize,
    rank: u8,
}

fn register_of(element: &[u8]) -> Register {
    let hash = murmur64a(element);
    let index = usize::try_from(hash & (REGISTER_COUNT as u64 - 1)).expect("fourteen bits");
    // A sentinel bit bounds the count of trailing zeros.
    let rest = (hash >> INDEX_BITS) | 1 << RANK_BITS;
    let rank = u8::try_from(rest.trailing_zeros() + 1).expect("at most 51");
    Register { index, rank }
}

/// Returns a register of an encoded sketch; `None` if that is malformed.
fn rank_in(payload: &[u8], mut index: usize) -> Option<u8> {
    match payload {
        [DENSE, registers @ ..] if registers.len() == DENSE_SIZE => {
            let [low, middle, high] = registers.as_chunks().0[index / 4];
            u8::try_from(u32::from_le_bytes([low, middle, high, 0]) >> (index % 4 * 6) & 0x3f).ok()
        }
        [SPARSE, entries @ ..] => {
            let mut reader = Reader::new(entries);
            while !reader.is_empty() {
                let gap = reader.count("register", REGISTER_COUNT).ok()?;
                let rank = reader.byte().ok()?;
                if gap >= index {
                    return Some(if gap == index { rank } else { 0 });
                }
                index -= gap + 1;
            }
            Some(0)
        }
        _ => None,
    }
}

/// Raises a register of a sparse sketch, which is copied only if that changes it.
/// `skipped` is the number of registers before the one that is raised.
fn raise_sparse(payload: &mut Cow<'_, [u8]>, mut skipped: usize, rank: u8) -> Option<()> {
    let mut reader = Reader::new(&payload[1..]);
    let mut following = None;
    let mut start = payload.len();
    while !reader.is_empty() {
        let left = reader.rest().len();
        let gap = reader.count("register", REGISTER_COUNT).ok()?;
        let held = reader.byte().ok()?;
        if gap == skipped && held >= rank {
            return Some(());
        }
        if gap >= skipped {
            following = gap.checked_sub(skipped + 1).map(|gap| (gap, held));
            start -= left;
            break;
        }
        skipped -= gap + 1;
    }
    let mut entries = Vec::new();
    for (gap, register) in [(skipped, rank)].into_iter().chain(following) {
        put_varint(&mut entries, gap as u64);
        entries.push(register);
    }
    *payload = [&payload[..start], &entries, reader.rest()].concat().into();
    Some(())
}

/// Raises registers in a cell that is small or empty; `None` if it is full, or has siblings.
fn raise_small(
    column: &[u8],
    cell: &Cell<'_>,
    registers: &[Register],
    draft: &mut Draft,
) -> Option<bool> {
    let mut payload = Cow::Borrowed(match &cell.live[..] {
        [] => &[SPARSE][..],
        [only] if only.payload.starts_with(&[SPARSE]) => only.payload,
        _ => return None,
    });
    registers.iter().try_for_each(|it| raise_sparse(&mut payload, it.index, it.rank))?;
    let Cow::Owned(payload) = payload else { return Some(false) };
    if payload.len() > RECENT_SIZE_MAX {
        return None;
    }
    draft.insert(column.to_vec(), cell.dots(), payload, None);
    Some(true)
}

/// Adds a few elements to a sketch that exists; `None` if it must be written whole for that.
fn add_few(
    cells: &mut impl ReadCells,
    elements: &[&[u8]],
    draft: &mut Draft,
) -> Result<Option<bool>, TypeError> {
    let mut rising: SmallVec<_, 4> = elements.iter().map(|it| register_of(it)).collect();
    let mut sift = |cell: &Cell<'_>| {
        for version in &cell.live {
            rising.retain(|it| rank_in(version.payload, it.index) < Some(it.rank));
        }
        cell.live.iter().map(|version| version.payload.len()).sum::<usize>()
    };
    let column = match cells.read(BASE, &mut sift)? {
        0 => return Ok(None),
        1..=RECENT_SIZE_MAX => cells.read(RECENT, sift).map(|_| BASE)?,
        _ => RECENT,
    };
    if rising.is_empty() {
        return Ok(Some(false));
    }
    cells.read(column, |cell| raise_small(column, cell, &rising, draft))
}

/// Adds elements; returns whether the estimate may have changed, as it does when the key is new.
///
/// # Errors
/// Reading failed, or a `Malformed` cell.
pub fn add(
    cells: &mut impl ReadCells,
    elements: &[&[u8]],
    draft: &mut Draft,
) -> Result<bool, TypeError> {
    if elements.len() <= ENCODED_COUNT_MAX
        && let Some(is_changed) = add_few(cells, elements, draft)?
    {
        return Ok(is_changed);
    }
    let stored = get(cells)?;
    let mut is_changed = stored.is_none();
    let mut sketch = stored.unwrap_or_default();
    for element in elements {
        is_changed |= sketch.add(element);
    }
    if is_changed {
        write_whole(cells, &sketch, draft)?;
    }
    Ok(is_changed)
}

fn write_whole(
    cells: &mut impl ReadCells,
    sketch: &Sketch,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    draft.overwrite(cells, BASE.to_vec(), sketch.encode(), None)?;
    draft.delete(cells, RECENT.to_vec()).map(drop)
}

/// Merges other sketches into the key's.
///
/// # Errors
/// Reading failed, or a `Malformed` cell.
pub fn merge(
    cells: &mut impl ReadCells,
    others: &[Sketch],
    draft: &mut Draft,
) -> Result<(), TypeError> {
    let mut sketch = get(cells)?.unwrap_or_default();
    for other in others {
        sketch.join(other);
    }
    write_whole(cells, &sketch, draft)
}

/// Returns the key's sketch; `None` if there is none.
///
/// # Errors
/// Reading failed, or a `Malformed` cell.
pub fn get(cells: &mut impl ReadCells) -> Result<Option<Sketch>, TypeError> {
    let mut joined: Option<Sketch> = None;
    cells.scan_prefix(BASE, |_, cell| {
        for version in &cell.live {
            let sketch = Sketch::decode(version.payload);
            let sketch = sketch.map_err(|_| TypeError::Malformed(Family::Sketch))?;
            joined.get_or_insert_default().join(&sketch);
        }
        Ok(ReadControl::Continue)
    })?;
    Ok(joined)
}

/// Austin Appleby's MurmurHash64A with the seed that Redis uses; little-endian on every platform.
fn murmur64a(bytes: &[u8]) -> u64 {
    const MULTIPLIER: u64 = 0xc6a4_a793_5bd1_e995;
    let mut hash = HASH_SEED ^ (bytes.len() as u64).wrapping_mul(MULTIPLIER);
    let (blocks, tail) = bytes.as_chunks::<8>();
    for block in blocks {
        let word = u64::from_le_bytes(*block).wrapping_mul(MULTIPLIER);
        let word = (word ^ word >> 47).wrapping_mul(MULTIPLIER);
        hash = (hash ^ word).wrapping_mul(MULTIPLIER);
    }
    if !tail.is_empty() {
        let word = tail.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte));
        hash = (hash ^ word).wrapping_mul(MULTIPLIER);
    }
    hash = (hash ^ hash >> 47).wrapping_mul(MULTIPLIER);
    hash ^ hash >> 47
}

fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let (mut y, mut z) = (1.0, x);
    loop {
        x *= x;
        let before = z;
        z += x * y;
        y += y;
        if before == z {
            return z;
        }
    }
}

fn tau(mut x: f64) -> f64 {
    if x == 0.0 || x == 1.0 {
        return 0.0;
    }
    let (mut y, mut z) = (1.0, 1.0 - x);
    loop {
        x = x.sqrt();
        let before = z;
        y *= 0.5;
        z -= (1.0 - x) * (1.0 - x) * y;
        if before == z {
            return z / 3.0;
        }
    }
}
