//! The bitmap: a string in chunks, which merge bit by bit.
//!
//! A string becomes a bitmap when one of its bits is written, and stays one until it is replaced
//! or incremented. A chunk that is absent is all zeros; the last one gives the length. The subkey
//! of a chunk is its number, 4 B, big-endian.
//!
//! The [`patches`] that have raced the making of a bitmap are laid over its chunks by every reader,
//! and written into them by the next edit.

mod chunk;
mod sparse;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;

use causality::Dots;

use super::birth::Birth;
use super::key::{self, Kind};
use super::{Draft, TypeError, patches, string};
use crate::{Family, ReadCells, ReadControl};
pub use chunk::CHUNK_SIZE;
use chunk::Chunk;
pub use sparse::Sparse;

/// The most bytes of a bitmap, as in Redis.
pub const BITMAP_SIZE_MAX: usize = 512 << 20;

/// Returns the length in bytes; 0 if there is no bitmap.
///
/// # Errors
/// Reading failed, or a `Malformed` cell.
pub fn size(cells: &mut impl ReadCells) -> Result<usize, TypeError> {
    Ok(Edit::begin(cells, Kind::Bitmap)?.size)
}

fn size_of_chunks(cells: &mut impl ReadCells) -> Result<usize, TypeError> {
    let mut size = 0;
    cells.scan_back(&column(BITMAP_SIZE_MAX / CHUNK_SIZE - 1), |column, cell| {
        if let Some(subkey) = column.strip_prefix(&[Family::Chunk as u8]) {
            size = offset_of(subkey)? + Chunk::of(cell)?.size;
        }
        Ok(ReadControl::Stop)
    })?;
    Ok(size)
}

/// Visits the stored bytes within a range, in order and each piece with its offset. Those in
/// between are zero.
///
/// # Errors
/// Reading failed, or a `Malformed` cell.
pub fn visit(
    cells: &mut impl ReadCells,
    range: Range<usize>,
    mut visit: impl FnMut(usize, &[u8]) -> ReadControl,
) -> Result<(), TypeError> {
    let first = range.start / CHUNK_SIZE;
    let mut goes_on = true;
    let mut visit = |number: usize, chunk: &Chunk| {
        let offset = number * CHUNK_SIZE;
        let start = range.start.max(offset);
        let end = range.end.min(offset + CHUNK_SIZE);
        goes_on = goes_on
            && start < end
            && visit(start, &chunk.bits[start - offset..end - offset]) == ReadControl::Continue
            && end < range.end;
        if goes_on { ReadControl::Continue } else { ReadControl::Stop }
    };
    let patched = patched(cells)?;
    let mut patched = patched.range(first..).peekable();
    cells.scan(&[Family::Chunk as u8], &column(first), |subkey, cell| {
        let stored = offset_of(subkey)? / CHUNK_SIZE;
        while let Some((number, edited)) = patched.next_if(|(number, _)| **number <= stored) {
            let control = visit(*number, &edited.chunk);
            if *number == stored {
                return Ok(control);
            }
        }
        Ok(visit(stored, &Chunk::of(cell)?))
    })?;
    patched.for_each(|(number, edited)| _ = visit(*number, &edited.chunk));
    Ok(())
}

/// The chunks that late patches change, by number.
fn patched(cells: &mut impl ReadCells) -> Result<BTreeMap<usize, Edited>, TypeError> {
    if !patches::has_any(cells)? {
        return Ok(BTreeMap::new());
    }
    Ok(Edit::begin(cells, Kind::Bitmap)?.chunks)
}

/// Returns the subkeys of the chunks that differ from their cells, or have none.
///
/// # Errors
/// Reading failed, or a `Malformed` cell.
pub fn patched_subkeys(cells: &mut impl ReadCells) -> Result<Vec<Vec<u8>>, TypeError> {
    Ok(patched(cells)?.into_keys().map(|number| column(number).split_off(1)).collect())
}

/// Returns the bytes that the chunk with a subkey stores, if there is one.
///
/// # Errors
/// Reading failed, or a `Malformed` cell.
pub fn chunk(cells: &mut impl ReadCells, subkey: &[u8]) -> Result<Option<Vec<u8>>, TypeError> {
    if let Some(Edited { chunk, .. }) = patched(cells)?.get(&(offset_of(subkey)? / CHUNK_SIZE)) {
        return Ok(Some(chunk.bits[..chunk.size].to_vec()));
    }
    cells.read(&Family::Chunk.column(subkey), |cell| {
        let chunk = (!cell.live.is_empty()).then(|| Chunk::of(cell)).transpose()?;
        Ok(chunk.map(|chunk| chunk.bits[..chunk.size].to_vec()))
    })?
}

