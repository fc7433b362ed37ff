//! Claims: a primary's heartbeats, which list its shards, to the nodes that follow it.
//!
//! Owners confirm each claim, which renews the lease; other nodes learn where to forward calls. The
//! rest of the datacenter gets only the first claim of a term, and presumes that it holds.

use std::ops::Range;

use causality::{Instant, NodeId};
use smallvec::SmallVec;
use wire::RequestId;

use super::messages::{PrimaryMessage, Term};
use super::{
    Claim, Primaries, Role, Vacancy, is_majority, is_sole, near, near_contacts, near_peers,
    send_message,
};
use crate::context::Context;
use crate::effect::Effect;
use crate::mutation::Mutation;
use crate::notice::roles::RoleChange;
use crate::shard_set::ShardSet;
use crate::timing::{CLAIM_MS, DOUBT_MS, LEASE_MS, STUCK_MS};

/// How many recent claims are remembered, so that late confirmations still count.
const CLAIMS_MAX: usize = 16;

/// For how long a primary is presumed to hold on before gossip is consulted again.
const PRESUMED_MS: u64 = 1_000;

/// The confirmation of a sole owner, which needs none.
const UNBOUNDED: Instant = Instant(u64::MAX);

/// The terms that are claimed, each with its shards.
pub(super) type Terms = Vec<(u64, ShardSet)>;

impl Primaries {
    /// Claims every shard of which this node is primary.
    pub(super) fn claim(&mut self, cx: &mut Context) {
        self.next_claim = cx.now.plus(CLAIM_MS);
        let mut terms = Terms::new();
        let led = self.led();
        for shard in led.iter() {
            let state = &mut self.shards[usize::from(shard)];
            state.assert_consistent(cx.config.me);
            state.heard = cx.now;
            match terms.iter_mut().find(|(count, _)| *count == state.term.count) {
                Some((_, shards)) => shards.insert(shard),
                None => terms.push((state.term.count, ShardSet::from_iter([shard]))),
            }
        }
        if terms.is_empty() {
            return;
        }
        let number = cx.new_request();
        assert!(self.claims.back().is_none_or(|last| last.number < number), "claims are ordered");
        self.claims.push_back(Claim { number, made: cx.now });
        if self.claims.len() > CLAIMS_MAX {
            self.claims.pop_front();
        }
        let probed = self.judge_followers(cx);
        let behind = self.lag.behind.iter().copied().collect();
        let claim = PrimaryMessage::Claimed { number, terms, behind };
        let is_news =
            std::mem::replace(&mut self.announced_count, self.counts.won) < self.counts.won;
        let is_visiting = std::mem::replace(&mut self.visited, cx.visited) != cx.visited;
        let mut told = if is_news { near_peers(cx) } else { near_contacts(cx) };
        told.retain(|peer| {
            is_news
                || led.iter().any(|shard| cx.topology.is_owner(shard, *peer))
                || cx.wants_claims(*peer)
                || is_visiting && cx.visited == Some(*peer)
        });
        for peer in told {
            send_message(cx, peer, &claim);
        }
        probed
            .into_iter()
            .for_each(|peer| send_message(cx, peer, &PrimaryMessage::Probe { number }));
    }

    /// Follows the primaries whose claims this node needs, and presumes that the others hold on.
    pub(super) fn choose_followed(&mut self, cx: &mut Context) {
        if cx.topology.reads_all() {
            return;
        }
        let me = cx.config.me;
        let now = cx.now;
        for (shard, state) in (0..).zip(&mut self.shards).filter(|(_, it)| it.heard <= now) {
            let holder = state.term.node;
            if cx.topology.is_owner(shard, me) {
                // The holder may count only on other owners by now.
                if state.vacancy == Vacancy::No {
                    cx.follow(holder);
                }
                continue;
            }
            let is_presumed = state.vacancy == Vacancy::No
                && cx.topology.is_owner(shard, holder)
                && !cx.is_followed(holder)
                && cx.is_responsive(holder);
            if is_presumed {
                state.heard = now.plus(PRESUMED_MS);
            }
            // The first claim of a successor may have been lost.
            if state.heard.max(self.sure_from).plus(STUCK_MS) <= cx.now {
                for owner in Vec::from_iter(near(cx.topology.all_owners(shard))) {
                    cx.follow(owner);
                }
            }
        }
    }

