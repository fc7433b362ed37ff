//! The register: one value, or siblings after concurrent writes.
//!
//! The last writer wins on reads. The other siblings stay until a write observes them, and expire
//! with the winner. The cell may also hold the versions of a [`counter`] and the settings of a
//! [`deadline`], which are no siblings.
//!
//! ```text
//! payload: 0 | value
//!          2 | origin 12 B | value, into which patches have been folded
//!          3 | birth 12 B | any other payload of a value, which has kept the TTL of an earlier one
//! ```
//!
//! A string may also have [`logins`].

use causality::{Dot, HybridTime};
use smallvec::SmallVec;

use super::birth::Birth;
use super::deadline::Name;
use super::logins::{self, WITH_LOGINS};
use super::{TypeError, counter, deadline};
use crate::{Cell, Family, Version};

/// A write that would leave more concurrent values than this is refused.
pub const SIBLING_COUNT_MAX: usize = 100;

/// A value must fit in one operation.
pub(super) const VALUE_SIZE_MAX: usize = 64 * 1024 * 1024 - 1024;

pub(super) const WRITE: u8 = 0;
pub(super) const WITH_ORIGIN: u8 = 2;
const EDITED: u8 = 3;

/// One live value of a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sibling<'a> {
    /// The operation that wrote it.
    pub dot: Dot,
    /// When it was written.
    pub time: HybridTime,
    /// The value.
    pub value: &'a [u8],
}

impl<'a> Sibling<'a> {
    #[inline]
    fn read(version: &Version<'a>) -> Result<Self, TypeError> {
        let value = value_of(version).ok_or(TypeError::Malformed(Family::Register))?;
        Ok(Self { dot: version.dot, time: version.time, value })
    }
}

/// Returns the live values of a register's cell, the winner first.
///
/// # Errors
/// `Malformed` payloads.
pub fn siblings<'a>(cell: &Cell<'a>) -> Result<SmallVec<Sibling<'a>, 1>, TypeError> {
    let mut siblings = SmallVec::<Sibling<'a>, 1>::new();
    for version in cell.live.iter().filter(|version| counter::is_written(version.payload)) {
        siblings.push(Sibling::read(version)?);
    }
    siblings.sort_unstable_by_key(|sibling| std::cmp::Reverse((sibling.time, sibling.dot)));
    Ok(siblings)
}

/// Returns when the cell was last written or incremented: a setting or a floor does not count.
pub(super) fn written(cell: &Cell<'_>) -> HybridTime {
    let is_write = |payload: &[u8]| counter::is_written(payload) || counter::is_entry(payload);
    let writes = cell.live.iter().filter(|version| is_write(version.payload));
    writes.map(|version| version.time).max().unwrap_or_default()
}

/// Returns the value that the last writer wrote.
///
/// # Errors
/// It is `Malformed`.
#[inline]
pub fn winner<'a>(cell: &Cell<'a>) -> Result<Option<Sibling<'a>>, TypeError> {
    if let [only] = &cell.live[..] {
        return counter::is_written(only.payload).then(|| Sibling::read(only)).transpose();
    }
    let written = cell.live.iter().filter(|version| counter::is_written(version.payload));
    written.max_by_key(|version| version.rank()).map(Sibling::read).transpose()
}

/// Returns the value of a version; `None` if it has none, or is malformed.
#[inline]
pub(crate) fn value_of<'a>(version: &Version<'a>) -> Option<&'a [u8]> {
    match deadline::without_stamp(version.payload).ok()? {
        (WRITE, value) => Some(value),
        (EDITED, rest) => {
            let (tag, rest) = rest.get(size_of::<Name>()..)?.split_first()?;
            value_after(*tag, rest)
        }
        (tag, rest) => value_after(tag, rest),
    }
}

fn value_after(tag: u8, rest: &[u8]) -> Option<&[u8]> {
    match tag {
        WRITE => Some(rest),
        WITH_ORIGIN => rest.get(size_of::<Name>()..),
        WITH_LOGINS => Some(logins::split(rest).ok()?.1),
        _ => None,
    }
}

/// Makes a payload that of an edited value.
pub(super) fn carry_birth(payload: &mut Vec<u8>, birth: Birth) {
    payload.splice(..0, [EDITED].into_iter().chain(birth.0));
}

/// Returns the birth in the payload of an edited string or field.
#[inline]
pub(super) fn carried_birth(payload: &[u8]) -> Option<Name> {
    match deadline::without_stamp(payload).ok()? {
        (EDITED, rest) => rest.first_chunk().copied(),
        _ => None,
    }
}

/// Returns the payload of a string without the birth that it may carry.
#[inline]
pub(super) const fn without_birth(payload: &[u8]) -> &[u8] {
    match payload {
        [EDITED, rest @ ..] if rest.len() >= size_of::<Name>() => {
            rest.split_at(size_of::<Name>()).1
        }
        _ => payload,
    }
}

/// Returns the payload of a write.
#[must_use]
pub fn write_payload(value: &[u8]) -> Vec<u8> {
    let mut payload = Vec::with_capacity(1 + value.len());
    put_write(value, &mut payload);
    payload
}

/// Appends the payload of a write.
pub(crate) fn put_write(value: &[u8], out: &mut Vec<u8>) {
    out.push(WRITE);
    out.extend_from_slice(value);
}
