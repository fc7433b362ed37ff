//! Known-wrong variants of the host's rules. The simulator must catch each of them.
//!
//! Without the feature `mutation` no platform can enable one.

/// One wrong rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "mutation"), expect(unreachable_pub, reason = "set by the suite only"))]
pub enum Mutation {
    /// The output of a turn leaves without waiting for the flush.
    ReleasedBeforeFlush,
    /// All messages leave before the turn is logged, not only a primary's writes.
    AllSentAhead,
    /// A checkpoint stores the current rows with the clocks of an earlier checkpoint.
    CheckpointWithoutClocks,
}
