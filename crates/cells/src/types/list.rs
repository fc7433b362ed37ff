//! The list: one cell for each element, by position; concurrent pushes all survive, in one order.
//!
//! An element that is written and removed concurrently stays; one that is popped at two replicas at
//! once is returned twice.

use causality::Dots;

use super::{Draft, TypeError, between};
use crate::{Cell, Family, ReadCells, ReadControl};

/// An element this close to an end is found by a scan from there.
const NEAR: u64 = 256;
/// The most elements for which room is made before they are read.
const RESERVED_COUNT_MAX: usize = 1024;

/// A trim that drops so many times more than it keeps names what it keeps, and reads only that.
const KEPT_PART_MAX: u64 = 3;

/// An end of the list; also the end at which a scan starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The head; scans run forward.
    Front,
    /// The tail; scans run backward.
    Back,
}

/// The side of the pivot on which an element is inserted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// Directly before the pivot.
    Before,
    /// Directly after the pivot.
    Behind,
}

/// One visible element.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Item {
    position: Vec<u8>,
    value: Vec<u8>,
    dots: Dots,
}

impl Item {
    fn of(position: &[u8], cell: &Cell<'_>) -> Self {
        Self { position: position.to_vec(), value: value_of(cell), dots: cell.dots() }
    }

    fn column(&self) -> Vec<u8> {
        Family::ListItem.column(&self.position)
    }
}

/// Pushes values one after the other; the last one is then the outermost.
///
/// # Errors
/// `PositionTooLong`; reading failed, or a `Malformed` cell.
pub fn push(
    cells: &mut impl ReadCells,
    end: End,
    values: &[&[u8]],
    draft: &mut Draft,
) -> Result<(), TypeError> {
    let mut outermost = None;
    visit(cells, end, |position, _| {
        outermost = Some(position.to_vec());
        Ok(ReadControl::Stop)
    })?;
    for value in values {
        let position = match end {
            End::Front => between(None, outermost.as_deref(), draft.next_dot()),
            End::Back => between(outermost.as_deref(), None, draft.next_dot()),
        }?;
        draft.insert(Family::ListItem.column(&position), Dots::new(), value.to_vec(), None);
        outermost = Some(position);
    }
    Ok(())
}

/// Removes and returns at most `limit` elements from an end, the outermost first.
///
/// # Errors
/// Reading failed.
pub fn pop(
    cells: &mut impl ReadCells,
    end: End,
    limit: usize,
    draft: &mut Draft,
) -> Result<Vec<Vec<u8>>, TypeError> {
    let mut values = Vec::with_capacity(1);
    visit(cells, end, |position, cell| {
        if values.len() < limit {
            draft.remove(Family::ListItem.column(position), cell.dots());
            values.push(value_of(cell));
        }
        Ok(if values.len() < limit { ReadControl::Continue } else { ReadControl::Stop })
    })?;
    Ok(values)
}

/// Inserts a value next to the first element that equals `pivot`; returns whether there was one.
///
/// # Errors
/// `PositionTooLong`; reading failed, or a `Malformed` cell.
pub fn insert(
    cells: &mut impl ReadCells,
    side: Side,
    pivot: &[u8],
    value: &[u8],
    draft: &mut Draft,
) -> Result<bool, TypeError> {
    let Some((left, right)) = find_gap(cells, side, pivot)? else { return Ok(false) };
    let position = between(left.as_deref(), right.as_deref(), draft.next_dot())?;
    draft.insert(Family::ListItem.column(&position), Dots::new(), value.to_vec(), None);
    Ok(true)
}

/// Overwrites the element at an index; negative ones count from the back.
///
/// # Errors
/// `NoSuchIndex`; reading failed.
pub fn set(
    cells: &mut impl ReadCells,
    index: i64,
    value: &[u8],
    draft: &mut Draft,
) -> Result<(), TypeError> {
    let item = item_at(cells, index)?.ok_or(TypeError::NoSuchIndex)?;
    draft.insert(item.column(), item.dots, value.to_vec(), None);
    Ok(())
}

/// Removes at most `limit` elements that equal `value`, searching from `end`; returns how many.
///
/// # Errors
/// Reading failed.
pub fn remove(
    cells: &mut impl ReadCells,
    end: End,
    limit: usize,
    value: &[u8],
    draft: &mut Draft,
) -> Result<usize, TypeError> {
    let mut found = Vec::new();
    visit(cells, end, |position, cell| {
        if found.len() == limit {
            return Ok(ReadControl::Stop);
        }
        if cell.winner().is_some_and(|version| version.payload == value) {
            found.push((Family::ListItem.column(position), cell.dots()));
        }
        Ok(ReadControl::Continue)
    })?;
    let count = found.len();
    found.into_iter().for_each(|(column, dots)| draft.remove(column, dots));
    Ok(count)
}

