//! The row of one cell: its live versions, then the dots known to be superseded.
//!
//! ```text
//! row      live count * 2 + (any gone) varint | count x version | [gone count varint, count x dot]
//! version  actor 8 B | time 8 B BE | counter varint
//!          | payload length * 2 + (has expiry) varint | [expiry varint] | payload
//! dot      actor 8 B | counter varint
//! ```
//!
//! What neighbouring rows have in common comes first: the store keeps that only once.

use causality::format::read_dot_of;
use causality::{Actor, Dot, Dots, HybridTime, Millis};
use cells::{Cell, Version};
use codec::{Coded as _, DecodeError, Reader, put_varint};

use super::{ITEMS_MAX, put_dot, read_dot};

/// The header of a row with one live version and no gone dots.
const ONLY: u8 = 1 << 1;

const UNORDERED: DecodeError = DecodeError::Inconsistent("order of versions");

/// Writes a cell's row into `out`, which is cleared first.
pub(crate) fn encode_cell(cell: &Cell<'_>, out: &mut Vec<u8>) {
    out.clear();
    put_header(cell, out);
    cell.live.iter().for_each(|version| put_version(version, out));
    put_gone(cell, out);
}

/// Returns the bytes of a cell's row before and after one payload, which has `size` bytes.
pub(crate) fn encode_around(cell: &Cell<'_>, dot: Dot, size: usize) -> [Vec<u8>; 2] {
    let at = cell.live.iter().position(|it| it.dot == dot).expect("the version is live");
    let [mut head, mut tail] = [Vec::new(), Vec::new()];
    put_header(cell, &mut head);
    cell.live[..at].iter().for_each(|version| put_version(version, &mut head));
    put_version_head(&cell.live[at], size, &mut head);
    cell.live[at + 1..].iter().for_each(|version| put_version(version, &mut tail));
    put_gone(cell, &mut tail);
    [head, tail]
}

#[inline]
fn put_header(cell: &Cell<'_>, out: &mut Vec<u8>) {
    put_varint(out, (cell.live.len() as u64) << 1 | u64::from(!cell.gone.is_empty()));
}

#[inline]
fn put_gone(cell: &Cell<'_>, out: &mut Vec<u8>) {
    if !cell.gone.is_empty() {
        put_varint(out, cell.gone.len() as u64);
        for dot in &cell.gone {
            put_dot(out, *dot);
        }
    }
}

/// Writes the row of a cell with one live version and no gone dots.
pub(crate) fn encode_only(version: &Version<'_>, out: &mut Vec<u8>) {
    out.clear();
    out.push(ONLY);
    put_version(version, out);
}

#[expect(clippy::inline_always, reason = "cells of many versions take a tenth longer otherwise")]
#[inline(always)]
fn put_version(version: &Version<'_>, out: &mut Vec<u8>) {
    put_version_head(version, version.payload.len(), out);
    out.extend_from_slice(version.payload);
}

#[expect(clippy::inline_always, reason = "it is most of `put_version`")]
#[inline(always)]
fn put_version_head(version: &Version<'_>, payload_size: usize, out: &mut Vec<u8>) {
    version.dot.actor.put(out);
    out.extend_from_slice(&version.time.bits().to_be_bytes());
    put_varint(out, version.dot.counter);
    put_varint(out, (payload_size as u64) << 1 | u64::from(version.expiry.is_some()));
    if let Some(Millis(expiry)) = version.expiry {
        put_varint(out, expiry);
    }
}

/// Decodes a cell, borrowing the payloads from the row.
#[inline]
pub(crate) fn decode_cell(bytes: &[u8]) -> Result<Cell<'_>, DecodeError> {
    match only_version(bytes) {
        Some(only) => Ok(only.into()),
        None => decode_versions(bytes),
    }
}

#[inline(never)]
fn decode_versions(bytes: &[u8]) -> Result<Cell<'_>, DecodeError> {
    let mut reader = Reader::new(bytes);
    let header = reader.count("versions", ITEMS_MAX)?;
    // A value with its expiry, or a score with its increments.
    if header == 2 << 1 {
        let both = [read_version(&mut reader)?, read_version(&mut reader)?];
        if both[0].dot >= both[1].dot {
            return Err(UNORDERED);
        }
        return reader.finish().map(|()| Cell { live: both.into(), gone: Dots::new() });
    }
    let mut cell = Cell::default();
    for _ in 0..header >> 1 {
        let version = read_version(&mut reader)?;
        if cell.live.last().is_some_and(|last| last.dot >= version.dot) {
            return Err(UNORDERED);
        }
        cell.live.push(version);
    }
    if header & 1 == 1 {
        for _ in 0..reader.count("gone dots", ITEMS_MAX)? {
            let dot = read_dot(&mut reader)?;
            if cell.gone.last().is_some_and(|last| *last >= dot) {
                return Err(DecodeError::Inconsistent("order of gone dots"));
            }
            cell.gone.push(dot);
        }
    }
    reader.finish()?;
    Ok(cell)
}

/// Whether a row has a live version, judged by its header alone.
pub(crate) fn has_live_version(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(|header| *header >= ONLY)
}

/// Decodes a row with one live version and no gone dots; `None` for any other or malformed row.
pub(crate) fn only_version(bytes: &[u8]) -> Option<Version<'_>> {
    let mut reader = Reader::new(bytes.strip_prefix(&[ONLY])?);
    let version = read_version(&mut reader).ok()?;
    reader.is_empty().then_some(version)
}

#[expect(clippy::inline_always, reason = "cells of many versions take a tenth longer otherwise")]
#[inline(always)]
fn read_version<'a>(reader: &mut Reader<'a>) -> Result<Version<'a>, DecodeError> {
    let actor = Actor::read(reader)?;
    let time = HybridTime::from_bits(u64::from_be_bytes(reader.array()?));
    let dot = read_dot_of(actor, reader)?;
    let header = reader.varint()?;
    let expiry = (header & 1 == 1).then(|| reader.varint()).transpose()?.map(Millis);
    let length = usize::try_from(header >> 1).map_err(|_| DecodeError::Limit("payload"))?;
    let payload = reader.take(length)?;
    Ok(Version { dot, time, expiry, payload })
}
