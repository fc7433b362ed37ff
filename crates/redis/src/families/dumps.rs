//! `DUMP` and `RESTORE`: a key as bytes.
//!
//! ```text
//! type 1 B | content | format 2 B LE | CRC-64 of all before 8 B LE
//! ```
//!
//! Payloads use Redis's plain RDB encodings where they exist, so Redis can restore them. Its packed
//! encodings are rejected as bad data. A `HyperLogLog` has a type of its own.

use api::{ChangeKind, Operation, Outcome};

use crate::args::{lowercase, next_arg, parse_unsigned};
use crate::command::Category;
use crate::continuation::{Next, Then};
use crate::dump;
use crate::expiry::TimeFormat;
use crate::refusal::Refusal;
use crate::reply::{check_failures, unexpected_outcome};
use crate::request::Request;
use crate::row::{GROW, READ, Row, row};
use crate::step::Step;
use crate::whole_value::{KeyRef, StoredValue, checked_batch};

pub(crate) const COMMANDS: &[Row] = &[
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

fn restore(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key, ttl, payload], mut args) = request.split_args();
    let (mut replaces, mut form) = (false, TimeFormat::MILLIS);
    while let Some(word) = args.split_off_first() {
        match lowercase(word).as_slice() {
            b"replace" => replaces = true,
            b"absttl" => form = TimeFormat::UNIX_MILLIS,
            // `IDLETIME` and `FREQ` are only validated: accesses are not tracked.
            b"idletime" => {
                let text = "ERR Invalid IDLETIME value, must be >= 0";
                parse_unsigned::<u64>(next_arg(&mut args)?, text)?;
            }
            b"freq" => {
                let text = "ERR Invalid FREQ value, must be >= 0 and <= 255";
                parse_unsigned::<u8>(next_arg(&mut args)?, text)?;
            }
            _ => return Err(Refusal::Syntax),
        }
    }
    let ttl: u64 = parse_unsigned(ttl, "ERR Invalid TTL value, must be >= 0")?;
    let expiry = (ttl > 0).then(|| form.to_expiry(ttl.cast_signed(), request.now)).transpose()?;
    let content = dump::decode(payload).map_err(|error| match error {
        dump::DumpError::Frame => Refusal::text("ERR DUMP payload version or checksum are wrong"),
        dump::DumpError::Body => Refusal::text("ERR Bad data format"),
    })?;
    let target = KeyRef::of(request, key);
    let checks = if replaces { Vec::new() } else { vec![target.check(0)] };
    let then = Then::next(|outcomes, writer| match outcomes {
        [Outcome::Nothing] => Err(Refusal::text("BUSYKEY Target key name already exists.")),
        [Outcome::Batch(done)] => {
            check_failures(done)?;
            writer.ok();
            Ok(Next::Answered)
        }
        _ => Err(unexpected_outcome()),
    });
    let mut parts = target.write(content, expiry);
    parts.push(target.part(Operation::Name(ChangeKind::Restore)));
    request.call(key, checked_batch(checks, parts), then)
}
