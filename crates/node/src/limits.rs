//! Internal limits and timers, which no setting changes.
//!
//! They are values and not constants so that the simulator can shrink them, as FoundationDB's
//! BUGGIFY does. A short run with few rows then reaches what only a loaded cluster reaches
//! otherwise. Whatever the node promises must hold for any of these values.

/// The internal limits of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The largest unit that is replicated as one message, in bytes. Larger units go in pieces.
    pub message_size_max: usize,
    /// The most operations of a turn's unit: a follower applies a unit without a pause.
    pub unit_ops_count_max: usize,
    /// Ordered writes wait while a primary's tail has this many bytes.
    pub tail_size_max: usize,
    /// The most bytes of proposals that wait behind the first at a follower, which then starts
    /// over.
    pub queued_proposals_size_max: usize,
    /// The most units of one origin that wait for their causes.
    pub waiting_units_count_max: usize,
    /// The most bytes of streams that queue on a link. Its send queue must have room for more.
    pub stream_queue_size_max: usize,
    /// How many keys the reaper takes in a turn, at the beginning of a pass.
    pub reaped_keys_per_turn: usize,
    /// How long after its deadline a key is deleted: a generous bound on clock skew.
    pub reaping_margin_ms: u64,
    /// How long the reaper waits for an owner that is in reach, and that it needs for no majority.
    pub reaping_patience_ms: u64,
    /// How long the date is doubted when all nodes come up after their machines were down: the
    /// time that an operator has to correct the clocks before expired data is removed.
    pub date_doubt_ms: u64,
}

impl Limits {
    /// The limits of every server.
    pub const USUAL: Self = Self {
        message_size_max: 16 << 20,
        unit_ops_count_max: 2_048,
        tail_size_max: 32 << 20,
        queued_proposals_size_max: 64 << 20,
        waiting_units_count_max: 4_096,
        stream_queue_size_max: 8 << 20,
        reaped_keys_per_turn: 256,
        reaping_margin_ms: 10_000,
        reaping_patience_ms: 30_000,
        date_doubt_ms: 600_000,
    };

    /// The most bytes of a turn's unit, which therefore never goes in pieces.
    pub(crate) const fn unit_size_max(&self) -> usize {
        self.message_size_max / 16
    }
}
