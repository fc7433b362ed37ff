//! A primary proposes its writes, and commits them in order.
//!
//! An *ordered* write, whose level implies a majority of the datacenter, is committed when a
//! majority has flushed it. Any other needs no follower, but may rest on the proposals before it:
//! it joins the tail if there is one, and is committed when it comes to the front.
//!
//! Invariant: nothing that a fenced write has done leaves this node before a majority has been
//! sent its high-water mark.

use std::collections::VecDeque;

use api::Level;
use causality::{Instant, Millis, NodeId};
use cells::types::counter::SharedWriter;
use codec::Coded;
use placement::ViewHash;
use replica::Replica;
use smallvec::SmallVec;
use wire::shard::OpsResponse;
use wire::{Batch, Message, Parts, RequestId, ShardOps};

use super::follower::{Follower, State};
use super::following::LACKING_MS;
use super::held::commit_held;
use super::lineage::{Assurance, Lineage};
use super::steps::{Cut, Held, Position, Progress, Step};
use super::terms::Opening;
use super::{Proposals, Role, Scope};
use crate::calls::admission::need_of;
use crate::cluster::incarnations::advance_incarnation;
use crate::cluster::levels::{Nodes, meet_level};
use crate::context::Context;
use crate::effect::{Commit, Effect, Need, Waiter, Write};
use crate::ledger::tracking::track_again;
use crate::mutation::Mutation;
use crate::notice::Notice;
use crate::primaries::{ForwardId, HighWater, InSync, Predecessor, Primaries, Term};
use crate::timing::STUCK_MS;

/// How long the news of a commit waits for a proposal to travel with.
const ANNOUNCE_MS: u64 = 1;

/// How long the record of a commit waits for a write to be flushed with.
const RECORD_MS: u64 = 100;

/// The most committed writes for which it is noted when the followers apply them.
const UNAPPLIED_COUNT_MAX: usize = 4_096;

/// A term that this node has accepted as its primary.
#[derive(Debug)]
pub(super) struct Leading {
    pub(super) scope: Scope,
    pub(super) term: Term,
    /// `None` while a sole owner has not saved its term.
    lineage: Option<Lineage>,
    /// False until a majority has accepted the term. Its first proposal is what it has inherited.
    is_open: bool,
    /// What it tells [`Primaries`] when it opens.
    pub(super) predecessor: Option<Predecessor>,
    /// The marks that the next proposal carries.
    risen: HighWater,
    tail: VecDeque<Proposal>,
    size: usize,
    /// The number of the last committed proposal, and of the last that the followers were told of.
    committed: u64,
    announced: u64,
    announce_at: Option<Instant>,
    /// When the last commit is logged, unless a later write has done that.
    record_at: Option<Instant>,
    /// When a proposal was last committed, or the tail began.
    progress_at: Instant,
    followers: Vec<Follower>,
    /// The hashes of this node's view, and of the one before it in this term.
    view: ViewHash,
    former_view: ViewHash,
    /// The committed writes that some follower has yet to apply, with their numbers.
    unapplied: VecDeque<(u64, Batch)>,
}

#[derive(Debug)]
struct Proposal {
    /// Several for a transaction that cannot be one request.
    writes: SmallVec<Write, 1>,
    size: usize,
    /// It carries a high-water mark, and so needs a majority whatever its writes need.
    has_mark: bool,
    /// Where it ends in this node's log.
    end: u64,
    /// The calls that have changed nothing, but may have seen this or an earlier proposal.
    calls: Vec<RequestId>,
    /// Answers to peers that show the same.
    messages: Vec<(NodeId, Message)>,
}

impl Proposal {
    fn new(cx: &Context, writes: SmallVec<Write, 1>) -> Self {
        let size = writes.iter().map(|write| write.size).sum();
        let end = cx.store.log_position().end;
        Self { writes, size, has_mark: false, end, calls: Vec::new(), messages: Vec::new() }
    }

    fn parts(&self) -> impl Iterator<Item = &ShardOps> {
        self.writes.iter().flat_map(|write| &write.parts)
    }

    fn parts_for(&self, cx: &Context, node: NodeId) -> Parts {
        let is_its = |part: &&ShardOps| {
            cx.topology.is_one_scope() || cx.topology.is_owner(part.shard.0, node)
        };
        self.parts().filter(is_its).cloned().collect()
    }

    fn is_ordered(&self) -> bool {
        self.has_mark || self.needs_majority()
    }

    fn needs_majority(&self) -> bool {
        self.writes.iter().any(|write| write.need != Need::Nothing)
    }

    fn counts_applied(&self) -> bool {
        self.writes.iter().any(|write| write.need == Need::Applied)
    }
}

