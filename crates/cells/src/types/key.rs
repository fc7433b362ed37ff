//! Operations on a whole key: its type, its expiry and its deletion.
//!
//! Types live in cells of their own families, so replicas that wrote different types to one key
//! lose nothing: the newest type is visible, the others are reported, and deleting removes all of
//! them.

use causality::{Dots, HybridTime, Millis};
use smallvec::SmallVec;

use super::{Draft, History, KeyExpiry, TypeError, bounded, counter, key_expiry, register, string};
use crate::{Cell, Change, Families, Family, ReadCells, ReadControl};

pub use super::kind::Kind;

/// A key of more cells than this is deleted by a clear, which costs about a hundred bytes.
const CELL_COUNT_MAX: usize = 4;

/// How many cells are sampled to estimate a key's last write.
const SAMPLED_COUNT_MAX: usize = 8;

/// The lowest column of any data type; clears and the expiry record sort before it.
const FIRST_TYPE: [u8; 1] = [Family::Register as u8];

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
    let mut present = SmallVec::<[Kind; 2]>::new();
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

/// Deletes the observed data of all the key's types: with a clear, or with removals if there are
/// few cells. Returns whether the key existed.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn delete(cells: &mut impl ReadCells, draft: &mut Draft) -> Result<bool, TypeError> {
    let was_there = exists(cells)?;
    let now = cells.now();
    let record = KeyExpiry::read(cells)?;
    // Expired increments must stay hidden, and those that another datacenter is making under the
    // expiry must end with it. The record is not written again: that could end a key that has been
    // made anew elsewhere. The next write replaces it, see `begin`; a second deletion leaves it.
    let is_pending = record.expiry(now).is_some() && draft.history() == History::Shared;
    let is_kept =
        record.has_expired(now) || is_pending && (!was_there || may_be_incremented(cells)?);
    match few_cells(cells)? {
        Some(removals) => {
            removals.into_iter().for_each(|removal| draft.push(removal));
            if !is_kept {
                record.forget(draft);
            }
        }
        None => draft.clear_key_except(if is_kept { record.dots() } else { &[] }),
    }
    draft.note_deleted();
    Ok(was_there)
}

/// Returns the key's expiry, if it has one.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn expiry(cells: &mut impl ReadCells) -> Result<Option<Millis>, TypeError> {
    if cells.families().may_have(Family::Generation) && is_shown(cells, Kind::Bounded)? {
        return bounded::expiry(cells);
    }
    if let Some(shown) = string::shown(cells)?
        && (is_absent_or_kind(cells, Kind::String) || is_shown(cells, Kind::String)?)
    {
        return Ok(shown.expiry);
    }
    let now = cells.now();
    let expiry = KeyExpiry::read(cells)?.expiry(now);
    // The record outlives the last element.
    Ok(if expiry.is_some() && exists(cells)? { expiry } else { None })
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
    change_expiry(cells, Some(end), draft)
}

/// Removes the key's expiry; returns whether the key exists and had one.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn persist(cells: &mut impl ReadCells, draft: &mut Draft) -> Result<bool, TypeError> {
    if expiry(cells)?.is_none() {
        return Ok(false);
    }
    change_expiry(cells, None, draft)
}

/// Prepares a draft that writes elements, so that an expired key starts afresh. The writes get
/// timestamps after the expired data, and an expiry left on a now empty key is removed.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn begin(cells: &mut impl ReadCells, draft: &mut Draft) -> Result<(), TypeError> {
    if draft.changes().is_empty() || !cells.families().may_have(Family::KeyExpiry) {
        return Ok(());
    }
    let family = |change: &Change| Family::of_column(&change.column);
    let is_written = |change: &Change| {
        let written = family(change).zip(change.insert.as_ref());
        written.is_some_and(|(family, (payload, _))| key_expiry::expires_with_key(family, payload))
    };
    if !draft.changes().iter().any(is_written) {
        return Ok(());
    }
    let now = cells.now();
    let record = KeyExpiry::read(cells)?;
    draft.write_after(record.expired_before(now));
    let is_inherited = record.expiry(now).is_some() && !draft.decides_expiry();
    if is_inherited && (draft.is_deleted() || !exists(cells)?) {
        record.change(cells, None, draft);
    }
    Ok(())
}

