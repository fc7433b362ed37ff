//! `OBJECT` and `MEMORY`: how keys are stored.
//!
//! Encodings are those that Redis would choose for a key of this type and size, since programs look
//! at them; they do not reflect Starling's storage.

use std::rc::Rc;

use api::bounded::BoundedOperation;
use api::streams::{IdRange, StreamOperation, StreamOutcome};
use api::{
    EvictionPolicy, KeyType, ListOperation, Operation, Outcome, Paged, StringOperation,
    TextOperation, UseOperation, ZsetOperation,
};
use resp::Writer;

use crate::args::{is_keyword, parse_integer};
use crate::continuation::{Next, Then};
use crate::families::command_info::HELP;
use crate::hub::ClientHub;
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::{integer, unexpected_outcome};
use crate::request::Request;
use crate::row::{READ, Row, row};
use crate::step::Step;
use crate::whole_value::{KeyRef, StoredValue, WholeValue};

/// Redis's size limit for the `embstr` encoding.
const EMBEDDED_SIZE_MAX: usize = 44;
/// How many elements `MEMORY USAGE` reads by default, and at most.
const SAMPLES_COUNT: u64 = 32;
const SAMPLES_COUNT_MAX: u64 = 1024;

const fn object_row(name: &'static str, since: &'static str, summary: &'static str) -> Row {
    row(name, 3, since, summary)
        .flags(READ)
        .keys(Keys::one(2, &["RO"]))
        .tips(&["nondeterministic_output"])
}

pub(crate) const COMMANDS: &[Row] =
    &[row("object", -2, "2.2.3", "A container for object introspection").subcommands(&[
        object_row("encoding", "2.2.3", "Inspect the internal encoding of a Redis object")
            .run(encoding),
        object_row("freq", "4.0.0", "Get the logarithmic access frequency counter").run(freq),
        object_row("idletime", "2.2.3", "Get the time since a Redis object was last accessed")
            .run(idle_time),
        object_row("refcount", "2.2.3", "Get the number of references to the value of the key")
            .run(reference_count),
        HELP,
    ])];

pub(crate) const SERVER_COMMANDS: &[Row] =
    &[row("memory", -2, "4.0.0", "A container for memory diagnostics").subcommands(&[
        row("malloc-stats", 2, "4.0.0", "Report that allocator statistics are unavailable")
            .run(allocator_statistics),
        row("stats", 2, "4.0.0", "Return details about memory usage")
            .tips(&["nondeterministic_output", "request_policy:all_shards"])
            .run(statistics),
        row("usage", -3, "4.0.0", "Estimate the memory usage of a key")
            .flags(READ)
            .keys(Keys::one(2, &["RO"]))
            .run(usage),
        HELP,
    ])];

/// A key's type and size.
struct KeySummary {
    kind: KeyType,
    /// Of its elements, or of a string's bytes.
    count: i64,
}

