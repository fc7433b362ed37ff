//! Claims: a primary's heartbeats, which list its shards, to every node of its datacenter.
//!
//! Owners confirm each claim, which renews the lease; other nodes learn where to forward calls.
//! Owners that may lag also get the primary's clocks: until they report that they cover them, they
//! do not count for its writes.

use causality::{Dot, Instant, NodeId};
use cells::OwnedOp;
use smallvec::SmallVec;
use wire::RequestId;

use super::messages::{PrimaryMessage, Term};
use super::route::DOUBT_MS;
use super::{
    GONE_MS, Primaries, Role, SILENCE_MS, ShardPrimary, Vacancy, is_majority, is_sole, near,
    near_peers, send_message,
};
use crate::cluster::levels::AckPolicy;
use crate::context::Context;
use crate::effect::Effect;
use crate::mutation::Mutation;
use crate::notice::roles::RoleChange;
use crate::shard_set::ShardSet;

/// For how long a primary runs calls after a claim that a majority has confirmed: less than the
/// election timeout, by more than clocks can drift.
const LEASE_MS: u64 = 600;

/// How often a primary claims its shards, and how soon when an owner may lack something.
const CLAIM_MS: u64 = 200;
const CLAIM_SOON_MS: u64 = 10;

/// How many recent claims are remembered, so that late confirmations still count.
const CLAIMS_MAX: usize = 16;

/// With up to this many owners, an operation's minter and the primary together are a majority.
const MINTER_AND_PRIMARY_OF: usize = 3;

/// The confirmation of a sole owner, which needs none.
const UNBOUNDED: Instant = Instant(u64::MAX);

const _: () = assert!(LEASE_MS < GONE_MS && GONE_MS < SILENCE_MS);

/// The terms that are claimed, each with its shards.
pub(super) type Terms = Vec<(u64, ShardSet)>;

impl Primaries {
    /// Claims every shard of which this node is primary.
    pub(super) fn claim(&mut self, cx: &mut Context) {
        self.next_claim = cx.now.plus(CLAIM_MS);
        let mut terms = Terms::new();
        for (shard, state) in (0..).zip(&mut self.shards) {
            if state.is_primary() {
                state.assert_consistent(cx.config.me);
                state.heard = cx.now;
                match terms.iter_mut().find(|(count, _)| *count == state.term.count) {
                    Some((_, shards)) => shards.insert(shard),
                    None => terms.push((state.term.count, ShardSet::from_iter([shard]))),
                }
            }
        }
        if terms.is_empty() {
            return;
        }
        let number = cx.new_request();
        assert!(self.claims.back().is_none_or(|(last, _)| *last < number), "claims are ordered");
        self.claims.push_back((number, cx.now));
        if self.claims.len() > CLAIMS_MAX {
            self.claims.pop_front();
        }
        let clocks = self.clocks_to_cover(cx);
        let behind = self.lag.behind.iter().copied().collect();
        let claim = PrimaryMessage::Claimed { number, terms: terms.clone(), behind };
        near_peers(cx).into_iter().for_each(|peer| send_message(cx, peer, &claim));
        for (peer, clocks) in clocks {
            let terms = terms.clone();
            send_message(cx, peer, &PrimaryMessage::Clocks { number, terms, clocks });
        }
    }

    /// Follows a node that claims to be primary, unless a later term is known.
    pub(super) fn on_claims(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        number: RequestId,
        terms: &Terms,
    ) {
        let mut lost = Vec::new();
        for (shard, term) in by_shard(from, terms) {
            let Some(state) = self.state_mut(shard) else { continue };
            if term < state.term {
                lost.push((shard, state.term));
                continue;
            }
            if term > state.term {
                self.follow(cx, shard, term);
            } else if !matches!(state.vacancy, Vacancy::Released(..)) {
                // A release is final, though a claim may arrive after it. A process that was taken
                // for gone has just shown that it is not.
                (state.heard, state.vacancy) = (cx.now, Vacancy::No);
            }
        }
        // Only owners count for a lease. In a large cluster most nodes are none.
        let is_owner =
            |(shard, _)| near(cx.topology.all_owners(shard)).any(|it| it == cx.config.me);
        if lost.is_empty() && !by_shard(from, terms).any(is_owner) {
            return;
        }
        let unserved = self.unserved.get(&cx.config.me).cloned().unwrap_or_default();
        let is_full = cx.is_above_limit();
        if self.knows_own_votes(cx) {
            send_message(cx, from, &PrimaryMessage::Confirmed { number, lost, unserved, is_full });
        } else if !lost.is_empty() {
            // A node that has just started reports later terms, but renews no lease.
            let number = RequestId(0);
            send_message(cx, from, &PrimaryMessage::Confirmed { number, lost, unserved, is_full });
        }
    }

