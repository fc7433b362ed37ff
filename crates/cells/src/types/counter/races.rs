//! Races between an increment and a reset, and the floors that make them exact.
//!
//! If 5 is deleted here while 2 is added there, an entry of 7 survives. Both operations say what
//! was reset: a removal carries the totals that it has [`Observed`], and an [`Increment`] those
//! before it. A replica that has applied both mints [`floors`] as ordinary operations. Applying
//! an operation must not do that by itself: the rows would depend on the order of arrival.
//!
//! An entry is *spent* when nothing is above its floor, or only its floor is left. Readers do not
//! see it. Only a replica in causal order may [`sweep`] it: elsewhere a floor may have overtaken
//! the entry that it cancels.

use causality::{Dot, Dots};
use codec::{DecodeError, Reader};
use smallvec::SmallVec;

use super::amounts::Amounts;
use super::{Part, SharedWriter, Tally, has_entry, is_floor, is_written, put_birth, read_birth};
use crate::{Body, Cell, Change, Family, Op, TypeError};

/// The totals that a reset has seen of a counter's entries, by birth.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed(SmallVec<(Dot, Amounts), 1>);

/// What an increment says about its entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Increment {
    /// The name of the entry.
    pub birth: Dot,
    /// Who continues the entry, if not the actor of its birth.
    pub writer: Option<SharedWriter>,
    before: Amounts,
}

impl Increment {
    /// Reads an operation, if it is an increment.
    #[must_use]
    pub fn of(op: &Op<'_>) -> Option<Self> {
        let Body::Insert(insert) = &op.body else { return None };
        op.cell.family().filter(|family| family.has_counters())?;
        Self::of_payload(insert.payload)
    }

    /// Reads a payload, if it is an entry's.
    #[must_use]
    pub fn of_payload(payload: &[u8]) -> Option<Self> {
        let Part { birth, before, writer, .. } = Part::decode(payload).ok()??;
        Some(Self { birth, writer, before: before? })
    }

    /// Whether it begins its entry. No reset can then have seen a part of its totals.
    #[must_use]
    pub fn is_first(&self) -> bool {
        self.before == Amounts::default()
    }

    /// Whether a cell has a version of its entry.
    #[must_use]
    pub fn has_entry_in(&self, cell: &Cell<'_>) -> bool {
        let mut others = cell.live.iter().filter_map(|version| Self::of_payload(version.payload));
        others.any(|other| other.birth == self.birth)
    }
}

impl Observed {
    /// Returns the totals of the entries among some versions of a cell.
    #[must_use]
    pub fn of(cell: &Cell<'_>, dots: &[Dot]) -> Self {
        let mut observed = Self::default();
        for version in cell.live.iter().filter(|version| dots.contains(&version.dot)) {
            observed.include(version.payload);
        }
        observed
    }

    /// Returns the [totals](Op::totals) for an operation that is about to be minted on a cell.
    #[must_use]
    #[inline]
    pub fn totals_for(
        family: Option<Family>,
        cell: &Cell<'_>,
        removed: &[Dot],
        body: &Body<'_>,
    ) -> Vec<u8> {
        let is_reset = || !matches!(body, Body::Insert(insert) if !is_written(insert.payload));
        if has_entry(cell) && family.is_some_and(Family::has_counters) && is_reset() {
            return Self::of(cell, removed).encode();
        }
        Vec::new()
    }

    /// Adds the totals of a payload, if it is an entry's.
    pub fn include(&mut self, payload: &[u8]) {
        if let Ok(Some(Part { birth, totals, before: Some(_), .. })) = Part::decode(payload) {
            self.raise(birth, totals);
        }
    }

    /// Adds what the reset of an increment's predecessor has seen.
    pub fn include_predecessor(&mut self, increment: Increment) {
        self.raise(increment.birth, increment.before);
    }

    /// Adds what another reset has seen.
    pub fn join(&mut self, other: &Self) {
        other.0.iter().for_each(|(birth, totals)| self.raise(*birth, *totals));
    }

    fn raise(&mut self, birth: Dot, totals: Amounts) {
        match self.0.iter_mut().find(|(known, _)| *known == birth) {
            Some((_, known)) => *known = known.join(totals),
            None => self.0.push((birth, totals)),
        }
    }

    fn get(&self, birth: Dot) -> Amounts {
        let found = self.0.iter().find(|(known, _)| *known == birth);
        found.map(|(_, totals)| *totals).unwrap_or_default()
    }

    /// Encodes each birth, followed by its totals.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (birth, totals) in &self.0 {
            put_birth(&mut out, *birth);
            totals.put(&mut out);
        }
        out
    }

    /// Decodes what [`Self::encode`] wrote.
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader::new(bytes);
        let mut entries = SmallVec::new();
        while !reader.is_empty() {
            entries.push((read_birth(reader)?, Amounts::read(reader)?));
        }
        Ok(Self(entries))
    }
}

/// Returns the floors that take what resets have seen off a cell's counter.
///
/// # Errors
/// A `Malformed` entry or floor.
pub fn floors(column: &[u8], cell: &Cell<'_>, reset: &Observed) -> Result<Vec<Change>, TypeError> {
    let mut floors = Vec::new();
    for entry in Tally::of(cell)?.entries {
        let totals = entry.floor.join(reset.get(entry.birth));
        if totals != entry.floor {
            let is_old_floor = |part: Part| part.birth == entry.birth && part.before.is_none();
            let old_floors = cell.live.iter().filter(|one| Part::of(one).is_some_and(is_old_floor));
            let removed = old_floors.map(|one| one.dot).collect();
            let floor = Part { birth: entry.birth, totals, before: None, writer: None };
            let insert = Some((floor.encode(), None));
            floors.push(Change { column: column.to_vec(), removed, insert });
        }
    }
    Ok(floors)
}

/// Returns the removal of a cell's spent entries and their floors, if there are any.
#[must_use]
pub fn sweep(column: &[u8], cell: &Cell<'_>) -> Option<Change> {
    let births = spent_births(cell);
    let is_spent = |part: Part| births.contains(&part.birth);
    let spent = cell.live.iter().filter(|one| Part::of(one).is_some_and(is_spent));
    let removed: Dots = spent.map(|one| one.dot).collect();
    (!removed.is_empty()).then(|| Change { column: column.to_vec(), removed, insert: None })
}

/// Whether a cell has a spent entry. Such a cell may have live versions and yet no value.
#[must_use]
#[inline]
pub fn has_spent(family: Option<Family>, cell: &Cell<'_>) -> bool {
    has_floor(family, cell) && !spent_births(cell).is_empty()
}

/// Takes the versions of spent entries out of a cell that is shown to a reader.
pub fn hide_spent(family: Option<Family>, cell: &mut Cell<'_>) {
    if has_floor(family, cell) {
        let spent = spent_births(cell);
        cell.live.retain(|one| Part::of(one).is_none_or(|part| !spent.contains(&part.birth)));
    }
}

#[inline]
fn has_floor(family: Option<Family>, cell: &Cell<'_>) -> bool {
    cell.live.iter().any(|one| is_floor(one.payload)) && family.is_some_and(Family::has_counters)
}

/// A malformed counter has none, so that its readers find the damage.
fn spent_births(cell: &Cell<'_>) -> Dots {
    let entries = Tally::of(cell).unwrap_or_default().entries;
    entries.iter().filter(|entry| entry.is_spent()).map(|entry| entry.birth).collect()
}
