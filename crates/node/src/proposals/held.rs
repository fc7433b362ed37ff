//! The proposals that this node holds in its log, and the reads that wait until they are decided.
//!
//! A write is acknowledged while most owners only hold it. So an owner counts for a read of several
//! owners only after the proposals that it held when it was asked have been decided.

use causality::{Clock, Dot, Instant, NodeId};
use cells::OpList;
use wire::{After, Batch, Parts, ShardId, ShardOps};

use super::steps::Cut;
use super::{Proposals, Role};
use crate::context::Context;
use crate::effect::{Effect, Waiter};
use crate::fetch::UNAWAITED;
use crate::ledger::tracking::track_again;
use crate::replication::apply::apply_committed;

/// About how many bytes a part has that is read from the log.
const PART_SIZE: usize = 4 << 20;

/// The most reads that wait. Others are dropped, as by an overloaded link.
const WAITERS_COUNT_MAX: usize = 16_384;

/// The reads that wait, in the order of arrival.
#[derive(Debug, Default)]
pub(super) struct Waiters(Vec<Waiting>);

#[derive(Debug)]
struct Waiting {
    waiter: Waiter,
    /// The last held proposal of each shard and actor.
    lasts: Vec<(u16, Dot)>,
    deadline: Instant,
}

impl Waiters {
    /// Resumes those whose proposals are decided, and forgets those that nobody waits for any more.
    #[inline]
    pub(super) fn release(&mut self, cx: &mut Context) {
        if self.0.is_empty() {
            return;
        }
        self.0.retain(|waiting| cx.now < cx.due(waiting.deadline));
        let is_held =
            |(shard, dot): &(u16, Dot)| cx.replicas.get(*shard).is_some_and(|it| it.is_held(*dot));
        let decided = self.0.extract_if(.., |waiting| !waiting.lasts.iter().any(is_held));
        for Waiting { waiter, .. } in Vec::from_iter(decided) {
            cx.emit(Effect::Decided(waiter));
        }
    }
}

impl Proposals {
    /// Whether a node's read of some shards must wait for proposals that are held here. The primary
    /// that has made them has them already.
    pub(crate) fn holds_for(&self, cx: &Context, reader: NodeId, shards: &[ShardId]) -> bool {
        let is_own = |shard| match self.role_of(shard) {
            Some(Role::Follower(following)) => following.has_accepted(reader),
            _ => false,
        };
        let holds = |ShardId(shard): &ShardId| {
            let replica = cx.replicas.get(*shard);
            replica.is_some_and(|it| it.has_undecided() && !it.is_ahead()) && !is_own(*shard)
        };
        shards.iter().any(holds)
    }

    /// Keeps a read until the proposals that some shards hold now are decided.
    pub(crate) fn await_held(&mut self, cx: &mut Context, shards: &[ShardId], waiter: Waiter) {
        marks::hit!(read_awaits_held_proposals);
        let mut lasts = Vec::new();
        for ShardId(shard) in shards {
            let held = cx.replicas.get(*shard).map(replica::Replica::held).unwrap_or_default();
            lasts.extend(held.lasts().map(|dot| (*shard, dot)));
        }
        if self.waiters.0.len() < WAITERS_COUNT_MAX {
            self.waiters.0.push(Waiting { waiter, lasts, deadline: cx.deadline() });
        }
    }
}

/// Reads some of a shard's held proposals from the log; `None` if one cannot be read.
pub(super) fn read_held(cx: &mut Context, shard: u16, dots: &Clock) -> Option<Parts> {
    let replica = cx.replicas.get(shard)?;
    let batch = Batch { shard: ShardId(shard), request: UNAWAITED };
    let mut parts = Parts::new();
    let mut ops = OpList::new();
    let mut size = 0;
    for dot in dots.dots().filter(|dot| !replica.is_applied(*dot)) {
        let Ok(Some(op)) = replica.log_entry(&mut cx.store, dot) else {
            cx.effects.push(Effect::DamageSuspected { shard });
            return None;
        };
        size += op.size();
        ops.push_copy(&op.borrow());
        if size >= PART_SIZE {
            parts.push(ShardOps::new(batch, After::new(), std::mem::take(&mut ops).into()));
            size = 0;
        }
    }
    if !ops.is_empty() {
        parts.push(ShardOps::new(batch, After::new(), ops.into()));
    }
    Some(parts)
}

