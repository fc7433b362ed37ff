//! What `APPEND` and `SETRANGE` have changed in a long string since it was last written whole.
//!
//! Patches are to a string what increments are to a number: a write resets those that it has seen,
//! and the others apply to whichever value is shown, one whole edit after another. Without a value
//! they show nothing, and are swept. Decision 0094.
//!
//! ```text
//! head:  no subkey                            name of the value 12 B | size | count, varints
//! patch: offset 4 B | number 4 B | actor 8 B  is appended 1 B | bytes
//! ```
//!
//! Every edit replaces the head. While that has one version, which fits the value and the count of
//! patches, nothing has raced: each patch is at the offset that its writer saw, so a range can be
//! read alone. Otherwise readers replay all patches, and the next edit writes the string whole.

use std::ops::Range;

use causality::{Clock, Counters, Dot, Dots, Run};
use codec::{Reader, put_varint};

use super::deadline::{self, Name};
use super::{Draft, TypeError, counter, register};
use crate::{Cell, Family, ReadCells, ReadControl};

/// A shorter string is written whole.
pub const PATCHED_SIZE_MIN: usize = 16 << 10;

/// No patch crosses a multiple of this, so a reader knows where to begin.
const BLOCK_SIZE: usize = 1 << 10;

/// A string has at most one patch for so many bytes. Then it is written whole, which therefore
/// costs as many for each patch.
const SIZE_PER_PATCH: usize = 2 * BLOCK_SIZE;

/// A longer edit writes the string whole, which is at most 128 times as long. So many patches fit
/// one command under any key.
const EDIT_SIZE_MAX: usize = 512 << 10;

const HEAD: &[u8] = &[Family::Patch as u8];
const REGISTER: &[u8] = &[Family::Register as u8];
const MALFORMED: TypeError = TypeError::Malformed(Family::Patch);

/// A long value with the patches that were made to it one after another, if any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    name: Name,
    /// The length of the string.
    pub size: usize,
    count: usize,
}

/// Sorts in the order in which patches apply. Those of one edit differ only from the offset on.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Patch {
    /// How many patches its writer had seen.
    number: u32,
    actor: u64,
    offset: usize,
    is_appended: bool,
    bytes: Vec<u8>,
}

impl Head {
    /// Returns the head of a string; `None` if that is short, or writes have raced.
    ///
    /// # Errors
    /// Reading failed.
    pub fn of(cells: &mut impl ReadCells) -> Result<Option<Self>, TypeError> {
        let Some(unpatched) = cells.read(REGISTER, Self::of_value)? else { return Ok(None) };
        if !has_any(cells)? {
            return Ok(Some(unpatched));
        }
        let count = cells.count(Family::Patch)? - 1;
        let head = cells.read(HEAD, Self::decode)?;
        Ok(head.filter(|head| head.name == unpatched.name && head.count as u64 == count))
    }

    fn of_value(cell: &Cell<'_>) -> Option<Self> {
        let mut values = cell.live.iter().filter(|it| !deadline::is_setting(it.payload));
        let value = values.next().filter(|it| counter::is_written(it.payload))?;
        let size = register::value_of(value)?.len();
        let is_patchable = size >= PATCHED_SIZE_MIN && values.next().is_none();
        is_patchable.then(|| Self { name: deadline::name_of(value), size, count: 0 })
    }

    fn decode(cell: &Cell<'_>) -> Option<Self> {
        let [only] = &cell.live[..] else { return None };
        let mut reader = Reader::new(only.payload);
        let name = reader.array().ok()?;
        let size = reader.count("size", register::VALUE_SIZE_MAX).ok()?;
        Some(Self { name, size, count: reader.count("patches", size).ok()? })
    }

    fn encode(self) -> Vec<u8> {
        let mut payload = self.name.to_vec();
        put_varint(&mut payload, self.size as u64);
        put_varint(&mut payload, self.count as u64);
        payload
    }

    /// Returns a range within the string.
    ///
    /// # Errors
    /// Reading failed, or `Malformed` cells.
    pub fn read(
        self,
        cells: &mut impl ReadCells,
        range: Range<usize>,
    ) -> Result<Vec<u8>, TypeError> {
        assert!(range.end <= self.size);
        let mut window = vec![0; range.len()];
        let mut paint = |offset: usize, bytes: &[u8]| {
            let start = offset.max(range.start);
            let end = range.end.min(offset + bytes.len());
            if start < end {
                window[start - range.start..end - range.start]
                    .copy_from_slice(&bytes[start - offset..end - offset]);
            }
        };
        cells.read(REGISTER, |cell| {
            register::winner(cell).map(|it| paint(0, it.map_or(&[], |it| it.value)))
        })??;
        for patch in read_patches(cells, range.start / BLOCK_SIZE * BLOCK_SIZE..range.end)? {
            paint(patch.offset, &patch.bytes);
        }
        Ok(window)
    }

