//! `XREAD` and `XREADGROUP`: the next entries of several streams, or a wait for them.
//!
//! `XREAD` returns an entry only when none with a lower id can follow. If the primary cannot
//! determine that alone, the read takes three rounds:
//!
//! ```text
//! read -> a fence at the primary of each datacenter -> read up to the lowest fence
//! ```
//!
//! If a fence fails, the client gets the result of the first round. If that is nothing, it is told
//! whom the entries wait for: nil would say that there are none.

use std::borrow::Cow;

use api::streams::{
    Consumer, EarlierDeliveries, Entry, Fences, ReadFrom, StreamOperation, StreamOutcome,
    StreamReads, Watermark,
};
use api::{Call, CallError, CallOrder, Level, Outcome};
use resp::{Protocol, Writer};

use super::format::{Missing, of_stream, parse_id, write_claimed, write_entries};
use super::groups::{TOO_MANY_COPIES, consumer, copies_max};
use crate::args::{
    lowercase, next_arg, next_args, parse_integer, parse_timeout_ms, parse_unsigned,
};
use crate::command::Flag;
use crate::continuation::{Caller, Next, Then};
use crate::families::blocking::Blocking;
use crate::hub::BlockedKey;
use crate::keyspec::{Keys, Span};
use crate::refusal::Refusal;
use crate::request::Request;
use crate::row::{Row, row};
use crate::step::Step;

/// The limit on entries per stream in one reply, regardless of `COUNT`.
const LIMIT_MAX: u64 = 100_000;

const POLL_MS_MIN: u64 = 50;

pub(crate) const COMMANDS: &[Row] = &[
    row("xread", -4, "5.0.0", "Get the entries of streams after given ids, or wait for some")
        .flags(&[Flag::Readonly, Flag::Blocking])
        .keys(Keys { first: 1, span: Span::Streams, access: &["RO", "access"] })
        .run(read),
    row(
        "xreadgroup",
        -7,
        "5.0.0",
        "Get entries of streams as a consumer of a group, or wait for some",
    )
    .flags(&[Flag::Write, Flag::Blocking])
    .keys(Keys { first: 4, span: Span::Streams, access: &["RW", "access", "update"] })
    .run(read),
];

/// The state of a read across its rounds and retries.
struct Reading {
    caller: Caller,
    sources: Vec<Source>,
    limit: u64,
    reads: StreamReads,
    consumer: Option<Consumer>,
    needs_acknowledgement: bool,
    /// `CLAIM`.
    idle_ms: Option<u64>,
    blocking: Option<Blocking>,
    has_waited: bool,
}

struct Source {
    key: Vec<u8>,
    /// For a group, `End` means `>`: the entries not yet delivered.
    from: ReadFrom,
    fences: Option<Fences>,
    /// With `CLAIM`, those of the first entries that were found; the others are new.
    claims: Option<Vec<EarlierDeliveries>>,
}

/// The entries of each source; `None` if it is left out of the reply. They may be large, so they
/// are copied only to keep them for another round.
type Found<'a> = Vec<Option<Cow<'a, [Entry]>>>;

fn read(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let caller = request.caller();
    // An atomic transaction or script cannot wait for other nodes.
    let reads =
        if request.session.is_atomic { StreamReads::Fast } else { caller.consistency.streams };
    let mut reading = Reading {
        caller,
        sources: Vec::new(),
        limit: LIMIT_MAX,
        reads,
        consumer: None,
        needs_acknowledgement: true,
        idle_ms: None,
        blocking: None,
        has_waited: false,
    };
    let args = reading.take_options(request)?;
    if !args.len().is_multiple_of(2) {
        let name = request.command.name;
        let ids = if name == "xread" { "an ID, '+', or '$'" } else { "an ID or '>'" };
        return Err(Refusal::generic(format_args!(
            "Unbalanced '{name}' list of streams: for each stream key {ids} must be specified."
        )));
    }
    if request.command.name == "xreadgroup" && reading.consumer.is_none() {
        return Err(Refusal::text("ERR Missing GROUP option for XREADGROUP"));
    }
    let (keys, ids) = args.split_at(args.len() / 2);
    if let Some(by) = &reading.consumer {
        if keys.len() > copies_max(by) {
            return Err(TOO_MANY_COPIES);
        }
        reading.limit = reading.limit.min(copies_max(by) as u64);
    }
    for (key, id) in keys.iter().zip(ids) {
        let from = reading.parse_from(id)?;
        reading.sources.push(Source { key: key.to_vec(), from, fences: None, claims: None });
    }
    if let (Some(blocking), Some(idle_ms)) = (&mut reading.blocking, reading.idle_ms) {
        // No write tells when an entry has been idle for long enough.
        blocking.poll_ms = Some((idle_ms / 8).max(POLL_MS_MIN));
    }
    request.start(reading.check_groups())
}

