//! Newtypes for the ids and hashes in messages.

pub use placement::ShardId;

/// Matches a reply to its request; the requester chooses it, and 0 expects no reply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

codec::coded_struct!(RequestId { 0 });

/// Identifies the cluster, so that a wrong address cannot merge two clusters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(pub u64);

/// Random bytes that the other side must hash with the cluster's secret.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Challenge(pub [u8; 16]);

/// The keyed hash that answers a challenge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Proof(pub u64);

/// One hash over the clocks of all shards that two nodes share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RootHash(pub u64);

codec::coded_fixed!(RootHash);

/// 48 bits of a hash of one shard's clock.
///
/// With its shard id it takes 7 bytes. Two different clocks collide once in 2^48 comparisons: once
/// in nine thousand years for a thousand shards that always differ and are compared every second.
/// The next write ends the collision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClockHash(u64);

impl ClockHash {
    /// Its size on the wire.
    pub(crate) const SIZE: usize = 6;

    /// Keeps the low 48 bits of a hash.
    #[must_use]
    pub const fn of(hash: u64) -> Self {
        Self(hash & ((1 << (8 * Self::SIZE)) - 1))
    }

    /// Returns the 48 bits.
    #[must_use]
    pub const fn bits(self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::ClockHash;

    #[test]
    fn a_clock_hash_keeps_the_low_48_bits() {
        assert_eq!(ClockHash::of(u64::MAX).bits(), 0xffff_ffff_ffff);
        assert_eq!(ClockHash::of(0x1234_5678_9abc_def0).bits(), 0x5678_9abc_def0);
    }
}
