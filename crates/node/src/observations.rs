//! Decisions that the simulator checks where they are made, and not only by their consequences.
//!
//! A node records them only after [`Node::record_observations`](crate::Node::record_observations),
//! and never reads them.

use causality::{Dot, Millis, NodeId};
use cells::{KeyAddress, Keyspace};

use crate::context::Context;
use crate::event::KeyOf;
use crate::losses::LossKind;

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
    /// The node has dropped a hint, because its owner has acknowledged the replay.
    HintSettled {
        /// The owner.
        owner: NodeId,
        /// The shard of the operation.
        shard: u16,
        /// The operation.
        dot: Dot,
    },
    /// The node has counted a loss.
    Lost {
        /// Its kind.
        kind: LossKind,
        /// The key; empty if it cannot be named.
        key: KeyOf,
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
}

/// Why the reaper rules out a renewal that it has not seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReapingGrounds {
    /// It has the writes of a majority of each datacenter up to the deadline.
    MajoritiesHeard,
    /// The key was born after the owners that are away were cut off.
    BornInOutage,
    /// It does not: a disk is low, and the user has set an eviction policy.
    LowDisk,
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
