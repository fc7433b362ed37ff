//! Estimates the memory size of an outcome, to bound replies.

pub use cells::types::ANSWER_SIZE_MAX;

use crate::Outcome;

/// What an element of a list takes besides its bytes.
const ELEMENT_SIZE: usize = 32;

/// Up to this size an answer is kept also when its transaction has reached [`ANSWER_SIZE_MAX`].
pub const SHORT_ANSWER_SIZE_MAX: usize = 1 << 10;

impl Outcome {
    /// Returns about how many bytes it holds.
    #[must_use]
    pub fn size(&self) -> usize {
        fn all<T>(elements: &[T], size: impl Fn(&T) -> usize) -> usize {
            elements.iter().map(|element| ELEMENT_SIZE + size(element)).sum()
        }
        match self {
            Self::Value(value) => value.len(),
            Self::Values(values) => all(values, Vec::len),
            Self::Optionals(values) => all(values, |value| value.as_ref().map_or(0, Vec::len)),
            Self::Pairs(pairs) => all(pairs, |(field, value)| field.len() + value.len()),
            Self::Scored(members) => all(members, |(member, _)| member.len()),
            Self::Keys { keys, .. } => all(keys, |(key, _)| key.len()),
            Self::Stream(outcome) => outcome.size(),
            Self::Batch(outcomes) => all(outcomes, Self::size),
            Self::Siblings(siblings) => {
                let shown = siblings.value.as_ref().map_or(0, Vec::len);
                shown + all(&siblings.versions, |version| version.value.len())
            }
            Self::Integers(numbers) => all(numbers, |_| 0),
            Self::Fields(numbers) => all(numbers, |_| 0),
            Self::Scores(scores) => all(scores, |_| 0),
            Self::Done
            | Self::Nothing
            | Self::Text(_)
            | Self::Integer(_)
            | Self::Rank(..)
            | Self::Expiry(_)
            | Self::Failed(_) => 0,
        }
    }
}