    /// Handles the confirmation of a claim; `lost` lists the shards that have a later term.
    pub(super) fn on_confirmed(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        number: RequestId,
        lost: &[(u16, Term)],
    ) {
        lost.iter().for_each(|(shard, term)| self.learn_term(cx, *shard, *term));
        // A confirmation counts from when its claim was made, since it may have been long on its
        // way. Those of forgotten claims, and of an earlier process, are dropped.
        let claim = self.claims.iter().find(|(claim, _)| *claim == number);
        let Some((_, made)) = claim.copied() else { return };
        let confirmed = self.confirmed.entry(from).or_default();
        *confirmed = made.max(*confirmed);
        self.renew_leases(cx);
    }

    /// Extends the leases according to the confirmed claims.
    pub(super) fn renew_leases(&mut self, cx: &Context) {
        let mut last: Option<(u16, Instant)> = None;
        for shard in self.shards_where(ShardPrimary::is_primary).iter() {
            let same = last.filter(|(of, _)| cx.write_sets(*of) == cx.write_sets(shard));
            let since = same.map_or_else(|| self.confirmed_since(cx, shard), |(_, since)| since);
            last = Some((shard, since));
            let Some(state) = self.state_mut(shard) else { continue };
            if let Role::Primary { confirmed, .. } = &mut state.role {
                // The shard may have gained other owners, which need time to confirm a claim.
                let at_least = if *confirmed == UNBOUNDED { cx.now } else { *confirmed };
                *confirmed = since.max(at_least);
                assert!(*confirmed < UNBOUNDED || is_sole(cx, shard), "a shared lease ends");
            }
            self.update_lease(cx, shard);
        }
        self.update_tenure_end(cx);
    }

    /// The time of the latest claim that a majority has confirmed; unbounded for a sole owner.
    pub(super) fn confirmed_since(&self, cx: &Context, shard: u16) -> Instant {
        if is_sole(cx, shard) {
            return UNBOUNDED;
        }
        let confirmed = |node: NodeId| {
            let moment = self.confirmed.get(&node).copied();
            moment.filter(|_| cx.shares_view(node))
        };
        let mut moments: SmallVec<[Instant; 6]> =
            near(cx.topology.all_owners(shard)).filter_map(confirmed).collect();
        moments.sort_unstable();
        let is_majority = |since: &Instant| {
            is_majority(cx, shard, |node| {
                node == cx.config.me || confirmed(node).is_some_and(|moment| moment >= *since)
            })
        };
        moments.into_iter().rev().find(is_majority).unwrap_or_default()
    }

    /// Sets until when this node runs calls on a shard.
    pub(super) fn update_lease(&mut self, cx: &Context, shard: u16) {
        let lease_ms = if cx.is_mutated(Mutation::LeaseTooLong) { 3 * LEASE_MS } else { LEASE_MS };
        let Some(state) = self.state_mut(shard) else { return };
        state.lease_end = match &state.role {
            Role::Primary { confirmed, handing_to: None, .. } => confirmed.plus(lease_ms),
            _ => Instant(0),
        };
        state.assert_consistent(cx.config.me);
    }

    /// Steps down as primary or candidate of a shard.
    pub(super) fn leave(&mut self, cx: &mut Context, shard: u16, why: RoleChange) {
        let Some(state) = self.state_mut(shard) else { return };
        let was_primary = state.is_primary();
        state.role = Role::Owner;
        self.version += 1;
        if was_primary {
            self.counts.lost += 1;
            why.report(cx);
            self.in_sync.retain(|(_, of)| *of != shard);
            self.early.retain(|(_, of, _)| *of != shard);
            self.update_lease(cx, shard);
            self.update_tenure_end(cx);
            cx.emit(Effect::Deposed { shard });
        }
    }

