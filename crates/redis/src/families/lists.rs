//! List commands on a single key.

pub(crate) mod moves;

use api::{ListEnd, ListOperation, ListSide, Operation, Outcome, PushRule};

use crate::args::{is_keyword, keyword, parse_count, parse_integer, parse_limit, parse_symmetric};
use crate::continuation::Then;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, unexpected_outcome};
use crate::request::{KeyRequest, Planned, plan, refuse_if_present};
use crate::row::{GROW, GROW_FAST, READ, READ_FAST, Row, WRITE, WRITE_FAST, row};

pub(crate) const COMMANDS: &[Row] = &[
    row("lpush", -3, "1.0.0", "Prepend one or multiple elements to a list")
        .flags(GROW_FAST)
        .key(&["RW", "insert"])
        .on_key(|request| push(request, ListEnd::Front, PushRule::Always)),
    row("rpush", -3, "1.0.0", "Append one or multiple elements to a list")
        .flags(GROW_FAST)
        .key(&["RW", "insert"])
        .on_key(|request| push(request, ListEnd::Back, PushRule::Always)),
    row("lpushx", -3, "2.2.0", "Prepend an element to a list, only if the list exists")
        .flags(GROW_FAST)
        .key(&["RW", "insert"])
        .on_key(|request| push(request, ListEnd::Front, PushRule::IfPresent)),
    row("rpushx", -3, "2.2.0", "Append an element to a list, only if the list exists")
        .flags(GROW_FAST)
        .key(&["RW", "insert"])
        .on_key(|request| push(request, ListEnd::Back, PushRule::IfPresent)),
    row("lpop", -2, "1.0.0", "Remove and get the first elements in a list")
        .flags(WRITE_FAST)
        .key(&["RW", "access", "delete"])
        .on_key(|request| pop(request, ListEnd::Front)),
    row("rpop", -2, "1.0.0", "Remove and get the last elements in a list")
        .flags(WRITE_FAST)
        .key(&["RW", "access", "delete"])
        .on_key(|request| pop(request, ListEnd::Back)),
    row("llen", 2, "1.0.0", "Get the length of a list").flags(READ_FAST).key(&["RO"]).on_key(llen),
    row("lrange", 4, "1.0.0", "Get a range of elements from a list")
        .flags(READ)
        .key(&["RO", "access"])
        .on_key(lrange),
    row("lindex", 3, "1.0.0", "Get an element from a list by its index")
        .flags(READ)
        .key(&["RO", "access"])
        .on_key(lindex),
    row("lset", 4, "1.0.0", "Set the value of an element in a list by its index")
        .flags(GROW)
        .key(&["RW", "update"])
        .on_key(lset),
    row("lrem", 4, "1.0.0", "Remove elements from a list")
        .flags(WRITE)
        .key(&["RW", "delete"])
        .on_key(lrem),
    row("linsert", 5, "2.2.0", "Insert an element before or after another element in a list")
        .flags(GROW)
        .key(&["RW", "insert"])
        .on_key(linsert),
    row("ltrim", 4, "1.0.0", "Trim a list to the specified range")
        .flags(WRITE)
        .key(&["RW", "delete"])
        .on_key(ltrim),
    row("lpos", -3, "6.0.6", "Return the index of matching elements on a list")
        .flags(READ)
        .key(&["RO", "access"])
        .on_key(lpos),
];

fn push<'t>(request: &KeyRequest<'t, '_>, end: ListEnd, rule: PushRule) -> Planned<'t> {
    let values = &request.args[2..];
    let operation = ListOperation::Push { end, values: values.to_vec(), rule };
    plan(Operation::List(operation), ReplyShape::Integer)
}

fn pop<'t>(request: &KeyRequest<'t, '_>, end: ListEnd) -> Planned<'t> {
    let (limit, shape) = match request.args {
        [_, _] => (1, ReplyShape::First),
        [_, _, limit] => (parse_count(limit)?, ReplyShape::ListOrNull),
        _ => return Err(Refusal::Arity),
    };
    plan(Operation::List(ListOperation::Pop { end, limit }), shape)
}

