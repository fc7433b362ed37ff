//! Bitmap operations on strings, most significant bit first.

use api::{
    Bit, BitOverflow, BitRange, BitUnit, ChangeKind, Field, FieldStep, Outcome, Sign,
    StringOperation,
};
use cells::types::{Draft, TypeError, string};
use replica::Reader;

use super::outcomes::{Evaluated, count};
use super::said::ChangeKinds;

/// Runs the read-only operations.
pub(super) fn read(cells: &mut Reader<'_>, operation: &StringOperation) -> Evaluated {
    let value = string::get(cells)?;
    let bytes = value.as_deref().unwrap_or_default();
    Ok(match operation {
        StringOperation::GetBit { offset } => Outcome::Integer(i64::from(bit_at(bytes, *offset))),
        StringOperation::CountBits { range } => count(count_bits(bytes, *range)),
        StringOperation::FindBit { bit, .. } if value.is_none() => {
            Outcome::Integer(if *bit == Bit::Set { -1 } else { 0 })
        }
        StringOperation::FindBit { bit, start, end, unit } => {
            Outcome::Integer(find(bytes, *bit, *start, *end, *unit))
        }
        StringOperation::BitFields { steps } => {
            let mut bytes = bytes.to_vec();
            Outcome::Fields(steps.iter().map(|step| run_step(&mut bytes, *step)).collect())
        }
        _ => Outcome::Nothing,
    })
}

/// Sets or clears a bit; returns its old value.
pub(super) fn set(
    cells: &mut Reader<'_>,
    offset: u64,
    bit: Bit,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    let mut before = 0;
    let change = |bytes: &mut Vec<u8>| {
        let has_grown = grow(bytes, offset + 1)?;
        before = bit_at(bytes, offset);
        said.extend(
            (has_grown || (before == 1) != (bit == Bit::Set)).then_some(ChangeKind::SetBit),
        );
        put_bit(bytes, offset, bit == Bit::Set);
        Ok(())
    };
    string::edit(cells, change, draft)?;
    Ok(Outcome::Integer(i64::from(before)))
}

/// Runs the steps of `BITFIELD` in order; each sees the effect of the earlier ones.
pub(super) fn fields(
    cells: &mut Reader<'_>,
    steps: &[FieldStep],
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    let mut found = Vec::with_capacity(steps.len());
    let change = |bytes: &mut Vec<u8>| {
        // As in Redis, the string grows to fit every write, even one that fails.
        let ends = steps.iter().filter_map(|step| match step {
            FieldStep::Get(_) => None,
            FieldStep::Set(field, ..) | FieldStep::Add(field, ..) => {
                Some(field.offset + u64::from(field.width))
            }
        });
        let mut is_changed = grow(bytes, ends.max().unwrap_or(0))?;
        for step in steps {
            let (FieldStep::Get(field) | FieldStep::Set(field, ..) | FieldStep::Add(field, ..)) =
                step;
            let before = run_step(bytes, FieldStep::Get(*field));
            found.push(run_step(bytes, *step));
            is_changed |= before != run_step(bytes, FieldStep::Get(*field));
        }
        said.extend(is_changed.then_some(ChangeKind::SetBit));
        Ok(())
    };
    string::edit(cells, change, draft)?;
    Ok(Outcome::Fields(found))
}

