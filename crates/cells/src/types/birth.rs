//! When the present life of a key or a field began.
//!
//! Creating a key starts a life, and so does `SET` without `KEEPTTL`. Every write that keeps the
//! TTL keeps the birth. A [setting](super::deadline) names the births that it applies to, so an
//! edit does not cancel a concurrent renewal. And a datacenter that was cut off before a birth
//! cannot have renewed that life.
//!
//! - A plain value's birth is its own name, and takes no space. An edited value carries the birth.
//! - The birth of a counter or a collection is *nameless*: only a time, which the setting that
//!   creates the key records and later settings inherit. It is recorded only while replicas are
//!   [apart](History::Apart). Any other birth precedes the next cut, and so may count as ancient.
//!
//! ```text
//! birth: time 8 B, little-endian | checksum of the value 4 B; 0 if it is nameless
//! ```

use causality::{Dot, HybridTime, Millis};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::counter::{self, Increment};
use super::deadline::{self, Name};
use super::{Draft, History, TypeError, key, register};
use crate::{Body, Cell, Family, Op, ReadCells, ReadControl, Version};

const REGISTER: &[u8] = &[Family::Register as u8];
const SETTINGS: &[u8] = &[Family::KeyExpiry as u8];

/// Replacing a large map must not take time in proportion to its fields.
const TIES_COUNT_MAX: usize = 1_024;

/// The beginning of one life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Birth(pub(super) Name);

/// Hashes of what ties a renewal to one life: a birth that it names, or a setting that it replaces.
pub type Ties = SmallVec<u64, 2>;

/// An expired key or field that a write has replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replaced {
    /// When it had expired.
    pub deadline: Millis,
    /// What a renewal of it would name. Empty if that is too much: any renewal of the key counts.
    pub ties: Ties,
}

impl Birth {
    /// That of a counter or a collection whose settings record none.
    pub(super) const ANCIENT: Self = Self([0; _]);

    /// That of a counter or a collection.
    pub(super) fn nameless(time: HybridTime) -> Self {
        let mut name = Name::default();
        name[..8].copy_from_slice(&time.bits().to_le_bytes());
        Self(name)
    }

    /// That of a string's or a field's value.
    #[inline]
    pub(super) fn of_value(value: &Version<'_>) -> Self {
        Self(register::carried_birth(value.payload).unwrap_or_else(|| deadline::name_of(value)))
    }

    /// That of the value which was born last, or else that of the counter.
    pub(super) fn of_cell(cell: &Cell<'_>) -> Self {
        let births = values(cell).map(|value| (Self::of_value(value), value));
        match births.max_by_key(|(birth, value)| birth.recency(value)) {
            Some((birth, _)) => birth,
            None => Self::of_settings(cell).unwrap_or(Self::ANCIENT),
        }
    }

    /// The earliest nameless birth that a cell's settings record; `None` without settings.
    pub(super) fn of_settings(cell: &Cell<'_>) -> Option<Self> {
        let recorded = |setting: &Version<'_>| {
            let nameless = named_by(setting.payload).filter(|birth| birth.is_nameless());
            nameless.min_by_key(|birth| birth.time()).unwrap_or(Self::ANCIENT)
        };
        settings(cell).map(recorded).min_by_key(|birth| birth.time())
    }

    /// That of a key of any type, for a write that gives the key another type and keeps its TTL.
    pub(super) fn of_converted_key(cells: &mut impl ReadCells) -> Result<Self, TypeError> {
        let birth = if key::has_collection(cells)? {
            cells.read(SETTINGS, Self::of_settings)?.unwrap_or(Self::ANCIENT)
        } else {
            cells.read(REGISTER, Self::of_cell)?
        };
        Ok(Self::nameless(birth.time()))
    }

    /// What a new setting records of a counter; `None` if the cell has values, whose births count.
    pub(super) fn of_counter(cell: &Cell<'_>, history: History) -> Option<Self> {
        if values(cell).next().is_some() {
            return None;
        }
        // A field is created without a setting. Its first increment still shows when that was.
        let is_first = |version: &Version<'_>| {
            Increment::of_payload(version.payload).is_some_and(|entry| entry.is_first())
        };
        if history == History::Apart && cell.live.iter().all(is_first) {
            return cell.live.iter().map(|entry| entry.time).min().map(Self::nameless);
        }
        Self::of_settings(cell)
    }

    /// Whether a setting that names this birth applies to a value that has the other. Concurrent
    /// counters and collections merge, so nameless births are all one life.
    pub(super) fn is_same_life(self, other: Self) -> bool {
        self == other || self.is_nameless() && other.is_nameless()
    }

    fn is_nameless(self) -> bool {
        self.0[8..] == [0; 4]
    }

    /// Orders concurrent values by their births, given the value that has this birth.
    pub(super) fn recency(self, value: &Version<'_>) -> impl Ord + Copy + use<> {
        (self.time(), value.rank())
    }

    fn time(self) -> HybridTime {
        let bits = self.0.first_chunk().expect("a name begins with its time");
        HybridTime::from_bits(u64::from_le_bytes(*bits))
    }

    fn is_after(self, time: Millis) -> bool {
        self.time().millis() > time
    }

    fn tie(self) -> u64 {
        xxh3_64_with_seed(&self.0, 0)
    }
}

