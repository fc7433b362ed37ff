//! A counter before and after one of its cells changes, from one read: for what is derived from it.

use super::{Amounts, Part, Tally, read_entries, split_birth};
use crate::types::TypeError;
use crate::{Cell, ReadCells};

/// Reads the counter that an entry or floor belongs to. Returns it as it is, and as it will be when
/// that `column` holds `cell`. Only their totals are meaningful.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub(crate) fn tallies_around(
    cells: &mut impl ReadCells,
    part: Part,
    (column, cell): (&[u8], &Cell<'_>),
) -> Result<[Tally; 2], TypeError> {
    let (subkey, birth) = split_birth(&column[1..], part.count())?;
    let mut before = Tally::default();
    // If the entry is new, its floor may have come first.
    before.entry(birth);
    read_entries(cells, part, subkey, &mut before)?;
    let mut after = before.clone();
    if column[0] == part.count() as u8 {
        after.entry(birth).counted = Amounts::of(cell, part.count())?;
    } else {
        after.entry(birth).floor = Amounts::of(cell, part.floor())?;
    }
    Ok([before, after])
}