impl Leading {
    pub(super) fn new(cx: &Context, scope: Scope, term: Term, lineage: Option<Lineage>) -> Self {
        let followers = scope.followers(cx).into_iter().map(|node| Follower::new(node, cx.now));
        Self {
            scope,
            term,
            lineage,
            is_open: false,
            predecessor: None,
            risen: HighWater::default(),
            tail: VecDeque::new(),
            size: 0,
            committed: 0,
            announced: 0,
            announce_at: None,
            record_at: None,
            progress_at: cx.now,
            followers: followers.collect(),
            view: cx.view_hash(),
            former_view: cx.view_hash(),
            unapplied: VecDeque::new(),
        }
    }

    pub(super) fn next_deadline(&self, cx: &Context) -> Option<Instant> {
        let stuck = (!self.tail.is_empty()).then(|| cx.due(self.progress_at.plus(STUCK_MS)));
        let followers = self.followers.iter().filter_map(|it| it.next_deadline(cx, self.last()));
        followers.chain(stuck).chain(self.announce_at).chain(self.record_at).min()
    }

    /// Whether a later term simply takes its place. One that has not opened has nothing to rewind,
    /// and may be left over from an attempt that has timed out.
    pub(super) fn gives_way_to(&self, term: Term) -> bool {
        let is_stale = !self.is_open && self.term < term;
        if is_stale {
            marks::hit!(unopened_term_replaced);
        }
        is_stale
    }

    /// The time of the oldest proposal.
    pub(super) fn oldest(&self) -> Option<Millis> {
        let mut ops = self.tail.iter().flat_map(Proposal::parts).flat_map(|part| part.ops.heads());
        ops.next().map(|op| op.time.millis())
    }

    fn last(&self) -> u64 {
        self.committed + self.tail.len() as u64
    }

    fn position(&self, follower: &Follower, last: u64) -> Position {
        Position { attempt: follower.attempt, committed: self.committed, last }
    }

    /// Has the replicas make proposals if another owner is there to hold them, or until the last
    /// proposal is committed.
    fn update_proposing(&self, cx: &mut Context) {
        let is_ahead = |shard| cx.replicas.get(shard).is_some_and(Replica::is_ahead);
        let is_proposing = !self.followers.is_empty()
            || !self.tail.is_empty()
            || self.scope.shards().any(is_ahead);
        for shard in self.scope.shards() {
            if let Some(replica) = cx.replicas.get_mut(shard) {
                replica.set_proposing(is_proposing);
            }
        }
    }

    #[inline]
    fn propose(&mut self, cx: &mut Context, writes: SmallVec<Write, 1>) {
        let high_water = std::mem::take(&mut self.risen);
        let proposal = Proposal { has_mark: !high_water.is_empty(), ..Proposal::new(cx, writes) };
        if self.tail.is_empty() && !proposal.is_ordered() && !cx.has_unfinished_writes()
            || !proposal.is_ordered() && cx.is_mutated(Mutation::MergingWriteOvertakes)
        {
            // It goes the way of any write, and comes after what the followers still hold.
            self.announce(cx);
            return self.commit(cx, proposal, None);
        }
        if self.tail.is_empty() {
            self.progress_at = cx.now;
        }
        let last = self.last() + 1;
        for follower in &mut self.followers {
            if matches!(&follower.state, State::Accepted(progress) if progress.applied + 1 >= last)
            {
                follower.heard_at = cx.now;
            }
        }
        for follower in self.followers.iter().filter(|it| !matches!(it.state, State::Lost)) {
            let position = self.position(follower, last);
            let count = self.term.count;
            let high_water = high_water.clone();
            let step = Step::Propose { scope: self.scope, count, position, high_water };
            // A follower that is being refilled would drop it, and is sent the committed write.
            let is_dropped = matches!(follower.state, State::Accepted(_))
                && proposal.parts().all(|part| follower.progress_in(part.shard.0).is_none());
            let parts =
                if is_dropped { Parts::new() } else { proposal.parts_for(cx, follower.node) };
            step.send(cx, follower.node, parts);
        }
        self.announced = self.committed;
        self.announce_at = None;
        self.size += proposal.size;
        self.tail.push_back(proposal);
    }

    /// Whether a follower uses this node's view, or still the one before: the majorities of two
    /// successive views meet. It must count, since it hears of a new view only after this node's
    /// checkpoint of that, which waits for the tail.
    #[inline]
    fn is_in_view(&self, cx: &Context, node: NodeId) -> bool {
        cx.shares_view(node)
            || cx.peers.get(&node).is_some_and(|it| it.view == Some(self.former_view))
    }

