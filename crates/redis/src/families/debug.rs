//! `DEBUG`: the subcommands that Redis test suites need.
//!
//! Reload subcommands reply `OK` and do nothing, because a reload would not change the data.
//! Subcommands that change Redis's storage or replication are refused.

use causality::{Instant, Millis};
use resp::{Aggregate, Writer};

use crate::args::{is_word, parse_float};
use crate::command::{ADMIN, Command, Group};
use crate::continuation::{Next, Then, Wait, misfit};
use crate::families::blocking::millis_of;
use crate::families::objects::encoding_of;
use crate::hub::command_stats;
use crate::refusal::Refusal;
use crate::reply::write_failure;
use crate::request::Turn;
use crate::whole_value::{Content, Held, Spot};
use crate::{Step, dump};

const SLEEP_SECONDS_MAX: f64 = 3600.0;

pub(crate) const COMMANDS: &[Command] =
    &[Command::new(Group::Server, "debug", -2, "1.0.0", "A container for debugging commands")
        .flags(ADMIN)
        .run(debug)];

/// Subcommands that are accepted and ignored.
const WITHOUT_EFFECT: [&str; 6] =
    ["set-active-expire", "quicklist-packed-threshold", "jmap", "pause-cron", "reload", "loadaof"];

fn debug(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    let [_, word, rest @ ..] = turn.args else {
        return Err(Refusal::Arity);
    };
    match rest {
        _ if WITHOUT_EFFECT.iter().any(|one| is_word(word, one)) => turn.ok(),
        [key] if is_word(word, "object") => object(turn, key),
        [seconds] if is_word(word, "sleep") => sleep(turn, seconds),
        keys @ [_, ..] if is_word(word, "digest-value") => digests(turn, keys),
        [kind] if is_word(word, "protocol") => protocol(turn, kind),
        _ => Err(turn.subcommand_syntax()),
    }
}

/// Blocks only this connection, whereas Redis blocks the whole server.
fn sleep(turn: &Turn<'_, '_>, seconds: &[u8]) -> Result<Step, Refusal> {
    let seconds = parse_float(seconds).unwrap_or(0.0).clamp(0.0, SLEEP_SECONDS_MAX);
    let millis = millis_of(seconds).unwrap_or(0);
    let until = turn.now.instant.plus(millis);
    // Blocked time is not measured, so the slow log entry is added here.
    let (hub, shown) = (&turn.session.hub, command_stats::shown(turn.args));
    hub.note_slow(&turn.session.facts, millis.saturating_mul(1000), turn.now.date, shown);
    turn.go_on(rest(turn.now.time, until))
}

fn rest(since: Millis, until: Instant) -> Next {
    let over = Box::new(|writer: &mut Writer<'_>| writer.ok());
    let again = Box::new(move || rest(since, until));
    Next::Wait(Wait { keys: Vec::new(), since, until: Some(until), again, over, spread: None })
}

fn object(turn: &Turn<'_, '_>, key: &[u8]) -> Result<Step, Refusal> {
    let spot = Spot { keyspace: turn.session.database.keyspace(), key: key.to_vec() };
    let hub = std::rc::Rc::clone(&turn.session.hub);
    let then = Then::write(move |outcomes, writer| {
        let [outcome] = outcomes else { return Err(misfit()) };
        match Held::read(outcome) {
            Ok(None) => return Err(Refusal::text("ERR no such key")),
            Ok(Some(held)) => {
                let (size, encoding) =
                    (dump::encode(&held.content).len(), encoding_of(&held.content, &hub));
                // Values have no stable address; the field is there for clients that parse it.
                writer.simple(format!(
                    "Value at:0x0 refcount:1 encoding:{encoding} serializedlength:{size} lru:0 \
                     lru_seconds_idle:0"
                ));
            }
            Err(error) => write_failure(&error, writer),
        }
        Ok(())
    });
    turn.ask(vec![(spot.key.clone(), spot.look())], then)
}

/// Replies with a digest of each key's value; zeros for a missing key.
fn digests(turn: &Turn<'_, '_>, keys: &[&[u8]]) -> Result<Step, Refusal> {
    let keyspace = turn.session.database.keyspace();
    let spots = keys.iter().map(|key| Spot { keyspace, key: key.to_vec() });
    let asked = spots.map(|spot| (spot.key.clone(), spot.look())).collect();
    let then = Then::write(|outcomes, writer| {
        let held: Result<Vec<_>, _> = outcomes.iter().map(Held::read).collect();
        match held {
            Ok(all) => {
                writer.array(all.len());
                for held in all {
                    writer.simple(held.map_or("0".repeat(40), |held| digest(held.content)));
                }
            }
            Err(error) => write_failure(&error, writer),
        }
        Ok(())
    });
    turn.ask(asked, then)
}

fn digest(mut content: Content) -> String {
    match &mut content {
        Content::Set(members) => members.sort_unstable(),
        Content::Map(pairs, _) => pairs.sort_unstable(),
        Content::String(_)
        | Content::List(_)
        | Content::Zset(_)
        | Content::Sketch(_)
        | Content::Stream(_) => {}
    }
    let bytes = dump::encode(&content);
    let sum = bytes.iter().rev().take(8).map(|byte| format!("{byte:02x}")).collect::<String>();
    format!("{sum}{:024x}", bytes.len())
}

/// Writes a reply.
type Write = fn(&mut Writer<'_>);

/// One reply of each kind that the protocol has.
#[expect(clippy::approx_constant, reason = "test suites compare with just this number")]
fn protocol(turn: &mut Turn<'_, '_>, kind: &[u8]) -> Result<Step, Refusal> {
    let writer = &mut *turn.writer;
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
    let Some((_, write)) = kinds.iter().find(|(name, _)| is_word(kind, name)) else {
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
