//! `OBJECT` and `MEMORY`: how keys are stored.
//!
//! Encodings are those that Redis would choose for a key of this type and size, since programs look
//! at them; they do not reflect Starling's storage. `OBJECT` reports neither idle time nor access
//! frequency: neither is tracked.

use std::rc::Rc;

use api::streams::{IdRange, StreamOperation, StreamOutcome};
use api::{Batch, CallError, ListOperation, Operation, Outcome, Paged, ZsetOperation};

use crate::Step;
use crate::args::{is_keyword, parse_integer};
use crate::command::{Command, READ, row};
use crate::continuation::{Next, Then, unexpected_outcome};
use crate::families::command_info::HELP;
use crate::hub::ClientHub;
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::{integer, write_failure};
use crate::request::Request;
use crate::whole_value::{KeyRef, StoredValue, WholeValue};

/// Redis's size limit for the `embstr` encoding.
const EMBEDDED_SIZE_MAX: usize = 44;
/// Redis shares the objects of integers below this.
const SHARED_BELOW: i64 = 10_000;
/// The reference count that Redis reports for shared objects.
const SHARED_COUNT: i64 = i32::MAX as i64;
/// How many elements `MEMORY USAGE` reads by default, and at most.
const SAMPLES_COUNT: u64 = 32;
const SAMPLES_COUNT_MAX: u64 = 1024;

const fn object_row(name: &'static str, since: &'static str, summary: &'static str) -> Command {
    row(name, 3, since, summary)
        .flags(READ)
        .keys(Keys::one(2, &["RO"]))
        .tips(&["nondeterministic_output"])
}

pub(crate) const COMMANDS: &[Command] =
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

pub(crate) const SERVER_COMMANDS: &[Command] =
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
    kind: &'static str,
    /// The string, if it is one.
    string: Option<Vec<u8>>,
    count: i64,
}

impl KeySummary {
    fn read(outcome: &Outcome) -> Option<Self> {
        let Outcome::Batch(parts) = outcome else { return None };
        let [Outcome::Text(kind), string, counts @ ..] = parts.as_slice() else { return None };
        let string = match string {
            Outcome::Value(value) => Some(value.clone()),
            _ => None,
        };
        let count = counts.iter().find_map(|count| match count {
            Outcome::Integer(count) => Some(*count),
            _ => None,
        });
        Some(Self { kind, string, count: count.unwrap_or(0) })
    }
}

fn key_ref(request: &Request<'_, '_>, key: &[u8]) -> KeyRef {
    KeyRef { keyspace: request.session.keyspace(), key: key.to_vec() }
}

/// Reads a key's type and size, and passes them to `go`.
fn read_summary(
    request: &Request<'_, '_>,
    go: impl FnOnce(KeySummary, &mut resp::Writer<'_>) -> Result<Next, Refusal> + 'static,
) -> Result<Step, Refusal> {
    let key_ref = key_ref(request, request.first_arg());
    let parts = [
        Operation::Type,
        Operation::Get,
        Operation::List(ListOperation::Count),
        Operation::SetCount,
        Operation::MapCount,
        Operation::Zset(ZsetOperation::Count),
    ];
    let parts = parts.into_iter().map(|operation| key_ref.part(operation)).collect();
    let batch = Batch::of(parts);
    let then = Then::next(move |outcomes, writer| {
        let [outcome] = outcomes else { return Err(unexpected_outcome()) };
        let found = KeySummary::read(outcome).ok_or_else(unexpected_outcome)?;
        if found.kind == "none" {
            writer.null();
            return Ok(Next::Answered);
        }
        go(found, writer)
    });
    request.run_round(vec![(key_ref.key.clone(), Operation::Batch(batch))], then)
}

fn encoding(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let key_ref = key_ref(request, request.first_arg());
    let hub = Rc::clone(&request.session.hub);
    read_summary(request, move |found, writer| {
        let name = match (found.kind, &found.string) {
            ("string", value) => encoding_of_string(value.as_deref()),
            ("list", _) => "quicklist",
            ("stream", _) => "stream",
            _ => match encoding_of_size(found.kind, found.count, &hub) {
                Some(name) => name,
                None => return Ok(read_encoding(&key_ref, hub)),
            },
        };
        writer.bulk(name.as_bytes());
        Ok(Next::Answered)
    })
}

/// Reads a small collection, whose encoding depends on its elements.
fn read_encoding(key_ref: &KeyRef, hub: Rc<ClientHub>) -> Next {
    let operations = vec![(key_ref.key.clone(), key_ref.read_all())];
    let then = Then::write(move |outcomes, writer| {
        let [outcome] = outcomes else { return Err(unexpected_outcome()) };
        match StoredValue::read(outcome) {
            Ok(Some(held)) => writer.bulk(encoding_of(&held.content, &hub).as_bytes()),
            Ok(None) => writer.null(),
            Err(error) => write_failure(&error, writer),
        }
        Ok(())
    });
    Next::Run(operations, then)
}

fn encoding_of_string(value: Option<&[u8]>) -> &'static str {
    match value {
        // A HyperLogLog.
        None => "raw",
        Some(value) if resp::parse_integer(value).is_some() => "int",
        Some(value) if value.len() <= EMBEDDED_SIZE_MAX => "embstr",
        Some(_) => "raw",
    }
}

