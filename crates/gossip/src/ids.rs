//! Newtypes for the ids and units of gossip.

use causality::NodeId;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);
    };
}

number! {
    /// One start of a node: every start takes a higher one and begins with an empty map.
    Generation
}

number! {
    /// The number of a write in one node's own map; each write takes the next one.
    Version
}

number! {
    /// How often a node has refuted a claim within one generation (SWIM, section 4.2).
    Incarnation
}

number! {
    /// How many rounds a node has run in one generation; it rises only while the node lives.
    Heartbeat
}

number! {
    /// A timestamp or a duration, in milliseconds. The driver chooses the origin of timestamps.
    Millis
}

number! {
    /// Identifies the cluster, so that a wrong address cannot merge two clusters.
    ClusterHash
}

number! {
    /// Summarises every record a node holds: equal hashes mean there is nothing to exchange.
    StateHash
}

number! {
    /// Matches an answer to a probe; random, so that answers from before a restart do not match.
    ProbeId
}

impl Version {
    /// The next version; the last of 2^64 is never reached by counting.
    pub(crate) fn next(self) -> Self {
        Self(self.0.checked_add(1).expect("a node cannot write 2^64 times in one generation"))
    }
}

impl Millis {
    /// Adds a duration, saturating.
    #[must_use]
    pub const fn plus(self, span: Self) -> Self {
        Self(self.0.saturating_add(span.0))
    }

    /// Returns the time elapsed since `earlier`, or zero if that is in the future.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Self {
        Self(self.0.saturating_sub(earlier.0))
    }

    /// Multiplies a duration, saturating.
    #[must_use]
    pub const fn times(self, count: u64) -> Self {
        Self(self.0.saturating_mul(count))
    }
}

/// A node in one of its generations: the unit that writes a map and is alive or not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Identity {
    /// The node.
    pub node: NodeId,
    /// The generation, which rises with every start of the node.
    pub generation: Generation,
}
