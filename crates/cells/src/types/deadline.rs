//! When a key or a field expires: one deadline, which follows from its live versions alone.
//!
//! Each write has a *stamp*: the deadline that its writer found, or that a `SET` brings. A
//! *setting* is a version without a value, written by `EXPIRE` or `PERSIST`; it supersedes only
//! settings. Those of a string or a field are in its cell, those of a collection in a cell of their
//! own.
//!
//! - A value ends with the latest setting that names its [birth](super::birth), or else with its
//!   stamp. A key that has only values ends with the one that was born last.
//! - Otherwise the *stated* deadline is the latest of the settings and values. An element or an
//!   increment is *late* if nothing is stated, or if it was made after that and no setting has seen
//!   it. The key ends with the latest of the stated deadline and the stamps of late writes.
//!
//! So timestamps can only prolong a key, and nothing is erased here: what has expired is hidden
//! until it is deleted like anything else. Decision 0077.
//!
//! ```text
//! setting: 6 | count varint | count x birth 12 B | [clock]
//! ```
//!
//! The deadline of a setting, and the key's stamp, are the version's expiry. A field has a stamp of
//! its own too: its payload's first byte is then 8 higher, and is followed by 8 B, big-endian.

use causality::format::{put_clock, read_clock};
use causality::{Clock, Dots, HybridTime, Millis, SKEW_BOUND_MS};
use codec::{DecodeError, Reader, put_varint};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::birth::Birth;
use super::counter::{self, Increment};
use super::{Draft, History, TypeError, key};
use crate::{Cell, Change, Family, ReadCells, ReadControl, Version};

/// The deadline of what does not expire.
pub const NEVER: Millis = Millis(u64::MAX);

/// The first byte of a setting's payload.
pub(super) const SETTING: u8 = 6;

/// Added to the first byte of a field's payload that has a stamp of its own.
pub(super) const STAMPED: u8 = 8;

/// A write counts as made after a deadline only this much later, since clocks differ.
const AHEAD_MS: u64 = SKEW_BOUND_MS;

/// How much of a value its checksum covers, besides its length.
const CHECKED_SIZE_MAX: usize = 64;

const REGISTER: &[u8] = &[Family::Register as u8];
const SETTINGS: &[u8] = &[Family::KeyExpiry as u8];

/// When a key or a field expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline {
    /// From this time on it reads as missing.
    pub at: Millis,
    /// No stamp of an element or increment has a say in it. Only a race makes this false.
    pub is_stated: bool,
    /// It is what [`listed`] gives for one of the cells, so an index has it.
    pub is_listed: bool,
}

/// What a replica knows of a key's expiry without reading its cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpiryHints {
    /// The key's deadline.
    pub deadline: Option<Deadline>,
    /// Something may be stored that readers do not see.
    pub hides: bool,
    /// An element may have a stamp.
    pub has_stamps: bool,
    /// No element was written later.
    pub written_until: Millis,
}

/// Tells a value from the others of its cell. A dot would not do: an operation may get a new one.
pub(super) type Name = [u8; 12];

/// What the settings and values of a key say.
#[derive(Debug, Default)]
struct Stated {
    latest: Option<Millis>,
    /// The births that settings name, each with that setting's deadline.
    births: SmallVec<(Birth, Millis), 2>,
    /// Writes that settings have seen, although their timestamps are after the deadline.
    ahead: Clock,
}

impl Deadline {
    /// That of a key which does not expire.
    pub const NONE: Self = Self { at: NEVER, is_stated: true, is_listed: true };

    /// That of a key of which only settings are left.
    pub const PAST: Self = Self { at: Millis(0), ..Self::NONE };

    /// Returns the time, unless it is never.
    #[must_use]
    pub fn finite(self) -> Option<Millis> {
        finite(self.at)
    }
}

impl ExpiryHints {
    /// Nothing is known.
    pub const UNKNOWN: Self =
        Self { deadline: None, hides: true, has_stamps: true, written_until: NEVER };
}

impl Stated {
    fn add_settings(&mut self, cell: &Cell<'_>) {
        for setting in cell.live.iter().filter(|version| is_setting(version.payload)) {
            let at = setting.expiry.unwrap_or(NEVER);
            self.latest = self.latest.max(Some(at));
            // A malformed one has seen nothing.
            let _ = self.add_seen(setting.payload, at);
        }
    }

