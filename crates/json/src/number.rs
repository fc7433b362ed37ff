//! Numbers, and the sums by which concurrent increments add up.
//!
//! An increment computes its result as Redis does, and adds the step from the exact present value
//! to that result to its writer's sum. Steps have a fixed point, so their order does not matter.

use std::fmt::NumBuffer;

use api::{JsonError, JsonOperator};
use cells::types::Fixed;

/// A number of a document. An integer above `i64::MAX` is stored exactly, and computes as a float.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Number {
    /// One that is written without a point and an exponent.
    Integer(i64),
    /// Any other. It is finite.
    Float(f64),
}

/// What one writer has added to a number.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sum {
    pub(crate) count: u64,
    /// In units of the last place of a [`Fixed`].
    pub(crate) total: i128,
    /// `None` while all its results are integers.
    pub(crate) last: Option<LastFloat>,
}

/// A result that may have more places than a sum keeps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastFloat {
    /// How many increments of all writers it includes.
    pub(crate) count: u64,
    pub(crate) result: f64,
}

impl Number {
    /// Reads a canonical text.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let text = str::from_utf8(text).ok()?;
        let float = || text.parse().ok().filter(|it: &f64| it.is_finite()).map(Self::Float);
        text.parse().ok().map(Self::Integer).or_else(float)
    }

    pub(crate) fn print(self, out: &mut Vec<u8>) {
        match self {
            Self::Integer(it) => {
                out.extend_from_slice(it.format_into(&mut NumBuffer::new()).as_bytes());
            }
            Self::Float(it) => {
                let start = out.len();
                serde_json::to_writer(&mut *out, &it).expect("any number can be printed");
                if let Some(sign) = out[start..].iter().position(|byte| *byte == b'+') {
                    out.remove(start + sign);
                }
            }
        }
    }

    pub(crate) fn text(self) -> Vec<u8> {
        let mut text = Vec::new();
        self.print(&mut text);
        text
    }

    pub(crate) const fn to_float(self) -> f64 {
        match self {
            Self::Integer(integer) => integer as f64,
            Self::Float(float) => float,
        }
    }

    /// Its units as a [`Fixed`], if it fits one.
    pub(crate) fn units(self) -> Option<i128> {
        match self {
            Self::Integer(integer) => Some(Fixed::from_integer(integer).units()),
            Self::Float(float) => Fixed::from_float(float).map(Fixed::units),
        }
    }

    pub(crate) fn apply(self, operator: JsonOperator, operand: Self) -> Result<Self, JsonError> {
        if let (Self::Integer(left), Self::Integer(right)) = (self, operand) {
            let result = match operator {
                JsonOperator::Add => left.checked_add(right),
                JsonOperator::Multiply => left.checked_mul(right),
                JsonOperator::Power => right.try_into().ok().and_then(|it| left.checked_pow(it)),
            };
            return result.map(Self::Integer).ok_or(JsonError::Overflow);
        }
        let result = match operator {
            JsonOperator::Add => self.to_float() + operand.to_float(),
            JsonOperator::Multiply => self.to_float() * operand.to_float(),
            JsonOperator::Power => self.to_float().powf(operand.to_float()),
        };
        if result.is_finite() { Ok(Self::Float(result)) } else { Err(JsonError::NotFinite) }
    }

    /// The units of this number with its increments, which may be beyond the range.
    pub(crate) fn units_with(self, sums: &[Sum]) -> Option<i128> {
        Some(sums.iter().map(|sum| sum.total).fold(self.units()?, i128::saturating_add))
    }

    /// This number with its increments. A merged one stops at the ends of the range.
    pub(crate) fn with(self, sums: &[Sum]) -> Self {
        let Some(units) = self.units_with(sums).filter(|_| !sums.is_empty()) else { return self };
        let floats = || sums.iter().filter_map(|sum| sum.last);
        let count = count_of(sums);
        if let Some(last) = floats().find(|last| last.count == count) {
            // No increment was concurrent with it.
            return Self::Float(last.result);
        }
        let total = Fixed::of_units(units);
        let integer = total.to_integer().filter(|_| floats().next().is_none());
        integer.map_or_else(|| Self::Float(total.to_float()), Self::Integer)
    }
}

pub(crate) fn count_of(sums: &[Sum]) -> u64 {
    sums.iter().map(|sum| sum.count).fold(0, u64::saturating_add)
}

/// Whether the canonical text of a number is that of an integer.
pub(crate) fn is_integer(text: &[u8]) -> bool {
    !text.iter().any(|byte| matches!(byte, b'.' | b'e'))
}
