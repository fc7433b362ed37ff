//! Positions in a scan of a keyspace: a shard, and a position in its hash order.

use std::collections::VecDeque;

use api::{KeyType, Operation, Outcome, Position, ShardOperation};

use crate::refusal::Refusal;
use crate::reply::unexpected_outcome;

/// The most shards that one round reads.
pub(crate) const ROUND_SHARDS_MAX: u16 = 256;

/// A shard and a position in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScanPosition {
    pub(crate) shard: u16,
    pub(crate) position: Position,
}

impl ScanPosition {
    const POSITION_BITS: u32 = 48;

    pub(crate) const fn start_of(shard: u16) -> Self {
        Self { shard, position: Position::START }
    }

    /// Decodes a cursor. Any number is accepted; the shard may be out of range.
    pub(crate) fn of_cursor(cursor: u64) -> Self {
        let shard = u16::try_from(cursor >> Self::POSITION_BITS).unwrap_or(u16::MAX);
        let position = Position::new(cursor & ((1 << Self::POSITION_BITS) - 1));
        Self { shard, position: position.unwrap_or_default() }
    }

    pub(crate) fn cursor(self) -> u64 {
        (u64::from(self.shard) << Self::POSITION_BITS) | self.position.number()
    }

    pub(crate) fn keys(self, count_max: u32) -> (Vec<u8>, Operation) {
        on_shard(self.shard, ShardOperation::Keys { from: self.position, count_max })
    }
}

/// A key and its type.
pub(crate) type TypedKey = (Vec<u8>, KeyType);

/// Keys of a shard, and the position of the next page.
pub(crate) type Page<'o> = (&'o [TypedKey], Option<Position>);

pub(crate) fn page(outcome: &Outcome) -> Result<Page<'_>, Refusal> {
    match outcome {
        Outcome::Keys { keys, next } => Ok((keys, *next)),
        _ => Err(unexpected_outcome()),
    }
}

/// Pairs a shard operation with the empty key.
pub(crate) fn on_shard(shard: u16, operation: ShardOperation) -> (Vec<u8>, Operation) {
    (Vec::new(), Operation::OnShard { shard, operation })
}

/// Takes the first `count` positions for one round, or as many as fit.
pub(crate) fn take_round(
    remaining: &mut VecDeque<ScanPosition>,
    count: usize,
) -> Vec<ScanPosition> {
    remaining.drain(..count.min(remaining.len()).min(usize::from(ROUND_SHARDS_MAX))).collect()
}
