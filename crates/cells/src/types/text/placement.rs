//! Where the insertions of an edit go in a text that others may have changed since its base.
//!
//! Positions keep the runs of different actors apart, but all clients of one primary share an
//! actor. So if others have written between an insertion's neighbours, it goes directly beside the
//! newer neighbour: that is the one that this client typed last, whether forwards or backwards.
//!
//! A replacement goes inside the range that it deletes, so that what others insert before or after
//! that range stays on its side, even at another replica.

use std::ops::Range;

use causality::Dots;

use super::TextError;
use super::characters::Characters;
use super::splices::Hunk;
use crate::types::position::between_characters;
use crate::{Draft, Family, TypeError};

/// A position inside a deleted range is longer than the deleted ones, so repeated replacements
/// would reach the limit. It may cost this many bytes more than one that ignores the range...
const ANCHOR_COST_MAX: usize = 40;
/// ...and be this long.
const ANCHORED_SIZE_MAX: usize = 256;

/// Inserts the hunks of one edit, from left to right. A gap has the index of the present character
/// that follows it.
pub(super) struct Placement<'a> {
    present: &'a Characters,
    /// For each character of the base, its index in the present text.
    located: &'a [Option<usize>],
    /// Ascending by both of their indexes.
    survivors: Vec<Survivor>,
    /// For each present character, whether this edit deletes it.
    is_deleted: Vec<bool>,
    /// The indexes of the present characters that this edit does not delete.
    remaining: Vec<usize>,
    /// The gap and the position of the last insertion. Hunks share a gap if others have deleted
    /// what was between them.
    last: (usize, Option<Vec<u8>>),
}

/// A character of the base that neither this edit nor others have deleted.
#[derive(Clone, Copy)]
struct Survivor {
    in_base: usize,
    /// In the present text.
    index: usize,
}

impl<'a> Placement<'a> {
    pub(super) fn new(
        present: &'a Characters,
        located: &'a [Option<usize>],
        hunks: &[Hunk],
    ) -> Self {
        let mut is_deleted = vec![false; present.len()];
        for index in hunks.iter().flat_map(|hunk| &located[hunk.deleted.clone()]).flatten() {
            is_deleted[*index] = true;
        }
        let kept = located.iter().enumerate().filter_map(|(in_base, index)| {
            index.filter(|index| !is_deleted[*index]).map(|index| Survivor { in_base, index })
        });
        let survivors = in_order(kept, present);
        let remaining = (0..present.len()).filter(|index| !is_deleted[*index]).collect();
        Self { present, located, survivors, is_deleted, remaining, last: (0, None) }
    }

    /// Drafts one change for each inserted character, in order.
    pub(super) fn insert(&mut self, hunk: &Hunk, draft: &mut Draft) -> Result<(), TypeError> {
        let Some((first, rest)) = hunk.inserted.split_first() else { return Ok(()) };
        let gap = self.gap(hunk).max(self.last.0);
        let (mut last, right) = self.first_position(gap, draft)?;
        put(&last, *first, draft);
        for character in rest {
            last = position(Some(&last), right, draft)?;
            put(&last, *character, draft);
        }
        self.last = (gap, Some(last));
        Ok(())
    }

    /// Returns the indexes of the present characters that the edit deletes.
    pub(super) fn deleted(&self) -> impl Iterator<Item = usize> {
        (0..self.is_deleted.len()).filter(|index| self.is_deleted[*index])
    }

    /// Chooses among the gaps between the hunk's nearest surviving neighbours.
    fn gap(&self, hunk: &Hunk) -> usize {
        let Range { start, end } = hunk.deleted;
        let (left, right) = neighbours(&self.survivors, |survivor| survivor.in_base < start);
        let first = left.map_or(0, |left| left.index + 1);
        let last = right.map_or(self.present.len(), |right| right.index);
        if let Some(gap) = self.gap_in_deleted(hunk) {
            return gap.clamp(first, last);
        }
        // Where others have deleted a neighbour, they may have put its replacement.
        let touches_left = left.map_or(0, |left| left.in_base + 1) == start;
        let touches_right = right.map_or(self.located.len(), |right| right.in_base) == end;
        let time = |survivor: Survivor| self.present.time(survivor.index);
        let is_left = match (touches_left, touches_right) {
            (true, false) => true,
            (false, true) => false,
            _ => left.map(time) > right.map(time),
        };
        if is_left { first } else { last }
    }

    /// The gap after the newest deleted character, or before it if it ends the range.
    fn gap_in_deleted(&self, hunk: &Hunk) -> Option<usize> {
        let deleted = self.located[hunk.deleted.clone()].iter().flatten();
        let newest = *deleted.clone().max_by_key(|index| self.present.time(**index))?;
        Some(if deleted.max() == Some(&newest) { newest } else { newest + 1 })
    }

    /// Returns the position of a hunk's first character, and the upper bound for the others.
    fn first_position(
        &self,
        gap: usize,
        draft: &Draft,
    ) -> Result<(Vec<u8>, Option<&'a [u8]>), TypeError> {
        let present = self.present;
        let between = |(left, right): (Option<usize>, Option<usize>)| {
            let left = left.map(|index| present.position(index)).max(self.last.1.as_deref());
            let right = right.map(|index| present.position(index));
            position(left, right, draft).map(|position| (position, right))
        };
        let narrow = (gap.checked_sub(1), (gap < present.len()).then_some(gap));
        let wide = neighbours(&self.remaining, |index| *index < gap);
        let shallow = between(wide)?;
        if narrow == wide {
            return Ok(shallow);
        }
        let size_max = ANCHORED_SIZE_MAX.min(shallow.0.len() + ANCHOR_COST_MAX);
        // The narrow gap is also closed if the hunk before has been placed beyond it.
        let anchored = between(narrow).ok().filter(|(position, _)| position.len() <= size_max);
        Ok(anchored.unwrap_or(shallow))
    }
}

/// Returns a position for the character that the draft inserts next.
pub(super) fn position(
    left: Option<&[u8]>,
    right: Option<&[u8]>,
    draft: &Draft,
) -> Result<Vec<u8>, TypeError> {
    between_characters(left, right, draft.next_dot()).map_err(|error| match error {
        TypeError::PositionTooLong => TextError::PositionTooLong.into(),
        _ => TypeError::Malformed(Family::Text),
    })
}

pub(super) fn put(position: &[u8], character: char, draft: &mut Draft) {
    let payload = character.to_string().into_bytes();
    draft.insert(Family::Text.column(position), Dots::new(), payload, None);
}

/// Drops the characters whose order in the base contradicts their positions. An insertion can land
/// on either side of a character that was already deleted. So of two that are out of order, the
/// older one is deleted, though its removal has not arrived here.
fn in_order(kept: impl Iterator<Item = Survivor>, present: &Characters) -> Vec<Survivor> {
    let mut survivors: Vec<Survivor> = Vec::with_capacity(present.len());
    for next in kept {
        let is_deleted = |last: &mut Survivor| {
            last.index > next.index && present.time(last.index) < present.time(next.index)
        };
        while survivors.pop_if(is_deleted).is_some() {}
        if survivors.last().is_none_or(|last| last.index < next.index) {
            survivors.push(next);
        }
    }
    survivors
}

/// Returns the last of the sorted items that is before a gap, and the first of the others.
fn neighbours<T: Copy>(items: &[T], is_before: impl Fn(&T) -> bool) -> (Option<T>, Option<T>) {
    let (before, after) = items.split_at(items.partition_point(is_before));
    (before.last().copied(), after.first().copied())
}
