//! The totals of a counter's entry, and their encoding.

use codec::{DecodeError, Reader, put_varint};

use crate::types::Fixed;

/// An entry that would exceed this is continued in a new one, so that every amount fits an `i128`.
pub(super) const AMOUNT_MAX: u128 = 1 << 126;
const PLACES: u8 = 17;
/// The number 1, in units of 10^-17.
pub(super) const ONE: u128 = 10u128.pow(17);

/// Flags beside the number of decimal places.
const HIGH: u8 = 0x20;
pub(super) const SUBTRACTED: u8 = 0x40;

/// The totals added and subtracted, in units of 10^-17.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Amounts {
    pub(super) plus: u128,
    pub(super) minus: u128,
}

impl Amounts {
    pub(super) fn join(self, other: Self) -> Self {
        Self { plus: self.plus.max(other.plus), minus: self.minus.max(other.minus) }
    }

    /// What these totals have beyond others.
    pub(super) const fn above(self, floor: Self) -> Self {
        Self {
            plus: self.plus.saturating_sub(floor.plus),
            minus: self.minus.saturating_sub(floor.minus),
        }
    }

    pub(super) fn add(self, amount: Fixed) -> Option<Self> {
        let (plus, minus) = amount.split();
        let sum = Self { plus: self.plus + plus, minus: self.minus + minus };
        (sum.plus <= AMOUNT_MAX && sum.minus <= AMOUNT_MAX).then_some(sum)
    }

    pub(super) fn difference(self) -> i128 {
        let signed = |amount: u128| i128::try_from(amount).expect("amounts are bounded");
        signed(self.plus) - signed(self.minus)
    }

    pub(super) fn put(self, out: &mut Vec<u8>) {
        put_amount(out, self.plus, 0);
        put_amount(out, self.minus, 0);
    }

    #[inline]
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let plus = read_amount(reader.byte()?, reader)?;
        let minus = read_amount(reader.byte()?, reader)?;
        Ok(Self { plus, minus })
    }

    /// Appends the one increment that leads from `before` to these totals.
    pub(super) fn put_step_from(self, before: Self, out: &mut Vec<u8>) {
        match self.above(before) {
            Self { plus, minus: 0 } => put_amount(out, plus, 0),
            Self { plus: 0, minus } => put_amount(out, minus, SUBTRACTED),
            _ => unreachable!("an increment adds or subtracts"),
        }
    }

    /// Reads what [`Self::put_step_from`] wrote, and returns the totals before it.
    #[inline]
    pub(super) fn read_before(mut self, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let tag = reader.byte()?;
        let total = if tag & SUBTRACTED == 0 { &mut self.plus } else { &mut self.minus };
        let before = total.checked_sub(read_amount(tag & !SUBTRACTED, reader)?);
        *total = before.ok_or(DecodeError::Inconsistent("last increment"))?;
        Ok(self)
    }
}

/// Splits an amount into its digits without trailing decimal zeros, and the number of decimal
/// places. Integers are checked first: they are common, and 128-bit division is slow.
fn without_zeros(amount: u128) -> (u128, u8) {
    let whole = if amount == 0 { 0 } else { amount / ONE };
    if whole * ONE == amount {
        return (whole, 0);
    }
    let (mut digits, mut places) = (amount, PLACES);
    while digits.is_multiple_of(10) {
        digits /= 10;
        places -= 1;
    }
    (digits, places)
}

/// Most amounts are integers, so trailing zeros are left out: one byte holds the number of decimal
/// places.
fn put_amount(out: &mut Vec<u8>, amount: u128, flags: u8) {
    let (digits, places) = without_zeros(amount);
    let high = u64::try_from(digits >> 64).expect("half of 128 bits");
    let low = u64::try_from(digits & u128::from(u64::MAX)).expect("half of 128 bits");
    out.push(places | flags | if high > 0 { HIGH } else { 0 });
    put_varint(out, low);
    if high > 0 {
        put_varint(out, high);
    }
}

#[inline]
fn read_amount(tag: u8, reader: &mut Reader<'_>) -> Result<u128, DecodeError> {
    let low = reader.varint()?;
    if tag == 0 {
        return Ok(u128::from(low) * ONE);
    }
    let high = if tag & HIGH > 0 { reader.varint()? } else { 0 };
    let places = tag & !HIGH;
    let zeros = PLACES.checked_sub(places).ok_or(DecodeError::Unknown("number of places"))?;
    let digits = u128::from(high) << 64 | u128::from(low);
    let unit = if zeros == PLACES { ONE } else { 10u128.pow(u32::from(zeros)) };
    let amount = digits.checked_mul(unit);
    amount.filter(|amount| *amount <= AMOUNT_MAX).ok_or(DecodeError::Limit("amount"))
}
