//! `DUMP` and `RESTORE`: a key as bytes.
//!
//! ```text
//! type 1 B | content | format 2 B LE | CRC-64 of all before 8 B LE
//! ```
//!
//! Payloads use Redis's plain RDB encodings where they exist, so Redis can restore them. Its packed
//! encodings are rejected as bad data. A `HyperLogLog` has a type of its own.

use api::{Batch, Outcome};
use causality::Millis;

use crate::args::{is_keyword, parse_integer};
use crate::command::{Category, Command, GROW, READ, row};
use crate::continuation::{Then, unexpected_outcome};
use crate::expiry::TimeFormat;
use crate::families::copies::first_failure;
use crate::refusal::Refusal;
use crate::reply::write_failure;
use crate::request::Request;
use crate::whole_value::{KeyRef, StoredValue, WholeValue};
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
    let key_ref = key_ref(request, request.first_arg());
    let then = Then::write(|outcomes, writer| {
        let [outcome] = outcomes else { return Err(unexpected_outcome()) };
        match StoredValue::read(outcome) {
            Ok(None) => writer.null(),
            Ok(Some(held)) => writer.bulk(&dump::encode(&held.content)),
            Err(error) => write_failure(&error, writer),
        }
        Ok(())
    });
    request.run_round(vec![(key_ref.key.clone(), key_ref.read_all())], then)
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
    write(request, &key_ref(request, key), (content, expiry), options.replaces)
}

fn write(
    request: &Request<'_, '_>,
    key_ref: &KeyRef,
    (content, expiry): (WholeValue, Option<Millis>),
    replaces: bool,
) -> Result<Step, Refusal> {
    let checks = if replaces { Vec::new() } else { vec![key_ref.check(0)] };
    let batch = Batch { checks, parts: key_ref.write(content, expiry), idempotency_key: None };
    let then = Then::next(|outcomes, writer| {
        match outcomes {
            [Outcome::Nothing] => writer.error("BUSYKEY Target key name already exists."),
            [Outcome::Batch(done)] => match first_failure(done) {
                Some(error) => write_failure(error, writer),
                None => writer.ok(),
            },
            _ => return Err(unexpected_outcome()),
        }
        Ok(crate::continuation::Next::Answered)
    });
    request.run_round(vec![(key_ref.key.clone(), api::Operation::Batch(batch))], then)
}

fn key_ref(request: &Request<'_, '_>, key: &[u8]) -> KeyRef {
    KeyRef { keyspace: request.session.keyspace(), key: key.to_vec() }
}
