//! The fast path of `INCR`: adding an integer to a string that is one entry of integers.

use causality::{Actor, Dot};
use codec::{Coded, Reader, put_varint};

use super::amounts::SUBTRACTED;
use super::{ENTRY, SharedWriter, put_birth, read_birth, read_writer};

/// Writes the payload of a new counter's first entry into `out`, which is cleared first. `birth` is
/// the dot that the change will get. Returns `None` if the general path is needed.
#[must_use]
pub fn begin(birth: Dot, writer: Option<SharedWriter>, by: i64, out: &mut Vec<u8>) -> Option<()> {
    put_entry(birth, writer, [0, 0], by, out)
}

/// Adds an integer to a counter whose only version has the payload `only`. Writes the new payload
/// into `out`, which is cleared first, and returns the sum; `None` if the general path is needed.
#[must_use]
pub fn grow(
    only: &[u8],
    me: Actor,
    writer: Option<SharedWriter>,
    by: i64,
    out: &mut Vec<u8>,
) -> Option<i64> {
    let reader = &mut Reader::new(only.strip_prefix(&[ENTRY])?);
    let birth = read_birth(reader).ok().filter(|birth| writer.is_some() || birth.actor == me)?;
    // 63-bit integers avoid the arithmetic of 128 bits.
    let mut whole = || {
        let has_places = reader.byte().ok()? != 0;
        i64::try_from(reader.varint().ok()?).ok().filter(|_| !has_places)
    };
    let [plus, minus] = [whole()?, whole()?];
    let is_last_whole = reader.byte().ok()? & !SUBTRACTED == 0 && reader.varint().is_ok();
    if !is_last_whole || read_writer(reader).ok()? != writer {
        return None;
    }
    put_entry(birth, writer, [plus, minus], by, out)?;
    (plus - minus).checked_add(by)
}

fn put_entry(
    birth: Dot,
    writer: Option<SharedWriter>,
    [plus, minus]: [i64; 2],
    by: i64,
    out: &mut Vec<u8>,
) -> Option<()> {
    let (grown, sign) = match by {
        0 => return None,
        1.. => ([plus.checked_add(by)?, minus], 0),
        _ => ([plus, minus.checked_sub(by)?], SUBTRACTED),
    };
    out.clear();
    out.push(ENTRY);
    put_birth(out, birth);
    for (tag, amount) in [(0, grown[0]), (0, grown[1]), (sign, by)] {
        out.push(tag);
        put_varint(out, amount.unsigned_abs());
    }
    writer.inspect(|writer| writer.put(out));
    Some(())
}
