//! String commands beyond plain get and set: `APPEND`, `SETRANGE`, `GETEX`, `MSETNX` and similar.

use api::{Lifetime, Operation, SetCondition, StringOperation};

use crate::args::{is_keyword, pairs, parse_float, parse_integer, parse_unsigned};
use crate::expiry::TimeFormat;
use crate::keyspec::{Keys, Span};
use crate::refusal::Refusal;
use crate::reply::ReplyShape;
use crate::request::{Request, refuse_if_present};
use crate::row::{GROW, GROW_FAST, READ, Row, WRITE_FAST, row};
use crate::step::Step;

/// The longest string that Redis accepts.
const STRING_SIZE_MAX: u64 = 512 * 1024 * 1024;

pub(crate) const COMMANDS: &[Row] = &[
    row("getset", 3, "1.0.0", "Set the string value of a key and return its old value")
        .flags(GROW_FAST)
        .key(&["RW", "access", "update"])
        .run(getset),
    row("getdel", 2, "6.2.0", "Get the value of a key and delete the key")
        .flags(WRITE_FAST)
        .key(&["RW", "access", "delete"])
        .run(getdel),
    row("getex", -2, "6.2.0", "Get the value of a key and optionally set its expiration")
        .flags(WRITE_FAST)
        .key(&["RW", "access", "update"])
        .run(getex),
    row("append", 3, "2.0.0", "Append a value to a key")
        .flags(GROW_FAST)
        .key(&["RW", "insert"])
        .run(append),
    row("getrange", 4, "2.4.0", "Get a substring of the string stored at a key")
        .flags(READ)
        .key(&["RO", "access"])
        .run(getrange),
    row("substr", 4, "1.0.0", "Get a substring of the string stored at a key")
        .flags(READ)
        .key(&["RO", "access"])
        .run(getrange),
    row(
        "setrange",
        4,
        "2.2.0",
        "Overwrite part of a string at key starting at the specified offset",
    )
    .flags(GROW)
    .key(&["RW", "update"])
    .run(setrange),
    row("incrbyfloat", 3, "2.6.0", "Increment the float value of a key by the given amount")
        .flags(GROW_FAST)
        .key(&["RW", "access", "update"])
        .run(incrbyfloat),
    row(
        "msetnx",
        -3,
        "1.0.1",
        "Set multiple keys to multiple values, only if none of the keys exist",
    )
    .flags(GROW)
    .keys(Keys { first: 1, span: Span::Rest { step: 2 }, access: &["OW", "insert"] })
    .tips(&["request_policy:multi_shard", "response_policy:agg_min"])
    .run(msetnx),
];

fn getset(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [key, value] = request.fixed_args();
    let operation = StringOperation::Exchange {
        value: value.to_vec(),
        lifetime: Lifetime::Forever,
        condition: SetCondition::Always,
    };
    request.call(key, Operation::String(operation), ReplyShape::FirstOptional)
}

fn getdel(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.call(request.first_arg(), Operation::String(StringOperation::Take), ReplyShape::Value)
}

fn getex(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], args) = request.split_args();
    let lifetime = match args {
        [] => return request.call(key, Operation::Get, ReplyShape::Value),
        [word] if is_keyword(word, "persist") => Lifetime::Forever,
        [word, amount] => {
            let form = TimeFormat::named(word).ok_or(Refusal::Syntax)?;
            match form.parse_lifetime(amount, request.now) {
                Ok(lifetime) => lifetime,
                Err(refusal) => {
                    let then = refuse_if_present(refusal, None);
                    return request.call(request.first_arg(), Operation::Get, then);
                }
            }
        }
        _ => return Err(Refusal::Syntax),
    };
    request.call(key, Operation::String(StringOperation::Touch { lifetime }), ReplyShape::Value)
}

fn append(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [key, bytes] = request.fixed_args();
    let operation = StringOperation::Append { bytes: bytes.to_vec() };
    request.call(key, Operation::String(operation), ReplyShape::Integer)
}

fn getrange(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [key, start, end] = request.fixed_args();
    let (start, end) = (parse_integer(start)?, parse_integer(end)?);
    request.call(key, Operation::String(StringOperation::Range { start, end }), ReplyShape::Value)
}

fn setrange(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [key, offset, bytes] = request.fixed_args();
    let offset: u64 = parse_unsigned(offset, "ERR offset is out of range")?;
    if !bytes.is_empty() && offset.saturating_add(bytes.len() as u64) > STRING_SIZE_MAX {
        let text = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
        return Err(Refusal::text(text));
    }
    let operation = StringOperation::Overwrite { offset, bytes: bytes.to_vec() };
    request.call(key, Operation::String(operation), ReplyShape::Integer)
}

fn incrbyfloat(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [key, by] = request.fixed_args();
    let value = parse_float(by).ok_or(Refusal::text("ERR value is not a valid float"))?;
    if value.is_infinite() {
        return Err(Refusal::text("ERR increment would produce NaN or Infinity"));
    }
    let operation = StringOperation::IncrementDecimal { by: by.to_vec() };
    request.call(key, Operation::String(operation), ReplyShape::Value)
}

fn msetnx(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let pairs = pairs(request.args_after_name())?;
    super::strings::set_all(request, &pairs, Lifetime::Forever, SetCondition::IfAbsent)
}
