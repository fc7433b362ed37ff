//! The `DUMP` payload format: a value, a version and a checksum.
//!
//! Payloads are untrusted. Allocation is bounded by their size, and malformed ones give
//! [`DumpError`].

use std::collections::{BTreeMap, BTreeSet};

use api::Score;
use api::streams::StreamCopy;
use cells::types::sketch::Sketch;
use codec::{Coded, Reader};

use crate::whole_value::WholeValue;

/// The RDB version of Redis 7.0.
const VERSION: u16 = 10;

const STRING: u8 = 0;
const LIST: u8 = 1;
const SET: u8 = 2;
const MAP: u8 = 4;
const ZSET: u8 = 5;
const SKETCH: u8 = 200;
const STREAM: u8 = 201;
/// A map, followed by the expiries of its fields.
const EXPIRING_MAP: u8 = 202;
const TEXT: u8 = 203;
/// A function library, in `FUNCTION DUMP` only.
const LIBRARY: u8 = 245;

/// Why a payload is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DumpError {
    /// The version or checksum is wrong.
    Frame,
    /// The body is malformed.
    Body,
}

pub(crate) fn encode(content: &WholeValue) -> Vec<u8> {
    let mut out = Vec::new();
    match content {
        WholeValue::String(value) | WholeValue::Bitmap(value) => {
            out.push(STRING);
            put_bytes(&mut out, value);
        }
        WholeValue::Sketch(registers) => {
            out.push(SKETCH);
            put_bytes(&mut out, registers);
        }
        WholeValue::Stream(copy) => {
            out.push(STREAM);
            copy.put(&mut out);
        }
        WholeValue::Text(text) => {
            out.push(TEXT);
            put_bytes(&mut out, text.as_bytes());
        }
        WholeValue::List(values) => put_all(&mut out, LIST, values),
        WholeValue::Set(members) => put_all(&mut out, SET, members),
        WholeValue::Map(pairs, expiries) => {
            out.push(if expiries.is_empty() { MAP } else { EXPIRING_MAP });
            put_size(&mut out, pairs.len());
            for (field, value) in pairs {
                put_bytes(&mut out, field);
                put_bytes(&mut out, value);
            }
            if !expiries.is_empty() {
                expiries.put(&mut out);
            }
        }
        WholeValue::Zset(scored) => {
            out.push(ZSET);
            put_size(&mut out, scored.len());
            for (member, score) in scored {
                put_bytes(&mut out, member);
                out.extend_from_slice(&score.get().to_le_bytes());
            }
        }
    }
    with_footer(out)
}

/// Encodes the payload of `FUNCTION DUMP`.
pub(crate) fn encode_libraries<'a>(codes: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    for code in codes {
        out.push(LIBRARY);
        put_bytes(&mut out, code);
    }
    with_footer(out)
}

/// Decodes the payload of `FUNCTION RESTORE` into source texts.
pub(crate) fn decode_libraries(bytes: &[u8]) -> Result<Vec<Vec<u8>>, DumpError> {
    let (mut reader, mut codes) = (Reader::new(without_footer(bytes)?), Vec::new());
    while let Ok(kind) = reader.byte() {
        codes.push(take_bytes(&mut reader).filter(|_| kind == LIBRARY).ok_or(DumpError::Body)?);
    }
    Ok(codes)
}

/// Adds version and checksum.
fn with_footer(mut out: Vec<u8>) -> Vec<u8> {
    out.extend_from_slice(&VERSION.to_le_bytes());
    let sum = crc64(&out);
    out.extend_from_slice(&sum.to_le_bytes());
    out
}

/// Checks version and checksum, and returns the body.
fn without_footer(bytes: &[u8]) -> Result<&[u8], DumpError> {
    let (summed, sum) = bytes.split_last_chunk().ok_or(DumpError::Frame)?;
    let (body, version) = summed.split_last_chunk().ok_or(DumpError::Frame)?;
    if u16::from_le_bytes(*version) > VERSION || crc64(summed) != u64::from_le_bytes(*sum) {
        return Err(DumpError::Frame);
    }
    Ok(body)
}