/// Makes room for `bits`; returns whether there was too little.
fn grow(bytes: &mut Vec<u8>, bits: u64) -> Result<bool, TypeError> {
    let size = usize::try_from(bits.div_ceil(8)).unwrap_or(usize::MAX);
    if size > string::STRING_SIZE_MAX {
        return Err(TypeError::TooLong);
    }
    let is_short = bytes.len() < size;
    if is_short {
        bytes.resize(size, 0);
    }
    Ok(is_short)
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

/// Converts an inclusive range to bit offsets, with an exclusive end; `None` if it is empty.
fn span(bytes: &[u8], start: i64, end: i64, unit: BitUnit) -> Option<(u64, u64)> {
    let per_place = if unit == BitUnit::Byte { 8 } else { 1 };
    let total = i64::try_from(bytes.len() as u64 * 8 / per_place).unwrap_or(i64::MAX);
    let place = |at: i64| (if at < 0 { at.saturating_add(total) } else { at }).max(0);
    let (first, last) = (place(start), place(end).min(total - 1));
    if first > last {
        return None;
    }
    let bits = |place: i64| place.unsigned_abs() * per_place;
    Some((bits(first), bits(last) + per_place))
}

fn count_bits(bytes: &[u8], range: Option<BitRange>) -> u64 {
    let range = range.unwrap_or(BitRange { start: 0, end: -1, unit: BitUnit::Byte });
    // As in Redis, `BITCOUNT` checks the indexes as given, and `BITPOS` the resolved ones.
    let is_backwards = range.start < 0 && range.end < 0 && range.start > range.end;
    let found = span(bytes, range.start, range.end, range.unit);
    let Some((first, end)) = found.filter(|_| !is_backwards) else { return 0 };
    let (whole_first, whole_end) = (first.div_ceil(8), end / 8);
    if whole_first >= whole_end {
        return (first..end).map(|at| u64::from(bit_at(bytes, at))).sum();
    }
    let edges = (first..whole_first * 8).chain(whole_end * 8..end);
    let at_edges: u64 = edges.map(|at| u64::from(bit_at(bytes, at))).sum();
    let index = |at: u64| usize::try_from(at).unwrap_or(usize::MAX);
    let whole = bytes.get(index(whole_first)..index(whole_end)).unwrap_or_default();
    at_edges + whole.iter().map(|byte| u64::from(byte.count_ones())).sum::<u64>()
}

/// How many bytes from `first` on equal `skipped`, counted in whole blocks.
fn skippable_count(bytes: &[u8], first: u64, end: u64, skipped: u8) -> u64 {
    const BLOCK: usize = 64;
    let index = |at: u64| usize::try_from(at).unwrap_or(usize::MAX).min(bytes.len());
    let blocks = bytes.get(index(first)..index(end)).unwrap_or_default().chunks_exact(BLOCK);
    let is_skipped = |block: &&[u8]| block.iter().fold(0, |all, byte| all | (byte ^ skipped)) == 0;
    (blocks.take_while(is_skipped).count() * BLOCK) as u64
}

fn find(bytes: &[u8], bit: Bit, start: Option<i64>, end: Option<i64>, unit: BitUnit) -> i64 {
    let Some((first, last)) = span(bytes, start.unwrap_or(0), end.unwrap_or(-1), unit) else {
        return -1;
    };
    let wanted = u8::from(bit == Bit::Set);
    let skipped = if wanted == 1 { 0 } else { u8::MAX };
    let mut at = first;
    while at < last {
        let byte = usize::try_from(at / 8).ok().and_then(|at| bytes.get(at)).copied();
        if at.is_multiple_of(8) && byte == Some(skipped) {
            at += 8 * skippable_count(bytes, at / 8, last / 8, skipped).max(1);
            continue;
        }
        if bit_at(bytes, at) == wanted {
            return i64::try_from(at).unwrap_or(i64::MAX);
        }
        at += 1;
    }
    // Without an end, the bits past the string are clear.
    if bit == Bit::Clear && end.is_none() { i64::try_from(last).unwrap_or(i64::MAX) } else { -1 }
}

/// Runs one step; `None` if it overflows and the overflow mode is to fail.
fn run_step(bytes: &mut [u8], step: FieldStep) -> Option<i64> {
    match step {
        FieldStep::Get(field) => Some(to_integer(get(bytes, field))),
        FieldStep::Set(field, value, overflow) => {
            let before = get(bytes, field);
            // For an unsigned field, the argument is read as a `u64`.
            let value = match field.sign {
                Sign::Signed => i128::from(value),
                Sign::Unsigned => i128::from(value.cast_unsigned()),
            };
            put(bytes, field, fit(field, value, overflow)?);
            Some(to_integer(before))
        }
        FieldStep::Add(field, by, overflow) => {
            let sum = fit(field, get(bytes, field) + i128::from(by), overflow)?;
            put(bytes, field, sum);
            Some(to_integer(sum))
        }
    }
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
