//! Bit operations on strings.

use api::{Bit, BitRange, BitUnit, Operation, Outcome, StringOperation};

use crate::args::{integer_in, keyword, parse_integer};
use crate::continuation::{Next, Then, on_each};
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, integer, unexpected_outcome};
use crate::request::Request;
use crate::row::{GROW, READ, READ_FAST, Row, row};
use crate::step::Step;

/// The exclusive limit of bit offsets: a string has at most 512 MiB.
const BITS_COUNT_MAX: u64 = 1 << 32;

pub(crate) const COMMANDS: &[Row] = &[
    row("setbit", 4, "2.2.0", "Sets or clears the bit at offset in the string value stored at key")
        .flags(GROW)
        .key(&["RW", "access", "update"])
        .run(setbit),
    row("getbit", 3, "2.2.0", "Returns the bit value at offset in the string value stored at key")
        .flags(READ_FAST)
        .key(&["RO", "access"])
        .run(getbit),
    row("bitcount", -2, "2.6.0", "Count set bits in a string")
        .flags(READ)
        .key(&["RO", "access"])
        .run(bitcount),
    row("bitpos", -3, "2.8.7", "Find first bit set or clear in a string")
        .flags(READ)
        .key(&["RO", "access"])
        .run(bitpos),
    row("bitop", -4, "2.6.0", "Perform bitwise operations between strings")
        .flags(GROW)
        .keys(Keys::one(2, &["OW", "update"]))
        .keys(Keys::rest(3, &["RO", "access"]))
        .run(bitop),
];

/// Parses an offset in units of `width` bits; returns it in bits.
pub(super) fn parse_offset(text: &[u8], width: u64) -> Result<u64, Refusal> {
    let offset = integer_in(text, 0..BITS_COUNT_MAX.div_ceil(width)).map(|index| index * width);
    offset.ok_or(Refusal::text("ERR bit offset is not an integer or out of range"))
}

fn parse_bit(text: &[u8], refusal: Refusal) -> Result<Bit, Refusal> {
    match resp::parse_integer(text) {
        Some(0) => Ok(Bit::Clear),
        Some(1) => Ok(Bit::Set),
        _ => Err(refusal),
    }
}

fn parse_unit(word: &[u8]) -> Result<BitUnit, Refusal> {
    keyword(word, &[("byte", BitUnit::Byte), ("bit", BitUnit::Bit)]).ok_or(Refusal::Syntax)
}

fn setbit(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [key, offset, bit] = request.fixed_args();
    let offset = parse_offset(offset, 1)?;
    let bit = parse_bit(bit, Refusal::text("ERR bit is not an integer or out of range"))?;
    let operation = StringOperation::SetBit { offset, bit };
    request.call(key, Operation::String(operation), ReplyShape::Integer)
}

fn getbit(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [key, offset] = request.fixed_args();
    let offset = parse_offset(offset, 1)?;
    request.call(key, Operation::String(StringOperation::GetBit { offset }), ReplyShape::Integer)
}

fn bitcount(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], args) = request.split_args();
    let range = |start, end, unit| -> Result<_, Refusal> {
        Ok(BitRange { start: parse_integer(start)?, end: parse_integer(end)?, unit })
    };
    let range = match *args {
        [] => None,
        [start, end] => Some(range(start, end, BitUnit::Byte)?),
        [start, end, unit] => Some(range(start, end, parse_unit(unit)?)?),
        _ => return Err(Refusal::Syntax),
    };
    request.call(key, Operation::String(StringOperation::CountBits { range }), ReplyShape::Integer)
}

fn bitpos(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key, bit], range) = request.split_args();
    parse_integer(bit)?;
    let bit = parse_bit(bit, Refusal::text("ERR The bit argument must be 1 or 0."))?;
    let unit = match range {
        [] | [_] | [_, _] => BitUnit::Byte,
        [_, _, unit] => parse_unit(unit)?,
        _ => return Err(Refusal::Syntax),
    };
    let bound = |index| range.get(index).copied().map(parse_integer).transpose();
    let (start, end) = (bound(0)?, bound(1)?);
    let operation = StringOperation::FindBit { bit, start, end, unit };
    request.call(key, Operation::String(operation), ReplyShape::Integer)
}

