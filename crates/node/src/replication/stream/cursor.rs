//! Reads what a subscriber lacks from the log, in pages, in the order in which it was logged.
//!
//! A log is in causal order at its marks, and wherever the writing datacenter changes. Pages keep
//! both properties for their receiver's log. So a stream can skip the writes of some datacenters:
//! the next operations name them as their causes, and two streams never wait for each other.
//!
//! Invariants: a page has or names every missing operation that precedes its last, and says whether
//! it ends between two units. A page costs what it holds or skips, and nothing for what lies after.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use causality::{Actor, Clock, Counters, Dot, Millis, NodeId, Run};
use cells::OwnedOp;
use replica::leave_out_overwritten;
use sorted::{VecMap, VecSet};
use wire::{After, Batch, LogPage, PageEnd, Parts, ShardDot, ShardId, ShardOps, ShardQuery};

use crate::context::Context;
use crate::effect::Effect;
use crate::fetch::UNAWAITED;
use crate::mutation::Mutation;
use crate::trial::is_group_actor;

/// A page goes beyond its budget to end with a unit, but not beyond this many times as much.
const OVERRUN_FACTOR: usize = 8;

/// What a skipped operation takes of a page's budget, which so bounds the work of reading it.
const SKIPPED_SIZE: usize = 4;

/// What a subscriber has, or has been sent.
#[derive(Clone, Debug)]
pub(super) struct Cursor {
    /// Of the shards whose backlog it wants. Skipped operations count once they are passed.
    clocks: VecMap<u16, Clock>,
    /// The members of the datacenters whose writes it gets by another path.
    skipped: VecSet<NodeId>,
    /// The last counter of each actor that was passed since the last operation of a page.
    causes: VecMap<(u16, Actor), u64>,
}

/// The missing dots of one actor in one shard that are not in the heap yet.
struct Pending<'a> {
    shard: u16,
    actor: Actor,
    /// The number of its datacenter, or 0 if it has none.
    writer: usize,
    is_skipped: bool,
    counters: &'a Counters,
    rest: Box<dyn Iterator<Item = u64> + 'a>,
}

/// Merges the missing dots by their positions.
#[derive(Default)]
struct Merge<'a> {
    pending: Vec<Pending<'a>>,
    /// The next dot of each.
    heap: BinaryHeap<Reverse<(u64, usize, Dot)>>,
    /// How many of those are to be sent.
    sent_count: usize,
    truncated: After,
}

/// A page that is being read.
#[derive(Default)]
struct Draft {
    parts: Parts,
    /// The operations since the writer last changed, and their causes. They are applied in one
    /// turn, so the order between their shards does not matter.
    stretch: VecMap<u16, Vec<OwnedOp>>,
    after: After,
    writer: Option<usize>,
    /// The first position at which the receiver may stop, unless that is the end of the log.
    first_cut: Option<u64>,
    /// Set if overwritten values are left out.
    saving: Option<Saving>,
}

/// The bytes of the values in a page, and of those among them that were left out.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Saving {
    pub(super) values_size: usize,
    pub(super) left_out_size: usize,
}

impl Cursor {
    pub(super) fn new(cx: &Context, skip: &[NodeId]) -> Self {
        let datacenters = VecSet::from_iter(skip.iter().filter_map(|it| cx.datacenter_of(*it)));
        let is_skipped =
            |node: &NodeId| cx.datacenter_of(*node).is_some_and(|name| datacenters.contains(&name));
        let members = cx.other_members().chain([cx.config.me]);
        let skipped = members.filter(is_skipped).collect();
        Self { clocks: VecMap::new(), skipped, causes: VecMap::new() }
    }

    /// Adds what the subscriber says that it has. Returns false if it must list its retired actors.
    pub(super) fn advance(&mut self, cx: &Context, queries: &[ShardQuery]) -> bool {
        queries.iter().all(|ShardQuery { shard, query }| {
            let has = match cx.replicas.get(shard.0) {
                Some(replica) => replica.cursor_of(query),
                None => Some(query.applied.clone()),
            };
            has.inspect(|has| self.clocks.entry(shard.0).or_default().union(has)).is_some()
        })
    }

    pub(super) fn skips(&self, writer: NodeId) -> bool {
        self.skipped.contains(&writer)
    }

    /// Whether an actor's operations make a backlog. Those of a linearizable keyspace are sent by
    /// whoever has decided them, and the log does not say who that was: they only join a backlog.
    fn is_owed(&self, actor: Actor) -> bool {
        !self.skips(actor.node()) && !is_group_actor(actor)
    }

    /// Whether a shard has operations of other actors than this node's that were not sent.
    #[inline]
    pub(super) fn lacks_others(&self, cx: &Context, shard: u16) -> bool {
        let Some((replica, sent)) = cx.replicas.get(shard).zip(self.clocks.get(&shard)) else {
            return false;
        };
        replica.clock().iter().any(|(actor, counters)| {
            actor != replica.actor()
                && self.is_owed(actor)
                && sent.get(actor).is_none_or(|sent| !sent.covers(counters))
        })
    }

