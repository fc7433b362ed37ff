//! The messages of the protocol. A term is named by its number: its node is the sender of a
//! primary's step, and the receiver of an answer.

use causality::{Clock, NodeId};
use codec::{Coded, coded_enum, coded_struct};
use sorted::VecMap;
use wire::{Message, Parts, RequestId, ShardOps};

use super::lineage::{Assurance, Lineage};
use super::terms::Opening;
use super::{Scope, encode};
use crate::context::Context;
use crate::primaries::{HighWater, Term, is_valid_term};
use crate::shard_set::ShardSet;

/// The series of a message that stands alone.
const ALONE: RequestId = RequestId(0);

/// Travels in order with the sender's writes. Proposals are numbered from 1 in each term.
#[derive(Debug)]
pub(super) enum Step {
    /// The sender has won the vote, and asks for promises.
    Prepare { scope: Scope, count: u64 },
    /// The sender takes no step of an earlier term any more. The parts are what it holds.
    Promise { scope: Scope, count: u64, reports: Vec<Report>, cut: Cut, high_water: HighWater },
    /// The sender has promised a later term.
    Refuse { scope: Scope, count: u64, promised: u64 },
    /// The receiver catches up with the clocks, which have the proposals up to `committed`. The
    /// parts are those from there to `last`, and replace what it holds. They travel together: sent
    /// one by one, a long tail would hardly ever get through a link that drops messages.
    Accept {
        scope: Scope,
        count: u64,
        position: Position,
        clocks: Vec<(u16, Clock)>,
        cut: Cut,
        opening: Opening,
        /// How many parts each proposal has.
        lengths: Vec<u32>,
        high_water: HighWater,
    },
    /// The parts are proposal `last`. It names the marks that have risen since the one before.
    Propose { scope: Scope, count: u64, position: Position, high_water: HighWater },
    /// The same without a new proposal. It is always answered.
    Commit { scope: Scope, count: u64, position: Position },
    /// The parts belong to the next [`Step::Last`] of the series.
    Piece { index: u64 },
    /// An encoded step whose parts have come in so many pieces.
    Last { pieces_count: u64, step: Vec<u8> },
}
coded_enum!(Step {
    0 => Prepare { scope, count },
    1 => Promise { scope, count, reports, cut, high_water },
    2 => Refuse { scope, count, promised },
    3 => Accept { scope, count, position, clocks, cut, opening, lengths, high_water },
    4 => Propose { scope, count, position, high_water },
    5 => Commit { scope, count, position },
    6 => Piece { index },
    7 => Last { pieces_count, step },
});

/// Whether the clocks of a scope's shards end at one point in the order of its writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cut {
    Consistent,
    /// Their node is being rebuilt, has a damaged shard, or follows each shard by itself.
    Uneven,
}
coded_enum!(Cut { 0 => Consistent, 1 => Uneven });

impl Cut {
    /// That of this node's clocks.
    pub(super) fn here(cx: &Context, scope: Scope) -> Self {
        let is_damaged = scope.shards().any(|shard| cx.is_damaged(shard));
        let is_uneven = scope.shards().len() > 1
            && (is_damaged
                || cx.order.unordered_at().is_some()
                || scope != Scope::of(cx, scope.first));
        if is_uneven {
            marks::hit!(uneven_clocks_reported);
            Self::Uneven
        } else {
            Self::Consistent
        }
    }
}

/// How far a primary has come.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    /// How often it has sent this follower an `Accept`.
    pub(super) attempt: u64,
    pub(super) committed: u64,
    pub(super) last: u64,
}
coded_struct!(Position { attempt, committed, last });

/// What an owner has of a shard when it promises.
#[derive(Clone, Debug)]
pub(super) struct Report {
    pub(super) shard: u16,
    pub(super) accepted: Term,
    pub(super) clock: Clock,
    /// It has this shard's part of every proposal that it holds.
    pub(super) is_whole: bool,
    pub(super) lineage: Option<Lineage>,
    pub(super) assurance: Assurance,
    /// It had its rank then. One that earns it later has fetched more than `clock` says.
    pub(super) is_witness: bool,
}
coded_struct!(Report { shard, accepted, clock, is_whole, lineage, assurance, is_witness });

/// A follower's answer. It leaves when its log is flushed.
#[derive(Debug)]
pub(super) struct Held {
    pub(super) scope: Scope,
    pub(super) count: u64,
    pub(super) attempt: u64,
    /// `None` if it needs another `Accept`.
    pub(super) progress: Option<Progress>,
}
coded_struct!(Held { scope, count, attempt, progress });

/// How far a follower has come since it has accepted the term.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    pub(super) held: u64,
    pub(super) applied: u64,
    /// The shards for which it does not count, since they are damaged or being rebuilt.
    pub(super) lacking: ShardSet,
}
coded_struct!(Progress { held, applied, lacking });

