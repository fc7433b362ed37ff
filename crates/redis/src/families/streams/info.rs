//! `XINFO` and `XPENDING`: information about streams, groups and pending entries.

use api::Outcome;
use api::streams::{
    GroupInfo, IdRange, PendingFilter, StreamId, StreamInfo, StreamOperation, StreamOutcome,
};
use resp::Writer;

use super::format::{Missing, of_stream, parse_range, write_entries, write_entry, write_id};
use crate::args::{is_keyword, parse_integer};
use crate::continuation::Then;
use crate::families::command_info::HELP;
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::{integer, unexpected_outcome};
use crate::request::Request;
use crate::row::{READ, Row, row};
use crate::step::Step;

/// The default `COUNT` of `XINFO STREAM FULL`.
const LISTED_COUNT: u64 = 10;

const fn of_info(name: &'static str, arity: i32, summary: &'static str) -> Row {
    row(name, arity, "5.0.0", summary).flags(READ).keys(Keys::one(2, &["RO", "access"]))
}

pub(crate) const COMMANDS: &[Row] = &[
    row("xinfo", -2, "5.0.0", "A container for stream introspection commands").subcommands(&[
        of_info("consumers", 4, "List the consumers of a group").run(consumers),
        of_info("groups", 3, "List the consumer groups of a stream").run(groups),
        HELP,
        of_info("stream", -3, "Describe a stream").run(stream),
    ]),
    row("xpending", -3, "5.0.0", "List the entries that were delivered and not acknowledged")
        .flags(READ)
        .key(&["RO", "access"])
        .tips(&["nondeterministic_output"])
        .run(xpending),
];

fn groups_of(outcomes: &[Outcome]) -> Result<&[GroupInfo], Refusal> {
    match outcomes.last().and_then(of_stream) {
        Some(StreamOutcome::Groups(groups)) => Ok(groups),
        _ => Err(unexpected_outcome()),
    }
}

fn xpending(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key, group], args) = request.split_args();
    let (missing, group, now) = (Missing::either(key, group, ""), group.to_vec(), request.now.time);
    let (idle_ms, args) = match args {
        [] => {
            let operation = StreamOperation::Groups { only: Some(group), limit: 0 };
            return request.call(key, operation.into(), missing.or(write_summary));
        }
        [word, idle, rest @ ..] if is_keyword(word, "idle") => (parse_integer(idle)?, rest),
        _ => (0, args),
    };
    let ([first, last, limit] | [first, last, limit, _]) = args else {
        return Err(Refusal::Syntax);
    };
    let filter = PendingFilter {
        limit: parse_integer(limit)?.max(0).unsigned_abs(),
        range: parse_range(first, last)?,
        idle_ms: idle_ms.max(0).unsigned_abs(),
        consumer: args.get(3).map(|name| name.to_vec()),
    };
    let then = missing.or(move |outcomes, writer| {
        let Some(StreamOutcome::Pending(all)) = outcomes.first().and_then(of_stream) else {
            return Err(unexpected_outcome());
        };
        writer.array(all.len());
        for pending in all {
            writer.array(4);
            write_id(pending.id, writer);
            writer.bulk(&pending.consumer);
            let idle_ms = integer(now.minus(pending.delivered.0).0);
            writer.integer(if pending.is_released() { -1 } else { idle_ms });
            writer.count(pending.count);
        }
        Ok(())
    });
    request.call(key, StreamOperation::Pending { group, filter }.into(), then)
}

fn write_summary(outcomes: &[Outcome], writer: &mut Writer<'_>) -> Result<(), Refusal> {
    let [group] = groups_of(outcomes)? else { return Err(unexpected_outcome()) };
    writer.array(4);
    writer.count(group.pending_count());
    let Some(IdRange { first, last }) = group.pending_range else {
        writer.null();
        writer.null();
        writer.null_array();
        return Ok(());
    };
    write_id(first, writer);
    write_id(last, writer);
    let busy = group.real_consumers().filter(|(_, consumer)| consumer.pending_count > 0);
    writer.array(busy.clone().count());
    for (name, consumer) in busy {
        writer.bulks([name, consumer.pending_count.to_string().as_bytes()]);
    }
    Ok(())
}

fn consumers(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (key, group, now) = (request.args[2], request.args[3], request.now.time);
    let then = Missing::each("ERR no such key", key, group).or(move |outcomes, writer| {
        let [group] = groups_of(outcomes)? else { return Err(unexpected_outcome()) };
        writer.array(group.real_consumers().count());
        for (name, consumer) in group.real_consumers() {
            writer.map(4);
            writer.field("name").bulk(name);
            writer.field("pending").count(consumer.pending_count);
            writer.field("idle").count(now.minus(consumer.seen.0).0);
            let inactive = consumer.active.map_or(-1, |at| integer(now.minus(at.0).0));
            writer.field("inactive").integer(inactive);
        }
        Ok(())
    });
    let operation = StreamOperation::Groups { only: Some(group.to_vec()), limit: 0 };
    request.call(key, operation.into(), then)
}

