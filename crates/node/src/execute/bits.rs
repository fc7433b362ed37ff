//! Bitmap operations on strings, most significant bit first.

use std::ops::Range;

use api::{
    Bit, BitOverflow, BitRange, BitUnit, CallError, ChangeKind, Field, FieldStep, Outcome, Sign,
    StringOperation,
};
use cells::ReadControl;
use cells::types::bitmap::{CHUNK_SIZE, Edit};
use cells::types::key::Kind;
use cells::types::{Draft, TypeError};
use replica::Reader;

use super::bytes::{Bytes, with_bytes};
use super::outcomes::{Evaluated, count};
use super::said::ChangeKinds;

/// The most bytes that a field touches.
const FIELD_SIZE_MAX: usize = 9;

/// Runs the read-only operations.
pub(super) fn read(cells: &mut Reader<'_>, kind: Kind, operation: &StringOperation) -> Evaluated {
    match (with_bytes(cells, kind, |bytes| read_bytes(bytes, operation))?, operation) {
        (Some(outcome), _) => Ok(outcome),
        (None, StringOperation::FindBit { bit: Bit::Clear, .. }) => Ok(Outcome::Integer(0)),
        (None, _) => read_bytes(Bytes::Value(&[]), operation),
    }
}

fn read_bytes(mut bytes: Bytes<'_, '_>, operation: &StringOperation) -> Evaluated {
    let mut read_field = |field: Field| {
        let (span, within) = locate(field);
        Ok::<_, CallError>(to_integer(get(&bytes.read(span)?, within)))
    };
    Ok(match operation {
        StringOperation::GetBit { offset } => Outcome::Integer(read_field(one_bit(*offset))?),
        StringOperation::BitFields { steps } => {
            let fields = steps.iter().map(|step| read_field(field_of(*step)).map(Some));
            Outcome::Fields(fields.collect::<Result<_, _>>()?)
        }
        StringOperation::CountBits { range } => count(count_bits(&mut bytes, *range)?),
        StringOperation::FindBit { bit, start, end, unit } => {
            let Some(bits) = span(bytes.size(), start.unwrap_or(0), end.unwrap_or(-1), *unit)
            else {
                return Ok(Outcome::Integer(-1));
            };
            // Without an end, the bits past the string are clear.
            let past = (*bit == Bit::Clear && end.is_none()).then_some(bits.end);
            find(&mut bytes, *bit, bits)?.or(past).map_or(Outcome::Integer(-1), count)
        }
        _ => Outcome::Nothing,
    })
}

/// Sets bits, or runs the steps of `BITFIELD` in order; each sees the effect of the earlier ones.
pub(super) fn write(
    mut edit: Edit<'_, Reader<'_>>,
    operation: &StringOperation,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    let outcome = match operation {
        StringOperation::SetBit { offset, bit } => {
            let value = i64::from(*bit == Bit::Set);
            let step = FieldStep::Set(one_bit(*offset), value, BitOverflow::Wrap);
            Outcome::Integer(run_step(&mut edit, step)?.unwrap_or(0))
        }
        StringOperation::BitFields { steps } => {
            let found = steps.iter().map(|step| run_step(&mut edit, *step));
            Outcome::Fields(found.collect::<Result<_, _>>()?)
        }
        StringOperation::SetBits { offset, bytes } => {
            // Pieces of zeros are left out, so that they take no cells.
            for (number, piece) in bytes.chunks(CHUNK_SIZE).enumerate() {
                if piece.iter().any(|byte| *byte != 0) {
                    edit.write(index(*offset).saturating_add(number * CHUNK_SIZE), piece, piece)?;
                }
            }
            Outcome::Done
        }
        _ => Outcome::Nothing,
    };
    said.extend(edit.finish(draft)?.then_some(ChangeKind::SetBit));
    Ok(outcome)
}

