//! Point operations: one value is read, overwritten or incremented, without options.
//!
//! A replica runs them on the row itself, if the key has nothing else.

use cells::types::Item;

use crate::{Bytes, Lifetime, Operation, Outcome, SetCondition};

/// An operation on a single value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PointOperation<'a> {
    /// Reads the value.
    Read(Item<'a>),
    /// Overwrites the value, without an expiry.
    Write(Item<'a>, &'a [u8]),
    /// Increments the string.
    Add(i64),
}

/// The result of a point operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PointResult<'a> {
    /// The value read; `None` if it is absent.
    Read(Option<&'a [u8]>),
    /// The value was written.
    Written {
        /// There was no value before.
        is_new: bool,
    },
    /// The value after an increment.
    Sum(i64),
}

impl<'a> PointOperation<'a> {
    /// Returns the equivalent point operation, if there is one.
    #[must_use]
    #[inline]
    pub fn of(operation: &'a Operation<impl Bytes>) -> Option<Self> {
        Some(match operation {
            Operation::Get => Self::Read(Item::String),
            Operation::Set {
                value,
                lifetime: Lifetime::Forever,
                condition: SetCondition::Always,
            } => Self::Write(Item::String, value),
            Operation::Increment { by } => Self::Add(*by),
            Operation::MapGet { fields } => Self::Read(Item::Field(only(fields)?)),
            Operation::MapSet { fields } => {
                let (field, value) = only(fields)?;
                Self::Write(Item::Field(field), value)
            }
            Operation::SetContains { members } => Self::Read(Item::Member(only(members)?)),
            Operation::SetAdd { members } => Self::Write(Item::Member(only(members)?), &[]),
            _ => return None,
        })
    }

    /// Returns the item that it reads or writes.
    #[must_use]
    pub const fn item(self) -> Item<'a> {
        match self {
            Self::Read(item) | Self::Write(item, _) => item,
            Self::Add(_) => Item::String,
        }
    }

    /// Returns whether it changes the value.
    #[must_use]
    pub const fn is_write(self) -> bool {
        !matches!(self, Self::Read(_))
    }

    /// Converts a result to the outcome of the equivalent [`Operation`].
    #[must_use]
    #[inline]
    pub fn outcome(self, result: PointResult<'_>) -> Outcome {
        match (self.item(), result) {
            (Item::String, PointResult::Read(found)) => {
                found.map_or(Outcome::Nothing, |value| Outcome::Value(value.to_vec()))
            }
            (Item::Field(_), PointResult::Read(found)) => {
                Outcome::Optionals(vec![found.map(<[u8]>::to_vec)])
            }
            (Item::Member(_) | Item::Scored(_), PointResult::Read(found)) => {
                Outcome::Integers(vec![i64::from(found.is_some())])
            }
            (Item::String, PointResult::Written { .. }) => Outcome::Done,
            (_, PointResult::Written { is_new }) => Outcome::Integer(i64::from(is_new)),
            (_, PointResult::Sum(sum)) => Outcome::Integer(sum),
        }
    }
}

const fn only<T>(all: &[T]) -> Option<&T> {
    if let [one] = all { Some(one) } else { None }
}
