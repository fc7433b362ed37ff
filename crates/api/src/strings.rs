//! String operations other than plain get, set and integer increment.

use cells::types::bitmap::CHUNK_SIZE;
pub use cells::types::bitmap::Sparse;
use cells::types::bloom::Filter;
use codec::{Coded, DecodeError, Reader, Slices, coded_enum, coded_struct};

use crate::{ANSWER_SIZE_MAX, CallError, Lifetime, SealedContext, SetCondition};

/// One operation on a string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StringOperation {
    /// Writes the string. Returns the previous value as `Optionals`.
    Exchange {
        /// The value.
        value: Vec<u8>,
        /// How the expiry changes.
        lifetime: Lifetime,
        /// The condition for writing.
        condition: SetCondition,
    },
    /// Overwrites or removes exactly the versions that a client has read; the others stay as
    /// siblings. Returns the client's next context as `Value`, or `Done` for a removal.
    Resolve {
        /// The new value; `None` removes the versions.
        value: Option<Vec<u8>>,
        /// How the expiry changes.
        lifetime: Lifetime,
        /// The context of the client's read.
        context: SealedContext,
    },
    /// Deletes the string. Returns the previous value as `Value`, or `Nothing`.
    Take,
    /// Compare-and-set: writes or removes the string if it passes a test. Returns `Done`, or else
    /// the actual value as `Value`, or `Nothing` if the key does not exist.
    CompareAndSet {
        /// What the string must be, or not be.
        test: ValueTest,
        /// The new value and expiry; `None` removes the key.
        then: Option<(Vec<u8>, Lifetime)>,
        /// Whether the previous value is returned as `Optionals`, in place of `Done`.
        returns_old: bool,
    },
    /// Changes the expiry. Returns the string as `Value`, or `Nothing`.
    Touch {
        /// How the expiry changes.
        lifetime: Lifetime,
    },
    /// Returns a substring as `Value`, which may be empty, or as `Sparse`.
    Range {
        /// The first byte offset; negative ones count from the end.
        start: i64,
        /// The last byte offset, inclusive.
        end: i64,
    },
    /// Appends bytes. Returns the new length as `Integer`.
    Append {
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// Overwrites bytes, padding any gap with zeros. Returns the new length as `Integer`.
    Overwrite {
        /// The byte offset to write at.
        offset: u64,
        /// The bytes; if empty, nothing changes.
        bytes: Vec<u8>,
    },
    /// Increments the string as a decimal number. Returns the new value as `Value`.
    IncrementDecimal {
        /// The increment, as the client's text.
        by: Vec<u8>,
    },
    /// Returns one bit as `Integer`.
    GetBit {
        /// The bit offset.
        offset: u64,
    },
    /// Sets or clears a bit. Returns its previous value as `Integer`.
    SetBit {
        /// The bit offset.
        offset: u64,
        /// The new value.
        bit: Bit,
    },
    /// Returns the number of set bits as `Integer`.
    CountBits {
        /// The range to count in; `None` for the whole string.
        range: Option<BitRange>,
    },
    /// Returns the offset of the first matching bit as `Integer`; -1 if there is none.
    FindBit {
        /// The bit value to search for.
        bit: Bit,
        /// The first offset. Without `end`, bits past the string count as clear.
        start: Option<i64>,
        /// The last offset.
        end: Option<i64>,
        /// The unit of the offsets.
        unit: BitUnit,
    },
    /// Reads and writes bit fields. Returns `Fields`.
    BitFields {
        /// The subcommands, in order.
        steps: Vec<FieldStep>,
    },
    /// Returns the length in bytes as `Integer`.
    Length,
    /// Returns the string as it is stored: as `Bitmap`, as `Value`, or `Nothing`.
    Stored,
    /// Replaces the key, of any type, with a bitmap that has no expiry. Returns `Done`.
    SetBitmap {
        /// The bytes; none delete the key.
        value: Sparse,
    },
    /// Returns as `Fields` whether a Bloom filter may have each of the first items; `Nothing`
    /// without a filter.
    FindItems {
        /// What is looked for.
        items: Items,
    },
    /// Adds the first items to a Bloom filter. Returns as `Fields` whether each was absent, or
    /// `None` if there was no room; `Nothing` without a filter.
    AddItems {
        /// What is added.
        items: Items,
        /// What is created if there is no filter.
        new: Option<Filter>,
    },
    /// Sets the bits that are set in some bytes, and clears none. Returns `Done`.
    SetBits {
        /// The byte offset of the first.
        offset: u64,
        /// The bytes.
        bytes: Vec<u8>,
    },
}
coded_enum!(StringOperation {
    0 => Exchange { value, lifetime, condition },
    1 => Take,
    2 => Touch { lifetime },
    3 => Range { start, end },
    4 => Append { bytes },
    5 => Overwrite { offset, bytes },
    6 => IncrementDecimal { by },
    7 => GetBit { offset = read_bit_offset },
    8 => SetBit { offset = read_bit_offset, bit },
    9 => CountBits { range },
    10 => FindBit { bit, start, end, unit },
    11 => BitFields { steps },
    12 => Resolve { value, lifetime, context },
    13 => CompareAndSet { test, then, returns_old },
    14 => Length,
    15 => Stored,
    16 => SetBitmap { value },
    17 => FindItems { items },
    18 => AddItems { items, new },
    19 => SetBits { offset, bytes },
});

