//! Blocking pops, from the first of several keys that has an element or gets one before the
//! timeout.
//!
//! A blocked client is woken when a write on any node adds to one of its keys. It is not an error
//! if a key changes type meanwhile. Nothing is popped for a client that disconnected before it was
//! woken. An attempt that is put off for lack of other nodes counts as one that has found nothing.

use std::rc::Rc;
use std::time::Duration;

use api::{CallError, ListEnd, ListOperation, Operation, Order, Outcome, ZsetOperation};
use causality::{Instant, Millis};
use resp::Writer;

use crate::args::{counted_keys, integer_in, is_keyword, keyword, parse_float};
use crate::atomic::units::needs_only_primary;
use crate::command::Flag;
use crate::continuation::{Next, Then, Wait};
use crate::families::lists::moves::{self, parse_end};
use crate::hub::outage::{Telling, is_put_off};
use crate::hub::{BlockedKey, ClientHub, Wakes};
use crate::keyspec::{Keys, Span};
use crate::refusal::{Refusal, failure_text};
use crate::reply::unexpected_outcome;
use crate::request::Request;
use crate::row::{Row, row};
use crate::step::Step;

const POP: &[Flag] = &[Flag::Write, Flag::Blocking];
const POP_FAST: &[Flag] = &[Flag::Write, Flag::Blocking, Flag::Fast];
const MOVE: &[Flag] = &[Flag::Write, Flag::DenyOom, Flag::Blocking];
const POP_ACCESS: &[&str] = &["RW", "access", "delete"];

/// A pop tries up to this many keys one after the other, each a round trip to the primary. Of more
/// keys it first asks for the lengths, so many in each round.
const TRIED_COUNT_MAX: usize = 8;
const PROBED_COUNT_MAX: usize = 1_024;

/// The keys of the commands that take keys and then a timeout.
const KEYS_BEFORE_TIMEOUT: Keys = Keys { first: 1, span: Span::AllButLast, access: POP_ACCESS };

pub(crate) const LIST_COMMANDS: &[Row] = &[
    row("blpop", -3, "2.0.0", "Take the first element of a list, or wait for one")
        .flags(POP)
        .keys(KEYS_BEFORE_TIMEOUT)
        .run(|request| pop_of_keys(request, PopKind::Element(ListEnd::Front))),
    row("brpop", -3, "2.0.0", "Take the last element of a list, or wait for one")
        .flags(POP)
        .keys(KEYS_BEFORE_TIMEOUT)
        .run(|request| pop_of_keys(request, PopKind::Element(ListEnd::Back))),
    row("blmpop", -5, "7.0.0", "Take elements of a list, or wait for some")
        .flags(POP)
        .keys(Keys::counted(2, POP_ACCESS))
        .run(pop_lists),
    row("blmove", 6, "6.2.0", "Move an element between lists, or wait for one")
        .flags(MOVE)
        .key(POP_ACCESS)
        .keys(Keys::one(2, &["RW", "insert"]))
        .run(blmove),
    row("brpoplpush", 4, "2.2.0", "Move the last element to another list, or wait for one")
        .flags(MOVE)
        .key(POP_ACCESS)
        .keys(Keys::one(2, &["RW", "insert"]))
        .run(brpoplpush),
];

pub(crate) const ZSET_COMMANDS: &[Row] = &[
    row("bzpopmin", -3, "5.0.0", "Take the member with the lowest score, or wait for one")
        .flags(POP_FAST)
        .keys(KEYS_BEFORE_TIMEOUT)
        .run(|request| pop_of_keys(request, PopKind::Member(Order::Rising))),
    row("bzpopmax", -3, "5.0.0", "Take the member with the highest score, or wait for one")
        .flags(POP_FAST)
        .keys(KEYS_BEFORE_TIMEOUT)
        .run(|request| pop_of_keys(request, PopKind::Member(Order::Falling))),
    row("bzmpop", -5, "7.0.0", "Take members of a sorted set, or wait for some")
        .flags(POP)
        .keys(Keys::counted(2, POP_ACCESS))
        .run(pop_zsets),
];

