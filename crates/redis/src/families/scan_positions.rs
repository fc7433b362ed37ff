//! Positions in a scan of a keyspace: a shard, and a position in its hash order.

use std::collections::VecDeque;

use api::{Operation, Outcome, Position, ShardOperation};

use crate::refusal::Refusal;
use crate::reply::unexpected_outcome;

/// The most shards that one round reads.
pub(super) const ROUND_SHARDS_MAX: u16 = 256;

/// A shard and a position in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ScanPosition {
    pub(super) shard: u16,
    pub(super) position: Position,
}

impl ScanPosition {
    const POSITION_BITS: u32 = 48;

    pub(super) const fn start_of(shard: u16) -> Self {
        Self { shard, position: Position::START }
    }

    /// Decodes a cursor. Any number is accepted; the shard may be out of range.
    pub(super) fn of_cursor(cursor: u64) -> Self {
        let shard = u16::try_from(cursor >> Self::POSITION_BITS).unwrap_or(u16::MAX);
        let position = Position::new(cursor & ((1 << Self::POSITION_BITS) - 1));
        Self { shard, position: position.unwrap_or_default() }
    }

    pub(super) fn cursor(self) -> u64 {
        (u64::from(self.shard) << Self::POSITION_BITS) | self.position.number()
    }

    pub(super) fn keys(self, count_max: u32) -> ShardRequest {
        let operation = ShardOperation::Keys { from: self.position, count_max };
        (Vec::new(), Operation::OnShard { shard: self.shard, operation })
    }
}

/// A shard operation, paired with the empty key.
pub(super) type ShardRequest = (Vec<u8>, Operation);

/// A key and its type name.
pub(super) type TypedKey = (Vec<u8>, &'static str);

/// Keys of a shard, and the position of the next page.
pub(super) type Page<'o> = (&'o [TypedKey], Option<Position>);

pub(super) fn page(outcome: &Outcome) -> Result<Page<'_>, Refusal> {
    match outcome {
        Outcome::Keys { keys, next } => Ok((keys, *next)),
        _ => Err(unexpected_outcome()),
    }
}

/// The remaining positions of a full scan.
pub(super) struct FullScan {
    pub(super) remaining: VecDeque<ScanPosition>,
}

impl FullScan {
    pub(super) fn of(shards: impl IntoIterator<Item = u16>) -> Self {
        Self { remaining: shards.into_iter().map(ScanPosition::start_of).collect() }
    }

    /// Takes the positions for one round.
    pub(super) fn round(&mut self) -> Vec<ScanPosition> {
        let count = self.remaining.len().min(usize::from(ROUND_SHARDS_MAX));
        self.remaining.drain(..count).collect()
    }

    pub(super) fn requeue(&mut self, place: ScanPosition, next: Option<Position>) {
        self.remaining.extend(next.map(|position| ScanPosition { position, ..place }));
    }
}
