//! Serves the log in pages: what a peer lacks of some shards, in the order in which it was logged.
//!
//! Invariants: a page has every missing operation that precedes its last, of any actor, and
//! says whether it ends between two units. The source keeps no session: the peer asks again with
//! its new clocks. A page costs what it holds, and nothing for what lies between or after.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use causality::{Clock, Dot, Millis};
use cells::OwnedOp;
use sorted::VecMap;
use wire::{After, Batch, LogPage, PageEnd, Parts, ShardDot, ShardId, ShardOps, ShardQuery};

use crate::context::Context;
use crate::effect::Effect;
use crate::fetch::UNAWAITED;
use crate::mutation::Mutation;

/// A page goes beyond its budget to end with a unit, but not beyond this many times as much.
const OVERRUN_FACTOR: usize = 8;

/// The largest budget that is granted.
const BUDGET_MAX: usize = 4 << 20;

/// The missing dots of one actor in one shard that are not in the heap yet.
struct Stream<'a> {
    shard: u16,
    dots: Box<dyn Iterator<Item = Dot> + 'a>,
}

/// Merges the missing dots by their positions.
#[derive(Default)]
struct Merge<'a> {
    streams: Vec<Stream<'a>>,
    /// The next dot of each stream.
    heap: BinaryHeap<Reverse<(u64, usize, Dot)>>,
    skipped: After,
    /// The mark at which the page ends, if more follows.
    ended_at: Option<u64>,
}

impl Merge<'_> {
    /// Puts a stream's next dot into the heap; returns whether there was one.
    fn advance(&mut self, cx: &Context, index: usize) -> bool {
        let shard = self.streams[index].shard;
        let Some(dot) = self.streams[index].dots.next() else { return false };
        let Some(position) = cx.replicas[shard].kept_position(&cx.store, dot) else {
            self.skip(index, dot);
            return false;
        };
        let is_mutated = cx.is_mutated(Mutation::PageByShard);
        let position = if is_mutated { u64::from(shard) << 56 | position } else { position };
        self.heap.push(Reverse((position, index, dot)));
        true
    }

    /// Ends a stream at a dot that cannot be read. A snapshot will bring the rest.
    fn skip(&mut self, index: usize, dot: Dot) {
        let stream = &mut self.streams[index];
        stream.dots = Box::new(std::iter::empty());
        self.skipped.push(ShardDot { shard: ShardId(stream.shard), dot });
    }
}

/// Builds the next page for a peer.
pub(super) fn next_page(cx: &mut Context, queries: &[ShardQuery]) -> LogPage {
    let incarnation = cx.config.incarnation.0;
    let mut missing: VecMap<u16, Clock> = VecMap::new();
    for ShardQuery { shard, query } in queries {
        let Some(replica) = cx.replicas.get(shard.0) else { continue };
        let Some(dots) = replica.lacking_at(query) else {
            let (unordered_at, skipped, parts) = (Millis(0), After::new(), Parts::new());
            return LogPage {
                end: PageEnd::SealedNeeded,
                incarnation,
                unordered_at,
                skipped,
                parts,
            };
        };
        missing.insert(shard.0, dots);
    }
    let mut merge = Merge::default();
    for (shard, dots) in &missing {
        for (actor, counters) in dots.iter() {
            if cx.is_mutated(Mutation::OwnOperationsOnly) && actor.node() != cx.config.me {
                continue;
            }
            let dots = Box::new(counters.iter().map(move |counter| Dot::new(actor, counter)));
            merge.streams.push(Stream { shard: *shard, dots });
            let is_ascending = cx.replicas[*shard].is_logged_in_order(&cx.store, actor);
            while merge.advance(cx, merge.streams.len() - 1) && !is_ascending {}
        }
    }
    let budget = queries.iter().map(|one| one.query.budget as usize).max().unwrap_or(0);
    let (by_shard, end) = read_page(cx, &mut merge, budget.clamp(1, BUDGET_MAX));
    let unordered_at = if is_one_scope(cx, queries) {
        cx.log_unordered_at(merge.ended_at.unwrap_or(u64::MAX)).unwrap_or_default()
    } else {
        cx.time()
    };
    let part = |(shard, ops): (u16, Vec<OwnedOp>)| {
        ShardOps::new(Batch { shard: ShardId(shard), request: UNAWAITED }, After::new(), ops.into())
    };
    let parts = by_shard.into_iter().map(part).collect();
    LogPage { end, incarnation, unordered_at, skipped: merge.skipped, parts }
}

/// Whether this log orders all the shards of a request together. While members change, the peer may
/// already do so, and this node not yet, or no longer.
fn is_one_scope(cx: &Context, queries: &[ShardQuery]) -> bool {
    let is_ordered = |one: &ShardQuery| {
        cx.replicas.contains(one.shard.0) && cx.scope(queries[0].shard.0).contains(&one.shard.0)
    };
    let is_one = queries.iter().all(is_ordered);
    if !is_one {
        marks::hit!(page_wider_than_scope);
    }
    is_one
}

/// Reads operations up to the first mark after the budget. A page is applied in one turn, so the
/// order between its shards does not matter.
fn read_page(
    cx: &mut Context,
    merge: &mut Merge<'_>,
    budget: usize,
) -> (VecMap<u16, Vec<OwnedOp>>, PageEnd) {
    let mut by_shard: VecMap<u16, Vec<OwnedOp>> = VecMap::new();
    let (mut size, mut mark) = (0, None);
    while let Some(Reverse((position, index, dot))) = merge.heap.pop() {
        if mark.is_some_and(|mark| mark <= position) {
            merge.ended_at = mark;
            return (by_shard, PageEnd::Mark);
        }
        if size >= budget.max(4 << 10) * OVERRUN_FACTOR {
            return (by_shard, PageEnd::Unit);
        }
        let shard = merge.streams[index].shard;
        match cx.replicas[shard].log_entry(&mut cx.store, dot) {
            Ok(Some(op)) => {
                size += op.size();
                by_shard.entry(shard).or_default().push(op);
                merge.advance(cx, index);
            }
            failed => {
                if failed.is_err_and(|error| error.is_damage()) {
                    cx.emit(Effect::DamageSuspected { shard });
                }
                merge.skip(index, dot);
            }
        }
        if size >= budget && mark.is_none() {
            let next = cx.store.log_order().and_then(|order| order.mark_after(position));
            let is_mutated = cx.is_mutated(Mutation::PageCutAnywhere);
            mark = Some(if is_mutated { position } else { next.unwrap_or(u64::MAX) });
        }
    }
    (by_shard, PageEnd::Log)
}
