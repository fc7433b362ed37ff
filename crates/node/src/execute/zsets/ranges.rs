//! Ranges of a sorted set: by rank, by score, by member.
//!
//! Scans cover only the range in the score index, so no command copies more than it returns.
//! Positions near an end are found by counting, others by a rank lookup.

use std::collections::BTreeSet;

use api::{Bound, CallError, LexBound, Order, Outcome, Score, ZsetRange};
use cells::ReadControl;
use cells::types::zset::Toward;
use cells::types::{Draft, TypeError, list, zset};
use replica::Reader;

use super::Scored;
use crate::execute::outcomes::Evaluated;

/// The offset, limit and direction within a range.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub(super) order: Order,
    pub(super) skip: u64,
    pub(super) limit: u64,
}

impl Window {
    pub(super) const fn whole(order: Order) -> Self {
        Self { order, skip: 0, limit: u64::MAX }
    }
}

/// How many members are scanned before a rank lookup is used instead.
const NEAR: u64 = 1_024;

/// A range of index keys, from `start` (inclusive) to `end` (exclusive).
struct Span<'r> {
    start: Vec<u8>,
    end: Vec<u8>,
    /// Lexical bounds to filter by, if scores differ and the index is not in member order.
    among: Option<(&'r LexBound, &'r LexBound)>,
}

/// Returns the members of a range.
pub(super) fn select(
    cells: &mut Reader<'_>,
    range: &ZsetRange,
    window: Window,
) -> Result<Scored, TypeError> {
    let mut found = Vec::new();
    if let ZsetRange::Rank { start, stop } = range {
        return by_rank(cells, *start, *stop, window);
    }
    let mut skip = window.skip;
    let mut left = window.limit;
    if left == 0 {
        return Ok(found);
    }
    let Some(span) = span(cells, range)? else { return Ok(found) };
    visit(cells, &span, window.order, &mut |index_key| {
        if skip > 0 {
            skip -= 1;
            return ReadControl::Continue;
        }
        found.extend(split(index_key));
        left -= 1;
        if left == 0 { ReadControl::Stop } else { ReadControl::Continue }
    })?;
    Ok(found)
}

/// Removes a large range with one clear, and returns its size; `None` for any other range. One pass
/// over all members finds the versions, which is cheaper than a lookup for each.
pub(super) fn clear(
    cells: &mut Reader<'_>,
    range: &ZsetRange,
    draft: &mut Draft,
) -> Result<Option<u64>, TypeError> {
    let total = zset::count(cells)?;
    if !draft.is_empty() || !draft.gathers(total, total) || !cells.has_ranks() {
        return Ok(None);
    }
    let size = match range {
        ZsetRange::Rank { start, stop } => {
            let ranks = list::indices(total, *start, *stop);
            ranks.end.saturating_sub(ranks.start)
        }
        ZsetRange::Score { .. } => count(cells, range)?,
        // Unless all scores are equal, its members are not adjacent.
        ZsetRange::Lex { .. } => return Ok(None),
    };
    if !draft.gathers(size, total) {
        return Ok(None);
    }
    let first = select(cells, range, Window { order: Order::Rising, skip: 0, limit: 1 })?;
    let last = match range {
        ZsetRange::Rank { .. } => Window { order: Order::Rising, skip: size - 1, limit: 1 },
        _ => Window { order: Order::Falling, skip: 0, limit: 1 },
    };
    let last = select(cells, range, last)?;
    let ([(first, least)], [(last, greatest)]) = (&first[..], &last[..]) else { return Ok(None) };
    let between = (least.get(), &first[..])..=(greatest.get(), &last[..]);
    let mut dots = Vec::new();
    cells.filter_members(|member, score, cell| {
        let is_taken = between.contains(&(score, member));
        if is_taken {
            dots.extend(cell.live.iter().map(|version| version.dot));
        }
        is_taken
    })?;
    draft.clear_versions(dots);
    Ok(Some(size))
}

/// Counts the members of a range.
pub(super) fn count(cells: &mut Reader<'_>, range: &ZsetRange) -> Result<u64, TypeError> {
    let Some(span) = span(cells, range)? else { return Ok(0) };
    let most = if span.among.is_some() { u64::MAX } else { NEAR };
    let mut count = 0;
    visit(cells, &span, Order::Rising, &mut |_| {
        count += 1;
        if count == most { ReadControl::Stop } else { ReadControl::Continue }
    })?;
    if count < most {
        return Ok(count);
    }
    let until_end = cells.count_before(&span.end)?;
    Ok(until_end.saturating_sub(cells.count_before(&span.start)?))
}