/// Decodes a value. Empty collections are rejected.
pub(crate) fn decode(bytes: &[u8]) -> Result<WholeValue, DumpError> {
    let mut reader = Reader::new(without_footer(bytes)?);
    let content = take_content(&mut reader).ok_or(DumpError::Body)?;
    let is_empty = match &content {
        WholeValue::List(values) | WholeValue::Set(values) => values.is_empty(),
        WholeValue::Map(pairs, _) => pairs.is_empty(),
        WholeValue::Zset(scored) => scored.is_empty(),
        WholeValue::Text(text) => text.is_empty(),
        WholeValue::String(_)
        | WholeValue::Bitmap(_)
        | WholeValue::Sketch(_)
        | WholeValue::Stream(_) => false,
    };
    if is_empty || !reader.is_empty() { Err(DumpError::Body) } else { Ok(content) }
}

fn take_content(reader: &mut Reader<'_>) -> Option<WholeValue> {
    Some(match reader.byte().ok()? {
        STRING => WholeValue::String(take_bytes(reader)?),
        SKETCH => {
            WholeValue::Sketch(take_bytes(reader).filter(|bytes| Sketch::decode(bytes).is_ok())?)
        }
        STREAM => WholeValue::Stream(Coded::read(reader).ok().filter(StreamCopy::is_valid)?),
        TEXT => WholeValue::Text(String::from_utf8(take_bytes(reader)?).ok()?),
        LIST => WholeValue::List(take_all(reader, take_bytes)?),
        SET => {
            let members = take_named(reader, |_| Some(()))?;
            WholeValue::Set(members.into_iter().map(|(member, ())| member).collect())
        }
        MAP => WholeValue::Map(take_named(reader, take_bytes)?, BTreeMap::new()),
        EXPIRING_MAP => WholeValue::Map(take_named(reader, take_bytes)?, Coded::read(reader).ok()?),
        ZSET => WholeValue::Zset(take_named(reader, |reader| {
            Score::new(f64::from_le_bytes(reader.array().ok()?))
        })?),
        _ => return None,
    })
}

