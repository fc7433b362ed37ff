//! A row as small groups and leaves store it: two bytes of header, its column and its value.
//!
//! ```text
//! record  shared 3 bits, column length 5 bits | age 2 bits, value length + 1 (0: removed) 6 bits
//!         | [column length] | [value length + 1] | column | value
//! length  1 B, or 255 and 4 B; present if its bits in the header are all set
//! ```
//!
//! Neighbouring rows mostly begin alike, with their writer and the upper bytes of a time. So their
//! container keeps one such beginning, its *reference*, and a short value leaves out what it shares
//! with that. A value that shares nothing is stored whole: no format is assumed.

use super::{Epoch, LOADED};
use crate::splice::Splice;

/// The first bytes of some value.
pub(super) type Reference = [u8; 16];

/// A longer value gains little, and is read where it is.
const PACKED_SIZE_MAX: usize = 80;
/// A header counts the shared bytes beyond these.
const SHARED_BASE: usize = 9;

const COLUMN_BITS: u8 = 0x1f;
const VALUE_BITS: u8 = 0x3f;

/// Room for a value that is put together.
#[derive(Debug)]
pub(crate) struct Unpacked([u8; PACKED_SIZE_MAX]);

impl Default for Unpacked {
    fn default() -> Self {
        Self([0; PACKED_SIZE_MAX])
    }
}

/// When a row last changed, relative to the epoch of its container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Age {
    /// A table has it.
    Clean,
    /// In an earlier epoch that was not flushed. One checkpoint takes all of those, so it counts as
    /// the one just before.
    Earlier,
    /// In the container's epoch.
    Latest,
    /// It was added in that epoch, and no table had it then.
    New,
}

impl Age {
    #[inline]
    pub(super) const fn of(epoch: Epoch, container: Epoch) -> Self {
        if epoch == LOADED {
            Self::Clean
        } else if epoch == container {
            Self::Latest
        } else {
            Self::Earlier
        }
    }

    #[inline]
    pub(super) const fn epoch(self, container: Epoch) -> Epoch {
        match self {
            Self::Clean => LOADED,
            Self::Earlier => container.saturating_sub(1),
            Self::Latest | Self::New => container,
        }
    }

    const fn of_byte(byte: u8) -> Self {
        match byte >> 6 {
            0 => Self::Clean,
            1 => Self::Earlier,
            2 => Self::Latest,
            _ => Self::New,
        }
    }
}

/// A row, borrowed from its container or about to be written to one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Record<'a> {
    pub(super) age: Age,
    /// 0 if the value is whole.
    shared: u8,
    pub(super) column: &'a [u8],
    /// The value without what it shares; `None` for a tombstone.
    pub(super) rest: Option<&'a [u8]>,
}

/// The beginning of a value that is worth packing. Columns of one byte hold strings and metadata,
/// which every command reads, and are never packed.
#[inline]
pub(super) fn beginning(column_len: usize, value: Option<&[u8]>) -> Option<&Reference> {
    value.filter(|value| column_len > 1 && value.len() <= PACKED_SIZE_MAX)?.first_chunk()
}

#[expect(clippy::inline_always, reason = "a call costs as much as the parsing")]
impl<'a> Record<'a> {
    #[inline]
    pub(super) const fn whole(age: Age, column: &'a [u8], value: Option<&'a [u8]>) -> Self {
        Self { age, shared: 0, column, rest: value }
    }

