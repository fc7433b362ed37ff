//! `DUMP` and `RESTORE`: a key as bytes.
//!
//! ```text
//! type 1 B | content | format 2 B LE | CRC-64 of all before 8 B LE
//! ```
//!
//! Payloads use Redis's plain RDB encodings where they exist, so Redis can restore them. Its packed
//! encodings are rejected as bad data. A `HyperLogLog` has a type of its own.

use api::Outcome;

use crate::args::{is_keyword, parse_integer};
use crate::command::{Category, Command, GROW, READ, row};
use crate::continuation::{Next, Then};
use crate::expiry::TimeFormat;
use crate::refusal::Refusal;
use crate::reply::check_failures;
use crate::reply::unexpected_outcome;
use crate::request::Request;
use crate::whole_value::{KeyRef, StoredValue, checked_batch};
use crate::{Step, dump};

pub(crate) const COMMANDS: &[Command] = &[
    row(
        "dump",
        2,
        "2.6.0",
        "Return a serialized version of the value stored at the specified key.",
    )
    .flags(READ)
    .key(&["RO", "access"])
    .tips(&["nondeterministic_output"])
    .run(dump_key),
    row(
        "restore",
        -4,
        "2.6.0",
        "Create a key using the provided serialized value, previously obtained using DUMP.",
    )
    .flags(GROW)
    .categories(&[Category::Dangerous])
    .key(&["OW", "update"])
    .run(restore),
];

fn dump_key(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let key = request.first_arg();
    let then = Then::write(|outcomes, writer| {
        writer.optional(StoredValue::read(outcomes)?.map(|stored| dump::encode(&stored.content)));
        Ok(())
    });
    request.call(key, KeyRef::of(request, key).read_all(), then)
}

/// The options of `RESTORE`.
#[derive(Default)]
struct RestoreOptions {
    replaces: bool,
    is_absolute: bool,
}

impl RestoreOptions {
    fn parse(mut args: &[&[u8]]) -> Result<Self, Refusal> {
        let mut options = Self::default();
        while let [word, rest @ ..] = args {
            args = match rest {
                rest if is_keyword(word, "replace") => {
                    options.replaces = true;
                    rest
                }
                rest if is_keyword(word, "absttl") => {
                    options.is_absolute = true;
                    rest
                }
                [seconds, rest @ ..] if is_keyword(word, "idletime") => {
                    if parse_integer(seconds)? < 0 {
                        return Err(Refusal::text("ERR Invalid IDLETIME value, must be >= 0"));
                    }
                    rest
                }
                [uses, rest @ ..] if is_keyword(word, "freq") => {
                    if !(0..=255).contains(&parse_integer(uses)?) {
                        let text = "ERR Invalid FREQ value, must be >= 0 and <= 255";
                        return Err(Refusal::text(text));
                    }
                    rest
                }
                _ => return Err(Refusal::Syntax),
            };
        }
        Ok(options)
    }
}

fn restore(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key, ttl, payload], args) = request.split_args();
    let options = RestoreOptions::parse(args)?;
    let ttl = parse_integer(ttl)?;
    if ttl < 0 {
        return Err(Refusal::text("ERR Invalid TTL value, must be >= 0"));
    }
    let form = if options.is_absolute { TimeFormat::UNIX_MILLIS } else { TimeFormat::MILLIS };
    let expiry = (ttl > 0).then(|| form.to_cluster_time(ttl, request.now)).transpose()?;
    let content = dump::decode(payload).map_err(|error| match error {
        dump::DumpError::Frame => Refusal::text("ERR DUMP payload version or checksum are wrong"),
        dump::DumpError::Body => Refusal::text("ERR Bad data format"),
    })?;
    let target = KeyRef::of(request, key);
    let checks = if options.replaces { Vec::new() } else { vec![target.check(0)] };
    let then = Then::next(|outcomes, writer| match outcomes {
        [Outcome::Nothing] => Err(Refusal::text("BUSYKEY Target key name already exists.")),
        [Outcome::Batch(done)] => {
            check_failures(done)?;
            writer.ok();
            Ok(Next::Answered)
        }
        _ => Err(unexpected_outcome()),
    });
    request.call(key, checked_batch(checks, target.write(content, expiry)), then)
}
