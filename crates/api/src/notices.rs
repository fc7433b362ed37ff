//! What the clients of one node cause for the clients of others, apart from changes of keys.

use cells::{KeyAddress, Keyspace};
use codec::{coded_enum, coded_struct};

/// The kind of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ChannelKind {
    /// A channel by its name.
    Channel,
    /// All channels that match a pattern.
    Pattern,
    /// A shard channel; these have their own namespace.
    Shard,
}
coded_enum!(ChannelKind { 0 => Channel, 1 => Shard, 2 => Pattern });

/// A published message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publication {
    /// `Channel` or `Shard`.
    pub kind: ChannelKind,
    /// The channel.
    pub channel: Vec<u8>,
    /// The message body.
    pub payload: Vec<u8>,
}
coded_struct!(Publication { kind, channel, payload });

impl Publication {
    /// Returns about how many bytes it takes in memory.
    #[must_use]
    pub const fn size(&self) -> usize {
        size_of::<Self>() + self.channel.len() + self.payload.len()
    }
}

/// How many clients of a node have a subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscriberCount {
    /// What the name means.
    pub kind: ChannelKind,
    /// The channel or the pattern.
    pub name: Vec<u8>,
    /// 0 once the last has left.
    pub count: usize,
}
coded_struct!(SubscriberCount { kind, name, count });

/// A key that a client is blocked on.
pub type BlockedKey = (Keyspace, Vec<u8>);

/// A key that may now have data, and which waiters to wake.
pub type ReadyKey = (BlockedKey, Wakes);

/// Which waiters a key wakes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wakes {
    /// The oldest waiter, because only one client can pop an element.
    First,
    /// All waiters, because every reader and group may read a stream entry.
    All,
    /// All waiters on this node; the other nodes have been notified.
    AllHere,
    /// The waiters on this node, unless a wake-up reaches them first; for the empty key, all.
    Soon,
}
coded_enum!(Wakes { 0 => First, 1 => All, 2 => AllHere, 3 => Soon });

/// Stands for a blocked key at other nodes, so that its length costs them nothing. A collision
/// wakes a client in vain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyHash(u64);
coded_struct!(KeyHash { 0 });

impl KeyHash {
    /// Hashes a key.
    #[must_use]
    pub fn of((keyspace, key): &BlockedKey) -> Self {
        Self(KeyAddress { keyspace: *keyspace, key }.hash())
    }
}

/// A script that has exceeded `busy-reply-threshold`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BusyScript {
    /// The function's name, or the script's hash.
    pub name: Vec<u8>,
    /// Who has started it.
    pub user: String,
    /// The beginning of the command that started the script, as one line.
    pub command: Vec<u8>,
    /// Whether it is a function rather than a script.
    pub is_function: bool,
}
coded_struct!(BusyScript { name, user, command, is_function });
