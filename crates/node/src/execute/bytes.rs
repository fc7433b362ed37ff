//! The bytes of a string, whether it is one value, has patches, or is a bitmap in chunks.

use std::ops::Range;

use api::{ANSWER_SIZE_MAX, CallError, Outcome, Sparse, check_sparse};
use cells::types::key::{self, Kind};
use cells::types::patches::{self, Head};
use cells::types::{bitmap, string};
use cells::{ReadControl, TypeError};
use replica::Reader;

/// The most bytes of a bitmap in one answer. As a transaction's reply, they must fit in a message.
const READ_SIZE_MAX: usize = ANSWER_SIZE_MAX - (1 << 20);

/// A longer part of a bitmap is answered without its zeros.
const FILLED_SIZE_MAX: usize = 1 << 20;

/// A string that is being read.
pub(super) enum Bytes<'a, 'r> {
    Value(&'a [u8]),
    Patched(&'a mut Reader<'r>, Head),
    /// A bitmap, with its length.
    Chunks(&'a mut Reader<'r>, usize),
}

/// Returns how a string is stored; a key that is absent counts as a value.
pub(super) fn expect_string(cells: &mut Reader<'_>) -> Result<Kind, CallError> {
    if key::is_absent_or_kind(cells, Kind::String) {
        return Ok(Kind::String);
    }
    match key::kinds(cells)?.map_or(Kind::String, |kinds| kinds.shown) {
        kind @ (Kind::String | Kind::Bitmap) => Ok(kind),
        Kind::Sketch => Err(CallError::IsASketch),
        _ => Err(CallError::WrongType),
    }
}

/// Hands a string to `see`; `None` if there is none.
pub(super) fn with_bytes<T>(
    cells: &mut Reader<'_>,
    kind: Kind,
    see: impl FnOnce(Bytes<'_, '_>) -> Result<T, CallError>,
) -> Result<Option<T>, CallError> {
    if kind == Kind::Bitmap {
        let size = bitmap::size(cells)?;
        return see(Bytes::Chunks(cells, size)).map(Some);
    }
    if patches::has_any(cells)?
        && let Some(head) = Head::of(cells)?
    {
        return see(Bytes::Patched(cells, head)).map(Some);
    }
    string::with_value(cells, |value| value.map(Bytes::Value).map(see).transpose())?
}

/// Returns all of a string. A bitmap that is longer than any value is refused.
pub(super) fn get(cells: &mut Reader<'_>, kind: Kind) -> Result<Option<Vec<u8>>, CallError> {
    if kind == Kind::String {
        return Ok(string::get(cells)?);
    }
    with_bytes(cells, kind, |mut bytes| bytes.read(0..bytes.size()))
}

/// Answers with all of a string.
pub(super) fn answer(cells: &mut Reader<'_>, kind: Kind) -> Result<Outcome, CallError> {
    let found = match kind {
        Kind::String => string::get(cells)?.map(Outcome::Value),
        _ => with_bytes(cells, kind, |mut bytes| bytes.answer(0..bytes.size()))?,
    };
    Ok(found.unwrap_or(Outcome::Nothing))
}

impl Bytes<'_, '_> {
    pub(super) const fn size(&self) -> usize {
        match self {
            Self::Value(value) => value.len(),
            Self::Patched(_, head) => head.size,
            Self::Chunks(_, size) => *size,
        }
    }

    /// Visits pieces of a range, in order and each with its offset. Any other byte is zero.
    pub(super) fn visit(
        &mut self,
        range: Range<usize>,
        mut visit: impl FnMut(usize, &[u8]) -> ReadControl,
    ) -> Result<(), TypeError> {
        let range = range.start..range.end.min(self.size());
        match self {
            _ if range.is_empty() => {}
            Self::Value(value) => _ = visit(range.start, &value[range]),
            Self::Patched(cells, head) => _ = visit(range.start, &head.read(*cells, range)?),
            Self::Chunks(cells, _) => bitmap::visit(*cells, range, visit)?,
        }
        Ok(())
    }

    /// Copies a range; it is zero beyond the end.
    pub(super) fn read(&mut self, range: Range<usize>) -> Result<Vec<u8>, CallError> {
        if range.len() > string::STRING_SIZE_MAX {
            return Err(too_large());
        }
        let (start, mut bytes) = (range.start, vec![0; range.len()]);
        self.visit(range, |offset, piece| {
            bytes[offset - start..][..piece.len()].copy_from_slice(piece);
            ReadControl::Continue
        })?;
        Ok(bytes)
    }

    pub(super) fn bit(&mut self, offset: u64) -> Result<bool, TypeError> {
        let (at, mut byte) = (usize::try_from(offset / 8).unwrap_or(usize::MAX), 0);
        self.visit(at..at.saturating_add(1), |_, piece| {
            byte = piece[0];
            ReadControl::Stop
        })?;
        Ok(byte & 0x80 >> (offset % 8) != 0)
    }

    /// Copies a range within the string, without its zeros.
    pub(super) fn read_sparse(&mut self, range: Range<usize>) -> Result<Sparse, CallError> {
        let (start, mut sparse) = (range.start, Sparse::zeros(range.len()));
        self.visit(range, |offset, piece| {
            sparse.write(offset - start, piece);
            if check_sparse(&sparse).is_ok() { ReadControl::Continue } else { ReadControl::Stop }
        })?;
        check_sparse(&sparse).map(|()| sparse)
    }

    /// Answers with a range within the string.
    pub(super) fn answer(&mut self, range: Range<usize>) -> Result<Outcome, CallError> {
        if range.len() <= FILLED_SIZE_MAX || !matches!(self, Self::Chunks(..)) {
            return self.read(range).map(Outcome::Value);
        }
        if range.len() > READ_SIZE_MAX {
            return Err(too_large());
        }
        self.read_sparse(range).map(Outcome::Sparse)
    }
}

fn too_large() -> CallError {
    CallError::TooLarge { what: "the answer".into() }
}
