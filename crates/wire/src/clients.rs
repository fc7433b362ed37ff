//! Messages between nodes on behalf of their clients: the payload of [`Message::Clients`].
//!
//! None is answered. A lost one is covered by a retry or by a gap in a sequence, or is missed by
//! subscribers.

use api::{BusyScript, KeyChange, KeyHash, Publication, ReadyKey, SubscriberCount};
use causality::Millis;
use codec::coded_enum;

use crate::message::Message;

/// What a node tells another about its clients, or for the other's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientMessage {
    /// A message for the subscribers of a channel.
    Published(Publication),
    /// Clients of the sender are blocked on keys.
    Blocked {
        /// The keys, each with the time since when its oldest waiter waits.
        keys: Vec<(KeyHash, Millis)>,
        /// The sender repeats this within so many milliseconds.
        lease: Millis,
    },
    /// The receiver's clients that are blocked on a key may retry.
    Ready(ReadyKey),
    /// A script has run at the sender for this many milliseconds, so commands on its keys are
    /// refused. 0 means that it has finished.
    Busy(BusyScript, Millis),
    /// The sender has clients that cache keys, and subscribes to all changes.
    Subscribed {
        /// Whether it has subscribed before.
        is_renewal: bool,
    },
    /// The next part of the sender's stream of changes.
    Changed {
        /// Counts these messages to the receiver, so that it notices a gap.
        number: u64,
        /// A client of the receiver, with keys that it has read and may cache.
        read: Option<(u64, Vec<Vec<u8>>)>,
        /// The changes, in order.
        changes: Vec<KeyChange>,
    },
    /// By shard, the keys that were used at the sender lately, as its replica has encoded them.
    Used(Vec<(u16, Vec<u8>)>),
    /// The sender is about to close its ports, so no client should be sent to it.
    Stopping,
    /// Changes to the sender's counts of subscribers.
    Subscribers {
        /// Names this message.
        number: u64,
        /// The message that it follows; `None` if all earlier counts are void.
        previous: Option<u64>,
        /// The new counts.
        counts: Vec<SubscriberCount>,
    },
    /// Answers [`Self::Subscribers`].
    SubscribersTaken {
        /// That message's number.
        number: u64,
        /// Whether one before it is missing, so that all counts must be sent again.
        has_gap: bool,
    },
}
coded_enum!(ClientMessage {
    1 => Published(publication),
    2 => Blocked { keys, lease },
    3 => Ready(key),
    4 => Busy(script, took),
    5 => Subscribed { is_renewal },
    6 => Changed { number, read, changes },
    7 => Used(reports),
    8 => Stopping,
    9 => Subscribers { number, previous, counts },
    10 => SubscribersTaken { number, has_gap },
});

impl ClientMessage {
    /// Returns about how many bytes it takes.
    #[must_use]
    pub fn size(&self) -> usize {
        match self {
            Self::Published(one) => one.channel.len() + one.payload.len(),
            Self::Blocked { keys, .. } => size_of_val(&keys[..]),
            Self::Ready(((_, key), _)) => key.len(),
            Self::Busy(script, _) => script.command.len(),
            Self::Subscribed { .. } | Self::Stopping | Self::SubscribersTaken { .. } => 0,
            Self::Subscribers { counts, .. } => counts.iter().map(|one| one.name.len()).sum(),
            Self::Used(reports) => reports.iter().map(|(_, report)| report.len()).sum(),
            Self::Changed { read, changes, .. } => {
                let read = read.iter().flat_map(|(_, keys)| keys).map(Vec::len);
                read.chain(changes.iter().map(KeyChange::size)).sum()
            }
        }
    }
}

impl From<ClientMessage> for Message {
    fn from(message: ClientMessage) -> Self {
        Self::Clients(message)
    }
}