/// Reads a key's type and size, and continues with them if the key exists.
fn read_summary(
    request: &Request<'_, '_>,
    next: impl FnOnce(KeySummary, &mut Writer<'_>) -> Result<Next, Refusal> + 'static,
) -> Result<Step, Refusal> {
    let batch = KeyRef::of(request, request.first_arg()).batch([
        Operation::Type,
        Operation::String(StringOperation::Length),
        Operation::List(ListOperation::Count),
        Operation::SetCount,
        Operation::MapCount,
        Operation::Zset(ZsetOperation::Count),
    ]);
    let then = Then::next(move |outcomes, writer| {
        let [Outcome::Batch(parts)] = outcomes else { return Err(unexpected_outcome()) };
        let [Outcome::Type(kind), counts @ ..] = parts.as_slice() else {
            return Err(unexpected_outcome());
        };
        if *kind == KeyType::None {
            writer.null();
            return Ok(Next::Answered);
        }
        let count = counts.iter().find_map(|count| match count {
            Outcome::Integer(count) => Some(*count),
            _ => None,
        });
        next(KeySummary { kind: *kind, count: count.unwrap_or(0) }, writer)
    });
    request.call(request.first_arg(), batch, then)
}

fn encoding(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let key_ref = KeyRef::of(request, request.first_arg());
    let hub = Rc::clone(&request.session.hub);
    read_summary(request, move |found, writer| {
        let exceeds = |name| found.count > hub.settings.borrow().number(name);
        let name = match found.kind {
            KeyType::String if found.count > integer(EMBEDDED_SIZE_MAX) => "raw",
            KeyType::List if !fits_listpack(&hub, found.count, 0) => "quicklist",
            KeyType::Stream => "stream",
            KeyType::Text => "text",
            KeyType::Bounded | KeyType::Json => "raw",
            KeyType::Set
                if exceeds("set-max-intset-entries") && exceeds("set-max-listpack-entries") =>
            {
                "hashtable"
            }
            KeyType::Hash if exceeds("hash-max-listpack-entries") => "hashtable",
            KeyType::Zset if exceeds("zset-max-listpack-entries") => "skiplist",
            _ => return Ok(read_encoding(&key_ref, hub)),
        };
        writer.bulk(name.as_bytes());
        Ok(Next::Answered)
    })
}

/// Reads a small key, whose encoding depends on its content.
fn read_encoding(key_ref: &KeyRef, hub: Rc<ClientHub>) -> Next {
    let then = Then::write(move |outcomes, writer| {
        writer.optional(StoredValue::read(outcomes)?.map(|one| encoding_of(&one.content, &hub)));
        Ok(())
    });
    Next::one(key_ref.key.clone(), key_ref.read_all(), then)
}

/// Whether Redis would pack a list of `count` elements, which have `size` bytes together.
fn fits_listpack(hub: &ClientHub, count: i64, size: i64) -> bool {
    let packed_size = 7 + 2 * count + size;
    // A negative limit stands for a size: -1 for 4 KiB, up to -5 for 64.
    match hub.settings.borrow().number("list-max-listpack-size") {
        limit @ ..0 => packed_size <= 2048 << limit.unsigned_abs().min(5),
        limit => count <= limit && packed_size <= 8192,
    }
}

/// Names the encoding that Redis would choose.
pub(crate) fn encoding_of(content: &WholeValue, hub: &ClientHub) -> &'static str {
    let settings = hub.settings.borrow();
    let number = |name| usize::try_from(settings.number(name)).unwrap_or(usize::MAX);
    match content {
        WholeValue::String(value) if resp::parse_integer(value).is_some() => "int",
        WholeValue::String(value) if value.len() <= EMBEDDED_SIZE_MAX => "embstr",
        WholeValue::String(_)
        | WholeValue::Bitmap(_)
        | WholeValue::Sketch(_)
        | WholeValue::Json(_) => "raw",
        WholeValue::List(values) => {
            let size = values.iter().map(<[u8]>::len).sum::<usize>();
            let is_small = fits_listpack(hub, integer(values.len()), integer(size));
            if is_small { "listpack" } else { "quicklist" }
        }
        WholeValue::Stream(_) => "stream",
        WholeValue::Text(_) => "text",
        WholeValue::Set(members) => {
            let is_small = members.len() <= number("set-max-intset-entries");
            let all = members.iter().all(|member| resp::parse_integer(member).is_some());
            let size_max = number("set-max-listpack-value");
            let is_packed = members.len() <= number("set-max-listpack-entries")
                && members.iter().all(|member| member.len() <= size_max);
            match (all, is_small, is_packed) {
                (true, true, _) => "intset",
                (false, _, true) => "listpack",
                _ => "hashtable",
            }
        }
        WholeValue::Map(pairs, expiries) => {
            let size_max = number("hash-max-listpack-value");
            let is_small = pairs.len() / 2 <= number("hash-max-listpack-entries")
                && pairs.iter().all(|text| text.len() <= size_max);
            let packed = if expiries.is_empty() { "listpack" } else { "listpackex" };
            if is_small { packed } else { "hashtable" }
        }
        WholeValue::Zset(members, _) => {
            let size_max = number("zset-max-listpack-value");
            let is_small = members.len() <= number("zset-max-listpack-entries")
                && members.iter().all(|member| member.len() <= size_max);
            if is_small { "listpack" } else { "skiplist" }
        }
    }
}

fn freq(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    read_use(request, true)
}

fn idle_time(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    read_use(request, false)
}

/// As in Redis, the policy decides which of the two can be asked for.
fn read_use(request: &Request<'_, '_>, wants_frequency: bool) -> Result<Step, Refusal> {
    let is_lfu = matches!(request.session.hub.cache().policy, Some(EvictionPolicy::Lfu { .. }));
    let then = Then::write(move |outcomes, writer| {
        match outcomes {
            [Outcome::Nothing] => writer.null(),
            _ if wants_frequency != is_lfu => {
                let why =
                    if is_lfu { "selected, idle time" } else { "not selected, access frequency" };
                return Err(Refusal::generic(format!(
                    "An LFU maxmemory policy is {why} not tracked. Please note that when switching \
                     between policies at runtime LRU and LFU data will take some time to adjust."
                )));
            }
            [Outcome::Integers(found)] if let [idle_ms, frequency] = found[..] => {
                writer.integer(if wants_frequency { frequency } else { idle_ms / 1_000 });
            }
            _ => return Err(unexpected_outcome()),
        }
        Ok(())
    });
    request.call(request.first_arg(), Operation::Use(UseOperation::Get), then)
}