    /// Whether a majority has flushed the first proposal.
    #[inline]
    fn is_first_held(&self, cx: &Context, first: &Proposal) -> bool {
        let is_flushed =
            cx.store.is_flushed(first.end) || cx.is_mutated(Mutation::CountedUnflushed);
        let is_held_in = |shard: u16| {
            let holds = |node: NodeId| {
                let follower = self.followers.iter().find(|follower| follower.node == node);
                let progress = follower.and_then(|follower| follower.progress_in(shard));
                node == cx.config.me && is_flushed
                    || progress.is_some_and(|it| it.held > self.committed)
                        && self.is_in_view(cx, node)
            };
            meet_level(Level::LocalQuorum, cx.write_sets(shard), holds)
        };
        let lacks_any =
            |it: &Follower| matches!(&it.state, State::Accepted(it) if !it.lacking.is_empty());
        if cx.topology.is_one_scope() && !self.followers.iter().any(lacks_any) {
            is_held_in(self.scope.first)
        } else if self.is_open && !first.writes.is_empty() {
            first.parts().all(|part| is_held_in(part.shard.0))
        } else {
            self.scope.shards().all(is_held_in)
        }
    }

    #[inline]
    fn commit_ready(&mut self, cx: &mut Context, primaries: &mut Primaries) {
        while let Some(first) = self.tail.front() {
            // The record of a commit would not survive a crash in the transaction.
            let may_log = !cx.has_unfinished_writes();
            let is_ready = if self.is_open {
                !first.is_ordered() && may_log || self.is_first_held(cx, first)
            } else {
                may_log && (self.is_first_held(cx, first) || cx.is_mutated(Mutation::OpenedAlone))
            };
            let Some(first) = self.tail.pop_front_if(|_| is_ready) else { return };
            self.committed += 1;
            self.size -= first.size;
            self.progress_at = cx.now;
            let is_awaited = first.counts_applied();
            if self.is_open {
                self.commit(cx, first, Some(self.committed));
            } else {
                self.open(cx, primaries, &first);
            }
            let announce_at = if is_awaited { cx.now } else { cx.now.plus(ANNOUNCE_MS) };
            self.announce_at = Some(self.announce_at.map_or(announce_at, |at| at.min(announce_at)));
            self.record_at = Some(cx.now.plus(RECORD_MS));
        }
    }

    /// Logs the last commits of an idle primary. Otherwise a crash at any later time would make
    /// them proposals again, which this node does not show until a majority is back.
    fn record_commits(&mut self, cx: &mut Context) {
        self.record_at = cx.has_unfinished_writes().then(|| cx.now.plus(RECORD_MS));
        if self.record_at.is_none() {
            marks::hit!(idle_commits_logged);
            cx.store.log_commits();
        }
    }

    fn open(&mut self, cx: &mut Context, primaries: &mut Primaries, inherited: &Proposal) {
        self.is_open = true;
        let parts = Vec::from_iter(inherited.parts().cloned());
        commit_held(cx, self.term.node, &parts);
        self.update_proposing(cx);
        primaries.open(cx, self.scope.shards(), self.predecessor.take().as_ref());
        cx.emit(Effect::Opened);
    }

    /// Commits a write. It has a number if the followers were sent it as a proposal.
    #[inline]
    fn commit(&mut self, cx: &mut Context, proposal: Proposal, number: Option<u64>) {
        for ShardOps { shard, ops, .. } in proposal.parts() {
            if let Some((replica, last)) = cx.replicas.get_mut(shard.0).zip(ops.last_dot()) {
                replica.commit(&mut cx.store, last);
            }
        }
        if !proposal.needs_majority() || proposal.counts_applied() {
            // After a crash this node must show it without asking a majority.
            cx.store.log_commits();
        }
        let is_in_parts = proposal.writes.len() > 1;
        if is_in_parts {
            cx.emit(Effect::TransactionBegins);
        }
        for write in proposal.writes {
            let mut following = Nodes::new();
            let mut holders = Nodes::new();
            for follower in self.followers.iter().filter(|_| number.is_some()) {
                let State::Accepted(progress) = &follower.state else { continue };
                if progress.lacking.is_empty()
                    || !write.parts.iter().any(|it| progress.lacking.contains(it.shard.0))
                {
                    following.push(follower.node);
                    holders.extend((Some(progress.held) >= number).then_some(follower.node));
                }
            }
            if let Some((number, last)) = number.zip(write.parts.last()) {
                self.unapplied.push_back((number, last.batch()));
                if self.unapplied.len() > UNAPPLIED_COUNT_MAX {
                    self.unapplied.pop_front();
                }
            }
            cx.emit(Effect::Committed(Commit { write, following, holders }));
        }
        if is_in_parts {
            cx.emit(Effect::TransactionEnds);
        }
        proposal.calls.into_iter().for_each(|call| cx.emit(Effect::Decided(Waiter::Call(call))));
        proposal.messages.into_iter().for_each(|(to, message)| cx.send(to, message));
    }