/// Whether a key was born after a time, and has nothing older.
pub(super) fn is_key_born_after(
    stored: &mut impl ReadCells,
    time: Millis,
) -> Result<bool, TypeError> {
    let is_collection = key::has_collection(stored)?;
    let recorded = stored.read(SETTINGS, Birth::of_settings)?;
    if !recorded.map_or(!is_collection, |birth| birth.is_after(time))
        || !stored.read(REGISTER, |cell| cell.live.is_empty() || is_cell_born_after(cell, time))?
    {
        return Ok(false);
    }
    // A namesake that was created without a setting has left only its elements.
    let mut is_new = true;
    stored.scan_prefix(&[], |_, cell| {
        is_new = is_written_after(cell, time);
        Ok(if is_new { ReadControl::Continue } else { ReadControl::Stop })
    })?;
    Ok(is_new)
}

/// Whether a field, or its whole map, was born after a time.
pub(super) fn is_field_born_after(
    stored: &mut impl ReadCells,
    column: &[u8],
    time: Millis,
) -> Result<bool, TypeError> {
    let of_map = stored.read(SETTINGS, Birth::of_settings)?;
    let is_map_new = of_map.is_some_and(|birth| birth.is_after(time));
    stored.read(column, |cell| {
        is_written_after(cell, time) && (is_map_new || is_cell_born_after(cell, time))
    })
}

fn is_written_after(cell: &Cell<'_>, time: Millis) -> bool {
    cell.live.iter().all(|version| version.time.millis() > time)
}

fn is_cell_born_after(cell: &Cell<'_>, time: Millis) -> bool {
    let named = settings(cell).flat_map(|setting| named_by(setting.payload));
    let mut births = values(cell).map(Birth::of_value).chain(named);
    births.all(|birth| birth.is_after(time)) && Birth::of_cell(cell).is_after(time)
}

/// Returns the expired key that a draft replaces, if there is one.
///
/// # Errors
/// Reading failed.
pub fn replaced_key(
    cells: &mut impl ReadCells,
    draft: &Draft,
) -> Result<Option<Replaced>, TypeError> {
    if !draft.is_deleted() || key::exists(cells)? {
        return Ok(None);
    }
    let now = cells.now();
    cells.stored(|stored| {
        let deadline = deadline::of_stored(stored, now, now)?.filter(|it| it.at <= now);
        let Some(deadline) = deadline else { return expired_fields(stored, now) };
        let mut ties = stored.read(REGISTER, ties_of)?;
        if stored.families().may_have(Family::KeyExpiry) {
            ties.extend(stored.read(SETTINGS, ties_of)?);
        }
        Ok(Some(Replaced { deadline: deadline.at, ties }))
    })
}