/// Returns a member's rank in the given order, and its score.
pub(super) fn rank(cells: &mut Reader<'_>, member: &[u8], order: Order) -> Evaluated {
    let Some(score) = zset::score(cells, member)? else { return Ok(Outcome::Nothing) };
    let place = zset::index_key(score, member);
    let before = match order {
        Order::Rising => cells.count_before(&place)?,
        Order::Falling => count_behind(cells, &place)?,
    };
    let score = Score::new(score).ok_or(CallError::NotAScore)?;
    Ok(Outcome::Rank(before, score))
}

/// Counts the members after an existing one.
fn count_behind(cells: &mut Reader<'_>, place: &[u8]) -> Result<u64, TypeError> {
    let (mut behind, mut is_near) = (0, false);
    // The first lookup counts from the beginning, which the leaders of a large set can do without.
    if !cells.has_ranks() {
        cells.scan_scores(None, Toward::Down, |here| {
            is_near = here == place;
            if is_near || behind == NEAR {
                return ReadControl::Stop;
            }
            behind += 1;
            ReadControl::Continue
        })?;
    }
    if is_near {
        return Ok(behind);
    }
    let until = cells.count_before(place)?.saturating_add(1);
    Ok(zset::count(cells)?.saturating_sub(until))
}

/// Returns the members of several ranges of scores, each once, range by range.
pub(super) fn join(cells: &mut Reader<'_>, ranges: &[(Score, Score)]) -> Result<Scored, TypeError> {
    let (mut seen, mut found) = (BTreeSet::new(), Vec::new());
    for (min, max) in ranges {
        let (min, max) = (Bound::Included(*min), Bound::Included(*max));
        let range = ZsetRange::Score { min, max };
        let Some(span) = span(cells, &range)? else { return Ok(found) };
        visit(cells, &span, Order::Rising, &mut |index_key| {
            if seen.insert(index_key.to_vec()) {
                found.extend(split(index_key));
            }
            ReadControl::Continue
        })?;
    }
    Ok(found)
}

/// Splits an index key into member and score.
#[inline]
pub(super) fn split(index_key: &[u8]) -> Option<(Vec<u8>, Score)> {
    let (score, member) = zset::split_index_key(index_key)?;
    Some((member.to_vec(), Score::new(score)?))
}

const fn toward(order: Order) -> Toward {
    match order {
        Order::Rising => Toward::Up,
        Order::Falling => Toward::Down,
    }
}

fn by_rank(
    cells: &mut Reader<'_>,
    start: i64,
    stop: i64,
    window: Window,
) -> Result<Scored, TypeError> {
    let total = zset::count(cells)?;
    let ranks = list::indices(total, start, stop);
    let first = ranks.start.saturating_add(window.skip);
    let wanted = ranks.end.saturating_sub(first).min(window.limit);
    if wanted == 0 {
        return Ok(Vec::new());
    }
    let last = total - first - wanted;
    let (before, behind) = match window.order {
        Order::Rising => (first, last),
        Order::Falling => (last, first),
    };
    let is_end_near = behind < before.min(NEAR);
    let mut found =
        if is_end_near { walk_back(cells, behind, wanted)? } else { walk(cells, before, wanted)? };
    if is_end_near != (window.order == Order::Falling) {
        found.reverse();
    }
    Ok(found)
}

fn with_room(count: u64) -> Scored {
    Vec::with_capacity(usize::try_from(count.min(NEAR)).unwrap_or_default())
}

/// Returns members in ascending order, from a rank on.
fn walk(cells: &mut Reader<'_>, from: u64, wanted: u64) -> Result<Scored, TypeError> {
    let (mut left, mut found) = (wanted, with_room(wanted));
    cells.scan_ranks(from, |place| {
        found.extend(split(place));
        left -= 1;
        if left == 0 { ReadControl::Stop } else { ReadControl::Continue }
    })?;
    Ok(found)
}

/// Returns members in descending order, after skipping some from the end.
fn walk_back(cells: &mut Reader<'_>, skipped: u64, wanted: u64) -> Result<Scored, TypeError> {
    let (mut at, mut found) = (0, with_room(wanted));
    cells.scan_scores(None, Toward::Down, |place| {
        if at >= skipped {
            found.extend(split(place));
        }
        at += 1;
        if at == skipped + wanted { ReadControl::Stop } else { ReadControl::Continue }
    })?;
    Ok(found)
}