    /// Tells the followers of the commits that no proposal has told them of.
    fn announce(&mut self, cx: &mut Context) {
        self.announce_at = None;
        if std::mem::replace(&mut self.announced, self.committed) < self.committed {
            let following = self.followers.iter().filter(|it| !matches!(it.state, State::Lost));
            following.for_each(|follower| self.send_commit(cx, follower));
        }
    }

    fn send_commit(&self, cx: &mut Context, follower: &Follower) {
        let position = self.position(follower, self.last());
        let step = Step::Commit { scope: self.scope, count: self.term.count, position };
        step.send(cx, follower.node, Parts::new());
    }

    /// Sends a follower the clocks of what is committed, and the tail.
    fn send_accept(&self, cx: &mut Context, follower: &Follower, high_water: HighWater) {
        let Self { scope, term: Term { count, .. }, lineage, .. } = *self;
        let owned = scope.shards().filter(|shard| cx.topology.is_owner(*shard, follower.node));
        let clock = |shard| cx.replicas.get(shard).map(|it| cx.finished_live_clock(shard, it));
        let clocks = owned.map(|shard| (shard, clock(shard).unwrap_or_default())).collect();
        let position = self.position(follower, self.last());
        let cut = Cut::here(cx, scope);
        let opening = Opening::here(cx, lineage);
        let mut parts = Parts::new();
        let mut lengths = Vec::with_capacity(self.tail.len());
        for proposal in &self.tail {
            let its = proposal.parts_for(cx, follower.node);
            lengths.push(u32::try_from(its.len()).expect("a proposal's size is bounded"));
            parts.extend(its);
        }
        let accept =
            Step::Accept { scope, count, position, clocks, cut, opening, lengths, high_water };
        accept.send(cx, follower.node, parts);
    }

    /// Whether a shard has no majority without a follower that has left it out. One that is being
    /// refilled may have it by now, and does not say so by itself.
    fn is_missed(&self, cx: &Context, follower: &Follower) -> bool {
        let State::Accepted(Progress { lacking, .. }) = &follower.state else { return false };
        let is_missed_in =
            |shard| cx.topology.is_owner(shard, follower.node) && !self.has_majority_in(cx, shard);
        follower.accept_at.is_none_or(|at| at.plus(LACKING_MS) <= cx.now)
            && lacking.iter().any(is_missed_in)
    }

    /// Whether a majority takes the proposals of a shard.
    #[inline]
    fn has_majority_in(&self, cx: &Context, shard: u16) -> bool {
        let takes = |node: NodeId| {
            let mut followers = self.followers.iter();
            node == cx.config.me
                || followers.any(|it| it.node == node && it.progress_in(shard).is_some())
        };
        meet_level(Level::LocalQuorum, cx.write_sets(shard), takes)
    }

    /// Sends the `Accept`s that are due, and asks the followers that owe an answer: a message may
    /// have been lost.
    fn contact_followers(&mut self, cx: &mut Context, high_water: &HighWater) {
        for index in 0..self.followers.len() {
            let last = self.last();
            if self.followers[index].next_deadline(cx, last).is_none_or(|due| cx.now < due) {
                continue;
            }
            let is_missed = self.is_missed(cx, &self.followers[index]);
            let follower = &mut self.followers[index];
            follower.heard_at = cx.now;
            if matches!(follower.state, State::Lost) || is_missed {
                follower.begin_attempt(cx, self.size);
                self.send_accept(cx, &self.followers[index], high_water.clone());
            } else {
                self.send_commit(cx, &self.followers[index]);
            }
        }
    }

    #[inline]
    fn on_held(&mut self, cx: &mut Context, primaries: &mut Primaries, from: NodeId, held: Held) {
        let last = self.last();
        let is_it =
            |follower: &&mut Follower| follower.node == from && follower.attempt == held.attempt;
        let Some(follower) = self.followers.iter_mut().find(is_it) else { return };
        follower.heard_at = cx.now;
        let Some(progress) = held.progress else {
            return follower.fall_out();
        };
        let known = match &follower.state {
            _ if progress.held > last || progress.applied > progress.held => return,
            State::Accepted(known)
                if known.held > progress.held || known.applied > progress.applied =>
            {
                return;
            }
            State::Accepted(known) => known.applied,
            State::Lost => return,
            State::CatchingUp => {
                // Writes may have waited for it.
                primaries.schedule_now();
                0
            }
        };
        if progress.lacking.is_empty()
            || progress.lacking.iter().all(|it| !cx.topology.is_owner(it, from))
        {
            let first = self.unapplied.partition_point(|(number, _)| *number <= known);
            let applied =
                self.unapplied.range(first..).take_while(|(it, _)| *it <= progress.applied);
            applied
                .for_each(|(_, batch)| cx.emit(Effect::AppliedAt { owner: from, batch: *batch }));
        }
        follower.state = State::Accepted(progress);
        let applied = self.followers.iter().filter_map(|follower| match &follower.state {
            State::Accepted(progress) => Some(progress.applied),
            State::CatchingUp => Some(0),
            State::Lost => None,
        });
        let applied = applied.min().unwrap_or(u64::MAX);
        while self.unapplied.pop_front_if(|(number, _)| *number <= applied).is_some() {}
    }

