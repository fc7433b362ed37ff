//! What can be done with a sorted set.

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
pub enum ZsetOperation {
    /// Sets scores: `Integer` of the members selected by `counted`.
    Add {
        /// Scores and members; duplicates are applied in order.
        members: Vec<(Score, Vec<u8>)>,
        /// The condition for writing.
        rule: ScoreRule,
        /// What is counted.
        counted: Counted,
    },
    /// Adds to a member's score: `Scores` of the new one; `None` if the rule forbids it.
    Increment {
        /// The member.
        member: Vec<u8>,
        /// How much.
        by: Score,
        /// The condition for writing.
        rule: ScoreRule,
    },
    /// Removes members: `Integer` of those that were there.
    Remove {
        /// The members.
        members: Vec<Vec<u8>>,
    },
    /// Replaces whatever the key holds: `Integer` of members; none deletes the key.
    Replace {
        /// Scores and members, each once.
        members: Vec<(Score, Vec<u8>)>,
    },
    /// The score of each, or nothing: `Scores`.
    Scores {
        /// The members.
        members: Vec<Vec<u8>>,
    },
    /// `Integer`.
    Count,
    /// How many members a range has: `Integer`.
    CountIn {
        /// The range.
        range: ZsetRange,
    },
    /// How many members come before one: `Rank`, or `Nothing`.
    Rank {
        /// The member.
        member: Vec<u8>,
        /// From which end.
        order: Order,
    },
    /// The members of a range: `Scored`.
    Range {
        /// The range.
        range: ZsetRange,
        /// From which end; ranks count from there as well.
        order: Order,
        /// How many to skip.
        skip: u64,
        /// How many to answer at most.
        limit: u64,
    },
    /// The members of several ranges of scores, range by range, each at most once: `Scored`.
    Ranges {
        /// Least and greatest score, both inclusive.
        ranges: Vec<(Score, Score)>,
    },
    /// Removes the members of a range: `Integer`.
    RemoveIn {
        /// The range.
        range: ZsetRange,
    },
    /// Takes members from an end: `Scored`.
    Pop {
        /// From which end.
        order: Order,
        /// How many at most.
        limit: u64,
    },
    /// Members at random: `Scored`.
    Pick {
        /// How many.
        pick: Pick,
    },
    /// Everything of a sorted set, or of a set with a score of 1 each: `Scored`.
    All,
}
coded_enum!(ZsetOperation {
    0 => Add { members, rule, counted },
    1 => Increment { member, by, rule },
    2 => Remove { members },
    3 => Replace { members },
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
});

/// Which members a command is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZsetRange {
    /// By rank, both inclusive; negative ones count from the other end.
    Rank {
        /// The first.
        start: i64,
        /// The last.
        stop: i64,
    },
    /// By score.
    Score {
        /// The least.
        min: Bound<Score>,
        /// The greatest.
        max: Bound<Score>,
    },
    /// By member, among members of one score.
    Lex {
        /// The least.
        min: LexBound,
        /// The greatest.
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
    /// Up to this, with it.
    Included(T),
    /// Up to this, without it.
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

/// When a score is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScoreRule {
    /// Whether the member must be there, or must not.
    pub presence: Presence,
    /// How the new score must compare to the one that is there.
    pub comparison: Comparison,
}
coded_struct!(ScoreRule { presence, comparison });

/// Whether a member must be there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Presence {
    /// It does not matter.
    #[default]
    Any,
    /// It must be.
    Present,
    /// It must not be.
    Absent,
}
coded_enum!(Presence { 0 => Any, 1 => Present, 2 => Absent });

/// How a new score must compare to the one that is there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Comparison {
    /// It does not matter.
    #[default]
    Any,
    /// It must be greater.
    Greater,
    /// It must be less.
    Less,
}
coded_enum!(Comparison { 0 => Any, 1 => Greater, 2 => Less });

/// Which members the reply of `ZADD` counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted {
    /// Members that were not there.
    New,
    /// Those, and members whose score has changed.
    Changed,
}
coded_enum!(Counted { 0 => New, 1 => Changed });

/// A random selection of elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pick {
    /// How many.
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
