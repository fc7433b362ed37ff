//! Decisions that the simulator checks where they are made, and not only by their consequences.
//!
//! A node records them only after [`Node::record_observations`](crate::Node::record_observations),
//! and never reads them.

use causality::Millis;
use cells::{KeyAddress, Keyspace};

use crate::context::Context;

/// One decision of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Observation {
    /// A follower has made a `Held`, which may leave once the log is flushed up to `log_end`.
    Held {
        /// The body of the message.
        bytes: Box<[u8]>,
        /// The end of the log when the message was made.
        log_end: u64,
    },
    /// Background work has removed a key, or a part of a key.
    Removed {
        /// The keyspace of the key.
        keyspace: Keyspace,
        /// The key.
        key: Vec<u8>,
        /// Why the node has removed it.
        cause: RemovalCause,
    },
}

/// Why background work has removed something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalCause {
    /// The key has expired.
    Expired {
        /// The deadline that this node knows, in cluster time.
        deadline: Millis,
        /// Why the node rules out a renewal that it has not seen.
        grounds: ReapingGrounds,
    },
    /// The node is above `maxmemory`.
    Evicted {
        /// The size of its data, in bytes.
        data_size: u64,
    },
    /// A counter's entry or floor counts nothing any more.
    Spent {
        /// Whether the replica had every operation that precedes those it has.
        is_ordered: bool,
    },
}

/// Why the reaper rules out a renewal that it has not seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReapingGrounds {
    /// It has the writes of every datacenter up to the deadline.
    EveryoneHeard,
    /// The key was written after the datacenters that are away were cut off.
    WrittenInOutage,
    /// It does not: the node lacks memory or disk space.
    NoRoom,
}

impl Context {
    /// Records an observation, if the driver has asked for them.
    #[inline]
    pub(crate) fn observe(&mut self, observation: impl FnOnce(&Self) -> Observation) {
        if self.observations.is_some() {
            let observation = observation(self);
            self.observations.get_or_insert_default().push(observation);
        }
    }

    /// Records a removal by background work.
    #[inline]
    pub(crate) fn observe_removal(&mut self, key: KeyAddress<'_>, cause: RemovalCause) {
        self.observe(|_| Observation::Removed {
            keyspace: key.keyspace,
            key: key.key.to_vec(),
            cause,
        });
    }
}
