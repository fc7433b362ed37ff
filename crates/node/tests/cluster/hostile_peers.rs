//! No message of a peer reaches an assertion of elections, acknowledgements or pipelines.
//!
//! Random bytes rarely decode, and never fit a node's state. So real messages are recorded, and
//! delivered again: late, garbled, and between any two nodes.

use api::{Call, CallOrder, Level, Operation, SessionId};
use fastrand::Rng;
use node::Event;
use wire::{Credit, Message, Outcome, PageEnd, Payload, RequestId, ShardId};

use crate::net::{Net, call, id};

/// The encoding of the highest number.
const HIGHEST: [u8; 10] = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];

fn garble(bytes: &[u8], rng: &mut Rng) -> Box<[u8]> {
    let mut bytes = bytes.to_vec();
    for _ in 0..rng.usize(0..3).min(bytes.len()) {
        let at = rng.usize(..bytes.len());
        match rng.u8(0..6) {
            0 => drop(bytes.splice(at..=at, HIGHEST)),
            1 => bytes[at] = rng.u8(..),
            2 => bytes[at] = rng.u8(0..8),
            3 => bytes[at] = bytes[at].wrapping_sub(1),
            _ => bytes[at] = bytes[at].wrapping_add(1),
        }
    }
    bytes.into()
}

/// Returns a message like the given one; `None` for those of other components.
fn forge(message: &Message, rng: &mut Rng) -> Option<Message> {
    let shift = rng.u64(0..3);
    let near = |request: &RequestId| RequestId(request.0 + shift);
    Some(match message {
        Message::Primaries(bytes) | Message::Heartbeat(bytes) => {
            Message::Primaries(garble(bytes, rng))
        }
        Message::Proposal { step, series, parts } => {
            Message::Proposal { step: garble(step, rng), series: *series, parts: parts.clone() }
        }
        Message::Held(bytes) => Message::Held(garble(bytes, rng)),
        Message::Forward { request, bytes, .. } if rng.bool() => {
            Message::Forwarded { request: near(request), bytes: garble(bytes, rng) }
        }
        Message::Forward { request, user, bytes } => {
            Message::Forward { request: near(request), user: *user, bytes: garble(bytes, rng) }
        }
        Message::Forwarded { request, bytes } => {
            Message::Forwarded { request: near(request), bytes: garble(bytes, rng) }
        }
        Message::Acknowledged { shard, request, .. } => Message::Acknowledged {
            shard: if rng.bool() { *shard } else { ShardId(rng.u16(0..20)) },
            request: near(request),
            outcome: if rng.bool() { Outcome::Applied } else { Outcome::Refused },
        },
        Message::Unit(unit) => {
            let mut unit = unit.clone();
            unit.parts.truncate(rng.usize(0..3));
            for cause in unit.parts.iter_mut().flat_map(|part| &mut part.after) {
                cause.shard.0 += rng.u16(0..6);
                cause.dot.counter += shift;
            }
            Message::Unit(unit)
        }
        Message::Frame(frame) => {
            let mut frame = frame.clone();
            frame.number = frame.number.wrapping_add(rng.u64(0..2));
            match &mut frame.payload {
                Payload::Page(page) => page.end = PageEnd::ALL[rng.usize(..PageEnd::ALL.len())],
                Payload::Unit(unit) => unit.parts.truncate(rng.usize(0..2)),
                other => *other = Payload::Chunk(garble(&[0; 20], rng)),
            }
            Message::Frame(frame)
        }
        Message::Subscribe(subscription) => {
            let mut forged = subscription.clone();
            forged.stream.request = near(&subscription.stream.request);
            forged.stream.shard.0 += rng.u16(0..20);
            forged.last_shard.0 = rng.u16(0..20);
            forged.shards.iter_mut().for_each(|it| it.shard.0 += rng.u16(0..2));
            Message::Subscribe(forged)
        }
        Message::Credit(credit) => {
            Message::Credit(Credit { taken_count: rng.u64(..), receipt: rng.u64(..), ..*credit })
        }
        _ => return None,
    })
}

fn pipelined(rng: &mut Rng, node: u32) -> Call {
    let operation = if rng.bool() { Operation::Increment { by: 1 } } else { Operation::Get };
    Call {
        session: Some(SessionId(u64::from(node))),
        order: if rng.u8(0..8) == 0 { CallOrder::Near } else { CallOrder::Primary },
        read: if rng.u8(0..8) == 0 { Level::All } else { Level::LocalOne },
        ..call(&format!("k{}", rng.u8(0..4)), operation)
    }
}

fn run(seed: u64) {
    let count = if seed.is_multiple_of(2) { 3 } else { 5 };
    let mut net = Net::start_with(&[count], seed, |config| config.shard_count = 4);
    let (mut rng, mut recorded) = (Rng::with_seed(seed), Vec::new());
    for _ in 0..1_500 {
        let [one, other] = [rng.u32(1..=count), rng.u32(1..=count)];
        match rng.u16(0..500) {
            0 => net.restart(id(one)),
            1 => net.isolate(id(one)),
            2..=9 => net.heal(),
            10 if one != other => net.event(id(one), Event::Gone(id(other))),
            11 => net.nodes.values_mut().take(1).for_each(|node| node.resign()),
            12..200 => _ = net.ask_later(id(one), pipelined(&mut rng, one)),
            _ => {}
        }
        let fresh = recorded.len();
        recorded.extend(net.in_flight().take(4).cloned());
        let first = if rng.bool() { fresh } else { 0 };
        if let Some((from, to, message)) = rng.choice(&recorded[first..])
            && let Some(message) = forge(message, &mut rng)
        {
            let (from, to) = if rng.bool() { (*from, *to) } else { (id(one), id(other)) };
            net.event(to, Event::Received { from, message });
        }
        net.run(rng.u64(0..6));
    }
}

#[test]
fn forged_messages_reach_no_assertion() {
    let count = std::env::var("STARLING_SEEDS").map_or(40, |count| count.parse().unwrap());
    for seed in 0..count {
        assert!(std::panic::catch_unwind(|| run(seed)).is_ok(), "seed {seed}");
    }
}
