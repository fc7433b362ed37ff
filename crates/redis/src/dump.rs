//! Converts whole values to and from those of Redis's dumps, whose times are dates.
//!
//! A text has a payload that only Starling reads. Everything else has Redis's own.

use std::collections::{BTreeMap, BTreeSet};

use api::streams::{ConsumerInfo, Entry, GroupInfo, Pending, StreamCopy, StreamId, StreamInfo};
use api::{ANSWER_SIZE_MAX, CallError, Score, Sparse};
use causality::Millis;
use cells::types::sketch::Sketch;
use cells::types::string::STRING_SIZE_MAX;
use rdb::{Fault, Field, Payload, Value, hyperloglog};

use crate::clock::Now;
use crate::expiry::TimeFormat;
use crate::memory::Charge;
use crate::refusal::Refusal;
use crate::whole_value::WholeValue;

/// The kind of a text, which its bytes follow.
const TEXT: u8 = 203;

const BAD_FORMAT: Refusal = Refusal::text("ERR Bad data format");

impl From<rdb::FrameError> for Refusal {
    fn from(error: rdb::FrameError) -> Self {
        Self::generic(error)
    }
}

impl From<rdb::Error> for Refusal {
    fn from(error: rdb::Error) -> Self {
        match error.fault {
            Fault::TooLarge => too_large(),
            fault @ (Fault::UnknownKind(_) | Fault::Unsupported { .. }) => {
                Self::generic(format_args!("Bad data format: {fault}"))
            }
            _ => BAD_FORMAT,
        }
    }
}

fn too_large() -> Refusal {
    CallError::TooLarge { what: "the value".into() }.into()
}

/// Returns the payload of `DUMP`.
pub(crate) fn encode(content: WholeValue, now: Now) -> Result<Vec<u8>, Refusal> {
    match content {
        WholeValue::Text(text) => Ok(rdb::seal([&[TEXT], text.as_bytes()].concat())),
        content => to_rdb(content, now).map(|value| rdb::payload(&value)),
    }
}

/// Reads the payload of `RESTORE`. A packed or compressed one may hold far more than its size, so
/// the value is charged as it grows.
pub(crate) fn decode(
    bytes: &[u8],
    now: Now,
    (charge, count_max): (&mut Charge, usize),
) -> Result<WholeValue, Refusal> {
    let payload = Payload::open(bytes)?;
    if let [TEXT, text @ ..] = payload.body {
        let text = String::from_utf8(text.to_vec()).ok().filter(|text| !text.is_empty());
        return text.map(WholeValue::Text).ok_or(BAD_FORMAT);
    }
    let (mut whole, mut size, mut count) = (None::<Value>, 0, 0);
    let size_max = bytes.len().max(STRING_SIZE_MAX);
    // A larger one is refused before it takes memory.
    let declared = usize::try_from(payload.declared_size()).ok().filter(|size| *size <= size_max);
    charge.resize(declared.unwrap_or(0))?;
    payload.value(size_max, |part, _| {
        (size, count) = (size + part.size() + names_size(&part), count + part.count());
        if count > count_max {
            return Err(CallError::TooManyElements.into());
        }
        if size > ANSWER_SIZE_MAX {
            return Err(too_large());
        }
        charge.resize(size)?;
        part.append_to(&mut whole);
        Ok(())
    })?;
    match whole {
        Some(Value::Foreign(name)) => Err(Refusal::generic(format_args!(
            "Bad data format: the value has the type {name}, which Starling does not have"
        ))),
        // The other parts of its batch would run after an error of its own.
        Some(Value::Json(text)) if let Err(error) = json::Tree::parse(&text, count_max) => {
            Err(if error == CallError::TooManyElements { error.into() } else { BAD_FORMAT })
        }
        whole => whole.and_then(|value| from_rdb(value, now)).ok_or(BAD_FORMAT),
    }
}

/// The bytes of the copies that pending entries take of the names of their groups and consumers.
fn names_size(part: &Value) -> usize {
    let Value::Stream(rdb::Stream { state: Some(state), .. }) = part else { return 0 };
    let of_group = |group: &rdb::Group| {
        let size = |it: &rdb::Consumer| it.pending.len() * (group.name.len() + it.name.len());
        group.consumers.iter().map(size).sum::<usize>()
    };
    state.groups.iter().map(of_group).sum()
}

/// Returns the date of a moment in cluster time.
pub(crate) fn date_of(time: Millis, now: Now) -> u64 {
    if time == NEVER { 0 } else { TimeFormat::UNIX_MILLIS.to_reply(time, now).unsigned_abs() }
}