    fn add_seen(&mut self, payload: &[u8], at: Millis) -> Result<(), DecodeError> {
        let (names, clock) = split_setting(payload)?;
        self.births.extend(names.iter().map(|name| (Birth(*name), at)));
        if names.is_empty() {
            self.births.push((Birth::ANCIENT, at));
        }
        if !clock.is_empty() {
            self.ahead.union(&read_clock(&mut Reader::new(clock))?);
        }
        Ok(())
    }

    /// Adds the values of a string or a field, and returns the deadline of the latest life. An edit
    /// may win the value, but keeps whatever TTL a concurrent `SET` has given the key.
    fn add_values(&mut self, family: Family, cell: &Cell<'_>) -> Option<Millis> {
        let mut winner = None;
        for value in cell.live.iter().filter(|version| counter::is_written(version.payload)) {
            let birth = Birth::of_value(value);
            let given = self.births.iter().filter(|(named, _)| named.is_same_life(birth));
            let at = given.map(|(_, at)| *at).max().unwrap_or_else(|| own_stamp(family, value));
            self.latest = self.latest.max(Some(at));
            winner = winner.max(Some((birth.recency(value), at)));
        }
        winner.map(|(_, at)| at)
    }

    fn is_late(&self, part: &Version<'_>) -> bool {
        self.latest.is_none_or(|stated| part.time.millis() >= stated.plus(AHEAD_MS))
            && !self.ahead.contains(part.dot)
    }

    /// The latest of the key's stamps on the late writes of a cell.
    fn latest_stamp(&self, family: Family, cell: &Cell<'_>) -> Option<Millis> {
        let late = parts(family, cell).filter(|part| self.is_late(part));
        late.map(|part| part.expiry.unwrap_or(NEVER)).max()
    }
}

/// Whether a payload is a setting's, in the cell of a string, a field, or a key's settings.
#[must_use]
#[inline]
pub const fn is_setting(payload: &[u8]) -> bool {
    matches!(payload, [SETTING, ..])
}

/// A quick test for a version that has no stamp, and is neither a setting nor a floor. It may fail
/// for an element that begins like one of those.
#[must_use]
#[inline]
pub const fn is_ordinary(version: &Version<'_>) -> bool {
    let is_special = is_setting(version.payload) || counter::is_floor(version.payload);
    version.expiry.is_none() && !is_special && !has_own_stamp(version.payload)
}

/// Returns the deadline of a string or a field that has this cell; `None` if it has no value.
#[must_use]
#[inline]
pub fn of_cell(family: Family, cell: &Cell<'_>) -> Option<Deadline> {
    match &cell.live[..] {
        [] => None,
        [only] if is_setting(only.payload) || counter::is_floor(only.payload) => None,
        [only] => {
            let at = own_stamp(family, only);
            let is_stated = at == NEVER || counter::is_written(only.payload);
            Some(Deadline { at, is_stated, is_listed: true })
        }
        [value, setting] | [setting, value]
            if is_setting(setting.payload) && is_decided_by(value, setting) =>
        {
            let deadline = Some(Deadline { at: setting.expiry.unwrap_or(NEVER), ..Deadline::NONE });
            debug_assert_eq!(deadline, of_versions(family, cell));
            deadline
        }
        _ => of_versions(family, cell),
    }
}

/// Whether a setting has the last word on a value or an increment, as it has unless they raced.
fn is_decided_by(value: &Version<'_>, setting: &Version<'_>) -> bool {
    if counter::is_entry(value.payload) {
        return value.time.millis() < setting.expiry.unwrap_or(NEVER);
    }
    counter::is_written(value.payload)
        && matches!(setting.payload, [_, 1, name @ ..] if *name == Birth::of_value(value).0)
}

#[inline(never)]
fn of_versions(family: Family, cell: &Cell<'_>) -> Option<Deadline> {
    let mut shown;
    let mut cell = cell;
    if counter::has_spent(Some(family), cell) {
        shown = cell.clone();
        counter::hide_spent(Some(family), &mut shown);
        cell = &shown;
    }
    let mut stated = Stated::default();
    stated.add_settings(cell);
    let winner = stated.add_values(family, cell);
    if !counter::has_entry(cell) {
        let at = winner?;
        return Some(Deadline { at, is_stated: stated.latest == Some(at), is_listed: true });
    }
    let entries = || parts(family, cell).filter(|part| counter::is_entry(part.payload));
    let late = entries().filter(|entry| stated.is_late(entry));
    let at = late.map(|entry| own_stamp(family, entry)).max().max(stated.latest)?;
    let is_unstamped = || entries().all(|entry| own_stamp(family, entry) == NEVER);
    let is_stated = stated.latest.map_or_else(is_unstamped, |latest| latest == at);
    Some(Deadline { at, is_stated, is_listed: true })
}

