//! Streams: entries are appended, trimmed, deleted and read by ranges.

mod format;
pub(crate) mod groups;
pub(crate) mod info;
pub(crate) mod reading;

use api::Outcome;
use api::streams::{Keep, NewId, References, StreamId, StreamOperation, StreamOutcome, Trim};

use crate::args::{
    integer_in, is_keyword, keyword, owned, parse_integer, parse_name, parse_unsigned,
};
use crate::continuation::Then;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, unexpected_outcome};
use crate::request::Request;
use crate::row::{GROW_FAST, READ, READ_FAST, Row, WRITE, WRITE_FAST, row};
use crate::step::Step;
use format::{of_stream, parse_id, parse_ids, parse_range, write_entries, write_id};

/// The default `LIMIT` of an approximate trim, in steps, as in Redis.
const STEPS_COUNT: u64 = 100;
/// The step when `stream-node-max-entries` is 0.
const STEP: u64 = 100;

pub(crate) const COMMANDS: &[Row] = &[
    row("xadd", -5, "5.0.0", "Append an entry to a stream")
        .flags(GROW_FAST)
        .key(&["RW", "update"])
        .tips(&["nondeterministic_output"])
        .run(xadd),
    row("xdel", -3, "5.0.0", "Delete entries of a stream")
        .flags(WRITE_FAST)
        .key(&["RW", "delete"])
        .run(xdel),
    row("xdelex", -5, "8.2.0", "Delete entries, with regard to the groups that need them")
        .flags(WRITE_FAST)
        .key(&["RW", "delete"])
        .run(|request| delete_with(request, None, &request.args[2..])),
    row("xackdel", -6, "8.2.0", "Acknowledge entries and delete them")
        .flags(WRITE_FAST)
        .key(&["RW", "update", "delete"])
        .run(|request| delete_with(request, Some(request.args[2]), &request.args[3..])),
    row("xlen", 2, "5.0.0", "Count the entries of a stream").flags(READ_FAST).key(&["RO"]).run(
        |request| {
            request.call(request.first_arg(), StreamOperation::Length.into(), ReplyShape::Sum)
        },
    ),
    row("xrange", -4, "5.0.0", "Get the entries of a stream between two ids")
        .flags(READ)
        .key(&["RO", "access"])
        .run(xrange),
    row(
        "xrevrange",
        -4,
        "5.0.0",
        "Get the entries of a stream between two ids, the last one first",
    )
    .flags(READ)
    .key(&["RO", "access"])
    .run(xrange),
    row("xsetid", -3, "5.0.0", "Set the last id of a stream")
        .flags(GROW_FAST)
        .key(&["RW", "update"])
        .run(xsetid),
    row("xtrim", -4, "5.0.0", "Remove the oldest entries of a stream")
        .flags(WRITE)
        .key(&["RW", "delete"])
        .tips(&["nondeterministic_output"])
        .run(xtrim),
];

/// The options that `XADD` and `XTRIM` share.
#[derive(Default)]
struct Trimming {
    keep: Option<Keep>,
    is_approximate: bool,
    limit: Option<u64>,
    references: Option<References>,
}

impl Trimming {
    /// Consumes one trimming option; returns false if the next argument is not one.
    fn take(&mut self, args: &mut &[&[u8]]) -> Result<bool, Refusal> {
        if self.references.is_none()
            && let Some(named) = args.first().and_then(|word| keyword(word, &REFERENCES))
        {
            self.references = Some(named);
            return Ok(args.split_off_first().is_some());
        }
        let [option, value, rest @ ..] = *args else { return Ok(false) };
        if is_keyword(option, "limit") {
            self.limit = Some(parse_unsigned(value, "ERR The LIMIT argument must be >= 0.")?);
            *args = rest;
            return Ok(true);
        }
        if !is_keyword(option, "maxlen") && !is_keyword(option, "minid") {
            return Ok(false);
        }
        if self.keep.is_some() {
            return Err(Refusal::text(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
            ));
        }
        self.is_approximate = *value == b"~";
        let (value, rest) = match (*value, rest) {
            (b"~" | b"=", [value, rest @ ..]) => (value, rest),
            _ => (value, rest),
        };
        self.keep = Some(match is_keyword(option, "maxlen") {
            true => Keep::Last(parse_unsigned(value, "ERR The MAXLEN argument must be >= 0.")?),
            false => Keep::From(parse_id(value)?),
        });
        *args = rest;
        Ok(true)
    }

    fn finish(self, request: &Request<'_, '_>) -> Result<Option<Trim>, Refusal> {
        if self.keep.is_none() && self.limit.is_some_and(|limit| limit > 0) {
            return Err(Refusal::text(
                "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
            ));
        }
        let (step, limit) = match (self.is_approximate, self.limit) {
            (false, None) => (1, 0),
            (false, Some(_)) => {
                let text = "ERR syntax error, LIMIT cannot be used without the special ~ option";
                return Err(Refusal::text(text));
            }
            (true, limit) => {
                let set = request.session.hub.settings.borrow().number("stream-node-max-entries");
                let step = u64::try_from(set).ok().filter(|step| *step > 0).unwrap_or(STEP);
                (step, limit.unwrap_or(step.saturating_mul(STEPS_COUNT)))
            }
        };
        let limit = if limit == 0 { u64::MAX } else { limit };
        let references = self.references.unwrap_or(References::Keep);
        Ok(self.keep.map(|keep| Trim { keep, step, limit, references }))
    }
}

