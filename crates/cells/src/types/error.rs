//! Why a command on a data type was refused.

use thiserror::Error;

use super::stream::StreamError;
use super::text::TextError;
use crate::Family;

/// Why a command was refused. Nothing was changed; a draft that was handed in is to be dropped.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TypeError {
    /// The underlying read failed.
    #[error("reading failed: {0}")]
    Read(String),
    /// A stream command failed.
    #[error(transparent)]
    Stream(#[from] StreamError),
    /// A command on a text failed.
    #[error(transparent)]
    Text(#[from] TextError),
    /// A payload or column is not of the format of its family.
    #[error("a cell of family {0:?} holds bytes of no known format")]
    Malformed(Family),
    /// The value is not an integer of 64 bits.
    #[error("value is not an integer or out of range")]
    NotAnInteger,
    /// The value is not a number.
    #[error("value is not a valid float")]
    NotANumber,
    /// The integer would leave its range.
    #[error("increment or decrement would overflow")]
    Overflow,
    /// The number would leave the range of floats.
    #[error("increment would produce NaN or Infinity")]
    NotFinite,
    /// The write would exceed the register's sibling limit.
    #[error("{count} concurrent values, at most {limit}: resolve them with their context")]
    Siblings {
        /// The number of siblings after the write.
        count: usize,
        /// The maximum number of siblings.
        limit: usize,
    },
    /// Repeated inserts at one spot have made the list position too long.
    #[error("too many insertions at this position of the list: rewrite the list")]
    PositionTooLong,
    /// The index is outside the list.
    #[error("index out of range")]
    NoSuchIndex,
    /// The string would grow beyond its limit.
    #[error("string exceeds maximum allowed size")]
    TooLong,
    /// The answer would grow beyond its limit.
    #[error("the answer exceeds the maximum allowed size")]
    AnswerTooLarge,
}
