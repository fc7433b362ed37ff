//! Gossip messages and estimates of their size.
//!
//! One exchange, started by A; nothing but hashes travels while two nodes agree:
//!
//! ```text
//!   A                                    B
//!   | -- Hash { hash } ----------------> |   equal: done, O(1) bytes
//!   | <- Syn { hash, page } ------------ |   different: B lists what it holds
//!   | -- SynAck { deltas, wanted } ----> |   A gives what B lacks, asks for what A lacks
//!   | <- Ack { deltas } ---------------- |
//! ```
//!
//! The estimates assume fixed-width integers; [`crate::format`] uses varints, and sends less.

use std::sync::Arc;

use causality::NodeId;

use crate::ids::{ClusterHash, Heartbeat, Identity, Incarnation, ProbeId, StateHash, Version};

/// Accusers named by one suspicion at most.
pub const ACCUSER_COUNT_MAX: usize = 8;

const IDENTITY_BYTES: usize = 4 + 8;
pub(crate) const HEADER_BYTES: usize = 8 + IDENTITY_BYTES + 8 + 8 + 2 + 1;
/// The size of the largest body without its lists: hash, counts and range.
pub(crate) const BODY_FIXED_BYTES_MAX: usize = 32;
pub(crate) const DIGEST_BYTES: usize = IDENTITY_BYTES + 8 + 8;
pub(crate) const DELTA_FIXED_BYTES: usize = IDENTITY_BYTES + 1 + 4 * 8 + 2;
/// Two lengths, a version, and a reserved byte.
pub(crate) const ENTRY_FIXED_BYTES: usize = 2 + 4 + 8 + 1;
const RUMOR_FIXED_BYTES: usize = IDENTITY_BYTES + 8 + 1 + 8;
pub(crate) const RUMOR_BYTES_MAX: usize = RUMOR_FIXED_BYTES + 4 * ACCUSER_COUNT_MAX;

/// A short name in a node's own map.
pub type Key = Arc<str>;

/// Opaque bytes; gossip never looks inside.
pub type Value = Arc<[u8]>;

/// One message, from one node to one other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The cluster of the sender.
    pub cluster: ClusterHash,
    /// The sender.
    pub sender: Identity,
    /// The sender's incarnation: every message refutes older claims about it.
    pub incarnation: Incarnation,
    /// The number of rounds that the sender has run; shows that it is alive.
    pub heartbeat: Heartbeat,
    /// Piggybacked liveness updates.
    pub rumors: Vec<Rumor>,
    /// What the message is for.
    pub body: Body,
}

/// What a message is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// Opens an exchange.
    Hash {
        /// The hash of the sender's records.
        hash: StateHash,
    },
    /// Answers a hash that differed.
    Syn {
        /// The hash of the sender's records.
        hash: StateHash,
        /// Digests of the sender's records.
        page: Page,
    },
    /// Answers a page.
    SynAck {
        /// The writes that the receiver lacks.
        deltas: Vec<Delta>,
        /// The sender's own digests of the records in which it is behind the page.
        wanted: Vec<Digest>,
    },
    /// Answers the wanted digests.
    Ack {
        /// What the receiver asked for.
        deltas: Vec<Delta>,
    },
    /// A direct probe.
    Ping {
        /// To be repeated in the answer.
        probe: ProbeId,
    },
    /// The answer to a ping.
    Pong {
        /// The id from the ping.
        probe: ProbeId,
    },
    /// Asks to ping another node.
    Relay {
        /// To be repeated in the answer.
        probe: ProbeId,
        /// The node to ping.
        target: NodeId,
    },
    /// Answers a relay: the target responded.
    Relayed {
        /// The id from the relay request.
        probe: ProbeId,
        /// The node that answered.
        target: Identity,
        /// The target's incarnation.
        incarnation: Incarnation,
        /// The target's heartbeat.
        heartbeat: Heartbeat,
    },
    /// Answers a relay: the target did not respond in time (Lifeguard's nack).
    Unreached {
        /// The id from the relay request.
        probe: ProbeId,
    },
    /// Carries only rumours, for example so that a suspect can refute.
    Notice,
}

