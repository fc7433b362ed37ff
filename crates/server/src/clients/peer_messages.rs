//! Messages between nodes on behalf of clients: published messages, blocked keys, wake-ups and
//! invalidations.
//!
//! ```text
//! 1 | kind 1 B | keyspace 4 B LE | moment 8 B LE | size of the name 4 B LE | name | payload
//! ```
//!
//! They are sent as requests that expect no reply. A lost message is covered by a retry, or is
//! missed by subscribers; malformed ones are ignored.

use causality::Millis;
use cells::Keyspace;
use codec::Coded;
use redis::{BlockedKey, BusyScript, Kind, Publication, ReadyKey, Wakes};
use wire::{Message, RequestId};

use super::invalidations::Invalidation;

/// The first byte of these messages; requests that expect a reply are JSON and never begin with it.
pub(crate) const PEER_MESSAGE_TAG: u8 = 1;

const SUBSCRIBED: u8 = 6;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PeerMessage {
    /// A Pub/Sub message.
    Publication(Publication),
    /// A client of the sender has been blocked on a key since the given time.
    BlockedKey(BlockedKey, Millis),
    /// The receiver's clients blocked on a key may retry.
    ReadyKey(ReadyKey),
    /// A script has run at the sender for this many milliseconds, so commands on its keys are
    /// refused. 0 means that it has finished.
    Busy(BusyScript, Millis),
    /// Clients of the sender cache keys.
    Subscribed { is_renewal: bool },
    /// Keys have changed at the sender.
    Changed(Invalidation),
}

impl PeerMessage {
    /// Wraps it in a peer message.
    pub(crate) fn message(&self) -> Message {
        let bytes = self.encode().into_boxed_slice();
        Message::StatusRequest { request: RequestId(0), bytes }
    }

    fn encode(&self) -> Vec<u8> {
        let none: &[u8] = &[];
        let coded;
        let (kind, keyspace, moment, name, payload) = match self {
            Self::Publication(Publication { kind: Kind::Shard, channel, payload }) => {
                (1, 0, 0, channel, payload.as_slice())
            }
            Self::Publication(Publication { channel, payload, .. }) => {
                (0, 0, 0, channel, payload.as_slice())
            }
            Self::Subscribed { is_renewal } => {
                (SUBSCRIBED, 0, u64::from(*is_renewal), &Vec::new(), none)
            }
            Self::Changed(notice) => {
                coded = notice.to_bytes();
                (7, 0, 0, &coded, none)
            }
            Self::BlockedKey((keyspace, key), since) => (2, keyspace.0, since.0, key, none),
            Self::ReadyKey(((keyspace, key), Wakes::First)) => (3, keyspace.0, 0, key, none),
            Self::ReadyKey(((keyspace, key), _)) => (5, keyspace.0, 0, key, none),
            Self::Busy(BusyScript { name, command, is_function }, took) => {
                (4, u32::from(*is_function), took.0, name, command.as_slice())
            }
        };
        let size = u32::try_from(name.len()).expect("names are bounded by requests");
        let mut out = vec![PEER_MESSAGE_TAG, kind];
        out.extend_from_slice(&keyspace.to_le_bytes());
        out.extend_from_slice(&moment.to_le_bytes());
        out.extend_from_slice(&size.to_le_bytes());
        out.extend_from_slice(name);
        out.extend_from_slice(payload);
        out
    }

    /// Returns whether a subscription is a renewal; `None` for any other message.
    pub(crate) fn subscription(bytes: &[u8]) -> Option<bool> {
        let read =
            bytes.starts_with(&[PEER_MESSAGE_TAG, SUBSCRIBED]).then(|| Self::decode(bytes))??;
        Some(read == Self::Subscribed { is_renewal: true })
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (&[PEER_MESSAGE_TAG, kind], rest) = bytes.split_first_chunk()? else { return None };
        let (keyspace, rest) = rest.split_first_chunk()?;
        let (moment, rest) = rest.split_first_chunk()?;
        let (size, rest) = rest.split_first_chunk()?;
        let size = usize::try_from(u32::from_le_bytes(*size)).ok()?;
        let (name, payload) = rest.split_at_checked(size)?;
        let (name, payload) = (name.to_vec(), payload.to_vec());
        let key = (Keyspace(u32::from_le_bytes(*keyspace)), name.clone());
        match kind {
            0 => {
                Some(Self::Publication(Publication { kind: Kind::Channel, channel: name, payload }))
            }
            1 => Some(Self::Publication(Publication { kind: Kind::Shard, channel: name, payload })),
            2 => Some(Self::BlockedKey(key, Millis(u64::from_le_bytes(*moment)))),
            3 => Some(Self::ReadyKey((key, Wakes::First))),
            5 => Some(Self::ReadyKey((key, Wakes::AllHere))),
            4 => {
                let is_function = key.0.0 > 0;
                let script = BusyScript { name, command: payload, is_function };
                Some(Self::Busy(script, Millis(u64::from_le_bytes(*moment))))
            }
            SUBSCRIBED => Some(Self::Subscribed { is_renewal: u64::from_le_bytes(*moment) > 0 }),
            7 => Invalidation::from_bytes(&name).ok().map(Self::Changed),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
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
            PeerMessage::BlockedKey(key.clone(), Millis(7)),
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
            for size in 0..18 {
                assert_eq!(PeerMessage::decode(&bytes[..size]), None);
            }
        }
        let mut unknown = [0; 18];
        unknown[..2].copy_from_slice(&[PEER_MESSAGE_TAG, 9]);
        assert_eq!(PeerMessage::decode(&unknown), None);
    }
}
