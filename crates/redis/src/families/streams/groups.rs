//! Consumer groups: `XGROUP`, `XACK`, `XNACK`, `XCLAIM`, `XAUTOCLAIM`.

use api::Outcome;
use api::streams::{
    Claim, Claimed, Consumer, Deliveries, GroupStart, StreamId, StreamOperation, StreamOutcome,
};
use causality::Millis;
use resp::Writer;

use super::format::{
    Missing, of_stream, parse_bound, parse_id, parse_ids, parse_range, write_entries, write_id,
};
use crate::args::{
    integer_in, is_keyword, keyword, lowercase, parse_integer, parse_name, parse_unsigned,
};
use crate::expiry::TimeFormat;
use crate::families::command_info::HELP;
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, unexpected_outcome};
use crate::request::Request;
use crate::row::{GROW, Row, WRITE, WRITE_FAST, row};
use crate::step::Step;

/// The default and maximum `COUNT` of `XAUTOCLAIM`.
const CLAIMED_COUNT: u64 = 100;
const CLAIMED_COUNT_MAX: i64 = i64::MAX / 16;

pub(crate) const COMMANDS: &[Row] = &[
    row("xgroup", -2, "5.0.0", "A container for consumer group commands").subcommands(&[
        row("create", -5, "5.0.0", "Create a consumer group")
            .flags(GROW)
            .keys(Keys::one(2, &["RW", "insert"]))
            .run(create),
        row("createconsumer", 5, "5.0.0", "Add a consumer to a group")
            .flags(GROW)
            .keys(Keys::one(2, &["RW", "insert"]))
            .run(|request| {
                manage(request, StreamOperation::CreateConsumer(consumer(&request.args[3..])?))
            }),
        row("delconsumer", 5, "5.0.0", "Remove a consumer of a group")
            .flags(WRITE)
            .keys(Keys::one(2, &["RW", "delete"]))
            .run(|request| {
                manage(request, StreamOperation::RemoveConsumer(consumer(&request.args[3..])?))
            }),
        row("destroy", 4, "5.0.0", "Remove a consumer group")
            .flags(WRITE)
            .keys(Keys::one(2, &["RW", "delete"]))
            .run(|request| {
                manage(request, StreamOperation::DestroyGroup(request.args[3].to_vec()))
            }),
        HELP,
        row("setid", -5, "5.0.0", "Set the last delivered id of a consumer group")
            .flags(WRITE)
            .keys(Keys::one(2, &["RW", "update"]))
            .run(create),
    ]),
    row("xack", -4, "5.0.0", "Acknowledge pending entries")
        .flags(WRITE_FAST)
        .key(&["RW", "update"])
        .run(xack),
    row("xnack", -7, "8.8.0", "Release pending entries, for any consumer to claim")
        .flags(WRITE_FAST)
        .key(&["RW", "update"])
        .run(xnack),
    row("xclaim", -6, "5.0.0", "Give pending entries to another consumer")
        .flags(WRITE_FAST)
        .key(&["RW", "update"])
        .tips(&["nondeterministic_output"])
        .run(xclaim),
    row("xautoclaim", -6, "6.2.0", "Claim the entries that have been idle")
        .flags(WRITE_FAST)
        .key(&["RW", "delete"])
        .tips(&["nondeterministic_output"])
        .run(xautoclaim),
];

pub(super) fn consumer(args: &[&[u8]]) -> Result<Consumer, Refusal> {
    Ok(Consumer { group: parse_name(args[0])?.to_vec(), name: parse_name(args[1])?.to_vec() })
}

/// How many streams or pending entries one command may name: each takes a copy of both names.
pub(super) const fn copies_max(by: &Consumer) -> usize {
    (16 << 20) / (1 + by.group.len() + by.name.len())
}

pub(super) const TOO_MANY_COPIES: Refusal =
    Refusal::text("ERR too many streams or ids for a group and a consumer with such long names");

fn manage(request: &Request<'_, '_>, operation: StreamOperation) -> Result<Step, Refusal> {
    let no_stream = "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you \
                     may want to use the MKSTREAM option to create an empty stream automatically.";
    let missing = Missing::each(no_stream, request.args[2], request.args[3]);
    request.call(request.args[2], operation.into(), missing.or(write_ok_or_count))
}

