//! Golden bytes for one message of each kind, to catch accidental format changes.
//!
//! The messages are encoded in order on one link, which covers both the first and later uses of an
//! actor. Any difference is a protocol change and needs a new protocol version.

use std::fmt::Write;

use causality::{
    Actor, Clock, Counters, Dot, Dots, HybridTime, Incarnation, Millis, NodeId, Run, Sealed,
};
use cells::{CellAddress, Family, Keyspace, OwnedBody, OwnedCellAddress, OwnedOp};
use merkle::{Depth, Digest, FANOUT, Fingerprint, NodeRef, WalkRequest, WalkResponse};
use wire::shard::{
    CellsRequest, Comparison, Detail, KeySum, LostVersion, OpsRequest, OpsResponse, Reinstate,
    SealedPart, Sealing, SnapshotId, StateCell, StateVersion, Summary, VersionList,
};
use wire::{
    Challenge, ClockHash, ClusterId, Decoder, FrameLimit, Hello, Kind, Message, Outcome, Proof,
    ProtocolRange, ProtocolVersion, Reason, Repair, RequestId, RootHash, ShardHash, ShardId,
    WireError, scan,
};

use crate::links::{encoded, encoder, frame};

const GOLDEN: &str = include_str!("golden.txt");

const STREAM: wire::StreamId =
    wire::StreamId { shard: ShardId(2), kind: wire::StreamKind::Repair, request: RequestId(9) };
const OF_0_1: &str = include_str!("../../../../tests/compatibility/releases/0.1.0/messages.txt");
const OF_0_2: &str = include_str!("../../../../tests/compatibility/releases/0.2.0/messages.txt");
const NOW: Millis = Millis(1_760_000_000_000);
const LATER: Millis = Millis(1_760_000_060_000);
const SHARD: ShardId = ShardId(513);
const REQUEST: RequestId = RequestId(7);
const SESSION: SnapshotId = SnapshotId(3);
const DIGEST: u128 = 0x0f0e_0d0c_0b0a_0908_0706_0504_0302_0100;

fn actor(node: u32) -> Actor {
    Actor::new(NodeId(node), Incarnation(0xabcd))
}

fn counters() -> Counters {
    let mut counters = Counters::up_to(1000);
    counters.insert_run(Run { first: 1002, last: 1010 });
    counters.insert_run(Run { first: 1100, last: 1100 });
    counters
}

fn clock() -> Clock {
    let mut clock = Clock::new();
    clock.insert_all(actor(1), &counters());
    clock.insert_all(actor(2), &Counters::up_to(500));
    clock
}

fn sealed() -> Sealed {
    let mut sealed = Sealed::default();
    sealed.insert(actor(9), Counters::default());
    sealed
}

fn cell(key: &[u8], column: &[u8]) -> OwnedCellAddress {
    CellAddress::new(Keyspace(1), key, column).into()
}

fn register(key: &[u8]) -> OwnedCellAddress {
    cell(key, &Family::Register.column(&[]))
}

fn insert(payload: &[u8], expiry: Option<Millis>) -> OwnedBody {
    OwnedBody::Insert { payload: payload.into(), expiry }
}

fn ops() -> Vec<OwnedOp> {
    let op = |dot, time, cell, removed: &[Dot], body| {
        let removed = Dots::from(removed);
        OwnedOp { dot, time, cell, removed, totals: [].into(), body }
    };
    let (one, two) = (actor(1), actor(2));
    let now = HybridTime::at(NOW);
    let three = [Dot::new(one, 1), Dot::new(one, 2), Dot::new(two, 3)];
    let clear = cell(b"", &Family::Clear.column(&[]));
    let dead = OwnedBody::Dead { expiry: None };
    vec![
        op(Dot::new(one, 1101), now, register(b"key"), &[], insert(b"value", Some(LATER))),
        op(Dot::new(one, 1102), now.next(), register(b"key"), &[Dot::new(two, 5)], dead),
        op(Dot::new(two, 501), now, register(b"other"), &three, OwnedBody::Remove),
        op(Dot::new(one, 1103), now, clear, &[], OwnedBody::Clear(clock())),
    ]
}

fn part() -> wire::ShardOps {
    let after = [wire::ShardDot { shard: ShardId(2), dot: Dot::new(actor(1), 44) }].into();
    wire::ShardOps { shard: SHARD, request: REQUEST, after, ops: ops().into() }
}

