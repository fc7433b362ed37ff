//! Strings: one value per key, and counters in decimal.

use api::{
    CallError, Lifetime, Operation, Outcome, Presence, SetCondition, StringOperation, ValueTest,
    digest_of,
};
use resp::Writer;

use crate::args::{Conditions, Pair, integer_in, is_keyword, next_arg, pairs, parse_integer};
use crate::clock::Now;
use crate::comparison::Comparison;
use crate::continuation::{Next, Operations, Then, on_each};
use crate::expiry::TimeFormat;
use crate::keyspec::{Keys, Span};
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, check_failures};
use crate::request::{KeyRequest, Planned, Request, plan};
use crate::row::{GROW, GROW_FAST, READ_FAST, Row, WRITE_FAST, row};
use crate::step::Step;

pub(crate) const COMMANDS: &[Row] = &[
    row("get", 2, "1.0.0", "Get the value of a key")
        .flags(READ_FAST)
        .key(&["RO", "access"])
        .on_key(get),
    row("set", -3, "1.0.0", "Set the string value of a key")
        .flags(GROW)
        .key(&["RW", "access", "update", "variable_flags"])
        .on_key(set),
    row("setnx", 3, "1.0.0", "Set the value of a key, only if the key does not exist")
        .flags(GROW_FAST)
        .key(&["OW", "insert"])
        .on_key(setnx),
    row("setex", 4, "2.0.0", "Set the value and expiration of a key")
        .flags(GROW)
        .key(&["OW", "update"])
        .on_key(|request| set_expiring(request, TimeFormat::SECONDS)),
    row("psetex", 4, "2.6.0", "Set the value and expiration in milliseconds of a key")
        .flags(GROW)
        .key(&["OW", "update"])
        .on_key(|request| set_expiring(request, TimeFormat::MILLIS)),
    row("incr", 2, "1.0.0", "Increment the integer value of a key by one")
        .flags(GROW_FAST)
        .key(&["RW", "access", "update"])
        .on_key(incr),
    row("decr", 2, "1.0.0", "Decrement the integer value of a key by one")
        .flags(GROW_FAST)
        .key(&["RW", "access", "update"])
        .on_key(decr),
    row("incrby", 3, "1.0.0", "Increment the integer value of a key by the given amount")
        .flags(GROW_FAST)
        .key(&["RW", "access", "update"])
        .on_key(incrby),
    row("decrby", 3, "1.0.0", "Decrement the integer value of a key by the given number")
        .flags(GROW_FAST)
        .key(&["RW", "access", "update"])
        .on_key(decrby),
    row("mget", -2, "1.0.0", "Get the values of all the given keys")
        .flags(READ_FAST)
        .keys(Keys::rest(1, &["RO", "access"]))
        .tips(&["request_policy:multi_shard"])
        .run(mget),
    row("mset", -3, "1.0.1", "Set multiple keys to multiple values")
        .flags(GROW)
        .keys(Keys { first: 1, span: Span::Rest { step: 2 }, access: &["OW", "update"] })
        .tips(&["request_policy:multi_shard", "response_policy:all_succeeded"])
        .run(mset),
    row("msetex", -4, "8.4.0", "Set multiple keys with one expiration")
        .flags(GROW)
        .keys(Keys { first: 1, span: Span::Counted { step: 2 }, access: &["OW", "update"] })
        .run(msetex),
    row("delifeq", 3, "9.0.0", "Delete a key if its string is the given one")
        .flags(WRITE_FAST)
        .key(&["RW", "access", "delete"])
        .run(delifeq),
    row("delex", -2, "8.4.0", "Delete a key if its string or its digest is the given one, or not")
        .flags(WRITE_FAST)
        .key(&["RW", "access", "delete"])
        .run(delex),
    row("digest", 2, "8.4.0", "Get the XXH3 hash of a string")
        .flags(READ_FAST)
        .key(&["RO", "access"])
        .run(digest),
    row("strlen", 2, "2.2.0", "Get the length of the value stored in a key")
        .flags(READ_FAST)
        .key(&["RO"])
        .on_key(strlen),
];

fn get<'t>(_: &KeyRequest<'t, '_>) -> Planned<'t> {
    plan(Operation::Get, ReplyShape::Value)
}

