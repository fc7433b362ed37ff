//! Tests that what the messages of every release carry is still read.

use api::hexadecimal;
use codec::Coded;

/// Lines of a kind of message and a payload, from real links.
const CARRIED: [&str; 1] =
    [include_str!("../../../tests/compatibility/releases/0.1.0/carried.txt")];

/// Checks that each payload of this kind decodes, with nothing lost.
pub(crate) fn check_carried<T: Coded>(kind: &str) {
    for text in CARRIED {
        let lines = text.lines().filter_map(|line| line.strip_prefix(kind)?.strip_prefix(' '));
        let payloads: Vec<Vec<u8>> = lines.map(|hex| hexadecimal::parse(hex).unwrap()).collect();
        assert!(!payloads.is_empty());
        for bytes in payloads {
            assert_eq!(T::from_bytes(&bytes).map(|read| read.to_bytes()), Ok(bytes));
        }
    }
}

#[test]
fn the_control_messages_of_every_release_are_read() {
    check_carried::<wire::ControlMessage>("Gossip");
}