fn version(payload: Option<&[u8]>, expiry: Option<Millis>) -> StateVersion {
    let (dot, time) = (Dot::new(actor(1), 44), HybridTime::at(NOW));
    StateVersion { dot, time, expiry, payload: payload.map(Box::from) }
}

fn sample(kind: Kind) -> Message {
    let (shard, request, session, horizon) = (SHARD, REQUEST, SESSION, NOW);
    let (digest, element_count) = (DIGEST, 300);
    match kind {
        Kind::Hello => Message::Hello(Hello {
            versions: ProtocolRange::of_release(ProtocolVersion(1)),
            cluster: ClusterId(0x1122_3344_5566_7788),
            node: NodeId(5),
            incarnation: Incarnation(6),
            challenge: Challenge(*b"0123456789abcdef"),
            proof: Proof(0x99aa_bbcc_ddee_ff00),
        }),
        Kind::Refused => {
            Message::Refused { request, reason: Reason::NotOwner, text: "no".to_owned() }
        }
        Kind::Gossip => Message::Gossip(Box::from(*b"gossip")),
        Kind::Heartbeat => Message::Heartbeat(Box::from(*b"claim")),
        Kind::Busy => Message::Busy,
        Kind::Primaries => Message::Primaries(Box::from(*b"mine")),
        Kind::Receipts => Message::Receipts(Box::from(*b"mine")),
        Kind::Held => Message::Held(Box::from(*b"held")),
        Kind::Proposal => {
            Message::Proposal { step: Box::from(*b"step"), series: request, parts: [part()].into() }
        }
        Kind::Inquiry => Message::Inquiry(Box::from(*b"mine")),
        Kind::Clients => {
            let (kind, origin) = (api::ChangeKind::Set, Some((NodeId(2), 9)));
            let changes =
                vec![api::KeyChange { keyspace: Keyspace(1), key: b"key".into(), kind, origin }];
            wire::ClientMessage::Changed { number: 7, read: None, changes }.into()
        }
        Kind::Forward => {
            Message::Forward { request, user: api::UserTag(9), bytes: Box::from(*b"GET") }
        }
        Kind::Taken => Message::Taken { request },
        Kind::Forwarded => Message::Forwarded { request, bytes: Box::from(*b"nil") },
        Kind::StatusRequest => Message::StatusRequest { request, bytes: Box::from(*b"you?") },
        Kind::StatusResponse => Message::StatusResponse { request, bytes: Box::from(*b"{}") },
        Kind::Unit => {
            let origin = Some(NodeId(5));
            Message::Unit(wire::Unit { origin, path: wire::Path::Backlog, ..part().into() })
        }
        Kind::Piece => Message::Piece { transaction: request, count: 2, part: part() },
        Kind::Subscribe => {
            let sealed = SealedPart::Hash(0x0102_0304_0506_0708);
            let query = OpsRequest { applied: clock(), sealed, horizon, is_ordered: false };
            let shards = vec![wire::ShardQuery { shard, query }];
            let skip = vec![NodeId(6), NodeId(300)];
            Message::Subscribe(wire::Subscription {
                stream: STREAM,
                last_shard: shard,
                skip,
                shards,
            })
        }
        Kind::Frame => {
            let (end, truncated, parts) = (wire::PageEnd::Mark, part().after, [part()].into());
            let payload =
                wire::Payload::Page(wire::LogPage { end, unordered_at: NOW, truncated, parts });
            Message::Frame(
                wire::StreamFrame { stream: STREAM, number: 7, receipt: 300, payload }.into(),
            )
        }
        Kind::Credit => Message::Credit(wire::Credit {
            stream: STREAM,
            arrived_count: 8,
            taken_count: 6,
            receipt: 300,
            arrived_ms: 1_000,
            demand: wire::Demand::Probe,
        }),
        Kind::Invitation => Message::Invitation(vec![shard]),
        Kind::Applied => Message::Applied(part().after.into_iter().collect()),
        Kind::Acknowledged => Message::Acknowledged { shard, request, outcome: Outcome::Busy },
        Kind::RootDigest => {
            let now = HybridTime::at(LATER).next();
            Message::RootDigest { now, root: RootHash(0x0102_0304_0506_0708), is_ordered: true }
        }
        Kind::ShardDigests => {
            let hash = |shard| ShardHash { shard: ShardId(shard), hash: ClockHash::of(0xa1b2) };
            let shards = [0, 1, 513].map(hash).to_vec();
            Message::ShardDigests { now: HybridTime::at(NOW), shards }
        }
        Kind::OpsRequest => {
            let sealed = SealedPart::Hash(0x0102_0304_0506_0708);
            let query = OpsRequest { applied: clock(), sealed, horizon, is_ordered: true };
            Message::OpsRequest { shard, request, query }
        }
        Kind::KeyOpsRequest => {
            let sealed = SealedPart::Hash(0x0102_0304_0506_0708);
            let query = OpsRequest { applied: clock(), sealed, horizon, is_ordered: true };
            let (keyspace, key) = (Keyspace(1), b"key".as_slice().into());
            let keys = vec![KeySum { keyspace, key, depth: 2, digest, read: vec![7] }];
            let (repair, timeout_ms) = (Repair::First, 2_000);
            Message::KeyOpsRequest { shard, request, repair, timeout_ms, keys, query }
        }
        Kind::OpsResponse => {
            let oldest = Some(HybridTime::at(NOW));
            let sealed = Some(sealed());
            let response = OpsResponse::Dots { dots: clock(), oldest, horizon, sealed };
            Message::OpsResponse { shard, request, response }
        }
        Kind::SnapshotRequest => Message::SnapshotRequest { shard, request },
        Kind::SnapshotOpened => {
            Message::SnapshotOpened { shard, request, session, state: (*b"state").into() }
        }
        Kind::CellsRequest => {
            let after = Some(register(b"key"));
            let (detail, budget) = (Detail::Values, 65_536);
            let (first, last) = (1 << 60, (1 << 61) - 1);
            let query = CellsRequest { first, last, after, detail, budget };
            Message::CellsRequest { shard, request, query }
        }
        Kind::PageRequest => {
            Message::PageRequest { shard, session, number: 300, omitted: [5].into() }
        }
        Kind::HashesRequest => Message::HashesRequest { shard, session, number: 300 },
        Kind::PageHashes => Message::PageHashes { shard, session, number: 300, hashes: [7].into() },
        Kind::FarSync => Message::FarSync { shard, state: wire::shard::FarSync::Installed },
        Kind::FarBacklog => Message::FarBacklog { stream: STREAM, has_all: true },
        Kind::Page => {
            Message::Page { shard, session, number: 300, is_last: true, rows: (*b"rows").into() }
        }
        Kind::SnapshotClosed => Message::SnapshotClosed { shard, session, is_damaged: true },
        Kind::SnapshotRefused => Message::SnapshotRefused { shard, session: Some(session) },
        Kind::TreeRequest => {
            let query =
                WalkRequest::Nodes(vec![NodeRef::ROOT, NodeRef::from_bits(0x0200_00ff).unwrap()]);
            Message::TreeRequest { shard, request, query }
        }
        Kind::TreeResponse => {
            let sums = vec![[Fingerprint(0x0a0b); FANOUT]];
            let response = WalkResponse::Children { depth: Depth::new(2).unwrap(), sums };
            Message::TreeResponse { shard, request, response }
        }
        Kind::Summary => {
            let summary = Summary { clock: clock(), horizon, digest, element_count };
            Message::Summary { shard, request, summary }
        }
        Kind::Reinstate => {
            let version = version(Some(b"value"), None);
            let reinstate = Reinstate { clock: clock(), cell: register(b"key"), version };
            Message::Reinstate { shard, request, reinstate }
        }
        Kind::SummaryResponse => {
            let comparison = Comparison::ClocksDiffer { horizon };
            Message::SummaryResponse { shard, request, comparison }
        }
        Kind::VersionList => {
            let held = StateCell {
                cell: register(b"key"),
                versions: vec![version(None, Some(LATER))],
                gone: Dots::new(),
            };
            let (next, cells) = (Some(register(b"key")), vec![held]);
            Message::VersionList {
                shard,
                request,
                list: VersionList { clock: clock(), horizon, next, cells },
            }
        }
        Kind::ReinstateRequest => {
            let versions =
                vec![LostVersion { cell: register(b"key"), dot: Dot::new(actor(1), 44) }];
            Message::ReinstateRequest { shard, request, versions }
        }
        Kind::Hints => Message::Hints { shard, request, target: NodeId(6), ops: ops().into() },
        Kind::Sealing => {
            let sealing = Sealing::Allow { actor: actor(9), ballot: 12, counters: counters() };
            Message::Sealing { shard, request, sealing }
        }
    }
}

