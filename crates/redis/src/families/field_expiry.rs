//! Hash field expiry: `HEXPIRE` and the related commands of Redis 7.4 and 8.0.

use api::{FieldAction, Lifetime, Outcome, SetCondition};
use causality::Millis;

use crate::args::{Conditions, integer_in, is_keyword, owned, parse_unsigned};
use crate::continuation::Then;
use crate::expiry::{TimeFormat, Unit};
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, unexpected_outcome};
use crate::request::Request;
use crate::row::{GROW_FAST, READ_FAST, Row, Run, WRITE_FAST, row};
use crate::step::Step;

/// The latest field expiry that Redis accepts.
const EXPIRY_MAX: Millis = Millis((1 << 46) - 1);

const NO_FIELDS: Refusal =
    Refusal::text("ERR Mandatory argument FIELDS is missing or not at the right position");

const fn writing(name: &'static str, arity: i32, summary: &'static str, run: Run) -> Row {
    row(name, arity, "7.4.0", summary).flags(WRITE_FAST).key(&["RW", "update"]).run(run)
}

const fn reading(name: &'static str, summary: &'static str, run: Run) -> Row {
    row(name, -5, "7.4.0", summary).flags(READ_FAST).key(&["RO", "access"]).run(run)
}

pub(crate) const COMMANDS: &[Row] = &[
    writing("hexpire", -6, "Let fields expire in seconds", |request| {
        expire(request, TimeFormat::SECONDS)
    }),
    writing("hpexpire", -6, "Let fields expire in milliseconds", |request| {
        expire(request, TimeFormat::MILLIS)
    }),
    writing("hexpireat", -6, "Let fields expire at a Unix time", |request| {
        expire(request, TimeFormat::UNIX_SECONDS)
    }),
    writing("hpexpireat", -6, "Let fields expire at a Unix time in milliseconds", |request| {
        expire(request, TimeFormat::UNIX_MILLIS)
    }),
    writing("hpersist", -5, "Remove the expiry of fields", |request| {
        call(request, FieldAction::Persist, ReplyShape::Integers)
    }),
    reading("httl", "Get the seconds that fields have left", |request| {
        read_expiries(request, TimeFormat::SECONDS)
    }),
    reading("hpttl", "Get the milliseconds that fields have left", |request| {
        read_expiries(request, TimeFormat::MILLIS)
    }),
    reading("hexpiretime", "Get the Unix time at which fields expire", |request| {
        read_expiries(request, TimeFormat::UNIX_SECONDS)
    }),
    reading(
        "hpexpiretime",
        "Get the Unix time in milliseconds at which fields expire",
        |request| read_expiries(request, TimeFormat::UNIX_MILLIS),
    ),
    row("hgetdel", -5, "8.0.0", "Get fields and remove them")
        .flags(WRITE_FAST)
        .key(&["RW", "access", "delete"])
        .run(hgetdel),
    row("hgetex", -5, "8.0.0", "Get fields and change their expiry")
        .flags(WRITE_FAST)
        .key(&["RW", "access", "update"])
        .run(hgetex),
    row("hsetex", -6, "8.0.0", "Set fields with an expiry")
        .flags(GROW_FAST)
        .key(&["RW", "update"])
        .run(hsetex),
];

/// A command's arguments, split into options and the `FIELDS` block.
struct FieldArgs<'a> {
    /// The arguments before and after the block.
    options: Vec<&'a [u8]>,
    fields: Vec<Vec<u8>>,
}

