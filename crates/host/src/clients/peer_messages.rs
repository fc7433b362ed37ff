//! Messages between nodes on behalf of clients: published messages, blocked keys, wake-ups and
//! invalidations.
//!
//! They are sent as requests that expect no reply. A lost message is covered by a retry, or is
//! missed by subscribers; malformed ones are ignored.

use causality::Millis;
use codec::{Coded, coded_enum};
use redis::{BusyScript, KeyHash, Publication, ReadyKey};
use wire::{Message, RequestId};

use super::invalidations::Invalidation;

/// The first byte of these messages; requests that expect a reply are JSON and never begin with it.
pub(crate) const PEER_MESSAGE_TAG: u8 = 1;

const SUBSCRIBED: u8 = 12;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PeerMessage {
    /// A Pub/Sub message.
    Publication(Publication),
    /// Clients of the sender have been blocked on keys, each since the given time. The sender
    /// repeats this within the lease, in milliseconds.
    BlockedKeys(Vec<(KeyHash, Millis)>, Millis),
    /// The receiver's clients blocked on a key may retry.
    ReadyKey(ReadyKey),
    /// A script has run at the sender for this many milliseconds, so commands on its keys are
    /// refused. 0 means that it has finished.
    Busy(BusyScript, Millis),
    /// The sender has clients that cache keys, and subscribes to invalidations.
    Subscribed { is_renewal: bool },
    /// Keys have changed at the sender.
    Changed(Invalidation),
}
coded_enum!(PeerMessage {
    8 => Publication(publication),
    10 => ReadyKey(key),
    11 => Busy(script, took),
    12 => Subscribed { is_renewal },
    13 => Changed(invalidation),
    14 => BlockedKeys(keys, lease),
});

impl PeerMessage {
    /// Wraps this message in a `wire` message.
    pub(crate) fn message(&self) -> Message {
        let bytes = self.encode().into_boxed_slice();
        Message::StatusRequest { request: RequestId(0), bytes }
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = vec![PEER_MESSAGE_TAG];
        self.put(&mut out);
        out
    }

    /// Returns whether a subscription is a renewal; `None` for any other message.
    pub(crate) fn subscription(bytes: &[u8]) -> Option<bool> {
        let read =
            bytes.starts_with(&[PEER_MESSAGE_TAG, SUBSCRIBED]).then(|| Self::decode(bytes))??;
        Some(read == Self::Subscribed { is_renewal: true })
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        Self::from_bytes(bytes.strip_prefix(&[PEER_MESSAGE_TAG])?).ok()
    }
}

#[cfg(test)]
mod tests {
    use cells::Keyspace;
    use redis::{Kind, Wakes};

    use super::*;

    #[test]
    fn peer_messages_round_trip() {
        let (channel, payload) = (b"news".to_vec(), b"\r\n\0".to_vec());
        let key = (Keyspace(3), b"jobs".to_vec());
        let all = [
            PeerMessage::Publication(Publication {
                kind: Kind::Channel,
                channel: channel.clone(),
                payload,
            }),
            PeerMessage::Publication(Publication {
                kind: Kind::Shard,
                channel,
                payload: Vec::new(),
            }),
            PeerMessage::BlockedKeys(vec![(KeyHash::of(&key), Millis(7))], Millis(3_000)),
            PeerMessage::ReadyKey((key.clone(), Wakes::First)),
            PeerMessage::ReadyKey((key, Wakes::AllHere)),
            PeerMessage::Busy(
                BusyScript { name: b"f".to_vec(), command: b"fcall f".to_vec(), is_function: true },
                Millis(8),
            ),
        ];
        for peer_message in all {
            let bytes = peer_message.encode();
            assert_eq!(PeerMessage::decode(&bytes), Some(peer_message));
            for size in 0..bytes.len() {
                assert_eq!(PeerMessage::decode(&bytes[..size]), None);
            }
        }
        let renewal = PeerMessage::Subscribed { is_renewal: true }.encode();
        assert_eq!(PeerMessage::subscription(&renewal), Some(true));
        let mut unknown = [0; 18];
        unknown[..2].copy_from_slice(&[PEER_MESSAGE_TAG, 99]);
        assert_eq!(PeerMessage::decode(&unknown), None);
    }
}
