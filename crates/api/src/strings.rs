//! What can be done with a string beyond reading and writing it whole.

use codec::{Coded, DecodeError, Reader, coded_enum, coded_struct};

use crate::{Lifetime, SealedContext, SetCondition};

/// One operation on a string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StringOperation {
    /// Writes the string: `Optionals` of what was there.
    Exchange {
        /// The value.
        value: Vec<u8>,
        /// How the expiry changes.
        lifetime: Lifetime,
        /// The condition for writing.
        condition: SetCondition,
    },
    /// Writes over exactly the versions that a client was shown, or removes them: `Done`. Versions
    /// that it was not shown stay beside the new one.
    Resolve {
        /// The value; none removes.
        value: Option<Vec<u8>>,
        /// How the expiry changes.
        lifetime: Lifetime,
        /// The context of the client's read.
        context: SealedContext,
    },
    /// Deletes the string: `Value` of what was there, or `Nothing`.
    Take,
    /// Writes or removes the string if it is as expected: `Done`; else `Value` of what it is
    /// instead, or `Nothing`.
    IfEqual {
        /// What it must be.
        expected: Vec<u8>,
        /// What is written; without it the key is removed.
        then: Option<(Vec<u8>, Lifetime)>,
    },
    /// Changes the expiry: `Value`, or `Nothing`.
    Touch {
        /// How the expiry changes.
        lifetime: Lifetime,
    },
    /// Some of the bytes: `Value`, empty when there are none.
    Range {
        /// The first; negative ones count from the end.
        start: i64,
        /// The last.
        end: i64,
    },
    /// Adds bytes at the end: `Integer` of the new size.
    Append {
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// Writes over bytes, with zeros in any gap: `Integer` of the new size.
    Overwrite {
        /// Where.
        offset: u64,
        /// The bytes; none change nothing.
        bytes: Vec<u8>,
    },
    /// Adds to the decimal number that the string is: `Value`.
    IncrementDecimal {
        /// How much, as it was written.
        by: Vec<u8>,
    },
    /// Whether a bit is set: `Integer`.
    GetBit {
        /// Which.
        offset: u64,
    },
    /// Sets or clears a bit: `Integer` of what it was.
    SetBit {
        /// Which.
        offset: u64,
        /// What it becomes.
        bit: Bit,
    },
    /// How many bits are set: `Integer`.
    CountBits {
        /// Where.
        range: Option<BitRange>,
    },
    /// Where the first bit of a kind is: `Integer`, -1 for none.
    FindBit {
        /// Which kind.
        bit: Bit,
        /// The first offset. Without `end`, bits past the string count as clear.
        start: Option<i64>,
        /// The last offset.
        end: Option<i64>,
        /// The unit of the offsets.
        unit: BitUnit,
    },
    /// Reads and writes bit fields: `Fields`.
    BitFields {
        /// What to do, in order.
        steps: Vec<FieldStep>,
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
    13 => IfEqual { expected, then },
});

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

/// Part of a string of bits, both ends included; negative ones count from the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BitRange {
    /// The first.
    pub start: i64,
    /// The last.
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
    /// How many bits: 1 to 64, 63 without a sign.
    pub width: u8,
    /// The first bit.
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
    /// Reads.
    Get(Field),
    /// Writes, and answers what was there.
    Set(Field, i64, BitOverflow),
    /// Adds, and answers the sum.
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
    /// It loses its highest bits.
    Wrap,
    /// It becomes the nearest one that fits.
    Saturate,
    /// Nothing is written, and nothing answered.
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
