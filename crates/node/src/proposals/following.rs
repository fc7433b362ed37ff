//! A follower accepts a term, holds its proposals in order, and applies those that are committed.
//!
//! Invariant: it says that it holds a proposal only when it has all that the primary had before:
//! the clocks of the `Accept`, every proposal since, and their causes.

use std::collections::VecDeque;

use causality::{Clock, Instant, Millis, NodeId};
use wire::{Message, Parts, Rank, ShardDot, ShardOps};

use super::held::{commit_held, commit_within, replace_held};
use super::steps::{Cut, Held, Position, Progress, Step};
use super::terms::Opening;
use super::{Proposals, Role, Scope, encode};
use crate::context::Context;
use crate::effect::Effect;
use crate::fetch::Backlog;
use crate::mutation::Mutation;
use crate::observations::Observation;
use crate::order::{AGAIN_MS, Cause, patience_ms};
use crate::primaries::{Primaries, Term};
use crate::replication::apply::{has_room_for, is_retired};
use crate::replication::waiting::{awaited_cause, note_dependencies};
use crate::shard_set::ShardSet;

/// How often a follower tries again to count for a shard that it has had to leave out.
pub(super) const LACKING_MS: u64 = 500;

/// The proposals of one term, as far as they have come here.
#[derive(Debug)]
pub(super) struct Following {
    pub(super) scope: Scope,
    term: Term,
    /// What the primary has said last.
    position: Position,
    /// Set until the term is accepted.
    accept: Option<Accept>,
    /// The proposals that have arrived and are not held yet.
    queue: VecDeque<Parts>,
    queue_size: usize,
    /// Those that are held and not applied yet.
    tail: VecDeque<Parts>,
    progress: Progress,
    /// What the primary has been told.
    told: Option<(u64, u64)>,
    /// When to fetch what it waits for.
    due: Option<Instant>,
    /// When to try again to count for the shards that it lacks.
    retry_at: Option<Instant>,
}

#[derive(Debug)]
struct Accept {
    clocks: Vec<(u16, Clock)>,
    cut: Cut,
    /// How many proposals have come with it.
    count: usize,
    opening: Opening,
}

/// Whether a follower can go on with the proposals that the primary sends next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stream {
    Intact,
    Broken,
}

