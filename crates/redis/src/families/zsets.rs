//! Sorted sets: members with a score each, in the order of their scores.

pub(crate) mod algebra;
pub(crate) mod pops;
pub(crate) mod ranges;

use api::{
    Comparison, Counted, Operation, Order, Outcome, Paged, Presence, Score, ScoreRule,
    ZsetOperation,
};
use resp::Writer;

use super::collection_scans::{scan, scan_row};
use crate::Step;
use crate::args::{distinct, is_keyword, owned, parse_float};
use crate::command::{Command, GROW_FAST, READ_FAST, WRITE_FAST, row};
use crate::continuation::Then;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, unexpected_outcome, write_pairs};
use crate::request::Request;

pub(crate) const COMMANDS: &[Command] = &[
    row(
        "zadd",
        -4,
        "1.2.0",
        "Add one or more members to a sorted set, or update its score if it already exists",
    )
    .flags(GROW_FAST)
    .key(&["RW", "update"])
    .run(zadd),
    row("zincrby", 4, "1.2.0", "Increment the score of a member in a sorted set")
        .flags(GROW_FAST)
        .key(&["RW", "access", "update"])
        .run(zincrby),
    row("zrem", -3, "1.2.0", "Remove one or more members from a sorted set")
        .flags(WRITE_FAST)
        .key(&["RW", "delete"])
        .run(zrem),
    row("zscore", 3, "1.2.0", "Get the score associated with the given member in a sorted set")
        .flags(READ_FAST)
        .key(&["RO", "access"])
        .run(|request| scores(request, ReplyShape::Score)),
    row("zmscore", -3, "6.2.0", "Get the score associated with the given members in a sorted set")
        .flags(READ_FAST)
        .key(&["RO", "access"])
        .run(|request| scores(request, ReplyShape::Scores)),
    row("zcard", 2, "1.2.0", "Get the number of members in a sorted set")
        .flags(READ_FAST)
        .key(&["RO"])
        .run(zcard),
    row("zrank", -3, "2.0.0", "Determine the index of a member in a sorted set")
        .flags(READ_FAST)
        .key(&["RO", "access"])
        .run(|request| rank(request, Order::Rising)),
    row(
        "zrevrank",
        -3,
        "2.0.0",
        "Determine the index of a member in a sorted set, with scores ordered from high to low",
    )
    .flags(READ_FAST)
    .key(&["RO", "access"])
    .run(|request| rank(request, Order::Falling)),
    scan_row("zscan", "Incrementally iterate sorted sets elements and associated scores")
        .run(|request| scan(request, Paged::Zset)),
];

pub(crate) fn parse_score(text: &[u8]) -> Result<Score, Refusal> {
    let score = parse_float(text).and_then(Score::new);
    score.ok_or(Refusal::text("ERR value is not a valid float"))
}

/// The options of `ZADD`.
struct AddOptions {
    rule: ScoreRule,
    counted: Counted,
    increments: bool,
}

