//! Streams: the one way in which operations cross between datacenters, and in which any replica
//! catches up from a log. `docs/stream.md` states the protocol.
//!
//! ```text
//! Subscribe(clocks, skip) -> Page, Page, ... the end of the log ... Unit, Unit, ... <- Credit
//! ```
//!
//! A datacenter has a *standing* stream from each other datacenter. A *repair* stream ends with the
//! backlog, and brings what no standing stream does.
//!
//! Invariants: no timer resends data, so a frame crosses its link once; a source sends only as far
//! as it has credit, and otherwise keeps nothing but a cursor; a subscriber applies the frames of a
//! stream in order, each after its causes.

pub(crate) mod awaited;
mod cursor;
pub(crate) mod incoming;
pub(crate) mod outgoing;
mod receiving;
mod roles;
mod sending;
mod window;

use std::ops::RangeInclusive;

use causality::{Instant, NodeId};
use cells::OwnedOp;
use wire::{ShardOps, StreamId, StreamKind};

/// How often a node reviews which standing streams it should have.
const REVIEW_MS: u64 = 250;

/// A subscriber reports its progress after taking this many bytes, and a source asks as often.
const CREDIT_SIZE: usize = 16 << 10;

/// About how many bytes an operation takes in a message, besides its key and its value.
const OP_SIZE: usize = 12;

/// The place of a stream. A later stream with the same key replaces it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct StreamKey {
    /// The first shard of its scope.
    scope: u16,
    peer: NodeId,
    kind: StreamKind,
}

impl StreamKey {
    const fn of(peer: NodeId, stream: StreamId) -> Self {
        Self { scope: stream.shard.0, peer, kind: stream.kind }
    }

    /// The keys of all streams of a scope.
    const fn all_in(scope: u16) -> RangeInclusive<Self> {
        let first = Self { scope, peer: NodeId(0), kind: StreamKind::Standing };
        first..=Self { scope, peer: NodeId(u32::MAX), kind: StreamKind::Repair }
    }

    fn is_standing(self) -> bool {
        self.kind == StreamKind::Standing
    }
}

/// About how many bytes some parts take on a link, before compression.
#[inline]
fn size_on_link(parts: &[ShardOps]) -> usize {
    let size_of_part =
        |part: &ShardOps| part.size() - part.ops.len() * (size_of::<OwnedOp>() - OP_SIZE);
    parts.iter().map(size_of_part).sum()
}

/// Brings a deadline forward.
fn wake_at(due: &mut Option<Instant>, at: Instant) {
    *due = Some(due.map_or(at, |due| due.min(at)));
}
