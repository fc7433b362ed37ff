//! The common reply shapes, and the error replies of failed calls.
//!
//! Invariant: there is exactly one reply, whatever the outcomes. If a call failed, its error is the
//! whole reply, except where Redis differs (`MGET` on a key of another type).

use api::{
    ANSWER_SIZE_MAX, CallError, Outcome, SHORT_ANSWER_SIZE_MAX, Score, Sibling, Siblings, Sparse,
};
use causality::Millis;
use resp::{Protocol, Writer};

use crate::clock::Now;
use crate::expiry::TimeFormat;
use crate::refusal::{Refusal, write_failure};

/// Room for what precedes and follows a bulk string.
const FRAME_SIZE_USUAL: usize = 16;

/// How the outcomes of a command's calls become its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplyShape {
    /// `OK` if all calls succeeded.
    Ok,
    /// `OK`, ignoring the returned context.
    Resolved,
    /// `OK`, ignoring the returned count.
    OkCounted,
    /// `OK`, or null when the condition failed.
    OkOrNull,
    /// 1 on success, or 0 when the condition failed.
    DoneOrNot,
    /// The reply that an execution has written. A second call stores the script of an `EVAL`, which
    /// has run even if that fails.
    Relayed,
    /// The value or null.
    Value,
    /// Like `Value`, with the error text for a hash field.
    FieldValue,
    /// The length of a hash field's value; 0 if the field is missing.
    FieldSize,
    /// An array with each call's value; null for a missing key or a key of another type.
    EachValue,
    /// The key's type, as a simple string.
    Word,
    /// The call's integer.
    Integer,
    /// Like `Integer`, with the error text for a hash field.
    FieldInteger,
    /// The sum of the integers of all calls.
    Sum,
    /// The only integer of a list of integers.
    FirstInteger,
    /// An array of integers.
    Integers,
    /// This number, whatever the calls return.
    Constant(i64),
    /// A set of strings.
    Set,
    /// An array of strings.
    List,
    /// Like `List`, or a null array if the key is missing.
    ListOrNull,
    /// The first element, field or member; null if there is none.
    First,
    /// A single string or null.
    FirstOptional,
    /// An array of strings or nulls.
    Optionals,
    /// 1 if the single optional string is present, else 0.
    Presence,
    /// A single score or null.
    Score,
    /// An array of scores or nulls.
    Scores,
    /// The members of a sorted set.
    Scored(Shown),
    /// A member's rank, or null.
    Rank(Shown),
    /// A map of fields to values.
    Pairs,
    /// An array of only the fields of field-value pairs.
    Names,
    /// An array of only the values of field-value pairs.
    Values,
    /// An expiry in the command's time format; -1 for no expiry, -2 for no key.
    Expiry {
        form: TimeFormat,
        /// When the command arrived.
        now: Now,
    },
    /// A string with its versions, their dots and timestamps, and its causal context.
    Siblings,
}

/// Whether a reply lists members alone or with their scores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shown {
    Members,
    WithScores,
}

/// The error for an outcome of the wrong type. It indicates a bug in the server.
pub(crate) const fn unexpected_outcome() -> Refusal {
    Refusal::text("ERR internal error: the outcome does not fit the command")
}

/// Returns the error of the first call that failed.
pub(crate) fn check_failures(outcomes: &[Outcome]) -> Result<(), Refusal> {
    outcomes.iter().try_for_each(|outcome| match outcome {
        Outcome::Failed(error) => Err(error.clone().into()),
        _ => Ok(()),
    })
}

