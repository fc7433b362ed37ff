//! A new deadline for a long string or field does not copy the value, although they share a row.
//!
//! The operation is applied as usual, to a cell in which the value is cut short. Only the summaries
//! look at the stored value, and the row is changed around it.

use std::ops::Range;

use causality::Dot;
use cells::types::{counter, deadline};
use cells::{Body, Cell, CellAddress, Family};
use storage::{Row, Splice, Store};

use crate::error::ReplicaError;
use crate::format::{decode_cell, encode_around, encode_cell};
use crate::write::edit::CellSummary;

/// A shorter row is copied in less time.
pub(crate) const LONG_SIZE_MIN: usize = 16 << 10;

/// Enough of a payload to tell what kind it is.
const CUT_SIZE: usize = 64;

/// The version that was cut short.
#[derive(Debug)]
pub(crate) struct LongValue {
    dot: Dot,
    /// Where its payload is in the row.
    place: Range<usize>,
    row_size: usize,
}

impl LongValue {
    /// Writes a row without most of its longest value, if an operation only sets a deadline.
    #[cold]
    pub(crate) fn cut(
        (column, row): (&[u8], &[u8]),
        removed: &[Dot],
        body: &Body<'_>,
        out: &mut Vec<u8>,
    ) -> Option<Box<Self>> {
        let is_setting = matches!(body, Body::Insert(it) if deadline::is_setting(it.payload))
            && matches!(Family::of_column(column), Some(Family::Register | Family::MapField));
        let mut cell = decode_cell(row).ok().filter(|_| is_setting)?;
        let kept = cell.live.iter_mut().filter(|it| !removed.contains(&it.dot));
        let values = kept.filter(|it| counter::is_written(it.payload));
        let value = values.max_by_key(|it| it.payload.len())?;
        let start = value.payload.as_ptr().addr() - row.as_ptr().addr();
        let place = start..start + value.payload.len();
        let long = Self { dot: value.dot, place, row_size: row.len() };
        value.payload = value.payload.get(..CUT_SIZE)?;
        encode_cell(&cell, out);
        Some(Box::new(long))
    }

    /// Summarizes a cell with its whole value. The row must not have changed yet.
    #[cold]
    pub(crate) fn summary(
        &self,
        store: &mut dyn Store,
        at: Row<'_>,
        address: CellAddress<'_>,
        cell: &Cell<'_>,
    ) -> Result<CellSummary, ReplicaError> {
        let row = store.get(at)?.expect("it was read just now");
        let mut whole = Cell { gone: cell.gone.clone(), ..Cell::default() };
        for version in &cell.live {
            let is_cut = version.dot == self.dot;
            let payload = if is_cut { &row[self.place.clone()] } else { version.payload };
            whole.live.push(cells::Version { payload, ..*version });
        }
        Ok(CellSummary::of(address, &whole))
    }

    /// Makes the row that of a cell, with the whole value.
    #[cold]
    pub(crate) fn write(
        &self,
        store: &mut dyn Store,
        at: Row<'_>,
        cell: &Cell<'_>,
    ) -> Result<(), ReplicaError> {
        let [head, tail] = encode_around(cell, self.dot, self.place.len());
        store.splice(at, &Splice { range: self.place.end..self.row_size, bytes: &tail })?;
        Ok(store.splice(at, &Splice { range: 0..self.place.start, bytes: &head })?)
    }
}
