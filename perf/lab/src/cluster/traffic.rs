//! Counts gossip traffic in wire bytes: the encoded message plus its frame header.

use gossip::{Body, Message};
use wire::{ControlMessage, HEADER_SIZE};

/// Messages and bytes so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
    /// The bytes of piggybacked rumours.
    pub(crate) rumor_bytes: u64,
    /// The messages with digests or deltas; their bytes exclude rumours.
    pub(crate) exchange_messages: u64,
    pub(crate) exchange_bytes: u64,
}

impl Traffic {
    /// Counts a message and gives it back.
    pub(crate) fn sent(&mut self, message: Message) -> Message {
        let is_exchange = is_exchange(&message.body);
        let (mut message, bytes) = measured(message);
        self.messages += 1;
        self.bytes += bytes;
        let rumors = std::mem::take(&mut message.rumors);
        let bare = if rumors.is_empty() { bytes } else { measured(message.clone()).1 };
        self.rumor_bytes += bytes - bare;
        if is_exchange {
            self.exchange_messages += 1;
            self.exchange_bytes += bare;
        }
        message.rumors = rumors;
        message
    }

    /// The baseline traffic: hashes and probes.
    pub(crate) const fn idle_bytes(&self) -> u64 {
        self.bytes - self.rumor_bytes - self.exchange_bytes
    }
}

/// Whether a message carries digests or deltas.
const fn is_exchange(body: &Body) -> bool {
    match body {
        Body::Syn { .. } | Body::SynAck { .. } | Body::Ack { .. } => true,
        Body::Hash { .. }
        | Body::Ping { .. }
        | Body::Pong { .. }
        | Body::Relay { .. }
        | Body::Relayed { .. }
        | Body::Unreached { .. }
        | Body::Notice => false,
    }
}

fn measured(message: Message) -> (Message, u64) {
    let control = ControlMessage::Rumours(message);
    let bytes = HEADER_SIZE + control.encode().len();
    match control {
        ControlMessage::Rumours(message) => (message, bytes as u64),
        _ => unreachable!("inserted above"),
    }
}