/// The kind of pop, which determines the reply.
#[derive(Clone, Copy, Debug)]
enum PopKind {
    /// One list element; replies with the key and the element.
    Element(ListEnd),
    /// Several list elements; replies with the key and an array of them.
    Elements(ListEnd, u64),
    /// One sorted set member; replies with the key, the member and its score.
    Member(Order),
    /// Several sorted set members; replies with the key and member-score pairs.
    Members(Order, u64),
}

impl PopKind {
    const fn operation(self) -> Operation {
        match self {
            Self::Element(end) => Operation::List(ListOperation::Pop { end, limit: 1 }),
            Self::Elements(end, limit) => Operation::List(ListOperation::Pop { end, limit }),
            Self::Member(order) => Operation::Zset(ZsetOperation::Pop { order, limit: 1 }),
            Self::Members(order, limit) => Operation::Zset(ZsetOperation::Pop { order, limit }),
        }
    }

    const fn length(self) -> Operation {
        match self {
            Self::Element(_) | Self::Elements(..) => Operation::List(ListOperation::Count),
            Self::Member(_) | Self::Members(..) => Operation::Zset(ZsetOperation::Count),
        }
    }

    /// Writes the popped elements; returns false if there are none.
    fn write(self, key: &[u8], outcome: &Outcome, writer: &mut Writer<'_>) -> bool {
        let key = api::client_name(key);
        match (self, outcome) {
            (Self::Element(_), Outcome::Values(values)) if !values.is_empty() => {
                writer.array(1 + values.len());
                writer.bulk(key);
                values.iter().for_each(|value| writer.bulk(value));
            }
            (Self::Elements(..), Outcome::Values(values)) if !values.is_empty() => {
                writer.array(2);
                writer.bulk(key);
                writer.bulks(values);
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
                writer.array(2);
                writer.bulk(key);
                writer.array(members.len());
                for (member, score) in members {
                    writer.array(2);
                    writer.bulk(member);
                    writer.double(score.get());
                }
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
    /// See [`Wait::poll_ms`].
    pub(crate) poll_ms: Option<u64>,
    pub(crate) hub: Rc<ClientHub>,
    /// In a transaction or script a wait ends at once, and would hide a failure.
    is_atomic: bool,
    telling: Telling,
}

impl Blocking {
    fn parse(request: &Request<'_, '_>, text: &[u8]) -> Result<Self, Refusal> {
        let seconds =
            parse_float(text).ok_or(Refusal::text("ERR timeout is not a float or out of range"))?;
        let text =
            if seconds < 0.0 { "ERR timeout is negative" } else { "ERR timeout is out of range" };
        Ok(Self::of(request, millis_of(seconds).ok_or(Refusal::text(text))?))
    }

    /// Starts waiting now; a timeout of 0 means for ever.
    pub(crate) fn of(request: &Request<'_, '_>, millis: u64) -> Self {
        let until = (millis > 0).then(|| request.now.instant.plus(millis));
        let (hub, is_atomic) = (Rc::clone(&request.session.hub), request.session.is_atomic);
        Self {
            since: request.now.time,
            until,
            poll_ms: None,
            hub,
            is_atomic,
            telling: request.telling(),
        }
    }

    /// If the command waits on after these outcomes, returns its reply at the timeout. That is the
    /// error of the last attempt: nil would say that there is nothing.
    pub(crate) fn outlasting(&self, outcomes: &[Outcome]) -> Option<String> {
        let Some(Outcome::Failed(error)) = outcomes.first() else { return None };
        let text = || format!("{}{}", self.telling.prefix(), failure_text(error));
        // An earlier attempt may have seen more at a primary that is now out of reach.
        let may_pass =
            |it: &Outcome| is_put_off(it) || *it == Outcome::Failed(CallError::SessionAhead);
        (!self.is_atomic && outcomes.iter().all(may_pass)).then(text)
    }

    /// Blocks on `keys`; `retry` builds the retry.
    pub(crate) fn wait(
        &self,
        keys: Vec<BlockedKey>,
        retry: impl FnOnce() -> Next + 'static,
    ) -> Next {
        self.wait_or_fail(keys, None, retry)
    }

    /// The same, but with an `error` that is the reply at the timeout.
    pub(crate) fn wait_or_fail(
        &self,
        keys: Vec<BlockedKey>,
        error: Option<String>,
        retry: impl FnOnce() -> Next + 'static,
    ) -> Next {
        Next::Wait(self.waiting(keys, error, retry))
    }

    fn waiting(
        &self,
        keys: Vec<BlockedKey>,
        error: Option<String>,
        retry: impl FnOnce() -> Next + 'static,
    ) -> Wait {
        let on_timeout = move |writer: &mut Writer<'_>| match &error {
            Some(error) => writer.error(error),
            None => writer.null_array(),
        };
        let wait = Wait::new(self.since, self.until, on_timeout);
        Wait { keys, retry: Some(Box::new(retry)), poll_ms: self.poll_ms, ..wait }
    }

    /// Whether a pop begins as a waiter, because it follows its client's push or served pop so
    /// closely that it would overtake those who have waited. Other pops do not queue: waiters are
    /// served one at a time, and busy workers would never leave the line.
    fn must_queue(&self, request: &Request<'_, '_>, keys: &[BlockedKey]) -> bool {
        let now = request.now.instant;
        let is_awaited = |key| self.hub.waiters.borrow().is_awaited(key, now);
        request.session.yields_to_waiters.take() && !self.is_atomic && keys.iter().any(is_awaited)
    }

    /// Waits behind the other waiters for the `first` attempt, but not beyond the timeout.
    fn queue(
        &self,
        request: &Request<'_, '_>,
        keys: Vec<BlockedKey>,
        first: Next,
    ) -> Result<Step, Refusal> {
        let wait = self.waiting(keys, None, || first);
        let wait = Wait { is_untried: true, ..wait };
        request.run_round(Vec::new(), Then::Later(Box::new(|_, _| Ok(Next::Wait(wait)))))
    }

    /// Wakes the next waiter after a pop, because the key may have more elements.
    pub(crate) fn wake_next(&self, key: BlockedKey) {
        self.hub.wake_later((key, Wakes::First));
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
    keys: Vec<BlockedKey>,
    kind: PopKind,
    blocking: Option<Blocking>,
    /// Whether a read sees all that a pop would: a stale length would skip an element.
    may_probe: bool,
}

/// Whether this is the first attempt or a retry after blocking.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    First,
    Retry,
}

impl Pop {
    fn start(
        request: &Request<'_, '_>,
        keys: &[&[u8]],
        kind: PopKind,
        blocking: Option<Blocking>,
    ) -> Result<Step, Refusal> {
        let keyspace = request.session.keyspace();
        let keys = keys.iter().map(|key| (keyspace, key.to_vec())).collect();
        let pop = Rc::new(Self { keys, kind, blocking, may_probe: needs_only_primary(request) });
        let first = Rc::clone(&pop).attempt(0, Attempt::First);
        match pop.blocking.as_ref().filter(|it| it.must_queue(request, &pop.keys)) {
            Some(blocking) => blocking.queue(request, pop.keys.clone(), first),
            None => request.start(first),
        }
    }

    fn attempt(self: Rc<Self>, at: usize, attempt: Attempt) -> Next {
        let (_, key) = self.keys.get(at).expect("a pop has a key at every index that it tries");
        let operations = vec![(key.clone(), self.kind.operation())];
        let then = Then::next_any(move |outcomes, writer| {
            let ([outcome], Some(key)) = (outcomes, self.keys.get(at)) else {
                return Err(unexpected_outcome());
            };
            if let Some(blocking) = &self.blocking
                && let error @ Some(_) = blocking.outlasting(outcomes)
            {
                // Later keys are not tried: this one may have an element, which goes first.
                let pop = Rc::clone(&self);
                let retry = move || pop.attempt(0, attempt);
                return Ok(blocking.wait_or_fail(self.keys.clone(), error, retry));
            }
            match outcome {
                Outcome::Failed(CallError::WrongType) if attempt == Attempt::Retry => {}
                Outcome::Failed(error) => return Err(error.clone().into()),
                taken if self.kind.write(&key.1, taken, writer) => {
                    if let Some(blocking) = &self.blocking {
                        blocking.wake_next(key.clone());
                    }
                    return Ok(Next::Answered);
                }
                _ => {}
            }
            Ok(self.go_on(at + 1, attempt, writer))
        });
        Next::Run(operations, then)
    }

    /// Continues after all keys before `at` were empty.
    fn go_on(self: Rc<Self>, at: usize, attempt: Attempt, writer: &mut Writer<'_>) -> Next {
        match (self.keys.len() - at, &self.blocking) {
            (left, _) if left > TRIED_COUNT_MAX && self.may_probe => self.probe(at, attempt),
            (1.., _) => self.attempt(at, attempt),
            (0, Some(blocking)) => {
                let pop = Rc::clone(&self);
                blocking.wait(self.keys.clone(), move || pop.attempt(0, Attempt::Retry))
            }
            (0, None) => {
                writer.null_array();
                Next::Answered
            }
        }
    }

    /// Skips the empty keys from `at` on. A key whose length is an error is tried, and tells it.
    fn probe(self: Rc<Self>, at: usize, attempt: Attempt) -> Next {
        let keys = self.keys[at..].iter().take(PROBED_COUNT_MAX);
        let operations = keys.map(|(_, key)| (key.clone(), self.kind.length())).collect();
        let then = Then::next_any(move |lengths, writer| {
            Ok(match lengths.iter().position(|length| *length != Outcome::Integer(0)) {
                Some(empty_count) => self.attempt(at + empty_count, attempt),
                None => self.go_on(at + lengths.len(), attempt, writer),
            })
        });
        Next::Run(operations, then)
    }
}

fn pop_of_keys(request: &Request<'_, '_>, kind: PopKind) -> Result<Step, Refusal> {
    let (seconds, keys) = request.args_after_name().split_last().expect("the arity is checked");
    Pop::start(request, keys, kind, Some(Blocking::parse(request, seconds)?))
}

/// `LMPOP` and `BLMPOP`.
pub(super) fn pop_lists(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    pop_counted(request, |word, limit| Ok(PopKind::Elements(parse_end(word)?, limit)))
}

/// `ZMPOP` and `BZMPOP`.
pub(super) fn pop_zsets(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    pop_counted(request, |word, limit| {
        let order = keyword(word, &[("min", Order::Rising), ("max", Order::Falling)]);
        Ok(PopKind::Members(order.ok_or(Refusal::Syntax)?, limit))
    })
}

fn pop_counted(
    request: &Request<'_, '_>,
    parse: impl Fn(&[u8], u64) -> Result<PopKind, Refusal>,
) -> Result<Step, Refusal> {
    let (blocking, args) = match request.args_after_name() {
        [seconds, args @ ..] if request.command.flags.contains(&Flag::Blocking) => {
            (Some(Blocking::parse(request, seconds)?), args)
        }
        args => (None, args),
    };
    let least = Refusal::text("ERR numkeys should be greater than 0");
    let (keys, words) = counted_keys(args, [least.clone(), least, Refusal::Syntax])?;
    let [word, words @ ..] = words else { return Err(Refusal::Syntax) };
    // As in Redis, the direction is validated before the count.
    let one = parse(word, 1)?;
    let kind = match words {
        [] => one,
        [option, count] if is_keyword(option, "count") => {
            let limit = integer_in(count, 1..);
            parse(word, limit.ok_or(Refusal::text("ERR count should be greater than 0"))?)?
        }
        _ => return Err(Refusal::Syntax),
    };
    Pop::start(request, keys, kind, blocking)
}

fn blmove(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [_, _, from, to, seconds] = request.fixed_args();
    moves::start(
        request,
        parse_end(from)?,
        parse_end(to)?,
        Some(Blocking::parse(request, seconds)?),
    )
}

fn brpoplpush(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [_, _, seconds] = request.fixed_args();
    moves::start(request, ListEnd::Back, ListEnd::Front, Some(Blocking::parse(request, seconds)?))
}
