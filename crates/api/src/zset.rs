//! Sorted set operations.

use std::cmp::Ordering;

use cells::types::zset::{score_key, score_of_key};
use codec::{Coded, DecodeError, Reader, coded_enum, coded_struct};

/// A sort direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Ascending.
    Rising,
    /// Descending.
    Falling,
}
coded_enum!(Order { 0 => Rising, 1 => Falling });

/// A score. It is never NaN and -0 equals 0, so scores are totally ordered.
#[derive(Clone, Copy, Debug)]
pub struct Score(f64);

/// One operation on a sorted set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZsetOperation<B = Vec<u8>> {
    /// Sets scores. Returns the number of members selected by `counted` as `Integer`.
    Add {
        /// Scores and members; duplicates are applied in order.
        members: Vec<(Score, B)>,
        /// The condition for writing.
        rule: ScoreRule,
        /// Which members the result counts.
        counted: Counted,
    },
    /// Increments a score. Returns the new one as `Scores`, with `None` if the rule fails.
    Increment {
        /// The member.
        member: B,
        /// The increment.
        by: Score,
        /// The condition for writing.
        rule: ScoreRule,
    },
    /// Removes members. Returns the number removed as `Integer`.
    Remove {
        /// The members.
        members: Vec<B>,
    },
    /// Replaces the key, of any type, with a sorted set. Returns its size as `Integer`.
    Replace {
        /// The members; an empty set deletes the key.
        members: crate::Slices,
        /// The score of each.
        scores: Vec<Score>,
    },
    /// Returns the score of each member as `Scores`.
    Scores {
        /// The members.
        members: Vec<B>,
    },
    /// Returns the number of members as `Integer`.
    Count,
    /// Returns the number of members in a range as `Integer`.
    CountIn {
        /// The range.
        range: ZsetRange,
    },
    /// Returns a member's rank and score as `Rank`, or `Nothing` if it is absent.
    Rank {
        /// The member.
        member: B,
        /// The direction in which ranks count.
        order: Order,
    },
    /// Returns the members in a range as `Scored`.
    Range {
        /// The range.
        range: ZsetRange,
        /// The order of the result; ranks count in the same direction.
        order: Order,
        /// How many members to skip.
        skip: u64,
        /// The maximum number of members to return.
        limit: u64,
    },
    /// Returns the members in several score ranges as `Scored`, range by range, without duplicates.
    Ranges {
        /// The minimum and maximum score of each range, both inclusive.
        ranges: Vec<(Score, Score)>,
    },
    /// Removes the members in a range. Returns their number as `Integer`.
    RemoveIn {
        /// The range.
        range: ZsetRange,
    },
    /// Removes the first members in `order` and returns them as `Scored`.
    Pop {
        /// `Rising` pops the lowest scores, `Falling` the highest.
        order: Order,
        /// The maximum number of members.
        limit: u64,
    },
    /// Returns random members as `Scored`.
    Pick {
        /// How many to sample, and the seed.
        pick: Pick,
    },
    /// Returns all members as `Scored`. Also accepts a plain set, whose members get the score 1.
    All,
    /// Reads an input of a union, an intersection or a difference as `Scored`. The members of a
    /// plain set get the score 1.
    Operand {
        /// A sorted set is of the wrong type.
        is_plain: bool,
        /// The members that are needed.
        part: OperandPart,
    },
}
coded_enum!(ZsetOperation {
    0 => Add { members, rule, counted },
    1 => Increment { member, by, rule },
    2 => Remove { members },
    3 => Replace { members, scores },
    4 => Scores { members },
    5 => Count,
    6 => CountIn { range },
    7 => Rank { member, order },
    8 => Range { range, order, skip, limit },
    9 => Ranges { ranges },
    10 => RemoveIn { range },
    11 => Pop { order, limit },
    12 => Pick { pick },
    13 => All,
    14 => Operand { is_plain, part },
});