    /// How many operations were not sent.
    pub(super) fn backlog_count(&self, cx: &Context) -> u64 {
        let missing = self.missing(cx);
        let all = missing.values().flat_map(Clock::iter);
        all.filter(|(actor, _)| self.is_owed(*actor)).map(|(_, counters)| counters.count()).sum()
    }

    /// The same with the skipped ones, and those of linearizable keyspaces.
    pub(super) fn missing_count(&self, cx: &Context) -> u64 {
        self.missing(cx).values().map(Clock::dot_count).sum()
    }

    /// Passes the skipped operations, so that a later backlog need not read through them. Returns
    /// false, and passes none, if there is a backlog.
    pub(super) fn pass_skipped(&mut self, cx: &Context) -> bool {
        let missing = self.missing(cx);
        if missing.values().flat_map(Clock::iter).any(|(actor, _)| self.is_owed(actor)) {
            return false;
        }
        for (shard, dots) in &missing {
            self.clocks.entry(*shard).or_default().union(dots);
            dots.lasts().for_each(|dot| self.note_cause(*shard, dot));
        }
        true
    }

    fn missing(&self, cx: &Context) -> VecMap<u16, Clock> {
        let beyond = |(shard, sent): (&u16, &Clock)| {
            let dots = cx.replicas.get(*shard)?.beyond(sent);
            (!dots.is_empty()).then_some((*shard, dots))
        };
        self.clocks.iter().filter_map(beyond).collect()
    }

    fn note_cause(&mut self, shard: u16, dot: Dot) {
        let last = self.causes.entry((shard, dot.actor)).or_default();
        *last = dot.counter.max(*last);
    }

    /// Whether a unit was sent before, in a page or under another request.
    pub(super) fn has(&self, parts: &Parts) -> bool {
        parts.iter().all(|part| {
            let last = part.ops.last_dot().zip(self.clocks.get(&part.shard.0));
            last.is_some_and(|(dot, sent)| sent.contains(dot))
        })
    }

    #[inline]
    pub(super) fn note_sent(&mut self, parts: &Parts) {
        for part in parts {
            let Some(sent) = self.clocks.get_mut(&part.shard.0) else { continue };
            for run in part.ops.runs() {
                let first = run.head().dot;
                sent.insert_run(
                    first.actor,
                    Run { first: first.counter, last: run.last_dot().counter },
                );
            }
        }
    }

    /// Reads the next page, and advances past it.
    pub(super) fn next_page(&mut self, cx: &mut Context, budget: usize) -> LogPage {
        self.fill(cx, &mut Draft::default(), budget)
    }

    /// The same without the values that the page overwrites.
    pub(super) fn next_compact_page(
        &mut self,
        cx: &mut Context,
        budget: usize,
    ) -> (LogPage, Saving) {
        let mut draft = Draft { saving: Some(Saving::default()), ..Draft::default() };
        let page = self.fill(cx, &mut draft, budget);
        (page, draft.saving.unwrap_or_default())
    }

    fn fill(&mut self, cx: &mut Context, draft: &mut Draft, budget: usize) -> LogPage {
        let missing = self.missing(cx);
        let mut merge = self.begin_merge(cx, &missing);
        let end = self.read_page(cx, &mut merge, draft, budget.max(1));
        draft.end_stretch();
        let unordered_at = if self.is_one_scope(cx) {
            cx.log_unordered_at(draft.first_cut.unwrap_or(u64::MAX)).unwrap_or_default()
        } else {
            marks::hit!(page_wider_than_scope);
            cx.time().max(Millis(1))
        };
        let parts = std::mem::take(&mut draft.parts);
        LogPage { end, unordered_at, truncated: merge.truncated, parts }
    }