impl Reading {
    /// Parses the options; returns the keys and ids after `STREAMS`.
    fn take_options<'t>(&mut self, request: &Request<'t, '_>) -> Result<&'t [&'t [u8]], Refusal> {
        let for_groups = |option: &str| match request.command.name {
            "xreadgroup" => Ok(()),
            _ => Err(Refusal::owned(format!(
                "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
            ))),
        };
        let mut args = &request.args[1..];
        loop {
            match lowercase(next_arg(&mut args)?).as_slice() {
                b"streams" if !args.is_empty() => return Ok(args),
                b"block" => {
                    let millis = parse_timeout_ms(next_arg(&mut args)?)?;
                    self.blocking = Some(Blocking::of(request, millis));
                }
                b"count" => {
                    let count = u64::try_from(parse_integer(next_arg(&mut args)?)?).unwrap_or(0);
                    self.limit = if count == 0 { LIMIT_MAX } else { count.min(LIMIT_MAX) };
                }
                b"group" => {
                    let names: [_; 2] = next_args(&mut args)?;
                    for_groups("GROUP")?;
                    self.consumer = Some(consumer(&names)?);
                }
                b"claim" => {
                    let idle = next_arg(&mut args)?;
                    for_groups("CLAIM")?;
                    let invalid = "ERR min-idle-time is not an integer or out of range";
                    resp::parse_integer(idle).ok_or(Refusal::text(invalid))?;
                    let negative = "ERR min-idle-time must be a positive integer";
                    self.idle_ms = Some(parse_unsigned(idle, negative)?);
                }
                b"noack" => {
                    for_groups("NOACK")?;
                    self.needs_acknowledgement = false;
                }
                _ => return Err(Refusal::Syntax),
            }
        }
    }

    fn parse_from(&self, id: &[u8]) -> Result<ReadFrom, Refusal> {
        match (id, &self.consumer) {
            (b"$", None) | (b">", Some(_)) => Ok(ReadFrom::End),
            (b"+", None) => Ok(ReadFrom::LastEntry),
            (b"$", Some(_)) => Err(Refusal::text(
                "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the \
                 history of this consumer by specifying a proper ID, or use the > ID to get new \
                 messages. The $ ID would just return an empty result set.",
            )),
            (b">", None) => Err(Refusal::text(
                "ERR The > ID can be specified only when calling XREADGROUP using the GROUP \
                 <group> <consumer> option.",
            )),
            _ => parse_id(id).map(ReadFrom::After),
        }
    }

    /// Checks that every stream has the group before anything is delivered.
    fn check_groups(self) -> Next {
        let Some(by) = self.consumer.as_ref().filter(|_| self.sources.len() > 1) else {
            return self.read();
        };
        let expected = || StreamOperation::ExpectGroup(by.group.clone()).into();
        let operations =
            self.sources.iter().map(|source| (source.key.clone(), expected())).collect();
        let then = Then::next_any(|outcomes, _| match self.outlasting(outcomes) {
            Some((blocking, error)) => {
                Ok(blocking.wait_or_fail(self.keys(), Some(error), move || self.check_groups()))
            }
            None => self.check(outcomes).map(|()| self.read()),
        });
        Next::Run(operations, then)
    }