/// The fields of a map that does not exist any more, because they have all expired.
fn expired_fields(stored: &mut impl ReadCells, now: Millis) -> Result<Option<Replaced>, TypeError> {
    let mut replaced = None;
    stored.scan_prefix(&[Family::MapField as u8], |_, cell| {
        Ok(add_if_expired(&mut replaced, cell, now))
    })?;
    Ok(replaced)
}

/// Returns the expired fields that a draft removes, if there are any.
///
/// # Errors
/// Reading failed.
pub fn replaced_fields(
    cells: &mut impl ReadCells,
    draft: &Draft,
) -> Result<Option<Replaced>, TypeError> {
    let now = cells.now();
    let mut replaced = None;
    for change in draft.changes().iter().filter(|change| !change.removed.is_empty()) {
        if Family::of_column(&change.column) != Some(Family::MapField) {
            continue;
        }
        let add = |cell: &Cell<'_>| add_if_expired(&mut replaced, cell, now);
        if cells.stored(|stored| stored.read(&change.column, add))? == ReadControl::Stop {
            break;
        }
    }
    Ok(replaced)
}

fn add_if_expired(replaced: &mut Option<Replaced>, field: &Cell<'_>, now: Millis) -> ReadControl {
    let deadline = deadline::of_cell(Family::MapField, field).map(|it| it.at);
    let Some(deadline) = deadline.filter(|at| *at <= now) else { return ReadControl::Continue };
    let replaced = replaced.get_or_insert(Replaced { deadline, ties: Ties::new() });
    replaced.deadline = replaced.deadline.max(deadline);
    replaced.ties.extend(ties_of(field));
    if replaced.ties.len() <= TIES_COUNT_MAX {
        return ReadControl::Continue;
    }
    replaced.ties.clear();
    ReadControl::Stop
}

/// Returns the ties of an arriving setting to what its cell no longer has. They are empty for any
/// other operation, and unless the setting has raced a removal or another setting.
#[must_use]
#[inline]
pub fn loose_ties(cell: &Cell<'_>, op: &Op<'_>) -> Ties {
    match &op.body {
        Body::Insert(insert) if deadline::is_setting(insert.payload) => {
            find_loose_ties(cell, op, insert.payload)
        }
        _ => Ties::new(),
    }
}

fn find_loose_ties(cell: &Cell<'_>, op: &Op<'_>, payload: &[u8]) -> Ties {
    let mut ties = Ties::new();
    match op.cell.family() {
        Some(Family::KeyExpiry) => {}
        // Comparing names would take a checksum for every `EXPIRE`.
        Some(Family::Register | Family::MapField) => {
            let is_here = |birth: &Birth| {
                let time_of = |value: &Version<'_>| {
                    register::carried_birth(value.payload).map_or(value.time, |it| Birth(it).time())
                };
                birth.is_nameless() || values(cell).any(|value| time_of(value) == birth.time())
            };
            ties.extend(named_by(payload).filter(|birth| !is_here(birth)).map(Birth::tie));
        }
        _ => return ties,
    }
    ties.extend(op.removed.iter().filter(|dot| cell.version(**dot).is_none()).map(tie_of_dot));
    ties
}

fn ties_of(cell: &Cell<'_>) -> Ties {
    let births = values(cell).map(|value| Birth::of_value(value).tie());
    births.chain(settings(cell).map(|setting| tie_of_dot(&setting.dot))).collect()
}

fn tie_of_dot(dot: &Dot) -> u64 {
    xxh3_64_with_seed(&dot.counter.to_le_bytes(), dot.actor.bits())
}

/// The births in a setting's payload; none if it is malformed.
fn named_by(payload: &[u8]) -> impl Iterator<Item = Birth> {
    let names = deadline::split_setting(payload).map_or_default(|(names, _)| names);
    names.iter().copied().map(Birth)
}

fn values<'c, 'a>(cell: &'c Cell<'a>) -> impl Iterator<Item = &'c Version<'a>> {
    cell.live.iter().filter(|version| counter::is_written(version.payload))
}

fn settings<'c, 'a>(cell: &'c Cell<'a>) -> impl Iterator<Item = &'c Version<'a>> {
    cell.live.iter().filter(|version| deadline::is_setting(version.payload))
}
