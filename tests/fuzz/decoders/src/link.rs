//! Fuzzes what a peer may send: frames, messages, and both sides of a walk over hash trees.

use std::num::NonZeroUsize;

use merkle::{
    ChildSums, Depth, Digest, FANOUT, Fingerprint, NodeRef, Tree, Walk, WalkRequest, WalkResponse,
};
use wire::{
    ControlMessage, Decoder, Encoder, Frame, FrameLimit, Kind, Message, ProtocolVersion, Scan, scan,
};

use crate::script::Script;

/// Decodes the body of a message on a fresh link.
pub(crate) fn decode(kind: Kind, body: &[u8]) -> Option<Message> {
    let frame = Frame::plain(kind, body);
    Decoder::new().message(&frame).ok()
}

/// Asserts that a decoded message survives a round trip.
fn assert_round_trip(message: &Message) {
    let limit = FrameLimit::USUAL;
    let mut bytes = Vec::new();
    let mut encoder = Encoder::new(ProtocolVersion::CURRENT, limit);
    encoder.message(message, &mut bytes).expect("no message outgrows the input so far");
    let Ok(Scan::Complete { frame, size }) = scan(&bytes, limit) else {
        panic!("a message is one frame")
    };
    assert_eq!(size, bytes.len());
    assert_eq!(Decoder::new().message(&frame).as_ref(), Ok(message));
}

/// What an archiver and a node say to each other.
pub(crate) fn wire_archive(input: &[u8]) {
    use codec::Coded as _;
    use wire::archive::{Logged, Request, Response};
    if let Ok(request) = Request::from_argument(input) {
        assert_eq!(Request::from_argument(&request.to_argument()), Ok(request));
    }
    if let Ok(response) = Response::from_bytes(input) {
        assert_eq!(Response::from_bytes(&response.to_bytes()), Ok(response));
    }
    for logged in Logged::all(input).flatten() {
        let mut bytes = Vec::new();
        logged.put(&mut bytes);
        assert!(Logged::all(&bytes).eq([Ok(logged)]));
    }
}

/// A stream of frames, the first under the handshake's size limit.
pub(crate) fn wire_stream(input: &[u8]) {
    let mut decoder = Decoder::new();
    let mut limit = FrameLimit::HANDSHAKE;
    let mut rest = input;
    loop {
        match scan(rest, limit) {
            Ok(Scan::Complete { frame, size }) => {
                let Ok(message) = decoder.message(&frame) else { return };
                assert_eq!(message.kind(), frame.kind);
                assert_round_trip(&message);
                limit = FrameLimit::USUAL;
                rest = &rest[size..];
            }
            Ok(Scan::Incomplete { missing }) => return assert!(missing > 0),
            Err(_) => return,
        }
    }
}

/// The body of one message; the first byte selects its kind.
pub(crate) fn wire_message(input: &[u8]) {
    let mut script = Script::new(input);
    let kind = Kind::ALL[usize::from(script.byte()) % Kind::ALL.len()];
    if let Some(message) = decode(kind, script.rest()) {
        assert_round_trip(&message);
    }
}

/// Control messages must survive a round trip.
pub(crate) fn wire_news(input: &[u8]) {
    if let Ok(control) = ControlMessage::decode(input) {
        assert_eq!(ControlMessage::decode(&control.encode()), Ok(control));
    }
}

const ROUNDS_MAX: usize = 200;
const NODES_MAX: NonZeroUsize = NonZeroUsize::new(8).expect("not zero");

/// A tree walk must terminate, whatever the peer sends.
pub(crate) fn merkle_walk(input: &[u8]) {
    let mut script = Script::new(input);
    let mut tree = Tree::for_count(u64::from(script.byte()) * 1000);
    for number in 0..u128::from(script.byte() % 16) {
        tree.add(u64::from_le_bytes(script.array()), Digest(number + 1));
    }
    let mut walk = Walk::new(NODES_MAX);
    let mut taken_count = 0;
    while !script.is_empty() && taken_count < ROUNDS_MAX {
        if let Some(query) = read_request(&mut script) {
            let response = merkle::answer(&mut tree, &query, NODES_MAX);
            assert!(
                response.is_err()
                    || !matches!(&query, WalkRequest::Nodes(nodes) if nodes.is_empty())
            );
        }
        let before = walk.clone();
        match read_response(&mut script, walk.pending_count()) {
            Some(response) if walk.take(&mut tree, &response).is_ok() => taken_count += 1,
            _ => assert_eq!(
                walk.next_request(&tree),
                before.next_request(&tree),
                "a refused answer moved the walk"
            ),
        }
        assert_eq!(walk.is_done(), walk.next_request(&tree).is_none());
    }
    let ranges = walk.take_ranges();
    assert!(ranges.iter().all(|range| range.first <= range.last));
}

fn read_request(script: &mut Script<'_>) -> Option<WalkRequest> {
    let choice = script.byte();
    if choice.is_multiple_of(4) {
        let root = Digest(u128::from_le_bytes(script.array()));
        return Some(WalkRequest::Open { root, count: u64::from(script.byte()) });
    }
    let nodes = (0..choice % 12).map(|_| NodeRef::from_bits(u32::from_le_bytes(script.array())));
    Some(WalkRequest::Nodes(nodes.collect::<Result<_, _>>().ok()?))
}

/// Generates a response, usually for as many nodes as were requested.
fn read_response(script: &mut Script<'_>, pending_count: usize) -> Option<WalkResponse> {
    let [choice, depth, fill] = script.array();
    let depth = Depth::new(depth % 8).ok()?;
    match choice % 8 {
        0 => Some(WalkResponse::Same),
        1 => Some(WalkResponse::Shallow { depth }),
        other => {
            let asked = pending_count.min(NODES_MAX.get());
            let count = if other == 2 { usize::from(fill) } else { asked };
            let mut sums: Vec<ChildSums> = vec![[Fingerprint(0); FANOUT]; count];
            for sums in &mut sums {
                let at = usize::from(script.byte()) % FANOUT;
                sums[at] = Fingerprint(u64::from(fill));
            }
            Some(WalkResponse::Children { depth, sums })
        }
    }
}
