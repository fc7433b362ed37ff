//! Operations on a whole key: its type, its expiry and its deletion.
//!
//! Types live in cells of their own families, so replicas that wrote different types to one key
//! lose nothing: the newest type is visible, the others are reported, and deleting removes all of
//! them.

use causality::{HybridTime, Millis};
use smallvec::SmallVec;

use super::deadline::{self, NEVER};
use super::{Draft, TypeError, birth, bounded, register};
use crate::{Cell, Change, Families, Family, ReadCells, ReadControl};

pub use super::kind::Kind;

/// A key of more cells than this is deleted by a clear, which costs about a hundred bytes.
const CELL_COUNT_MAX: usize = 4;

/// How many cells are sampled to estimate a key's last write.
const SAMPLED_COUNT_MAX: usize = 8;

/// The lowest column of any data type; clears and a collection's settings sort before it.
const FIRST_TYPE: [u8; 1] = [Family::Register as u8];

const SETTINGS: [u8; 1] = [Family::KeyExpiry as u8];

/// A key's visible type, and other types written concurrently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kinds {
    /// The type with the newest live version.
    pub shown: Kind,
    /// The other types that have live data.
    pub hidden: Vec<Kind>,
}

/// Returns the key's types; `None` if it does not exist.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn kinds(cells: &mut impl ReadCells) -> Result<Option<Kinds>, TypeError> {
    let families = cells.families();
    if families.is_plain() {
        let is_there = has_element(cells, Family::Register)?;
        return Ok(is_there.then(|| Kinds { shown: Kind::String, hidden: Vec::new() }));
    }
    let mut present = SmallVec::<Kind, 2>::new();
    for kind in Kind::ALL {
        if shows(cells, kind, families)? {
            present.push(kind);
        }
    }
    if present.len() > 1 {
        let newest = |kind: &Kind| newest(cells, *kind);
        let times = present.iter().map(newest).collect::<Result<Vec<_>, _>>()?;
        let at = (0..times.len()).max_by_key(|at| times[*at]).expect("there are several");
        present.swap(0, at);
    }
    let mut present = present.into_iter();
    let shown = present.next();
    Ok(shown.map(|shown| Kinds { shown, hidden: present.collect() }))
}

/// Returns whether the key exists, and this is its visible type.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn is_shown(cells: &mut impl ReadCells, kind: Kind) -> Result<bool, TypeError> {
    Ok(kinds(cells)?.is_some_and(|kinds| kinds.shown == kind))
}

/// Returns true if the key is certain, without reading its cells, to be absent or of this type.
#[inline]
pub fn is_absent_or_kind(cells: &impl ReadCells, kind: Kind) -> bool {
    const TYPELESS: Families = {
        let (mut families, mut at) = (Families::UNKNOWN, 0);
        while at < Kind::ALL.len() {
            (families, at) = (families.without(Kind::ALL[at].showing()), at + 1);
        }
        families
    };
    !cells.families().without(TYPELESS).without(kind.showing()).may_have_any(Families::UNKNOWN)
}

/// Returns whether the key exists.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn exists(cells: &mut impl ReadCells) -> Result<bool, TypeError> {
    let families = cells.families();
    if families.is_plain() {
        return has_element(cells, Family::Register);
    }
    for kind in Kind::ALL {
        if shows(cells, kind, families)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Estimates the time of the key's last write from its first few cells.
///
/// # Errors
/// Reading failed.
pub fn approximate_write_time(cells: &mut impl ReadCells) -> Result<HybridTime, TypeError> {
    let (mut newest, mut left) = (HybridTime::default(), SAMPLED_COUNT_MAX);
    scan_types(cells, &FIRST_TYPE, |_, _, cell| {
        newest = newest.max(cell.newest());
        left -= 1;
        if left == 0 { ReadControl::Stop } else { ReadControl::Continue }
    })?;
    Ok(newest)
}

/// Deletes all that is stored of the key, expired or not. Returns whether the key existed.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn delete(cells: &mut impl ReadCells, draft: &mut Draft) -> Result<bool, TypeError> {
    let was_there = exists(cells)?;
    if !draft.is_deleted() {
        cells.stored(|stored| remove_all(stored, draft))?;
    }
    Ok(was_there)
}