    /// Leaves out what a whole value's [`beginning`] shares with a reference.
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "at most 16 bytes are shared")]
    pub(super) fn pack(&mut self, beginning: &Reference, reference: &Reference) {
        let differing = u128::from_le_bytes(*beginning) ^ u128::from_le_bytes(*reference);
        let count = differing.trailing_zeros() as usize / 8;
        if count > SHARED_BASE {
            self.shared = (count - SHARED_BASE) as u8;
            self.rest = self.rest.map(|value| &value[count..]);
        }
    }

    pub(super) const fn is_packed(&self) -> bool {
        self.shared > 0
    }

    /// Returns the whole value.
    #[inline(always)]
    pub(super) fn value(&self, reference: &Reference, room: &'a mut Unpacked) -> Option<&'a [u8]> {
        let rest = self.rest?;
        if !self.is_packed() {
            return Some(rest);
        }
        let count = SHARED_BASE + usize::from(self.shared);
        room.0[..reference.len()].copy_from_slice(reference);
        let value = &mut room.0[..count + rest.len()];
        value[count..].copy_from_slice(rest);
        Some(value)
    }

    /// Takes the first record off some; `None` if there are none.
    #[inline(always)]
    pub(super) fn take(data: &mut &'a [u8]) -> Option<Self> {
        let (&[first, second], mut body) = data.split_first_chunk()?;
        let mut length = |byte: u8, bits: u8| {
            if byte & bits == bits { take_length(&mut body) } else { usize::from(byte & bits) }
        };
        let column_len = length(first, COLUMN_BITS);
        let value_code = length(second, VALUE_BITS);
        let (column, body) = body.split_at(column_len);
        let (rest, after) = body.split_at(value_code.saturating_sub(1));
        *data = after;
        let rest = (value_code > 0).then_some(rest);
        Some(Self { age: Age::of_byte(second), shared: first >> 5, column, rest })
    }

    #[inline]
    pub(super) fn size(&self) -> usize {
        let beyond = |len, bits| if len < usize::from(bits) { 0 } else { length_size(len) };
        let head =
            2 + beyond(self.column.len(), COLUMN_BITS) + beyond(self.value_code(), VALUE_BITS);
        head + self.column.len() + self.rest.map_or(0, <[u8]>::len)
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let short = |len: usize, bits: u8| len.min(bits.into()).to_le_bytes()[0];
        let column_bits = short(self.column.len(), COLUMN_BITS);
        let value_bits = short(self.value_code(), VALUE_BITS);
        out.extend([self.shared << 5 | column_bits, (self.age as u8) << 6 | value_bits]);
        if column_bits == COLUMN_BITS {
            put_length(out, self.column.len());
        }
        if value_bits == VALUE_BITS {
            put_length(out, self.value_code());
        }
        out.extend_from_slice(self.column);
        if let Some(rest @ [_, ..]) = self.rest {
            out.extend_from_slice(rest);
        }
    }

    /// Whether it can [overwrite](Self::overwrite) a record with the same column.
    #[inline]
    pub(super) fn fits(&self, other: &Record<'_>) -> bool {
        self.value_code() == other.value_code()
    }

    #[inline]
    pub(super) fn overwrite(&self, record: &mut [u8]) {
        let rest = self.rest.unwrap_or_default();
        let (head, value) = record.split_at_mut(record.len() - rest.len());
        head[1] = (self.age as u8) << 6 | head[1] & VALUE_BITS;
        head[0] = self.shared << 5 | head[0] & COLUMN_BITS;
        value.copy_from_slice(rest);
    }

    #[inline]
    fn value_code(&self) -> usize {
        self.rest.map_or(0, |rest| rest.len() + 1)
    }
}

/// Changes the long value of the last record, which begins at `start`, in its container's epoch.
pub(super) fn splice_last(data: &mut Vec<u8>, start: usize, splice: &Splice<'_>) {
    let mut after = &data[start..];
    let record = Record::take(&mut after).expect("a record begins there");
    assert!(after.is_empty() && length_size(record.value_code() - splice.range.len()) > 1);
    let value_at = data.len() + 1 - record.value_code();
    let column_at = value_at - record.column.len();
    if record.age != Age::New {
        data[start + 1] = (Age::Latest as u8) << 6 | VALUE_BITS;
    }
    splice.apply(data, value_at);
    let code = u32::try_from(data.len() + 1 - value_at).expect("rows are shorter than 4 GB");
    data[column_at - size_of::<u32>()..column_at].copy_from_slice(&code.to_le_bytes());
}

/// Makes a record a tombstone where it lies. Returns how many bytes at its end are left over.
#[inline(never)]
pub(super) fn bury(data: &mut [u8], age: Age) -> usize {
    let held = Record::take(&mut &*data).expect("it is a record");
    let column_len = held.column.len();
    let column_end = data.len() - held.rest.map_or(0, <[u8]>::len);
    let size = Record::whole(age, held.column, None).size();
    // The length of a long value lay before the column.
    if size < column_end {
        data.copy_within(column_end - column_len..column_end, size - column_len);
    }
    data[0] &= COLUMN_BITS;
    data[1] = (age as u8) << 6;
    data.len() - size
}

/// Prepares the record at the start of `data` for a later epoch of its container.
#[inline]
pub(super) fn grow_older(data: &mut [u8], container: Epoch, flushed: Epoch) {
    let is_clean = Age::of_byte(data[1]).epoch(container) <= flushed;
    let age = if is_clean { Age::Clean } else { Age::Earlier };
    data[1] = (age as u8) << 6 | data[1] & VALUE_BITS;
}

pub(super) const fn length_size(len: usize) -> usize {
    if len < u8::MAX as usize { 1 } else { 5 }
}

#[inline]
pub(super) fn put_length(out: &mut Vec<u8>, len: usize) {
    let short = u8::try_from(len).unwrap_or(u8::MAX);
    out.push(short);
    if short == u8::MAX {
        out.extend(u32::try_from(len).expect("rows are shorter than 4 GB").to_le_bytes());
    }
}

#[inline]
pub(super) fn take_length(data: &mut &[u8]) -> usize {
    let (len, rest) = match **data {
        [short, ref rest @ ..] if short < u8::MAX => (usize::from(short), rest),
        [u8::MAX, a, b, c, d, ref rest @ ..] => {
            std::hint::cold_path();
            (u32::from_le_bytes([a, b, c, d]) as usize, rest)
        }
        _ => unreachable!("a length is whole"),
    };
    *data = rest;
    len
}

/// Compares two columns. Those of one group mostly differ in length or in their last byte, which
/// saves calling `memcmp`.
#[inline]
pub(super) fn is_same(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len() && one.last() == other.last() && (one.len() == 1 || one == other)
}