fn set<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let ([value], args) = request.split_args();
    let options = SetOptions::parse(args)?;
    let lifetime = options.lifetime(request.now)?;
    let condition = options.condition();
    if let Some((comparison, given)) = options.test {
        let (test, returns_old) = (comparison.with(given)?, options.returns_old);
        let then = Some((value.to_vec(), lifetime));
        let operation = StringOperation::CompareAndSet { test, then, returns_old };
        let then = Then::write(move |outcomes, writer| {
            match outcomes {
                [Outcome::Optionals(old)] => writer.optional(old.first().and_then(Option::as_ref)),
                [Outcome::Done] => writer.ok(),
                [Outcome::Value(other)] if returns_old => writer.bulk(other),
                _ => writer.null(),
            }
            Ok(())
        });
        return plan(Operation::String(operation), then);
    }
    if options.returns_old {
        let exchange = StringOperation::Exchange { value: value.to_vec(), lifetime, condition };
        return plan(Operation::String(exchange), ReplyShape::FirstOptional);
    }
    let operation = Operation::Set { value, lifetime, condition };
    plan(operation, ReplyShape::OkOrNull)
}

/// The options of `SET`, as typed.
#[derive(Default)]
struct SetOptions<'a> {
    conditions: Conditions,
    /// `IFEQ` or one of its relatives, with its argument.
    test: Option<(Comparison, &'a [u8])>,
    expiry: Option<(TimeFormat, &'a [u8])>,
    keeps_expiry: bool,
    /// The `GET` option: reply with the old value.
    returns_old: bool,
}

impl<'a> SetOptions<'a> {
    /// Parses the options in any order. As in Redis, an option may be repeated, but conflicting
    /// options are refused.
    fn parse(mut args: &[&'a [u8]]) -> Result<Self, Refusal> {
        let mut options = Self::default();
        while let Some(word) = args.split_off_first() {
            if let Some(comparison) = Comparison::named(word) {
                if options.test.is_some_and(|(before, _)| before != comparison) {
                    return Err(Refusal::Syntax);
                }
                options.test = Some((comparison, next_arg(&mut args)?));
            } else if is_keyword(word, "get") {
                options.returns_old = true;
            } else if is_keyword(word, "keepttl") {
                options.keeps_expiry = true;
            } else if !options.conditions.set(word) {
                let is_same = |form: &_| options.expiry.is_none_or(|(before, _)| before == *form);
                let form = TimeFormat::named(word).filter(is_same).ok_or(Refusal::Syntax)?;
                options.expiry = Some((form, next_arg(&mut args)?));
            }
        }
        let Conditions { nx, xx, gt, lt } = options.conditions;
        let conditions_count = u8::from(nx) + u8::from(xx) + u8::from(options.test.is_some());
        if gt || lt || conditions_count > 1 || options.keeps_expiry && options.expiry.is_some() {
            return Err(Refusal::Syntax);
        }
        Ok(options)
    }

    const fn condition(&self) -> SetCondition {
        match self.conditions.presence() {
            Presence::Any => SetCondition::Always,
            Presence::Absent => SetCondition::IfAbsent,
            Presence::Present => SetCondition::IfPresent,
        }
    }

    fn lifetime(&self, now: Now) -> Result<Lifetime, Refusal> {
        match self.expiry {
            Some((form, amount)) => form.parse_lifetime(amount, now),
            None if self.keeps_expiry => Ok(Lifetime::Keep),
            None => Ok(Lifetime::Forever),
        }
    }
}

fn setnx<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let [value] = request.fixed_args();
    let operation =
        Operation::Set { value, lifetime: Lifetime::Forever, condition: SetCondition::IfAbsent };
    plan(operation, ReplyShape::DoneOrNot)
}

fn set_expiring<'t>(request: &KeyRequest<'t, '_>, form: TimeFormat) -> Planned<'t> {
    let [amount, value] = request.fixed_args();
    let lifetime = form.parse_lifetime(amount, request.now)?;
    let operation = Operation::Set { value, lifetime, condition: SetCondition::Always };
    plan(operation, ReplyShape::Ok)
}

fn incr<'t>(_: &KeyRequest<'t, '_>) -> Planned<'t> {
    plan(Operation::Increment { by: 1 }, ReplyShape::Integer)
}

fn decr<'t>(_: &KeyRequest<'t, '_>) -> Planned<'t> {
    plan(Operation::Increment { by: -1 }, ReplyShape::Integer)
}

fn incrby<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let [by] = request.fixed_args();
    plan(Operation::Increment { by: parse_integer(by)? }, ReplyShape::Integer)
}

