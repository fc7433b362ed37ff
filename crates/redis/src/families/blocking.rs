//! Blocking pops, from the first of several keys that has an element or gets one before the
//! timeout.
//!
//! A blocked client is woken when a command on any node adds to one of its keys, and also retries
//! every second. It is not an error if a key changes type meanwhile. Nothing is popped for a client
//! that disconnected before it was woken.

use std::rc::Rc;
use std::time::Duration;

use api::{CallError, ListEnd, ListOperation, Operation, Order, Outcome, Score, ZsetOperation};
use causality::{Instant, Millis};
use resp::Writer;

use crate::Step;
use crate::args::{counted_keys, is_word, parse_float, parse_timeout_ms};
use crate::command::{Category, Command, Flag, Group};
use crate::continuation::{Next, Then, Wait, misfit};
use crate::families::lists::moves::{self, parse_end};
use crate::hub::{Awaited, ClientAction, ClientHub, Wakes};
use crate::keyspec::{Keys, Span};
use crate::refusal::Refusal;
use crate::reply::write_failure;
use crate::request::Turn;

const POP: &[Flag] = &[Flag::Write, Flag::NoScript, Flag::Blocking];
const POP_FAST: &[Flag] = &[Flag::Write, Flag::NoScript, Flag::Blocking, Flag::Fast];
const POP_SOME: &[Flag] = &[Flag::Write, Flag::Blocking];
const MOVE: &[Flag] = &[Flag::Write, Flag::DenyOom, Flag::NoScript, Flag::Blocking];
const TAKING: &[&str] = &["RW", "access", "delete"];

const fn row(
    group: Group,
    name: &'static str,
    arity: i32,
    since: &'static str,
    summary: &'static str,
) -> Command {
    Command::new(group, name, arity, since, summary).categories(&[Category::Blocking])
}

/// A row of the commands that take keys and then a timeout.
const fn of_keys(command: Command, flags: &'static [Flag]) -> Command {
    command.flags(flags).keys(Keys { first: 1, span: Span::AllButLast, access: TAKING })
}

pub(crate) const COMMANDS: &[Command] = &[
    of_keys(
        row(Group::List, "blpop", -3, "2.0.0", "Take the first element of a list, or wait for one"),
        POP,
    )
    .run(blpop),
    of_keys(
        row(Group::List, "brpop", -3, "2.0.0", "Take the last element of a list, or wait for one"),
        POP,
    )
    .run(brpop),
    of_keys(
        row(
            Group::SortedSet,
            "bzpopmin",
            -3,
            "5.0.0",
            "Take the member with the lowest score, or wait for one",
        ),
        POP_FAST,
    )
    .run(bzpopmin),
    of_keys(
        row(
            Group::SortedSet,
            "bzpopmax",
            -3,
            "5.0.0",
            "Take the member with the highest score, or wait for one",
        ),
        POP_FAST,
    )
    .run(bzpopmax),
    row(Group::List, "blmpop", -5, "7.0.0", "Take elements of a list, or wait for some")
        .flags(POP_SOME)
        .keys(Keys::counted(2, TAKING))
        .run(pop_lists),
    row(Group::SortedSet, "bzmpop", -5, "7.0.0", "Take members of a sorted set, or wait for some")
        .flags(POP_SOME)
        .keys(Keys::counted(2, TAKING))
        .run(pop_zsets),
    row(Group::List, "blmove", 6, "6.2.0", "Move an element between lists, or wait for one")
        .flags(MOVE)
        .key(TAKING)
        .keys(Keys::one(2, &["RW", "insert"]))
        .run(blmove),
    row(
        Group::List,
        "brpoplpush",
        4,
        "2.2.0",
        "Move the last element to another list, or wait for one",
    )
    .flags(MOVE)
    .key(TAKING)
    .keys(Keys::one(2, &["RW", "insert"]))
    .run(brpoplpush),
];

/// The kind of pop, which determines the reply.
#[derive(Clone, Copy, Debug)]
enum Taking {
    /// One element: key and element.
    Element(ListEnd),
    /// Several: key and elements.
    Elements(ListEnd, u64),
    /// One member: key, member and score.
    Member(Order),
    /// Several: key and pairs.
    Members(Order, u64),
}

impl Taking {
    const fn operation(self) -> Operation {
        match self {
            Self::Element(end) => Operation::List(ListOperation::Pop { end, limit: 1 }),
            Self::Elements(end, limit) => Operation::List(ListOperation::Pop { end, limit }),
            Self::Member(order) => Operation::Zset(ZsetOperation::Pop { order, limit: 1 }),
            Self::Members(order, limit) => Operation::Zset(ZsetOperation::Pop { order, limit }),
        }
    }

