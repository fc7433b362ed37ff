//! `BITFIELD`: integers of arbitrary width and offset within a string.

use api::{BitOverflow, Field, FieldStep, Operation, Outcome, Sign, StringOperation};
use resp::Writer;

use super::bits::parse_offset;
use crate::args::{integer_in, keyword, lowercase, next_arg, next_args, parse_integer};
use crate::continuation::Then;
use crate::refusal::Refusal;
use crate::reply::unexpected_outcome;
use crate::request::Request;
use crate::row::{GROW, READ_FAST, Row, row};
use crate::step::Step;

const OVERFLOWS: [(&str, BitOverflow); 3] =
    [("wrap", BitOverflow::Wrap), ("sat", BitOverflow::Saturate), ("fail", BitOverflow::Fail)];

const INVALID_TYPE: Refusal = Refusal::text(
    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but \
     i64 is.",
);

pub(crate) const COMMANDS: &[Row] = &[
    row("bitfield", -2, "3.2.0", "Perform arbitrary bitfield integer operations on strings")
        .flags(GROW)
        .key(&["RW", "access", "update"])
        .run(bitfield),
    row(
        "bitfield_ro",
        -2,
        "6.0.0",
        "Perform arbitrary bitfield integer operations on strings. Read-only variant of BITFIELD",
    )
    .flags(READ_FAST)
    .key(&["RO", "access"])
    .run(bitfield),
];

fn bitfield(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], mut args) = request.split_args();
    let (mut steps, mut overflow) = (Vec::new(), BitOverflow::Wrap);
    while let Some(word) = args.split_off_first() {
        match lowercase(word).as_slice() {
            b"overflow" => {
                let kind = keyword(next_arg(&mut args)?, &OVERFLOWS);
                overflow = kind.ok_or(Refusal::text("ERR Invalid OVERFLOW type specified"))?;
            }
            b"get" => {
                let [kind, offset] = next_args(&mut args)?;
                steps.push(FieldStep::Get(parse_field(kind, offset)?));
            }
            name @ (b"set" | b"incrby") => {
                let [kind, offset, value] = next_args(&mut args)?;
                let step = if name == b"set" { FieldStep::Set } else { FieldStep::Add };
                steps.push(step(parse_field(kind, offset)?, parse_integer(value)?, overflow));
            }
            _ => return Err(Refusal::Syntax),
        }
    }
    let is_read = |step: &FieldStep| matches!(step, FieldStep::Get(_));
    if request.command.name == "bitfield_ro" && !steps.iter().all(is_read) {
        return Err(Refusal::text("ERR BITFIELD_RO only supports the GET subcommand"));
    }
    let operation = Operation::String(StringOperation::BitFields { steps });
    request.call(key, operation, Then::write(write_fields))
}

fn write_fields(outcomes: &[Outcome], writer: &mut Writer<'_>) -> Result<(), Refusal> {
    let [Outcome::Fields(values)] = outcomes else { return Err(unexpected_outcome()) };
    writer.array(values.len());
    for value in values {
        match value {
            Some(value) => writer.integer(*value),
            None => writer.null(),
        }
    }
    Ok(())
}

fn parse_field(kind: &[u8], offset: &[u8]) -> Result<Field, Refusal> {
    let (sign, widest, digits) = match kind {
        [b'i', digits @ ..] => (Sign::Signed, 64, digits),
        [b'u', digits @ ..] => (Sign::Unsigned, 63, digits),
        _ => return Err(INVALID_TYPE),
    };
    let width: u8 = integer_in(digits, 1..=widest).ok_or(INVALID_TYPE)?;
    // An offset with # counts fields of this width.
    let offset = match offset {
        [b'#', index @ ..] => parse_offset(index, u64::from(width))?,
        offset => parse_offset(offset, 1)?,
    };
    Ok(Field { sign, width, offset })
}
