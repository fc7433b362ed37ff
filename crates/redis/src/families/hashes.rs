//! Hashes: fields with a value each, and counters in fields.

use api::{Amount, Operation, Outcome, Paged, Pick};
use resp::Writer;

use super::collection_scans::{scan, scan_row};
use crate::args::{
    distinct, is_keyword, parse_amount, parse_amount_of_pairs, parse_float, parse_integer,
};
use crate::continuation::Then;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, unexpected_outcome, write_pairs};
use crate::request::{KeyRequest, Planned, Request, plan};
use crate::row::{GROW_FAST, READ, READ_FAST, Row, WRITE_FAST, row};
use crate::step::Step;

/// A row of the commands that return a whole hash.
const fn reading_all(name: &'static str, since: &'static str, summary: &'static str) -> Row {
    row(name, 2, since, summary)
        .flags(READ)
        .key(&["RO", "access"])
        .tips(&["nondeterministic_output_order"])
}

pub(crate) const COMMANDS: &[Row] = &[
    row("hset", -4, "2.0.0", "Set the string value of a hash field")
        .flags(GROW_FAST)
        .key(&["RW", "update"])
        .on_key(|request| write_fields(request, ReplyShape::Integer)),
    row("hget", 3, "2.0.0", "Get the value of a hash field")
        .flags(READ_FAST)
        .key(&["RO", "access"])
        .on_key(|request| get_fields(request, ReplyShape::FirstOptional)),
    row("hmget", -3, "2.0.0", "Get the values of all the given hash fields")
        .flags(READ_FAST)
        .key(&["RO", "access"])
        .on_key(|request| get_fields(request, ReplyShape::Optionals)),
    reading_all("hgetall", "2.0.0", "Get all the fields and values in a hash")
        .on_key(|_| plan(Operation::MapAll, ReplyShape::Pairs)),
    row("hdel", -3, "2.0.0", "Delete one or more hash fields")
        .flags(WRITE_FAST)
        .key(&["RW", "delete"])
        .on_key(hdel),
    row("hlen", 2, "2.0.0", "Get the number of fields in a hash")
        .flags(READ_FAST)
        .key(&["RO"])
        .on_key(|_| plan(Operation::MapCount, ReplyShape::Integer)),
    row("hexists", 3, "2.0.0", "Determine if a hash field exists")
        .flags(READ_FAST)
        .key(&["RO"])
        .on_key(|request| get_fields(request, ReplyShape::Presence)),
    reading_all("hkeys", "2.0.0", "Get all the fields in a hash")
        .on_key(|_| plan(Operation::MapAll, ReplyShape::Names)),
    reading_all("hvals", "2.0.0", "Get all the values in a hash")
        .on_key(|_| plan(Operation::MapAll, ReplyShape::Values)),
    row("hincrby", 4, "2.0.0", "Increment the integer value of a hash field by the given number")
        .flags(GROW_FAST)
        .key(&["RW", "access", "update"])
        .on_key(hincrby),
    row("hsetnx", 4, "2.0.0", "Set the value of a hash field, only if the field does not exist")
        .flags(GROW_FAST)
        .key(&["RW", "insert"])
        .on_key(hsetnx),
    row("hmset", -4, "2.0.0", "Set multiple hash fields to multiple values")
        .flags(GROW_FAST)
        .key(&["RW", "update"])
        .on_key(|request| write_fields(request, ReplyShape::OkCounted)),
    row("hstrlen", 3, "3.2.0", "Get the length of the value of a hash field")
        .flags(READ_FAST)
        .key(&["RO"])
        .on_key(|request| get_fields(request, ReplyShape::FieldSize)),
    row(
        "hincrbyfloat",
        4,
        "2.6.0",
        "Increment the float value of a hash field by the given amount",
    )
    .flags(GROW_FAST)
    .key(&["RW", "access", "update"])
    .on_key(hincrbyfloat),
    row("hrandfield", -2, "6.2.0", "Get one or multiple random fields from a hash")
        .flags(READ)
        .key(&["RO", "access"])
        .tips(&["nondeterministic_output"])
        .run(hrandfield),
    scan_row("hscan", "Incrementally iterate hash fields and associated values")
        .run(|request| scan(request, Paged::Map)),
];

fn write_fields<'t>(request: &KeyRequest<'t, '_>, shape: ReplyShape) -> Planned<'t> {
    let args = &request.args[2..];
    let (fields, []) = args.as_chunks() else { return Err(Refusal::Arity) };
    let fields = fields.iter().map(|[field, value]| (*field, *value)).collect();
    plan(Operation::MapSet { fields }, shape)
}

fn get_fields<'t>(request: &KeyRequest<'t, '_>, shape: ReplyShape) -> Planned<'t> {
    let fields = &request.args[2..];
    plan(Operation::MapGet { fields: fields.to_vec() }, shape)
}

fn hdel<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let fields = &request.args[2..];
    plan(Operation::MapRemove { fields: distinct(fields).collect() }, ReplyShape::Integer)
}

fn hincrby<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let [field, by] = request.fixed_args();
    let operation = Operation::MapIncrement { field, by: parse_integer(by)? };
    plan(operation, ReplyShape::FieldInteger)
}

fn hsetnx<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let [field, value] = request.fixed_args();
    let operation = Operation::MapSetAbsent { field, value };
    plan(operation, ReplyShape::Integer)
}

fn hincrbyfloat<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let [field, by] = request.fixed_args();
    let value = parse_float(by).ok_or(Refusal::text("ERR value is not a valid float"))?;
    if value.is_infinite() {
        return Err(Refusal::text("ERR value is NaN or Infinity"));
    }
    let operation = Operation::MapIncrementDecimal { field, by };
    plan(operation, ReplyShape::FieldValue)
}

fn hrandfield(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let seed = request.session.seed();
    let (key, amount, then) = match request.args {
        [_, key] => (key, Amount::Distinct(1), ReplyShape::First.into()),
        [_, key, amount] => (key, parse_amount(amount)?, ReplyShape::Names.into()),
        [_, key, amount, word] if is_keyword(word, "withvalues") => {
            (key, parse_amount_of_pairs(amount)?, Then::write(write_picked))
        }
        _ => return Err(Refusal::Syntax),
    };
    request.call(key, Operation::MapPick { pick: Pick { amount, seed } }, then)
}

/// Fields may repeat, so the reply is an array and not a map.
fn write_picked(outcomes: &[Outcome], writer: &mut Writer<'_>) -> Result<(), Refusal> {
    let [Outcome::Pairs(pairs)] = outcomes else { return Err(unexpected_outcome()) };
    write_pairs(pairs, writer, |value, writer| writer.bulk(value));
    Ok(())
}
