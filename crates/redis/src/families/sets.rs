//! Set commands, except for union, intersection and difference.

use api::{Amount, Operation, Outcome, Paged, Pick};
use resp::Writer;

use super::collection_scans::{scan, scan_row};
use crate::args::{distinct, parse_amount, parse_count};
use crate::continuation::{Next, Then};
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, unexpected_outcome};
use crate::request::{KeyRequest, Planned, Request, plan};
use crate::row::{GROW_FAST, READ, READ_FAST, Row, WRITE_FAST, row};
use crate::step::Step;

pub(crate) const COMMANDS: &[Row] = &[
    row("sadd", -3, "1.0.0", "Add one or more members to a set")
        .flags(GROW_FAST)
        .key(&["RW", "insert"])
        .on_key(sadd),
    row("srem", -3, "1.0.0", "Remove one or more members from a set")
        .flags(WRITE_FAST)
        .key(&["RW", "delete"])
        .on_key(srem),
    row("smembers", 2, "1.0.0", "Get all the members in a set")
        .flags(READ)
        .key(&["RO", "access"])
        .tips(&["nondeterministic_output_order"])
        .on_key(|_| plan(Operation::SetMembers, ReplyShape::Set)),
    row("sismember", 3, "1.0.0", "Determine if a given value is a member of a set")
        .flags(READ_FAST)
        .key(&["RO"])
        .on_key(|request| contains(request, ReplyShape::FirstInteger)),
    row(
        "smismember",
        -3,
        "6.2.0",
        "Returns the membership associated with the given elements for a set",
    )
    .flags(READ_FAST)
    .key(&["RO", "access"])
    .on_key(|request| contains(request, ReplyShape::Integers)),
    row("scard", 2, "1.0.0", "Get the number of members in a set")
        .flags(READ_FAST)
        .key(&["RO"])
        .on_key(|_| plan(Operation::SetCount, ReplyShape::Integer)),
    row("spop", -2, "1.0.0", "Remove and return one or multiple random members from a set")
        .flags(WRITE_FAST)
        .key(&["RW", "access", "delete"])
        .tips(&["nondeterministic_output"])
        .run(spop),
    row("srandmember", -2, "1.0.0", "Get one or multiple random members from a set")
        .flags(READ)
        .key(&["RO", "access"])
        .tips(&["nondeterministic_output"])
        .run(srandmember),
    row("smove", 4, "1.0.0", "Move a member from one set to another")
        .flags(WRITE_FAST)
        .key(&["RW", "access", "delete"])
        .keys(Keys::one(2, &["RW", "insert"]))
        .run(smove),
    scan_row("sscan", "Incrementally iterate Set elements")
        .run(|request| scan(request, Paged::Set)),
];

fn sadd<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let members = &request.args[2..];
    plan(Operation::SetAdd { members: distinct(members).collect() }, ReplyShape::Integer)
}

fn srem<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let members = &request.args[2..];
    plan(Operation::SetRemove { members: distinct(members).collect() }, ReplyShape::Integer)
}

fn contains<'t>(request: &KeyRequest<'t, '_>, shape: ReplyShape) -> Planned<'t> {
    let members = &request.args[2..];
    plan(Operation::SetContains { members: members.to_vec() }, shape)
}

fn spop(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let seed = request.session.seed();
    let (key, limit, shape) = match request.args {
        [_, key] => (key, 1, ReplyShape::First),
        [_, key, limit] => (key, parse_count(limit)?, ReplyShape::Set),
        _ => return Err(Refusal::Syntax),
    };
    request.call(key, Operation::SetPop { limit, seed }, shape)
}

fn srandmember(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let seed = request.session.seed();
    let (key, amount, shape) = match request.args {
        [_, key] => (key, Amount::Distinct(1), ReplyShape::First),
        [_, key, amount] => (key, parse_amount(amount)?, ReplyShape::List),
        _ => return Err(Refusal::Syntax),
    };
    request.call(key, Operation::SetPick { pick: Pick { amount, seed } }, shape)
}

/// Adds before it removes, so that a failure does not lose the member. Unless the command runs
/// atomically, two concurrent moves in opposite directions can remove it from both sets.
fn smove(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [source, target, member] = request.fixed_args();
    let (source, target, members) = (source.to_vec(), target.to_vec(), vec![member.to_vec()]);
    let contains = Operation::SetContains { members: members.clone() };
    let operations = vec![(source.clone(), Operation::Exists), (source.clone(), contains.clone())];
    let then = Then::next(move |outcomes, writer| match outcomes {
        [Outcome::Integer(0), _] => Ok(reply_with(0, writer)),
        [_, Outcome::Integers(found)] if source == target => {
            Ok(reply_with(found.iter().sum(), writer))
        }
        [_, Outcome::Integers(found)] => {
            let (is_member, checked) = (found == &[1], target.clone());
            let then = Then::next(move |outcomes, writer| match outcomes {
                _ if !is_member => Ok(reply_with(0, writer)),
                // An existing member is not rewritten, so watches are not triggered.
                [Outcome::Integers(found)] if found == &[1] => Ok(remove_from(source, members)),
                _ => Ok(add_to(target, source, members)),
            });
            // The target's type is checked even when there is nothing to move.
            Ok(Next::one(checked, contains, then))
        }
        _ => Err(unexpected_outcome()),
    });
    request.run_round(operations, then)
}

fn add_to(target: Vec<u8>, source: Vec<u8>, members: Vec<Vec<u8>>) -> Next {
    let add = Operation::SetAdd { members: members.clone() };
    let then = Then::next(move |_, _| Ok(remove_from(source, members)));
    Next::one(target, add, then)
}

fn remove_from(source: Vec<u8>, members: Vec<Vec<u8>>) -> Next {
    let remove = Operation::SetRemove { members };
    Next::one(source, remove, ReplyShape::Integer)
}

fn reply_with(number: i64, writer: &mut Writer<'_>) -> Next {
    writer.integer(number);
    Next::Answered
}