#[test]
fn every_kind_matches_its_golden_bytes() {
    let (mut encoder, mut decoder) = (encoder(), Decoder::new());
    let mut text = String::new();
    for kind in Kind::ALL {
        let message = sample(kind);
        let bytes = encoded(&mut encoder, &message);
        assert_eq!(decoder.message(&frame(&bytes)), Ok(message));
        writeln!(text, "{kind:?}").unwrap();
        for line in bytes.chunks(32) {
            let hex: String = line.iter().map(|byte| format!(" {byte:02x}")).collect();
            writeln!(text, " {hex}").unwrap();
        }
    }
    assert_eq!(text, GOLDEN, "the protocol has changed; it is now:\n{text}");
}

/// The names and frames in a text like [`GOLDEN`].
fn frames(text: &str) -> Vec<(&str, Vec<u8>)> {
    let mut frames: Vec<(&str, Vec<u8>)> = Vec::new();
    for word in text.split_whitespace() {
        match u8::from_str_radix(word, 16) {
            Ok(byte) => frames.last_mut().unwrap().1.push(byte),
            Err(_) => frames.push((word, Vec::new())),
        }
    }
    assert!(frames.len() > 30);
    frames
}

#[test]
fn of_earlier_releases_only_the_handshake_is_read() {
    check_refused(OF_0_1, ProtocolVersion(1));
    check_refused(OF_0_2, ProtocolVersion(2));
}

