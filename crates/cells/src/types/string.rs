//! The string: a register, and counters that add to it.
//!
//! Byte-level changes (APPEND, SETRANGE) write the register and reset the observed increments,
//! or add [`patches`] to a long value. All that its [`deadline`](super::deadline) depends on is in
//! the register's cell.

use causality::{Clock, Dot, Dots, HybridTime, Millis};

use super::birth::Birth;
use super::counter::{Observed, Tally};
use super::deadline::is_setting;
use super::number::{self, Life, Number, ValueAddress};
use super::patches::{self, Head, PATCHED_SIZE_MIN};
use super::register::SIBLING_COUNT_MAX;
use super::{Draft, TypeError, counter, key, logins, register};
use crate::{Cell, Family, ReadCells};

/// The maximum string size.
pub const STRING_SIZE_MAX: usize = register::VALUE_SIZE_MAX;

const ADDRESS: ValueAddress<'_> = ValueAddress { family: Family::Register, subkey: &[] };

/// A string's visible value and expiry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shown {
    /// The value.
    pub value: Vec<u8>,
    /// When it expires.
    pub expiry: Option<Millis>,
}

/// One of the concurrent values of a string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnedSibling {
    /// The operation that wrote it.
    pub dot: Dot,
    /// When it was written.
    pub time: HybridTime,
    /// The value with its patches, but without increments.
    pub value: Vec<u8>,
}

/// Returns the value.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn get(cells: &mut impl ReadCells) -> Result<Option<Vec<u8>>, TypeError> {
    let value = ADDRESS.show(cells)?;
    patched(cells, value)
}

#[inline]
fn patched(
    cells: &mut impl ReadCells,
    mut value: Option<Vec<u8>>,
) -> Result<Option<Vec<u8>>, TypeError> {
    if let Some(value) = &mut value
        && patches::has_any(cells)?
        && let Some(origin) = patches::shown_origin(cells)?
    {
        patches::replay(cells, origin, value)?;
    }
    Ok(value)
}

/// Hands the value to `see`, without a copy unless it has increments or patches.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn with_value<T>(
    cells: &mut impl ReadCells,
    see: impl FnOnce(Option<&[u8]>) -> T,
) -> Result<T, TypeError> {
    if patches::has_any(cells)? {
        return Ok(see(get(cells)?.as_deref()));
    }
    cells.read(&[Family::Register as u8], |cell| {
        let written = register::winner(cell)?.map(|one| one.value);
        if counter::has_entry(cell) {
            return Ok(see(number::show(written, &Tally::of(cell)?).as_deref()));
        }
        Ok(see(written))
    })?
}

/// Removes the value and its increments.
pub(crate) fn remove(cells: &mut impl ReadCells, draft: &mut Draft) -> Result<(), TypeError> {
    if cells.families().may_have(Family::Register) {
        draft.delete(cells, ADDRESS.column())?;
    }
    Ok(())
}

/// Returns what [`increment`] would make of a value.
///
/// # Errors
/// `NotAnInteger`, `Overflow`.
pub fn integer_sum(value: Vec<u8>, by: i64, draft: &Draft) -> Result<i64, TypeError> {
    ADDRESS.add_integer(&Number::of(value), by, &mut Draft::new(draft.next_dot()))
}

/// Returns what [`increment_decimal`] would make of a value.
///
/// # Errors
/// `NotANumber`, `NotFinite`.
pub fn decimal_sum(value: Vec<u8>, by: &[u8], draft: &Draft) -> Result<Vec<u8>, TypeError> {
    ADDRESS.add_decimal(&Number::of(value), by, &mut Draft::new(draft.next_dot()))
}

/// Returns the value with its expiry.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn shown(cells: &mut impl ReadCells) -> Result<Option<Shown>, TypeError> {
    let number = ADDRESS.read(cells)?;
    Ok(patched(cells, number.show())?.map(|value| Shown { value, expiry: number.expiry }))
}

/// Returns the concurrent values, the winner first; their dots are the client's context.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn siblings(cells: &mut impl ReadCells) -> Result<Vec<OwnedSibling>, TypeError> {
    let mut all = cells.read(&ADDRESS.column(), |cell| {
        let own = |sibling: &register::Sibling<'_>| OwnedSibling {
            dot: sibling.dot,
            time: sibling.time,
            value: sibling.value.to_vec(),
        };
        register::siblings(cell).map(|all| Vec::from_iter(all.iter().map(own)))
    })??;
    for one in all.iter_mut().filter(|one| one.value.len() >= PATCHED_SIZE_MIN) {
        let origin_of = |cell: &Cell<'_>| patches::origin_of(cell.version(one.dot)?);
        if let Some(origin) = cells.read(&ADDRESS.column(), origin_of)? {
            patches::replay(cells, origin, &mut one.value)?;
        }
    }
    Ok(all)
}

