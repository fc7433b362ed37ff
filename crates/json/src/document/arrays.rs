//! Lengths, and elements by their indexes, without reading a whole container.
//!
//! The cells of a container are contiguous in their family, so their ranks there count them.

use std::ops::Range;

use cells::{Family, ReadCells};

use super::{Document, Value};
use crate::Result;
use crate::layout::ID_SIZE;
use crate::text::Kind;

/// No name and no position begins so.
const AFTER_ALL: &[u8] = &[u8::MAX];

/// A container of up to so many cells is read. Ranks need all of a key in memory, or else one scan.
const READ_COUNT_MAX: usize = 8;

/// The elements of an array, in three parts.
pub(crate) struct Elements {
    array: Value,
    /// The ranks of the cells before its first entry.
    before: Range<u64>,
    /// Its entries, and the cells among them.
    middle: Vec<Value>,
    /// The ranks of the other cells.
    after: Range<u64>,
}

impl Elements {
    pub(crate) const fn count(&self) -> u64 {
        length(&self.before) + self.middle.len() as u64 + length(&self.after)
    }
}

impl<R: ReadCells> Document<'_, R> {
    pub(crate) fn elements(&mut self, array: &Value) -> Result<Elements> {
        let mut middle = self.entries(array)?;
        if self.add_few_cells(array, &mut middle)? {
            return Ok(Elements { array: *array, before: 0..0, middle, after: 0..0 });
        }
        let all = self.rank(array, &[])?..self.rank(array, AFTER_ALL)?;
        let Some((first, last)) = middle.first().zip(middle.last()) else {
            return Ok(Elements { array: *array, before: 0..0, middle, after: all });
        };
        let first = self.key(first);
        let last = self.key(last);
        let start = self.rank(array, &first)?;
        let mut end = start;
        self.scan(array, &first, &mut middle, |position| {
            end += u64::from(*position <= *last);
            *position <= *last
        })?;
        if end > start {
            self.keep_shown(&mut middle);
        }
        Ok(Elements { array: *array, before: all.start..start, middle, after: end..all.end })
    }

    /// The elements with some indexes.
    pub(crate) fn slice(&mut self, elements: &Elements, wanted: Range<u64>) -> Result<Vec<Value>> {
        let Elements { array, before, middle, after } = elements;
        let mut passed = 0;
        let [before, among, after] = [before, &(0..middle.len() as u64), after].map(|part| {
            let bound = |index: u64| part.start + index.saturating_sub(passed).min(length(part));
            let taken = bound(wanted.start)..bound(wanted.end);
            passed += length(part);
            taken
        });
        let mut values = self.with_ranks(array, &before)?;
        values.extend(among.filter_map(|index| middle.get(usize::try_from(index).ok()?)));
        values.extend(self.with_ranks(array, &after)?);
        Ok(values)
    }

    /// How many members or elements a container shows.
    pub(crate) fn count(&mut self, container: &Value) -> Result<u64> {
        if container.kind == Kind::Array {
            return Ok(self.elements(container)?.count());
        }
        let mut members = self.entries(container)?;
        if self.add_few_cells(container, &mut members)? {
            return Ok(members.len() as u64);
        }
        let mut count = length(&(self.rank(container, &[])?..self.rank(container, AFTER_ALL)?));
        for entry in &members {
            let column = container.id.place(self.name(entry));
            count += u64::from(self.cells.live_dots(&column)?.is_empty());
        }
        Ok(count)
    }

    /// Merges the cells of a container with its entries, unless they are many.
    fn add_few_cells(&mut self, container: &Value, values: &mut Vec<Value>) -> Result<bool> {
        let entries_count = values.len();
        let mut count = 0;
        self.scan(container, &[], values, |_| {
            count += 1;
            count <= READ_COUNT_MAX
        })?;
        if count > READ_COUNT_MAX {
            values.truncate(entries_count);
        } else if count > 0 {
            self.keep_shown(values);
        }
        Ok(count <= READ_COUNT_MAX)
    }

    fn rank(&mut self, container: &Value, key: &[u8]) -> Result<u64> {
        self.spend(1)?;
        Ok(self.cells.rank_of(&container.id.place(key))?)
    }

    fn with_ranks(&mut self, array: &Value, ranks: &Range<u64>) -> Result<Vec<Value>> {
        let mut values = Vec::new();
        if !ranks.is_empty()
            && let Some(first) = self.cells.column_with_rank(Family::JsonValue, ranks.start)?
        {
            let mut left = ranks.clone();
            let from = first.get(1 + ID_SIZE..).unwrap_or_default();
            self.scan(array, from, &mut values, |_| left.next().is_some())?;
            self.keep_shown(&mut values);
        }
        Ok(values)
    }
}

const fn length(range: &Range<u64>) -> u64 {
    range.end.saturating_sub(range.start)
}
