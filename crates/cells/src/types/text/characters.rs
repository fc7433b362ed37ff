//! The characters of a text at one replica, read by one scan, and found again by their dots.

use causality::{Dot, HybridTime};

use super::{PREFIX, TextError};
use crate::types::position::DotReader;
use crate::{Family, ReadCells, ReadControl, TypeError};

/// The positions and write times of a text's characters, in order.
pub(super) struct Characters {
    /// All positions, concatenated, to avoid an allocation for each character.
    positions: Vec<u8>,
    /// For each character, where its position ends, and when it was written.
    entries: Vec<(usize, HybridTime)>,
}

impl Characters {
    pub(super) fn read(cells: &mut impl ReadCells) -> Result<Self, TypeError> {
        let (mut positions, mut entries) = (Vec::new(), Vec::new());
        cells.scan_prefix(&PREFIX, |position, cell| {
            positions.extend_from_slice(position);
            entries.push((positions.len(), cell.newest()));
            Ok(ReadControl::Continue)
        })?;
        Ok(Self { positions, entries })
    }

    pub(super) const fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn position(&self, index: usize) -> &[u8] {
        let start = index.checked_sub(1).map_or(0, |before| self.entries[before].0);
        &self.positions[start..self.entries[index].0]
    }

    pub(super) fn time(&self, index: usize) -> HybridTime {
        self.entries[index].1
    }

    /// Returns the index of the character of each dot; `None` for one that was deleted.
    ///
    /// # Errors
    /// `ContextAhead` if a character is missing because it has not arrived; a `Malformed` position.
    pub(super) fn locate(
        &self,
        wanted: &[Dot],
        cells: &impl ReadCells,
    ) -> Result<Vec<Option<usize>>, TypeError> {
        let dots = self.dots()?;
        // Mostly a character follows the one before it, so the index is built only when needed.
        let (mut by_dot, mut next) = (None, 0);
        let mut located = Vec::with_capacity(wanted.len());
        for dot in wanted {
            let found = if dots.get(next) == Some(dot) {
                Some(next)
            } else {
                let by_dot = by_dot.get_or_insert_with(|| sorted_indexes(&dots));
                by_dot.binary_search_by_key(dot, |index| dots[*index]).ok().map(|at| by_dot[at])
            };
            match found {
                Some(index) => next = index + 1,
                None if cells.may_arrive(*dot) => return Err(TextError::ContextAhead.into()),
                None => {}
            }
            located.push(found);
        }
        Ok(located)
    }

    fn dots(&self) -> Result<Vec<Dot>, TypeError> {
        let (mut reader, mut dots) = (DotReader::default(), Vec::with_capacity(self.len()));
        for index in 0..self.len() {
            let dot = reader.read(self.position(index));
            dots.push(dot.map_err(|_| TypeError::Malformed(Family::Text))?);
        }
        Ok(dots)
    }
}

fn sorted_indexes(dots: &[Dot]) -> Vec<usize> {
    let mut indexes: Vec<usize> = (0..dots.len()).collect();
    // The stable sort merges the long ascending runs of a text.
    indexes.sort_by_key(|index| dots[*index]);
    indexes
}