impl ReplyShape {
    pub(crate) fn write(
        self,
        outcomes: &[Outcome],
        writer: &mut Writer<'_>,
    ) -> Result<(), Refusal> {
        if let (Self::Relayed, [Outcome::Value(reply), ..]) = (self, outcomes) {
            writer.raw(reply);
            return Ok(());
        }
        outcomes.iter().try_for_each(|outcome| self.check(outcome))?;
        match (self, outcomes) {
            (_, []) => return Err(unexpected_outcome()),
            (Self::Constant(number), _) => writer.integer(number),
            (Self::EachValue, all) => write_each_value(all, writer)?,
            (Self::Sum, all) => writer.integer(sum_of(all).ok_or_else(unexpected_outcome)?),
            (Self::Ok, all) if all.iter().all(|one| *one == Outcome::Done) => writer.ok(),
            (_, [one]) => self.write_one(one, writer)?,
            _ => return Err(unexpected_outcome()),
        }
        Ok(())
    }

    /// Whether [`Self::write_item`] can write it.
    #[inline]
    pub(crate) const fn is_of_item(self) -> bool {
        matches!(
            self,
            Self::Value
                | Self::FirstOptional
                | Self::FieldSize
                | Self::Presence
                | Self::FirstInteger
        )
    }

    /// Writes the reply to the read of one item, straight from its row.
    #[inline]
    pub(crate) fn write_item(self, found: Option<&[u8]>, writer: &mut Writer<'_>) {
        match self {
            Self::Presence | Self::FirstInteger => writer.integer(i64::from(found.is_some())),
            Self::FieldSize => writer.count(found.map_or(0, <[u8]>::len)),
            _ => writer.optional(found),
        }
    }

    fn check(self, outcome: &Outcome) -> Result<(), Refusal> {
        let Outcome::Failed(error) = outcome else { return Ok(()) };
        Err(match (self, error) {
            (Self::EachValue, CallError::WrongType) => return Ok(()),
            (Self::FieldInteger, CallError::NotAnInteger) => {
                Refusal::text("ERR hash value is not an integer")
            }
            (Self::FieldValue, CallError::NotANumber) => {
                Refusal::text("ERR hash value is not a float")
            }
            _ => error.clone().into(),
        })
    }

    /// Writes the reply of a command whose only call has succeeded.
    #[inline]
    pub(crate) fn write_success(
        self,
        outcome: &Outcome,
        writer: &mut Writer<'_>,
    ) -> Result<(), Refusal> {
        match (self, outcome) {
            (Self::Ok | Self::OkOrNull, Outcome::Done) => writer.ok(),
            (Self::Integer, Outcome::Integer(value)) => writer.integer(*value),
            _ => return self.write(std::slice::from_ref(outcome), writer),
        }
        Ok(())
    }

    /// Writes the reply of a single-call command.
    fn write_one(self, outcome: &Outcome, writer: &mut Writer<'_>) -> Result<(), Refusal> {
        match (self, outcome) {
            (Self::OkOrNull | Self::Resolved, Outcome::Done)
            | (Self::Resolved, Outcome::Value(_))
            | (Self::OkCounted, Outcome::Integer(_)) => writer.ok(),
            (Self::OkOrNull | Self::Value | Self::First, Outcome::Nothing) => writer.null(),
            (Self::ListOrNull, Outcome::Nothing) => writer.null_array(),
            (Self::DoneOrNot, Outcome::Done) => writer.integer(1),
            (Self::DoneOrNot, Outcome::Nothing) => writer.integer(0),
            (Self::Value | Self::FieldValue, Outcome::Value(value)) => writer.bulk(value),
            (Self::Word, Outcome::Type(kind)) => writer.simple(kind.name()),
            (Self::Integer | Self::FieldInteger, Outcome::Integer(value)) => {
                writer.integer(*value);
            }
            (Self::FirstInteger, Outcome::Integers(values)) if let [value] = &values[..] => {
                writer.integer(*value);
            }
            (Self::Integers, Outcome::Integers(values)) => {
                writer.array(values.len());
                values.iter().for_each(|value| writer.integer(*value));
            }
            (Self::Expiry { .. }, Outcome::Nothing) => writer.integer(-2),
            (Self::Expiry { .. }, Outcome::Expiry(None)) => writer.integer(-1),
            (Self::Expiry { form, now }, Outcome::Expiry(Some(moment))) => {
                writer.integer(form.to_reply(*moment, now));
            }
            _ => return self.write_collection(outcome, writer),
        }
        Ok(())
    }