/// Visits the index keys of a range.
fn visit(
    cells: &mut Reader<'_>,
    span: &Span<'_>,
    order: Order,
    visit: &mut dyn FnMut(&[u8]) -> ReadControl,
) -> Result<(), TypeError> {
    let Span { start, end, among } = span;
    let from = if order == Order::Rising { start } else { end };
    cells.scan_scores(Some(from), toward(order), |place| {
        if place < start.as_slice() || (place >= end.as_slice() && order == Order::Rising) {
            return ReadControl::Stop;
        }
        let is_among = |(min, max): (&LexBound, &LexBound)| {
            zset::split_index_key(place).is_some_and(|(_, member)| holds(min, max, member))
        };
        if place == end.as_slice() || !among.is_none_or(is_among) {
            return ReadControl::Continue;
        }
        visit(place)
    })
}

fn holds(min: &LexBound, max: &LexBound, member: &[u8]) -> bool {
    let is_above_min = match min {
        LexBound::Lowest => true,
        LexBound::Highest => false,
        LexBound::At(Bound::Included(min)) => member >= min.as_slice(),
        LexBound::At(Bound::Excluded(min)) => member > min.as_slice(),
    };
    let is_below_max = match max {
        LexBound::Lowest => false,
        LexBound::Highest => true,
        LexBound::At(Bound::Included(max)) => member <= max.as_slice(),
        LexBound::At(Bound::Excluded(max)) => member < max.as_slice(),
    };
    is_above_min && is_below_max
}

/// Converts a range to index keys; `None` for a lexical range of an empty set.
fn span<'r>(cells: &mut Reader<'_>, range: &'r ZsetRange) -> Result<Option<Span<'r>>, TypeError> {
    let (start, end) = match range {
        ZsetRange::Rank { .. } => (Vec::new(), END.to_vec()),
        ZsetRange::Score { min, max } => {
            let start = match min {
                Bound::Included(min) => zset::index_key(min.get(), &[]),
                Bound::Excluded(min) => behind(min.get()),
            };
            let end = match max {
                Bound::Included(max) => behind(max.get()),
                Bound::Excluded(max) => zset::index_key(max.get(), &[]),
            };
            (start, end)
        }
        ZsetRange::Lex { min, max } => {
            let Some((least, greatest)) = ends(cells)? else { return Ok(None) };
            if least != greatest {
                let (start, end) = (Vec::new(), END.to_vec());
                return Ok(Some(Span { start, end, among: Some((min, max)) }));
            }
            (start_of(least, min), end_of(least, max))
        }
    };
    Ok(Some(Span { start, end, among: None }))
}

/// Sorts after the index keys of all scores.
const END: [u8; 8] = [u8::MAX; 8];

/// The first index key within a lower bound, among members of one score.
fn start_of(score: f64, min: &LexBound) -> Vec<u8> {
    match min {
        LexBound::Lowest => zset::index_key(score, &[]),
        LexBound::At(Bound::Included(min)) => zset::index_key(score, min),
        LexBound::At(Bound::Excluded(min)) => [zset::index_key(score, min), vec![0]].concat(),
        LexBound::Highest => behind(score),
    }
}

/// The first index key beyond an upper bound, among members of one score.
fn end_of(score: f64, max: &LexBound) -> Vec<u8> {
    match max {
        LexBound::Lowest => zset::index_key(score, &[]),
        LexBound::At(Bound::Included(max)) => [zset::index_key(score, max), vec![0]].concat(),
        LexBound::At(Bound::Excluded(max)) => zset::index_key(score, max),
        LexBound::Highest => behind(score),
    }
}

/// The first index key after every member of a score.
fn behind(score: f64) -> Vec<u8> {
    let place = u64::from_be_bytes(zset::score_key(score)).saturating_add(1);
    place.to_be_bytes().to_vec()
}

/// Returns the least and the greatest score.
fn ends(cells: &mut Reader<'_>) -> Result<Option<(f64, f64)>, TypeError> {
    let mut found = [None, None];
    for (place, toward) in found.iter_mut().zip([Toward::Up, Toward::Down]) {
        cells.scan_scores(None, toward, |index_key| {
            *place = zset::split_index_key(index_key).map(|(score, _)| score);
            ReadControl::Stop
        })?;
    }
    Ok(found[0].zip(found[1]))
}
