//! The cells of one family as an ordered collection of subkeys.

use super::TypeError;
use super::pick::Ordered;
use crate::{Family, ReadCells, ReadControl};

/// The cells of one family, by subkey.
#[derive(Debug)]
pub struct Elements<'r, R> {
    /// The reader.
    pub cells: &'r mut R,
    /// The family.
    pub family: Family,
}

impl<R: ReadCells> Elements<'_, R> {
    /// Returns at most `limit` subkeys greater than `after`, in bytewise order.
    ///
    /// # Errors
    /// Reading failed.
    pub fn page(&mut self, after: Option<&[u8]>, limit: usize) -> Result<Vec<Vec<u8>>, TypeError> {
        let mut found = Vec::new();
        let (prefix, from) = ([self.family as u8], self.family.column(after.unwrap_or_default()));
        self.cells.scan(&prefix, &from, |subkey, _| {
            if found.len() == limit {
                return Ok(ReadControl::Stop);
            }
            if Some(subkey) != after {
                found.push(subkey.to_vec());
            }
            Ok(ReadControl::Continue)
        })?;
        Ok(found)
    }
}

impl<R: ReadCells> Ordered for Elements<'_, R> {
    fn first_from(&mut self, place: &[u8]) -> Result<Option<Vec<u8>>, TypeError> {
        let mut found = None;
        let (prefix, from) = ([self.family as u8], self.family.column(place));
        self.cells.scan(&prefix, &from, |subkey, _| {
            found = Some(subkey.to_vec());
            Ok(ReadControl::Stop)
        })?;
        Ok(found)
    }

    fn last_before(&mut self, place: Option<&[u8]>) -> Result<Option<Vec<u8>>, TypeError> {
        let (family, mut found) = (self.family as u8, None);
        let end = match place {
            Some(place) => self.family.column(place),
            None => vec![family + 1],
        };
        self.cells.scan_back(&end, |column, _| {
            if column == end {
                return Ok(ReadControl::Continue);
            }
            found = column.strip_prefix(&[family]).map(<[u8]>::to_vec);
            Ok(ReadControl::Stop)
        })?;
        Ok(found)
    }

    fn walk(&mut self, visit: &mut dyn FnMut(&[u8]) -> ReadControl) -> Result<(), TypeError> {
        self.cells.scan_prefix(&[self.family as u8], |subkey, _| Ok(visit(subkey)))
    }
}