    /// Writes the popped elements; returns false if there are none.
    fn write(self, key: &[u8], outcome: &Outcome, writer: &mut Writer<'_>) -> bool {
        match (self, outcome) {
            (Self::Element(_), Outcome::Values(values)) if !values.is_empty() => {
                writer.array(1 + values.len());
                writer.bulk(key);
                values.iter().for_each(|value| writer.bulk(value));
            }
            (Self::Elements(..), Outcome::Values(values)) if !values.is_empty() => {
                writer.array(2);
                writer.bulk(key);
                writer.array(values.len());
                values.iter().for_each(|value| writer.bulk(value));
            }
            (Self::Member(_), Outcome::Scored(members)) if !members.is_empty() => {
                writer.array(1 + 2 * members.len());
                writer.bulk(key);
                for (member, score) in members {
                    writer.bulk(member);
                    writer.double(score.get());
                }
            }
            (Self::Members(..), Outcome::Scored(members)) if !members.is_empty() => {
                write_key_and_members(key, members, writer);
            }
            _ => return false,
        }
        true
    }
}

/// The start time and deadline of a blocking command.
#[derive(Clone, Debug)]
pub(crate) struct Blocking {
    pub(crate) since: Millis,
    pub(crate) until: Option<Instant>,
    pub(crate) hub: Rc<ClientHub>,
}

impl Blocking {
    fn parse(turn: &Turn<'_, '_>, text: &[u8]) -> Result<Self, Refusal> {
        let seconds =
            parse_float(text).ok_or(Refusal::text("ERR timeout is not a float or out of range"))?;
        Self::of(turn, millis_of(seconds))
    }

    pub(crate) fn parse_millis(turn: &Turn<'_, '_>, text: &[u8]) -> Result<Self, Refusal> {
        Self::of(turn, Some(parse_timeout_ms(text)?))
    }

    fn of(turn: &Turn<'_, '_>, millis: Option<u64>) -> Result<Self, Refusal> {
        let millis = millis.ok_or(Refusal::text("ERR timeout is negative"))?;
        let until = (millis > 0).then(|| turn.now.instant.plus(millis));
        Ok(Self { since: turn.now.time, until, hub: Rc::clone(&turn.session.hub) })
    }

    /// Blocks on `keys`; `again` builds the retry.
    pub(crate) fn wait(&self, keys: Vec<Awaited>, again: impl FnOnce() -> Next + 'static) -> Next {
        let over = Box::new(|writer: &mut Writer<'_>| writer.null_array());
        let (since, until) = (self.since, self.until);
        Next::Wait(Wait { keys, since, until, again: Box::new(again), over, spread: None })
    }

    /// Wakes the next waiter after a pop, because the key may have more elements.
    pub(crate) fn pass_on(&self, key: Awaited) {
        self.hub.add_action(ClientAction::Feed((key, Wakes::First)));
    }
}

/// Converts to milliseconds, rounding up; `None` if negative, NaN or too large.
pub(crate) fn millis_of(seconds: f64) -> Option<u64> {
    let nanos = Duration::try_from_secs_f64(seconds).ok()?.as_nanos();
    let millis = i64::try_from(nanos.div_ceil(1_000_000)).ok()?;
    u64::try_from(millis).ok()
}

/// A pop from the first non-empty key.
struct Pop {
    keys: Vec<Awaited>,
    taking: Taking,
    blocking: Option<Blocking>,
}

/// Whether this is the first attempt or a retry after blocking.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Look {
    First,
    Again,
}

impl Pop {
    fn start(
        turn: &Turn<'_, '_>,
        keys: &[&[u8]],
        taking: Taking,
        blocking: Option<Blocking>,
    ) -> Result<Step, Refusal> {
        let keyspace = turn.session.database.keyspace();
        let keys = keys.iter().map(|key| (keyspace, key.to_vec())).collect();
        let pop = Rc::new(Self { keys, taking, blocking });
        turn.go_on(pop.attempt(0, Look::First))
    }

