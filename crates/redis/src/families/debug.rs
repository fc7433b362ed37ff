//! `DEBUG`: the subcommands that Redis test suites need.
//!
//! Reload subcommands reply `OK` and do nothing, because a reload would not change the data.
//! Subcommands that change Redis's storage or replication are refused.

use api::CallError;
use causality::Millis;
use resp::{Aggregate, Writer};
use sorted::VecSet;

use crate::args::{is_keyword, parse_float};
use crate::clock::Now;
use crate::continuation::{Next, Then, Wait};
use crate::dump;
use crate::families::blocking::millis_of;
use crate::families::objects::encoding_of;
use crate::hub::command_stats;
use crate::refusal::Refusal;
use crate::request::Request;
use crate::row::{ADMIN, Row, row};
use crate::step::Step;
use crate::whole_value::{KeyRef, StoredValue, WholeValue};

const SLEEP_SECONDS_MAX: f64 = 3600.0;

pub(crate) const COMMANDS: &[Row] =
    &[row("debug", -2, "1.0.0", "A container for debugging commands").flags(ADMIN).run(debug)];

/// Subcommands that are accepted and ignored.
const WITHOUT_EFFECT: [&str; 6] =
    ["set-active-expire", "quicklist-packed-threshold", "jmap", "pause-cron", "reload", "loadaof"];

fn debug(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([word], rest) = request.split_args();
    match rest {
        _ if WITHOUT_EFFECT.iter().any(|one| is_keyword(word, one)) => request.ok(),
        [key] if is_keyword(word, "object") => object(request, key),
        [seconds] if is_keyword(word, "sleep") => sleep(request, seconds),
        keys @ [_, ..] if is_keyword(word, "digest-value") => digests(request, keys),
        [kind] if is_keyword(word, "protocol") => protocol(request, kind),
        _ => Err(request.subcommand_syntax()),
    }
}

/// Blocks only this connection, whereas Redis blocks the whole server.
fn sleep(request: &Request<'_, '_>, seconds: &[u8]) -> Result<Step, Refusal> {
    let seconds = parse_float(seconds).unwrap_or(0.0).clamp(0.0, SLEEP_SECONDS_MAX);
    let millis = millis_of(seconds).unwrap_or(0);
    let until = request.now.instant.plus(millis);
    // Blocked time is not measured, so the slow log entry is added here.
    let (hub, shown) = (&request.session.hub, command_stats::shown(request.args));
    let micros = millis.saturating_mul(1000);
    hub.statistics.borrow_mut().log_if_slow(micros, request.now.date, shown, &request.session.info);
    let on_timeout = |writer: &mut Writer<'_>| writer.ok();
    request.start(Next::Wait(Wait::new(request.now.time, Some(until), on_timeout)))
}

fn object(request: &Request<'_, '_>, key: &[u8]) -> Result<Step, Refusal> {
    let (hub, now) = (std::rc::Rc::clone(&request.session.hub), request.now);
    let then = Then::write(move |outcomes, writer| {
        let content = StoredValue::read(outcomes)?.ok_or(CallError::NoSuchKey)?.content;
        let (encoding, size) = (encoding_of(&content, &hub), dump::encode(content, now)?.len());
        // Values have no stable address; the field is there for clients that parse it.
        writer.simple(format!(
            "Value at:0x0 refcount:1 encoding:{encoding} serializedlength:{size} lru:0 \
             lru_seconds_idle:0"
        ));
        Ok(())
    });
    request.call(key, KeyRef::of(request, key).read_all(), then)
}

/// Replies with a digest of each key's value; zeros for a missing key.
fn digests(request: &Request<'_, '_>, keys: &[&[u8]]) -> Result<Step, Refusal> {
    let reads = keys.iter().map(|key| (key.to_vec(), KeyRef::of(request, key).read_all()));
    let then = Then::write(|outcomes, writer| {
        let values = outcomes.chunks(1).map(StoredValue::read).collect::<Result<Vec<_>, _>>()?;
        let of =
            |value: Option<StoredValue>| value.map_or(Ok("0".repeat(40)), |it| digest(it.content));
        let digests = values.into_iter().map(of).collect::<Result<Vec<_>, _>>()?;
        writer.array(digests.len());
        digests.iter().for_each(|digest| writer.simple(digest));
        Ok(())
    });
    request.run_round(reads.collect(), then)
}

fn digest(mut content: WholeValue) -> Result<String, Refusal> {
    match &mut content {
        WholeValue::Set(members) => *members = VecSet::from_iter(&*members).into_iter().collect(),
        WholeValue::Map(pairs, _) => {
            *pairs =
                VecSet::from_iter(pairs.pairs()).into_iter().flat_map(<[_; 2]>::from).collect();
        }
        _ => {}
    }
    let bytes = dump::encode(content, Now::at(Millis(0)))?;
    let sum = bytes.iter().rev().take(8).map(|byte| format!("{byte:02x}")).collect::<String>();
    Ok(format!("{sum}{:024x}", bytes.len()))
}

/// Writes a reply.
type Write = fn(&mut Writer<'_>);

/// Sends a sample reply of the requested RESP type.
#[expect(clippy::approx_constant, reason = "test suites compare with just this number")]
fn protocol(request: &mut Request<'_, '_>, kind: &[u8]) -> Result<Step, Refusal> {
    let writer = &mut *request.writer;
    let kinds: [(&str, Write); 13] = [
        ("string", |writer| writer.bulk(b"Hello World")),
        ("integer", |writer| writer.integer(12345)),
        ("double", |writer| writer.double(3.141)),
        ("null", |writer| writer.null()),
        ("array", |writer| write_numbers(writer, Aggregate::Array)),
        ("set", |writer| write_numbers(writer, Aggregate::Set)),
        ("map", |writer| {
            writer.map(3);
            for number in 0..3 {
                writer.integer(number);
                writer.boolean(number == 1);
            }
        }),
        ("attrib", |writer| {
            writer.attribute(1, |writer| {
                writer.bulk(b"key-popularity");
                writer.array(2);
                writer.bulk(b"key:123");
                writer.integer(90);
            });
            writer.bulk(b"Some real reply following the attribute");
        }),
        ("push", |writer| {
            writer.push(2);
            writer.bulk(b"server-cpu-usage");
            writer.integer(42);
        }),
        ("verbatim", |writer| writer.verbatim(*b"txt", b"This is a verbatim\nstring")),
        ("true", |writer| writer.boolean(true)),
        ("false", |writer| writer.boolean(false)),
        ("bignum", |writer| writer.big_number("1234567999999999999999999999999999999")),
    ];
    let Some((_, write)) = kinds.iter().find(|(name, _)| is_keyword(kind, name)) else {
        return Err(Refusal::text(
            "ERR Wrong protocol type name. Please use one of the following: \
             string|integer|double|bignum|null|array|set|map|attrib|push|verbatim|true|false",
        ));
    };
    write(writer);
    Ok(Step::Reply)
}

fn write_numbers(writer: &mut Writer<'_>, aggregate: Aggregate) {
    writer.aggregate(aggregate, 3);
    (0..3).for_each(|number| writer.integer(number));
}
