//! A change of a few bytes in a long row.

use std::ops::Range;

use crate::{Row, Store, StoreError};

/// Bytes, and the range of a row that they replace.
#[derive(Clone, Debug)]
pub struct Splice<'a> {
    /// It lies within the row.
    pub range: Range<usize>,
    /// They may be more or fewer.
    pub bytes: &'a [u8],
}

impl Splice<'_> {
    /// Changes a row that begins at an offset. Only what follows the range moves, if anything.
    pub(crate) fn apply(&self, data: &mut Vec<u8>, offset: usize) {
        data.reserve_exact(self.bytes.len().saturating_sub(self.range.len()));
        data.splice(offset + self.range.start..offset + self.range.end, self.bytes.iter().copied());
    }

    /// Writes a changed copy of a row.
    pub(crate) fn copy(
        &self,
        store: &mut (impl Store + ?Sized),
        row: Row<'_>,
    ) -> Result<(), StoreError> {
        let mut value = store.get(row)?.expect("a row that is spliced exists").to_vec();
        self.apply(&mut value, 0);
        store.put(row, &value)
    }
}