fn check_refused(messages: &str, found: ProtocolVersion) {
    let supported = ProtocolRange::SUPPORTED;
    for (name, bytes) in frames(messages) {
        if ["Hello", "Refused", "Busy"].contains(&name) {
            let frame = frame(&bytes);
            assert_eq!(Decoder::new().message(&frame), Ok(sample(frame.kind)), "{name}");
        } else {
            let refusal = WireError::Version { found, supported };
            assert_eq!(scan(&bytes, FrameLimit::USUAL), Err(refusal), "{name}");
        }
    }
}

#[test]
fn rare_variants_match_their_golden_bytes() {
    let check = |message: Message, expected: &str| {
        let bytes = encoded(&mut encoder(), &message);
        let body: String = bytes[6..].iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(body, expected, "{message:?}");
    };
    let (shard, request) = (ShardId(1), RequestId(2));
    let response = |response| Message::OpsResponse { shard, request, response };
    check(response(OpsResponse::SnapshotNeeded), "010201");
    check(response(OpsResponse::SnapshotOffered), "010205");
    check(response(OpsResponse::SealedNeeded), "010202");
    let (dots, horizon) = (Clock::new(), Millis(5));
    check(
        response(OpsResponse::Dots { dots, oldest: None, horizon, sealed: None }),
        "010203050000",
    );
    let query = WalkRequest::Open { root: Digest(DIGEST), count: 300 };
    let digest = "000102030405060708090a0b0c0d0e0f";
    check(Message::TreeRequest { shard, request, query }, &format!("010200{digest}ac02"));
    let response = |response| Message::TreeResponse { shard, request, response };
    check(response(WalkResponse::Same), "010200");
    check(response(WalkResponse::Shallow { depth: Depth::MIN }), "01020201");
    let sealing = |sealing| Message::Sealing { shard, request, sealing };
    let (actor, ballot, counters) = (Actor::from_bits(0x0102_0304), 5, Counters::up_to(6));
    let full_actor = "00000403020100000000";
    check(sealing(Sealing::Freeze { actor, ballot }), &format!("010200{full_actor}05"));
    let frozen = Sealing::Frozen { actor, ballot, counters: counters.clone() };
    check(sealing(frozen), &format!("010201{full_actor}0518"));
    check(sealing(Sealing::Complete { actor, ballot }), &format!("010203{full_actor}05"));
    check(sealing(Sealing::Seal { actor, counters }), &format!("010204{full_actor}18"));
    let query = OpsRequest {
        applied: Clock::new(),
        sealed: SealedPart::Whole(Sealed::default()),
        horizon: Millis(300),
        is_ordered: true,
    };
    check(Message::OpsRequest { shard, request, query }, "01020100ac020100");
    let compared = |comparison| Message::SummaryResponse { shard, request, comparison };
    check(compared(Comparison::Equal), "010200");
    check(compared(Comparison::EqualWithLosses), "010201");
    check(compared(Comparison::Different), "010203");
    check(compared(Comparison::Unable), "010204");
    let outcome = Outcome::Applied;
    check(Message::Acknowledged { shard, request, outcome }, "010200");
}
