//! Hash field expiry: `HEXPIRE` and the related commands of Redis 7.4 and 8.0.

use api::{Comparison, FieldAction, Lifetime, Outcome, Presence, SetCondition};
use causality::Millis;

use crate::Step;
use crate::args::{is_word, parse_integer};
use crate::command::{Command, GROW_FAST, Group, READ_FAST, Run, WRITE_FAST};
use crate::continuation::{Then, misfit};
use crate::expiry::{TimeForm, Unit};
use crate::refusal::Refusal;
use crate::reply::Assembly;
use crate::request::Turn;

/// The latest expiry of a field that Redis takes.
const EXPIRY_MAX: Millis = Millis((1 << 46) - 1);

const NO_FIELDS: Refusal =
    Refusal::text("ERR Mandatory argument FIELDS is missing or not at the right position");

const fn writing(name: &'static str, arity: i32, summary: &'static str, run: Run) -> Command {
    let row = Command::new(Group::Hash, name, arity, "7.4.0", summary);
    row.flags(WRITE_FAST).key(&["RW", "update"]).run(run)
}

const fn reading(name: &'static str, summary: &'static str, run: Run) -> Command {
    let row = Command::new(Group::Hash, name, -5, "7.4.0", summary);
    row.flags(READ_FAST).key(&["RO", "access"]).run(run)
}

pub(crate) const COMMANDS: &[Command] = &[
    writing("hexpire", -6, "Let fields expire in seconds", |turn| expire(turn, TimeForm::SECONDS)),
    writing("hpexpire", -6, "Let fields expire in milliseconds", |turn| {
        expire(turn, TimeForm::MILLIS)
    }),
    writing("hexpireat", -6, "Let fields expire at a Unix time", |turn| {
        expire(turn, TimeForm::UNIX_SECONDS)
    }),
    writing("hpexpireat", -6, "Let fields expire at a Unix time in milliseconds", |turn| {
        expire(turn, TimeForm::UNIX_MILLIS)
    }),
    writing("hpersist", -5, "Remove the expiry of fields", |turn| {
        ask(turn, FieldAction::Persist, Then::Assemble(Assembly::Integers))
    }),
    reading("httl", "Get the seconds that fields have left", |turn| tell(turn, TimeForm::SECONDS)),
    reading("hpttl", "Get the milliseconds that fields have left", |turn| {
        tell(turn, TimeForm::MILLIS)
    }),
    reading("hexpiretime", "Get the Unix time at which fields expire", |turn| {
        tell(turn, TimeForm::UNIX_SECONDS)
    }),
    reading("hpexpiretime", "Get the Unix time in milliseconds at which fields expire", |turn| {
        tell(turn, TimeForm::UNIX_MILLIS)
    }),
    Command::new(Group::Hash, "hgetdel", -5, "8.0.0", "Get fields and remove them")
        .flags(WRITE_FAST)
        .key(&["RW", "access", "delete"])
        .run(hgetdel),
    Command::new(Group::Hash, "hgetex", -5, "8.0.0", "Get fields and change their expiry")
        .flags(WRITE_FAST)
        .key(&["RW", "access", "update"])
        .run(hgetex),
    Command::new(Group::Hash, "hsetex", -6, "8.0.0", "Set fields with an expiry")
        .flags(GROW_FAST)
        .key(&["RW", "update"])
        .run(hsetex),
];

/// A command's arguments, split into options and the `FIELDS` block.
struct Words<'a> {
    /// The arguments before and after the block.
    options: Vec<&'a [u8]>,
    counted: Vec<Vec<u8>>,
}