fn reference_count(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    read_summary(request, |_, writer| {
        writer.integer(1);
        Ok(Next::Answered)
    })
}

/// Answers as Redis does with any allocator but jemalloc.
fn allocator_statistics(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.writer.bulk(b"Stats not supported for the current allocator");
    Ok(Step::Reply)
}

/// Reports the fields of `MEMORY STATS` that apply here.
fn statistics(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let usage = &request.session.hub.usage;
    let (count, bytes) =
        (usage.key_counts.iter().map(std::cell::Cell::get).sum::<u64>(), usage.bytes.get());
    request.writer.map(3);
    request.writer.field("keys.count").count(count);
    request.writer.field("keys.bytes-per-key").count(bytes / count.max(1));
    request.writer.field("dataset.bytes").count(bytes);
    Ok(Step::Reply)
}

/// Estimates the size of the key and its elements, without storage overhead.
fn usage(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], args) = request.split_args();
    let limit = match args {
        [] => SAMPLES_COUNT,
        [word, count] if is_keyword(word, "samples") => match parse_integer(count)? {
            ..0 => return Err(Refusal::Syntax),
            0 => SAMPLES_COUNT_MAX,
            count => count.unsigned_abs().min(SAMPLES_COUNT_MAX),
        },
        _ => return Err(Refusal::Syntax),
    };
    let key_size = integer(key.len());
    let then = Then::write(move |outcomes, writer| {
        let [Outcome::Batch(parts)] = outcomes else { return Err(unexpected_outcome()) };
        let is_other_type =
            |part: &Outcome| matches!(part, Outcome::Failed(error) if error.is_wrong_type());
        match parts.chunks(2).find(|pair| !pair.iter().any(is_other_type)) {
            Some([Outcome::Failed(error), _] | [_, Outcome::Failed(error)]) => {
                return Err(error.clone().into());
            }
            Some([Outcome::Integer(0), Outcome::Integer(_)]) => writer.null(),
            Some([Outcome::Integer(count), sample]) => {
                let sizes = element_sizes(sample);
                let scaled = integer(sizes.iter().sum::<usize>()).saturating_mul(*count);
                writer.integer(key_size.saturating_add(scaled / integer(sizes.len().max(1))));
            }
            _ => return Err(unexpected_outcome()),
        }
        Ok(())
    });
    request.call(key, read_sample(&KeyRef::of(request, key), limit), then)
}

/// Builds a batch with two parts for each type: the number of elements, and the first `limit`. A
/// string or a text is one element, of which only the length is read.
fn read_sample(key_ref: &KeyRef, limit: u64) -> Operation {
    let page = |of| Operation::Page { of, after: None, limit };
    let elements = ListOperation::Range { start: 0, stop: limit.cast_signed() - 1 };
    let entries = StreamOperation::Range { range: IdRange::ALL, is_reversed: false, limit };
    let pairs = [
        [Operation::Exists, Operation::String(StringOperation::Length)],
        [Operation::Exists, Operation::SketchGet],
        [Operation::List(ListOperation::Count), Operation::List(elements)],
        [Operation::SetCount, page(Paged::Set)],
        [Operation::MapCount, page(Paged::Map)],
        [Operation::Zset(ZsetOperation::Count), page(Paged::Zset)],
        [StreamOperation::Length.into(), entries.into()],
        [Operation::Exists, Operation::Text(TextOperation::Length)],
        [Operation::Exists, BoundedOperation::Info.into()],
        [Operation::Exists, api::JsonAction::Size.at("$")],
    ];
    key_ref.batch(pairs.into_iter().flatten())
}

fn element_sizes(sample: &Outcome) -> Vec<usize> {
    match sample {
        Outcome::Value(value) => vec![value.len()],
        Outcome::Integer(length) => Vec::from_iter(usize::try_from(*length)),
        Outcome::Fields(sizes) => sizes.iter().filter_map(|it| (*it)?.try_into().ok()).collect(),
        Outcome::Values(values) => values.iter().map(Vec::len).collect(),
        Outcome::Pairs(pairs) => {
            pairs.iter().map(|(field, value)| field.len() + value.len()).collect()
        }
        Outcome::Scored(scored) => scored.iter().map(|(member, _)| member.len() + 8).collect(),
        Outcome::Stream(found) if let StreamOutcome::Entries(entries) = &**found => {
            entries.iter().map(|entry| entry.fields.iter().map(Vec::len).sum()).collect()
        }
        Outcome::Bounded(info) => {
            // An account has two totals for each datacenter.
            let totals_size = 16 * info.datacenters.len();
            vec![info.datacenters.iter().map(|one| one.name.len() + totals_size).sum()]
        }
        _ => Vec::new(),
    }
}