    /// Drafts an edit at an offset or at the end, and returns the new length; `None` if the string
    /// is to be written whole instead.
    pub(super) fn edit(
        self,
        cells: &mut impl ReadCells,
        offset: Option<usize>,
        bytes: &[u8],
        draft: &mut Draft,
    ) -> Result<Option<usize>, TypeError> {
        let start = offset.unwrap_or(self.size);
        let end = start.saturating_add(bytes.len());
        if end > register::VALUE_SIZE_MAX {
            return Err(TypeError::TooLong);
        }
        let blocks = start / BLOCK_SIZE..end.div_ceil(BLOCK_SIZE);
        let next = Self { size: self.size.max(end), count: self.count + blocks.len(), ..self };
        if next.count > next.size / SIZE_PER_PATCH || bytes.len() > EDIT_SIZE_MAX {
            return Ok(None);
        }
        let order = [&four_bytes(self.count)[..], &draft.actor().bits().to_be_bytes()].concat();
        for block in blocks {
            let part = start.max(block * BLOCK_SIZE)..end.min((block + 1) * BLOCK_SIZE);
            let column = [HEAD, &four_bytes(part.start), &order].concat();
            let piece = &bytes[part.start - start..part.end - start];
            draft.insert(column, Dots::new(), [&[offset.is_none().into()], piece].concat(), None);
        }
        draft.overwrite(cells, HEAD.to_vec(), next.encode(), None)?;
        Ok(Some(next.size))
    }
}

impl Patch {
    /// A cell has several versions only if an operation has been given a new dot.
    fn decode(subkey: &[u8], cell: &Cell<'_>) -> Option<Self> {
        let mut reader = Reader::new(subkey);
        let offset = u32::from_be_bytes(reader.array().ok()?) as usize;
        let number = u32::from_be_bytes(reader.array().ok()?);
        let actor = u64::from_be_bytes(reader.array().ok()?);
        let (flag, bytes) = cell.winner()?.payload.split_first()?;
        let patch = Self { number, actor, offset, is_appended: *flag == 1, bytes: bytes.to_vec() };
        (offset <= register::VALUE_SIZE_MAX).then_some(patch)
    }
}

/// Returns whether the key has patches.
///
/// # Errors
/// Reading failed.
#[inline]
pub fn has_any(cells: &mut impl ReadCells) -> Result<bool, TypeError> {
    Ok(cells.families().may_have(Family::Patch) && cells.count(Family::Patch)? > 0)
}

/// Applies all patches to a value.
#[cold]
pub(super) fn replay(cells: &mut impl ReadCells, value: &mut Vec<u8>) -> Result<(), TypeError> {
    for Patch { offset, is_appended, bytes, .. } in read_patches(cells, 0..usize::MAX)? {
        let start = if is_appended { value.len() } else { offset };
        value.resize(value.len().max(start + bytes.len()), 0);
        value[start..][..bytes.len()].copy_from_slice(&bytes);
    }
    Ok(())
}

/// Removes all patches. This must come first in a draft.
#[inline]
pub(super) fn reset(cells: &mut impl ReadCells, draft: &mut Draft) -> Result<(), TypeError> {
    if has_any(cells)? {
        draft.clear_dots(dots(cells)?);
    }
    Ok(())
}

/// Returns what a client's context says of the patches. If the replica has all the dots between
/// them, the client has read whatever those wrote to the key, and one run stands for each writer.
pub(super) fn seen(cells: &mut impl ReadCells) -> Result<Clock, TypeError> {
    if !has_any(cells)? {
        return Ok(Clock::new());
    }
    let exact = dots(cells)?;
    let mut spanned = Clock::new();
    for (actor, counters) in exact.iter() {
        let last = counters.highest();
        let mut span = Counters::default();
        span.insert_run(Run { first: counters.iter().next().unwrap_or(last), last });
        spanned.insert_all(actor, &span);
    }
    Ok(if cells.has_all(&spanned) { spanned } else { exact })
}

/// Removes patches that have no value, if the first is settled. Returns that one if they stay.
///
/// A value that this replica has lost looks like one that was deleted. So the caller may call a dot
/// settled only if an earlier sweep has returned it, and all owners have been found equal since.
///
/// # Errors
/// Reading failed.
pub fn sweep(
    stored: &mut impl ReadCells,
    is_settled: impl Fn(Dot) -> bool,
    draft: &mut Draft,
) -> Result<Option<Dot>, TypeError> {
    let has_value = |cell: &Cell<'_>| deadline::of_cell(Family::Register, cell).is_some();
    if !has_any(stored)? || stored.read(REGISTER, has_value)? {
        return Ok(None);
    }
    let all = dots(stored)?;
    let unsettled = all.dots().next().filter(|first| !is_settled(*first));
    if unsettled.is_none() {
        draft.clear_dots(all);
    }
    Ok(unsettled)
}

#[cold]
fn dots(cells: &mut impl ReadCells) -> Result<Clock, TypeError> {
    let mut dots = Vec::new();
    cells.scan_prefix(HEAD, |_, cell| {
        dots.extend(cell.dots());
        Ok(ReadControl::Continue)
    })?;
    dots.sort_unstable();
    Ok(dots.into_iter().collect())
}

/// The patches that their writers saw at some offsets, in the order in which they apply.
fn read_patches(
    cells: &mut impl ReadCells,
    offsets: Range<usize>,
) -> Result<Vec<Patch>, TypeError> {
    let mut patches = Vec::new();
    cells.scan(HEAD, &Family::Patch.column(&four_bytes(offsets.start)), |subkey, cell| {
        let patch = Patch::decode(subkey, cell).ok_or(MALFORMED)?;
        if patch.offset >= offsets.end {
            return Ok(ReadControl::Stop);
        }
        patches.push(patch);
        Ok(ReadControl::Continue)
    })?;
    patches.sort_unstable();
    Ok(patches)
}

fn four_bytes(number: usize) -> [u8; 4] {
    u32::try_from(number).expect("it is within the size of a string").to_be_bytes()
}