/// Returns the time from which a cell may be due for removal. Settings that have lost their value
/// are due as soon as nothing older than they can arrive.
#[must_use]
#[inline]
pub fn listed(family: Option<Family>, cell: &Cell<'_>) -> Option<Millis> {
    match family? {
        Family::KeyExpiry => finite(cell.live.iter().map(|it| it.expiry.unwrap_or(NEVER)).max()?),
        family @ (Family::Register | Family::MapField) => {
            let may_expire = |version: &Version<'_>| {
                is_setting(version.payload) || own_stamp(family, version) != NEVER
            };
            cell.live.iter().any(may_expire).then(|| listed_value(family, cell))?
        }
        _ => None,
    }
}

fn listed_value(family: Family, cell: &Cell<'_>) -> Option<Millis> {
    of_cell(family, cell).map_or_else(|| Some(cell.newest().millis()), Deadline::finite)
}

/// Whether a cell of a collection has an element with a stamp.
#[must_use]
#[inline]
pub fn has_stamp(family: Option<Family>, cell: &Cell<'_>) -> bool {
    let Some(family) = family.filter(|family| *family != Family::Register) else { return false };
    cell.live.iter().any(|version| version.expiry.is_some() && is_part(family, version.payload))
}

/// Returns the deadline of a key that exists.
///
/// # Errors
/// Reading failed.
pub fn of_key(cells: &mut impl ReadCells) -> Result<Deadline, TypeError> {
    if let Some(known) = cells.expiry_hints().deadline {
        return Ok(known);
    }
    let now = cells.now();
    Ok(cells.stored(|stored| of_stored(stored, now, NEVER))?.unwrap_or(Deadline::NONE))
}

/// Returns the deadline of all that is stored of a key; `None` if there is no data. Stamps are read
/// only if the stated deadline has passed by `now`, and only until one is after `enough`.
///
/// # Errors
/// Reading failed.
pub fn of_stored(
    stored: &mut impl ReadCells,
    now: Millis,
    enough: Millis,
) -> Result<Option<Deadline>, TypeError> {
    let families = stored.families();
    let has_elements = key::has_collection(stored)?;
    let mut deadline = if has_elements || families.may_have(Family::KeyExpiry) {
        of_many_cells(stored, has_elements, now, enough)?
    } else {
        stored.read(REGISTER, |cell| of_cell(Family::Register, cell))?
    };
    // The expiry of a bounded counter cannot change, not even through a namesake of another type.
    if families.may_have(Family::Generation) {
        stored.scan_prefix(&[Family::Generation as u8], |_, cell| {
            let at = cell.winner().and_then(|version| version.expiry).unwrap_or(NEVER);
            deadline =
                deadline.filter(|it| it.at >= at).or(Some(Deadline { at, ..Deadline::NONE }));
            Ok(ReadControl::Continue)
        })?;
    }
    Ok(deadline)
}

fn of_many_cells(
    stored: &mut impl ReadCells,
    has_elements: bool,
    now: Millis,
    enough: Millis,
) -> Result<Option<Deadline>, TypeError> {
    let families = stored.families();
    let mut stated = Stated::default();
    if families.may_have(Family::KeyExpiry) {
        stored.read(SETTINGS, |cell| stated.add_settings(cell))?;
    }
    let listed = stated.latest;
    let mut at = listed.filter(|_| has_elements);
    if families.may_have(Family::Register) {
        let has_only_register = !has_elements && listed.is_none();
        let alone = stored.read(REGISTER, |cell| {
            stated.add_settings(cell);
            let winner = stated.add_values(Family::Register, cell);
            at = if has_elements || counter::has_entry(cell) {
                stated.latest_stamp(Family::Register, cell).max(stated.latest)
            } else {
                winner
            };
            has_only_register.then(|| of_cell(Family::Register, cell))
        })?;
        if let Some(alone) = alone {
            return Ok(alone);
        }
    }
    // A string of the same name can prolong a collection, but not end it.
    stated.latest = listed;
    let ExpiryHints { mut has_stamps, written_until, .. } = stored.expiry_hints();
    let may_be_late = |stated: Millis| stated <= now && stated.plus(AHEAD_MS) <= written_until;
    if has_elements && stated.latest.is_none() && !has_stamps {
        at = Some(NEVER);
    } else if has_elements && stated.latest.is_none_or(may_be_late) {
        has_stamps = false;
        let mut is_complete = true;
        key::scan_elements(stored, |family, _, cell| {
            at = at.max(stated.latest_stamp(family, cell));
            has_stamps |= has_stamp(Some(family), cell);
            is_complete = at <= Some(enough);
            if is_complete { ReadControl::Continue } else { ReadControl::Stop }
        })?;
        has_stamps |= !is_complete;
    }
    let is_listed = at == listed.or((!has_stamps).then_some(NEVER));
    Ok(at.map(|at| Deadline { at, is_stated: is_listed, is_listed }))
}