/// Writes the string and replaces its expiry with `expiry`.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn set(
    cells: &mut impl ReadCells,
    value: &[u8],
    expiry: Option<Millis>,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    check_size(value.len())?;
    patches::reset(cells, draft)?;
    let old = cells.read(&[Family::Register as u8], |cell| Number::replaced(cell, expiry))?;
    ADDRESS.replace(&old, value, draft);
    Ok(())
}

/// Writes the string, and keeps the key's TTL and birth. The draft may have deleted the key because
/// of its type.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn set_keeping_ttl(
    cells: &mut impl ReadCells,
    value: &[u8],
    draft: &mut Draft,
) -> Result<(), TypeError> {
    check_size(value.len())?;
    patches::reset(cells, draft)?;
    ADDRESS.replace(&continued(cells, draft)?, value, draft);
    Ok(())
}

/// What a write that keeps the TTL replaces.
fn continued(cells: &mut impl ReadCells, draft: &Draft) -> Result<Number, TypeError> {
    let mut old = ADDRESS.read(cells)?;
    if draft.is_deleted() && key::exists(cells)? {
        // The settings have gone with the other type.
        let has_settings = cells.families().may_have(Family::KeyExpiry);
        let restated = has_settings.then(Dots::new);
        old.life = Some(Life { birth: Birth::of_converted_key(cells)?, restated });
        old.expiry = key::expiry(cells)?;
    }
    Ok(old)
}

/// The client's context for a string.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    /// The dots of the siblings, counter entries and settings that the client has read.
    pub dots: Vec<Dot>,
    /// The increments that the client has read.
    pub added: Observed,
    /// The patches that the client has read.
    pub patches: Clock,
}

impl Seen {
    /// The dots in order, each once.
    fn sorted_dots(&self) -> Dots {
        let mut dots = Dots::from(&self.dots[..]);
        dots.sort_unstable();
        dots.dedup();
        dots
    }

    /// Resets the entries that have grown since the client read them, or that are behind here.
    fn reset(&self, cells: &mut impl ReadCells, draft: &mut Draft) -> Result<(), TypeError> {
        let column = ADDRESS.column();
        cells.read(&column, |cell| {
            let mut left = cell.clone();
            left.live.retain(|version| !self.dots.contains(&version.dot));
            let floors = counter::floors(&column, &left, &self.added)?;
            floors.into_iter().for_each(|change| draft.push(change));
            Ok(())
        })?
    }
}

/// Returns the context of a client that reads the string now.
///
/// # Errors
/// Reading failed.
pub fn seen(cells: &mut impl ReadCells) -> Result<Seen, TypeError> {
    let patches = patches::seen(cells)?;
    cells.read(&ADDRESS.column(), |cell| {
        // A floor must stay if its entry has grown meanwhile.
        let named = cell.live.iter().filter(|version| !counter::is_floor(version.payload));
        let dots: Vec<Dot> = named.map(|version| version.dot).collect();
        Seen { added: Observed::of(cell, &dots), dots, patches }
    })
}

/// Overwrites exactly the versions that the client has read, including those that have not arrived
/// here yet. All others stay as siblings, and later increments are kept.
///
/// # Errors
/// `Siblings` when too many would stay; reading failed, or `Malformed` cells.
pub fn resolve(
    cells: &mut impl ReadCells,
    value: &[u8],
    expiry: Option<Millis>,
    seen: &Seen,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    let mut old = cells.read(&ADDRESS.column(), |cell| Number::replaced(cell, expiry))?;
    old.dots = seen.sorted_dots();
    overwrite_seen(cells, value, old, seen, draft)
}

/// As [`resolve`], and keeps the key's TTL and birth.
///
/// # Errors
/// As for [`resolve`].
pub fn resolve_keeping_ttl(
    cells: &mut impl ReadCells,
    value: &[u8],
    seen: &Seen,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    let mut old = continued(cells, draft)?;
    old.dots = seen.sorted_dots();
    cells.read(&ADDRESS.column(), |cell| {
        old.dots.retain(|dot| cell.version(*dot).is_none_or(|it| !is_setting(it.payload)));
    })?;
    overwrite_seen(cells, value, old, seen, draft)
}