impl AddOptions {
    /// Parses the leading options; returns the remaining arguments.
    fn parse<'a>(mut args: &'a [&'a [u8]]) -> Result<(Self, &'a [&'a [u8]]), Refusal> {
        let (mut has_nx, mut has_xx, mut has_gt, mut has_lt) = (false, false, false, false);
        let mut options =
            Self { rule: ScoreRule::default(), counted: Counted::New, increments: false };
        while let [word, rest @ ..] = args {
            match () {
                () if is_keyword(word, "nx") => has_nx = true,
                () if is_keyword(word, "xx") => has_xx = true,
                () if is_keyword(word, "gt") => has_gt = true,
                () if is_keyword(word, "lt") => has_lt = true,
                () if is_keyword(word, "ch") => options.counted = Counted::Changed,
                () if is_keyword(word, "incr") => options.increments = true,
                () => break,
            }
            args = rest;
        }
        if args.is_empty() || !args.len().is_multiple_of(2) {
            return Err(Refusal::Syntax);
        }
        if has_nx && has_xx {
            let text = "ERR XX and NX options at the same time are not compatible";
            return Err(Refusal::text(text));
        }
        if (has_nx && (has_gt || has_lt)) || (has_gt && has_lt) {
            let text = "ERR GT, LT, and/or NX options at the same time are not compatible";
            return Err(Refusal::text(text));
        }
        if options.increments && args.len() > 2 {
            let text = "ERR INCR option supports a single increment-element pair";
            return Err(Refusal::text(text));
        }
        options.rule.presence = match (has_nx, has_xx) {
            (true, _) => Presence::Absent,
            (_, true) => Presence::Present,
            _ => Presence::Any,
        };
        options.rule.comparison = match (has_gt, has_lt) {
            (true, _) => Comparison::Greater,
            (_, true) => Comparison::Less,
            _ => Comparison::Any,
        };
        Ok((options, args))
    }
}

fn zadd(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], args) = request.split_args();
    let (options, args) = AddOptions::parse(args)?;
    let (pairs, _) = args.as_chunks::<2>();
    let member = |[score, member]: &[&[u8]; 2]| Ok((parse_score(score)?, member.to_vec()));
    let members = pairs.iter().map(member).collect::<Result<Vec<_>, Refusal>>()?;
    let rule = options.rule;
    if options.increments {
        let (by, member) = members.into_iter().next().ok_or(Refusal::Syntax)?;
        let operation = ZsetOperation::Increment { member, by, rule };
        return request.call(key, Operation::Zset(operation), ReplyShape::Score);
    }
    let operation = ZsetOperation::Add { members, rule, counted: options.counted };
    request.call(key, Operation::Zset(operation), ReplyShape::Integer)
}

fn zincrby(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [key, by, member] = request.fixed_args();
    let (by, rule) = (parse_score(by)?, ScoreRule::default());
    let operation = ZsetOperation::Increment { member: member.to_vec(), by, rule };
    request.call(key, Operation::Zset(operation), ReplyShape::Score)
}

fn zrem(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], members) = request.split_args();
    let operation = ZsetOperation::Remove { members: distinct(members) };
    request.call(key, Operation::Zset(operation), ReplyShape::Integer)
}

fn scores(request: &Request<'_, '_>, shape: ReplyShape) -> Result<Step, Refusal> {
    let ([key], members) = request.split_args();
    request.call(key, Operation::Zset(ZsetOperation::Scores { members: owned(members) }), shape)
}

fn zcard(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.call(request.first_arg(), Operation::Zset(ZsetOperation::Count), ReplyShape::Integer)
}

fn rank(request: &Request<'_, '_>, order: Order) -> Result<Step, Refusal> {
    let (key, member, shown) = match request.args {
        [_, key, member] => (key, member, Shown::Members),
        [_, key, member, word] if is_keyword(word, "withscore") => (key, member, Shown::WithScores),
        [_, _, _, _] => return Err(Refusal::Syntax),
        _ => return Err(Refusal::Arity),
    };
    let operation = ZsetOperation::Rank { member: member.to_vec(), order };
    let then = Then::write(move |outcomes, writer| {
        match (outcomes, shown) {
            ([Outcome::Nothing], Shown::Members) => writer.null(),
            ([Outcome::Nothing], Shown::WithScores) => writer.null_array(),
            ([Outcome::Rank(rank, _)], Shown::Members) => writer.count(*rank),
            ([Outcome::Rank(rank, score)], Shown::WithScores) => {
                writer.array(2);
                writer.count(*rank);
                writer.double(score.get());
            }
            _ => return Err(unexpected_outcome()),
        }
        Ok(())
    });
    request.call(key, Operation::Zset(operation), then)
}

/// Whether members are answered alone or with their scores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shown {
    Members,
    WithScores,
}

/// Writes members. With scores, they are pairs in RESP3 and a flat array in RESP2.
pub(crate) fn write_members(members: &[(Vec<u8>, Score)], shown: Shown, writer: &mut Writer<'_>) {
    if shown == Shown::Members {
        return writer.bulks(members.iter().map(|(member, _)| member));
    }
    write_pairs(members, writer, |score, writer| writer.double(score.get()));
}

/// Writes the members of one outcome.
pub(crate) fn write_scored(shown: Shown) -> Then {
    Then::write(move |outcomes, writer| {
        let [Outcome::Scored(members)] = outcomes else { return Err(unexpected_outcome()) };
        write_members(members, shown, writer);
        Ok(())
    })
}