    /// The calls that wait for the tail.
    fn calls(&self) -> impl Iterator<Item = RequestId> {
        let own =
            |proposal: &Proposal| Vec::from_iter(proposal.writes.iter().filter_map(Write::request));
        self.tail.iter().flat_map(move |it| own(it).into_iter().chain(it.calls.iter().copied()))
    }
}

impl Proposals {
    /// Has a majority accept a term, with the proposals that it inherits as its first.
    pub(super) fn begin_leading(
        &mut self,
        cx: &mut Context,
        primaries: &mut Primaries,
        mut leading: Leading,
        inherited: Parts,
    ) {
        let scope = leading.scope;
        let write = Write { need: Need::Applied, ..Write::background(inherited) };
        let first = Proposal::new(cx, SmallVec::inline([write]));
        leading.size = first.size;
        leading.tail.push_back(first);
        self.roles.insert(scope.first, Role::Primary(leading));
        self.advance_leading(cx, primaries, scope.first);
    }

    /// Takes up a term that is open, and has no tail.
    pub(super) fn lead_alone(
        &mut self,
        cx: &mut Context,
        scope: Scope,
        term: Term,
        lineage: Option<Lineage>,
    ) {
        let leading = Leading { is_open: true, ..Leading::new(cx, scope, term, lineage) };
        leading.update_proposing(cx);
        self.roles.insert(scope.first, Role::Primary(leading));
        self.schedule(cx, scope.first);
    }

    pub(super) fn advance_leading(
        &mut self,
        cx: &mut Context,
        primaries: &mut Primaries,
        first: u16,
    ) {
        let Some(Role::Primary(leading)) = self.roles.get_mut(&first) else { return };
        let Leading { scope, term, .. } = *leading;
        if !leading.is_open && primaries.won_term(scope.shards()) != Some(term) {
            self.roles.remove(&first);
            return;
        }
        if leading.lineage.is_none() && (!leading.followers.is_empty() || !cx.is_starting()) {
            if cx.has_unfinished_writes() {
                leading.followers.iter_mut().for_each(|it| it.accept_at = Some(cx.now));
                return;
            }
            // It has won as the only owner, and had to tell nobody.
            let is_sure = scope.shards().all(|it| self.terms.assurance(it) >= Assurance::Confirmed);
            let inherited = if is_sure { self.terms.lineage(first) } else { None };
            leading.lineage = Some(Lineage::after(cx, inherited, term));
            let opening = Opening::here(cx, leading.lineage);
            scope.shards().for_each(|shard| self.terms.accept(cx, shard, term, opening));
        }
        leading.commit_ready(cx, primaries);
        if leading.is_open && leading.followers.is_empty() && cx.is_proposing(first) {
            leading.update_proposing(cx);
        }
        if let Some(last) = leading.tail.front()
            && !cx.store.is_flushed(last.end)
            && !self.unflushed.contains(&first)
        {
            self.unflushed.push(first);
        }
        if leading.announce_at.is_some_and(|at| at <= cx.now) {
            leading.announce(cx);
        }
        if leading.record_at.is_some_and(|at| at <= cx.now) {
            leading.record_commits(cx);
        }
        leading.contact_followers(cx, &self.high_water);
        if !leading.tail.is_empty() && cx.due(leading.progress_at.plus(STUCK_MS)) <= cx.now {
            leading.progress_at = cx.now;
            primaries.step_down(cx, scope.shards());
        } else if leading.is_open && leading.tail.is_empty() && scope != Scope::of(cx, first) {
            self.change_scope(cx, primaries, scope, term);
        }
        self.waiters.release(cx);
    }