/// How far the leftovers of expired keys may be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReapLimits {
    /// The replica has every operation minted up to this time, so no missing write can extend a key
    /// that had expired by then.
    pub complete_until: Millis,
    /// The expiry records of keys that expired before this time are removed too: no write that they
    /// would have to hide can still arrive.
    pub forget_before: Millis,
    /// The most cells removed per call.
    pub count_max: usize,
    /// The most cells visited per call.
    pub visit_max: usize,
}

/// Garbage-collects an expired key: removes the versions that its expiry record hides.
/// `stored` must include hidden versions. Returns the column to resume from, if any.
/// The record itself is removed only by a call that visits all cells.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn reap(
    stored: &mut impl ReadCells,
    from: Option<&[u8]>,
    limits: ReapLimits,
    draft: &mut Draft,
) -> Result<Option<Vec<u8>>, TypeError> {
    let now = limits.complete_until;
    let record = KeyExpiry::read(stored)?;
    if !record.has_expired(now) {
        if record.is_idle_before(limits.forget_before) {
            record.forget(draft);
        }
        return Ok(None);
    }
    let mut removals = Vec::new();
    let (mut visited, mut next, mut shows) = (0, None, false);
    let first = from.unwrap_or(&FIRST_TYPE);
    scan_types(stored, first, |family, column, cell| {
        if visited == limits.visit_max || removals.len() == limits.count_max {
            next = Some(column.to_vec());
            return ReadControl::Stop;
        }
        visited += 1;
        let hidden = cell.live.iter().filter(|version| record.hides(family, version, now));
        let removed: Dots = hidden.map(|version| version.dot).collect();
        let is_floor = |payload| family.has_counters() && counter::is_floor(payload);
        shows |= removed.len() < cell.live.iter().filter(|one| !is_floor(one.payload)).count();
        if !removed.is_empty() {
            removals.push(Change { column: column.to_vec(), removed, insert: None });
        }
        ReadControl::Continue
    })?;
    let has_seen_all = from.is_none() && next.is_none();
    let is_over = record.expiry(now).is_none() && record.expired_before(now) < limits.forget_before;
    if has_seen_all && is_over && !shows && !removals.is_empty() {
        // No write that the record must hide can still arrive, so one clear removes it and all
        // cells.
        draft.clear_key();
        return Ok(None);
    }
    removals.into_iter().for_each(|removal| draft.push(removal));
    if has_seen_all && is_over {
        record.forget(draft);
    }
    Ok(next)
}

fn change_expiry(
    cells: &mut impl ReadCells,
    end: Option<Millis>,
    draft: &mut Draft,
) -> Result<bool, TypeError> {
    if !exists(cells)? {
        return Ok(false);
    }
    let is_counted = cells.families().may_have(Family::Register)
        && register::touch(cells, &[Family::Register as u8], end, draft)?;
    let now = cells.now();
    let record = KeyExpiry::read(cells)?;
    if record.expiry(now) != end && (end.is_none() || is_counted || has_collection(cells)?) {
        record.change(cells, end, draft);
    }
    Ok(true)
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

/// Whether increments elsewhere may rely on the key's expiry record. A string has one only because
/// it was incremented.
fn may_be_incremented(cells: &mut impl ReadCells) -> Result<bool, TypeError> {
    let families = cells.families();
    Ok(shows(cells, Kind::Map, families)?
        || shows(cells, Kind::Zset, families)?
        || shows(cells, Kind::String, families)?)
}

fn has_element(cells: &mut impl ReadCells, family: Family) -> Result<bool, TypeError> {
    if family == Family::Register {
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
        if Kind::of(family) == Some(kind) {
            let is_value = family.has_counters();
            newest = newest.max(if is_value { register::written(cell) } else { cell.newest() });
        }
        ReadControl::Continue
    })?;
    Ok(newest)
}

/// Whether the key has cells besides its string that expire with its record.
fn has_collection(cells: &mut impl ReadCells) -> Result<bool, TypeError> {
    if cells.families().is_plain() {
        return Ok(false);
    }
    let mut found = false;
    scan_types(cells, &FIRST_TYPE, |family, _, cell| {
        found = cell.live.iter().any(|one| key_expiry::expires_with_key(family, one.payload));
        if found { ReadControl::Stop } else { ReadControl::Continue }
    })?;
    Ok(found)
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