    fn attempt(self: Rc<Self>, at: usize, look: Look) -> Next {
        let (_, key) = self.keys.get(at).expect("a pop has a key at every index that it tries");
        let asked = vec![(key.clone(), self.taking.operation())];
        let then = Then::go_any(move |outcomes, writer| {
            let ([outcome], Some(key)) = (outcomes, self.keys.get(at)) else {
                return Err(misfit());
            };
            match outcome {
                Outcome::Failed(CallError::WrongType) if look == Look::Again => {}
                Outcome::Failed(error) => {
                    write_failure(error, writer);
                    return Ok(Next::Answered);
                }
                taken if self.taking.write(&key.1, taken, writer) => {
                    if let Some(blocking) = &self.blocking {
                        blocking.pass_on(key.clone());
                    }
                    return Ok(Next::Answered);
                }
                _ => {}
            }
            if at + 1 < self.keys.len() {
                return Ok(self.attempt(at + 1, look));
            }
            let Some(blocking) = &self.blocking else {
                writer.null_array();
                return Ok(Next::Answered);
            };
            let pop = Rc::clone(&self);
            Ok(blocking.wait(self.keys.clone(), move || pop.attempt(0, Look::Again)))
        });
        Next::Ask(asked, then)
    }
}

fn pop_of_keys(turn: &Turn<'_, '_>, taking: Taking) -> Result<Step, Refusal> {
    let [_, keys @ .., seconds] = turn.args else {
        return Err(Refusal::Arity);
    };
    Pop::start(turn, keys, taking, Some(Blocking::parse(turn, seconds)?))
}

fn blpop(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    pop_of_keys(turn, Taking::Element(ListEnd::Front))
}

fn brpop(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    pop_of_keys(turn, Taking::Element(ListEnd::Back))
}

fn bzpopmin(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    pop_of_keys(turn, Taking::Member(Order::Rising))
}

fn bzpopmax(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    pop_of_keys(turn, Taking::Member(Order::Falling))
}

/// `LMPOP` and `BLMPOP`.
pub(super) fn pop_lists(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    pop_counted(turn, |word, limit| Ok(Taking::Elements(parse_end(word)?, limit)))
}

/// `ZMPOP` and `BZMPOP`.
pub(super) fn pop_zsets(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    pop_counted(turn, |word, limit| match () {
        () if is_word(word, "min") => Ok(Taking::Members(Order::Rising, limit)),
        () if is_word(word, "max") => Ok(Taking::Members(Order::Falling, limit)),
        () => Err(Refusal::Syntax),
    })
}

fn pop_counted(
    turn: &Turn<'_, '_>,
    parse: impl FnOnce(&[u8], u64) -> Result<Taking, Refusal>,
) -> Result<Step, Refusal> {
    let (blocking, args) = match turn.args {
        [_, seconds, args @ ..] if turn.command.flags.contains(&Flag::Blocking) => {
            (Some(Blocking::parse(turn, seconds)?), args)
        }
        [_, args @ ..] => (None, args),
        [] => return Err(Refusal::Arity),
    };
    let least = Refusal::text("ERR numkeys should be greater than 0");
    let (keys, words) = counted_keys(args, [least.clone(), least, Refusal::Syntax])?;
    let [word, words @ ..] = words else { return Err(Refusal::Syntax) };
    // As in Redis, the direction is validated before the count.
    let one = parse(word, 1)?;
    let taking = match words {
        [] => one,
        [option, count] if is_word(option, "count") => match one {
            Taking::Elements(end, _) => Taking::Elements(end, parse_positive(count)?),
            Taking::Members(order, _) => Taking::Members(order, parse_positive(count)?),
            other => other,
        },
        _ => return Err(Refusal::Syntax),
    };
    Pop::start(turn, keys, taking, blocking)
}

fn blmove(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    let [_, source, target, from, to, seconds] = turn.args else {
        return Err(Refusal::Arity);
    };
    let (from, to) = (parse_end(from)?, parse_end(to)?);
    let blocking = Blocking::parse(turn, seconds)?;
    moves::start(turn, (source, from), (target, to), Some(blocking))
}

fn brpoplpush(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    let [_, source, target, seconds] = turn.args else {
        return Err(Refusal::Arity);
    };
    let blocking = Blocking::parse(turn, seconds)?;
    moves::start(turn, (source, ListEnd::Back), (target, ListEnd::Front), Some(blocking))
}

/// Parses the count of a pop.
fn parse_positive(text: &[u8]) -> Result<u64, Refusal> {
    let count = resp::parse_integer(text).and_then(|count| u64::try_from(count).ok());
    let count = count.filter(|count| *count > 0);
    count.ok_or(Refusal::text("ERR count should be greater than 0"))
}

fn write_key_and_members(key: &[u8], members: &[(Vec<u8>, Score)], writer: &mut Writer<'_>) {
    writer.array(2);
    writer.bulk(key);
    writer.array(members.len());
    for (member, score) in members {
        writer.array(2);
        writer.bulk(member);
        writer.double(score.get());
    }
}