    /// Follows a term that a peer has reported, if it is later than the known one.
    pub(super) fn learn_term(&mut self, cx: &mut Context, shard: u16, term: Term) {
        if self.state(shard).is_some_and(|state| term > state.term) {
            self.follow(cx, shard, term);
        }
    }

    /// Follows the holder of a term in a shard from now on.
    pub(super) fn follow(&mut self, cx: &mut Context, shard: u16, term: Term) {
        self.highest = self.highest.max(term.count);
        let Some(state) = self.state_mut(shard) else { return };
        let before = std::mem::replace(&mut state.term, term);
        // The same term is followed again when its request for votes is repeated.
        assert!(term >= before, "terms never go back");
        // A primary that hands a shard over answers everything, and one voted out may not. The news
        // of a handover may come from the successor first; one just heard is not voted out.
        let will_answer = match state.vacancy {
            Vacancy::Released(..) => true,
            Vacancy::No if cx.is_mutated(Mutation::HandoverTakenForFailover) => false,
            Vacancy::No => cx.now < state.heard.plus(DOUBT_MS),
            Vacancy::Gone => false,
        };
        (state.heard, state.vacancy) = (cx.now, Vacancy::No);
        self.leave(cx, shard, RoleChange::Replaced(term.node));
        assert!(!self.leads(cx.now, shard), "a lease ends before another term is followed");
        if before.count > 0 && before.node != term.node && !will_answer {
            cx.emit(Effect::PrimaryReplaced { former: before.node, shard });
        }
        self.schedule_now();
    }

    /// Handles an owner's report that it covers the clocks of a claim.
    pub(super) fn on_covered(
        &mut self,
        cx: &mut Context,
        owner: NodeId,
        claim: RequestId,
        shards: &ShardSet,
    ) {
        for shard in shards.iter() {
            let role = self.state(shard).map(|state| &state.role);
            // The clocks of an earlier claim lack what this term or incarnation began with.
            let is_of_this_term =
                matches!(role, Some(Role::Primary { first_claim, .. }) if *first_claim <= claim);
            if is_of_this_term && self.in_sync.insert((owner, shard)) {
                let all = (owner, shard, RequestId(0))..=(owner, shard, RequestId(u64::MAX));
                let early = self.early.extract_if(all, |_| true);
                let acknowledged = early.map(|(.., request)| request).collect();
                cx.emit(Effect::FollowerInSync { owner, shard, claim, acknowledged });
                // An out-of-order write counts only through a claim that was made after it.
                if self.unordered.get(&(owner, shard)).is_some_and(|write| *write > claim) {
                    self.in_sync.remove(&(owner, shard));
                    self.claim_soon(cx.now);
                }
            }
        }
        self.note_covered(cx, owner, claim);
    }

    /// Whether a node's operations are in the order of the shard's primary: this node follows no
    /// other primary, and lacks none of the sender's earlier writes.
    pub(crate) fn is_in_order(
        &self,
        cx: &Context,
        origin: NodeId,
        shard: u16,
        ops: &[OwnedOp],
    ) -> bool {
        let Some(state) = self.state(shard).filter(|_| cx.topology.is_near(origin)) else {
            return true;
        };
        if cx.is_mutated(Mutation::TermsIgnored) {
            return true;
        }
        // A successor that seems gone may have answered calls, and its predecessor not know of it.
        let follows_other = state.term.count > 0
            && state.term.node != origin
            && !matches!(state.vacancy, Vacancy::Released(..))
            && cx.now < state.heard.plus(SILENCE_MS);
        let knows_own_votes = self.knows_own_votes(cx);
        let has_gap = || {
            let replica = cx.replicas.get(shard);
            !cx.is_mutated(Mutation::GapsCount)
                && replica.is_none_or(|replica| ops.iter().any(|op| replica.has_gap_before(op.dot)))
        };
        knows_own_votes && !follows_other && !has_gap()
    }