/// Sets the deadline of a key that exists, or that the draft creates.
pub(super) fn state(
    cells: &mut impl ReadCells,
    at: Millis,
    is_collection: bool,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    let families = cells.families();
    let ahead = seen_ahead(cells, at);
    let history = draft.history();
    let mut birth = draft.kept_birth();
    if birth.is_none() && history == History::Apart && (draft.is_deleted() || !key::exists(cells)?)
    {
        birth = Some(Birth::nameless(HybridTime::at(cells.now())));
    }
    let is_kept = |family| !draft.is_deleted() && families.may_have(family);
    let mut of_collection = Dots::new();
    if is_kept(Family::KeyExpiry) {
        cells.read(SETTINGS, |cell| {
            of_collection = cell.dots();
            if is_collection {
                birth = birth.or_else(|| Birth::of_settings(cell));
            }
        })?;
    }
    let of_string = if is_kept(Family::Register) {
        cells.read(REGISTER, |cell| {
            if !is_collection {
                birth = birth.or_else(|| Birth::of_counter(cell, history));
            }
            setting(REGISTER, cell, birth, at, &ahead)
        })?
    } else {
        setting(REGISTER, &Cell::default(), birth, at, &ahead)
    };
    let (stated, (column, removed)) = if is_collection {
        let Change { mut column, removed, insert } = of_string;
        column.copy_from_slice(SETTINGS);
        let stated = Change { column, removed: of_collection, insert };
        (stated, (REGISTER, removed))
    } else {
        (of_string, (SETTINGS, of_collection))
    };
    draft.push(stated);
    if !removed.is_empty() {
        draft.remove(column.to_vec(), removed);
    }
    Ok(())
}

/// Returns the change that sets the deadline of a field.
pub(super) fn field_setting(
    cells: &mut impl ReadCells,
    column: &[u8],
    at: Millis,
    history: History,
) -> Result<Change, TypeError> {
    let ahead = seen_ahead(cells, at);
    cells.read(column, |cell| setting(column, cell, Birth::of_counter(cell, history), at, &ahead))
}

/// Returns the payload of a setting that applies to one birth.
pub(super) fn setting_for(birth: Birth) -> Vec<u8> {
    [&[SETTING, 1][..], &birth.0].concat()
}

/// Splits the payload of a setting into its births and its clock.
pub(super) fn split_setting(payload: &[u8]) -> Result<(&[Name], &[u8]), DecodeError> {
    let mut reader = Reader::new(&payload[1..]);
    let count = reader.count("births", payload.len())?;
    let (names, _) = reader.take(count * size_of::<Name>())?.as_chunks();
    Ok((names, reader.rest()))
}

/// The writes that would seem late for a deadline although they are here, as after a clock was
/// ahead.
fn seen_ahead(cells: &impl ReadCells, at: Millis) -> Clock {
    finite(at).map(|at| cells.written_since(at.plus(AHEAD_MS))).unwrap_or_default()
}

/// `nameless` is the birth of the counter or the collection.
fn setting(
    column: &[u8],
    cell: &Cell<'_>,
    nameless: Option<Birth>,
    at: Millis,
    ahead: &Clock,
) -> Change {
    let nameless = nameless.filter(|birth| *birth != Birth::ANCIENT);
    let values = || cell.live.iter().filter(|version| counter::is_written(version.payload));
    let count = values().count() + usize::from(nameless.is_some());
    let mut payload = Vec::with_capacity(2 + count * size_of::<Name>());
    payload.push(SETTING);
    put_varint(&mut payload, count as u64);
    for birth in values().map(Birth::of_value).chain(nameless) {
        payload.extend_from_slice(&birth.0);
    }
    if !ahead.is_empty() {
        put_clock(&mut payload, ahead);
    }
    let mut removed = Dots::new();
    cell.live.iter().filter(|it| is_setting(it.payload)).for_each(|it| removed.push(it.dot));
    Change { column: column.to_vec(), removed, insert: Some((payload, finite(at))) }
}

