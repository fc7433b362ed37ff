//! How ids and entries are read from arguments and written to replies.

use std::fmt::NumBuffer;

use api::streams::{EarlierDeliveries, Entry, IdRange, StreamError, StreamId, StreamOutcome};
use api::{CallError, Outcome};
use resp::Writer;

use crate::continuation::Then;
use crate::refusal::Refusal;

/// Parses an id; the sequence number is optional.
pub(super) fn parse_id(text: &[u8]) -> Result<StreamId, Refusal> {
    parse_partial(text, 0)
}

pub(super) fn parse_ids(args: &[&[u8]]) -> Result<Vec<StreamId>, Refusal> {
    args.iter().map(|word| parse_id(word)).collect()
}

fn parse_partial(text: &[u8], sequence: u64) -> Result<StreamId, Refusal> {
    let id = std::str::from_utf8(text).ok().and_then(|text| match text.split_once('-') {
        Some((millis, sequence)) => millis.parse().ok().zip(sequence.parse().ok()),
        None => Some((text.parse().ok()?, sequence)),
    });
    let invalid = Refusal::text("ERR Invalid stream ID specified as stream command argument");
    id.map(|(millis, sequence)| StreamId { millis, sequence }).ok_or(invalid)
}

/// Parses an id, `-` or `+`.
pub(super) fn parse_bound(text: &[u8], sequence: u64) -> Result<StreamId, Refusal> {
    match text {
        b"-" => Ok(StreamId::ZERO),
        b"+" => Ok(StreamId::MAX),
        _ => parse_partial(text, sequence),
    }
}

/// Parses two bounds; a `(` prefix makes one exclusive.
pub(super) fn parse_range(first: &[u8], last: &[u8]) -> Result<IdRange, Refusal> {
    let first = match first.strip_prefix(b"(") {
        Some(id) => parse_id(id)?.next(),
        None => Some(parse_bound(first, 0)?),
    };
    let first = first.ok_or(Refusal::text("ERR invalid start ID for the interval"))?;
    let last = match last.strip_prefix(b"(") {
        Some(id) => parse_partial(id, u64::MAX)?.previous(),
        None => Some(parse_bound(last, u64::MAX)?),
    };
    Ok(IdRange { first, last: last.ok_or(Refusal::text("ERR invalid end ID for the interval"))? })
}

pub(super) fn of_stream(outcome: &Outcome) -> Option<&StreamOutcome> {
    if let Outcome::Stream(outcome) = outcome { Some(outcome) } else { None }
}

/// A command's errors for a missing stream and a missing group.
pub(super) struct Missing {
    stream: Refusal,
    group: Refusal,
}

impl Missing {
    /// Uses one error for both cases.
    pub(super) fn either(key: &[u8], group: &[u8], suffix: &str) -> Self {
        let parts = [b"NOGROUP No such key '", key, b"' or consumer group '", group, b"'"];
        let group = Refusal::quoting("", &parts.concat(), suffix);
        Self { stream: group.clone(), group }
    }

    pub(super) fn each(stream: &'static str, key: &[u8], group: &[u8]) -> Self {
        let parts = [b"NOGROUP No such consumer group '", group, b"' for key name '", key, b"'"];
        Self { stream: Refusal::text(stream), group: Refusal::owned(parts.concat()) }
    }

    pub(super) fn refusal(self, error: &CallError) -> Refusal {
        match error {
            CallError::Stream(StreamError::NoStream) => self.stream,
            CallError::Stream(StreamError::NoGroup) => self.group,
            other => other.clone().into(),
        }
    }

    /// Replies with these errors on failure, and with `write` otherwise.
    pub(super) fn or(
        self,
        write: impl FnOnce(&[Outcome], &mut Writer<'_>) -> Result<(), Refusal> + 'static,
    ) -> Then {
        Then::write_any(|outcomes, writer| match outcomes {
            [Outcome::Failed(error)] => Err(self.refusal(error)),
            _ => write(outcomes, writer),
        })
    }
}

pub(super) fn write_id(id: StreamId, writer: &mut Writer<'_>) {
    let (mut millis, mut sequence) = (NumBuffer::new(), NumBuffer::new());
    let parts = [id.millis.format_into(&mut millis), "-", id.sequence.format_into(&mut sequence)];
    writer.bulk(parts.concat().as_bytes());
}

pub(super) fn write_entry(entry: &Entry, writer: &mut Writer<'_>) {
    writer.array(2);
    write_id(entry.id, writer);
    if entry.fields.is_empty() {
        return writer.null_array();
    }
    writer.bulks(&entry.fields);
}

pub(super) fn write_entries(entries: &[Entry], writer: &mut Writer<'_>) {
    writer.array(entries.len());
    entries.iter().for_each(|entry| write_entry(entry, writer));
}

pub(super) fn write_claimed(
    entries: &[Entry],
    claims: &[EarlierDeliveries],
    writer: &mut Writer<'_>,
) {
    writer.array(entries.len());
    for (index, entry) in entries.iter().enumerate() {
        let EarlierDeliveries { idle_ms, count } = claims.get(index).copied().unwrap_or_default();
        writer.array(4);
        write_id(entry.id, writer);
        writer.bulks(&entry.fields);
        writer.count(idle_ms);
        writer.count(count);
    }
}