/// Runs one step; `None` if it overflows and the overflow mode is to fail.
fn run_step(edit: &mut Edit<'_, Reader<'_>>, step: FieldStep) -> Result<Option<i64>, TypeError> {
    let (span, field) = locate(field_of(step));
    let (mut bytes, mut mask) = ([0; FIELD_SIZE_MAX], [0; FIELD_SIZE_MAX]);
    let (bytes, mask) = (&mut bytes[..span.len()], &mut mask[..span.len()]);
    edit.read(span.start, bytes)?;
    let before = get(bytes, field);
    let (after, answer) = match step {
        FieldStep::Get(_) => return Ok(Some(to_integer(before))),
        FieldStep::Set(_, value, overflow) => {
            // For an unsigned field, the argument is read as a `u64`.
            let value = match field.sign {
                Sign::Signed => i128::from(value),
                Sign::Unsigned => i128::from(value.cast_unsigned()),
            };
            let after = fit(field, value, overflow);
            (after, after.and(Some(before)))
        }
        FieldStep::Add(_, by, overflow) => {
            let sum = fit(field, before + i128::from(by), overflow);
            (sum, sum)
        }
    };
    // As in Redis, the string grows to fit every write, even one that fails.
    edit.grow(span.end)?;
    if let Some(after) = after.filter(|after| *after != before) {
        put(bytes, field, after);
        put(mask, field, -1);
        edit.write(span.start, bytes, mask)?;
    }
    Ok(answer.map(to_integer))
}

const fn one_bit(offset: u64) -> Field {
    Field { sign: Sign::Unsigned, width: 1, offset }
}

const fn field_of(step: FieldStep) -> Field {
    let (FieldStep::Get(field) | FieldStep::Set(field, ..) | FieldStep::Add(field, ..)) = step;
    field
}

/// The bytes that a field touches, and the field within them.
fn locate(field: Field) -> (Range<usize>, Field) {
    let bits = field.offset..field.offset + u64::from(field.width);
    (bytes_of(&bits), Field { offset: field.offset % 8, ..field })
}

fn bytes_of(bits: &Range<u64>) -> Range<usize> {
    index(bits.start / 8)..index(bits.end.div_ceil(8))
}

fn index(at: u64) -> usize {
    usize::try_from(at).unwrap_or(usize::MAX)
}

/// The part of `bits` that is in a piece at an offset, counted from the start of the piece.
fn within(bits: &Range<u64>, offset: usize, piece: &[u8]) -> Range<u64> {
    let first = offset as u64 * 8;
    bits.start.saturating_sub(first)..(bits.end - first).min(piece.len() as u64 * 8)
}

fn bit_at(bytes: &[u8], offset: u64) -> u8 {
    let byte = usize::try_from(offset / 8).ok().and_then(|at| bytes.get(at));
    byte.map_or(0, |byte| byte >> (7 - offset % 8) & 1)
}

fn put_bit(bytes: &mut [u8], offset: u64, is_set: bool) {
    let mask = 1 << (7 - offset % 8);
    if let Some(byte) = usize::try_from(offset / 8).ok().and_then(|at| bytes.get_mut(at)) {
        *byte = if is_set { *byte | mask } else { *byte & !mask };
    }
}

/// Converts an inclusive range to bit offsets; `None` if it is empty.
fn span(size: usize, start: i64, end: i64, unit: BitUnit) -> Option<Range<u64>> {
    let per_place = if unit == BitUnit::Byte { 8 } else { 1 };
    let total = i64::try_from(size as u64 * 8 / per_place).unwrap_or(i64::MAX);
    let place = |at: i64| (if at < 0 { at.saturating_add(total) } else { at }).max(0);
    let (first, last) = (place(start), place(end).min(total - 1));
    let bits = |place: i64| place.unsigned_abs() * per_place;
    (first <= last).then(|| bits(first)..bits(last) + per_place)
}