/// Reads names with their values, and rejects duplicate names.
fn take_named<T>(
    reader: &mut Reader<'_>,
    take_value: fn(&mut Reader<'_>) -> Option<T>,
) -> Option<Vec<(Vec<u8>, T)>> {
    let elements = take_all(reader, |reader| Some((take_bytes(reader)?, take_value(reader)?)))?;
    let names: BTreeSet<&[u8]> = elements.iter().map(|(name, _)| name.as_slice()).collect();
    (names.len() == elements.len()).then_some(elements)
}

fn put_all(out: &mut Vec<u8>, kind: u8, items: &[Vec<u8>]) {
    out.push(kind);
    put_size(out, items.len());
    items.iter().for_each(|item| put_bytes(out, item));
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_size(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// Writes an RDB length: 6 bits, 14 bits, or a marker byte and 32 or 64 bits.
fn put_size(out: &mut Vec<u8>, size: usize) {
    match u32::try_from(size) {
        Ok(size @ 0..0x40) => out.push(size.to_le_bytes()[0]),
        Ok(size @ 0x40..0x4000) => {
            let [_, _, high, low] = size.to_be_bytes();
            out.extend_from_slice(&[0x40 | high, low]);
        }
        Ok(size) => {
            out.push(0x80);
            out.extend_from_slice(&size.to_be_bytes());
        }
        Err(_) => {
            out.push(0x81);
            out.extend_from_slice(&(size as u64).to_be_bytes());
        }
    }
}

fn take_size(reader: &mut Reader<'_>) -> Option<usize> {
    let size = match reader.byte().ok()? {
        size @ 0..0x40 => u64::from(size),
        high @ 0x40..0x80 => u64::from(u16::from_be_bytes([high & 0x3f, reader.byte().ok()?])),
        0x80 => u64::from(u32::from_be_bytes(reader.array().ok()?)),
        0x81 => u64::from_be_bytes(reader.array().ok()?),
        _ => return None,
    };
    usize::try_from(size).ok()
}

/// Reads a string, which Redis may have encoded as an integer of 1, 2 or 4 bytes.
fn take_bytes(reader: &mut Reader<'_>) -> Option<Vec<u8>> {
    let number = match reader.rest().first()? {
        0xc0 => reader.array().map(|[_, byte]| i32::from(byte.cast_signed())),
        0xc1 => reader.array().map(|[_, low, high]| i32::from(i16::from_le_bytes([low, high]))),
        0xc2 => reader.array().map(|[_, bytes @ ..]: [u8; 5]| i32::from_le_bytes(bytes)),
        _ => return take_size(reader).and_then(|size| reader.take(size).ok()).map(Vec::from),
    };
    Some(number.ok()?.to_string().into_bytes())
}

fn take_all<T>(
    reader: &mut Reader<'_>,
    take: impl Fn(&mut Reader<'_>) -> Option<T>,
) -> Option<Vec<T>> {
    // Every item takes at least one byte, which bounds the allocation.
    let count = take_size(reader).filter(|count| *count <= reader.rest().len())?;
    (0..count).map(|_| take(reader)).collect()
}

/// The CRC that Redis uses: Jones's polynomial, reflected, from zero.
fn crc64(bytes: &[u8]) -> u64 {
    const REFLECTED: u64 = 0x95ac_9329_ac4b_c9b5;
    const TABLE: [u64; 256] = {
        let mut table = [0; 256];
        let mut byte = 0;
        while byte < 256 {
            let (mut sum, mut bit) = (byte as u64, 0);
            while bit < 8 {
                sum = sum >> 1 ^ if sum & 1 == 1 { REFLECTED } else { 0 };
                bit += 1;
            }
            table[byte] = sum;
            byte += 1;
        }
        table
    };
    bytes.iter().fold(0, |sum, byte| {
        let low = (sum & 0xff) as usize ^ usize::from(*byte);
        TABLE[low] ^ sum >> 8
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_matches_its_test_vector() {
        assert_eq!(crc64(b"123456789"), 0xe9c6_d914_c4b8_d9ca);
    }

    fn contents() -> Vec<WholeValue> {
        let long = |size: usize| vec![b'x'; size];
        let score = |value| Score::new(value).expect("a number");
        vec![
            WholeValue::String(Vec::new()),
            WholeValue::String(long(63)),
            WholeValue::String(long(64)),
            WholeValue::String(long(16_384)),
            WholeValue::Text("na\u{ef}ve \u{1f426}".to_owned()),
            WholeValue::List(vec![long(1), long(1), Vec::new()]),
            WholeValue::Set((0_u8..100).map(|byte| vec![byte]).collect()),
            WholeValue::Map(
                vec![(b"f".to_vec(), b"v".to_vec()), (Vec::new(), long(70))],
                BTreeMap::new(),
            ),
            WholeValue::Map(
                vec![(long(1), long(2))],
                BTreeMap::from([(long(1), causality::Millis(9))]),
            ),
            WholeValue::Zset(vec![
                (b"m".to_vec(), score(-1.5)),
                (b"n".to_vec(), score(f64::INFINITY)),
            ]),
            WholeValue::Sketch(Sketch::default().encode()),
        ]
    }

    #[test]
    fn dump_and_restore_round_trip() {
        for content in contents() {
            assert_eq!(decode(&encode(&content)), Ok(content));
        }
    }

    #[test]
    fn corruption_is_detected_at_any_offset() {
        for content in contents().into_iter().filter(|one| encode(one).len() < 2_000) {
            let whole = encode(&content);
            for at in 0..whole.len() {
                let mut broken = whole.clone();
                broken[at] ^= 1;
                assert!(decode(&broken).is_err(), "byte {at} of {content:?}");
                assert!(decode(&whole[..at]).is_err(), "{at} bytes of {content:?}");
            }
        }
    }

    #[test]
    fn arbitrary_bytes_do_not_panic() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let mut bytes: Vec<u8> = (0..rng.usize(..40)).map(|_| rng.u8(..)).collect();
            if let Some(kind) = bytes.first_mut() {
                *kind = [0, 1, 2, 4, 5, 200, 201, 202][rng.usize(..8)];
            }
            let _ = decode(&with_footer(bytes));
        }
    }

    /// What Redis 7.0 dumps for numbers, and for an empty set that nothing could hold.
    #[test]
    fn integer_encoded_strings_are_read() {
        for (dumped, number) in [
            (&b"\0\xc0\xfb"[..], "-5"),
            (b"\0\xc1\xe8\x03", "1000"),
            (b"\0\xc2\x60\x79\xfe\xff", "-100000"),
        ] {
            assert_eq!(
                decode(&with_footer(dumped.to_vec())),
                Ok(WholeValue::String(number.into()))
            );
        }
        let empty = encode(&WholeValue::Set(Vec::new()));
        assert_eq!(decode(&empty), Err(DumpError::Body));
    }
}