    fn read(mut self) -> Next {
        let operations =
            self.sources.iter().map(|one| (one.key.clone(), self.operation(one).into()));
        let operations = operations.collect();
        let then = Then::next_any(move |outcomes, writer| {
            let each = self.sources.iter_mut().zip(outcomes);
            let found: Found<'_> = each.map(|(source, outcome)| source.take(outcome)).collect();
            if found.iter().all(Option::is_none)
                && let Some((blocking, error)) = self.outlasting(outcomes)
            {
                return Ok(blocking.wait_or_fail(self.keys(), Some(error), move || self.read()));
            }
            // Entries marked as delivered must be returned, even if another stream failed.
            if self.consumer.is_none() || found.iter().all(Option::is_none) {
                self.check(outcomes)?;
            }
            Ok(self.fence(found, writer))
        });
        Next::Run(operations, then)
    }

    fn operation(&self, source: &Source) -> StreamOperation {
        let Self { limit, reads, needs_acknowledgement, idle_ms, .. } = *self;
        match (self.consumer.clone(), source.from) {
            (None, from) => StreamOperation::Read { from, limit, reads },
            (Some(by), ReadFrom::After(after)) => {
                StreamOperation::DeliverAgain { by, after, limit }
            }
            (Some(by), _) => StreamOperation::Deliver { by, limit, needs_acknowledgement, idle_ms },
        }
    }

    fn keys(&self) -> Vec<BlockedKey> {
        self.sources.iter().map(|one| (self.caller.keyspace, one.key.clone())).collect()
    }

    /// The wait that goes on because all failed calls are put off, and its error at the timeout.
    /// A read of a consumer's history never waits.
    fn outlasting(&self, outcomes: &[Outcome]) -> Option<(Blocking, String)> {
        let is_history = |one: &Source| self.consumer.is_some() && one.from != ReadFrom::End;
        let failed = outcomes.iter().filter(|one| matches!(one, Outcome::Failed(_)));
        let failed: Vec<Outcome> = failed.cloned().collect();
        let blocking = self.blocking.as_ref().filter(|_| !self.sources.iter().any(is_history))?;
        blocking.outlasting(&failed).map(|error| (blocking.clone(), error))
    }

    /// Returns the first failure. A blocked `XREAD` ignores a key that has changed its type.
    fn check(&self, outcomes: &[Outcome]) -> Result<(), Refusal> {
        for (source, outcome) in self.sources.iter().zip(outcomes) {
            let Outcome::Failed(error) = outcome else { continue };
            return Err(match (&self.consumer, self.has_waited, error) {
                (None, true, CallError::WrongType) => continue,
                (None, ..) => error.clone().into(),
                (Some(by), ..) => {
                    let suffix = " in XREADGROUP with GROUP option";
                    Missing::either(&source.key, &by.group, suffix).refusal(error)
                }
            });
        }
        Ok(())
    }

    fn fence(self, found: Found<'_>, writer: &mut Writer<'_>) -> Next {
        let mut calls = Vec::new();
        for source in &self.sources {
            let Some(Fences { beside, clock, .. }) = &source.fences else { continue };
            calls.extend(beside.iter().map(|beside| {
                let fence = StreamOperation::Fence { beside: *beside, clock: clock.clone() };
                self.bookkeeping(source, Level::LocalQuorum, fence)
            }));
        }
        if calls.is_empty() {
            return self.answer(&found, writer);
        }
        let kept = found.into_iter().map(|one| Some(Cow::Owned(one?.into_owned()))).collect();
        let then = Then::next_any(|fenced, writer| Ok(self.read_fenced(kept, fenced, writer)));
        Next::Call(calls, then)
    }

    fn read_fenced(
        mut self,
        found: Found<'static>,
        mut fenced: &[Outcome],
        writer: &mut Writer<'_>,
    ) -> Next {
        let (mut indexes, mut calls) = (Vec::new(), Vec::new());
        for index in 0..self.sources.len() {
            let Some(fences) = &mut self.sources[index].fences else { continue };
            let outcomes = fenced.split_off(..fences.beside.len()).unwrap_or_default();
            // Only those that have failed are still waited for.
            let mut have_failed = outcomes.iter().map(|one| matches!(one, Outcome::Failed(_)));
            fences.beside.retain(|_| have_failed.next() == Some(true));
            let (source, watermark) = (&self.sources[index], watermark_of(outcomes));
            if let (Some(watermark), ReadFrom::After(after)) = (watermark, source.from) {
                let read = StreamOperation::ReadTo { after, limit: self.limit, watermark };
                calls.push(self.bookkeeping(source, Level::LocalOne, read));
                indexes.push(index);
            }
        }
        if calls.is_empty() {
            return self.answer(&found, writer);
        }
        let then = Then::next_any(move |outcomes, writer| {
            let mut found: Found<'_> = found;
            for (at, outcome) in indexes.into_iter().zip(outcomes) {
                if !matches!(outcome, Outcome::Failed(_)) {
                    found[at] = self.sources[at].take(outcome);
                }
            }
            Ok(self.answer(&found, writer))
        });
        Next::Call(calls, then)
    }

