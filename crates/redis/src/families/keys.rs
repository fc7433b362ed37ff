//! Keys of any type: existence, type and expiry.

use api::{Operation, UseOperation};

use crate::args::{Conditions, distinct, parse_integer};
use crate::continuation::on_each;
use crate::expiry::TimeFormat;
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::ReplyShape;
use crate::request::{KeyRequest, Planned, Request, plan};
use crate::row::{READ_FAST, Row, WRITE, WRITE_FAST, row};
use crate::step::Step;

/// A row of the commands that take any number of keys and return a sum.
const fn summing(name: &'static str, since: &'static str, summary: &'static str) -> Row {
    row(name, -2, since, summary).tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
}

/// A row of the commands that set an expiry.
const fn expiring(name: &'static str, since: &'static str, summary: &'static str) -> Row {
    row(name, -3, since, summary).flags(WRITE_FAST).key(&["RW", "update"])
}

/// A row of the commands that return an expiry.
const fn reading(name: &'static str, since: &'static str, summary: &'static str) -> Row {
    row(name, 2, since, summary).flags(READ_FAST).key(&["RO", "access"])
}

pub(crate) const COMMANDS: &[Row] = &[
    summing("del", "1.0.0", "Delete a key")
        .flags(WRITE)
        .keys(Keys::rest(1, &["RM", "delete"]))
        .run(del),
    summing("unlink", "4.0.0", "Delete a key; the same as DEL")
        .flags(WRITE_FAST)
        .keys(Keys::rest(1, &["RM", "delete"]))
        .run(del),
    summing("exists", "1.0.0", "Determine if a key exists")
        .flags(READ_FAST)
        .keys(Keys::rest(1, &["RO"]))
        .run(exists),
    summing(
        "touch",
        "3.2.1",
        "Alters the last access time of a key(s). Returns the number of existing keys specified.",
    )
    .flags(READ_FAST)
    .keys(Keys::rest(1, &["RO"]))
    .run(touch),
    row("type", 2, "1.0.0", "Determine the type stored at key")
        .flags(READ_FAST)
        .key(&["RO"])
        .on_key(|_| plan(Operation::Type, ReplyShape::Word)),
    expiring("expire", "1.0.0", "Set a key's time to live in seconds")
        .on_key(|request| expire_at(request, TimeFormat::SECONDS)),
    expiring("pexpire", "2.6.0", "Set a key's time to live in milliseconds")
        .on_key(|request| expire_at(request, TimeFormat::MILLIS)),
    expiring("expireat", "1.2.0", "Set the expiration for a key as a UNIX timestamp")
        .on_key(|request| expire_at(request, TimeFormat::UNIX_SECONDS)),
    expiring(
        "pexpireat",
        "2.6.0",
        "Set the expiration for a key as a UNIX timestamp specified in milliseconds",
    )
    .on_key(|request| expire_at(request, TimeFormat::UNIX_MILLIS)),
    reading("ttl", "1.0.0", "Get the time to live for a key in seconds")
        .tips(&["nondeterministic_output"])
        .on_key(|request| read_expiry(request, TimeFormat::SECONDS)),
    reading("pttl", "2.6.0", "Get the time to live for a key in milliseconds")
        .tips(&["nondeterministic_output"])
        .on_key(|request| read_expiry(request, TimeFormat::MILLIS)),
    reading("expiretime", "7.0.0", "Get the expiration Unix timestamp for a key")
        .on_key(|request| read_expiry(request, TimeFormat::UNIX_SECONDS)),
    reading("pexpiretime", "7.0.0", "Get the expiration Unix timestamp for a key in milliseconds")
        .on_key(|request| read_expiry(request, TimeFormat::UNIX_MILLIS)),
    row("persist", 2, "2.2.0", "Remove the expiration from a key")
        .flags(WRITE_FAST)
        .key(&["RW", "update"])
        .on_key(|_| plan(Operation::Persist, ReplyShape::Integer)),
];

fn del(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let keys = distinct(request.args_after_name());
    request.run_round(keys.map(|key| (key.to_vec(), Operation::Delete)).collect(), ReplyShape::Sum)
}

/// Counts a key as often as it is named, as Redis does.
fn exists(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.run_round(on_each(request.args_after_name(), &Operation::Exists), ReplyShape::Sum)
}

fn touch(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let operation = Operation::Use(UseOperation::Touch);
    request.run_round(on_each(request.args_after_name(), &operation), ReplyShape::Sum)
}

fn expire_at<'t>(request: &KeyRequest<'t, '_>, form: TimeFormat) -> Planned<'t> {
    let ([amount], args) = request.split_args();
    let conditions = parse_conditions(args)?;
    let (presence, comparison) = (conditions.presence(), conditions.comparison());
    let at = form.to_expiry(parse_integer(amount)?, request.now)?;
    if args.is_empty() {
        return plan(Operation::ExpireAt { at }, ReplyShape::Integer);
    }
    plan(Operation::ExpireIf { at, presence, comparison }, ReplyShape::Integer)
}

/// Parses the `NX`, `XX`, `GT` and `LT` options.
fn parse_conditions(args: &[&[u8]]) -> Result<Conditions, Refusal> {
    let mut conditions = Conditions::default();
    if let Some(unknown) = args.iter().find(|word| !conditions.set(word)) {
        return Err(Refusal::quoting("ERR Unsupported option ", unknown, ""));
    }
    let Conditions { nx, xx, gt, lt } = conditions;
    if nx && (xx || gt || lt) {
        return Err(Refusal::text(
            "ERR NX and XX, GT or LT options at the same time are not compatible",
        ));
    }
    if gt && lt {
        return Err(Refusal::text("ERR GT and LT options at the same time are not compatible"));
    }
    Ok(conditions)
}

fn read_expiry<'t>(request: &KeyRequest<'t, '_>, form: TimeFormat) -> Planned<'t> {
    let shape = ReplyShape::Expiry { form, now: request.now };
    plan(Operation::ExpiryOf, shape)
}