/// The operator of `BITOP`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operator {
    And,
    Or,
    Xor,
    Not,
    /// The bits of the first that no other has.
    Diff,
    /// The bits of the others that the first lacks.
    Diff1,
    /// The bits of the first that another has too.
    AndOr,
    /// The bits that exactly one has.
    One,
}

fn bitop(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([word, target], sources) = request.split_args();
    let operators = [
        ("and", Operator::And),
        ("or", Operator::Or),
        ("xor", Operator::Xor),
        ("not", Operator::Not),
        ("diff", Operator::Diff),
        ("diff1", Operator::Diff1),
        ("andor", Operator::AndOr),
        ("one", Operator::One),
    ];
    let operator = keyword(word, &operators).ok_or(Refusal::Syntax)?;
    if operator == Operator::Not && sources.len() != 1 {
        return Err(Refusal::text("ERR BITOP NOT must be called with a single source key."));
    }
    if matches!(operator, Operator::Diff | Operator::Diff1 | Operator::AndOr) && sources.len() < 2 {
        let after = " must be called with at least two source keys.";
        return Err(Refusal::quoting("ERR BITOP ", &word.to_ascii_uppercase(), after));
    }
    let target = target.to_vec();
    let then = Then::next(move |outcomes, _| Ok(store(target, combine(operator, outcomes)?)));
    request.run_round(on_each(sources, &Operation::Get), then)
}

fn combine(operator: Operator, outcomes: &[Outcome]) -> Result<Vec<u8>, Refusal> {
    let mut strings: Vec<&[u8]> = Vec::new();
    for outcome in outcomes {
        strings.push(match outcome {
            Outcome::Value(value) => value,
            Outcome::Nothing => &[],
            _ => return Err(unexpected_outcome()),
        });
    }
    let size = strings.iter().map(|string| string.len()).max().unwrap_or(0);
    let (first, rest) = strings.split_first().ok_or_else(unexpected_outcome)?;
    let mut result = first.to_vec();
    result.resize(size, 0);
    let union = || {
        let mut union = vec![0; size];
        fold(&mut union, rest, |all, other| all | other);
        union
    };
    match operator {
        Operator::And => {
            result.truncate(strings.iter().map(|string| string.len()).min().unwrap_or(0));
            fold(&mut result, rest, |all, other| all & other);
            result.resize(size, 0);
        }
        Operator::Or => fold(&mut result, rest, |all, other| all | other),
        Operator::Xor => fold(&mut result, rest, |all, other| all ^ other),
        Operator::Not => result.iter_mut().for_each(|byte| *byte = !*byte),
        Operator::Diff => fold(&mut result, rest, |first, other| first & !other),
        Operator::Diff1 => fold(&mut result, &[&union()], |first, others| !first & others),
        Operator::AndOr => fold(&mut result, &[&union()], |first, others| first & others),
        Operator::One => {
            let mut seen = result.clone();
            for string in rest {
                for ((once, seen), other) in result.iter_mut().zip(&mut seen).zip(*string) {
                    *once = *once & !other | other & !*seen;
                    *seen |= other;
                }
            }
        }
    }
    Ok(result)
}

/// Combines each string into as many bytes of the result as it has.
fn fold(result: &mut [u8], strings: &[&[u8]], combine: impl Fn(u8, u8) -> u8) {
    for string in strings {
        result.iter_mut().zip(*string).for_each(|(byte, other)| *byte = combine(*byte, *other));
    }
}

/// Stores the result, or deletes the target if it is empty; replies with the size.
fn store(target: Vec<u8>, value: Vec<u8>) -> Next {
    let reply = ReplyShape::Constant(integer(value.len()));
    Next::one(target, Operation::String(StringOperation::SetBitmap { value }), reply)
}