/// Removes the cells of some of a key's types, and leaves its other types and its expiry.
///
/// # Errors
/// Reading failed.
pub fn discard_kinds(
    cells: &mut impl ReadCells,
    kinds: &[Kind],
    draft: &mut Draft,
) -> Result<(), TypeError> {
    let is_discarded = |family: &Family| match family {
        Family::StreamMark => kinds.contains(&Kind::Stream),
        _ => Kind::of(*family).is_some_and(|kind| kinds.contains(&kind)),
    };
    for family in (0..=u8::MAX).filter_map(Family::from_byte).filter(is_discarded) {
        cells.stored(|stored| draft.delete_all(stored, &[family as u8]))?;
    }
    Ok(())
}

/// Clears a collection that the draft writes anew, and that keeps its expiry.
///
/// # Errors
/// Reading failed.
pub fn clear_all_but_expiry(
    cells: &mut impl ReadCells,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    cells.live_dots(&SETTINGS).map(|settings| draft.clear_all_but(settings.to_vec()))
}

/// Returns the key's expiry, if it has one.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn expiry(cells: &mut impl ReadCells) -> Result<Option<Millis>, TypeError> {
    if cells.families().may_have(Family::Generation) && is_shown(cells, Kind::Bounded)? {
        return bounded::expiry(cells);
    }
    Ok(if exists(cells)? { deadline::of_key(cells)?.finite() } else { None })
}

/// Sets the key's expiry; returns whether the key exists. Of two concurrent expiries the later one
/// wins; a string written concurrently has its own. An expiry in the past is a deletion, which the
/// caller must request itself.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn expire(
    cells: &mut impl ReadCells,
    end: Millis,
    draft: &mut Draft,
) -> Result<bool, TypeError> {
    if !exists(cells)? {
        return Ok(false);
    }
    let is_collection = cells.stored(has_collection)?;
    deadline::state(cells, end, is_collection, draft).map(|()| true)
}

/// Removes the key's expiry; returns whether the key exists and had one.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn persist(cells: &mut impl ReadCells, draft: &mut Draft) -> Result<bool, TypeError> {
    Ok(expiry(cells)?.is_some() && expire(cells, NEVER, draft)?)
}

/// Deletes what is stored of a key that does not exist. A command that adds or removes begins with
/// this, so that an expired key starts afresh; one that may have emptied the key also ends with it.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
#[inline]
pub fn delete_expired(cells: &mut impl ReadCells, draft: &mut Draft) -> Result<(), TypeError> {
    if cells.expiry_hints().hides && !exists(cells)? {
        delete(cells, draft)?;
    }
    Ok(())
}

/// Ends a command's draft: stamps its elements and increments with the key's deadline, and states
/// that deadline if the key is new, or a race has left it to stamps.
///
/// Returns whether the draft may take the last element of a collection that has settings. Then
/// [`delete_expired`] must follow once it is minted.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
#[inline]
pub fn finish(cells: &mut impl ReadCells, draft: &mut Draft) -> Result<bool, TypeError> {
    if let Some(family) = draft.changes().iter().find_map(part_of) {
        return stamp(cells, family, draft).map(|()| false);
    }
    let may_expire =
        cells.families().may_have(Family::KeyExpiry) || cells.expiry_hints().has_stamps;
    if !may_expire || !draft.only_removes() || !cells.stored(has_collection)? {
        return Ok(false);
    }
    // The element that is removed may be the one that keeps the others alive.
    let found = deadline::of_key(cells)?;
    if !found.is_stated {
        deadline::state(cells, found.at, true, draft)?;
    }
    Ok(!found.is_stated || cells.families().may_have(Family::KeyExpiry))
}