fn write_ok_or_count(outcomes: &[Outcome], writer: &mut Writer<'_>) -> Result<(), Refusal> {
    match outcomes {
        [Outcome::Done] => writer.ok(),
        [Outcome::Integer(count)] => writer.integer(*count),
        _ => return Err(unexpected_outcome()),
    }
    Ok(())
}

/// `XGROUP CREATE` and `XGROUP SETID`.
fn create(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let is_new = request.command.name == "create";
    let (mut args, mut creates, mut read_count) = (&request.args[5..], false, None);
    loop {
        match args {
            [] => break,
            [word, rest @ ..] if is_new && is_keyword(word, "mkstream") => {
                (args, creates) = (rest, true);
            }
            [word, count, rest @ ..] if is_keyword(word, "entriesread") => {
                let count = parse_integer(count)?;
                if count < -1 {
                    return Err(Refusal::text("ERR value for ENTRIESREAD must be positive or -1"));
                }
                (args, read_count) = (rest, u64::try_from(count).ok());
            }
            _ => return Err(request.subcommand_syntax()),
        }
    }
    let after = match request.args[4] {
        b"$" => None,
        id if is_new => Some(parse_id(id)?),
        id => Some(parse_bound(id, 0)?),
    };
    let (group, start) = (parse_name(request.args[3])?.to_vec(), GroupStart { after, read_count });
    match is_new {
        true => manage(request, StreamOperation::CreateGroup { group, start, creates }),
        false => manage(request, StreamOperation::MoveGroup { group, start }),
    }
}

fn xack(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (group, ids) = (parse_name(request.args[2])?.to_vec(), parse_ids(&request.args[3..])?);
    let operation = StreamOperation::Acknowledge { group, ids };
    request.call(request.args[1], operation.into(), ReplyShape::Sum)
}

fn xnack(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key, group, mode], mut args) = request.split_args();
    let modes = [
        ("silent", Deliveries::Undo),
        ("fail", Deliveries::Add(0)),
        ("fatal", Deliveries::Set(Deliveries::FATAL)),
    ];
    let mut deliveries =
        keyword(mode, &modes).ok_or(Refusal::text("ERR mode must be SILENT, FAIL, or FATAL"))?;
    let mut ids = None;
    let mut is_forced = false;
    while let Some(word) = args.split_off_first() {
        let unknown = || Refusal::quoting("ERR Unrecognized XNACK option '", word, "'");
        match lowercase(word).as_slice() {
            b"force" => is_forced = true,
            b"retrycount" => {
                let count = args.split_off_first().ok_or_else(unknown)?;
                let negative = "ERR Invalid RETRYCOUNT value, must be >= 0";
                deliveries = Deliveries::Set(parse_unsigned(count, negative)?);
            }
            b"ids" => {
                let count = integer_in(args.split_off_first().ok_or_else(unknown)?, 1_usize..);
                let count = count.ok_or(Refusal::text("ERR numids must be a positive integer"))?;
                let too_few = Refusal::text("ERR number of IDs doesn't match numids");
                ids = Some(args.split_off(..count).ok_or(too_few)?);
            }
            _ => return Err(unknown()),
        }
    }
    let ids = parse_ids(ids.ok_or(Refusal::text("ERR syntax error, expected IDS keyword"))?)?;
    let by = consumer(&[group, b""])?;
    if ids.len() > copies_max(&by) {
        return Err(TOO_MANY_COPIES);
    }
    let operation = StreamOperation::Release { group: by.group, ids, deliveries, is_forced };
    request.call(key, operation.into(), Missing::either(key, group, "").or(write_ok_or_count))
}

/// Parses a numeric option of `XCLAIM` or `XAUTOCLAIM`; `None` if it is negative.
fn parse_option(
    request: &Request<'_, '_>,
    what: &str,
    text: &[u8],
) -> Result<Option<u64>, Refusal> {
    let invalid = || {
        let name = request.command.name.to_ascii_uppercase();
        Refusal::owned(format!("ERR Invalid {what} argument for {name}"))
    };
    Ok(u64::try_from(resp::parse_integer(text).ok_or_else(invalid)?).ok())
}