/// Replaces the key, of any type, with a bitmap that has no expiry.
///
/// # Errors
/// `TooLong`; reading failed, or `Malformed` cells.
pub fn replace(
    cells: &mut impl ReadCells,
    value: &Sparse,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    check_size(value.size())?;
    key::delete(cells, draft)?;
    // The last chunk gives the length, so it is stored even if it has only zeros.
    let last = value.size().checked_sub(1).map(|offset| (offset / CHUNK_SIZE, Vec::new()));
    let last = last.filter(|(last, _)| value.chunks().last().is_none_or(|(it, _)| it < last));
    for &(number, ref bytes) in value.chunks().iter().chain(&last) {
        let mut chunk = Chunk::of_bytes(bytes);
        chunk.size = CHUNK_SIZE.min(value.size() - number * CHUNK_SIZE);
        draft.insert(column(number), Dots::new(), chunk.encode(), None);
    }
    Ok(())
}

/// The changes of one command to a string or a bitmap.
#[derive(Debug)]
pub struct Edit<'c, R> {
    cells: &'c mut R,
    size: usize,
    /// The chunks that were read or written, by number.
    chunks: BTreeMap<usize, Edited>,
    chunks_count: usize,
    /// The key is no bitmap yet, so stored chunks do not count.
    is_new: bool,
}

#[derive(Debug)]
struct Edited {
    chunk: Box<Chunk>,
    dots: Dots,
    is_changed: bool,
}

impl<'c, R: ReadCells> Edit<'c, R> {
    /// Begins to edit a key that shows as this kind; a string is split into chunks.
    ///
    /// # Errors
    /// Reading failed, or `Malformed` cells.
    pub fn begin(cells: &'c mut R, kind: Kind) -> Result<Self, TypeError> {
        if kind == Kind::Bitmap {
            let late = patches::late(cells, size_of_chunks)?;
            let size = size_of_chunks(cells)?;
            let mut edit =
                Self { size, cells, chunks: BTreeMap::new(), chunks_count: 0, is_new: false };
            for patch in late.iter().filter(|patch| patch.end() <= BITMAP_SIZE_MAX) {
                edit.write(patch.offset, &patch.bytes, &vec![u8::MAX; patch.bytes.len()])?;
            }
            return Ok(edit);
        }
        let value = string::get(cells)?.unwrap_or_default();
        let edited =
            |chunk| Edited { chunk: Box::new(chunk), dots: Dots::new(), is_changed: false };
        let chunks = split(&value).map(|(number, chunk)| (number, edited(chunk))).collect();
        Ok(Self { cells, size: value.len(), chunks, chunks_count: 0, is_new: true })
    }

