//! Opening a term: the winner of a vote finds out which proposals of earlier terms may have been
//! committed, and has a majority hold exactly those.
//!
//! Any majority meets the one that has logged a committed write, so that survives. It also meets
//! the one that has accepted a later term, so what that term has dropped never wins again.

use api::Level;
use causality::{Clock, Dot, Instant, NodeId};
use sorted::VecMap;
use wire::{Parts, ShardOps};

use super::held::{commit_within, read_held, replace_held};
use super::leading::Leading;
use super::lineage::{Assurance, Lineage};
use super::steps::{Cut, Report, Step};
use super::terms::Opening;
use super::{LARGE_TAIL_SIZE, Proposals, Role, Scope};
use crate::cluster::levels::meet_level;
use crate::context::Context;
use crate::effect::Effect;
use crate::fetch::Backlog;
use crate::mutation::Mutation;
use crate::order::AGAIN_MS;
use crate::primaries::{Predecessor, Primaries, Term};
use crate::timing::STUCK_MS;

/// A term whose promises are being collected.
#[derive(Debug)]
pub(super) struct Candidacy {
    pub(super) scope: Scope,
    pub(super) term: Term,
    promises: VecMap<NodeId, Promise>,
    /// When to ask again for promises and operations.
    pub(super) due: Instant,
    /// How long it waits next. Promises may be large, and must not pile up on a slow link.
    pause_ms: u64,
    since: Instant,
}

#[derive(Debug)]
struct Promise {
    /// By shard.
    reports: VecMap<u16, Report>,
    held: Parts,
    is_fetched: bool,
}

/// A promise with a large tail that this node has sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct LargePromise {
    term: Term,
    /// Until then it is taken to be on its way.
    until: Instant,
}

impl Promise {
    /// The shards of which this node lacks something that the owner has applied. A damaged replica
    /// serves nothing until it has been rebuilt from witnesses.
    fn lacking_shards(&self, cx: &Context) -> Vec<u16> {
        let lacks = |report: &&Report| {
            cx.is_writable(report.shard)
                && !cx.replicas[report.shard].covers_except_retired(&report.clock)
                && !cx.is_mutated(Mutation::PrimaryNotCaughtUp)
        };
        self.reports.values().filter(lacks).map(|report| report.shard).collect()
    }

    /// Whether no transaction in the tail lacks a part, as one may if a shard was damaged.
    fn is_whole(&self, cx: &Context, scope: Scope, owner: NodeId) -> bool {
        let mut owned = scope.shards().filter(|shard| cx.topology.is_reader(*shard, owner));
        let is_whole = self.held.is_empty()
            || scope.shards().len() == 1
            || owned.all(|shard| self.reports.get(&shard).is_some_and(|report| report.is_whole));
        if !is_whole {
            marks::hit!(partial_tail_passed_over);
        }
        is_whole
    }

    /// Whether the owner has earned a rank since it has promised, and must promise again.
    fn predates_rank(&self, cx: &Context, owner: NodeId) -> bool {
        let mut unranked = self.reports.values().filter(|report| !report.is_witness);
        let predates = unranked.any(|it| cx.counts_for(owner, it.shard, Level::LocalQuorum));
        if predates {
            marks::hit!(promise_predates_rank);
        }
        predates
    }

    /// Whether the owner has applied an operation, or holds it.
    fn has(&self, shard: u16, dot: Dot) -> bool {
        self.reports.get(&shard).is_some_and(|report| report.clock.contains(dot))
            || self.parts_of(shard).any(|part| part.ops.heads().any(|op| op.dot == dot))
    }

    fn parts_of(&self, shard: u16) -> impl Iterator<Item = &ShardOps> {
        self.held.iter().filter(move |part| part.shard.0 == shard)
    }
}

impl Candidacy {
    /// The owners whose promises decide, if they are enough: a majority of witnesses with whole
    /// tails in each shard, or else all owners, of which some have lost their data.
    fn quorum(&self, cx: &Context) -> Option<Vec<NodeId>> {
        let is_usable = |(node, promise): &(&NodeId, &Promise)| {
            cx.shares_view(**node) && promise.lacking_shards(cx).is_empty()
        };
        let usable = Vec::from_iter(self.promises.iter().filter(is_usable).map(|(node, _)| *node));
        let is_whole = |node: &NodeId| self.promises[node].is_whole(cx, self.scope, *node);
        let whole = Vec::from_iter(usable.iter().copied().filter(is_whole));
        let is_witness = |node: NodeId, shard| {
            whole.contains(&node)
                && self.promises[&node].reports.get(&shard).is_some_and(|it| it.is_witness)
                && cx.counts_for(node, shard, Level::LocalQuorum)
        };
        let has_majority = |shard| {
            meet_level(Level::LocalQuorum, cx.write_sets(shard), |it| is_witness(it, shard))
        };
        let has_all = || {
            let mut followers = self.scope.followers(cx).into_iter();
            followers.all(|node| usable.contains(&node) || !cx.is_member(node))
        };
        if self.scope.shards().all(has_majority) {
            Some(whole)
        } else {
            has_all().then_some(usable)
        }
    }