fn stamp(cells: &mut impl ReadCells, family: Family, draft: &mut Draft) -> Result<(), TypeError> {
    let has_namesakes = draft.history().has_namesakes();
    let (at, must_state) = if draft.is_deleted() || has_namesakes && !exists(cells)? {
        // Without a setting, the expiry of a namesake in another datacenter would end it.
        let kept = draft.kept_deadline();
        (kept.unwrap_or(NEVER), has_namesakes || kept.is_some())
    } else {
        let found = deadline::of_key(cells)?;
        (found.at, !found.is_stated)
    };
    if at != NEVER {
        let parts = draft.changes_mut().iter_mut().filter(|change| part_of(change).is_some());
        parts.filter_map(|change| change.insert.as_mut()).for_each(|(_, stamp)| *stamp = Some(at));
    }
    if must_state {
        let is_collection =
            family != Family::Register || !draft.is_deleted() && cells.stored(has_collection)?;
        deadline::state(cells, at, is_collection, draft)?;
    }
    Ok(())
}

/// What may be done to keys in the background.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReapLimits {
    /// What had expired by this time may be deleted.
    pub until: Millis,
    /// If there is one: only what was [born](birth) after this time.
    pub born_after: Option<Millis>,
    /// No datacenter is missed, so a deadline that a race has left to stamps can be stated.
    pub may_state: bool,
}

/// What [`reap`] has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaped {
    /// It has deleted the key, which had this deadline.
    Key(deadline::Deadline),
    /// It has deleted a field.
    Field,
    /// Anything less.
    Less,
}

/// Deletes a key that has expired, or else the field in `column` if that has. `stored` must show
/// what has expired.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn reap(
    stored: &mut impl ReadCells,
    column: &[u8],
    limits: ReapLimits,
    draft: &mut Draft,
) -> Result<Reaped, TypeError> {
    let ReapLimits { until, born_after, may_state } = limits;
    let found = deadline::of_stored(stored, until, NEVER)?;
    let is_due = match found {
        Some(found) => found.at <= until,
        // A setting may have overtaken its key.
        None => stored.read(column, |cell| cell.newest().millis() <= until)?,
    };
    if is_due {
        if let Some(time) = born_after
            && !birth::is_key_born_after(stored, time)?
        {
            return Ok(Reaped::Less);
        }
        remove_all(stored, draft)?;
        return Ok(found.map_or(Reaped::Less, Reaped::Key));
    }
    let family = Family::of_column(column);
    let mut reaped = Reaped::Less;
    if family == Some(Family::MapField)
        && stored.read(column, |cell| deadline::listed(family, cell))?.is_some_and(|at| at <= until)
        && born_after.map_or(Ok(true), |time| birth::is_field_born_after(stored, column, time))?
    {
        if stored.read(column, |cell| deadline::of_cell(Family::MapField, cell).is_some())? {
            reaped = Reaped::Field;
            if is_absent_or_kind(stored, Kind::Map) && stored.count(Family::MapField)? == 1 {
                return remove_all(stored, draft).map(|()| reaped);
            }
        }
        draft.delete(stored, column.to_vec())?;
    }
    if let Some(found) = found.filter(|found| !found.is_listed && (may_state || !draft.is_empty()))
    {
        let is_collection = has_collection(stored)?;
        deadline::state(stored, found.at, is_collection, draft)?;
    }
    Ok(reaped)
}

/// The family of the element or increment that a change writes.
pub(super) fn part_of(change: &Change) -> Option<Family> {
    let (payload, _) = change.insert.as_ref()?;
    Family::of_column(&change.column).filter(|family| deadline::is_part(*family, payload))
}