impl<'a> FieldArgs<'a> {
    /// Splits off `FIELDS numfields ...`, with `each` arguments per field.
    fn split(args: &[&'a [u8]], each: usize) -> Result<Self, Refusal> {
        let at = args.iter().position(|word| is_keyword(word, "fields")).ok_or(NO_FIELDS)?;
        let [count, rest @ ..] = &args[at + 1..] else { return Err(Refusal::Arity) };
        let not_positive = Refusal::text("ERR Number of fields must be a positive integer");
        let count: usize = integer_in(count, 1..).ok_or(not_positive)?;
        let (fields, after) =
            rest.split_at_checked(count.saturating_mul(each)).ok_or(MISCOUNTED)?;
        let fields = owned(fields);
        Ok(Self { options: [&args[..at], after].concat(), fields })
    }
}

const MISCOUNTED: Refusal =
    Refusal::text("ERR The `numfields` parameter must match the number of arguments");

/// Runs a command that has no options.
fn call(
    request: &Request<'_, '_>,
    action: FieldAction,
    then: impl Into<Then>,
) -> Result<Step, Refusal> {
    let FieldArgs { options, fields } = FieldArgs::split(&request.args[2..], 1)?;
    if !options.is_empty() {
        return Err(if is_keyword(request.args[2], "fields") { MISCOUNTED } else { NO_FIELDS });
    }
    request.call(request.args[1], action.on(fields), then)
}

fn parse_expiry(
    request: &Request<'_, '_>,
    form: TimeFormat,
    amount: &[u8],
) -> Result<Millis, Refusal> {
    let amount: u64 = parse_unsigned(amount, "ERR invalid expire time, must be >= 0")?;
    Some(form.to_expiry(amount.cast_signed(), request.now)?)
        .filter(|at| *at <= EXPIRY_MAX)
        .ok_or(Refusal::InvalidExpire)
}

fn expire(request: &Request<'_, '_>, form: TimeFormat) -> Result<Step, Refusal> {
    let at = parse_expiry(request, form, request.args[2])?;
    let FieldArgs { options, fields } = FieldArgs::split(&request.args[3..], 1)?;
    let mut conditions = Conditions::default();
    if let Some(word) = options.last().filter(|word| options.len() > 1 || !conditions.set(word)) {
        return Err(Refusal::quoting("ERR unknown argument: ", word, ""));
    }
    let (presence, comparison) = (conditions.presence(), conditions.comparison());
    let action = FieldAction::Expire { at, presence, comparison };
    request.call(request.args[1], action.on(fields), ReplyShape::Integers)
}

fn read_expiries(request: &Request<'_, '_>, form: TimeFormat) -> Result<Step, Refusal> {
    // Field TTLs in seconds are rounded up, unlike key TTLs.
    let (now, rounding_ms) = (request.now, if form.unit == Unit::Seconds { 499 } else { 0 });
    let then = Then::write(move |outcomes, writer| {
        let [Outcome::Integers(numbers)] = outcomes else { return Err(unexpected_outcome()) };
        writer.array(numbers.len());
        for number in numbers {
            let time =
                u64::try_from(*number).map(|at| form.to_reply(Millis(at + rounding_ms), now));
            writer.integer(time.unwrap_or(*number));
        }
        Ok(())
    });
    call(request, FieldAction::ExpiryOf, then)
}

fn hgetdel(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    call(request, FieldAction::Touch(Lifetime::Until(Millis(0))), ReplyShape::Optionals)
}

/// Parses an `EX`, `PX`, `EXAT` or `PXAT` option.
fn parse_lifetime(request: &Request<'_, '_>, options: &[&[u8]]) -> Result<Lifetime, Refusal> {
    let [word, amount] = options else { return Err(Refusal::Syntax) };
    parse_expiry(request, TimeFormat::named(word).ok_or(Refusal::Syntax)?, amount)
        .map(Lifetime::Until)
}

fn hgetex(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let FieldArgs { options, fields } = FieldArgs::split(&request.args[2..], 1)?;
    let lifetime = match options[..] {
        [] => Lifetime::Keep,
        [word] if is_keyword(word, "persist") => Lifetime::Forever,
        _ => parse_lifetime(request, &options)?,
    };
    request.call(request.args[1], FieldAction::Touch(lifetime).on(fields), ReplyShape::Optionals)
}

fn hsetex(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let FieldArgs { mut options, fields } = FieldArgs::split(&request.args[2..], 2)?;
    let is_condition = |word: &mut &[u8]| is_keyword(word, "fnx") || is_keyword(word, "fxx");
    let condition = match options.extract_if(.., is_condition).collect::<Vec<_>>()[..] {
        [] => SetCondition::Always,
        [word] if is_keyword(word, "fnx") => SetCondition::IfAbsent,
        [_] => SetCondition::IfPresent,
        _ => return Err(Refusal::text("ERR Only one of FXX or FNX arguments can be specified")),
    };
    let lifetime = match options[..] {
        [] => Lifetime::Forever,
        [word] if is_keyword(word, "keepttl") => Lifetime::Keep,
        _ => parse_lifetime(request, &options)?,
    };
    let mut args = fields.into_iter();
    let (fields, values) = std::iter::from_fn(|| args.next().zip(args.next())).unzip();
    let action = FieldAction::Set { values, lifetime, condition };
    request.call(request.args[1], action.on(fields), ReplyShape::Integer)
}