fn decrby<'t>(request: &KeyRequest<'t, '_>) -> Planned<'t> {
    let [by] = request.fixed_args();
    let by =
        parse_integer(by)?.checked_neg().ok_or(Refusal::text("ERR decrement would overflow"))?;
    plan(Operation::Increment { by }, ReplyShape::Integer)
}

fn mget(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.run_round(on_each(request.args_after_name(), &Operation::Get), ReplyShape::EachValue)
}

fn mset(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let pairs = pairs(request.args_after_name())?;
    request.run_round(set_each(&pairs, Lifetime::Forever), ReplyShape::Ok)
}

fn set_each(pairs: &[Pair<'_>], lifetime: Lifetime) -> Operations {
    let condition = SetCondition::Always;
    let set = |value: &[u8]| Operation::Set { value: value.to_vec(), lifetime, condition };
    pairs.iter().map(|(key, value)| (key.to_vec(), set(value))).collect()
}

fn msetex(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([count], args) = request.split_args();
    let count: usize = integer_in(count, 1..).ok_or(Refusal::text("ERR invalid numkeys value"))?;
    let split = args.split_at_checked(count.saturating_mul(2));
    let (written, args) = split.ok_or(Refusal::text("ERR wrong number of key-value pairs"))?;
    let options = SetOptions::parse(args)?;
    if options.test.is_some() || options.returns_old {
        return Err(Refusal::Syntax);
    }
    set_all(request, &pairs(written)?, options.lifetime(request.now)?, options.condition())
}

/// Writes all keys if a condition holds for each, and answers 1 or 0.
pub(super) fn set_all(
    request: &Request<'_, '_>,
    pairs: &[Pair<'_>],
    lifetime: Lifetime,
    condition: SetCondition,
) -> Result<Step, Refusal> {
    let writes = Next::Run(set_each(pairs, lifetime), ReplyShape::Constant(1).into());
    if condition == SetCondition::Always {
        return request.start(writes);
    }
    let then = Then::next(move |found, writer| {
        if found.iter().all(|found| condition.holds(*found != Outcome::Integer(0))) {
            return Ok(writes);
        }
        writer.integer(0);
        Ok(Next::Answered)
    });
    request
        .run_round(pairs.iter().map(|(key, _)| (key.to_vec(), Operation::Exists)).collect(), then)
}

fn delifeq(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let test = ValueTest::equal_to(request.args[2].to_vec());
    request.call(request.args[1], delete_if(test), Then::write(write_deleted))
}

const fn delete_if(test: ValueTest) -> Operation {
    Operation::String(StringOperation::CompareAndSet { test, then: None, returns_old: false })
}

fn digest(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let then = Then::write(|outcomes, writer| {
        writer.optional(if let [Outcome::Value(value)] = outcomes {
            Some(digest_of(value))
        } else {
            None
        });
        Ok(())
    });
    request.call(request.first_arg(), Operation::Get, then)
}

fn delex(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (key, condition, given) = match request.args {
        [_, key] => return request.call(key, Operation::Delete, ReplyShape::Sum),
        [_, key, condition, given] => (key.to_vec(), Comparison::named(condition), given.to_vec()),
        _ => return Err(Refusal::Arity),
    };
    let then = Then::next_any(move |outcomes, writer| {
        let value = match outcomes {
            [Outcome::Value(value)] => value,
            [Outcome::Failed(CallError::WrongType)] => {
                let text = "ERR Key should be of string type if conditions are specified";
                return Err(Refusal::text(text));
            }
            _ => return check_failures(outcomes).map(|()| none_deleted(writer)),
        };
        let invalid = Refusal::text("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
        let test = condition.ok_or(invalid)?.with(&given)?;
        if !test.passes(Some(value)) {
            return Ok(none_deleted(writer));
        }
        Ok(Next::one(key, delete_if(test), Then::write(write_deleted)))
    });
    request.call(request.first_arg(), Operation::Get, then)
}

fn none_deleted(writer: &mut Writer<'_>) -> Next {
    writer.integer(0);
    Next::Answered
}

fn write_deleted(outcomes: &[Outcome], writer: &mut Writer<'_>) -> Result<(), Refusal> {
    writer.integer(i64::from(outcomes == [Outcome::Done]));
    Ok(())
}

fn strlen<'t>(_: &KeyRequest<'t, '_>) -> Planned<'t> {
    plan(Operation::String(StringOperation::Length), ReplyShape::Integer)
}