    /// Goes on in the scopes of a new view, now that the tail is empty. Shards that have had
    /// different terms cannot be joined: [`Primaries`] releases them for an election.
    fn change_scope(
        &mut self,
        cx: &mut Context,
        primaries: &mut Primaries,
        old: Scope,
        term: Term,
    ) {
        let joined = Scope::of(cx, old.first);
        let is_drained =
            |role: &Role| matches!(role, Role::Primary(it) if it.is_open && it.tail.is_empty());
        let shards = joined.first.min(old.first)..joined.end.max(old.end);
        if primaries.won_term(shards.clone()) != Some(term)
            || !self.roles.range(shards.clone()).all(|(_, role)| is_drained(role))
            || cx.has_unfinished_writes()
        {
            return;
        }
        self.roles.extract_if(shards.clone(), |_, _| true).for_each(drop);
        for shard in shards {
            if self.role_of(shard).is_none() {
                let scope = Scope::of(cx, shard);
                let is_saved = self.terms.accepted(shard) == term;
                let lineage = if is_saved { self.terms.lineage(shard) } else { None };
                self.lead_alone(cx, scope, term, lineage);
            }
        }
    }

    /// Commits what has waited only for this node's own flush.
    #[inline]
    pub(crate) fn on_flushed(&mut self, cx: &mut Context, primaries: &mut Primaries) {
        let mut scopes = std::mem::take(&mut self.unflushed);
        scopes.drain(..).for_each(|first| self.advance(cx, primaries, first));
        if self.unflushed.is_empty() {
            self.unflushed = scopes;
        }
    }

    /// Handles a follower's answer. A malformed one is dropped like a lost one.
    pub(crate) fn on_held(
        &mut self,
        cx: &mut Context,
        primaries: &mut Primaries,
        from: NodeId,
        bytes: &[u8],
    ) {
        let Ok(held) = Held::from_bytes(bytes) else { return };
        let first = held.scope.first;
        if let Some(Role::Primary(leading)) = self.roles.get_mut(&first)
            && leading.scope == held.scope
            && leading.term.count == held.count
        {
            leading.on_held(cx, primaries, from, held);
            self.advance(cx, primaries, first);
        }
    }

    /// Keeps the writes that follow for [`Self::end_transaction`].
    pub(crate) fn begin_transaction(&mut self) {
        self.transaction = Some(Vec::new());
    }

    /// Proposes a transaction's writes together, as far as they are of one scope.
    pub(crate) fn end_transaction(&mut self, cx: &mut Context) {
        let mut writes = self.transaction.take().unwrap_or_default();
        while let Some(first) = writes.first() {
            let scope = self.role_of(first.parts[0].shard.0).map(Role::scope);
            let is_with =
                |write: &mut Write| self.role_of(write.parts[0].shard.0).map(Role::scope) == scope;
            let together = writes.extract_if(.., is_with).collect();
            self.propose(cx, together);
        }
    }

    /// Takes a write that this node has minted. Returns it if it is no proposal.
    #[inline]
    pub(crate) fn submit(&mut self, cx: &mut Context, write: Write) -> Option<Write> {
        let is_undecided = |part: &ShardOps| {
            let last = part.ops.last_dot().zip(cx.replicas.get(part.shard.0));
            last.is_some_and(|(dot, replica)| replica.is_proposed(dot) || replica.is_held(dot))
        };
        if !write.parts.iter().any(is_undecided) {
            return Some(write);
        }
        match &mut self.transaction {
            Some(writes) => writes.push(write),
            None => self.propose(cx, SmallVec::inline([write])),
        }
        None
    }

    #[inline]
    fn propose(&mut self, cx: &mut Context, writes: SmallVec<Write, 1>) {
        match self.leading_of(writes[0].parts[0].shard.0) {
            Some(leading) => {
                leading.propose(cx, writes);
                let first = leading.scope.first;
                if leading.followers.is_empty() {
                    self.unflushed.push(first);
                }
                self.schedule(cx, first);
            }
            // It was minted as this node ceased to be primary, and has been rewound with the tail.
            None => {
                for ShardOps { shard, ops, .. } in writes.iter().flat_map(|write| &write.parts) {
                    ops.first().into_iter().for_each(|op| track_again(cx, shard.0, op.dot.actor));
                }
                cx.emit(Effect::Abandoned(writes.iter().filter_map(Write::request).collect()));
            }
        }
    }

    /// Notes that a fenced write has had an effect in a shard, before that is submitted.
    #[inline]
    pub(crate) fn note_forwarded(&mut self, shard: u16, sender: NodeId, id: ForwardId) {
        self.high_water.raise(sender, id);
        if let Some(leading) = self.leading_of(shard).filter(|it| !it.followers.is_empty()) {
            leading.risen.raise(sender, id);
        }
    }

