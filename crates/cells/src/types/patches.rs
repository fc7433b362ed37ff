//! What `APPEND` and `SETRANGE` have changed in a long string since it was last written whole.
//!
//! A patch belongs to an *origin*: the value that was set, and those into which edits have since
//! folded its patches. A write removes the patches that it has seen. The others apply to the values
//! of their origin, one whole edit after another. If there is none, they are swept. Decision 0094.
//!
//! ```text
//! head:  no subkey                            origin 12 B | value's name 12 B | size | count
//! patch: offset 4 B | number 4 B | actor 8 B  origin 12 B | is appended 1 B | bytes
//! ```
//!
//! Every edit replaces the head. While that has one version, which fits the value and the count of
//! patches, nothing has raced: each patch is at the offset that its writer saw, so a range can be
//! read alone. Otherwise readers replay all patches, and the next edit writes the string whole.
//!
//! A bitmap that was made of a long string is its *heir*: its head has only the origin, and the
//! patches that it has not seen apply to its chunks.

use std::collections::BTreeSet;
use std::ops::Range;

use causality::{Clock, Counters, Dot, Dots, Run};
use codec::{Reader, put_varint};

use super::deadline::{self, Name};
use super::{Draft, TypeError, register};
use crate::{Cell, Family, ReadCells, ReadControl, Version};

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
    origin: Name,
    name: Name,
    /// The length of the string.
    pub size: usize,
    count: usize,
}

/// Sorts in the order in which patches apply. Those of one edit differ only from the offset on.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Patch {
    /// How many patches its writer had seen.
    number: u32,
    actor: u64,
    pub(super) offset: usize,
    is_appended: bool,
    pub(super) bytes: Vec<u8>,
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
        // Out of order, a patch that has come early could make up for one that is late.
        let fits = |head: &Self| head.name == unpatched.name && head.count as u64 == count;
        Ok(head.filter(|head| fits(head) && cells.has_all_causes()))
    }

    fn of_value(cell: &Cell<'_>) -> Option<Self> {
        let mut values = cell.live.iter().filter(|it| !deadline::is_setting(it.payload));
        let value = values.next()?;
        let origin = origin_of(value)?;
        let size = register::value_of(value)?.len();
        values.next().is_none().then(|| Self {
            origin,
            name: deadline::name_of(value),
            size,
            count: 0,
        })
    }

    fn decode(cell: &Cell<'_>) -> Option<Self> {
        let [only] = &cell.live[..] else { return None };
        let mut reader = Reader::new(only.payload);
        let origin = reader.array().ok()?;
        let name = reader.array().ok()?;
        let size = reader.count("size", register::VALUE_SIZE_MAX).ok()?;
        Some(Self { origin, name, size, count: reader.count("patches", size).ok()? })
    }

    fn encode(self) -> Vec<u8> {
        let mut payload = [self.origin, self.name].concat();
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
        let near = range.start / BLOCK_SIZE * BLOCK_SIZE..range.end;
        for patch in read_patches(cells, self.origin, near)? {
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
            let payload = [&self.origin[..], &[offset.is_none().into()], piece].concat();
            draft.insert(column, Dots::new(), payload, None);
        }
        draft.overwrite(cells, HEAD.to_vec(), next.encode(), None)?;
        Ok(Some(next.size))
    }
}

impl Patch {
    pub(super) const fn end(&self) -> usize {
        self.offset + self.bytes.len()
    }

