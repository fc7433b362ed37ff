//! The counter that is part of strings, map fields and scores: every increment counts once.
//!
//! Each writer that increments has an *entry*: a version beside the written ones, with the totals
//! that it has added and subtracted. An entry is named by its *birth*, the dot of its first
//! increment. An increment supersedes one version, its predecessor. A writer is one actor, or the
//! successive primaries of a datacenter: a [`SharedWriter`].
//!
//! A *reset* (a removal, an overwrite or a clear) removes entries like any other version. Only if
//! an increment was concurrent with it does the entry survive, and with its whole totals. It then
//! gets a *floor*: a version that says how much of it was reset. See the module `races`.
//!
//! The value is the sum, over all entries, of what exceeds their floors. Totals only grow, so the
//! versions of one birth are merged by maximum, and a copy under a new dot changes nothing.
//!
//! ```text
//! entry:  4 | birth | added | subtracted | last increment | [shared writer 4 B]
//! floor:  5 | birth | added | subtracted
//! birth:  actor 8 B, big-endian | counter varint
//! amount: places 1 B (+ 32: has high digits; + 64: subtracted) | digits varint | [high varint]
//! ```

mod amounts;
mod integer;
mod races;

use std::num::NonZeroU32;

use causality::{Actor, Dot, Dots, Millis};
use codec::{Coded, DecodeError, Reader, put_varint};
use smallvec::SmallVec;

use super::deadline::{self, SETTING, STAMPED};
use super::{Draft, Fixed, TypeError};
use crate::{Cell, Family, Version};
use amounts::Amounts;

pub use integer::{begin, grow};
pub use races::{Increment, Observed, floors, has_spent, hide_spent, sweep};

/// The first bytes of payloads.
const ENTRY: u8 = 4;
const FLOOR: u8 = 5;
const STAMPED_ENTRY: u8 = ENTRY + STAMPED;

/// The encoded size of an entry with small integer amounts.
const ENTRY_SIZE_USUAL: usize = 32;

/// Names actors that continue each other's entries. Each must have every increment of the earlier
/// ones that will ever take effect: of two branches of an entry, only the larger counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharedWriter(pub NonZeroU32);

impl Coded for SharedWriter {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0.get().to_le_bytes());
    }

    #[inline]
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let id = NonZeroU32::new(u32::from_le_bytes(reader.array()?));
        id.map(Self).ok_or(DecodeError::Inconsistent("writer"))
    }
}

/// One version of an entry, or a floor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Part {
    birth: Dot,
    totals: Amounts,
    /// An entry's totals before its last increment; `None` for a floor.
    before: Option<Amounts>,
    /// `None` for a floor, and for an entry that only the actor of its birth continues.
    writer: Option<SharedWriter>,
}

/// All versions of one birth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    birth: Dot,
    counted: Amounts,
    /// The version with those totals; `None` if there are only floors.
    latest: Option<Dot>,
    floor: Amounts,
    writer: Option<SharedWriter>,
}

/// All entries of one counter; about one for each writer that increments it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    entries: SmallVec<Entry, 1>,
}

/// Whether a payload is an entry's. Like its two neighbours, it holds only for the cells of a
/// family that [has counters](Family::has_counters).
#[must_use]
#[inline]
pub const fn is_entry(payload: &[u8]) -> bool {
    matches!(payload, [ENTRY | STAMPED_ENTRY, ..])
}

/// Whether a payload is a floor's.
#[must_use]
#[inline]
pub const fn is_floor(payload: &[u8]) -> bool {
    matches!(payload, [FLOOR, ..])
}

/// Whether a payload is a value that was written, and so neither a part of the counter nor a
/// setting.
#[must_use]
#[inline]
pub const fn is_written(payload: &[u8]) -> bool {
    !matches!(payload, [ENTRY | STAMPED_ENTRY | FLOOR | SETTING, ..])
}

const fn is_counted(payload: &[u8]) -> bool {
    is_entry(payload) || is_floor(payload)
}

/// Whether a cell has an entry.
#[must_use]
#[inline]
pub fn has_entry(cell: &Cell<'_>) -> bool {
    cell.live.iter().any(|version| is_entry(version.payload))
}

/// Returns what an entry adds that is alone in its cell; `None` for any other payload.
pub(super) fn total_of(version: &Version<'_>) -> Option<Fixed> {
    let entry = Part::of(version).filter(|part| part.before.is_some())?;
    Some(Fixed::of_units(entry.totals.difference()))
}

/// Describes an entry or a floor for operators; `None` for any other payload.
#[must_use]
pub fn show_version(payload: &[u8]) -> Option<String> {
    let Part { birth, totals, before, .. } = Part::decode(payload).ok()??;
    let sum = Fixed::of_units(totals.difference());
    let verb = if before.is_some() { "added" } else { "reset" };
    Some(format!("{sum} {verb} since {birth}"))
}

