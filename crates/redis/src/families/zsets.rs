//! Sorted sets: members with a score each, in the order of their scores.

pub(crate) mod algebra;
pub(crate) mod pops;
pub(crate) mod ranges;

use api::{Counted, Operation, Order, Paged, Score, ScoreRule, ZsetOperation};

use super::collection_scans::{scan, scan_row};
use crate::args::{Conditions, distinct, is_keyword, parse_float};
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, Shown};
use crate::request::{KeyRequest, Planned, plan};
use crate::row::{GROW_FAST, READ_FAST, Row, WRITE_FAST, row};

pub(crate) const COMMANDS: &[Row] = &[
    row(
        "zadd",
        -4,
        "1.2.0",
        "Add one or more members to a sorted set, or update its score if it already exists",
    )
    .flags(GROW_FAST)
    .key(&["RW", "update"])
    .on_key(zadd),
    row("zincrby", 4, "1.2.0", "Increment the score of a member in a sorted set")
        .flags(GROW_FAST)
        .key(&["RW", "access", "update"])
        .on_key(|request| increment(request.args[2], request.args[3], ScoreRule::default())),
    row("zrem", -3, "1.2.0", "Remove one or more members from a sorted set")
        .flags(WRITE_FAST)
        .key(&["RW", "delete"])
        .on_key(zrem),
    row("zscore", 3, "1.2.0", "Get the score associated with the given member in a sorted set")
        .flags(READ_FAST)
        .key(&["RO", "access"])
        .on_key(|request| scores(request, ReplyShape::Score)),
    row("zmscore", -3, "6.2.0", "Get the score associated with the given members in a sorted set")
        .flags(READ_FAST)
        .key(&["RO", "access"])
        .on_key(|request| scores(request, ReplyShape::Scores)),
    row("zcard", 2, "1.2.0", "Get the number of members in a sorted set")
        .flags(READ_FAST)
        .key(&["RO"])
        .on_key(zcard),
    row("zrank", -3, "2.0.0", "Determine the index of a member in a sorted set")
        .flags(READ_FAST)
        .key(&["RO", "access"])
        .on_key(|request| rank(request, Order::Rising)),
    row(
        "zrevrank",
        -3,
        "2.0.0",
        "Determine the index of a member in a sorted set, with scores ordered from high to low",
    )
    .flags(READ_FAST)
    .key(&["RO", "access"])
    .on_key(|request| rank(request, Order::Falling)),
    scan_row("zscan", "Incrementally iterate sorted sets elements and associated scores")
        .run(|request| scan(request, Paged::Zset)),
];

fn parse_score(text: &[u8]) -> Result<Score, Refusal> {
    let score = parse_float(text).and_then(Score::new);
    score.ok_or(Refusal::text("ERR value is not a valid float"))
}

fn zadd<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let mut args = &request.args[2..];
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
        return increment(by, member, rule);
    }
    let member = |[score, member]: &[&'t [u8]; 2]| Ok((parse_score(score)?, *member));
    let members = pairs.iter().map(member).collect::<Result<Vec<_>, Refusal>>()?;
    let operation = ZsetOperation::Add { members, rule, counted };
    plan(Operation::Zset(operation), ReplyShape::Integer)
}

fn increment<'t>(by: &[u8], member: &'t [u8], rule: ScoreRule) -> Planned<'t> {
    let operation = ZsetOperation::Increment { member, by: parse_score(by)?, rule };
    plan(Operation::Zset(operation), ReplyShape::Score)
}

fn zrem<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let members = &request.args[2..];
    let operation = ZsetOperation::Remove { members: distinct(members).collect() };
    plan(Operation::Zset(operation), ReplyShape::Integer)
}

fn scores<'t>(request: &KeyRequest<'t, '_>, shape: ReplyShape) -> Planned<'t> {
    let members = &request.args[2..];
    plan(Operation::Zset(ZsetOperation::Scores { members: members.to_vec() }), shape)
}

fn zcard<'t>(_: &KeyRequest<'t, '_>) -> Planned<'t> {
    plan(Operation::Zset(ZsetOperation::Count), ReplyShape::Integer)
}

fn rank<'t>(request: &KeyRequest<'t, '_>, order: Order) -> Planned<'t> {
    let (member, shown) = match *request.args {
        [_, _, member] => (member, Shown::Members),
        [_, _, member, word] if is_keyword(word, "withscore") => (member, Shown::WithScores),
        [_, _, _, _] => return Err(Refusal::Syntax),
        _ => return Err(Refusal::Arity),
    };
    let operation = ZsetOperation::Rank { member, order };
    plan(Operation::Zset(operation), ReplyShape::Rank(shown))
}