pub(super) fn name_of(value: &Version<'_>) -> Name {
    let checked = &value.payload[..value.payload.len().min(CHECKED_SIZE_MAX)];
    let checksum = xxh3_64_with_seed(checked, value.payload.len() as u64).to_le_bytes();
    let mut name = Name::default();
    name[..8].copy_from_slice(&value.time.bits().to_le_bytes());
    name[8..].copy_from_slice(&checksum[..4]);
    name
}

/// Whether a version is an element or an increment, and so has the key's stamp.
#[inline]
pub(super) const fn is_part(family: Family, payload: &[u8]) -> bool {
    match family {
        Family::Register => counter::is_entry(payload),
        Family::MapField | Family::ZsetMember => {
            !counter::is_floor(payload) && !is_setting(payload)
        }
        _ => family.is_collection(),
    }
}

/// The versions whose stamps count. Of a writer's entries that is the newest: an older one exists
/// only because of a floor, of which clients know nothing.
fn parts<'c, 'a>(family: Family, cell: &'c Cell<'a>) -> impl Iterator<Item = &'c Version<'a>> {
    let entry = |it: &Version<'_>| Some((Increment::of_payload(it.payload)?, it.time));
    let has_several = family.has_counters()
        && cell.live.iter().filter(|version| counter::is_entry(version.payload)).nth(1).is_some();
    let is_outgrown = move |version: &Version<'_>| {
        let Some((old, old_time)) = entry(version) else { return false };
        let all = cell.live.iter().filter_map(entry);
        let mut others = all.filter(|(new, _)| new.writer == old.writer && new.birth != old.birth);
        others.any(|(new, new_time)| match old.writer {
            // The dots of different primaries have no order.
            Some(_) => (new_time, new.birth) > (old_time, old.birth),
            None => new.birth.actor == old.birth.actor && new.birth > old.birth,
        })
    };
    let all = cell.live.iter().filter(move |version| is_part(family, version.payload));
    all.filter(move |version| !has_several || !is_outgrown(version))
}

/// Whether the payload of a field has a stamp of its own.
#[must_use]
#[inline]
pub const fn has_own_stamp(payload: &[u8]) -> bool {
    matches!(payload, [tag, ..] if *tag & STAMPED != 0)
}

/// The stamp that a version has for its string or its field.
#[inline]
fn own_stamp(family: Family, version: &Version<'_>) -> Millis {
    match version.payload {
        _ if family != Family::MapField => version.expiry.unwrap_or(NEVER),
        [_, rest @ ..] if has_own_stamp(version.payload) => {
            rest.first_chunk().map_or(NEVER, |bytes| Millis(u64::from_be_bytes(*bytes)))
        }
        _ => NEVER,
    }
}

/// Gives the payload of a field a stamp of its own.
pub(super) fn stamp_field(payload: &mut Vec<u8>, stamp: Option<Millis>) {
    if let Some(Millis(at)) = stamp {
        payload[0] += STAMPED;
        payload.splice(1..1, at.to_be_bytes());
    }
}

/// Splits the payload of a value or a counter into its kind and what follows its own stamp.
#[inline]
pub(super) fn without_stamp(payload: &[u8]) -> Result<(u8, &[u8]), DecodeError> {
    let (tag, rest) = payload.split_first().ok_or(DecodeError::Truncated)?;
    if tag & STAMPED == 0 {
        return Ok((*tag, rest));
    }
    Ok((tag - STAMPED, rest.get(size_of::<u64>()..).ok_or(DecodeError::Truncated)?))
}

/// Returns the expiry that operators are shown for a version: a field's own stamp, if it has one.
#[must_use]
pub fn shown_expiry(family: Option<Family>, version: &Version<'_>) -> Option<Millis> {
    family.and_then(|family| finite(own_stamp(family, version))).or(version.expiry)
}

fn finite(at: Millis) -> Option<Millis> {
    (at != NEVER).then_some(at)
}