    fn write_collection(self, outcome: &Outcome, writer: &mut Writer<'_>) -> Result<(), Refusal> {
        match (self, outcome) {
            (Self::Set, Outcome::Values(members)) => {
                writer.set(members.len());
                members.iter().for_each(|member| writer.bulk(member));
            }
            (Self::List | Self::ListOrNull, Outcome::Values(values)) => writer.bulks(values),
            (Self::First, Outcome::Values(values)) => writer.optional(values.first()),
            (Self::First, Outcome::Pairs(all)) => writer.optional(all.first().map(|one| &one.0)),
            (Self::First, Outcome::Scored(all)) => writer.optional(all.first().map(|one| &one.0)),
            (Self::Score, Outcome::Scores(scores)) if let [score] = scores[..] => {
                write_score(score, writer);
            }
            (Self::Scores, Outcome::Scores(scores)) => {
                writer.array(scores.len());
                scores.iter().for_each(|score| write_score(*score, writer));
            }
            (Self::Scored(shown), Outcome::Scored(members)) => {
                write_members(members, shown, writer);
            }
            (Self::Rank(Shown::Members), Outcome::Nothing) => writer.null(),
            (Self::Rank(Shown::WithScores), Outcome::Nothing) => writer.null_array(),
            (Self::Rank(Shown::Members), Outcome::Rank(rank, _)) => writer.count(*rank),
            (Self::Rank(Shown::WithScores), Outcome::Rank(rank, score)) => {
                writer.array(2);
                writer.count(*rank);
                writer.double(score.get());
            }
            (Self::FirstOptional, Outcome::Optionals(values)) if let [value] = &values[..] => {
                writer.optional(value.as_deref());
            }
            (Self::FieldSize, Outcome::Optionals(values)) if let [value] = &values[..] => {
                writer.count(value.as_ref().map_or(0, Vec::len));
            }
            (Self::Presence, Outcome::Optionals(values)) if let [value] = &values[..] => {
                writer.integer(i64::from(value.is_some()));
            }
            (Self::Optionals, Outcome::Optionals(values)) => {
                writer.array(values.len());
                values.iter().for_each(|value| writer.optional(value.as_deref()));
            }
            (Self::Pairs, Outcome::Pairs(pairs)) => {
                writer.map(pairs.len());
                for (name, value) in pairs {
                    writer.bulk(name);
                    writer.bulk(value);
                }
            }
            (Self::Names, Outcome::Pairs(pairs)) => {
                writer.bulks(pairs.iter().map(|(name, _)| name));
            }
            (Self::Values, Outcome::Pairs(pairs)) => {
                writer.bulks(pairs.iter().map(|(_, value)| value));
            }
            (Self::Value, Outcome::Sparse(value)) => write_sparse(value, writer),
            (Self::Siblings, Outcome::Siblings(siblings)) => write_siblings(siblings, writer),
            _ => return Err(unexpected_outcome()),
        }
        Ok(())
    }
}

fn write_each_value(outcomes: &[Outcome], writer: &mut Writer<'_>) -> Result<(), Refusal> {
    let fits = |outcome: &Outcome| {
        matches!(
            outcome,
            Outcome::Value(_) | Outcome::Sparse(_) | Outcome::Nothing | Outcome::Failed(_)
        )
    };
    if !outcomes.iter().all(fits) {
        return Err(unexpected_outcome());
    }
    writer.reserve(outcomes.iter().map(|outcome| FRAME_SIZE_USUAL + outcome.size()).sum());
    writer.array(outcomes.len());
    for outcome in outcomes {
        match outcome {
            Outcome::Value(value) => writer.bulk(value),
            Outcome::Sparse(value) => write_sparse(value, writer),
            _ => writer.null(),
        }
    }
    Ok(())
}

