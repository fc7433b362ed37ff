//! The fast path of `INCR`: adding an integer to a string counter with a single entry.

use causality::{Actor, Dot};
use codec::{Reader, put_varint};

use super::{Amounts, Fixed, column, read_birth};
use crate::{Family, Version};

/// Returns the column and payload of a new counter's first entry; `None` if `by` is zero. `birth`
/// is the dot that the change will get.
#[must_use]
pub fn begin(birth: Dot, by: i64) -> Option<(Vec<u8>, Vec<u8>)> {
    let begun = Amounts::default().add(Fixed::from_integer(by)).filter(|_| by != 0)?;
    Some((column(Family::RegisterCount, &[], birth), begun.encode()))
}

/// Adds an integer to a counter that has one entry, of which one version is known, and no floor.
/// Writes the entry's new payload into `out`, which is cleared first, and returns the sum; `None`
/// if the entry is another actor's, the sum is not an integer, or nothing is added.
#[must_use]
pub fn grow(
    column: &[u8],
    only: &Version<'_>,
    (me, by): (Actor, i64),
    out: &mut Vec<u8>,
) -> Option<i64> {
    let birth = column.get(1..).and_then(|rest| read_birth(rest, Family::RegisterCount).ok())?;
    if birth.actor != me || by == 0 {
        return None;
    }
    out.clear();
    if let Some(sum) = whole_amounts(only.payload).and_then(|held| grow_whole(held, by, out)) {
        return Some(sum);
    }
    let counted = Amounts::decode(only.payload).ok()?;
    let grown = counted.add(Fixed::from_integer(by)).filter(|_| counted != Amounts::default())?;
    let before = Fixed::of_sum(std::iter::once(counted.difference())).to_integer()?;
    out.extend_from_slice(&grown.encode());
    before.checked_add(by)
}

/// Decodes both totals if they are 63-bit integers. This common case avoids 128-bit arithmetic.
fn whole_amounts(payload: &[u8]) -> Option<[i64; 2]> {
    let mut reader = Reader::new(payload);
    let mut whole = || {
        let has_places = reader.byte().ok()? != 0;
        i64::try_from(reader.varint().ok()?).ok().filter(|_| !has_places)
    };
    let amounts = [whole()?, whole()?];
    reader.is_empty().then_some(amounts)
}

fn grow_whole([plus, minus]: [i64; 2], by: i64, out: &mut Vec<u8>) -> Option<i64> {
    if plus == 0 && minus == 0 {
        return None;
    }
    let sum = (plus - minus).checked_add(by)?;
    let grown = if by > 0 {
        [plus.checked_add(by)?, minus]
    } else {
        [plus, minus.checked_add(by.checked_neg()?)?]
    };
    for amount in grown {
        out.push(0);
        put_varint(out, amount.unsigned_abs());
    }
    Some(sum)
}