fn llen<'t>(_: &KeyRequest<'t, '_>) -> Planned<'t> {
    plan(Operation::List(ListOperation::Count), ReplyShape::Integer)
}

fn lrange<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let [start, stop] = request.fixed_args();
    let (start, stop) = (parse_integer(start)?, parse_integer(stop)?);
    plan(Operation::List(ListOperation::Range { start, stop }), ReplyShape::List)
}

/// Probes whether a list exists.
const FIRST: Operation<&[u8]> = Operation::List(ListOperation::Get { index: 0 });

fn lindex<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let [index] = request.fixed_args();
    let Ok(index) = parse_integer(index) else {
        return plan(FIRST, refuse_if_present(Refusal::NotAnInteger, None));
    };
    plan(Operation::List(ListOperation::Get { index }), ReplyShape::Value)
}

fn lset<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let [index, value] = request.fixed_args();
    let Ok(index) = parse_integer(index) else {
        let absent = Some(Refusal::text("ERR no such key"));
        return plan(FIRST, refuse_if_present(Refusal::NotAnInteger, absent));
    };
    let operation = ListOperation::Set { index, value };
    plan(Operation::List(operation), ReplyShape::Ok)
}

fn lrem<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let [count, value] = request.fixed_args();
    let count = parse_integer(count)?;
    let end = if count < 0 { ListEnd::Back } else { ListEnd::Front };
    let limit = if count == 0 { u64::MAX } else { count.unsigned_abs() };
    let operation = ListOperation::Remove { end, limit, value };
    plan(Operation::List(operation), ReplyShape::Integer)
}

fn linsert<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let [word, pivot, value] = request.fixed_args();
    let sides = [("before", ListSide::Before), ("after", ListSide::Behind)];
    let side = keyword(word, &sides).ok_or(Refusal::Syntax)?;
    let operation = ListOperation::Insert { side, pivot, value };
    plan(Operation::List(operation), ReplyShape::Integer)
}

fn ltrim<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let [start, stop] = request.fixed_args();
    let (start, stop) = (parse_integer(start)?, parse_integer(stop)?);
    plan(Operation::List(ListOperation::Trim { start, stop }), ReplyShape::Ok)
}

fn lpos<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let ([value], args) = request.split_args();
    let (options, []) = args.as_chunks::<2>() else {
        return Err(Refusal::Syntax);
    };
    let (mut rank, mut count, mut looked_at_max) = (1, None, u64::MAX);
    for [word, number] in options {
        if is_keyword(word, "rank") {
            rank = parse_rank(number)?;
        } else if is_keyword(word, "count") {
            count = Some(parse_limit(number, "ERR COUNT can't be negative")?);
        } else if is_keyword(word, "maxlen") {
            looked_at_max = parse_limit(number, "ERR MAXLEN can't be negative")?;
        } else {
            return Err(Refusal::Syntax);
        }
    }
    let end = if rank < 0 { ListEnd::Back } else { ListEnd::Front };
    let (skip, limit) = (rank.unsigned_abs() - 1, count.unwrap_or(1));
    let operation = ListOperation::Find { value, end, skip, limit, looked_at_max };
    if count.is_some() {
        return plan(Operation::List(operation), ReplyShape::Integers);
    }
    let then = Then::write(|outcomes, writer| {
        let [Outcome::Integers(found)] = outcomes else { return Err(unexpected_outcome()) };
        match found.first() {
            Some(index) => writer.integer(*index),
            None => writer.null(),
        }
        Ok(())
    });
    plan(Operation::List(operation), then)
}

fn parse_rank(text: &[u8]) -> Result<i64, Refusal> {
    match parse_symmetric(text)? {
        0 => Err(Refusal::text(
            "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... \
             or use negative to start from the end of the list",
        )),
        rank => Ok(rank),
    }
}
