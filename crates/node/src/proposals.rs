//! Proposals: a primary's write takes effect once a majority of its datacenter has logged it, and
//! never if the next primary begins without it. This is Viewstamped Replication (Liskov and
//! Cowling, 2012) for the last few writes only; `docs/commit.md` states the whole protocol.
//!
//! ```text
//! elected -> Prepare -> a majority promises -> Accept -> a majority accepts -> the term is open
//!            a write -> Propose -> a majority holds it -> it is committed, applied, passed on
//! ```
//!
//! [`crate::primaries`] decides who should lead, and keeps the leases. Nothing here rests on time.
//!
//! Invariants: only a primary's replicas show a write that is not committed, and nothing that they
//! show of it leaves the node but the proposal itself. A node that ceases to be primary rewinds
//! them at once. An owner holds nothing for a term below the one that it has promised.

mod follower;
mod following;
mod held;
mod leading;
mod lineage;
mod opening;
mod steps;
mod terms;

use std::collections::BTreeMap;
use std::ops::Range;

use causality::{Instant, Millis, NodeId};
use codec::{Coded, coded_struct};
use sorted::VecMap;
use wire::{Parts, RequestId};

use crate::context::Context;
use crate::mutation::Mutation;
use crate::primaries::{HighWater, Primaries, Term, has_one_primary, is_valid_term};
use following::Following;
use held::Waiters;
use leading::Leading;
use opening::{Candidacy, LargePromise};
pub use steps::SentPromise;
use steps::{Arrived, Pieces, Step};
use terms::Terms;
pub use terms::saved_promise;

pub(crate) use steps::may_leave_unlogged;

/// From this many bytes on, sending a tail again costs more than waiting for it.
const LARGE_TAIL_SIZE: usize = 1 << 20;

/// The shards that have one primary, and one order of proposals: all, or a single one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Scope {
    first: u16,
    end: u16,
}
coded_struct!(Scope { first, end });

/// What this node does in a scope.
#[derive(Debug)]
enum Role {
    Candidate(Candidacy),
    Primary(Leading),
    Follower(Following),
}

/// This node's part in committing the writes of its datacenter.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    /// By the first shard of scopes that do not overlap.
    roles: BTreeMap<u16, Role>,
    terms: Terms,
    /// Covers every proposal that this process has made or received.
    high_water: HighWater,
    waiters: Waiters,
    pieces: Pieces,
    /// By the first shard of a scope.
    large_promises: VecMap<u16, LargePromise>,
    /// The writes of the transaction that is being submitted, which become one proposal.
    transaction: Option<Vec<crate::effect::Write>>,
    /// No role has anything due before this.
    due: Option<Instant>,
    /// The first shards of the scopes in which a commit may be waiting for this node's own flush.
    unflushed: Vec<u16>,
}

impl Scope {
    /// The scope of a shard in this node's view.
    #[inline]
    fn of(cx: &Context, shard: u16) -> Self {
        if has_one_primary(cx) {
            Self { first: 0, end: cx.topology.shard_count() }
        } else {
            Self { first: shard, end: shard + 1 }
        }
    }

    const fn shards(self) -> Range<u16> {
        self.first..self.end
    }

    /// The other nodes of this datacenter that own some of its shards.
    fn followers(self, cx: &Context) -> Vec<NodeId> {
        let owners = self.shards().flat_map(|shard| cx.topology.all_owners(shard));
        let local = owners.filter(|owner| owner.is_local && owner.node != cx.config.me);
        let mut nodes = Vec::from_iter(local.map(|owner| owner.node));
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }
}

impl Role {
    const fn scope(&self) -> Scope {
        match self {
            Self::Candidate(candidacy) => candidacy.scope,
            Self::Primary(leading) => leading.scope,
            Self::Follower(following) => following.scope,
        }
    }

    fn next_deadline(&self, cx: &Context) -> Option<Instant> {
        match self {
            Self::Candidate(candidacy) => Some(candidacy.due),
            Self::Primary(leading) => leading.next_deadline(cx),
            Self::Follower(following) => following.next_deadline(),
        }
    }
}

impl Proposals {
    pub(crate) fn new(cx: &Context) -> Self {
        Self { terms: Terms::read(cx), ..Self::default() }
    }

    /// The highest term that this node has promised, in this process or an earlier one.
    pub(crate) fn highest_promised(&self) -> u64 {
        self.terms.highest()
    }