/// Writes a bulk string straight from its chunks.
#[cold]
fn write_sparse(value: &Sparse, writer: &mut Writer<'_>) {
    writer.raw(format!("${}\r\n", value.size()).as_bytes());
    writer.reserve(value.size() + 2);
    value.visit(|piece| writer.raw(piece));
    writer.raw(b"\r\n");
}

fn sum_of(outcomes: &[Outcome]) -> Option<i64> {
    outcomes.iter().try_fold(0_i64, |sum, outcome| match outcome {
        Outcome::Integer(value) => sum.checked_add(*value),
        _ => None,
    })
}

/// Writes names with their values: as pairs in RESP3, and as a flat array in RESP2.
pub(crate) fn write_pairs<T>(
    pairs: &[(Vec<u8>, T)],
    writer: &mut Writer<'_>,
    write_value: impl Fn(&T, &mut Writer<'_>),
) {
    let is_flat = writer.protocol() == Protocol::Resp2;
    writer.array(if is_flat { 2 * pairs.len() } else { pairs.len() });
    for (name, value) in pairs {
        if !is_flat {
            writer.array(2);
        }
        writer.bulk(name);
        write_value(value, writer);
    }
}

/// Writes members. With scores, they are pairs in RESP3 and a flat array in RESP2.
pub(crate) fn write_members(members: &[(Vec<u8>, Score)], shown: Shown, writer: &mut Writer<'_>) {
    if shown == Shown::Members {
        return writer.bulks(members.iter().map(|(member, _)| member));
    }
    write_pairs(members, writer, |score, writer| writer.double(score.get()));
}

fn write_score(score: Option<Score>, writer: &mut Writer<'_>) {
    match score {
        Some(score) => writer.double(score.get()),
        None => writer.null(),
    }
}

fn write_siblings(siblings: &Siblings, writer: &mut Writer<'_>) {
    writer.map(4);
    writer.field("value").optional(siblings.value.as_deref());
    writer.bulk(b"expires");
    match siblings.expiry {
        Some(Millis(at)) => writer.count(at),
        None => writer.null(),
    }
    let context = Some(siblings.context.to_string()).filter(|text| !text.is_empty());
    writer.field("context").optional(context.as_ref().map(String::as_bytes));
    writer.field("versions").array(siblings.versions.len());
    siblings.versions.iter().for_each(|sibling| write_sibling(sibling, writer));
}

fn write_sibling(sibling: &Sibling, writer: &mut Writer<'_>) {
    writer.map(3);
    writer.field("dot").bulk(sibling.dot.to_string().as_bytes());
    writer.field("time").bulk(sibling.time.to_string().as_bytes());
    writer.field("value").bulk(&sibling.value);
}

/// The version of Redis's JSON module whose commands are built in.
pub(crate) const JSON_VERSION: i64 = 80_000;

/// Libraries look for the JSON module before they use its commands.
pub(crate) fn write_modules(writer: &mut Writer<'_>) {
    writer.array(1);
    writer.map(4);
    writer.field("name").bulk(b"ReJSON");
    writer.field("ver").integer(JSON_VERSION);
    writer.field("path").bulk(b"");
    writer.field("args").array(0);
}

/// Converts a count to a RESP integer, saturating.
pub(crate) fn integer(count: impl TryInto<i64>) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}

/// Replaces the reply at `start` with an error if it is long and the earlier replies already exceed
/// the size limit. The command's effect is not undone.
pub(crate) fn bound_reply(replies: &mut Vec<u8>, start: usize, size_before: usize) {
    if size_before > ANSWER_SIZE_MAX && replies.len() - start > SHORT_ANSWER_SIZE_MAX {
        replies.truncate(start);
        let mut writer = Writer::new(replies, Protocol::Resp2);
        write_failure(&CallError::AnswerNotKept, &mut writer);
    }
}
