//! The text: one cell for each character, by position; concurrent edits all take effect.
//!
//! A character is a Unicode scalar value. Its cell is inserted once and removed once, and leaves
//! nothing behind. It is identified by the dot in its position, so a client can say which text it
//! has read by listing dots (a [`Revision`]), and no history is needed to interpret its indexes.

mod characters;
mod placement;
mod revision;
mod splices;

use codec::{coded_enum, coded_struct};
use thiserror::Error;

use super::position::DotReader;
use super::{Draft, TypeError};
use crate::{Cell, Family, ReadCells, ReadControl};
use characters::Characters;
use placement::Placement;
pub use revision::Revision;
use splices::Spliced;

/// The most characters that an edit may grow a text to. Merges may exceed it.
pub const LENGTH_MAX: usize = 1 << 17;

/// The most splices in one edit; each may move the whole text in memory.
pub const SPLICES_COUNT_MAX: usize = 1 << 14;

const PREFIX: [u8; 1] = [Family::Text as u8];

/// Deletes characters at an index, and inserts others there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Splice {
    /// The number of characters before the splice.
    pub index: u64,
    /// The number of characters to delete.
    pub delete: u64,
    /// The characters to insert.
    pub insert: String,
}
coded_struct!(Splice { index, delete, insert });

/// The result of an edit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edited {
    /// The length of the text at this replica, with the edits of others.
    pub length: u64,
    /// If the edit was based on a revision: that revision with the edit applied.
    pub revision: Option<Revision>,
}

/// Why a command on a text was refused. Nothing was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TextError {
    /// A splice begins or ends beyond the end of the text.
    #[error("an edit reaches beyond the end of the text, which has {length} characters")]
    OutOfRange {
        /// The length of the text that the splice applies to.
        length: u64,
    },
    /// The text would grow beyond [`LENGTH_MAX`], or is too long for a revision.
    #[error("the text would exceed the maximum length of {LENGTH_MAX} characters")]
    TooLong,
    /// There are more splices than [`SPLICES_COUNT_MAX`].
    #[error("more than {SPLICES_COUNT_MAX} edits in one command")]
    TooManySplices,
    /// Repeated insertions at one spot have made the positions there too long.
    #[error("too many insertions at this place: delete the passage and insert it again")]
    PositionTooLong,
    /// The revision has characters that have not reached this replica yet.
    #[error("the context names characters that have not arrived here yet; try again")]
    ContextAhead,
}
coded_enum!(TextError {
    0 => OutOfRange { length },
    1 => TooLong,
    2 => TooManySplices,
    3 => PositionTooLong,
    4 => ContextAhead,
});

/// Counts the characters.
///
/// # Errors
/// Reading failed.
pub fn length(cells: &mut impl ReadCells) -> Result<u64, TypeError> {
    cells.count(Family::Text)
}

/// Returns the text.
///
/// # Errors
/// Reading failed, or a `Malformed` cell.
pub fn get(cells: &mut impl ReadCells) -> Result<String, TypeError> {
    let mut text = String::new();
    cells.scan_prefix(&PREFIX, |_, cell| {
        text.push(character_of(cell)?);
        Ok(ReadControl::Continue)
    })?;
    Ok(text)
}

/// Returns the text, and the revision on which edits of it can be based.
///
/// # Errors
/// `TooLong` for a revision; reading failed, or a `Malformed` cell.
pub fn get_with_revision(cells: &mut impl ReadCells) -> Result<(String, Revision), TypeError> {
    let (mut text, mut dots, mut reader) = (String::new(), Vec::new(), DotReader::default());
    cells.scan_prefix(&PREFIX, |position, cell| {
        text.push(character_of(cell)?);
        dots.push(reader.read(position).map_err(|_| TypeError::Malformed(Family::Text))?);
        Ok(ReadControl::Continue)
    })?;
    Ok((text, Revision::new(dots)?))
}

/// Applies splices, each to the result of the one before. Their indexes refer to `base`, or without
/// one to the present text. What others have inserted since `base` is never deleted.
///
/// # Errors
/// A [`TextError`]; reading failed, or a `Malformed` cell.
pub fn edit(
    cells: &mut impl ReadCells,
    base: Option<&Revision>,
    splices: &[Splice],
    draft: &mut Draft,
) -> Result<Edited, TypeError> {
    let present = Characters::read(cells)?;
    let located = match base {
        Some(base) => present.locate(base.dots(), cells)?,
        None => (0..present.len()).map(Some).collect(),
    };
    let spliced = Spliced::new(located.len(), splices)?;
    let hunks = spliced.hunks();
    let mut placement = Placement::new(&present, &located, &hunks);
    let inserted_count: usize = hunks.iter().map(|hunk| hunk.inserted.len()).sum();
    let length = present.len() - placement.deleted().count() + inserted_count;
    if length > LENGTH_MAX.max(present.len()) {
        return Err(TextError::TooLong.into());
    }
    let first = draft.next_dot();
    for hunk in &hunks {
        placement.insert(hunk, draft)?;
    }
    for index in placement.deleted() {
        draft.delete(cells, Family::Text.column(present.position(index)))?;
    }
    let revision = base.map(|base| Revision::new(spliced.dots(base.dots(), first))).transpose()?;
    Ok(Edited { length: length as u64, revision })
}

/// Writes a text into a key that is absent, or that the draft deletes.
///
/// # Errors
/// None in practice: the positions of one run are short.
pub fn create(text: &str, draft: &mut Draft) -> Result<(), TypeError> {
    let mut last = None;
    for character in text.chars() {
        let position = placement::position(last.as_deref(), None, draft)?;
        placement::put(&position, character, draft);
        last = Some(position);
    }
    Ok(())
}

fn character_of(cell: &Cell<'_>) -> Result<char, TypeError> {
    let text = cell.winner().and_then(|version| str::from_utf8(version.payload).ok());
    text.and_then(|text| text.parse().ok()).ok_or(TypeError::Malformed(Family::Text))
}
