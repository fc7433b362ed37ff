//! The settings of a gossiping node: intervals, counts and bounds, checked once at startup.
//!
//! Bounds on keys and values should be equal in a whole cluster: a record above the bounds of its
//! receiver is refused there.

use thiserror::Error;

use crate::ids::{ClusterHash, Millis};
use crate::message;

/// Larger messages are dropped, whatever the sender's settings.
pub const MESSAGE_BYTES_HARD_MAX: usize = 1 << 20;

/// How a node gossips. [`Config::new`] gives the defaults; all fields may be changed.
#[derive(Clone, Debug)]
pub struct Config {
    /// The cluster's id; messages from other clusters are dropped.
    pub cluster: ClusterHash,

    /// Time between two rounds.
    pub round_interval: Millis,
    /// How many random peers a round contacts.
    pub fanout: usize,

    /// Time between two probes, each of one peer; also the total time that a probe may take.
    pub probe_interval: Millis,
    /// How long to wait for a direct answer before asking other peers to probe too.
    pub probe_timeout: Millis,

    /// The shortest suspicion: base + per doubling * log2(nodes).
    pub suspicion_base: Millis,
    /// See [`Config::suspicion_base`].
    pub suspicion_per_doubling: Millis,

    /// The maximum size of a message that is sent.
    pub message_bytes_max: usize,
    /// The maximum number of rumours piggybacked on a message.
    pub rumor_count_max: usize,

    /// The maximum number of known peers.
    pub node_count_max: usize,
    /// How many removed nodes are remembered; 4 bytes each, for ever, because ids are not reused.
    pub removed_count_max: usize,
    /// How many keys a node may write.
    pub key_count_max: usize,
    /// The longest key.
    pub key_bytes_max: usize,
    /// The longest value.
    pub value_bytes_max: usize,
}

impl Config {
    /// The defaults for a cluster.
    #[must_use]
    pub const fn new(cluster: ClusterHash) -> Self {
        Self {
            cluster,
            round_interval: Millis(1_000),
            fanout: 3,
            probe_interval: Millis(1_000),
            probe_timeout: Millis(500),
            suspicion_base: Millis(4_200),
            suspicion_per_doubling: Millis(100),
            message_bytes_max: 16 << 10,
            // Under heavy loss there is a rumour about every node, and the one that refutes a
            // failure must not be delayed. They take a quarter of a message, when there are any.
            rumor_count_max: 64,
            node_count_max: 8_192,
            removed_count_max: 1 << 16,
            key_count_max: 64,
            key_bytes_max: 64,
            value_bytes_max: 2 << 10,
        }
    }

    /// Checks that the settings fit each other.
    ///
    /// # Errors
    /// Names the first invalid setting.
    pub const fn check(&self) -> Result<(), ConfigError> {
        if self.round_interval.0 == 0 || self.probe_interval.0 == 0 {
            return Err(ConfigError::IntervalZero);
        }
        if self.probe_timeout.0 == 0 || self.probe_timeout.0 >= self.probe_interval.0 {
            return Err(ConfigError::ProbeTimeout);
        }
        if self.fanout == 0 || self.node_count_max == 0 || self.key_count_max == 0 {
            return Err(ConfigError::CountZero);
        }
        if self.message_bytes_max > MESSAGE_BYTES_HARD_MAX {
            return Err(ConfigError::MessageTooLarge);
        }
        if self.message_bytes_max < self.message_bytes_min() {
            return Err(ConfigError::MessageTooSmall { bytes_min: self.message_bytes_min() });
        }
        Ok(())
    }

    /// The bytes left for deltas and digests after the header and rumours.
    pub(crate) const fn body_bytes_max(&self) -> usize {
        self.message_bytes_max - self.overhead_bytes_max()
    }

    const fn overhead_bytes_max(&self) -> usize {
        // One extra rumour: a claim about the receiver does not count against the limit.
        message::HEADER_BYTES
            + message::BODY_FIXED_BYTES_MAX
            + (self.rumor_count_max + 1) * message::RUMOR_BYTES_MAX
    }

    /// Half of a body must fit the largest entry, or that entry could never be sent.
    const fn message_bytes_min(&self) -> usize {
        let entry = message::ENTRY_FIXED_BYTES + self.key_bytes_max + self.value_bytes_max;
        self.overhead_bytes_max() + 2 * (message::DELTA_FIXED_BYTES + entry)
    }
}

/// Why settings cannot be used; nothing was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// A round or probe interval of zero would never let time pass.
    #[error("round and probe intervals must not be zero")]
    IntervalZero,
    /// The timeout must be positive and leave time for indirect probes.
    #[error("the probe timeout must be between zero and the probe interval")]
    ProbeTimeout,
    /// The fanout, the peer limit or the key limit is zero.
    #[error("fanout, node count and key count must not be zero")]
    CountZero,
    /// Receivers drop such messages unread.
    #[error("messages above {MESSAGE_BYTES_HARD_MAX} bytes are never read")]
    MessageTooLarge,
    /// The largest entry would never fit.
    #[error("the largest key and value need messages of {bytes_min} bytes")]
    MessageTooSmall {
        /// The minimum message size for the other settings.
        bytes_min: usize,
    },
}

#[cfg(test)]
mod tests {
    use super::{Config, ConfigError, MESSAGE_BYTES_HARD_MAX};
    use crate::ids::{ClusterHash, Millis};

    fn check(change: impl FnOnce(&mut Config), expected: Result<(), ConfigError>) {
        let mut config = Config::new(ClusterHash(1));
        change(&mut config);
        assert_eq!(config.check(), expected);
    }

    #[test]
    fn defaults_are_valid_and_each_bound_is_checked() {
        check(|_| {}, Ok(()));
        check(|c| c.round_interval = Millis(0), Err(ConfigError::IntervalZero));
        check(|c| c.probe_timeout = Millis(1_000), Err(ConfigError::ProbeTimeout));
        check(|c| c.fanout = 0, Err(ConfigError::CountZero));
        check(
            |c| c.message_bytes_max = MESSAGE_BYTES_HARD_MAX + 1,
            Err(ConfigError::MessageTooLarge),
        );
    }

    #[test]
    fn the_largest_entry_must_fit_half_a_message() {
        let bytes_min = Config::new(ClusterHash(1)).message_bytes_min();
        check(|c| c.message_bytes_max = bytes_min, Ok(()));
        check(
            |c| c.message_bytes_max = bytes_min - 1,
            Err(ConfigError::MessageTooSmall { bytes_min }),
        );
    }
}