fn xadd(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (mut args, mut trimming, mut creates) = (&request.args[2..], Trimming::default(), true);
    while let [word, rest @ ..] = args {
        if is_keyword(word, "nomkstream") {
            (args, creates) = (rest, false);
        } else if !trimming.take(&mut args)? {
            break;
        }
    }
    let [id, fields @ ..] = args else { return Err(Refusal::Arity) };
    let id = match id.strip_suffix(b"-*") {
        Some(millis) if !millis.contains(&b'-') => NewId::Within(parse_id(millis)?.millis),
        _ if *id == b"*" => NewId::Any,
        _ => NewId::Exactly(parse_id(id)?),
    };
    let trim = trimming.finish(request)?;
    if fields.is_empty() || !fields.len().is_multiple_of(2) {
        return Err(Refusal::Arity);
    }
    if id == NewId::Exactly(StreamId::ZERO) {
        return Err(Refusal::text("ERR The ID specified in XADD must be greater than 0-0"));
    }
    let fields = owned(fields);
    let then = Then::write(|outcomes, writer| {
        match outcomes.first().and_then(of_stream) {
            Some(StreamOutcome::Added { id, .. }) => write_id(*id, writer),
            _ => writer.null(),
        }
        Ok(())
    });
    let operation = StreamOperation::Add { id, fields, trim, creates };
    request.call(request.args[1], operation.into(), then)
}

fn xtrim(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (mut args, mut trimming) = (&request.args[2..], Trimming::default());
    while trimming.take(&mut args)? {}
    if !args.is_empty() {
        return Err(Refusal::Syntax);
    }
    let trim = trimming.finish(request)?.ok_or(Refusal::Syntax)?;
    request.call(request.args[1], StreamOperation::Trim(trim).into(), ReplyShape::Sum)
}

fn xdel(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ids = parse_ids(&request.args[2..])?;
    request.call(request.args[1], StreamOperation::Delete(ids).into(), ReplyShape::Sum)
}

const REFERENCES: [(&str, References); 3] = [
    ("keepref", References::Keep),
    ("delref", References::Delete),
    ("acked", References::Acknowledged),
];

/// `XDELEX`, and `XACKDEL` with its group.
fn delete_with(
    request: &Request<'_, '_>,
    group: Option<&[u8]>,
    mut args: &[&[u8]],
) -> Result<Step, Refusal> {
    let (mut references, mut ids) = (None, None);
    while let Some(word) = args.split_off_first() {
        if let Some(named) = keyword(word, &REFERENCES).filter(|_| references.is_none()) {
            references = Some(named);
            continue;
        }
        let count = args.split_off_first().filter(|_| is_keyword(word, "ids"));
        let count = integer_in(count.ok_or(Refusal::Syntax)?, 1_usize..);
        let count = count.ok_or(Refusal::text("ERR Number of IDs must be a positive integer"))?;
        let text = "ERR The `numids` parameter must match the number of arguments";
        ids = Some(args.split_off(..count).ok_or(Refusal::text(text))?);
    }
    let ids = parse_ids(ids.ok_or(Refusal::text("ERR IDS option is required"))?)?;
    let group = group.map(parse_name).transpose()?.map(<[u8]>::to_vec);
    let references = references.unwrap_or(References::Keep);
    let operation = StreamOperation::DeleteWith { ids, references, group };
    request.call(request.args[1], operation.into(), ReplyShape::Integers)
}

fn xrange(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key, from, to], options) = request.split_args();
    let is_reversed = request.command.name == "xrevrange";
    let range = if is_reversed { parse_range(to, from) } else { parse_range(from, to) }?;
    let mut limit = u64::MAX;
    for option in options.chunks(2) {
        limit = match option {
            [word, count] if is_keyword(word, "count") => {
                parse_integer(count)?.max(0).unsigned_abs()
            }
            _ => return Err(Refusal::Syntax),
        };
    }
    let then = Then::write(move |outcomes, writer| {
        match outcomes.first().and_then(of_stream) {
            Some(_) if limit == 0 => writer.null_array(),
            Some(StreamOutcome::Entries(entries)) => write_entries(entries, writer),
            _ if outcomes == [Outcome::Nothing] => writer.array(0),
            _ => return Err(unexpected_outcome()),
        }
        Ok(())
    });
    request.call(key, StreamOperation::Range { range, is_reversed, limit }.into(), then)
}

fn xsetid(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key, last], options) = request.split_args();
    let (last, mut added_count, mut max_deleted) = (parse_id(last)?, None, None);
    for option in options.chunks(2) {
        match option {
            [word, count] if is_keyword(word, "entriesadded") => {
                added_count = Some(parse_unsigned(count, "ERR entries_added must be positive")?);
            }
            [word, id] if is_keyword(word, "maxdeletedid") => {
                max_deleted = Some(parse_id(id)?).filter(|id| *id > StreamId::ZERO);
            }
            _ => return Err(Refusal::Syntax),
        }
    }
    if max_deleted.is_some_and(|id| id > last) {
        return Err(Refusal::text(
            "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
        ));
    }
    let operation = StreamOperation::SetLastId { last, added_count, max_deleted };
    request.call(key, operation.into(), ReplyShape::Ok)
}
