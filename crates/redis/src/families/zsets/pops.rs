//! `ZPOPMIN`, `ZPOPMAX`, `ZMPOP`, `ZRANDMEMBER`.

use api::{Amount, Operation, Order, Outcome, Pick, ZsetOperation};
use resp::Writer;

use crate::args::{is_keyword, parse_amount, parse_amount_of_pairs, parse_count};
use crate::continuation::Then;
use crate::families::blocking::pop_zsets;
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, Shown, unexpected_outcome};
use crate::request::{KeyRequest, Planned, Request, plan};
use crate::row::{READ, Row, WRITE, WRITE_FAST, row};
use crate::step::Step;

pub(crate) const COMMANDS: &[Row] = &[
    row("zpopmin", -2, "5.0.0", "Remove and return members with the lowest scores in a sorted set")
        .flags(WRITE_FAST)
        .key(&["RW", "access", "delete"])
        .on_key(|request| pop(request, Order::Rising)),
    row(
        "zpopmax",
        -2,
        "5.0.0",
        "Remove and return members with the highest scores in a sorted set",
    )
    .flags(WRITE_FAST)
    .key(&["RW", "access", "delete"])
    .on_key(|request| pop(request, Order::Falling)),
    row("zmpop", -4, "7.0.0", "Remove and return members with scores in a sorted set")
        .flags(WRITE)
        .keys(Keys::counted(1, &["RW", "access", "delete"]))
        .run(pop_zsets),
    row("zrandmember", -2, "6.2.0", "Get one or multiple random elements from a sorted set")
        .flags(READ)
        .key(&["RO", "access"])
        .tips(&["nondeterministic_output"])
        .run(zrandmember),
];

fn pop<'t>(request: &KeyRequest<'t, '_>, order: Order) -> Planned<'t> {
    let (limit, then) = match request.args {
        [_, _] => (1, Then::write(write_one)),
        [_, _, limit] => (parse_count(limit)?, ReplyShape::Scored(Shown::WithScores).into()),
        _ => return Err(Refusal::Syntax),
    };
    plan(Operation::Zset(ZsetOperation::Pop { order, limit }), then)
}

/// Writes one member and its score as a flat array, in both protocols.
fn write_one(outcomes: &[Outcome], writer: &mut Writer<'_>) -> Result<(), Refusal> {
    let [Outcome::Scored(members)] = outcomes else { return Err(unexpected_outcome()) };
    writer.array(2 * members.len());
    for (member, score) in members {
        writer.bulk(member);
        writer.double(score.get());
    }
    Ok(())
}

fn zrandmember(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let seed = request.session.seed();
    let (key, amount, shape) = match request.args {
        [_, key] => (key, Amount::Distinct(1), ReplyShape::First),
        [_, key, amount] => (key, parse_amount(amount)?, ReplyShape::Scored(Shown::Members)),
        [_, key, amount, word] if is_keyword(word, "withscores") => {
            (key, parse_amount_of_pairs(amount)?, ReplyShape::Scored(Shown::WithScores))
        }
        _ => return Err(Refusal::Syntax),
    };
    request.call(key, Operation::Zset(ZsetOperation::Pick { pick: Pick { amount, seed } }), shape)
}