fn count_bits(bytes: &mut Bytes<'_, '_>, range: Option<BitRange>) -> Result<u64, TypeError> {
    let range = range.unwrap_or(BitRange { start: 0, end: -1, unit: BitUnit::Byte });
    // As in Redis, `BITCOUNT` checks the indexes as given, and `BITPOS` the resolved ones.
    let is_backwards = range.start < 0 && range.end < 0 && range.start > range.end;
    let found = span(bytes.size(), range.start, range.end, range.unit);
    let Some(bits) = found.filter(|_| !is_backwards) else { return Ok(0) };
    let mut count = 0;
    bytes.visit(bytes_of(&bits), |offset, piece| {
        let (wanted, (words, rest)) = (within(&bits, offset, piece), piece.as_chunks());
        let words = words.iter().map(|word| u64::from_ne_bytes(*word));
        let all = words.chain(rest.iter().copied().map(u64::from));
        count += all.map(|word| u64::from(word.count_ones())).sum::<u64>();
        let beyond = (0..wanted.start).chain(wanted.end..piece.len() as u64 * 8);
        count -= beyond.map(|at| u64::from(bit_at(piece, at))).sum::<u64>();
        ReadControl::Continue
    })?;
    Ok(count)
}

fn find(bytes: &mut Bytes<'_, '_>, bit: Bit, bits: Range<u64>) -> Result<Option<u64>, TypeError> {
    // The bits before `next` have been searched.
    let (mut next, mut found) = (bits.start, None);
    bytes.visit(bytes_of(&bits), |offset, piece| {
        let (first, wanted) = (offset as u64 * 8, within(&bits, offset, piece));
        if bit == Bit::Clear && next < first {
            return ReadControl::Stop;
        }
        next = first + wanted.end;
        found = find_in(piece, bit, wanted).map(|at| first + at);
        if found.is_some() { ReadControl::Stop } else { ReadControl::Continue }
    })?;
    Ok(found.or((bit == Bit::Clear && next < bits.end).then_some(next)))
}

/// How many bytes from `first` on equal `skipped`, counted in whole blocks.
fn skippable_count(bytes: &[u8], first: u64, end: u64, skipped: u8) -> u64 {
    const BLOCK: usize = 64;
    let (blocks, _) = bytes.get(index(first)..index(end)).unwrap_or_default().as_chunks();
    let is_skipped =
        |block: &&[u8; BLOCK]| block.iter().fold(0, |all, byte| all | (byte ^ skipped)) == 0;
    (blocks.iter().take_while(is_skipped).count() * BLOCK) as u64
}

fn find_in(bytes: &[u8], bit: Bit, Range { start: mut at, end }: Range<u64>) -> Option<u64> {
    let wanted = u8::from(bit == Bit::Set);
    let skipped = if wanted == 1 { 0 } else { u8::MAX };
    while at < end {
        if at.is_multiple_of(8) && bytes.get(index(at / 8)) == Some(&skipped) {
            at += 8 * skippable_count(bytes, at / 8, end / 8, skipped).max(1);
        } else if bit_at(bytes, at) == wanted {
            return Some(at);
        } else {
            at += 1;
        }
    }
    None
}

fn get(bytes: &[u8], field: Field) -> i128 {
    let bits = (0..u64::from(field.width)).map(|at| bit_at(bytes, field.offset + at));
    let value = bits.fold(0i128, |value, bit| value << 1 | i128::from(bit));
    let is_negative = field.sign == Sign::Signed && value >> (field.width - 1) & 1 == 1;
    if is_negative { value - (1 << field.width) } else { value }
}

fn put(bytes: &mut [u8], field: Field, value: i128) {
    for at in 0..field.width {
        let is_set = value >> (field.width - 1 - at) & 1 == 1;
        put_bit(bytes, field.offset + u64::from(at), is_set);
    }
}

fn to_integer(value: i128) -> i64 {
    i64::try_from(value).expect("numbers of 64 bits have a sign, others are shorter")
}

fn fit(field: Field, value: i128, overflow: BitOverflow) -> Option<i128> {
    let (least, greatest) = match field.sign {
        Sign::Signed => (-(1 << (field.width - 1)), (1 << (field.width - 1)) - 1),
        Sign::Unsigned => (0, (1 << field.width) - 1),
    };
    if (least..=greatest).contains(&value) {
        return Some(value);
    }
    match overflow {
        BitOverflow::Fail => None,
        BitOverflow::Saturate => Some(value.clamp(least, greatest)),
        BitOverflow::Wrap => Some((value - least).rem_euclid(1 << field.width) + least),
    }
}