impl<'a> Words<'a> {
    /// Splits off `FIELDS numfields ...`, with `each` arguments per field.
    fn split(words: &[&'a [u8]], each: usize) -> Result<Self, Refusal> {
        let at = words.iter().position(|word| is_word(word, "fields")).ok_or(NO_FIELDS)?;
        let [count, rest @ ..] = &words[at + 1..] else { return Err(Refusal::Arity) };
        let count = resp::parse_integer(count).and_then(|count| usize::try_from(count).ok());
        let count = count.filter(|count| *count > 0);
        let count =
            count.ok_or(Refusal::text("ERR Number of fields must be a positive integer"))?;
        let (counted, behind) =
            rest.split_at_checked(count.saturating_mul(each)).ok_or(MISCOUNTED)?;
        let counted = counted.iter().map(|word| word.to_vec()).collect();
        Ok(Self { options: [&words[..at], behind].concat(), counted })
    }
}

const MISCOUNTED: Refusal =
    Refusal::text("ERR The `numfields` parameter must match the number of arguments");

/// Runs a command that has no options.
fn ask(turn: &Turn<'_, '_>, action: FieldAction, then: Then) -> Result<Step, Refusal> {
    let Words { options, counted } = Words::split(&turn.args[2..], 1)?;
    if !options.is_empty() {
        return Err(if is_word(turn.args[2], "fields") { MISCOUNTED } else { NO_FIELDS });
    }
    turn.call_then(turn.args[1], action.on(counted), then)
}

fn parse_moment(turn: &Turn<'_, '_>, form: TimeForm, amount: &[u8]) -> Result<Millis, Refusal> {
    let amount = parse_integer(amount)?;
    if amount < 0 {
        return Err(Refusal::text("ERR invalid expire time, must be >= 0"));
    }
    Some(form.moment(amount, turn.now)?)
        .filter(|at| *at <= EXPIRY_MAX)
        .ok_or(Refusal::InvalidExpire)
}

fn expire(turn: &Turn<'_, '_>, form: TimeForm) -> Result<Step, Refusal> {
    let at = parse_moment(turn, form, turn.args[2])?;
    let Words { options, counted } = Words::split(&turn.args[3..], 1)?;
    let (presence, comparison) = match options[..] {
        [] => (Presence::Any, Comparison::Any),
        [word] if is_word(word, "nx") => (Presence::Absent, Comparison::Any),
        [word] if is_word(word, "xx") => (Presence::Present, Comparison::Any),
        [word] if is_word(word, "gt") => (Presence::Any, Comparison::Greater),
        [word] if is_word(word, "lt") => (Presence::Any, Comparison::Less),
        [.., word] => return Err(Refusal::quoting("ERR unknown argument: ", word, "")),
    };
    let action = FieldAction::Expire { at, presence, comparison };
    turn.call(turn.args[1], action.on(counted), Assembly::Integers)
}

fn tell(turn: &Turn<'_, '_>, form: TimeForm) -> Result<Step, Refusal> {
    // Unlike those of keys, the seconds of fields are rounded up.
    let (now, rounding_ms) = (turn.now, if form.unit == Unit::Seconds { 499 } else { 0 });
    let then = Then::write(move |outcomes, writer| {
        let [Outcome::Integers(numbers)] = outcomes else { return Err(misfit()) };
        writer.array(numbers.len());
        for number in numbers {
            let said = u64::try_from(*number).map(|at| form.say(Millis(at + rounding_ms), now));
            writer.integer(said.unwrap_or(*number));
        }
        Ok(())
    });
    ask(turn, FieldAction::ExpiryOf, then)
}

fn hgetdel(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    ask(turn, FieldAction::Touch(Lifetime::Until(Millis(0))), Then::Assemble(Assembly::Optionals))
}

/// Parses an `EX`, `PX`, `EXAT` or `PXAT` option.
fn parse_lifetime(turn: &Turn<'_, '_>, options: &[&[u8]]) -> Result<Lifetime, Refusal> {
    let [word, amount] = options else { return Err(Refusal::Syntax) };
    parse_moment(turn, TimeForm::named(word).ok_or(Refusal::Syntax)?, amount).map(Lifetime::Until)
}

fn hgetex(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    let Words { options, counted } = Words::split(&turn.args[2..], 1)?;
    let lifetime = match options[..] {
        [] => Lifetime::Keep,
        [word] if is_word(word, "persist") => Lifetime::Forever,
        _ => parse_lifetime(turn, &options)?,
    };
    turn.call(turn.args[1], FieldAction::Touch(lifetime).on(counted), Assembly::Optionals)
}

fn hsetex(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    let Words { mut options, counted } = Words::split(&turn.args[2..], 2)?;
    let is_condition = |word: &mut &[u8]| is_word(word, "fnx") || is_word(word, "fxx");
    let condition = match options.extract_if(.., is_condition).collect::<Vec<_>>()[..] {
        [] => SetCondition::Always,
        [word] if is_word(word, "fnx") => SetCondition::IfAbsent,
        [_] => SetCondition::IfPresent,
        _ => return Err(Refusal::text("ERR Only one of FXX or FNX arguments can be specified")),
    };
    let lifetime = match options[..] {
        [] => Lifetime::Forever,
        [word] if is_word(word, "keepttl") => Lifetime::Keep,
        _ => parse_lifetime(turn, &options)?,
    };
    let mut counted = counted.into_iter();
    let (fields, values) = std::iter::from_fn(|| counted.next().zip(counted.next())).unzip();
    let action = FieldAction::Set { values, lifetime, condition };
    turn.call(turn.args[1], action.on(fields), Assembly::Integer)
}