/// Parses the leading arguments that `XCLAIM` and `XAUTOCLAIM` share.
fn parse_claim(request: &Request<'_, '_>) -> Result<Claim, Refusal> {
    Ok(Claim {
        by: consumer(&request.args[2..])?,
        idle_ms: parse_option(request, "min-idle-time", request.args[4])?.unwrap_or(0),
        delivered: None,
        deliveries: Deliveries::Add(1),
        is_forced: false,
        last: StreamId::ZERO,
    })
}

fn xclaim(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (mut claim, mut shown, mut count) = (parse_claim(request)?, Shown::Entries, None);
    let ids: Vec<StreamId> = request.args[5..].iter().map_while(|id| parse_id(id).ok()).collect();
    if ids.len() > copies_max(&claim.by) {
        return Err(TOO_MANY_COPIES);
    }
    let mut args = request.args[5 + ids.len()..].iter();
    while let Some(word) = args.next() {
        let unknown = || Refusal::quoting("ERR Unrecognized XCLAIM option '", word, "'");
        let mut value = || args.next().ok_or_else(unknown);
        match lowercase(word).as_slice() {
            b"force" => claim.is_forced = true,
            b"justid" => (shown, claim.deliveries) = (Shown::Ids, Deliveries::Add(0)),
            b"idle" => {
                let idle_ms = parse_option(request, "IDLE option", value()?)?;
                claim.delivered =
                    idle_ms.and_then(|ms| request.now.time.0.checked_sub(ms)).map(Millis);
            }
            b"time" => {
                let date = parse_option(request, "TIME option", value()?)?;
                claim.delivered = date.and_then(|ms| {
                    TimeFormat::UNIX_MILLIS.to_cluster_time(ms.cast_signed(), request.now).ok()
                });
            }
            b"retrycount" => count = parse_option(request, "RETRYCOUNT option", value()?)?,
            b"lastid" => claim.last = parse_id(value()?)?,
            _ => return Err(unknown()),
        }
    }
    claim.deliveries = count.map_or(claim.deliveries, Deliveries::Set);
    run_claim(request, StreamOperation::Claim { claim, ids }, move |one, writer| {
        shown.write(one, writer);
    })
}

fn xautoclaim(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (mut claim, mut shown, mut limit) = (parse_claim(request)?, Shown::Entries, CLAIMED_COUNT);
    let first = parse_range(request.args[5], b"+")?.first;
    let mut args = request.args[6..].iter();
    while let Some(word) = args.next() {
        if is_keyword(word, "justid") {
            (shown, claim.deliveries) = (Shown::Ids, Deliveries::Add(0));
            continue;
        }
        let count = args.next().filter(|_| is_keyword(word, "count")).ok_or(Refusal::Syntax)?;
        let count = integer_in(count, 1..=CLAIMED_COUNT_MAX);
        limit = count.ok_or(Refusal::text("ERR COUNT must be > 0"))?.unsigned_abs();
    }
    let limit = limit.min(copies_max(&claim.by) as u64);
    let operation = StreamOperation::ClaimIdle { claim, first, limit };
    run_claim(request, operation, move |claimed, writer| {
        writer.array(3);
        write_id(claimed.next, writer);
        shown.write(claimed, writer);
        writer.bulks(claimed.deleted.iter().map(StreamId::to_string));
    })
}

fn run_claim(
    request: &Request<'_, '_>,
    operation: StreamOperation,
    write: impl FnOnce(&Claimed, &mut Writer<'_>) + 'static,
) -> Result<Step, Refusal> {
    let then = Missing::either(request.args[1], request.args[2], "").or(|outcomes, writer| {
        let Some(StreamOutcome::Claimed(claimed)) = outcomes.first().and_then(of_stream) else {
            return Err(unexpected_outcome());
        };
        write(claimed, writer);
        Ok(())
    });
    request.call(request.args[1], operation.into(), then)
}

/// What is returned for claimed entries.
#[derive(Clone, Copy)]
enum Shown {
    Entries,
    Ids,
}

impl Shown {
    fn write(self, Claimed { entries, .. }: &Claimed, writer: &mut Writer<'_>) {
        match self {
            Self::Entries => write_entries(entries, writer),
            Self::Ids => writer.bulks(entries.iter().map(|entry| entry.id.to_string())),
        }
    }
}