/// The delivery time of a released entry, by any clock.
const NEVER: Millis = Millis(0);

fn time_of(date: u64, now: Now) -> Option<Millis> {
    if date == 0 {
        return Some(NEVER);
    }
    TimeFormat::UNIX_MILLIS.to_cluster_time(date.try_into().ok()?, now).ok()
}

/// Converts a value. A text becomes a string.
pub(crate) fn to_rdb(content: WholeValue, now: Now) -> Result<Value, Refusal> {
    Ok(match content {
        WholeValue::String(bytes) => Value::String(bytes),
        WholeValue::Bitmap(value) => Value::String(value.to_vec()),
        WholeValue::Text(text) => Value::String(text.into_bytes()),
        WholeValue::Sketch(bytes) => {
            let sketch = Sketch::decode(&bytes).map_err(Refusal::generic)?;
            Value::String(hyperloglog::string(sketch.registers()))
        }
        WholeValue::Json(text) => Value::Json(text),
        WholeValue::List(values) => Value::List(values.iter().map(<[u8]>::to_vec).collect()),
        WholeValue::Set(members) => Value::Set(members.iter().map(<[u8]>::to_vec).collect()),
        WholeValue::Zset(members, scores) => {
            let mut all = Vec::from_iter(members.iter().zip(scores));
            all.sort_by_key(|(_, score)| *score);
            Value::Zset(
                all.into_iter().map(|(member, score)| (member.into(), score.get())).collect(),
            )
        }
        WholeValue::Map(pairs, expiries) => {
            let fields = pairs.pairs().map(|(name, value)| {
                let expiry = expiries.get(name).map(|at| date_of(*at, now));
                Field { name: name.into(), value: value.into(), expiry }
            });
            Value::Hash(fields.collect())
        }
        WholeValue::Stream(copy) => {
            let (info, groups, entries) = copy.into_parts();
            let state = Some(stream_state(&info, &groups, now));
            Value::Stream(rdb::Stream { entries: stream_entries(entries, StreamId::ZERO)?, state })
        }
    })
}

/// Converts the entries that follow the id `after`.
pub(crate) fn stream_entries(
    entries: Vec<Entry>,
    after: StreamId,
) -> Result<Vec<rdb::Entry>, Refusal> {
    let ids = std::iter::once(after).chain(entries.iter().map(|entry| entry.id));
    if !ids.is_sorted_by(|one, next| one < next) {
        return Err(Refusal::text(
            "ERR two datacenters have given entries of the stream the same id, which Redis cannot \
             hold",
        ));
    }
    Ok(entries
        .into_iter()
        .map(|Entry { id, fields }| rdb::Entry { id: id.bits(), fields })
        .collect())
}

/// Converts all of a stream but its entries. Each consumer must list all its pending entries.
pub(crate) fn stream_state(info: &StreamInfo, groups: &[GroupInfo], now: Now) -> rdb::StreamState {
    let consumer = |(name, consumer): (&Vec<u8>, &ConsumerInfo)| {
        let pending = consumer.pending.iter().map(|Pending { id, delivered, count, .. }| {
            rdb::Pending { id: id.bits(), delivered: date_of(*delivered, now), count: *count }
        });
        let (seen, active) = (date_of(consumer.seen, now), None);
        rdb::Consumer { name: name.clone(), seen, active, pending: pending.collect() }
    };
    let groups = groups.iter().map(|group| rdb::Group {
        name: group.name.clone(),
        last: group.last.bits(),
        read_count: group.read_count,
        consumers: group.consumers.iter().map(consumer).collect(),
    });
    rdb::StreamState {
        length: info.length,
        first: info.ends.as_ref().map_or(0, |(first, _)| first.id.bits()),
        last: info.last.bits(),
        max_deleted: info.max_deleted.bits(),
        added_count: info.added_count,
        groups: groups.collect(),
    }
}

