//! The list: one cell for each element, by position; concurrent pushes all survive, in one order.
//!
//! An element that is written and removed concurrently stays; one that is popped at two replicas at
//! once is returned twice.

use causality::Dots;

use super::{Draft, TypeError, between};
use crate::{Cell, Family, ReadCells, ReadControl};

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
        let value = cell.winner().map(|version| version.payload.to_vec()).unwrap_or_default();
        Self { position: position.to_vec(), value, dots: cell.dots() }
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
    let mut outermost = first_items(cells, end, 1)?.pop().map(|item| item.position);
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
    let items = first_items(cells, end, limit)?;
    let take = |item: Item| {
        draft.remove(item.column(), item.dots);
        item.value
    };
    Ok(items.into_iter().map(take).collect())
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
    for (end, dropped) in [(End::Front, front), (End::Back, back)] {
        let dropped = usize::try_from(dropped).unwrap_or(usize::MAX);
        for item in first_items(cells, end, dropped)? {
            draft.remove(item.column(), item.dots);
        }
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
    let (mut values, mut index) = (Vec::new(), 0);
    // Scan from the nearer end.
    let (end, skipped) = if wanted.start <= total.saturating_sub(wanted.end) {
        (End::Front, wanted.start)
    } else {
        (End::Back, total - wanted.end)
    };
    let last = skipped + wanted.end.saturating_sub(wanted.start);
    visit(cells, end, |position, cell| {
        if index >= last {
            return Ok(ReadControl::Stop);
        }
        if index >= skipped {
            values.push(Item::of(position, cell).value);
        }
        index += 1;
        Ok(ReadControl::Continue)
    })?;
    if end == End::Back {
        values.reverse();
    }
    Ok(values)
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
    // Negative indices count from the back, starting at -1.
    let (end, skipped) = if index < 0 {
        (End::Back, index.unsigned_abs() - 1)
    } else {
        (End::Front, index.unsigned_abs())
    };
    let (mut at, mut found) = (0, None);
    visit(cells, end, |position, cell| {
        if at == skipped {
            found = Some(Item::of(position, cell));
            return Ok(ReadControl::Stop);
        }
        at += 1;
        Ok(ReadControl::Continue)
    })?;
    Ok(found)
}

fn first_items(cells: &mut impl ReadCells, end: End, limit: usize) -> Result<Vec<Item>, TypeError> {
    let mut items = Vec::new();
    visit(cells, end, |position, cell| {
        if items.len() == limit {
            return Ok(ReadControl::Stop);
        }
        items.push(Item::of(position, cell));
        Ok(if items.len() == limit { ReadControl::Stop } else { ReadControl::Continue })
    })?;
    Ok(items)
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