/// Removes all of a key: with a clear, or with removals if there are few cells.
fn remove_all(stored: &mut impl ReadCells, draft: &mut Draft) -> Result<(), TypeError> {
    let families = stored.families();
    draft.note_deleted();
    if families.is_plain() {
        return draft.delete(stored, FIRST_TYPE.to_vec()).map(drop);
    }
    let Some(removals) = few_cells(stored)? else {
        draft.clear_key();
        return Ok(());
    };
    removals.into_iter().for_each(|removal| draft.push(removal));
    // The settings go last, or a replica that has only some of this would show expired elements.
    if families.may_have(Family::KeyExpiry) {
        draft.delete(stored, SETTINGS.to_vec())?;
    }
    Ok(())
}

/// Returns whether a type has an element.
fn shows(cells: &mut impl ReadCells, kind: Kind, families: Families) -> Result<bool, TypeError> {
    if !families.may_have_any(kind.showing()) {
        return Ok(false);
    }
    let mut has = |family| match families.surely_has(family) {
        false if families.may_have(family) => has_element(cells, family),
        is_sure => Ok(is_sure),
    };
    Ok(has(kind.first_family())? || kind == Kind::Stream && has(Family::StreamState)?)
}

fn has_element(cells: &mut impl ReadCells, family: Family) -> Result<bool, TypeError> {
    if family == Family::Register {
        let families = cells.families();
        if families.surely_has(family) || !families.may_have(family) {
            return Ok(families.surely_has(family));
        }
        return cells.read(&[family as u8], |cell| !cell.live.is_empty());
    }
    let mut is_found = false;
    cells.scan_prefix(&[family as u8], |_, _| {
        is_found = true;
        Ok(ReadControl::Stop)
    })?;
    Ok(is_found)
}

fn newest(cells: &mut impl ReadCells, kind: Kind) -> Result<HybridTime, TypeError> {
    let mut newest = HybridTime::default();
    scan_types(cells, &FIRST_TYPE, |family, _, cell| {
        if kind.showing().may_have(family) {
            let is_value = family.has_counters();
            newest = newest.max(if is_value { register::written(cell) } else { cell.newest() });
        }
        ReadControl::Continue
    })?;
    Ok(newest)
}

/// Whether the key has elements, besides its string.
pub(super) fn has_collection(cells: &mut impl ReadCells) -> Result<bool, TypeError> {
    let families = cells.families();
    if families.is_plain() {
        return Ok(false);
    }
    for kind in Kind::ALL.into_iter().filter(|kind| kind.first_family().is_collection()) {
        if shows(cells, kind, families)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Visits the cells of the key's collections.
pub(super) fn scan_elements(
    cells: &mut impl ReadCells,
    visit: impl FnMut(Family, &[u8], &Cell<'_>) -> ReadControl,
) -> Result<(), TypeError> {
    scan_types(cells, &[Family::Register as u8 + 1], visit)
}

/// Returns one removal for each clearable cell; `None` if the key has too many cells.
fn few_cells(cells: &mut impl ReadCells) -> Result<Option<Vec<Change>>, TypeError> {
    let mut removals = Vec::new();
    scan_types(cells, &FIRST_TYPE, |family, column, cell| {
        if family.is_clearable() {
            removals.push(Change { column: column.to_vec(), removed: cell.dots(), insert: None });
        }
        if removals.len() <= CELL_COUNT_MAX { ReadControl::Continue } else { ReadControl::Stop }
    })?;
    Ok((removals.len() <= CELL_COUNT_MAX).then_some(removals))
}

/// Visits the cells of the key's types; cells of a future format are skipped.
fn scan_types(
    cells: &mut impl ReadCells,
    from: &[u8],
    mut visit: impl FnMut(Family, &[u8], &Cell<'_>) -> ReadControl,
) -> Result<(), TypeError> {
    cells.scan(&[], from, |column, cell| {
        let family = Family::of_column(column);
        Ok(family.map_or(ReadControl::Continue, |family| visit(family, column, cell)))
    })
}