/// A step that has arrived with all its parts.
#[derive(Debug)]
pub(crate) struct Arrived {
    pub(super) step: Step,
    pub(super) parts: Parts,
}

/// By peer, the pieces of the step that is arriving.
#[derive(Debug, Default)]
pub(super) struct Pieces(VecMap<NodeId, Collected>);

#[derive(Debug)]
struct Collected {
    series: RequestId,
    count: u64,
    parts: Parts,
}

impl Step {
    /// Decodes a step, unless no honest node of this datacenter can have sent it.
    pub(super) fn decode(cx: &Context, from: NodeId, bytes: &[u8]) -> Option<Self> {
        let step = Self::from_bytes(bytes).ok()?;
        let is_valid = match &step {
            Self::Refuse { scope, count, promised } => is_valid(cx, *scope, *count.max(promised)),
            Self::Prepare { scope, count } | Self::Promise { scope, count, .. } => {
                is_valid(cx, *scope, *count)
            }
            Self::Accept { scope, count, position, .. }
            | Self::Propose { scope, count, position, .. }
            | Self::Commit { scope, count, position } => {
                is_valid(cx, *scope, *count) && position.committed <= position.last
            }
            Self::Piece { .. } | Self::Last { .. } => true,
        };
        (is_valid && from != cx.config.me && cx.topology.is_near(from)).then_some(step)
    }

    /// Sends it, in pieces if it is too large for one message.
    #[inline]
    pub(super) fn send(&self, cx: &mut Context, to: NodeId, parts: Parts) {
        let step = encode(self);
        if parts.len() <= 1
            || parts.iter().map(ShardOps::size).sum::<usize>() <= cx.config.limits.message_size_max
        {
            return cx.send(to, Message::Proposal { step, series: ALONE, parts });
        }
        marks::hit!(proposal_sent_in_pieces);
        let series = cx.new_request();
        let last = Self::Last { pieces_count: parts.len() as u64, step: step.into() };
        for (index, part) in (0..).zip(parts) {
            let step = encode(&Self::Piece { index });
            cx.send(to, Message::Proposal { step, series, parts: [part].into() });
        }
        cx.send(to, Message::Proposal { step: encode(&last), series, parts: Parts::new() });
    }
}

impl Pieces {
    /// Returns a step with all its parts, once they have come.
    #[inline]
    pub(super) fn collect(
        &mut self,
        cx: &Context,
        from: NodeId,
        step: &[u8],
        series: RequestId,
        parts: Parts,
    ) -> Option<Arrived> {
        match Step::decode(cx, from, step)? {
            Step::Piece { index } => {
                let earlier = self.0.remove(&from).filter(|earlier| earlier.series == series);
                let mut all =
                    earlier.unwrap_or(Collected { series, count: 0, parts: Parts::new() });
                // A piece that comes twice must not stand in for one that is lost.
                if index == all.count {
                    all.count += 1;
                    all.parts.extend(parts);
                } else {
                    marks::hit!(piece_out_of_turn);
                }
                self.0.insert(from, all);
                None
            }
            Step::Last { pieces_count, step } => {
                let all = self.0.remove(&from)?;
                (all.series == series && all.count == pieces_count).then_some(())?;
                Some(Arrived { step: Step::decode(cx, from, &step)?, parts: all.parts })
            }
            step => Some(Arrived { step, parts }),
        }
    }

    pub(super) fn forget(&mut self, peer: NodeId) {
        self.0.remove(&peer);
    }
}

/// What a `Promise` on its way says, for the simulator to compare with the sender's disk.
#[derive(Clone, Debug)]
pub struct SentPromise {
    /// The shards that it reports on.
    pub shards: Vec<u16>,
    /// The number of the promised term.
    pub term: u64,
}

impl SentPromise {
    /// Decodes a message; `None` if it is no promise.
    #[must_use]
    pub fn of(message: &Message) -> Option<Self> {
        let Message::Proposal { step, .. } = message else { return None };
        let step = match Step::from_bytes(step).ok()? {
            Step::Last { step, .. } => Step::from_bytes(&step).ok()?,
            step => step,
        };
        let Step::Promise { count, reports, .. } = step else { return None };
        Some(Self { shards: reports.iter().map(|report| report.shard).collect(), term: count })
    }
}

fn is_valid(cx: &Context, Scope { first, end }: Scope, count: u64) -> bool {
    let shard_count = cx.topology.shard_count();
    let is_scope = first == 0 && end == shard_count || first < shard_count && end == first + 1;
    is_scope && is_valid_term(count)
}

/// Whether an encoded step may leave before this node's log is flushed. Those of a primary promise
/// nothing: it counts itself only once its own flush has ended.
pub(crate) fn may_leave_unlogged(step: &[u8]) -> bool {
    if matches!(step, [3..=6, ..]) {
        return true;
    }
    match Step::from_bytes(step) {
        Ok(Step::Last { step, .. }) => may_leave_unlogged(&step[..step.len().min(1)]),
        _ => false,
    }
}