impl Following {
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.due.into_iter().chain(self.retry_at).min()
    }

    /// Has it try at once to count for the shards that it lacks: it may have gained them.
    pub(super) fn retry_lacking(&mut self, now: Instant) {
        self.retry_at = self.retry_at.map(|_| now);
    }

    /// Has it leave a shard out until it has accepted the term again.
    pub(super) fn note_lacking(&mut self, now: Instant, shard: u16) {
        if self.accept.is_none() {
            self.progress.lacking.insert(shard);
            self.retry_at = Some(now);
        }
    }

    /// Whether it has applied a proposal of this term. The first is what that has inherited.
    pub(super) const fn has_applied_any(&self) -> bool {
        self.accept.is_none() && self.progress.applied > 0
    }

    pub(super) const fn is_waiting(&self) -> bool {
        self.accept.is_some() || self.queue_size > 0
    }

    pub(super) fn has_accepted(&self, primary: NodeId) -> bool {
        self.term.node == primary && self.accept.is_none()
    }

    /// The time of the oldest proposal that is held.
    pub(super) fn oldest(&self) -> Option<Millis> {
        let mut ops = self.tail.iter().flatten().flat_map(|part| part.ops.heads());
        ops.next().map(|op| op.time.millis())
    }

    /// Takes a proposal, or only news of commits.
    fn receive(&mut self, cx: &Context, position: Position, parts: Option<Parts>) -> Stream {
        let expected = self.position.last.saturating_add(u64::from(parts.is_some()));
        if position.attempt > self.position.attempt || position.last > expected {
            return Stream::Broken;
        }
        if position.attempt < self.position.attempt {
            return Stream::Intact;
        }
        self.position.committed = self.position.committed.max(position.committed);
        match parts.filter(|_| position.last == expected) {
            Some(_) if self.queue_size > cx.config.limits.queued_proposals_size_max => {
                marks::hit!(queue_of_proposals_overflowed);
                return Stream::Broken;
            }
            Some(parts) => self.enqueue(parts),
            None => self.told = None,
        }
        Stream::Intact
    }

    #[inline]
    fn enqueue(&mut self, mut parts: Parts) {
        parts.retain(|part| self.scope.shards().contains(&part.shard.0));
        self.position.last += 1;
        self.queue_size += if self.queue.is_empty() { 1 } else { size_of_parts(&parts) };
        self.queue.push_back(parts);
    }

    /// Catches up with an `Accept`. Returns whether that is done.
    fn has_caught_up(&mut self, cx: &mut Context) -> bool {
        let Some(accept) = &self.accept else { return true };
        let mut backlog = Backlog::default();
        self.progress.lacking = ShardSet::default();
        for (shard, clock) in &accept.clocks {
            let Some(replica) = cx.replicas.get(*shard).filter(|_| cx.is_writable(*shard)) else {
                self.progress.lacking.insert(*shard);
                continue;
            };
            if replica.covers_except_retired(clock)
                || is_gaining(cx, *shard)
                || cx.is_mutated(Mutation::AcceptedBeforeCatchingUp)
            {
                continue;
            }
            if cx.ranks.of(*shard) == Rank::None {
                self.progress.lacking.insert(*shard);
            } else {
                backlog.add(cx, *shard, clock);
            }
        }
        let is_behind = !backlog.is_empty();
        if is_behind && self.due.is_none_or(|due| due <= cx.now) {
            self.due = Some(cx.now.plus(AGAIN_MS));
            cx.emit(Effect::Behind { peer: self.term.node, backlog });
        }
        !is_behind
    }

    /// Holds the proposals whose causes are here.
    #[inline]
    fn hold_queued(&mut self, cx: &mut Context) -> Stream {
        while let Some(parts) = self.queue.front() {
            let lacking = &self.progress.lacking;
            parts.iter().for_each(|part| note_dependencies(cx, part));
            let is_near = |shard: u16, dot| {
                lacking.contains(shard) || cx.replicas.get(shard).is_some_and(|it| it.is_held(dot))
            };
            if let Some(cause) = awaited_cause(cx, parts, is_near) {
                let asks_at = cx.now.plus(patience_ms(cx, self.term.node, cause));
                if *self.due.get_or_insert(asks_at) <= cx.now {
                    self.due = Some(cx.now.plus(AGAIN_MS));
                    let fetched = self.scope.shards().filter(|it| !lacking.contains(*it)).collect();
                    let backlog = Backlog { fetched, ..Backlog::default() };
                    cx.emit(Effect::Behind { peer: self.term.node, backlog });
                }
                return Stream::Intact;
            }
            if !parts.iter().all(|part| has_room_for(cx, &part.ops)) {
                return Stream::Broken;
            }
            self.hold_first(cx);
            self.due = None;
        }
        Stream::Intact
    }

    #[inline]
    fn hold_first(&mut self, cx: &mut Context) {
        let Some(mut parts) = self.queue.pop_front() else { return };
        let next_size = self.queue.front().map(size_of_parts);
        self.queue_size = next_size.map_or(0, |size| self.queue_size - size);
        // The log does not keep a proposal's causes, so this cannot wait until it is applied.
        if (!self.progress.lacking.is_empty() || !cx.takes_all_in_order())
            && self.lacks_causes(cx, &parts)
        {
            cx.note_unordered();
        }
        let primary = self.term.node;
        let lacking = &mut self.progress.lacking;
        parts.retain(|part| {
            let shard = part.shard.0;
            let may_hold = !lacking.contains(shard) && !is_too_late(cx, primary, part);
            let replica = cx.replicas.get_mut(shard).filter(|_| may_hold);
            let is_held = replica.is_some_and(|it| it.hold(&mut cx.store, &part.ops).is_ok());
            if !is_held {
                lacking.insert(shard);
            }
            is_held
        });
        self.tail.push_back(parts);
        self.progress.held += 1;
    }

    /// Whether a proposal would be held without all that precedes it, or only in part.
    #[cold]
    fn lacks_causes(&self, cx: &Context, parts: &Parts) -> bool {
        let lacking = &self.progress.lacking;
        if parts.iter().all(|part| lacking.contains(part.shard.0))
            || cx.is_mutated(Mutation::HeldWithoutCauses)
        {
            return false;
        }
        let is_near = |cause: &ShardDot| {
            let replica = cx.replicas.get(cause.shard.0);
            cx.find_cause(*cause) == Cause::Here || replica.is_some_and(|it| it.is_held(cause.dot))
        };
        let mut owned = self.scope.shards().filter(|it| cx.topology.is_owner(*it, cx.config.me));
        // What a term has inherited names no causes: it follows the clocks of the `Accept`.
        owned.any(|shard| lacking.contains(shard) || is_gaining(cx, shard))
            || parts[0].after.iter().any(|it| !is_near(it) && !cx.takes_in_order(it.shard.0))
    }

    #[inline]
    fn apply_committed(&mut self, cx: &mut Context) {
        let is_mutated = cx.is_mutated(Mutation::AppliedWhenHeld);
        while (self.progress.applied < self.position.committed || is_mutated)
            && let Some(parts) = self.tail.pop_front()
        {
            for shard in commit_held(cx, self.term.node, &parts) {
                self.progress.lacking.insert(shard);
            }
            self.progress.applied += 1;
        }
    }

    fn tell(&mut self, cx: &mut Context) {
        let told = Some((self.progress.held, self.progress.applied));
        if std::mem::replace(&mut self.told, told) != told {
            let progress = Some(self.progress.clone());
            answer(cx, self.scope, self.term, self.position.attempt, progress);
        }
    }
}