/// `None` for an empty collection, or one that has a name twice.
fn from_rdb(value: Value, now: Now) -> Option<WholeValue> {
    fn are_distinct<'a>(names: impl ExactSizeIterator<Item = &'a Vec<u8>>) -> bool {
        names.len() == names.collect::<BTreeSet<_>>().len()
    }
    Some(match value {
        Value::Stream(stream) => WholeValue::Stream(stream_from_rdb(stream, now)?),
        _ if value.count() == 0 => return None,
        Value::String(bytes) => match hyperloglog::registers(&bytes) {
            Some(registers) => WholeValue::Sketch(Sketch::of_registers(registers)?.encode()),
            None if bytes.len() > STRING_SIZE_MAX => WholeValue::Bitmap(Sparse::of(&bytes)),
            None => WholeValue::String(bytes),
        },
        Value::Json(text) => WholeValue::Json(text),
        Value::List(values) => WholeValue::List(values.into_iter().collect()),
        Value::Set(members) if are_distinct(members.iter()) => {
            WholeValue::Set(members.into_iter().collect())
        }
        Value::Zset(all) if are_distinct(all.iter().map(|(member, _)| member)) => {
            let scored = all.into_iter().map(|(member, score)| Some((member, Score::new(score)?)));
            let (members, scores) = scored.collect::<Option<_>>()?;
            WholeValue::Zset(members, scores)
        }
        Value::Hash(fields) if are_distinct(fields.iter().map(|field| &field.name)) => {
            let (mut pairs, mut expiries) = (api::Slices::new(), BTreeMap::new());
            for Field { name, value, expiry } in fields {
                if let Some(date) = expiry {
                    expiries.insert(name.clone(), time_of(date, now)?);
                }
                pairs.extend([name, value]);
            }
            WholeValue::Map(pairs, expiries)
        }
        _ => return None,
    })
}

fn stream_from_rdb(rdb::Stream { entries, state }: rdb::Stream, now: Now) -> Option<StreamCopy> {
    let (state, id) = (state?, StreamId::from_bits);
    let entries = entries.into_iter().map(|one| Entry { id: id(one.id), fields: one.fields });
    let removed_count = state.added_count.saturating_sub(state.length);
    let mut copy = StreamCopy::new(entries, id(state.last), id(state.max_deleted), removed_count);
    for rdb::Group { name, last, read_count, consumers } in state.groups {
        let mut converted = BTreeMap::new();
        for rdb::Consumer { name, seen, active, pending } in consumers {
            // Each pending entry takes a copy of the name.
            if name.len() > api::streams::NAME_SIZE_MAX {
                return None;
            }
            let pending = pending.into_iter().map(|one| {
                let (delivered, consumer) = (time_of(one.delivered, now)?, name.clone());
                Some(Pending { id: id(one.id), delivered, count: one.count, consumer })
            });
            let pending: Vec<_> = pending.collect::<Option<_>>()?;
            let (seen, active) = (time_of(seen, now)?, active.and_then(|at| time_of(at, now)));
            let pending_count = pending.len() as u64;
            converted.insert(name, ConsumerInfo { seen, active, pending_count, pending });
        }
        copy.add_group(name, (id(last), read_count), converted);
    }
    copy.is_valid().then_some(copy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::Account;

    const NOW: Now = Now { date: Millis(5_000), ..Now::at(Millis(1_000)) };

    fn decoded(bytes: &[u8]) -> Result<WholeValue, Refusal> {
        decode(bytes, NOW, (&mut Account::default().charge(), 5_000))
    }

    fn contents() -> Vec<WholeValue> {
        let long = |size: usize| vec![b'x'; size];
        let score = |value| Score::new(value).expect("a number");
        let mut sketch = Sketch::default();
        sketch.add(b"one");
        vec![
            WholeValue::String(Vec::new()),
            WholeValue::String(long(16_384)),
            WholeValue::Json(b"[{}]".into()),
            WholeValue::Text("na\u{ef}ve \u{1f426}".to_owned()),
            WholeValue::List(std::iter::repeat_n(long(1), 2_500).collect()),
            WholeValue::Set((0_u8..100).map(|byte| vec![byte]).collect()),
            WholeValue::map(&[(long(1), long(2)), (Vec::new(), long(70))], BTreeMap::new()),
            WholeValue::map(&[(long(1), long(2))], BTreeMap::from([(long(1), Millis(9))])),
            WholeValue::zset(&[(long(1), score(-1.5)), (long(2), score(f64::INFINITY))]),
            WholeValue::Sketch(sketch.encode()),
        ]
    }

    #[test]
    fn dump_and_restore_round_trip() {
        for content in contents() {
            assert_eq!(decoded(&encode(content.clone(), NOW).unwrap()), Ok(content));
        }
    }

    #[test]
    fn what_no_key_can_hold_is_refused() {
        for value in [Value::Set(Vec::new()), Value::Set(vec![vec![1]; 2]), Value::List(Vec::new())]
        {
            assert_eq!(decoded(&rdb::payload(&value)), Err(BAD_FORMAT));
        }
        let too_many = rdb::payload(&Value::List(vec![Vec::new(); 5_001]));
        assert_eq!(decoded(&too_many), Err(CallError::TooManyElements.into()));
    }
}