    fn decode(subkey: &[u8], after_origin: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(subkey);
        let offset = u32::from_be_bytes(reader.array().ok()?) as usize;
        let number = u32::from_be_bytes(reader.array().ok()?);
        let actor = u64::from_be_bytes(reader.array().ok()?);
        let (flag, bytes) = after_origin.split_first()?;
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

/// Returns the origin of a value; `None` if it cannot have patches.
pub(super) fn origin_of(value: &Version<'_>) -> Option<Name> {
    match register::without_birth(value.payload) {
        [register::WRITE, rest @ ..] => {
            (rest.len() >= PATCHED_SIZE_MIN).then(|| deadline::name_of(value))
        }
        [register::WITH_ORIGIN, rest @ ..] => rest.first_chunk().copied(),
        _ => None,
    }
}

/// Returns the origin of the value that is shown.
pub(super) fn shown_origin(cells: &mut impl ReadCells) -> Result<Option<Name>, TypeError> {
    cells.read(REGISTER, |cell| {
        Ok(register::winner(cell)?.and_then(|winner| origin_of(cell.version(winner.dot)?)))
    })?
}

/// Applies the patches of its origin to a value.
#[cold]
pub(super) fn replay(
    cells: &mut impl ReadCells,
    origin: Name,
    value: &mut Vec<u8>,
) -> Result<(), TypeError> {
    for Patch { offset, is_appended, bytes, .. } in read_patches(cells, origin, 0..usize::MAX)? {
        let start = if is_appended { value.len() } else { offset };
        value.resize(value.len().max(start + bytes.len()), 0);
        value[start..][..bytes.len()].copy_from_slice(&bytes);
    }
    Ok(())
}

/// Makes the bitmap that a draft writes the heir of an origin.
pub(super) fn inherit(origin: Name, draft: &mut Draft) {
    draft.insert(HEAD.to_vec(), Dots::new(), origin.to_vec(), None);
}

/// The origins that a bitmap has inherited, in order.
fn inherited(cells: &mut impl ReadCells) -> Result<BTreeSet<Name>, TypeError> {
    cells.read(HEAD, |cell| cell.live.iter().filter_map(|it| it.payload.try_into().ok()).collect())
}

/// Returns the patches that apply to a bitmap's chunks, in order and at their final offsets.
pub(super) fn late<R: ReadCells>(
    cells: &mut R,
    size_of_chunks: fn(&mut R) -> Result<usize, TypeError>,
) -> Result<Vec<Patch>, TypeError> {
    let mut patches = Vec::new();
    if !cells.families().may_have(Family::Patch) || cells.count(Family::Patch)? <= 1 {
        return Ok(patches);
    }
    for origin in inherited(cells)? {
        patches.append(&mut read_patches(cells, origin, 0..usize::MAX)?);
    }
    let mut size = size_of_chunks(cells)?;
    for patch in &mut patches {
        patch.offset = if patch.is_appended { size } else { patch.offset };
        size = size.max(patch.end());
    }
    Ok(patches)
}

/// As [`reset`], for a bitmap: it stays an heir.
pub(super) fn reset_late(cells: &mut impl ReadCells, draft: &mut Draft) -> Result<(), TypeError> {
    if has_any(cells)? {
        draft.clear_dots(dots(cells, |it| it.payload.len() > size_of::<Name>())?);
    }
    Ok(())
}

/// Removes all patches. This must come first in a draft.
#[inline]
pub(super) fn reset(cells: &mut impl ReadCells, draft: &mut Draft) -> Result<(), TypeError> {
    if has_any(cells)? {
        draft.clear_dots(dots(cells, |_| true)?);
    }
    Ok(())
}

/// Returns what a client's context says of the patches. If the replica has all the dots between
/// them, the client has read whatever those wrote to the key, and one run stands for each writer.
pub(super) fn seen(cells: &mut impl ReadCells) -> Result<Clock, TypeError> {
    if !has_any(cells)? {
        return Ok(Clock::new());
    }
    let exact = dots(cells, |_| true)?;
    let mut spanned = Clock::new();
    for (actor, counters) in exact.iter() {
        let last = counters.highest();
        let mut span = Counters::default();
        span.insert_run(Run { first: counters.iter().next().unwrap_or(last), last });
        spanned.insert_all(actor, &span);
    }
    Ok(if cells.has_all(&spanned) { spanned } else { exact })
}

/// Prepares to remove values that a client has read. One that has been patched since is another
/// value to that client, and is taken out of `removed`. The patches of the others go with them.
pub(super) fn resolve(
    cells: &mut impl ReadCells,
    seen: &Clock,
    removed: &mut Dots,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    if !has_any(cells)? {
        return Ok(());
    }
    let values = cells.read(REGISTER, origins)?;
    // This replica may be behind, and have a head that the client has seen replaced.
    let heads = Clock::from_iter(cells.live_dots(HEAD)?);
    for (dot, origin) in &values {
        let is_patch = |it: &Version<'_>| it.payload.starts_with(origin);
        if !seen.covers(&dots(cells, is_patch)?.difference(&heads)) {
            // The settings have its expiry.
            cells.read(REGISTER, |cell| {
                let is_setting =
                    |dot| cell.version(dot).is_some_and(|it| deadline::is_setting(it.payload));
                removed.retain(|other| other != dot && !is_setting(*other));
            })?;
        }
    }
    let is_ended = |patch: &Version<'_>| {
        let mut own =
            values.iter().filter(|(_, origin)| patch.payload.starts_with(origin)).peekable();
        own.peek().is_some() && own.all(|(dot, _)| removed.contains(dot))
    };
    dots(cells, is_ended).map(|ended| draft.clear_dots(ended))
}

/// Removes the patches of one origin that has no value, if the first of them is settled. Returns
/// that one if they stay.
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
    if !has_any(stored)? || Head::of(stored)?.is_some() {
        return Ok(None);
    }
    let is_bitmap = stored.count(Family::Chunk)? > 0;
    let mut alive = if is_bitmap { inherited(stored)? } else { BTreeSet::new() };
    alive.extend(stored.read(REGISTER, origins)?.into_iter().map(|(_, origin)| origin));
    let mut dead: Option<Name> = None;
    stored.scan_prefix(HEAD, |_, cell| {
        let mut named = cell.live.iter().filter_map(|it| it.payload.first_chunk().copied());
        dead = named.find(|origin| !alive.contains(origin));
        Ok(if dead.is_some() { ReadControl::Stop } else { ReadControl::Continue })
    })?;
    let Some(dead) = dead else { return Ok(None) };
    let all = dots(stored, |it| it.payload.starts_with(&dead))?;
    let unsettled = all.dots().next().filter(|first| !is_settled(*first));
    if unsettled.is_none() {
        draft.clear_dots(all);
    }
    Ok(unsettled)
}