impl Proposals {
    /// Handles a step of a primary.
    pub(super) fn follow(
        &mut self,
        cx: &mut Context,
        primaries: &mut Primaries,
        from: NodeId,
        step: Step,
        parts: Parts,
    ) {
        let (scope, count, position, parts) = match step {
            Step::Accept { scope, count, position, clocks, cut, opening, lengths, high_water } => {
                self.high_water.merge(&high_water);
                let term = Term { count, node: from };
                let Some(tail) = split_tail(position, &lengths, parts) else { return };
                let accept = Accept { clocks, cut, count: tail.len(), opening };
                return self.on_accept(cx, primaries, (scope, term), position, (accept, tail));
            }
            Step::Propose { scope, count, position, high_water } => {
                self.high_water.merge(&high_water);
                (scope, count, position, Some(parts))
            }
            Step::Commit { scope, count, position } => (scope, count, position, None),
            _ => return,
        };
        let term = Term { count, node: from };
        if let Some(Role::Follower(following)) = self.roles.get_mut(&scope.first)
            && following.scope == scope
            && following.term == term
        {
            if following.receive(cx, position, parts) == Stream::Intact {
                return self.advance(cx, primaries, scope.first);
            }
            self.roles.remove(&scope.first);
        }
        if self.admits(cx, scope, term) {
            answer(cx, scope, term, position.attempt, None);
        }
    }

    /// Whether a term is not below this node's promise; otherwise its primary is told so.
    fn admits(&self, cx: &mut Context, scope: Scope, term: Term) -> bool {
        let promised = self.terms.promised(scope);
        if term < promised {
            let refusal = Step::Refuse { scope, count: term.count, promised: promised.count };
            refusal.send(cx, term.node, Parts::new());
        }
        term >= promised
    }

    fn on_accept(
        &mut self,
        cx: &mut Context,
        primaries: &mut Primaries,
        (scope, term): (Scope, Term),
        position: Position,
        (mut accept, tail): (Accept, Vec<Parts>),
    ) {
        let is_known = match self.roles.get(&scope.first) {
            Some(Role::Follower(known)) if known.term == term && known.scope == scope => {
                known.position.attempt >= position.attempt
            }
            _ => false,
        };
        if is_known || !self.admits(cx, scope, term) || !self.vacate(scope, term) {
            return;
        }
        self.terms.promise(cx, scope, term);
        if scope.shards().len() < cx.scope(scope.first).len() {
            marks::hit!(term_narrower_than_scope);
            // The cluster has been sharded, and this node has not heard of it yet.
            cx.note_unordered();
        }
        accept.clocks.retain(|(shard, _)| scope.shards().contains(shard));
        commit_within(cx, accept.cut, accept.clocks.iter().map(|(shard, clock)| (*shard, clock)));
        let committed = position.committed;
        let mut following = Following {
            scope,
            term,
            position: Position { last: committed, ..position },
            accept: Some(accept),
            queue: VecDeque::new(),
            queue_size: 0,
            tail: VecDeque::new(),
            progress: Progress { held: committed, applied: committed, ..Progress::default() },
            told: None,
            due: None,
            retry_at: None,
        };
        tail.into_iter().for_each(|parts| following.enqueue(parts));
        self.roles.insert(scope.first, Role::Follower(following));
        self.advance(cx, primaries, scope.first);
    }

