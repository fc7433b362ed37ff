//! Tests that what the nodes of every release said to each other is still read.
//!
//! The golden bytes of `wire` end where a message carries bytes for this crate. These are frames
//! from real links, which `tests/compatibility/record` has kept.

use codec::Coded;
use wire::{ControlMessage, Decoder, FrameLimit, Kind, Message, Scan, scan};

/// Each direction of each link in turn. A direction begins with its handshake.
const LINKS: [&[u8]; 1] = [include_bytes!("../../../tests/compatibility/releases/0.2.0/links")];

fn messages(mut frames: &[u8]) -> Vec<Message> {
    let mut decoder = Decoder::new();
    let mut messages = Vec::new();
    while let Scan::Complete { frame, size } = scan(frames, FrameLimit::default()).unwrap() {
        if frame.kind == Kind::Hello {
            decoder = Decoder::new();
        }
        messages.push(decoder.message(&frame).unwrap());
        frames = &frames[size..];
    }
    assert!(frames.is_empty());
    messages
}

/// Checks that the bytes which `carried` picks from the messages decode, with nothing lost.
pub(crate) fn check_carried<T: Coded>(carried: fn(Message) -> Option<Box<[u8]>>) {
    for frames in LINKS {
        let payloads: Vec<_> = messages(frames).into_iter().filter_map(carried).collect();
        assert!(!payloads.is_empty());
        for bytes in payloads {
            assert_eq!(T::from_bytes(&bytes).map(|read| read.to_bytes()), Ok(bytes.into()));
        }
    }
}

#[test]
fn the_control_messages_of_every_release_are_read() {
    check_carried::<ControlMessage>(|message| match message {
        Message::Gossip(bytes) => Some(bytes),
        _ => None,
    });
    let is_rumour = |message: &Message| {
        let Message::Gossip(bytes) = message else { return false };
        matches!(ControlMessage::from_bytes(bytes), Ok(ControlMessage::Rumours(_)))
    };
    assert!(LINKS.iter().all(|frames| messages(frames).iter().any(is_rumour)));
}