impl Part {
    /// Decodes a payload; `None` if it is neither an entry nor a floor.
    #[inline]
    fn decode(payload: &[u8]) -> Result<Option<Self>, DecodeError> {
        if !is_counted(payload) {
            return Ok(None);
        }
        let reader = &mut Reader::new(deadline::without_stamp(payload)?.1);
        let birth = read_birth(reader)?;
        let totals = Amounts::read(reader)?;
        let before = is_entry(payload).then(|| totals.read_before(reader)).transpose()?;
        let writer = if before.is_some() { read_writer(reader)? } else { None };
        if !reader.is_empty() || totals == Amounts::default() {
            return Err(DecodeError::Inconsistent("counter"));
        }
        Ok(Some(Self { birth, totals, before, writer }))
    }

    /// Decodes a version, unless it is no counter's, or malformed.
    fn of(version: &Version<'_>) -> Option<Self> {
        Self::decode(version.payload).ok()?
    }

    fn encode(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(ENTRY_SIZE_USUAL);
        out.push(if self.before.is_some() { ENTRY } else { FLOOR });
        put_birth(&mut out, self.birth);
        self.totals.put(&mut out);
        self.before.inspect(|before| self.totals.put_step_from(*before, &mut out));
        self.writer.inspect(|writer| writer.put(&mut out));
        out
    }
}

impl Entry {
    /// The totals above the floor; zero where a stale copy of the entry is below it.
    const fn excess(&self) -> Amounts {
        self.counted.above(self.floor)
    }

    /// Whether nothing is above its floor.
    fn is_spent(&self) -> bool {
        self.excess() == Amounts::default()
    }
}

impl Tally {
    /// Reads the counter of a cell.
    ///
    /// # Errors
    /// A `Malformed` entry or floor.
    #[inline]
    pub fn of(cell: &Cell<'_>) -> Result<Self, TypeError> {
        let mut tally = Self::default();
        for version in cell.live.iter().filter(|version| is_counted(version.payload)) {
            let part = Part::of(version).ok_or(TypeError::Malformed(Family::Register))?;
            tally.include(version.dot, part);
        }
        Ok(tally)
    }

    fn include(&mut self, dot: Dot, Part { birth, totals, before, writer }: Part) {
        let known = self.entries.iter().position(|entry| entry.birth == birth);
        let at = known.unwrap_or_else(|| {
            let zero = Amounts::default();
            self.entries.push(Entry { birth, counted: zero, latest: None, floor: zero, writer });
            self.entries.len() - 1
        });
        let entry = &mut self.entries[at];
        if before.is_none() {
            entry.floor = entry.floor.join(totals);
            return;
        }
        entry.writer = writer;
        entry.counted = entry.counted.join(totals);
        if entry.counted == totals {
            entry.latest = Some(dot);
        }
    }

    /// Returns the sum of the increments that were not reset; `None` if there are none. That
    /// differs from zero: a counter that was incremented and decremented again exists.
    #[must_use]
    #[inline]
    pub fn total(&self) -> Option<Fixed> {
        if self.entries.is_empty() { None } else { self.sum() }
    }

    fn sum(&self) -> Option<Fixed> {
        if let [only] = &self.entries[..] {
            return (!only.is_spent()).then(|| Fixed::of_units(only.excess().difference()));
        }
        let mut counting = self.entries.iter().filter(|entry| !entry.is_spent()).peekable();
        counting.peek()?;
        Some(Fixed::of_sum(counting.map(|entry| entry.excess().difference())))
    }

    /// Adds to the counter through the writer's own entry, or a new one. `stamp` is the deadline
    /// of a field.
    pub(crate) fn add(
        &self,
        column: Vec<u8>,
        amount: Fixed,
        stamp: Option<Millis>,
        draft: &mut Draft,
    ) {
        let zero = Amounts::default();
        let writer = draft.shared_writer();
        let is_own = |it: &Entry| {
            it.writer == writer && (writer.is_some() || it.birth.actor == draft.actor())
        };
        // An entry with a floor is not continued. If it were, a later race whose logs are lost
        // would bring back what this floor hides, too.
        let is_open = |entry: &&Entry| is_own(entry) && entry.floor == zero;
        let continued = self.entries.iter().filter(is_open).find_map(|entry| {
            let totals = entry.counted.add(amount)?;
            let part = Part { birth: entry.birth, totals, before: Some(entry.counted), writer };
            Some((Dots::inline([entry.latest?]), part))
        });
        let (removed, part) = continued.unwrap_or_else(|| {
            let totals = zero.add(amount).expect("one increment fits a new entry");
            (Dots::new(), Part { birth: draft.next_dot(), totals, before: Some(zero), writer })
        });
        let mut payload = part.encode();
        deadline::stamp_field(&mut payload, stamp);
        draft.insert(column, removed, payload, None);
    }
}

fn put_birth(out: &mut Vec<u8>, birth: Dot) {
    out.extend_from_slice(&birth.actor.bits().to_be_bytes());
    put_varint(out, birth.counter);
}

#[inline]
fn read_birth(reader: &mut Reader<'_>) -> Result<Dot, DecodeError> {
    let actor = Actor::from_bits(u64::from_be_bytes(reader.array()?));
    Ok(Dot::new(actor, reader.varint()?))
}

/// Reads the end of an entry.
#[inline]
fn read_writer(reader: &mut Reader<'_>) -> Result<Option<SharedWriter>, DecodeError> {
    (!reader.is_empty()).then(|| SharedWriter::read(reader)).transpose()
}

#[cfg(test)]
mod tests;