    /// The least that an owner has assured of a shard that it owns.
    fn assurance_of(&self, cx: &Context, node: NodeId) -> Assurance {
        let of = |shard| Some(self.promises.get(&node)?.reports.get(&shard)?.assurance);
        let owned = self.scope.shards().filter(|shard| cx.topology.is_owner(*shard, node));
        owned.map(of).min().flatten().unwrap_or_default()
    }

    /// The lineage of the latest term, if this one surely begins with all its committed writes.
    fn inherited_lineage(&self, cx: &Context, quorum: &[NodeId]) -> Option<Lineage> {
        let having = |least| {
            Vec::from_iter(quorum.iter().copied().filter(|it| self.assurance_of(cx, *it) >= least))
        };
        let running = having(Assurance::Running);
        let confirmed = having(Assurance::Confirmed);
        let is_majority = |shard| {
            meet_level(Level::LocalQuorum, cx.write_sets(shard), |it| running.contains(&it))
        };
        let are_all = || self.scope.followers(cx).iter().all(|node| confirmed.contains(node));
        let is_sure = confirmed.contains(&cx.config.me)
            && (self.scope.shards().all(is_majority) || are_all());
        if !is_sure {
            marks::hit!(lineage_not_inherited);
            return None;
        }
        let reports = quorum.iter().flat_map(|node| self.promises[node].reports.values());
        reports.max_by_key(|report| report.accepted)?.lineage
    }

    /// The latest term, if the owners' high-water marks cover all that this one takes over from it.
    ///
    /// The marks are kept in memory, so only an owner that has accepted a term in its present
    /// process counts. A majority of those has seen every committed proposal. The tail of another
    /// owner, such as the restarted primary, may go further than they have seen.
    fn covered_term(&self, cx: &Context, quorum: &[NodeId]) -> Option<Term> {
        let is_running = |node: &NodeId| self.assurance_of(cx, *node) == Assurance::Running;
        let (running, restarted): (Vec<_>, Vec<_>) = quorum.iter().copied().partition(is_running);
        let latest_in = |shard: u16| {
            let reports = quorum.iter().filter_map(|node| self.promises[node].reports.get(&shard));
            reports.map(|report| report.accepted).max()
        };
        let term = latest_in(self.scope.first)?;
        let is_covered = |shard: u16| {
            let is_seen = |dot| running.iter().any(|node| self.promises[node].has(shard, dot));
            let tail_ends = restarted.iter().flat_map(|node| self.promises[node].parts_of(shard));
            latest_in(shard) == Some(term)
                && meet_level(Level::LocalQuorum, cx.write_sets(shard), |it| running.contains(&it))
                && tail_ends.filter_map(|part| part.ops.last_dot()).all(is_seen)
        };
        self.scope.shards().all(is_covered).then_some(term)
    }

    /// Whether the promises of the other owners are worth a short wait, since they would save the
    /// lineage: as after a restart of all.
    fn awaits_all(&self, cx: &Context, quorum: &[NodeId]) -> bool {
        let may_promise =
            |node: &NodeId| quorum.contains(node) || cx.is_heard_within(*node, AGAIN_MS);
        let followers = self.scope.followers(cx);
        cx.now < self.since.plus(AGAIN_MS)
            && quorum.len() <= followers.len()
            && followers.iter().all(may_promise)
            && quorum.iter().map(|it| self.assurance_of(cx, *it)).min()
                == Some(Assurance::Confirmed)
    }