fn groups(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let then = Then::write(|outcomes, writer| {
        let groups = groups_of(outcomes)?;
        writer.array(groups.len());
        for group in groups {
            writer.map(6);
            writer.field("name").bulk(&group.name);
            writer.field("consumers").count(group.real_consumers().count());
            writer.field("pending").count(group.pending_count());
            write_position(group, writer);
        }
        Ok(())
    });
    let operation = StreamOperation::Groups { only: None, limit: 0 };
    request.call(request.first_arg(), operation.into(), then)
}

fn write_position(group: &GroupInfo, writer: &mut Writer<'_>) {
    write_id(group.last, writer.field("last-delivered-id"));
    for (name, count) in [("entries-read", group.read_count), ("lag", group.lag)] {
        match count {
            Some(count) => writer.field(name).count(count),
            None => writer.field(name).null(),
        }
    }
}

fn stream(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], args) = request.split_args();
    let limit = match args {
        [] => {
            return request.call(key, StreamOperation::Info.into(), Then::write(write_stream));
        }
        [full] if is_keyword(full, "full") => LISTED_COUNT,
        [full, word, count] if is_keyword(full, "full") && is_keyword(word, "count") => {
            u64::try_from(parse_integer(count)?).unwrap_or(LISTED_COUNT)
        }
        _ => return Err(request.subcommand_syntax()),
    };
    let limit = if limit == 0 { u64::MAX } else { limit };
    let operations = [
        StreamOperation::Info,
        StreamOperation::Range { range: IdRange::ALL, is_reversed: false, limit },
        StreamOperation::Groups { only: None, limit },
    ];
    request.run_round(
        operations.map(|one| (key.to_vec(), one.into())).into(),
        Then::write(write_stream),
    )
}

fn write_stream(outcomes: &[Outcome], writer: &mut Writer<'_>) -> Result<(), Refusal> {
    match outcomes.iter().filter_map(of_stream).collect::<Vec<_>>()[..] {
        [StreamOutcome::Info(info)] => {
            writer.map(10);
            write_counts(info, writer);
            writer.field("groups").count(info.group_count);
            let (first, last) = info.ends.as_ref().map(|(first, last)| (first, last)).unzip();
            for (name, entry) in [("first-entry", first), ("last-entry", last)] {
                match entry {
                    Some(entry) => write_entry(entry, writer.field(name)),
                    None => writer.field(name).null(),
                }
            }
        }
        [
            StreamOutcome::Info(info),
            StreamOutcome::Entries(entries),
            StreamOutcome::Groups(all),
        ] => {
            writer.map(9);
            write_counts(info, writer);
            write_entries(entries, writer.field("entries"));
            writer.field("groups").array(all.len());
            all.iter().for_each(|group| write_full_group(group, writer));
        }
        _ => return Err(unexpected_outcome()),
    }
    Ok(())
}

fn write_counts(info: &StreamInfo, writer: &mut Writer<'_>) {
    writer.field("length").count(info.length);
    // There is no radix tree here; these numbers estimate what Redis would report.
    let blocks_count = info.length.div_ceil(super::STEP);
    writer.field("radix-tree-keys").count(blocks_count);
    writer.field("radix-tree-nodes").count(blocks_count + 1);
    write_id(info.last, writer.field("last-generated-id"));
    write_id(info.max_deleted, writer.field("max-deleted-entry-id"));
    writer.field("entries-added").count(info.added_count);
    let first = info.ends.as_ref().map_or(StreamId::ZERO, |(first, _)| first.id);
    write_id(first, writer.field("recorded-first-entry-id"));
}

fn write_full_group(group: &GroupInfo, writer: &mut Writer<'_>) {
    writer.map(7);
    writer.field("name").bulk(&group.name);
    write_position(group, writer);
    writer.field("pel-count").count(group.pending_count());
    writer.field("pending").array(group.pending.len());
    for pending in &group.pending {
        writer.array(4);
        write_id(pending.id, writer);
        writer.bulk(&pending.consumer);
        writer.count(pending.delivered.0);
        writer.count(pending.count);
    }
    writer.field("consumers").array(group.real_consumers().count());
    for (name, consumer) in group.real_consumers() {
        writer.map(5);
        writer.field("name").bulk(name);
        writer.field("seen-time").count(consumer.seen.0);
        writer.field("active-time").integer(consumer.active.map_or(-1, |at| integer(at.0)));
        writer.field("pel-count").count(consumer.pending_count);
        writer.field("pending").array(consumer.pending.len());
        for pending in &consumer.pending {
            writer.array(3);
            write_id(pending.id, writer);
            writer.count(pending.delivered.0);
            writer.count(pending.count);
        }
    }
}