/// Items for a Bloom filter, of which an operation takes at least the first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Items {
    /// The items.
    pub all: Slices,
    /// No further item is taken once the bits of the earlier ones lie in so many chunks.
    pub chunks_count_max: usize,
}
coded_struct!(Items { all, chunks_count_max });

/// A comparison with a string. A key that does not exist differs from every value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValueTest {
    /// The value, or its [`digest_of`].
    pub given: Vec<u8>,
    /// Whether that is a digest.
    pub is_digest: bool,
    /// Whether the string must match it, or differ.
    pub wants_equal: bool,
}
coded_struct!(ValueTest { given, is_digest, wants_equal });

impl ValueTest {
    /// Passes only this value.
    #[must_use]
    pub const fn equal_to(given: Vec<u8>) -> Self {
        Self { given, is_digest: false, wants_equal: true }
    }

    /// Whether a key with this value, or without one, passes.
    #[must_use]
    pub fn passes(&self, value: Option<&[u8]>) -> bool {
        let is_equal = value.is_some_and(|value| {
            if self.is_digest {
                self.given.eq_ignore_ascii_case(digest_of(value).as_bytes())
            } else {
                self.given == value
            }
        });
        is_equal == self.wants_equal
    }
}

/// The reply of `DIGEST`.
#[must_use]
pub fn digest_of(value: &[u8]) -> String {
    format!("{:016x}", xxhash_rust::xxh3::xxh3_64(value))
}

/// Checks that the chunks of a bitmap fit in one message, with their numbers and its envelope.
///
/// # Errors
/// `TooLarge`.
pub fn check_sparse(value: &Sparse) -> Result<(), CallError> {
    const CHUNKS_COUNT_MAX: usize = (ANSWER_SIZE_MAX - (1 << 20)) / (CHUNK_SIZE + 8);
    if value.chunks().len() > CHUNKS_COUNT_MAX {
        return Err(CallError::TooLarge { what: "the bitmap".into() });
    }
    Ok(())
}

/// A bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bit {
    /// 0.
    Clear,
    /// 1.
    Set,
}
coded_enum!(Bit { 0 => Clear, 1 => Set });

/// The unit of bitmap offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BitUnit {
    /// Bytes.
    Byte,
    /// Bits.
    Bit,
}
coded_enum!(BitUnit { 0 => Byte, 1 => Bit });

/// An inclusive range of a bitmap; negative offsets count from the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BitRange {
    /// The first offset.
    pub start: i64,
    /// The last offset.
    pub end: i64,
    /// The unit of both offsets.
    pub unit: BitUnit,
}
coded_struct!(BitRange { start, end, unit });

/// An integer bit field, most significant bit first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field {
    /// Whether it has a sign.
    pub sign: Sign,
    /// The width in bits: 1 to 64, or 1 to 63 if unsigned.
    pub width: u8,
    /// The offset of the first bit.
    pub offset: u64,
}

/// Whether a number has a sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sign {
    /// Two's complement.
    Signed,
    /// Non-negative.
    Unsigned,
}
coded_enum!(Sign { 0 => Unsigned, 1 => Signed });

/// One subcommand of `BITFIELD`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldStep {
    /// Reads the field.
    Get(Field),
    /// Writes the field and returns its previous value.
    Set(Field, i64, BitOverflow),
    /// Increments the field and returns its new value.
    Add(Field, i64, BitOverflow),
}
coded_enum!(FieldStep {
    0 => Get(field),
    1 => Set(field, value, overflow),
    2 => Add(field, by, overflow),
});

/// How a bit field overflows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BitOverflow {
    /// The value wraps around.
    Wrap,
    /// The value is clamped to the field's range.
    Saturate,
    /// Nothing is written, and the result is `None`.
    Fail,
}
coded_enum!(BitOverflow { 0 => Wrap, 1 => Saturate, 2 => Fail });

impl Coded for Field {
    fn put(&self, out: &mut Vec<u8>) {
        self.sign.put(out);
        out.push(self.width);
        self.offset.put(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (sign, width) = (Sign::read(reader)?, reader.byte()?);
        let width_max = if sign == Sign::Signed { 64 } else { 63 };
        if width == 0 || width > width_max {
            return Err(DecodeError::Limit("width"));
        }
        Ok(Self { sign, width, offset: read_bit_offset(reader)? })
    }
}

/// Reads a bit offset, which must lie within the maximum string size.
fn read_bit_offset(reader: &mut Reader<'_>) -> Result<u64, DecodeError> {
    u32::read(reader).map(u64::from)
}