    pub(crate) const fn next_deadline(&self) -> Option<Instant> {
        self.due
    }

    /// Returns a peer's step once all its pieces have come. A malformed one is dropped like a lost
    /// one.
    #[inline]
    pub(crate) fn collect(
        &mut self,
        cx: &Context,
        from: NodeId,
        step: &[u8],
        (series, parts): (RequestId, Parts),
    ) -> Option<Arrived> {
        self.pieces.collect(cx, from, step, series, parts)
    }

    /// Has this node follow the term of a step, which may end its own. The step is handled only
    /// after the effects of that, so that it finds no replica ahead.
    pub(crate) fn learn_term(
        cx: &mut Context,
        primaries: &mut Primaries,
        from: NodeId,
        arrived: &Arrived,
    ) {
        if let Step::Prepare { scope, count } | Step::Accept { scope, count, .. } = arrived.step {
            primaries.learn_opening(cx, scope.shards(), from, count);
        }
    }

    /// Handles a peer's step.
    pub(crate) fn receive(
        &mut self,
        cx: &mut Context,
        primaries: &mut Primaries,
        from: NodeId,
        Arrived { step, parts }: Arrived,
    ) {
        match step {
            Step::Prepare { scope, count } => self.on_prepare(cx, from, scope, count),
            Step::Promise { scope, count, reports, cut, high_water } => {
                self.high_water.merge(&high_water);
                self.on_promise(cx, primaries, (from, scope, count), (cut, reports), parts);
            }
            Step::Refuse { scope, count, promised } => {
                if self.term_in(scope).is_some_and(|own| own == count) {
                    primaries.outbid(cx, scope.shards(), promised);
                }
            }
            Step::Accept { .. } | Step::Propose { .. } | Step::Commit { .. } => {
                self.follow(cx, primaries, from, step, parts);
            }
            Step::Piece { .. } | Step::Last { .. } => {}
        }
    }

    /// Goes on with whatever may have waited for operations of a shard.
    #[inline]
    pub(crate) fn on_applied(&mut self, cx: &mut Context, primaries: &mut Primaries, shard: u16) {
        if let Some(replica) = cx.replicas.get(shard).filter(|replica| replica.has_undecided()) {
            let proven = replica.held_within(replica.clock());
            held::commit_proven(cx, shard, proven);
        }
        let is_waiting = |role: &Role| match role {
            Role::Candidate(_) => true,
            Role::Follower(following) => following.is_waiting(),
            Role::Primary(_) => false,
        };
        if let Some(role) = self.role_of(shard).filter(|role| is_waiting(role)) {
            self.advance(cx, primaries, role.scope().first);
        }
        self.waiters.release(cx);
    }

    /// Notes that every member has found this node's disk up to date at its start.
    pub(crate) fn on_disk_confirmed(&mut self) {
        self.terms.confirm();
    }

    /// Notes that a replica may lack proposals that it has held.
    pub(crate) fn on_forgot(&mut self, cx: &mut Context, shard: u16) {
        self.terms.note_gap(cx, shard);
        if let Some(following) = self.following_of(shard) {
            following.note_lacking(cx.now, shard);
            self.due = Some(cx.now);
        }
    }

    /// Takes over what a replica's sources knew of earlier terms. It stands in for owners that have
    /// dropped proposals, and must keep those out of later terms as they would have.
    pub(crate) fn on_bootstrapped(&mut self, cx: &mut Context, shard: u16, term: (u64, NodeId)) {
        let (count, node) = term;
        if is_valid_term(count) && !cx.is_mutated(Mutation::TermNotBootstrapped) {
            self.terms.learn(cx, shard, Term { count, node });
        }
        if let Some(following) = self.following_of(shard) {
            following.retry_lacking(cx.now);
            self.due = Some(cx.now);
        }
    }

    /// The latest term of whose predecessors a replica has applied all that takes effect. `None`
    /// while it holds what its term may have inherited, or what no primary vouches for.
    pub(crate) fn decided_term(
        &self,
        cx: &Context,
        primaries: &Primaries,
        shard: u16,
        asker: NodeId,
    ) -> Option<(u64, NodeId)> {
        let Some(replica) = cx.replicas.get(shard) else { return Some(Default::default()) };
        let Term { count, node } = self.terms.latest(shard);
        // What a follower holds may be committed already. The asker gets that from the primary,
        // unless that is gone, or is the asker itself and has lost its disk.
        let is_led = node != asker && primaries.still_follows(cx, shard, node)
            || cx.is_mutated(Mutation::TailOfLostPrimaryUnreported);
        let is_open = match self.role_of(shard) {
            Some(Role::Follower(following)) => following.has_applied_any() && is_led,
            _ => replica.is_ahead(),
        };
        (is_open || !replica.has_undecided()).then_some((count, node))
    }