    /// Lets a peer's silence count from now on: its claims are expected, or its link is down.
    pub(crate) fn stop_presuming(&mut self, cx: &Context, peer: NodeId) {
        if cx.topology.is_near(peer) {
            let held = self.shards.iter_mut().filter(|state| state.term.node == peer);
            held.for_each(|state| state.stop_presuming(cx.now));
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
            state.bound_until = Instant(0);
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
        let is_cramped = cx.store.admit().is_err();
        if self.knows_own_votes(cx) {
            send_message(
                cx,
                from,
                &PrimaryMessage::Confirmed { number, lost, unserved, is_full, is_cramped },
            );
        } else if !lost.is_empty() {
            // A node that has just started reports later terms, but renews no lease.
            let number = RequestId(0);
            send_message(
                cx,
                from,
                &PrimaryMessage::Confirmed { number, lost, unserved, is_full, is_cramped },
            );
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
        let Some(claim) = self.claims.iter().find(|it| it.number == number) else { return };
        let confirmed = self.confirmed.entry(from).or_default();
        *confirmed = (*claim).max(*confirmed);
        self.renew_leases(cx);
    }

    /// Extends the leases according to the confirmed claims.
    pub(super) fn renew_leases(&mut self, cx: &Context) {
        let mut last: Option<(u16, Instant)> = None;
        for shard in self.led().iter() {
            let claim_before = |shard: u16| self.shards[usize::from(shard)].claim_before;
            let same = last.filter(|(of, _)| {
                claim_before(*of) == claim_before(shard)
                    && cx.write_sets(*of) == cx.write_sets(shard)
            });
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
            let claim = self.confirmed.get(&node)?;
            // A claim of this node's other shards has not kept the owner from voting in this one.
            let lists_shard = claim.number > self.shards[usize::from(shard)].claim_before;
            (lists_shard && cx.shares_view(node)).then_some(claim.made)
        };
        let mut moments: SmallVec<Instant, 6> =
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
            self.update_lease(cx, shard);
            self.update_tenure_end(cx);
            cx.emit(Effect::Deposed { shard });
        }
    }

    /// Steps down in some shards, because their writes cannot be committed.
    pub(crate) fn step_down(&mut self, cx: &mut Context, shards: Range<u16>) {
        for shard in shards {
            if self.won_term(shard..shard + 1).is_some() {
                self.leave(cx, shard, RoleChange::Stuck);
            }
        }
        self.schedule_now();
    }

    /// Steps down because an owner has promised a later term, and stands above that next time.
    pub(crate) fn outbid(&mut self, cx: &mut Context, shards: Range<u16>, count: u64) {
        self.highest = self.highest.max(count);
        self.step_down(cx, shards);
    }

    /// Follows a node that opens a term, which a majority has voted for.
    pub(crate) fn learn_opening(
        &mut self,
        cx: &mut Context,
        shards: Range<u16>,
        node: NodeId,
        count: u64,
    ) {
        let term = Term { count, node };
        for shard in shards {
            self.learn_term(cx, shard, term);
            if let Some(state) = self.state_mut(shard).filter(|state| state.term == term) {
                state.bound_until = Instant(0);
            }
        }
    }

    /// Follows a term that a peer has reported, if it is later than the known one.
    pub(super) fn learn_term(&mut self, cx: &mut Context, shard: u16, term: Term) {
        let (is_starting, sure_from) = (!self.has_vote(cx.now), self.sure_from);
        let Some(state) = self.state_mut(shard) else { return };
        if term > state.term {
            if state.term.node != cx.config.me && !cx.is_mutated(Mutation::HearsayEndsLease) {
                state.bound_until = state.free_from(cx);
            }
            self.follow(cx, shard, term);
        } else if term < state.term && is_starting {
            // The previous process may have confirmed that one.
            state.bound_until = state.bound_until.max(sure_from);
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

    /// Notes that a peer's process seems to be gone: its port refuses connections.
    pub(crate) fn peer_is_gone(&mut self, cx: &Context, peer: NodeId) {
        if !cx.topology.is_near(peer) {
            return;
        }
        for state in &mut self.shards {
            if state.term.node == peer && state.vacancy == Vacancy::No {
                state.stop_presuming(cx.now);
                state.vacancy = Vacancy::Gone;
            }
        }
        self.schedule_now();
    }

    /// Forgets a follower's state when its link breaks: it may restart with less data.
    pub(crate) fn forget_follower(&mut self, cx: &Context, peer: NodeId) {
        self.stop_presuming(cx, peer);
        self.unlinked.insert(peer, cx.now);
        self.in_sync.remove(&peer);
        self.confirmed.remove(&peer);
        self.unserved.remove(&peer);
        self.lag.forget(peer);
        self.rivals.forget(peer);
    }
}

/// Each shard that a node claims, with its term.
fn by_shard(node: NodeId, terms: &Terms) -> impl Iterator<Item = (u16, Term)> {
    terms.iter().flat_map(move |(count, shards)| {
        let term = Term { count: *count, node };
        shards.iter().map(move |shard| (shard, term))
    })
}