    pub(super) fn advance_following(&mut self, cx: &mut Context, first: u16) {
        let Some(Role::Follower(following)) = self.roles.get_mut(&first) else { return };
        // A node that has just started may find that its disk is an old copy.
        if following.accept.is_some() && (cx.is_starting() || !following.has_caught_up(cx)) {
            following.due =
                following.due.filter(|due| cx.now < *due).or(Some(cx.now.plus(AGAIN_MS)));
            return;
        }
        if let Some(Accept { clocks, count, opening, .. }) = following.accept.take() {
            // The tail changes in one turn, and may use the reserve of the disk: a term that cannot
            // be opened would keep out the deletes that make room.
            for (shard, _) in
                clocks.iter().filter(|(it, _)| !following.progress.lacking.contains(*it))
            {
                // Within one term a tail only grows, and this `Accept` may be an old one.
                if self.terms.has_accepted(*shard, following.term, opening)
                    || replace_held(cx, *shard, following.queue.iter().take(count).flatten())
                {
                    self.terms.accept(cx, *shard, following.term, opening);
                }
            }
            let is_accepted = |shard| self.terms.has_accepted(shard, following.term, opening);
            let unaccepted = following.scope.shards().filter(|shard| !is_accepted(*shard));
            following.progress.lacking.extend(unaccepted);
            (0..count).for_each(|_| following.hold_first(cx));
            following.due = None;
        }
        following.apply_committed(cx);
        let mut stream = following.hold_queued(cx);
        following.apply_committed(cx);
        if !following.progress.lacking.is_empty() {
            for shard in following.progress.lacking.iter() {
                self.terms.note_gap(cx, shard);
            }
            // A write to some shards that it counts for, and some that it lacks, is sent twice. So
            // it waits for the end of a refill, unless its primary has no majority without it.
            let lacking = &following.progress.lacking;
            let is_copied = |shard| cx.transfers.lacks(shard) && cx.transfers.is_syncing(shard);
            let may_count =
                lacking.iter().any(|shard| cx.is_writable(shard)) && !lacking.iter().any(is_copied);
            if following.retry_at.take_if(|due| *due <= cx.now).is_some() && may_count {
                stream = Stream::Broken;
            }
            following.retry_at.get_or_insert(cx.now.plus(LACKING_MS));
        }
        following.tell(cx);
        if stream == Stream::Broken {
            answer(cx, following.scope, following.term, following.position.attempt, None);
            self.roles.remove(&first);
        }
        self.waiters.release(cx);
    }
}

/// Returns the proposals that come with an `Accept`, unless it is malformed.
fn split_tail(position: Position, lengths: &[u32], parts: Parts) -> Option<Vec<Parts>> {
    let parts_count: u64 = lengths.iter().copied().map(u64::from).sum();
    let is_valid = lengths.len() as u64 == position.last - position.committed
        && parts_count == parts.len() as u64;
    let mut parts = parts.into_iter();
    let take = |length: &u32| parts.by_ref().take(*length as usize).collect();
    is_valid.then(|| lengths.iter().map(take).collect())
}

/// Whether this node accepts a term without catching up. An owner that gains the shard does that
/// before it counts for anything else.
fn is_gaining(cx: &Context, shard: u16) -> bool {
    cx.transfers.lacks(shard) && !cx.topology.is_reader(shard, cx.config.me)
}

/// Whether a primary's own writes arrive after this node has begun to retire its actor, as the
/// last ones of a removed node may. They could never be applied here, so they must not be
/// committed on this node's word. In the other order, the freeze waits for what is held.
///
/// An inherited tail is held all the same. Whoever held it first has not frozen its actor, so the
/// round is still open, and a frozen replica applies what it holds until the round closes.
#[inline]
fn is_too_late(cx: &Context, primary: NodeId, part: &ShardOps) -> bool {
    is_retired(cx, part)
        && part.ops.last_dot().is_some_and(|dot| cx.is_present_actor_of(primary, dot.actor))
        && !cx.is_mutated(Mutation::HeldAfterFreeze)
}

fn answer(cx: &mut Context, scope: Scope, term: Term, attempt: u64, progress: Option<Progress>) {
    cx.tell_who_has_forgotten(term.node);
    let is_holding = progress.is_some();
    let bytes = encode(&Held { scope, count: term.count, attempt, progress });
    if is_holding {
        cx.observe(|cx| Observation::Held {
            bytes: bytes.clone(),
            log_end: cx.store.log_position().end,
        });
    }
    cx.send(term.node, Message::Held(bytes));
}

fn size_of_parts(parts: &Parts) -> usize {
    size_of::<Parts>() + parts.iter().map(ShardOps::size).sum::<usize>()
}
