//! Known-wrong variants of the rules of the Redis layer. The simulator must catch each of them.

/// One wrong rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "mutation"), expect(unreachable_pub, reason = "set by the suite only"))]
pub enum Mutation {
    /// With `NOLOOP`, a client's own write ends its tracking of the key.
    OwnWriteEndsTracking,
    /// A `SELECT` holds although its transaction was aborted.
    AbortedSelectKept,
}
