//! Round trips and sizes of gossip messages.

use causality::NodeId;
use codec::DecodeError;
use gossip::{
    ACCUSER_COUNT_MAX, Body, Claim, ClusterHash, Delta, Digest, Entry, Generation, Heartbeat,
    Identity, Incarnation, Key, Message, Page, ProbeId, Rumor, StateHash, Value, Version,
};
use wire::ControlMessage;

fn identity(rng: &mut fastrand::Rng) -> Identity {
    Identity { node: NodeId(rng.u32(..)), generation: Generation(rng.u64(..)) }
}

fn delta(rng: &mut fastrand::Rng) -> Delta {
    let entry = |rng: &mut fastrand::Rng| Entry {
        key: Key::from("view"),
        version: Version(rng.u64(..)),
        value: Value::from(vec![7; rng.usize(..9)]),
    };
    Delta {
        identity: identity(rng),
        base: Version(rng.u64(..)),
        through: Version(rng.u64(..)),
        latest: Version(rng.u64(..)),
        entries: (0..rng.usize(..4)).map(|_| entry(rng)).collect(),
    }
}

fn digest(rng: &mut fastrand::Rng) -> Digest {
    let identity = identity(rng);
    Digest { identity, version: Version(rng.u64(..)) }
}

fn body(rng: &mut fastrand::Rng) -> Body {
    let (probe, target) = (ProbeId(rng.u64(..)), NodeId(rng.u32(..)));
    let hash = StateHash(rng.u64(..));
    let deltas = (0..rng.usize(..3)).map(|_| delta(rng)).collect();
    let digests: Vec<Digest> = (0..rng.usize(..3)).map(|_| digest(rng)).collect();
    match rng.u8(..10) {
        0 => Body::Hash { hash },
        1 => {
            let page = Page { digests, first: target, last: NodeId(0) };
            Body::Syn { hash, page }
        }
        2 => Body::SynAck { deltas, wanted: digests },
        3 => Body::Ack { deltas },
        4 => Body::Ping { probe },
        5 => Body::Pong { probe },
        6 => Body::Relay { probe, target },
        7 => {
            let (incarnation, heartbeat) = (Incarnation(1), Heartbeat(u64::MAX));
            Body::Relayed { probe, target: identity(rng), incarnation, heartbeat }
        }
        8 => Body::Unreached { probe },
        _ => Body::Notice,
    }
}

fn message(rng: &mut fastrand::Rng) -> Message {
    let claim = |rng: &mut fastrand::Rng| match rng.u8(..3) {
        0 => Claim::Alive { heartbeat: Heartbeat(rng.u64(..)) },
        1 => Claim::Suspect { accusers: vec![NodeId(3); rng.usize(..=ACCUSER_COUNT_MAX)] },
        _ => Claim::Down,
    };
    let rumor = |rng: &mut fastrand::Rng| Rumor {
        subject: identity(rng),
        incarnation: Incarnation(rng.u64(..)),
        claim: claim(rng),
    };
    Message {
        cluster: ClusterHash(rng.u64(..)),
        sender: identity(rng),
        incarnation: Incarnation(rng.u64(..)),
        heartbeat: Heartbeat(rng.u64(..)),
        rumors: (0..rng.usize(..4)).map(|_| rumor(rng)).collect(),
        body: body(rng),
    }
}

#[test]
fn every_message_round_trips_and_truncation_is_an_error() {
    for seed in 0..2_000 {
        let control = ControlMessage::Rumours(message(&mut fastrand::Rng::with_seed(seed)));
        let bytes = control.encode();
        assert_eq!(ControlMessage::decode(&bytes).as_ref(), Ok(&control), "seed {seed}");
        for end in 0..bytes.len() {
            assert!(ControlMessage::decode(&bytes[..end]).is_err(), "seed {seed}, {end} bytes");
        }
    }
}

#[test]
fn too_many_accusers_are_refused() {
    let mut rng = fastrand::Rng::with_seed(1);
    let claim = Claim::Suspect { accusers: vec![NodeId(1); ACCUSER_COUNT_MAX + 1] };
    let subject = identity(&mut rng);
    let rumors = vec![Rumor { subject, incarnation: Incarnation(0), claim }];
    let control = ControlMessage::Rumours(Message { rumors, ..message(&mut rng) });
    assert_eq!(ControlMessage::decode(&control.encode()), Err(DecodeError::Limit("accusers")));
}

#[test]
fn the_encoded_size_is_close_to_the_estimate() {
    // Only numbers above 2^56 take more than eight bytes; real ones are small.
    for seed in 0..500 {
        let message = message(&mut fastrand::Rng::with_seed(seed));
        let estimate = message.size_estimate();
        let size = ControlMessage::Rumours(message).encode().len();
        assert!(size <= estimate * 5 / 4 + 1, "seed {seed}: {size} of {estimate}");
    }
}