    /// Chooses for each shard the longest tail of the latest accepted term. The tails of one term
    /// are beginnings of one sequence, so the same owner's is longest in every shard.
    fn choose(&self, cx: &Context, quorum: &[NodeId]) -> Parts {
        let mut chosen = Parts::new();
        for shard in self.scope.shards() {
            let rank = |node: &NodeId| {
                let promise = &self.promises[node];
                let ops = promise.parts_of(shard).flat_map(|part| part.ops.iter());
                let is_new = |dot| cx.replicas.get(shard).is_none_or(|it| !it.is_applied(dot));
                let length = ops.filter(|op| is_new(op.dot)).count();
                let accepted = promise.reports.get(&shard).map(|report| report.accepted);
                // An owner that only gains the shard accepts a term before it has caught up.
                let is_reader = accepted.is_some() && cx.topology.is_reader(shard, *node);
                (is_reader, accepted.filter(|_| !cx.is_mutated(Mutation::LongestTailWins)), length)
            };
            let Some(best) = quorum.iter().max_by_key(|node| rank(node)) else { continue };
            if !cx.is_mutated(Mutation::TailNotInherited) {
                chosen.extend(self.promises[best].parts_of(shard).cloned());
            }
        }
        chosen
    }
}

impl Proposals {
    /// Begins to open the terms that this node has won.
    pub(crate) fn on_elected(&mut self, cx: &mut Context, primaries: &mut Primaries) {
        let mut shard = 0;
        while shard < cx.topology.shard_count() {
            let scope = Scope::of(cx, shard);
            shard = scope.end;
            if let Some(term) = primaries.won_term(scope.shards())
                && self.term_in(scope) != Some(term.count)
            {
                self.prepare(cx, primaries, scope, term);
            }
        }
    }

    fn prepare(&mut self, cx: &mut Context, primaries: &mut Primaries, scope: Scope, term: Term) {
        let promised = self.terms.promised(scope);
        if term < promised {
            return primaries.outbid(cx, scope.shards(), promised.count);
        }
        if !self.vacate(scope, term) {
            return;
        }
        if primaries.own_term(scope.first).is_some() {
            // The only owner has nobody to ask, and leads already.
            return self.lead_alone(cx, scope, term, None);
        }
        let candidacy = Candidacy {
            scope,
            term,
            promises: VecMap::new(),
            due: cx.now,
            pause_ms: AGAIN_MS,
            since: cx.now,
        };
        self.roles.insert(scope.first, Role::Candidate(candidacy));
        self.advance(cx, primaries, scope.first);
    }

    pub(super) fn on_prepare(&mut self, cx: &mut Context, from: NodeId, scope: Scope, count: u64) {
        let term = Term { count, node: from };
        let promised = self.terms.promised(scope);
        if term < promised {
            let refusal = Step::Refuse { scope, count, promised: promised.count };
            return refusal.send(cx, from, Parts::new());
        }
        // The requests that were repeated while the tail was read would each read it again.
        self.large_promises.retain(|_, sent| cx.now < sent.until);
        if self.large_promises.get(&scope.first).is_some_and(|sent| sent.term == term) {
            marks::hit!(large_promise_not_repeated);
            return;
        }
        // A repeated request must not end what has followed its first answer.
        if term > promised && !cx.is_mutated(Mutation::OldTermHeld) && !self.vacate(scope, term) {
            return;
        }
        let Promise { reports, held, .. } = self.promise(cx, scope, term);
        if is_large(&held) {
            let until = cx.now.plus(STUCK_MS);
            self.large_promises.insert(scope.first, LargePromise { term, until });
        }
        let reports = reports.into_values().collect();
        cx.tell_who_has_forgotten(from);
        let cut = Cut::here(cx, scope);
        let high_water = self.high_water.clone();
        Step::Promise { scope, count, reports, cut, high_water }.send(cx, from, held);
    }

    fn promise(&mut self, cx: &mut Context, scope: Scope, term: Term) -> Promise {
        self.terms.promise(cx, scope, term);
        let mut promise = Promise { reports: VecMap::new(), held: Parts::new(), is_fetched: false };
        for shard in scope.shards() {
            let Some(replica) = cx.replicas.get(shard).filter(|_| cx.is_writable(shard)) else {
                continue;
            };
            assert!(!replica.is_ahead(), "a node that promises is primary no more");
            let clock = replica.clock().clone();
            let accepted = self.terms.latest(shard);
            // A later term has decided on them, and its bootstrap has brought those that count.
            let is_outdated = self.terms.accepted(shard) < accepted;
            let held = if is_outdated { Clock::new() } else { replica.held() };
            if let Some(parts) = read_held(cx, shard, &held) {
                let is_whole = self.terms.is_whole(shard) && !is_outdated;
                let lineage = self.terms.lineage(shard);
                let assurance = self.terms.assurance(shard);
                let is_witness = cx.counts_for(cx.config.me, shard, Level::LocalQuorum);
                let report =
                    Report { shard, accepted, clock, is_whole, lineage, assurance, is_witness };
                promise.reports.insert(shard, report);
                promise.held.extend(parts);
            }
        }
        allow_for(cx, &promise.held);
        promise
    }

