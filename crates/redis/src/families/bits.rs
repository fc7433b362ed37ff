//! Bit operations on strings.

use std::borrow::Cow;
use std::iter::zip;

use api::{Bit, BitRange, BitUnit, Operation, Outcome, Sparse, StringOperation, check_sparse};
use cells::types::bitmap::CHUNK_SIZE;

use crate::args::{integer_in, keyword, parse_integer};
use crate::continuation::{Next, Then, on_each};
use crate::keyspec::Keys;
use crate::memory::Charge;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, unexpected_outcome};
use crate::request::Request;
use crate::row::{GROW, READ, READ_FAST, Row, row};
use crate::step::Step;

/// The exclusive limit of bit offsets: a string has at most 512 MiB.
const BITS_COUNT_MAX: u64 = 1 << 32;

/// A byte that is written takes so many until it is replicated: in the call, its operation, the log
/// and the store.
const WRITTEN_FACTOR: usize = 4;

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
    let mut charge = request.session.charge();
    let then = Then::next(move |outcomes, _| {
        let strings = outcomes.iter().map(sparse_of).collect::<Result<Vec<_>, _>>()?;
        let result = match (operator, &strings[..]) {
            (Operator::Not, [string]) => {
                charge.resize(WRITTEN_FACTOR.saturating_mul(string.omitted_size()))?;
                invert(string)
            }
            _ => combine(operator, &strings),
        };
        check_sparse(&result)?;
        Ok(store(target, result, charge))
    });
    request.run_round(on_each(sources, &Operation::String(StringOperation::Stored)), then)
}

fn sparse_of(outcome: &Outcome) -> Result<Cow<'_, Sparse>, Refusal> {
    match outcome {
        Outcome::Bitmap(value) => Ok(Cow::Borrowed(value)),
        Outcome::Value(value) => Ok(Cow::Owned(Sparse::of(value))),
        Outcome::Nothing => Ok(Cow::default()),
        _ => Err(unexpected_outcome()),
    }
}

fn invert(string: &Sparse) -> Sparse {
    let mut result = Sparse::zeros(string.size());
    let mut chunks = string.chunks().iter().peekable();
    for number in 0..string.size().div_ceil(CHUNK_SIZE) {
        let mut bits = [u8::MAX; CHUNK_SIZE];
        if let Some((_, bytes)) = chunks.next_if(|(next, _)| *next == number) {
            zip(&mut bits, bytes).for_each(|(bits, byte)| *bits = !byte);
        }
        put_chunk(&mut result, number, &bits);
    }
    result
}

/// Combines the chunks in which some string has a bit set. All others stay zero.
fn combine(operator: Operator, strings: &[Cow<'_, Sparse>]) -> Sparse {
    let mut chunks = Vec::new();
    for (source, string) in strings.iter().enumerate() {
        let of_source = string.chunks().iter();
        chunks.extend(of_source.map(|(number, bytes)| Input { number: *number, source, bytes }));
    }
    chunks.sort_unstable_by_key(|it| (it.number, it.source));
    let mut result = Sparse::zeros(strings.iter().map(|it| it.size()).max().unwrap_or(0));
    for inputs in chunks.chunk_by(|one, next| one.number == next.number) {
        if operator != Operator::And || inputs.len() == strings.len() {
            put_chunk(&mut result, inputs[0].number, &combine_chunks(operator, inputs));
        }
    }
    result
}

/// A chunk of one of the strings that are combined.
struct Input<'a> {
    number: usize,
    /// The index of its string.
    source: usize,
    bytes: &'a [u8],
}

impl Input<'_> {
    fn bits(&self) -> Bits {
        let mut bits = [0; CHUNK_SIZE];
        bits[..self.bytes.len()].copy_from_slice(self.bytes);
        bits
    }
}

type Bits = [u8; CHUNK_SIZE];

fn combine_chunks(operator: Operator, inputs: &[Input<'_>]) -> Bits {
    let (first, rest) = match inputs {
        [first, rest @ ..] if first.source == 0 => (first.bits(), rest),
        _ => ([0; CHUNK_SIZE], inputs),
    };
    let rest = rest.iter().map(Input::bits);
    let union = || fold([0; CHUNK_SIZE], rest.clone(), |all, other| all | other);
    match operator {
        Operator::And => fold(first, rest, |all, other| all & other),
        Operator::Or => fold(first, rest, |all, other| all | other),
        Operator::Xor => fold(first, rest, |all, other| all ^ other),
        Operator::Not => unreachable!("it has one string, which is inverted"),
        Operator::Diff => fold(first, rest, |first, other| first & !other),
        Operator::Diff1 => fold(first, [union()], |first, others| !first & others),
        Operator::AndOr => fold(first, [union()], |first, others| first & others),
        Operator::One => {
            let mut once = first;
            let mut seen = first;
            for bits in rest {
                for ((once, seen), other) in zip(&mut once, &mut seen).zip(bits) {
                    *once = *once & !other | other & !*seen;
                    *seen |= other;
                }
            }
            once
        }
    }
}

fn fold(
    mut result: Bits,
    others: impl IntoIterator<Item = Bits>,
    combine: impl Fn(u8, u8) -> u8,
) -> Bits {
    for bits in others {
        zip(&mut result, &bits).for_each(|(byte, other)| *byte = combine(*byte, *other));
    }
    result
}

fn put_chunk(string: &mut Sparse, number: usize, bits: &Bits) {
    let offset = number * CHUNK_SIZE;
    string.write(offset, &bits[..CHUNK_SIZE.min(string.size() - offset)]);
}

/// Stores the result, or deletes the target if it is empty; replies with the size.
fn store(target: Vec<u8>, value: Sparse, charge: Charge) -> Next {
    let size = value.size();
    let then = Then::write(move |_, writer| {
        drop(charge);
        writer.count(size);
        Ok(())
    });
    Next::one(target, Operation::String(StringOperation::SetBitmap { value }), then)
}