    /// Returns the length in bytes.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.size
    }

    /// Returns how many chunks it has read or written, except those of a string that it has split.
    #[must_use]
    pub const fn chunks_count(&self) -> usize {
        self.chunks_count
    }

    /// Adds zeros until the bitmap has a length.
    ///
    /// # Errors
    /// `TooLong`; reading failed, or a `Malformed` cell.
    pub fn grow(&mut self, size: usize) -> Result<(), TypeError> {
        check_size(size)?;
        if size > self.size {
            let last = self.chunk((size - 1) / CHUNK_SIZE)?;
            (last.chunk.size, last.is_changed) = ((size - 1) % CHUNK_SIZE + 1, true);
            self.size = size;
        }
        Ok(())
    }

    /// Fills `bytes` with those from an offset on.
    ///
    /// # Errors
    /// Reading failed, or a `Malformed` cell.
    pub fn read(&mut self, offset: usize, bytes: &mut [u8]) -> Result<(), TypeError> {
        for (number, at, part) in parts(offset, bytes.len()) {
            bytes[part.clone()]
                .copy_from_slice(&self.chunk(number)?.chunk.bits[at..at + part.len()]);
        }
        Ok(())
    }

    /// Writes those bits of `bytes` that are set in `mask`, from an offset on.
    ///
    /// # Errors
    /// As [`Self::grow`].
    pub fn write(&mut self, offset: usize, bytes: &[u8], mask: &[u8]) -> Result<(), TypeError> {
        self.grow(offset.saturating_add(bytes.len()))?;
        for (number, at, part) in parts(offset, bytes.len()) {
            let Edited { chunk, is_changed, .. } = self.chunk(number)?;
            (chunk.size, *is_changed) = (chunk.size.max(at + part.len()), true);
            chunk.write(at, &bytes[part.clone()], &mask[part]);
        }
        Ok(())
    }

    /// Returns whether a bit is set.
    ///
    /// # Errors
    /// Reading failed, or a `Malformed` cell.
    #[inline]
    pub fn bit(&mut self, offset: u64) -> Result<bool, TypeError> {
        let (at, mask) = locate(offset);
        Ok(self.chunk(at / CHUNK_SIZE)?.chunk.bits[at % CHUNK_SIZE] & mask != 0)
    }

    /// Returns how many bits are set from a multiple of 64 to the end of its chunk.
    ///
    /// # Errors
    /// Reading failed, or a `Malformed` cell.
    pub fn count_bits(&mut self, offset: u64) -> Result<u64, TypeError> {
        let (at, _) = locate(offset);
        let (words, _) = self.chunk(at / CHUNK_SIZE)?.chunk.bits[at % CHUNK_SIZE..].as_chunks();
        Ok(words.iter().map(|word| u64::from(u64::from_ne_bytes(*word).count_ones())).sum())
    }

    /// Sets a bit. Its chunk is written even if it was set, so it outlives a concurrent deletion.
    ///
    /// # Errors
    /// As [`Self::grow`].
    #[inline]
    pub fn set_bit(&mut self, offset: u64) -> Result<(), TypeError> {
        let (at, mask) = locate(offset);
        self.grow(at.saturating_add(1))?;
        let Edited { chunk, is_changed, .. } = self.chunk(at / CHUNK_SIZE)?;
        (chunk.size, *is_changed) = (chunk.size.max(at % CHUNK_SIZE + 1), true);
        chunk.set_bit(at % CHUNK_SIZE, mask);
        Ok(())
    }

    /// Drafts the changes; returns whether any byte has changed. The expiry is kept.
    ///
    /// # Errors
    /// Reading failed, or `Malformed` cells.
    pub fn finish(self, draft: &mut Draft) -> Result<bool, TypeError> {
        let Self { cells, size, chunks, is_new, .. } = self;
        let is_changed = chunks.values().any(|one| one.is_changed);
        // A long string is split all the same, or every such command would read all of it.
        if !is_changed && (!is_new || size <= CHUNK_SIZE) {
            return Ok(false);
        }
        if !is_new {
            patches::reset_late(cells, draft)?;
            // A value that was set concurrently has lost, and is superseded like a sibling.
            string::remove(cells, draft)?;
        } else if key::exists(cells)? {
            let expiry = key::expiry(cells)?;
            key::delete(cells, draft)?;
            draft.keep_life(Birth::of_converted_key(cells)?, expiry);
            if let Some(origin) = patches::shown_origin(cells)? {
                patches::inherit(origin, draft);
            }
        }
        for (number, Edited { chunk, dots, is_changed }) in chunks {
            if is_changed || is_new && chunk.size > 0 {
                draft.insert(column(number), dots, chunk.encode(), None);
            }
        }
        Ok(is_changed)
    }

    fn chunk(&mut self, number: usize) -> Result<&mut Edited, TypeError> {
        let vacant = match self.chunks.entry(number) {
            Entry::Occupied(edited) => return Ok(edited.into_mut()),
            Entry::Vacant(vacant) => vacant,
        };
        let (chunk, dots) = match self.is_new {
            true => (Chunk::of_bytes(&[]), Dots::new()),
            false => self
                .cells
                .read(&column(number), |cell| Chunk::of(cell).map(|it| (it, cell.dots())))??,
        };
        self.chunks_count += 1;
        Ok(vacant.insert(Edited { chunk: Box::new(chunk), dots, is_changed: false }))
    }
}

/// The chunks of a value that must be stored, with their numbers.
fn split(value: &[u8]) -> impl Iterator<Item = (usize, Chunk)> {
    let is_needed = |(number, bytes): &(usize, &[u8])| {
        (number + 1) * CHUNK_SIZE >= value.len() || bytes.iter().any(|byte| *byte != 0)
    };
    let needed = value.chunks(CHUNK_SIZE).enumerate().filter(is_needed);
    needed.map(|(number, bytes)| (number, Chunk::of_bytes(bytes)))
}

/// Divides `size` bytes at an offset: a chunk's number, the offset in it, and its part of them.
fn parts(offset: usize, size: usize) -> impl Iterator<Item = (usize, usize, Range<usize>)> {
    (offset / CHUNK_SIZE..(offset + size).div_ceil(CHUNK_SIZE)).map(move |number| {
        let start = offset.max(number * CHUNK_SIZE);
        let end = (offset + size).min((number + 1) * CHUNK_SIZE);
        (number, start % CHUNK_SIZE, start - offset..end - offset)
    })
}

/// The byte that has a bit, and the bit in it.
#[inline]
fn locate(offset: u64) -> (usize, u8) {
    (usize::try_from(offset / 8).unwrap_or(usize::MAX), 0x80 >> (offset % 8))
}

fn column(number: usize) -> Vec<u8> {
    Family::Chunk.column(&u32::try_from(number).unwrap_or(u32::MAX).to_be_bytes())
}

/// Returns the offset of the chunk with a subkey.
///
/// # Errors
/// The subkey is `Malformed`.
pub fn offset_of(subkey: &[u8]) -> Result<usize, TypeError> {
    let number = subkey.try_into().ok().map(|bytes| u32::from_be_bytes(bytes) as usize);
    let number = number.filter(|number| *number < BITMAP_SIZE_MAX / CHUNK_SIZE);
    number.map(|number| number * CHUNK_SIZE).ok_or(TypeError::Malformed(Family::Chunk))
}

const fn check_size(size: usize) -> Result<(), TypeError> {
    if size <= BITMAP_SIZE_MAX { Ok(()) } else { Err(TypeError::TooLong) }
}