    /// Builds a call outside the session, which would otherwise depend on other datacenters.
    fn bookkeeping(&self, source: &Source, write: Level, operation: StreamOperation) -> Call {
        let call = self.caller.make(source.key.clone(), operation.into());
        let (read, order) = (Level::LocalOne, CallOrder::Primary);
        Call { read, write, order, session: None, staleness: None, ..call }
    }

    fn answer(mut self, found: &Found<'_>, writer: &mut Writer<'_>) -> Next {
        let each = self.sources.iter().zip(found);
        let found = each.filter_map(|(source, entries)| Some((source, entries.as_ref()?)));
        let is_map = writer.protocol() == Protocol::Resp3;
        let held_back = self.sources.iter().find_map(|one| one.fences.as_ref().map(held_back));
        let held_back = held_back.map(|text| format!("{}{text}", self.caller.telling.prefix()));
        match (found.clone().count(), self.blocking.clone()) {
            (0, Some(blocking)) => {
                self.has_waited = true;
                return blocking.wait_or_fail(self.keys(), held_back, move || self.read());
            }
            (0, None) => match held_back {
                Some(error) => writer.error(error),
                None => writer.null_array(),
            },
            (count, _) if is_map => writer.map(count),
            (count, _) => writer.array(count),
        }
        for (source, entries) in found {
            if !is_map {
                writer.array(2);
            }
            writer.bulk(api::client_name(&source.key));
            match &source.claims {
                Some(claims) => write_claimed(entries, claims, writer),
                None => write_entries(entries, writer),
            }
        }
        Next::Answered
    }
}

impl Source {
    /// Updates the position and the fences; returns the entries for the reply.
    fn take<'a>(&mut self, outcome: &'a Outcome) -> Option<Cow<'a, [Entry]>> {
        self.fences = None;
        match of_stream(outcome) {
            Some(StreamOutcome::Read { after, entries, fences }) => {
                (self.from, self.fences) = (ReadFrom::After(*after), fences.clone());
                (!entries.is_empty()).then(|| entries.into())
            }
            Some(StreamOutcome::Delivered { entries, claims }) if !entries.is_empty() => {
                self.claims = Some(claims.clone());
                Some(entries.into())
            }
            // A consumer's history is returned even when it is empty.
            Some(StreamOutcome::Entries(entries))
                if !entries.is_empty() || self.from != ReadFrom::End =>
            {
                Some(entries.into())
            }
            _ => None,
        }
    }
}

/// The error of a read that has entries, but cannot tell whether lower ids will follow.
fn held_back(fences: &Fences) -> String {
    let awaited = match (&fences.absent, fences.beside.first()) {
        (Some(name), _) => format!("datacenter {name} is reachable"),
        (None, Some(node)) => format!("the datacenter of node {} has a reachable primary", node.0),
        (None, None) => "they can be read at the primary".to_owned(),
    };
    format!(
        "TRYAGAIN entries are held back until {awaited}, since lower ids may follow; \
         XRANGE and `STARLING STREAMS fast` show them now"
    )
}

/// Combines the watermarks of all fences; `None` if one failed.
fn watermark_of(fenced: &[Outcome]) -> Option<Watermark> {
    let mut each = fenced.iter().map(|outcome| match of_stream(outcome) {
        Some(StreamOutcome::Fenced(watermark)) => Some(watermark),
        _ => None,
    });
    let first = each.next()??.clone();
    each.try_fold(first, |all, next| Some(all.and(next?)))
}