    fn begin_merge<'a>(&mut self, cx: &Context, missing: &'a VecMap<u16, Clock>) -> Merge<'a> {
        let mut merge = Merge::default();
        let mut writers = vec![None];
        for (shard, dots) in missing {
            for (actor, counters) in dots.iter() {
                if cx.is_mutated(Mutation::OwnOperationsOnly) && actor.node() != cx.config.me {
                    self.clocks.entry(*shard).or_default().insert_all(actor, counters);
                    continue;
                }
                let datacenter = cx.datacenter_of(actor.node());
                let writer = writers.iter().position(|it| *it == datacenter).unwrap_or_else(|| {
                    writers.push(datacenter);
                    writers.len() - 1
                });
                let is_skipped = self.skips(actor.node());
                let rest = Box::new(counters.iter());
                let index = merge.pending.len();
                merge.pending.push(Pending {
                    shard: *shard,
                    actor,
                    writer,
                    is_skipped,
                    counters,
                    rest,
                });
                let is_ascending = cx.replicas[*shard].is_logged_in_order(&cx.store, actor);
                while self.push_next(cx, &mut merge, index) && !is_ascending {}
            }
        }
        merge
    }

    /// Puts an actor's next dot into the heap; returns whether there was one.
    fn push_next(&mut self, cx: &Context, merge: &mut Merge<'_>, index: usize) -> bool {
        let Pending { shard, actor, is_skipped, .. } = merge.pending[index];
        while let Some(counter) = merge.pending[index].rest.next() {
            let dot = Dot::new(actor, counter);
            match cx.replicas[shard].kept_position(&cx.store, dot) {
                Some(position) => {
                    let is_mutated = cx.is_mutated(Mutation::PageByShard);
                    let by_shard = if is_mutated { u64::from(shard) << 56 } else { 0 };
                    merge.heap.push(Reverse((by_shard | position, index, dot)));
                    merge.sent_count += usize::from(!is_skipped);
                    return true;
                }
                // It precedes all that the log still has.
                None if is_skipped => self.pass(shard, dot),
                None => self.give_up(merge, index, dot),
            }
        }
        false
    }

    fn pass(&mut self, shard: u16, dot: Dot) {
        self.clocks.entry(shard).or_default().insert(dot);
        self.note_cause(shard, dot);
    }

    /// Ends an actor at a dot that cannot be read. A snapshot will bring the rest.
    fn give_up(&mut self, merge: &mut Merge<'_>, index: usize, dot: Dot) {
        let Pending { shard, counters, rest, .. } = &mut merge.pending[index];
        *rest = Box::new(std::iter::empty());
        let lost = counters.difference(&Counters::up_to(dot.counter - 1));
        self.clocks.entry(*shard).or_default().insert_all(dot.actor, &lost);
        merge.truncated.push(ShardDot { shard: ShardId(*shard), dot });
    }

    /// Whether this log orders all the shards together. While members change, the subscriber may
    /// already do so, and this node not yet, or no longer.
    fn is_one_scope(&self, cx: &Context) -> bool {
        let scope = self.clocks.keys().next().map(|first| cx.scope(*first)).unwrap_or_default();
        self.clocks.keys().all(|shard| cx.replicas.contains(*shard) && scope.contains(shard))
    }

    /// Reads operations up to the first mark after the budget.
    fn read_page(
        &mut self,
        cx: &mut Context,
        merge: &mut Merge<'_>,
        draft: &mut Draft,
        budget: usize,
    ) -> PageEnd {
        let mut size = 0;
        let mut mark = None;
        while let Some(Reverse((position, index, dot))) = merge.heap.pop() {
            let Pending { shard, writer, is_skipped, .. } = merge.pending[index];
            if mark.is_some_and(|mark| mark <= position) {
                draft.first_cut = draft.first_cut.or(mark);
                return PageEnd::Mark;
            }
            if draft.writer.replace(writer).is_some_and(|before| before != writer) {
                draft.end_stretch();
                draft.first_cut.get_or_insert(position);
            }
            if merge.sent_count == 0 {
                break;
            }
            if size >= budget.max(4 << 10) * OVERRUN_FACTOR {
                return if draft.stretch.is_empty() && is_skipped {
                    PageEnd::Mark
                } else {
                    PageEnd::Unit
                };
            }
            if is_skipped {
                size += SKIPPED_SIZE;
                self.pass(shard, dot);
                self.push_next(cx, merge, index);
            } else {
                merge.sent_count -= 1;
                size += self.read_entry(cx, merge, draft, index, dot);
            }
            if size >= budget && mark.is_none() {
                let next = cx.store.log_order().and_then(|order| order.mark_after(position));
                let is_mutated = cx.is_mutated(Mutation::PageCutAnywhere);
                mark = Some(if is_mutated { position } else { next.unwrap_or(u64::MAX) });
            }
        }
        PageEnd::Log
    }

    /// Adds an operation to a page, and returns its size.
    fn read_entry(
        &mut self,
        cx: &mut Context,
        merge: &mut Merge<'_>,
        draft: &mut Draft,
        index: usize,
        dot: Dot,
    ) -> usize {
        let shard = merge.pending[index].shard;
        let op = match cx.replicas[shard].log_entry(&mut cx.store, dot) {
            Ok(Some(op)) => op,
            failed => {
                if failed.is_err_and(|error| error.is_damage()) {
                    cx.emit(Effect::DamageSuspected { shard });
                }
                self.give_up(merge, index, dot);
                return 0;
            }
        };
        let size = op.size();
        for ((shard, actor), counter) in std::mem::take(&mut self.causes) {
            if !cx.is_mutated(Mutation::SkippedCausesUnnamed) {
                draft.after.push(ShardDot { shard: ShardId(shard), dot: Dot::new(actor, counter) });
            }
        }
        draft.stretch.entry(shard).or_default().push(op);
        self.clocks.entry(shard).or_default().insert(dot);
        self.push_next(cx, merge, index);
        size
    }
}

impl Draft {
    fn end_stretch(&mut self) {
        for (shard, mut ops) in std::mem::take(&mut self.stretch) {
            if let Some(Saving { values_size, left_out_size }) = &mut self.saving {
                *values_size += ops.iter().map(|op| op.borrow().payload().len()).sum::<usize>();
                *left_out_size += leave_out_overwritten(&mut ops);
            }
            let batch = Batch { shard: ShardId(shard), request: UNAWAITED };
            self.parts.push(ShardOps::new(batch, std::mem::take(&mut self.after), ops.into()));
        }
    }
}