fn overwrite_seen(
    cells: &mut impl ReadCells,
    value: &[u8],
    mut old: Number,
    seen: &Seen,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    check_size(value.len())?;
    let count = cells.read(&ADDRESS.column(), |cell| {
        let written = cell.live.iter().filter(|version| counter::is_written(version.payload));
        1 + written.filter(|version| !seen.dots.contains(&version.dot)).count()
    })?;
    if count > SIBLING_COUNT_MAX {
        return Err(TypeError::Siblings { count, limit: SIBLING_COUNT_MAX });
    }
    patches::resolve(cells, &seen.patches, &mut old.dots, draft)?;
    ADDRESS.replace(&old, value, draft);
    seen.reset(cells, draft)
}

/// Removes exactly the versions that the client has read. Later increments are kept, and so is
/// their expiry. Where deletes win, the other saves of the same session go too.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn remove_observed(
    cells: &mut impl ReadCells,
    seen: &Seen,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    let mut removed = seen.sorted_dots();
    cells.read(&ADDRESS.column(), |cell| {
        let named = cell.live.iter().filter(|version| seen.dots.contains(&version.dot));
        let ended: Dots = named.flat_map(|version| logins::of_payload(version.payload)).collect();
        removed.extend(logins::end(cell, &ended).into_iter().flat_map(|logout| logout.removed));
    })?;
    removed.sort_unstable();
    removed.dedup();
    patches::resolve(cells, &seen.patches, &mut removed, draft)?;
    draft.remove(ADDRESS.column(), removed);
    seen.reset(cells, draft)
}

/// Writes bytes at an offset, or at the end. Returns the new length.
fn edit(
    cells: &mut impl ReadCells,
    offset: Option<usize>,
    bytes: &[u8],
    draft: &mut Draft,
) -> Result<usize, TypeError> {
    if let Some(head) = Head::of(cells)?
        && let Some(size) = head.edit(cells, offset, bytes, draft)?
    {
        return Ok(size);
    }
    let number = ADDRESS.read(cells)?;
    let mut value = patched(cells, number.show())?.unwrap_or_default();
    let start = offset.unwrap_or(value.len());
    let size = value.len().max(start.saturating_add(bytes.len()));
    check_size(size)?;
    value.resize(size, 0);
    value[start..][..bytes.len()].copy_from_slice(bytes);
    patches::reset(cells, draft)?;
    // It keeps its origin, so that the patches that others make meanwhile apply to it.
    if !draft.deletes_win()
        && number.logins.is_empty()
        && let Some(origin) = patches::shown_origin(cells)?
    {
        let payload = [&[register::WITH_ORIGIN][..], &origin, &value].concat();
        ADDRESS.write(&number, payload, draft);
    } else {
        ADDRESS.replace(&number, &value, draft);
    }
    Ok(size)
}

/// Appends bytes; returns the new length.
///
/// # Errors
/// `TooLong`; reading failed, or `Malformed` cells.
pub fn append(
    cells: &mut impl ReadCells,
    bytes: &[u8],
    draft: &mut Draft,
) -> Result<usize, TypeError> {
    edit(cells, None, bytes, draft)
}

/// Overwrites bytes from `offset` on, with zeros in any gap; returns the new length.
///
/// # Errors
/// `TooLong`; reading failed, or `Malformed` cells.
pub fn set_range(
    cells: &mut impl ReadCells,
    offset: usize,
    bytes: &[u8],
    draft: &mut Draft,
) -> Result<usize, TypeError> {
    edit(cells, Some(offset), bytes, draft)
}

/// Adds an integer; returns the sum. An absent string counts as zero.
///
/// # Errors
/// `NotAnInteger`, `Overflow`; reading failed, or `Malformed` cells.
pub fn increment(cells: &mut impl ReadCells, by: i64, draft: &mut Draft) -> Result<i64, TypeError> {
    ADDRESS.add_integer(&ADDRESS.read(cells)?, by, draft)
}

/// Adds a decimal number; returns the sum. An absent string counts as zero.
///
/// # Errors
/// `NotANumber`, `NotFinite`; reading failed, or `Malformed` cells.
pub fn increment_decimal(
    cells: &mut impl ReadCells,
    by: &[u8],
    draft: &mut Draft,
) -> Result<Vec<u8>, TypeError> {
    let number = ADDRESS.read(cells)?;
    if number.written.as_ref().is_some_and(|value| value.len() >= PATCHED_SIZE_MIN) {
        return Err(TypeError::NotANumber);
    }
    ADDRESS.add_decimal(&number, by, draft)
}

fn check_size(size: usize) -> Result<(), TypeError> {
    if size <= STRING_SIZE_MAX { Ok(()) } else { Err(TypeError::TooLong) }
}