    /// Does what is due, or with `is_forced` all that may have become possible.
    pub(crate) fn tick(&mut self, cx: &mut Context, primaries: &mut Primaries, is_forced: bool) {
        if !is_forced && self.due.is_none_or(|due| cx.now < due) {
            return;
        }
        self.due = None;
        for first in Vec::from_iter(self.roles.keys().copied()) {
            let Some(role) = self.roles.get(&first) else { continue };
            if is_forced || role.next_deadline(cx).is_some_and(|due| due <= cx.now) {
                self.advance(cx, primaries, first);
            }
            self.schedule(cx, first);
        }
    }

    /// Takes a role as far as it can go.
    fn advance(&mut self, cx: &mut Context, primaries: &mut Primaries, first: u16) {
        match self.roles.get(&first) {
            Some(Role::Primary(_)) => self.advance_leading(cx, primaries, first),
            // Nothing but the transaction may change a replica or the log.
            Some(_) if cx.has_unfinished_writes() => {}
            Some(Role::Candidate(_)) => self.advance_candidacy(cx, primaries, first),
            Some(Role::Follower(_)) => self.advance_following(cx, first),
            None => {}
        }
        self.schedule(cx, first);
    }

    #[inline]
    fn schedule(&mut self, cx: &Context, first: u16) {
        let Some(role) = self.roles.get(&first) else { return };
        let is_put_off = cx.has_unfinished_writes() && !matches!(role, Role::Primary(_));
        let due = role.next_deadline(cx);
        let due = if is_put_off { due.map(|_| cx.now.plus(crate::order::AGAIN_MS)) } else { due };
        self.due = self.due.into_iter().chain(due).min();
    }

    /// Tells the exchange since when each shard has had undecided proposals.
    pub(crate) fn note_ages(&self, cx: &mut Context) {
        let undecided = cx.replicas.iter().filter(|(_, replica)| replica.has_undecided());
        let since = |shard| match self.role_of(shard) {
            Some(Role::Primary(leading)) => leading.oldest().unwrap_or(Millis(u64::MAX)),
            Some(Role::Follower(following)) => following.oldest().unwrap_or_default(),
            Some(Role::Candidate(_)) | None => Millis(0),
        };
        cx.undecided_since = undecided.map(|(shard, _)| (shard, since(shard))).collect();
    }

    #[inline]
    fn role_of(&self, shard: u16) -> Option<&Role> {
        let (_, role) = self.roles.range(..=shard).next_back()?;
        role.scope().shards().contains(&shard).then_some(role)
    }

    fn following_of(&mut self, shard: u16) -> Option<&mut Following> {
        match self.roles.range_mut(..=shard).next_back()? {
            (_, Role::Follower(it)) if it.scope.shards().contains(&shard) => Some(it),
            _ => None,
        }
    }

    /// The number of the term that this node holds or opens in exactly a scope.
    fn term_in(&self, scope: Scope) -> Option<u64> {
        match self.roles.get(&scope.first).filter(|role| role.scope() == scope)? {
            Role::Candidate(candidacy) => Some(candidacy.term.count),
            Role::Primary(leading) => Some(leading.term.count),
            Role::Follower(_) => None,
        }
    }

    /// Ends the roles that overlap a scope, for a term. Returns false, and ends none, if one is a
    /// primary's that must end by itself.
    fn vacate(&mut self, scope: Scope, term: Term) -> bool {
        let first = self.role_of(scope.first).map_or(scope.first, |role| role.scope().first);
        let mut overlapping = self.roles.range(first..scope.end);
        let stays = |role: &Role| matches!(role, Role::Primary(it) if !it.gives_way_to(term));
        if overlapping.any(|(_, role)| stays(role)) {
            return false;
        }
        self.roles.extract_if(first..scope.end, |_, _| true).for_each(drop);
        true
    }
}

fn encode(value: &impl Coded) -> Box<[u8]> {
    let mut bytes = Vec::with_capacity(32);
    value.put(&mut bytes);
    bytes.into()
}
