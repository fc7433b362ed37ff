//! Formats events and messages for the trace.

use causality::{Actor, Clock, Counters};
use cells::OpList;
use node::Event;
use wire::shard::OpsResponse;
use wire::{LogPage, Message, Payload, ShardOps, StreamFrame};

use crate::process::Output;

/// A tag for the kind of event, for the trace hash.
pub(crate) const fn number(event: &Event) -> u64 {
    match event {
        Event::Called { .. } => 1,
        Event::Received { message, .. } => 0x100 + message.kind() as u64,
        Event::LinkUp(_) => 2,
        Event::LinkDown(_) => 3,
        Event::Woken => 4,
        Event::Gone(_) => 5,
        Event::ReadEnded(_) => 6,
    }
}

/// Describes an event; `None` for one that is traced elsewhere.
pub(crate) fn event(event: &Event) -> Option<String> {
    match event {
        Event::Called { .. } | Event::ReadEnded(_) => None,
        Event::Received { from, message } => Some(format!("<- n{} {}", from.0, describe(message))),
        Event::LinkUp(peer) => Some(format!("link to n{} up", peer.0)),
        Event::LinkDown(peer) => Some(format!("link to n{} down", peer.0)),
        Event::Gone(peer) => Some(format!("n{} is gone", peer.0)),
        Event::Woken => Some("wakes".into()),
    }
}

/// Describes the messages and replies that a process has sent.
pub(crate) fn output(out: &Output) -> String {
    let sends = out.sends.iter().map(|(to, message)| format!("-> n{} {:?}", to.0, message.kind()));
    let reply = |one: &node::Reply| format!("#{} {:?}", one.request.0 & 0xffff_ffff, one.outcome);
    sends.chain(out.replies.iter().map(reply)).collect::<Vec<_>>().join("; ")
}

fn describe(message: &Message) -> String {
    let kind = message.kind();
    match message {
        Message::Proposal { step, parts: all, .. } => format!("{kind:?} {step:?} {}", parts(all)),
        Message::Held(bytes) => format!("{kind:?} {bytes:?}"),
        Message::Unit(unit) => format!("{kind:?} {}", parts(&unit.parts)),
        Message::Frame(frame) => {
            let StreamFrame { stream, number, payload, .. } = &**frame;
            let what = match payload {
                Payload::Unit(_) => "live".to_owned(),
                Payload::Page(LogPage { end, truncated, .. }) => {
                    format!("to {end:?}, {} truncated", truncated.len())
                }
                Payload::Chunk(bytes) => format!("chunk of {}", bytes.len()),
                other => format!("{other:?}"),
            };
            format!(
                "{kind:?} {number} of {:?} {}, {what}: {}",
                stream.kind,
                stream.request.0,
                parts(message.parts())
            )
        }
        Message::Subscribe(it) => {
            format!("{kind:?} {:?} {}, skip {:?}", it.stream.kind, it.stream.request.0, it.skip)
        }
        Message::Acknowledged { shard, outcome, .. } => {
            format!("{kind:?} shard {}: {outcome:?}", shard.0)
        }
        Message::OpsRequest { shard, query, .. } => {
            format!("{kind:?} shard {}, has {}", shard.0, clock(&query.applied))
        }
        Message::KeyOpsRequest { shard, keys, .. } => {
            let keys: Vec<_> = keys.iter().map(|key| key.key.escape_ascii().to_string()).collect();
            format!("{kind:?} shard {}: {}", shard.0, keys.join(" "))
        }
        Message::OpsResponse { shard, response, .. } => {
            format!("{kind:?} shard {}: {}", shard.0, lacking(response))
        }
        Message::RootDigest { root, .. } => format!("{kind:?} {root:?}"),
        Message::Page { shard, number, rows, .. } => {
            format!("{kind:?} {number} of shard {}: {} bytes", shard.0, rows.len())
        }
        _ => format!("{kind:?}"),
    }
}

fn parts(parts: &[ShardOps]) -> String {
    let part = |ShardOps { shard, after, ops, .. }: &ShardOps| {
        let after = after.iter().map(|cause| format!(" after {}/{}", cause.shard.0, cause.dot));
        format!("shard {}: {}{}", shard.0, dots(ops), after.collect::<String>())
    };
    parts.iter().map(part).collect::<Vec<_>>().join(", ")
}

fn dots(ops: &OpList) -> String {
    let dots: Vec<String> = ops.dots().map(|dot| dot.to_string()).collect();
    dots.join(" ")
}

fn lacking(response: &OpsResponse) -> String {
    match response {
        OpsResponse::Dots { dots, .. } => format!("lacks {}", clock(dots)),
        OpsResponse::SnapshotOffered => "snapshot offered".into(),
        OpsResponse::SnapshotNeeded => "snapshot needed".into(),
        OpsResponse::SealedNeeded => "sealed needed".into(),
    }
}

/// Formats a clock, such as `n1.1:1-8 n2.1:3,5-7`.
pub(crate) fn clock(clock: &Clock) -> String {
    let actor = |(actor, counters): (Actor, &Counters)| {
        let run = |first: u64, last: u64| match first == last {
            true => format!("{first}"),
            false => format!("{first}-{last}"),
        };
        let runs: Vec<String> = counters.spans().map(|span| run(span.first, span.last)).collect();
        format!("{actor}:{}", runs.join(","))
    };
    let actors: Vec<String> = clock.iter().map(actor).collect();
    if actors.is_empty() { "nothing".into() } else { actors.join(" ") }
}