/// What is read of an [operand](ZsetOperation::Operand).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperandPart {
    /// All members, if there are at most so many; otherwise only their number, as `Integer`.
    AllUpTo(u64),
    /// Those of these members that it has.
    Among(Vec<Vec<u8>>),
}
coded_enum!(OperandPart { 0 => AllUpTo(count), 1 => Among(members) });

/// A range of members in a sorted set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZsetRange {
    /// By rank, both inclusive; negative ones count from the other end.
    Rank {
        /// The first rank.
        start: i64,
        /// The last rank.
        stop: i64,
    },
    /// By score.
    Score {
        /// The lower bound.
        min: Bound<Score>,
        /// The upper bound.
        max: Bound<Score>,
    },
    /// Lexicographically by member; meant for sets whose members all have the same score.
    Lex {
        /// The lower bound.
        min: LexBound,
        /// The upper bound.
        max: LexBound,
    },
}
coded_enum!(ZsetRange {
    0 => Rank { start, stop },
    1 => Score { min, max },
    2 => Lex { min, max },
});

/// An end of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound<T> {
    /// An inclusive bound.
    Included(T),
    /// An exclusive bound.
    Excluded(T),
}
coded_enum!(Bound<Score> { 0 => Included(score), 1 => Excluded(score) });
coded_enum!(Bound<Vec<u8>> { 0 => Included(member), 1 => Excluded(member) });

/// An end of a range of members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LexBound {
    /// Before every member.
    Lowest,
    /// After every member.
    Highest,
    /// At a member.
    At(Bound<Vec<u8>>),
}
coded_enum!(LexBound { 0 => Lowest, 1 => Highest, 2 => At(bound) });

/// The conditions under which a score is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScoreRule {
    /// Whether the member must already exist, or must not.
    pub presence: Presence,
    /// How the new score must compare to the current one.
    pub comparison: Comparison,
}
coded_struct!(ScoreRule { presence, comparison });

/// Whether a member, or an expiry, must already exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Presence {
    /// No condition.
    #[default]
    Any,
    /// It must exist.
    Present,
    /// It must not exist.
    Absent,
}
coded_enum!(Presence { 0 => Any, 1 => Present, 2 => Absent });

/// How a new score or expiry must compare to the current one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Comparison {
    /// No condition.
    #[default]
    Any,
    /// The new value must be greater.
    Greater,
    /// The new value must be less.
    Less,
}
coded_enum!(Comparison { 0 => Any, 1 => Greater, 2 => Less });

/// Which members the reply of `ZADD` counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted {
    /// New members only.
    New,
    /// New members, and members whose score has changed.
    Changed,
}
coded_enum!(Counted { 0 => New, 1 => Changed });

/// A random selection of elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pick {
    /// How many elements to choose.
    pub amount: Amount,
    /// The random seed, which makes the choice reproducible.
    pub seed: u64,
}
coded_struct!(Pick { amount, seed });

/// How many elements to choose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Amount {
    /// This many distinct elements, or all if there are fewer.
    Distinct(u64),
    /// This many elements, with repetition.
    Repeated(u64),
}
coded_enum!(Amount { 0 => Distinct(count), 1 => Repeated(count) });

impl Score {
    /// Makes a score; `None` for NaN.
    #[must_use]
    pub fn new(value: f64) -> Option<Self> {
        // Adding zero turns the negative zero into the positive one.
        (!value.is_nan()).then_some(Self(value + 0.0))
    }

    /// Returns the number.
    #[must_use]
    pub const fn get(self) -> f64 {
        self.0
    }
}

impl Coded for Score {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&score_key(self.0));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        score_of_key(reader.array()?).and_then(Self::new).ok_or(DecodeError::Unknown("score"))
    }
}

impl PartialEq for Score {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Score {}

impl PartialOrd for Score {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Score {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.total_cmp(&other.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scores_are_ordered_reject_nan_and_normalise_zero() {
        assert_eq!(Score::new(f64::NAN), None);
        assert_eq!(Score::new(-0.0), Score::new(0.0));
        assert!(Score::new(f64::NEG_INFINITY) < Score::new(-1.0));
        assert!(Score::new(-1.0) < Score::new(0.5));
    }
}
