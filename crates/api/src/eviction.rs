//! Eviction policies.

/// Which keys are evicted first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionPolicy {
    /// A random key.
    Any,
    /// The least recently written key in a random sample of this size.
    Oldest(usize),
    /// The key that expires next; keys without an expiry are never evicted.
    Ending,
}