    /// Has a call answered once the proposals so far of a shard's scope are committed.
    pub(crate) fn await_tail(&mut self, cx: &mut Context, shard: u16, call: RequestId) {
        if let Some(leading) = self.leading_of(shard).filter(|it| !it.risen.is_empty()) {
            // A script that has only published has no write to carry its mark.
            marks::hit!(mark_proposed_alone);
            leading.propose(cx, SmallVec::new());
            let first = leading.scope.first;
            self.schedule(cx, first);
        }
        match self.leading_of(shard).map(|leading| leading.tail.back_mut()) {
            Some(Some(last)) => last.calls.push(call),
            Some(None) => cx.emit(Effect::Decided(Waiter::Call(call))),
            None => cx.emit(Effect::Abandoned(vec![call])),
        }
    }

    /// Holds back the answers to fetches, from index `first` on, that show a proposal.
    #[inline]
    pub(crate) fn guard_sends(&mut self, cx: &mut Context, first: usize) {
        let is_answer =
            |(_, message): &(NodeId, Message)| matches!(message, Message::OpsResponse { .. });
        if !cx.out.sends.iter().skip(first).any(is_answer)
            || cx.is_mutated(Mutation::ProposalsServed)
        {
            return;
        }
        let mut sends = std::mem::take(&mut cx.out.sends);
        for (to, message) in sends.extract_if(first.., |(_, it)| shows_proposal(cx, it).is_some()) {
            let leading = shows_proposal(cx, &message).and_then(|shard| self.leading_of(shard));
            if let Some(last) = leading.and_then(|leading| leading.tail.back_mut()) {
                last.messages.push((to, message));
            }
        }
        cx.out.sends = sends;
    }

    /// Whether an ordered write to a shard would find a majority to hold it. If not it should wait,
    /// since it would hold up all that follow.
    pub(crate) fn may_propose(&self, cx: &Context, shard: u16) -> bool {
        let Some(Role::Primary(leading)) = self.role_of(shard) else { return false };
        leading.size < cx.config.limits.tail_size_max
            && leading.scope == Scope::of(cx, shard)
            && leading.has_majority_in(cx, shard)
    }

    /// The writer of this primary's increments at a level, if they need a majority. Any others may
    /// arrive after those of the next primary, and have entries of their own.
    #[inline]
    pub(crate) fn writer_at(&self, cx: &Context, shard: u16, level: Level) -> Option<SharedWriter> {
        let Some(Role::Primary(leading)) = self.role_of(shard) else { return None };
        // In a sloppy quorum, fallback nodes may stand in for the majority.
        let needs_majority = need_of(cx, shard, level) != Need::Nothing && !cx.is_sloppy();
        // A replica that has lost data may lack the last increments of this very term.
        let is_shared = leading.is_open && needs_majority && self.terms.is_whole(shard);
        is_shared.then_some(leading.lineage?.writer)
    }

    /// The time of the oldest write in the tails of this node's open terms.
    pub(crate) fn oldest_proposed(&self) -> Option<Millis> {
        let oldest = |role: &Role| match role {
            Role::Primary(leading) if leading.is_open => leading.oldest(),
            _ => None,
        };
        self.roles.values().filter_map(oldest).min()
    }

    pub(crate) fn has_tail(&self) -> bool {
        self.busy_shards().next().is_some()
    }

    /// The ordered writes in the tails, each with its term.
    pub(crate) fn ordered(&self) -> impl Iterator<Item = (u64, &Parts)> {
        let leading = self.roles.values().filter_map(|role| match role {
            Role::Primary(leading) if leading.is_open => Some(leading),
            _ => None,
        });
        leading.flat_map(|leading| {
            let writes = leading.tail.iter().flat_map(|proposal| &proposal.writes);
            writes.filter(|it| it.need != Need::Nothing).map(|it| (leading.term.count, &it.parts))
        })
    }

    /// The followers that have accepted this node's open terms, each with the shards for which it
    /// counts.
    pub(crate) fn in_sync(&self) -> InSync {
        let mut in_sync = InSync::new();
        for role in self.roles.values() {
            let Role::Primary(leading @ Leading { is_open: true, .. }) = role else { continue };
            for follower in &leading.followers {
                let counts = |shard: &u16| follower.progress_in(*shard).is_some();
                in_sync
                    .entry(follower.node)
                    .or_default()
                    .extend(leading.scope.shards().filter(counts));
            }
        }
        in_sync
    }

    /// The shards whose scopes have a tail.
    pub(crate) fn busy_shards(&self) -> impl Iterator<Item = u16> {
        let is_busy = |role: &&Role| matches!(role, Role::Primary(it) if !it.tail.is_empty());
        self.roles.values().filter(is_busy).flat_map(|role| role.scope().shards())
    }

    /// Has a follower start over: its link has changed, or it has lost data.
    pub(crate) fn forget_follower(&mut self, cx: &Context, node: NodeId) {
        self.pieces.forget(node);
        for role in self.roles.values_mut() {
            if let Role::Primary(leading) = role {
                let followers = leading.followers.iter_mut().filter(|it| it.node == node);
                followers.for_each(|follower| *follower = Follower::new(node, cx.now));
            }
        }
        self.due = Some(cx.now);
    }