/// Applies and commits a shard's held proposals up to dots that are known to be committed.
#[inline]
pub(super) fn commit_proven(cx: &mut Context, shard: u16, lasts: Vec<Dot>) {
    for last in lasts {
        let held = cx.replicas[shard].held();
        let dots = held.dots().filter(|dot| dot.actor == last.actor && dot.counter <= last.counter);
        let parts = read_held(cx, shard, &dots.collect()).unwrap_or_else(|| {
            // They are fetched later, and the proposals that follow from them are applied now.
            marks::hit!(committed_proposal_unreadable);
            cx.note_unordered();
            Parts::new()
        });
        commit_held(cx, last.actor.node(), &parts);
        if let Some(replica) = cx.replicas.get_mut(shard) {
            replica.commit(&mut cx.store, last);
        }
        if last.actor.node() == cx.config.me {
            // A fetch may have applied them, and then there are no parts.
            track_again(cx, shard, last.actor);
        }
        cx.store.log_commits();
    }
}

/// Commits what a peer's clocks prove of the held proposals. Uneven ones may prove a write without
/// its causes, or a part of a transaction; the rest follows when the term opens.
pub(super) fn commit_within<'a>(
    cx: &mut Context,
    cut: Cut,
    clocks: impl Iterator<Item = (u16, &'a Clock)>,
) {
    for (shard, clock) in clocks {
        let proven = cx.replicas.get(shard).map(|it| it.held_within(clock)).unwrap_or_default();
        if cut == Cut::Uneven && !proven.is_empty() {
            cx.note_unordered();
        }
        commit_proven(cx, shard, proven);
        commit_applied(cx, shard);
    }
}

/// Commits the held proposals that have been applied, also those of an actor that is retired and so
/// in no clock that is exchanged. A disk that was put back from a copy may hold such.
fn commit_applied(cx: &mut Context, shard: u16) {
    if let Some(replica) = cx.replicas.get(shard).filter(|replica| replica.has_undecided()) {
        let proven = replica.held_within(&replica.whole_clock());
        commit_proven(cx, shard, proven);
    }
}

/// Applies held proposals, and commits them. Unlike a primary, a follower logs that at once: it
/// may say in this turn that it has applied them. Returns the shards for which it must not.
#[inline]
pub(super) fn commit_held(cx: &mut Context, primary: NodeId, parts: &[ShardOps]) -> Vec<u16> {
    let failed = apply_committed(cx, primary, parts);
    for ShardOps { shard: ShardId(shard), ops, .. } in parts {
        for run in ops.runs().chunk_by(|one, next| one.head().dot.actor == next.head().dot.actor) {
            let last = run[run.len() - 1].last_dot();
            if let Some(replica) = cx.replicas.get_mut(*shard) {
                replica.commit(&mut cx.store, last);
            }
            if last.actor.node() == cx.config.me {
                track_again(cx, *shard, last.actor);
            }
        }
    }
    cx.store.log_commits();
    failed
}

/// Makes some parts the only proposals that a shard holds. Returns false if it cannot hold them.
pub(super) fn replace_held<'a>(
    cx: &mut Context,
    shard: u16,
    parts: impl Iterator<Item = &'a ShardOps> + Clone,
) -> bool {
    commit_applied(cx, shard);
    let Some(replica) = cx.replicas.get_mut(shard) else { return false };
    let mut parts = parts.filter(|part| part.shard.0 == shard);
    let kept: Clock = parts.clone().flat_map(|part| part.ops.dots()).collect();
    replica.drop_held_except(&mut cx.store, &kept);
    parts.all(|part| replica.hold(&mut cx.store, &part.ops).is_ok())
}