    /// Whether an acknowledgement counts for a pending call now. If it is in order but the owner
    /// has not caught up, it is kept and counts later.
    pub(crate) fn is_counted(
        &mut self,
        cx: &Context,
        owner: NodeId,
        batch: wire::Batch,
        ack_policy: AckPolicy,
        is_in_order: bool,
    ) -> bool {
        let (shard, request) = (batch.shard.0, batch.request);
        let is_mutated = cx.is_mutated(Mutation::TermsIgnored);
        if ack_policy == AckPolicy::All || !cx.topology.is_near(owner) || is_mutated {
            return true;
        }
        if !is_in_order {
            let latest = self.unordered.entry((owner, shard)).or_insert(request);
            *latest = request.max(*latest);
            if self.in_sync.remove(&(owner, shard)) {
                self.claim_soon(cx.now);
            }
        }
        let has_caught_up = self.in_sync.contains(&(owner, shard));
        let is_primary = self.state(shard).is_some_and(ShardPrimary::is_primary);
        // The lease may have run out: an owner that acknowledges in order follows no other term.
        assert!(is_primary || !has_caught_up, "followers count only for a primary");
        // Without a primary there is no order that a follower could have caught up with.
        let is_in_sync = has_caught_up
            || ack_policy == AckPolicy::NoPrimary
            || cx.is_mutated(Mutation::GapsCount);
        if is_in_order && !is_in_sync {
            self.early.insert((owner, shard, request));
        }
        is_in_order && is_in_sync
    }

    /// Handles writes of other nodes in this datacenter. With more than three owners, the majority
    /// that acknowledges the primary's next write may lack them, so followers must catch up again
    /// before they count.
    pub(crate) fn others_have_written(
        &mut self,
        cx: &Context,
        shard: u16,
        mut dots: impl Iterator<Item = Dot>,
    ) {
        let is_primary = self.state(shard).is_some_and(ShardPrimary::is_primary);
        if !is_primary || near(cx.topology.all_owners(shard)).count() <= MINTER_AND_PRIMARY_OF {
            return;
        }
        let me = cx.config.me;
        let is_of_other = |node: NodeId| node != me && cx.topology.is_near(node);
        if dots.any(|dot| is_of_other(dot.actor.node())) {
            self.in_sync.retain(|(_, of)| *of != shard);
            self.claim_soon(cx.now);
        }
    }

    /// Has all followers catch up again before they count. They detect gaps only within one actor,
    /// so a new incarnation would hide missing writes of the previous one.
    pub(crate) fn resync_followers(&mut self, cx: &mut Context) {
        let next_claim = cx.new_request();
        for state in &mut self.shards {
            if let Role::Primary { first_claim, .. } = &mut state.role {
                *first_claim = next_claim;
            }
        }
        self.in_sync.clear();
        self.claim_soon(cx.now);
    }

    /// Schedules an early claim, to check whether the followers have caught up.
    fn claim_soon(&mut self, now: Instant) {
        self.next_claim = self.next_claim.min(now.plus(CLAIM_SOON_MS));
        self.next_tick = self.next_tick.min(self.next_claim);
    }

    /// Notes that a peer's process seems to be gone: its port refuses connections.
    pub(crate) fn peer_is_gone(&mut self, peer: NodeId) {
        for state in &mut self.shards {
            if state.term.node == peer && state.vacancy == Vacancy::No {
                state.vacancy = Vacancy::Gone;
            }
        }
        self.schedule_now();
    }

    /// Forgets a follower's state when its link breaks: it may restart with less data.
    pub(crate) fn forget_follower(&mut self, now: Instant, peer: NodeId) {
        self.unlinked.insert(peer, now);
        self.in_sync.retain(|(node, _)| *node != peer);
        self.early.retain(|(node, ..)| *node != peer);
        self.unordered.retain(|(node, _), _| *node != peer);
        self.confirmed.remove(&peer);
        self.unserved.remove(&peer);
        self.lag.forget(peer);
        self.rivals.forget(peer);
    }
}

/// Each shard that a node claims, with its term.
pub(super) fn by_shard(node: NodeId, terms: &Terms) -> impl Iterator<Item = (u16, Term)> {
    terms.iter().flat_map(move |(count, shards)| {
        let term = Term { count: *count, node };
        shards.iter().map(move |shard| (shard, term))
    })
}