    /// Adapts the followers to the owners of a new view.
    pub(crate) fn on_owners_changed(&mut self, cx: &mut Context) {
        for role in self.roles.values_mut() {
            if let Role::Follower(following) = role {
                following.retry_lacking(cx.now);
            }
            let Role::Primary(leading) = role else { continue };
            if leading.view != cx.view_hash() {
                leading.former_view = std::mem::replace(&mut leading.view, cx.view_hash());
            }
            let mut old = std::mem::take(&mut leading.followers);
            for node in leading.scope.followers(cx) {
                // One that has gained a shard of the scope has not accepted the term for that.
                let is_same = |it: &mut Follower| {
                    let lacks = |shard| {
                        it.progress_in(shard).is_none() && cx.topology.is_owner(shard, node)
                    };
                    it.node == node && !leading.scope.shards().any(lacks)
                };
                let same = old.extract_if(.., is_same).next();
                leading.followers.push(same.unwrap_or(Follower::new(node, cx.now)));
            }
            if leading.is_open {
                leading.update_proposing(cx);
            }
        }
        self.due = Some(cx.now);
    }

    /// The scope of a shard, if this node has led it and has ceased to be its primary.
    pub(crate) fn lost_scope(
        &self,
        primaries: &Primaries,
        shard: u16,
    ) -> Option<std::ops::Range<u16>> {
        let Some(Role::Primary(leading)) = self.role_of(shard) else { return None };
        let is_current = primaries.won_term(shard..shard + 1) == Some(leading.term);
        (!is_current).then(|| leading.scope.shards())
    }

    /// Ends the terms that this node has lost, and takes their proposals out of its rows. It still
    /// holds them, and the next primary may commit them. No transaction may have written.
    pub(crate) fn abdicate(&mut self, cx: &mut Context, primaries: &mut Primaries) {
        let is_lost = |_: &u16, role: &mut Role| match role {
            Role::Primary(it) => primaries.won_term(it.scope.shards()) != Some(it.term),
            _ => false,
        };
        let mut ahead = Vec::new();
        for (_, role) in Vec::from_iter(self.roles.extract_if(.., is_lost)) {
            let Role::Primary(mut leading) = role else { continue };
            leading.announce(cx);
            if primaries.term_of(leading.scope.first) <= leading.term.count {
                primaries.step_down(cx, leading.scope.shards());
            }
            for shard in leading.scope.shards() {
                let Some(replica) = cx.replicas.get_mut(shard) else { continue };
                replica.set_proposing(false);
                ahead.extend(replica.is_ahead().then_some(shard));
            }
            cx.emit(Effect::Abandoned(leading.calls().collect()));
        }
        // What its clients were answered is committed for a restart too.
        cx.store.log_commits();
        if !ahead.is_empty() {
            rewind_proposals(cx, &ahead);
        }
    }

    fn leading_of(&mut self, shard: u16) -> Option<&mut Leading> {
        match self.roles.range_mut(..=shard).next_back()? {
            (_, Role::Primary(leading))
                if leading.is_open && leading.scope.shards().contains(&shard) =>
            {
                Some(leading)
            }
            _ => None,
        }
    }
}

#[cold]
fn rewind_proposals(cx: &mut Context, shards: &[u16]) {
    let mut count = 0;
    let mut actors = Vec::new();
    let is_kept = cx.is_mutated(Mutation::NothingRewound);
    for shard in shards {
        let Some(replica) = cx.replicas.get_mut(*shard) else { continue };
        if is_kept {
            replica.commit_minted(&mut cx.store);
        }
        replica.hold_proposed(&mut cx.store);
        let held = replica.held();
        count += held.dot_count();
        actors.extend(held.iter().map(|(actor, _)| (*shard, actor)));
    }
    cx.rewind(shards);
    actors.into_iter().for_each(|(shard, actor)| track_again(cx, shard, actor));
    cx.out.notices.push(Notice::Rewound { count });
    // A follower may hold them for a long time, so their dots must not name other operations.
    advance_incarnation(cx);
}

/// The shard of an answer to a fetch, if it names a proposal.
fn shows_proposal(cx: &Context, message: &Message) -> Option<u16> {
    let Message::OpsResponse { shard, response: OpsResponse::Dots { dots, .. }, .. } = message
    else {
        return None;
    };
    let replica = cx.replicas.get(shard.0).filter(|replica| replica.is_ahead())?;
    dots.lasts().any(|dot| replica.is_proposed(dot)).then_some(shard.0)
}