/// How much of one node's map a peer holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    /// The node that owns the map, and its generation.
    pub identity: Identity,
    /// The peer has all writes up to this version.
    pub version: Version,
}

/// Some of a node's digests: all in one range of node ids, plus the most recently changed others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// At most one per node.
    pub digests: Vec<Digest>,
    /// The first id of the range in which *every* record of the sender is listed.
    pub first: NodeId,
    /// The last id of the range; before `first` when the range wraps around.
    pub last: NodeId,
}

impl Page {
    /// Whether `node` is in the range. If so and it is not listed, the sender has no record of it.
    #[must_use]
    pub fn covers(&self, node: NodeId) -> bool {
        if self.first <= self.last {
            self.first <= node && node <= self.last
        } else {
            node >= self.first || node <= self.last
        }
    }
}

/// A run of writes of one node's map, oldest first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delta {
    /// The node that owns the map, and its generation.
    pub identity: Identity,
    /// It continues right after this version, which the receiver must have reached.
    pub base: Version,
    /// After applying the delta, the receiver has all writes up to this version.
    pub through: Version,
    /// The version of the sender; above `through` when the delta was cut to fit the message.
    pub latest: Version,
    /// All that was written after the base and up to `through`, in order of version.
    pub entries: Vec<Entry>,
}

/// One key of a node's map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The name.
    pub key: Key,
    /// The version of the owner's map at which this value was written.
    pub version: Version,
    /// The value.
    pub value: Value,
}

/// A claim about the liveness of one node, passed on for a while.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rumor {
    /// The node it is about.
    pub subject: Identity,
    /// The subject's incarnation; a claim about a later one wins.
    pub incarnation: Incarnation,
    /// What is claimed.
    pub claim: Claim,
}

/// What is claimed of a node; at equal incarnations the later variant wins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The node's own announcement that it is running.
    Alive {
        /// Its heartbeat.
        heartbeat: Heartbeat,
    },
    /// It did not answer.
    Suspect {
        /// The accusing nodes; at most [`ACCUSER_COUNT_MAX`], in order of id.
        accusers: Vec<NodeId>,
    },
    /// It did not refute in time.
    Down,
}

impl Message {
    /// An upper bound of this message's size in bytes, excluding the transport's framing.
    #[must_use]
    pub fn size_estimate(&self) -> usize {
        HEADER_BYTES + sum(&self.rumors, Rumor::size_estimate) + self.body.size_estimate()
    }
}

impl Body {
    /// Bytes this body takes at most.
    #[must_use]
    pub fn size_estimate(&self) -> usize {
        match self {
            Self::Hash { .. } => 8 + 1,
            Self::Syn { page, .. } => 8 + 1 + 4 + 4 + 4 + page.digests.len() * DIGEST_BYTES,
            Self::SynAck { deltas, wanted } => {
                4 + 4 + sum(deltas, Delta::size_estimate) + wanted.len() * DIGEST_BYTES
            }
            Self::Ack { deltas } => 4 + sum(deltas, Delta::size_estimate),
            Self::Ping { .. } | Self::Pong { .. } | Self::Unreached { .. } => 8,
            Self::Relay { .. } => 8 + 4,
            Self::Relayed { .. } => 8 + IDENTITY_BYTES + 8 + 8,
            Self::Notice => 0,
        }
    }
}

impl Delta {
    /// Bytes this delta takes at most.
    #[must_use]
    pub fn size_estimate(&self) -> usize {
        DELTA_FIXED_BYTES + sum(&self.entries, Entry::size_estimate)
    }
}

impl Entry {
    /// Bytes this entry takes at most.
    #[must_use]
    pub fn size_estimate(&self) -> usize {
        ENTRY_FIXED_BYTES + self.key.len() + self.value.len()
    }
}

impl Rumor {
    /// Bytes this rumour takes at most.
    #[must_use]
    pub fn size_estimate(&self) -> usize {
        let accusers = match &self.claim {
            Claim::Suspect { accusers } => 4 * accusers.len(),
            Claim::Alive { .. } | Claim::Down => 0,
        };
        RUMOR_FIXED_BYTES + accusers
    }
}

fn sum<T>(items: &[T], size: impl Fn(&T) -> usize) -> usize {
    items.iter().map(size).sum()
}
