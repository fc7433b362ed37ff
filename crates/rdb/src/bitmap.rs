//! The compressed bitmaps of Redis 8.12, in the portable format of 64-bit Roaring bitmaps.
//!
//! ```text
//! value     := size in bytes, string of: count 8 B, buckets
//! bucket    := upper half of its offsets 4 B, head, labels, [position 4 B each], containers
//! head      := 12346 4 B, count 4 B | 12347 2 B, count - 1 2 B, a bit for each that has runs
//! label     := index of the container 2 B, number of ones - 1 2 B
//! container := count 2 B, then first 2 B and length - 1 2 B of each run
//!            | offset 2 B of each of up to 4,096 ones | 8,192 B, the lowest bit first
//! ```
//!
//! Numbers are little-endian. Containers and runs must ascend, so the work is bounded by the sizes
//! of the input and of the string.

use std::io::Read;

use codec::Reader;

use crate::input::{Error, Input};

/// The longest string of Redis. A compressed bitmap can be far longer.
const SIZE_MAX: u64 = 512 << 20;
const CONTAINER_SIZE: usize = 8192;
const LISTED_COUNT_MAX: usize = 4096;
const WITHOUT_RUNS: usize = 12346;
const WITH_RUNS: usize = 12347;
/// A bucket with runs and fewer containers has no positions.
const POSITIONED_COUNT_MIN: usize = 4;

/// Reads a bitmap as the string that has its bits; `None` if no string is that long.
pub(crate) fn read<R: Read>(input: &mut Input<R>) -> Result<Option<Vec<u8>>, Error> {
    let (size, stored) = (input.length()?, input.string()?);
    if size > SIZE_MAX {
        return Ok(None);
    }
    let mut string = vec![0; input.allowed(size)?];
    unpack(&stored, &mut string).ok_or(input.damaged("a bitmap"))?;
    Ok(Some(string))
}

fn unpack(stored: &[u8], string: &mut [u8]) -> Option<()> {
    let (mut reader, mut end) = (Reader::new(stored), 0);
    for _ in 0..u64::from_le_bytes(reader.array().ok()?) {
        let is_within_a_string = reader.array().ok()? == [0; 4];
        let (count, run_flags) = head(&mut reader)?;
        let mut labels = Reader::new(reader.take(count.checked_mul(4)?).ok()?);
        if run_flags.is_empty() || count >= POSITIONED_COUNT_MIN {
            reader.take(count * 4).ok()?;
        }
        for index in 0..count {
            let start = number(&mut labels)? * CONTAINER_SIZE;
            let ones_count = number(&mut labels)? + 1;
            if !is_within_a_string || start < end {
                return None;
            }
            end = string.len().min(start + CONTAINER_SIZE);
            let bytes = string.get_mut(start..end).filter(|bytes| !bytes.is_empty())?;
            if run_flags.get(index / 8).is_some_and(|flags| flags >> (index % 8) & 1 == 1) {
                set_runs(&mut reader, bytes)?;
            } else if ones_count <= LISTED_COUNT_MAX {
                (0..ones_count).try_for_each(|_| set_bit(bytes, number(&mut reader)?))?;
            } else {
                copy_bits(&mut reader, bytes)?;
            }
        }
    }
    reader.finish().ok()
}

/// Reads how many containers a bucket has, and which of them have runs.
fn head<'a>(reader: &mut Reader<'a>) -> Option<(usize, &'a [u8])> {
    match (number(reader)?, number(reader)?) {
        (WITHOUT_RUNS, 0) => Some((number(reader)? | number(reader)? << 16, &[])),
        (WITH_RUNS, last) => Some((last + 1, reader.take(last / 8 + 1).ok()?)),
        _ => None,
    }
}

fn set_runs(reader: &mut Reader<'_>, bytes: &mut [u8]) -> Option<()> {
    let mut end = 0;
    for _ in 0..number(reader)? {
        let first = number(reader).filter(|first| *first >= end)?;
        end = first + number(reader)? + 1;
        let whole_start = first.next_multiple_of(8).min(end);
        let whole_end = (end - end % 8).max(whole_start);
        bytes.get_mut(whole_start / 8..whole_end / 8)?.fill(0xff);
        (first..whole_start).chain(whole_end..end).try_for_each(|bit| set_bit(bytes, bit))?;
    }
    Some(())
}

fn copy_bits(reader: &mut Reader<'_>, bytes: &mut [u8]) -> Option<()> {
    let (within, beyond) = reader.take(CONTAINER_SIZE).ok()?.split_at(bytes.len());
    for (byte, stored) in bytes.iter_mut().zip(within) {
        *byte = stored.reverse_bits();
    }
    beyond.iter().all(|byte| *byte == 0).then_some(())
}

fn set_bit(bytes: &mut [u8], offset: usize) -> Option<()> {
    bytes.get_mut(offset / 8).map(|byte| *byte |= 0x80 >> (offset % 8))
}

fn number(reader: &mut Reader<'_>) -> Option<usize> {
    reader.array().ok().map(|bytes| u16::from_le_bytes(bytes).into())
}