    pub(super) fn on_promise(
        &mut self,
        cx: &mut Context,
        primaries: &mut Primaries,
        (from, scope, count): (NodeId, Scope, u64),
        (cut, reports): (Cut, Vec<Report>),
        held: Parts,
    ) {
        let Some(Role::Candidate(candidacy)) = self.roles.get_mut(&scope.first) else { return };
        if candidacy.scope != scope || candidacy.term.count != count {
            return;
        }
        allow_for(cx, &held);
        let reports = reports.into_iter().filter(|report| scope.shards().contains(&report.shard));
        let reports: VecMap<u16, Report> = reports.map(|report| (report.shard, report)).collect();
        commit_within(cx, cut, reports.iter().map(|(shard, report)| (*shard, &report.clock)));
        candidacy.promises.insert(from, Promise { reports, held, is_fetched: false });
        self.advance(cx, primaries, scope.first);
    }

    pub(super) fn advance_candidacy(
        &mut self,
        cx: &mut Context,
        primaries: &mut Primaries,
        first: u16,
    ) {
        let Some(Role::Candidate(mut candidacy)) = self.roles.remove(&first) else { return };
        let Candidacy { scope, term, .. } = candidacy;
        if primaries.won_term(scope.shards()) != Some(term) {
            return;
        }
        if Scope::of(cx, first) != scope {
            return primaries.release_won(cx, scope.shards());
        }
        let promised = self.terms.promised(scope);
        if term < promised {
            // A bootstrap has ended meanwhile.
            return primaries.outbid(cx, scope.shards(), promised.count);
        }
        let is_due = candidacy.due <= cx.now;
        candidacy.promises.retain(|node, promise| {
            !((is_due || *node == cx.config.me) && promise.predates_rank(cx, *node))
        });
        candidacy.promises.entry(cx.config.me).or_insert_with(|| self.promise(cx, scope, term));
        if let Some(quorum) = candidacy.quorum(cx)
            && !candidacy.awaits_all(cx, &quorum)
        {
            let lineage = Some(Lineage::after(cx, candidacy.inherited_lineage(cx, &quorum), term));
            let opening = Opening::here(cx, lineage);
            let inherited = candidacy.choose(cx, &quorum);
            for shard in scope.shards() {
                if replace_held(cx, shard, inherited.iter()) {
                    self.terms.accept(cx, shard, term, opening);
                }
            }
            self.waiters.release(cx);
            let mut leading = Leading::new(cx, scope, term, lineage);
            // The marks of every promise have been merged into this node's own.
            leading.predecessor = candidacy
                .covered_term(cx, &quorum)
                .map(|term| Predecessor { term, high_water: self.high_water.clone() });
            return self.begin_leading(cx, primaries, leading, inherited);
        }
        for (node, promise) in &mut candidacy.promises {
            if !std::mem::replace(&mut promise.is_fetched, true) || is_due {
                let mut backlog = Backlog::default();
                for shard in promise.lacking_shards(cx) {
                    backlog.add(cx, shard, &promise.reports[&shard].clock);
                }
                cx.emit(Effect::Behind { peer: *node, backlog });
            }
        }
        if is_due {
            candidacy.due = cx.now.plus(candidacy.pause_ms);
            candidacy.pause_ms += candidacy.pause_ms / 2;
            let followers = scope.followers(cx).into_iter();
            for node in followers.filter(|node| !candidacy.promises.contains_key(node)) {
                Step::Prepare { scope, count: term.count }.send(cx, node, Parts::new());
            }
        }
        self.roles.insert(first, Role::Candidate(candidacy));
    }
}

fn is_large(tail: &Parts) -> bool {
    tail.iter().map(ShardOps::size).sum::<usize>() >= LARGE_TAIL_SIZE
}

/// Gives an opening more time if it inherits a large tail. Each attempt reads, sends and applies
/// all of it, so one that timed out would only make the next take as long.
fn allow_for(cx: &mut Context, tail: &Parts) {
    if is_large(tail) {
        cx.note_busy(cx.now);
    }
}
