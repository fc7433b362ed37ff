//! Reduces a sequence of splices to its net effect on the text that they are based on.
//!
//! A character that one splice inserts and a later one deletes never becomes a cell.

use std::ops::Range;

use causality::Dot;

use super::{LENGTH_MAX, SPLICES_COUNT_MAX, Splice, TextError};

/// A base text after splices.
pub(super) struct Spliced {
    base_length: usize,
    /// Indexes into the base text followed by `inserted`. Those of the base ascend.
    view: Vec<u32>,
    inserted: Vec<char>,
}

/// A maximal change: the base's characters on both sides of it are kept.
pub(super) struct Hunk {
    /// Indexes into the base; if it is empty, its start is where the insertion goes.
    pub(super) deleted: Range<usize>,
    pub(super) inserted: Vec<char>,
}

impl Spliced {
    pub(super) fn new(base_length: usize, splices: &[Splice]) -> Result<Self, TextError> {
        if splices.len() > SPLICES_COUNT_MAX {
            return Err(TextError::TooManySplices);
        }
        let narrow = |index: usize| u32::try_from(index).map_err(|_| TextError::TooLong);
        let mut view: Vec<u32> = (0..narrow(base_length)?).collect();
        let mut inserted = Vec::new();
        for splice in splices {
            let deleted = range_of(splice, view.len())?;
            let first = narrow(base_length + inserted.len())?;
            inserted.extend(splice.insert.chars().take(LENGTH_MAX + 1));
            if inserted.len() > LENGTH_MAX {
                return Err(TextError::TooLong);
            }
            view.splice(deleted, first..narrow(base_length + inserted.len())?);
        }
        Ok(Self { base_length, view, inserted })
    }

    /// Returns the changes from left to right.
    pub(super) fn hunks(&self) -> Vec<Hunk> {
        let (mut hunks, mut inserted, mut next) = (Vec::new(), Vec::new(), 0);
        let mut close = |deleted: Range<usize>, inserted: &mut Vec<char>| {
            if !deleted.is_empty() || !inserted.is_empty() {
                hunks.push(Hunk { deleted, inserted: std::mem::take(inserted) });
            }
        };
        for index in self.view.iter().map(|index| *index as usize) {
            if let Some(new) = index.checked_sub(self.base_length) {
                inserted.push(self.inserted[new]);
            } else {
                close(next..index, &mut inserted);
                next = index + 1;
            }
        }
        close(next..self.base_length, &mut inserted);
        hunks
    }

    /// Returns the dots of the result, if the insertions get consecutive dots from `first`.
    pub(super) fn dots(&self, base: &[Dot], first: Dot) -> Vec<Dot> {
        let mut counter = first.counter;
        let mut mint = || {
            counter += 1;
            Dot::new(first.actor, counter - 1)
        };
        let dot = |index: &u32| base.get(*index as usize).copied().unwrap_or_else(&mut mint);
        self.view.iter().map(dot).collect()
    }
}

fn range_of(splice: &Splice, length: usize) -> Result<Range<usize>, TextError> {
    let within = |index: u64| usize::try_from(index).ok().filter(|index| *index <= length);
    let (start, end) = (within(splice.index), within(splice.index.saturating_add(splice.delete)));
    let range = start.zip(end).map(|(start, end)| start..end);
    range.ok_or(TextError::OutOfRange { length: length as u64 })
}
