//! Garbage collection of reset counters, a few cells of a key at a time.

use causality::Dot;

use super::{Amounts, Entry, Part, split_birth};
use crate::types::{Draft, TypeError};
use crate::{Family, ReadCells, ReadControl};

/// Which cells of one counter entry may be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// Nothing: another actor may still write to it.
    Kept,
    /// The entry, once its floor hides all of it: this replica is the owner and will never write
    /// to it again, or the owner is retired and every replica has all that it minted.
    Owned,
    /// The floor as well: every replica has all operations on the entry, so none can still arrive,
    /// not even under a new dot.
    Settled,
}

/// The result of one step of a sweep.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Swept {
    /// The births of which only floors were left.
    pub orphans: Vec<Dot>,
    /// The column to resume at, if there are more cells.
    pub next: Option<Vec<u8>>,
}

/// Scans up to `visit_max` cells from `from`; deletes fully reset entries, and floors without an
/// entry.
///
/// `fate` decides for each birth: a floor deleted too early would let a late copy of its entry
/// count again. `stored` must include expired cells.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn sweep(
    stored: &mut impl ReadCells,
    from: &[u8],
    visit_max: usize,
    fate: impl Fn(Dot) -> Fate,
    draft: &mut Draft,
) -> Result<Swept, TypeError> {
    let (mut swept, mut found, mut left) = (Swept::default(), Vec::new(), visit_max);
    stored.scan(&[], from, |column, _| {
        if left == 0 {
            swept.next = Some(column.to_vec());
            return Ok(ReadControl::Stop);
        }
        left -= 1;
        let is_of = |part: &Part| [part.count() as u8, part.floor() as u8].contains(&column[0]);
        found.extend(Part::ALL.into_iter().find(is_of).map(|part| (part, column.to_vec())));
        Ok(ReadControl::Continue)
    })?;
    for (part, column) in found {
        let (_, birth) = split_birth(&column[1..], part.count())?;
        let entry = read_entry(stored, part, &column[1..])?;
        // The entry goes first, and its floor in a later sweep.
        if column[0] == part.count() as u8 {
            if fate(birth) != Fate::Kept && entry.is_reset() {
                draft.remove(column, entry.counted_dots);
            }
        } else if entry.counted_dots.is_empty() {
            swept.orphans.push(birth);
            if fate(birth) == Fate::Settled {
                draft.remove(column, entry.floor_dots);
            }
        }
    }
    Ok(swept)
}

/// Resets one entry, named by its column without the family.
pub(crate) fn reset_entry(
    stored: &mut impl ReadCells,
    part: Part,
    name: &[u8],
    draft: &mut Draft,
) -> Result<(), TypeError> {
    read_entry(stored, part, name)?.reset(part.floor().column(name), draft);
    Ok(())
}

pub(super) fn read_entry(
    stored: &mut impl ReadCells,
    part: Part,
    name: &[u8],
) -> Result<Entry, TypeError> {
    let mut read = |family: Family| {
        stored.read(&family.column(name), |cell| {
            Amounts::of(cell, family).map(|amounts| (amounts, cell.dots()))
        })
    };
    let (counted, counted_dots) = read(part.count())??;
    let (floor, floor_dots) = read(part.floor())??;
    Ok(Entry { counted, counted_dots, floor, floor_dots })
}
