//! Sorted sets: members with a score each, in the order of their scores.

pub(crate) mod algebra;
pub(crate) mod pops;
pub(crate) mod ranges;

use api::{Counted, Operation, Order, Outcome, Paged, Score, ScoreRule, ZsetOperation};
use resp::Writer;

use super::collection_scans::{scan, scan_row};
use crate::args::{Conditions, distinct, is_keyword, owned, parse_float};
use crate::continuation::Then;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, unexpected_outcome, write_pairs};
use crate::request::Request;
use crate::row::{GROW_FAST, READ_FAST, Row, WRITE_FAST, row};
use crate::step::Step;

pub(crate) const COMMANDS: &[Row] = &[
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
        .run(|request| increment(request, request.args[2], request.args[3], ScoreRule::default())),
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

fn parse_score(text: &[u8]) -> Result<Score, Refusal> {
    let score = parse_float(text).and_then(Score::new);
    score.ok_or(Refusal::text("ERR value is not a valid float"))
}

fn zadd(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], mut args) = request.split_args();
    let (mut conditions, mut counted, mut increments) =
        (Conditions::default(), Counted::New, false);
    while let [word, later @ ..] = args {
        if is_keyword(word, "ch") {
            counted = Counted::Changed;
        } else if is_keyword(word, "incr") {
            increments = true;
        } else if !conditions.set(word) {
            break;
        }
        args = later;
    }
    let (pairs @ [_, ..], []) = args.as_chunks::<2>() else { return Err(Refusal::Syntax) };
    let Conditions { nx, xx, gt, lt } = conditions;
    if nx && xx {
        return Err(Refusal::text("ERR XX and NX options at the same time are not compatible"));
    }
    if (nx && (gt || lt)) || (gt && lt) {
        let text = "ERR GT, LT, and/or NX options at the same time are not compatible";
        return Err(Refusal::text(text));
    }
    let rule = ScoreRule { presence: conditions.presence(), comparison: conditions.comparison() };
    if increments {
        let [[by, member]] = pairs else {
            return Err(Refusal::text("ERR INCR option supports a single increment-element pair"));
        };
        return increment(request, by, member, rule);
    }
    let member = |[score, member]: &[&[u8]; 2]| Ok((parse_score(score)?, member.to_vec()));
    let members = pairs.iter().map(member).collect::<Result<Vec<_>, Refusal>>()?;
    let operation = ZsetOperation::Add { members, rule, counted };
    request.call(key, Operation::Zset(operation), ReplyShape::Integer)
}

fn increment(
    request: &Request<'_, '_>,
    by: &[u8],
    member: &[u8],
    rule: ScoreRule,
) -> Result<Step, Refusal> {
    let operation =
        ZsetOperation::Increment { member: member.to_vec(), by: parse_score(by)?, rule };
    request.call(request.first_arg(), Operation::Zset(operation), ReplyShape::Score)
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

/// Whether a reply lists members alone or with their scores.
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