/// Removes everything outside the indices `start..=stop`; negative ones count from the back.
///
/// # Errors
/// Reading failed.
pub fn trim(
    cells: &mut impl ReadCells,
    start: i64,
    stop: i64,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    let total = count(cells)?;
    let kept = indices(total, start, stop);
    let (front, back) = if kept.is_empty() { (total, 0) } else { (kept.start, total - kept.end) };
    let kept_count = total - front - back;
    if front + back >= draft.gathered_min().max(kept_count * KEPT_PART_MAX)
        && cells.families().has_only(&[Family::ListItem, Family::KeyExpiry])
        && draft.is_empty()
    {
        let mut spared = cells.live_dots(&[Family::KeyExpiry as u8])?.to_vec();
        visit_indices(cells, total, kept, |_, cell| spared.extend(cell.dots()))?;
        draft.clear_all_but(spared);
        return Ok(());
    }
    let mut gathered = (draft.is_empty() && draft.gathers(front + back, total)).then(Vec::new);
    for dropped in [0..front, total - back..total] {
        visit_indices(cells, total, dropped, |position, cell| match &mut gathered {
            Some(dots) => dots.extend(cell.live.iter().map(|version| version.dot)),
            None => draft.remove(Family::ListItem.column(position), cell.dots()),
        })?;
    }
    if let Some(dots) = gathered {
        draft.clear_versions(dots);
    }
    Ok(())
}

/// Counts the elements.
///
/// # Errors
/// Reading failed.
pub fn count(cells: &mut impl ReadCells) -> Result<u64, TypeError> {
    cells.count(Family::ListItem)
}

/// Returns the element at an index; negative ones count from the back.
///
/// # Errors
/// Reading failed.
pub fn get(cells: &mut impl ReadCells, index: i64) -> Result<Option<Vec<u8>>, TypeError> {
    Ok(item_at(cells, index)?.map(|item| item.value))
}

/// Returns the elements at the indices `start..=stop`; negative ones count from the back.
///
/// # Errors
/// Reading failed.
pub fn range(cells: &mut impl ReadCells, start: i64, stop: i64) -> Result<Vec<Vec<u8>>, TypeError> {
    let total = count(cells)?;
    let wanted = indices(total, start, stop);
    let mut values = Vec::with_capacity(wanted.clone().take(RESERVED_COUNT_MAX).count());
    let end = visit_indices(cells, total, wanted, |_, cell| {
        values.push(value_of(cell));
    })?;
    if end == End::Back {
        values.reverse();
    }
    Ok(values)
}

/// Returns up to `limit` elements after a position, each with its own. Unlike an index, a position
/// is found without passing the elements before it, which may be large.
///
/// # Errors
/// Reading failed.
#[expect(clippy::type_complexity, reason = "the pairs of an outcome")]
pub fn page(
    cells: &mut impl ReadCells,
    after: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<(Vec<u8>, Vec<u8>)>, TypeError> {
    let mut found = Vec::new();
    let from = Family::ListItem.column(after.unwrap_or_default());
    cells.scan(&[Family::ListItem as u8], &from, |position, cell| {
        if Some(position) != after && found.len() < limit {
            found.push((position.to_vec(), value_of(cell)));
        }
        Ok(if found.len() == limit { ReadControl::Stop } else { ReadControl::Continue })
    })?;
    Ok(found)
}

/// The options of a search for a value (`LPOS`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Search {
    /// The end to start from.
    pub end: End,
    /// How many matches to skip.
    pub skip: u64,
    /// The most matches to return.
    pub limit: u64,
}

/// Returns the indices, from the front, of elements that equal `value`, in the order of the search;
/// at most `looked_at_max` elements are examined.
///
/// # Errors
/// Reading failed.
pub fn find(
    cells: &mut impl ReadCells,
    value: &[u8],
    search: Search,
    looked_at_max: u64,
) -> Result<Vec<u64>, TypeError> {
    let total = count(cells)?;
    let (mut at, mut skipped, mut found) = (0, 0, Vec::new());
    visit(cells, search.end, |_, cell| {
        if at == looked_at_max || found.len() as u64 == search.limit {
            return Ok(ReadControl::Stop);
        }
        if cell.winner().is_some_and(|version| version.payload == value) {
            if skipped == search.skip {
                found.push(if search.end == End::Front { at } else { total - 1 - at });
            } else {
                skipped += 1;
            }
        }
        at += 1;
        Ok(ReadControl::Continue)
    })?;
    Ok(found)
}