fn origins(cell: &Cell<'_>) -> Vec<(Dot, Name)> {
    cell.live.iter().filter_map(|value| Some((value.dot, origin_of(value)?))).collect()
}

#[cold]
fn dots(
    cells: &mut impl ReadCells,
    is_wanted: impl Fn(&Version<'_>) -> bool,
) -> Result<Clock, TypeError> {
    let mut dots = Vec::new();
    cells.scan_prefix(HEAD, |_, cell| {
        dots.extend(cell.live.iter().filter(|it| is_wanted(it)).map(|it| it.dot));
        Ok(ReadControl::Continue)
    })?;
    dots.sort_unstable();
    Ok(dots.into_iter().collect())
}

/// The patches that their writers saw at some offsets, in the order in which they apply.
fn read_patches(
    cells: &mut impl ReadCells,
    origin: Name,
    offsets: Range<usize>,
) -> Result<Vec<Patch>, TypeError> {
    let mut patches = Vec::new();
    cells.scan(HEAD, &Family::Patch.column(&four_bytes(offsets.start)), |subkey, cell| {
        // An operation that has been given a new dot may be there twice.
        let Some(own) = cell.live.iter().find_map(|it| it.payload.strip_prefix(&origin)) else {
            return Ok(ReadControl::Continue);
        };
        let patch = Patch::decode(subkey, own).ok_or(MALFORMED)?;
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
