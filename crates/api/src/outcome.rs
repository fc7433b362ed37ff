//! The result of a call, its encoding, and its size in memory, by which replies are bounded.

use causality::Millis;
pub use cells::types::ANSWER_SIZE_MAX;
use codec::{DecodeError, Reader, coded_enum};

use crate::batch::read_part;
use crate::bounded::BoundedInfo;
use crate::streams::StreamOutcome;
use crate::{CallError, ConflictPage, Position, Score, SealedContext, Siblings, Sparse};

/// The memory overhead of one element of an outcome, in bytes.
const ELEMENT_SIZE: usize = 32;

/// A reply up to this size is kept even if its transaction has reached [`ANSWER_SIZE_MAX`].
pub const SHORT_ANSWER_SIZE_MAX: usize = 1 << 10;

/// The result of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Success, without a value.
    Done,
    /// There is no value, or nothing was done.
    Nothing,
    /// A string.
    Value(Vec<u8>),
    /// Stands for a long `Value` that was read from a bitmap. It has the [size](Self::size) of that
    /// value, but takes the memory only when it is [filled](Self::fill), after it has been charged.
    Sparse(Sparse),
    /// A bitmap, for those who need no zeros.
    Bitmap(Sparse),
    /// The type of a key.
    Type(KeyType),
    /// A number.
    Integer(i64),
    /// Numbers, such as one per requested member or field.
    Integers(Vec<i64>),
    /// Strings.
    Values(Vec<Vec<u8>>),
    /// One string per requested item; `None` where it is absent.
    Optionals(Vec<Option<Vec<u8>>>),
    /// Fields and values.
    Pairs(Vec<(Vec<u8>, Vec<u8>)>),
    /// Numbers that may be missing, as those of `BITFIELD` on overflow.
    Fields(Vec<Option<i64>>),
    /// One score per requested member; `None` where it is absent.
    Scores(Vec<Option<Score>>),
    /// Members with their scores.
    Scored(Vec<(Vec<u8>, Score)>),
    /// A member's rank and score.
    Rank(u64, Score),
    /// When the key expires; `None` if it never does.
    Expiry(Option<Millis>),
    /// Keys of a shard.
    Keys {
        /// Each key with its type.
        keys: Vec<(Vec<u8>, KeyType)>,
        /// The next scan position; `None` at the end of the shard.
        next: Option<Position>,
    },
    /// Conflicts of a shard.
    Conflicts(Box<ConflictPage>),
    /// The outcome of each operation of a batch.
    Batch(Vec<Self>),
    /// A string with every live version of it.
    Siblings(Siblings),
    /// The result of a stream operation.
    Stream(Box<StreamOutcome>),
    /// A text with its context.
    Text {
        /// The text.
        text: String,
        /// Names its characters.
        context: SealedContext,
    },
    /// The result of editing a text.
    Edited {
        /// The number of characters, with the edits of others.
        length: u64,
        /// If the edit had a context: the text of that context, with the edit applied.
        context: Option<SealedContext>,
    },
    /// A bounded counter, by datacenter.
    Bounded(BoundedInfo),
    /// The call failed.
    Failed(CallError),
}
coded_enum!(Outcome {
    0 => Done,
    1 => Nothing,
    2 => Value(value),
    3 => Type(kind),
    4 => Integer(number),
    5 => Integers(numbers),
    6 => Values(values),
    7 => Optionals(values),
    8 => Pairs(pairs),
    9 => Expiry(at),
    10 => Siblings(siblings),
    11 => Failed(error),
    12 => Scores(scores),
    13 => Scored(members),
    14 => Rank(rank, score),
    15 => Fields(numbers),
    16 => Stream(outcome),
    17 => Bounded(info),
    18 => Sparse(value),
    19 => Bitmap(value),
    20 => Text { text, context },
    21 => Edited { length, context },
    40 => Keys { next, keys },
    41 => Conflicts(page),
    201 => Batch(outcomes = read_parts),
});

/// The type of a key, as clients see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "they are the types of Redis")]
pub enum KeyType {
    /// There is no such key.
    None,
    /// Also a counter or a `HyperLogLog`.
    String,
    Set,
    Hash,
    Zset,
    List,
    Stream,
    Json,
    /// Not a type of Redis.
    Text,
    /// A bounded counter, which Redis does not have.
    Bounded,
}
coded_enum!(KeyType {
    0 => None, 1 => String, 2 => Set, 3 => Hash, 4 => Zset, 5 => List, 8 => Stream,
    9 => Bounded, 21 => Text, 23 => Json,
});

impl KeyType {
    /// Returns the name that `TYPE` replies with.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::String => "string",
            Self::Set => "set",
            Self::Hash => "hash",
            Self::Zset => "zset",
            Self::List => "list",
            Self::Stream => "stream",
            Self::Json => "ReJSON-RL",
            Self::Text => "text",
            Self::Bounded => "bounded",
        }
    }
}

impl Outcome {
    /// Makes a `Value` of each `Sparse`.
    pub fn fill(&mut self) {
        match self {
            Self::Sparse(value) => *self = Self::Value(value.to_vec()),
            Self::Batch(outcomes) => outcomes.iter_mut().for_each(Self::fill),
            _ => {}
        }
    }

    /// Returns whether it is a `Sparse`, or has one.
    #[must_use]
    #[inline]
    pub fn has_sparse(&self) -> bool {
        match self {
            Self::Sparse(_) => true,
            Self::Batch(outcomes) => outcomes.iter().any(|it| matches!(it, Self::Sparse(_))),
            _ => false,
        }
    }

    /// Returns its approximate size in memory, in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        fn all<T>(elements: &[T], size: impl Fn(&T) -> usize) -> usize {
            ELEMENT_SIZE * elements.len() + elements.iter().map(size).sum::<usize>()
        }
        match self {
            Self::Value(value) => value.len(),
            Self::Sparse(value) => value.size(),
            Self::Bitmap(value) => all(value.chunks(), |(_, bytes)| bytes.len()),
            Self::Values(values) => all(values, Vec::len),
            Self::Optionals(values) => all(values, |value| value.as_ref().map_or(0, Vec::len)),
            Self::Pairs(pairs) => all(pairs, |(field, value)| field.len() + value.len()),
            Self::Scored(members) => all(members, |(member, _)| member.len()),
            Self::Keys { keys, .. } => all(keys, |(key, _)| key.len()),
            Self::Conflicts(page) => {
                all(&page.conflicts, |it| it.key.len() + it.element.as_ref().map_or(0, Vec::len))
            }
            Self::Stream(outcome) => outcome.size(),
            Self::Text { text, context } => text.len() + context.0.len(),
            Self::Edited { context, .. } => context.as_ref().map_or(0, |context| context.0.len()),
            Self::Bounded(info) => all(&info.datacenters, |holding| holding.name.len()),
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
            | Self::Type(_)
            | Self::Integer(_)
            | Self::Rank(..)
            | Self::Expiry(_)
            | Self::Failed(_) => 0,
        }
    }
}

fn read_parts(reader: &mut Reader<'_>) -> Result<Vec<Outcome>, DecodeError> {
    let count = reader.count("items", reader.rest().len())?;
    (0..count).map(|_| read_part(reader)).collect()
}