/// Resolves `start..=stop` in a list of `count` elements; negative indices count from the back.
#[must_use]
pub fn indices(count: u64, start: i64, stop: i64) -> std::ops::Range<u64> {
    let from_front = |index: i64| {
        let back = index.unsigned_abs();
        if index < 0 { count.checked_sub(back) } else { Some(back) }
    };
    let end = from_front(stop).map_or(0, |stop| stop.saturating_add(1).min(count));
    from_front(start).unwrap_or(0)..end
}

fn item_at(cells: &mut impl ReadCells, index: i64) -> Result<Option<Item>, TypeError> {
    let mut found = None;
    // The ends are found without the count, which takes a scan while some elements have expired.
    if let 0 | -1 = index {
        visit(cells, if index == 0 { End::Front } else { End::Back }, |position, cell| {
            found = Some(Item::of(position, cell));
            Ok(ReadControl::Stop)
        })?;
        return Ok(found);
    }
    let total = count(cells)?;
    visit_indices(cells, total, indices(total, index, index), |position, cell| {
        found = Some(Item::of(position, cell));
    })?;
    Ok(found)
}

/// Visits the elements with some indices; returns the end of the range at which it has begun.
fn visit_indices(
    cells: &mut impl ReadCells,
    total: u64,
    wanted: std::ops::Range<u64>,
    mut see: impl FnMut(&[u8], &Cell<'_>),
) -> Result<End, TypeError> {
    if wanted.is_empty() {
        return Ok(End::Front);
    }
    let (before, behind) = (wanted.start, total - wanted.end);
    let first = if before.min(behind) > NEAR {
        cells.column_with_rank(Family::ListItem, before)?
    } else {
        None
    };
    let (end, skipped) = match &first {
        Some(_) => (End::Front, 0),
        None if before <= behind => (End::Front, before),
        None => (End::Back, behind),
    };
    let (mut at, last) = (0, skipped + wanted.end - wanted.start);
    let step = |position: &[u8], cell: &Cell<'_>| {
        if at >= skipped {
            see(position, cell);
        }
        at += 1;
        Ok(if at == last { ReadControl::Stop } else { ReadControl::Continue })
    };
    match first {
        Some(first) => cells.scan(&[Family::ListItem as u8], &first, step)?,
        None => visit(cells, end, step)?,
    }
    Ok(end)
}

#[inline]
fn value_of(cell: &Cell<'_>) -> Vec<u8> {
    cell.winner().map(|version| version.payload.to_vec()).unwrap_or_default()
}

/// The positions of two adjacent elements; `None` stands for an end of the list.
type Neighbours = (Option<Vec<u8>>, Option<Vec<u8>>);

fn find_gap(
    cells: &mut impl ReadCells,
    side: Side,
    pivot: &[u8],
) -> Result<Option<Neighbours>, TypeError> {
    let (mut before, mut found, mut behind) = (None, None, None);
    cells.scan_prefix(&[Family::ListItem as u8], |position, cell| {
        if found.is_some() {
            behind = Some(position.to_vec());
            return Ok(ReadControl::Stop);
        }
        if cell.winner().is_some_and(|version| version.payload == pivot) {
            found = Some(position.to_vec());
        } else {
            before = Some(position.to_vec());
        }
        Ok(ReadControl::Continue)
    })?;
    Ok(found.map(|found| match side {
        Side::Before => (before, Some(found)),
        Side::Behind => (Some(found), behind),
    }))
}

/// Visits the elements by position, from one end.
fn visit(
    cells: &mut impl ReadCells,
    end: End,
    mut visit: impl FnMut(&[u8], &Cell<'_>) -> Result<ReadControl, TypeError>,
) -> Result<(), TypeError> {
    let prefix = [Family::ListItem as u8];
    if end == End::Front {
        return cells.scan_prefix(&prefix, visit);
    }
    // Start at the first column after the list's family, and skip it if it exists.
    let after = [Family::ListItem as u8 + 1];
    cells.scan_back(&after, |column, cell| match column.strip_prefix(&prefix) {
        Some(position) => visit(position, cell),
        None if column == after => Ok(ReadControl::Continue),
        None => Ok(ReadControl::Stop),
    })
}
