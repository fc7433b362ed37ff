//! The set: one cell for each member; adding wins over a concurrent removal.
//!
//! Adding an existing member writes it again, so that the addition wins over a concurrent removal.
//! If no other node ever had the key, [`ensure`] skips that write.

use super::{Draft, History, TypeError};
use crate::{Family, ReadCells, ReadControl};

/// Adds a member; returns whether it was new. Each member may occur only once per draft.
///
/// # Errors
/// Reading failed.
pub fn add(
    cells: &mut impl ReadCells,
    member: &[u8],
    draft: &mut Draft,
) -> Result<bool, TypeError> {
    draft.overwrite(cells, Family::SetMember.column(member), Vec::new(), None)
}

/// Like [`add`], but does not rewrite an existing member if no other node can have removed it. The
/// draft must not remove anything from the key.
///
/// # Errors
/// Reading failed.
pub fn ensure(
    cells: &mut impl ReadCells,
    member: &[u8],
    draft: &mut Draft,
) -> Result<bool, TypeError> {
    if draft.history() == History::Own && contains(cells, member)? {
        return Ok(false);
    }
    add(cells, member, draft)
}

/// Removes a member; returns whether it existed.
///
/// # Errors
/// Reading failed.
pub fn remove(
    cells: &mut impl ReadCells,
    member: &[u8],
    draft: &mut Draft,
) -> Result<bool, TypeError> {
    draft.delete(cells, Family::SetMember.column(member))
}

/// Returns whether the set contains a member.
///
/// # Errors
/// Reading failed.
pub fn contains(cells: &mut impl ReadCells, member: &[u8]) -> Result<bool, TypeError> {
    let column = Family::SetMember.column(member);
    cells.read(&column, |cell| !cell.live.is_empty())
}

/// Counts the members.
///
/// # Errors
/// Reading failed.
pub fn count(cells: &mut impl ReadCells) -> Result<u64, TypeError> {
    cells.count(Family::SetMember)
}

/// Returns every member, in bytewise order.
///
/// # Errors
/// Reading failed.
pub fn members(cells: &mut impl ReadCells) -> Result<Vec<Vec<u8>>, TypeError> {
    let mut members = Vec::new();
    cells.scan_prefix(&[Family::SetMember as u8], |member, _| {
        members.push(member.to_vec());
        Ok(ReadControl::Continue)
    })?;
    Ok(members)
}