/// Returns the encoding if the size alone decides.
fn encoding_of_size(kind: &str, count: i64, hub: &ClientHub) -> Option<&'static str> {
    let settings = hub.settings.borrow();
    match kind {
        "set" => (count > settings.number("set-max-intset-entries")).then_some("hashtable"),
        "hash" => (count > settings.number("hash-max-listpack-entries")).then_some("hashtable"),
        "zset" => (count > settings.number("zset-max-listpack-entries")).then_some("skiplist"),
        _ => None,
    }
}

/// Names the encoding that Redis would choose.
pub(crate) fn encoding_of(content: &WholeValue, hub: &ClientHub) -> &'static str {
    let settings = hub.settings.borrow();
    let number = |name| usize::try_from(settings.number(name)).unwrap_or(usize::MAX);
    let fits = |kind: &str, count: usize, mut sizes: &mut dyn Iterator<Item = usize>| {
        let (entries, value) = match kind {
            "hash" => ("hash-max-listpack-entries", "hash-max-listpack-value"),
            _ => ("zset-max-listpack-entries", "zset-max-listpack-value"),
        };
        count <= number(entries) && (&mut sizes).all(|size| size <= number(value))
    };
    match content {
        WholeValue::String(value) => encoding_of_string(Some(value)),
        WholeValue::Sketch(_) => "raw",
        WholeValue::List(_) => "quicklist",
        WholeValue::Stream(_) => "stream",
        WholeValue::Set(members) => {
            let is_small = members.len() <= number("set-max-intset-entries");
            let all = members.iter().all(|member| resp::parse_integer(member).is_some());
            if is_small && all { "intset" } else { "hashtable" }
        }
        WholeValue::Map(pairs, _) => {
            let mut sizes = pairs.iter().flat_map(|(field, value)| [field.len(), value.len()]);
            if fits("hash", pairs.len(), &mut sizes) { "listpack" } else { "hashtable" }
        }
        WholeValue::Zset(scored) => {
            let mut sizes = scored.iter().map(|(member, _)| member.len());
            if fits("zset", scored.len(), &mut sizes) { "listpack" } else { "skiplist" }
        }
    }
}

fn freq(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let settings = request.session.hub.settings.borrow();
    let is_lfu = settings.get("maxmemory-policy").is_some_and(|policy| policy.ends_with("lfu"));
    read_summary(request, move |_, _| {
        if is_lfu {
            return Err(Refusal::text("ERR access frequency is not tracked: reads leave no trace"));
        }
        Err(Refusal::text(
            "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please \
             note that when switching between policies at runtime LRU and LFU data will take some \
             time to adjust.",
        ))
    })
}

fn idle_time(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    read_summary(request, |_, writer| {
        writer.integer(0);
        Ok(Next::Answered)
    })
}

fn reference_count(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    read_summary(request, |found, writer| {
        let number = found.string.as_deref().and_then(resp::parse_integer);
        let is_shared = number.is_some_and(|number| (0..SHARED_BELOW).contains(&number));
        writer.integer(if is_shared { SHARED_COUNT } else { 1 });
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
        let is_other_type = |part: &Outcome| {
            matches!(part, Outcome::Failed(CallError::WrongType | CallError::NotASketch))
        };
        match parts.chunks(2).find(|pair| !pair.iter().any(is_other_type)) {
            Some([Outcome::Failed(error), _] | [_, Outcome::Failed(error)]) => {
                write_failure(error, writer);
            }
            Some([_, Outcome::Nothing]) => writer.null(),
            Some([Outcome::Integer(count), sample]) => {
                let sizes = element_sizes(sample);
                let scaled = integer(sizes.iter().sum::<usize>()).saturating_mul(*count);
                writer.integer(key_size.saturating_add(scaled / integer(sizes.len().max(1))));
            }
            _ => return Err(unexpected_outcome()),
        }
        Ok(())
    });
    request.call(key, read_sample(&key_ref(request, key), limit), then)
}

/// Builds a batch with two parts for each type: the number of elements, and the first `limit`.
fn read_sample(key_ref: &KeyRef, limit: u64) -> Operation {
    let page = |of| Operation::Page { of, after: None, limit };
    let elements = ListOperation::Range { start: 0, stop: limit.cast_signed() - 1 };
    let entries = StreamOperation::Range { range: IdRange::ALL, is_reversed: false, limit };
    let pairs = [
        [Operation::Exists, Operation::Get],
        [Operation::Exists, Operation::SketchGet],
        [Operation::List(ListOperation::Count), Operation::List(elements)],
        [Operation::SetCount, page(Paged::Set)],
        [Operation::MapCount, page(Paged::Map)],
        [Operation::Zset(ZsetOperation::Count), page(Paged::Zset)],
        [StreamOperation::Length.into(), entries.into()],
    ];
    Operation::Batch(Batch::of(pairs.into_iter().flatten().map(|one| key_ref.part(one)).collect()))
}

fn element_sizes(sample: &Outcome) -> Vec<usize> {
    match sample {
        Outcome::Value(value) => vec![value.len()],
        Outcome::Values(values) => values.iter().map(Vec::len).collect(),
        Outcome::Pairs(pairs) => {
            pairs.iter().map(|(field, value)| field.len() + value.len()).collect()
        }
        Outcome::Scored(scored) => scored.iter().map(|(member, _)| member.len() + 8).collect(),
        Outcome::Stream(found) if let StreamOutcome::Entries(entries) = &**found => {
            entries.iter().map(|entry| entry.fields.iter().map(Vec::len).sum()).collect()
        }
        _ => Vec::new(),
    }
}
