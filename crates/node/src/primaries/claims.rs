//! Claims: a primary says again and again what it is primary of, to every node of its datacenter.
//!
//! Owners confirm that. The confirmations keep its lease, and everybody else learns where calls on
//! a shard are carried out. With its claims the primary asks owners that may lack something whether
//! they have all that it has: until they say so, they do not count for its writes.

use causality::{Clock, Dot, Instant, NodeId};
use cells::OwnedOp;
use smallvec::SmallVec;
use storage::Store;
use wire::RequestId;

use super::messages::{Shards, Told};
use super::{Covering, LEASE_MS, Post, Purpose, Role, SILENCE_MS, TENURE_MS, Term, Vacancy, near};
use crate::calls::Counting;
use crate::event::Outbox;
use crate::mutation::Mutation;
use crate::node::Node;

/// How often a primary claims its shards, and how soon when an owner may lack something.
const CLAIM_MS: u64 = 200;
const CLAIM_SOON_MS: u64 = 10;

/// How many claims may be confirmed late.
const CLAIMS_MAX: usize = 16;

/// The most clocks that one claim carries.
const CLOCKS_MAX: usize = 256;

/// After how long an owner asks its primary again for what it lacks.
const ASK_AGAIN_MS: u64 = 300;

/// Of so many owners, whoever has written something and the primary that has it are a majority.
const MINTER_AND_PRIMARY_OF: usize = 3;

/// The terms that are claimed, each with its shards.
type Terms = Vec<(u64, Shards)>;

impl Node<dyn Store> {
    /// Claims every shard of which this node is primary.
    pub(super) fn claim(&mut self, now: Instant, out: &mut Outbox) {
        self.primaries.next_claim = now.plus(CLAIM_MS);
        let mut terms = Terms::new();
        for (shard, post) in (0..).zip(&mut self.primaries.posts) {
            if post.is_primary() {
                post.heard = now;
                match terms.iter_mut().find(|(count, _)| *count == post.term.count) {
                    Some((_, shards)) => shards.push(shard),
                    None => terms.push((post.term.count, vec![shard])),
                }
            }
        }
        if terms.is_empty() {
            return;
        }
        let number = self.new_request();
        self.primaries.claims.push_back((number, now));
        if self.primaries.claims.len() > CLAIMS_MAX {
            self.primaries.claims.pop_front();
        }
        for peer in self.near_peers() {
            let led = terms.iter().flat_map(|(_, shards)| shards.iter().copied());
            let lacks = |shard: &u16| {
                self.topology.is_owner(*shard, peer)
                    && !self.primaries.in_step.contains(&(peer, *shard))
            };
            let clock = |shard| Some((shard, self.replicas.get(shard)?.whole_clock()));
            let clocks: Vec<(u16, Clock)> =
                led.filter(lacks).take(CLOCKS_MAX).filter_map(clock).collect();
            let told = Told::Claimed { number: number.0, terms: terms.clone(), clocks };
            self.tell_primaries(peer, &told, out);
        }
    }

    /// Follows a node that claims to be primary, unless a later term is known.
    pub(super) fn take_claims(
        &mut self,
        now: Instant,
        from: NodeId,
        (number, terms, clocks): (u64, Terms, Vec<(u16, Clock)>),
        out: &mut Outbox,
    ) {
        let mut lost = Vec::new();
        let terms = terms.into_iter().flat_map(|(count, shards)| {
            let term = Term { count, node: from };
            shards.into_iter().map(move |shard| (shard, term))
        });
        for (shard, term) in terms {
            let Some(post) = self.primaries.post_mut(shard) else { continue };
            if term < post.term {
                lost.push((shard, post.term));
                continue;
            }
            if term > post.term {
                self.follow(now, shard, term, out);
            } else if !matches!(post.vacancy, Vacancy::Released(..)) {
                (post.heard, post.vacancy) = (now, Vacancy::No);
            }
            self.primaries.highest = self.primaries.highest.max(term.count);
        }
        let is_sure = self.is_sure(now);
        if is_sure || !lost.is_empty() {
            if is_sure {
                self.cover(now, from, number, clocks, out);
            }
            // Who has just started says what it knows, and keeps nobody in office.
            let number = if is_sure { number } else { 0 };
            self.tell_primaries(from, &Told::Confirmed { number, lost }, out);
        }
    }

    /// Says of which shards everything is here that a primary has, and asks for what is missing.
    fn cover(
        &mut self,
        now: Instant,
        primary: NodeId,
        number: u64,
        clocks: Vec<(u16, Clock)>,
        out: &mut Outbox,
    ) {
        let mut shards = Shards::new();
        for (shard, clock) in clocks {
            let follows = self.primaries.post(shard).is_some_and(|post| post.term.node == primary);
            let Some(replica) = self.replicas.get(shard).filter(|_| follows) else { continue };
            if replica.covers(&clock) {
                self.primaries.covering.remove(&shard);
                shards.push(shard);
                continue;
            }
            let held = self.primaries.covering.get(&shard).filter(|held| held.primary == primary);
            let asked_at = held.map(|held| held.asked_at);
            let is_due = asked_at.is_none_or(|asked| asked.plus(ASK_AGAIN_MS) <= now);
            let asked_at = asked_at.filter(|_| !is_due).unwrap_or(now);
            self.primaries.covering.insert(shard, Covering { primary, number, clock, asked_at });
            if is_due {
                self.ask_what_is_missing(now, (primary, shard), Purpose::Follow, out);
            }
        }
        if !shards.is_empty() {
            self.tell_primaries(primary, &Told::Covered { number, shards }, out);
        }
    }

    /// Tells a primary when everything has come that it had.
    pub(crate) fn note_covered_primary(&mut self, shard: u16, out: &mut Outbox) {
        let Some(Covering { primary, number, clock, .. }) = self.primaries.covering.get(&shard)
        else {
            return;
        };
        if self.replicas.get(shard).is_some_and(|replica| replica.covers(clock)) {
            let (primary, told) =
                (*primary, Told::Covered { number: *number, shards: vec![shard] });
            self.primaries.covering.remove(&shard);
            self.tell_primaries(primary, &told, out);
        }
    }

    /// An owner still follows this node, apart from some shards.
    pub(super) fn take_confirmed(
        &mut self,
        now: Instant,
        from: NodeId,
        (number, lost): (RequestId, &[(u16, Term)]),
        out: &mut Outbox,
    ) {
        for (shard, term) in lost {
            self.primaries.highest = self.primaries.highest.max(term.count);
            let Some(post) = self.primaries.post_mut(*shard) else { continue };
            if *term > post.term {
                self.follow(now, *shard, *term, out);
            }
        }
        let claim = self.primaries.claims.iter().find(|(claim, _)| *claim == number);
        let Some((_, made)) = claim.copied() else { return };
        let confirmed = self.primaries.confirmed.entry(from).or_default();
        *confirmed = made.max(*confirmed);
        self.fit_leases(now);
    }

    /// Renews the leases by what was confirmed.
    pub(super) fn fit_leases(&mut self, now: Instant) {
        let led = self.primaries.numbered().filter(|(_, post)| post.is_primary());
        let led: Shards = led.map(|(shard, _)| shard).collect();
        let mut last: Option<(u16, Instant)> = None;
        for shard in led {
            let same = last.filter(|(of, _)| self.write_sets(*of) == self.write_sets(shard));
            let since = same.map_or_else(|| self.confirmed_since(shard), |(_, since)| since);
            last = Some((shard, since));
            let Some(post) = self.primaries.post_mut(shard) else { continue };
            let had_no_end = post.lease_end == Instant(u64::MAX);
            if let Role::Primary { confirmed, .. } = &mut post.role {
                // Others own the shard now, and will say whom they follow.
                let at_least = if had_no_end { now } else { *confirmed };
                *confirmed = since.max(at_least);
            }
            self.fit_lease(shard);
        }
        self.fit_tenure_end();
    }

    /// The latest moment since which a majority follows this node: for ever if that is itself.
    pub(super) fn confirmed_since(&self, shard: u16) -> Instant {
        if self.is_sole(shard) {
            return Instant(u64::MAX);
        }
        let confirmed = |node: NodeId| {
            let moment = self.primaries.confirmed.get(&node).copied();
            moment.filter(|_| self.acts_with_me(node))
        };
        let mut moments: SmallVec<[Instant; 6]> =
            near(self.topology.all_owners(shard)).filter_map(confirmed).collect();
        moments.sort_unstable();
        let is_majority = |since: &Instant| {
            self.is_majority(shard, |node| {
                node == self.config.me || confirmed(node).is_some_and(|moment| moment >= *since)
            })
        };
        moments.into_iter().rev().find(is_majority).unwrap_or_default()
    }

    /// Sets until when this node carries out calls on a shard.
    pub(super) fn fit_lease(&mut self, shard: u16) {
        let lease_ms =
            if self.is_mutated(Mutation::LeaseTooLong) { 3 * LEASE_MS } else { LEASE_MS };
        let Some(post) = self.primaries.post_mut(shard) else { return };
        post.lease_end = match &post.role {
            Role::Primary { confirmed, leaves_for: None, .. } => confirmed.plus(lease_ms),
            _ => Instant(0),
        };
    }

    /// Notes when this node is primary no more unless claims are confirmed.
    pub(super) fn fit_tenure_end(&mut self) {
        let tenure_ms = self.tenure_ms();
        let ends = self.primaries.posts.iter().filter_map(|post| match &post.role {
            Role::Primary { confirmed, .. } => Some(confirmed.plus(tenure_ms)),
            _ => None,
        });
        self.primaries.tenure_end = ends.min();
    }

    fn tenure_ms(&self) -> u64 {
        if self.is_mutated(Mutation::LeaseTooLong) { 3 * TENURE_MS } else { TENURE_MS }
    }

    /// Leaves the shards whose owners have confirmed nothing for too long.
    pub(crate) fn end_tenures(&mut self, now: Instant, out: &mut Outbox) {
        if self.primaries.tenure_end.is_none_or(|end| now < end) {
            return;
        }
        let tenure_ms = self.tenure_ms();
        let is_over = |role: &Role| match role {
            Role::Primary { confirmed, .. } => confirmed.plus(tenure_ms) <= now,
            _ => false,
        };
        let over = self.primaries.numbered().filter(|(_, post)| is_over(&post.role));
        let over: Shards = over.map(|(shard, _)| shard).collect();
        for shard in over {
            self.leave(now, shard, out);
        }
        self.fit_tenure_end();
    }

    /// This node is primary of a shard no more, if it was: others answer its calls, or nobody.
    pub(super) fn leave(&mut self, now: Instant, shard: u16, out: &mut Outbox) {
        let Some(post) = self.primaries.post_mut(shard) else { return };
        let was_primary = post.is_primary();
        post.role = Role::Owner;
        self.primaries.version += 1;
        if was_primary {
            self.primaries.counts.lost += 1;
            self.primaries.in_step.retain(|(_, held)| *held != shard);
            self.primaries.early.retain(|(_, held, _)| *held != shard);
            self.fit_lease(shard);
            self.fit_tenure_end();
            self.abandon_led_calls(now, shard, out);
        }
    }

    /// Follows the holder of a term in a shard from now on.
    pub(super) fn follow(&mut self, now: Instant, shard: u16, term: Term, out: &mut Outbox) {
        let Some(post) = self.primaries.post_mut(shard) else { return };
        let before = std::mem::replace(&mut post.term, term);
        let was_released = matches!(post.vacancy, Vacancy::Released(..));
        (post.heard, post.vacancy) = (now, Vacancy::No);
        self.leave(now, shard, out);
        // A primary that hands a shard over has answered everything; one voted out may never.
        if before.count > 0 && before.node != term.node && !was_released {
            self.lose_forwards_of(now, (before.node, shard), out);
        }
        self.primaries.hurry();
    }

    /// An owner has everything that this node had when it made a claim.
    pub(super) fn take_covered(
        &mut self,
        now: Instant,
        from: NodeId,
        (number, shards): (RequestId, &[u16]),
        out: &mut Outbox,
    ) {
        for shard in shards {
            let role = self.primaries.post(*shard).map(|post| &post.role);
            let is_of_this_term = matches!(
                role, Some(Role::Primary { first_claim, .. }) if *first_claim <= number
            );
            if is_of_this_term && self.primaries.in_step.insert((from, *shard)) {
                let mut requests = self.led_writes_before(*shard, number);
                let first = (from, *shard, RequestId(0));
                let early = self.primaries.early.range(first..=(from, *shard, RequestId(u64::MAX)));
                requests.extend(early.map(|(.., request)| *request));
                self.primaries.early.retain(|(owner, of, _)| (owner, of) != (&from, shard));
                for request in requests {
                    self.owner_answered(now, from, request, out);
                }
            }
        }
    }

    /// Whether operations of a node come in the order of the shard's primary: nobody else is
    /// followed here, and nothing is missing that the node has written before.
    pub(crate) fn is_in_order(
        &self,
        now: Instant,
        origin: NodeId,
        shard: u16,
        ops: &[OwnedOp],
    ) -> bool {
        let Some(post) = self.primaries.post(shard).filter(|_| self.topology.is_near(origin))
        else {
            return true;
        };
        if self.is_mutated(Mutation::TermsIgnored) {
            return true;
        }
        let follows_other = post.holder(now).is_some_and(|holder| holder != origin);
        let is_sure = self.is_sure(now);
        let has_gap = || {
            let replica = self.replicas.get(shard);
            !self.is_mutated(Mutation::GapsCount)
                && replica.is_none_or(|replica| ops.iter().any(|op| replica.has_gap_before(op.dot)))
        };
        is_sure && !follows_other && !has_gap()
    }

    /// Whether an acknowledgement counts for a call that waits: now, or once the owner has said
    /// that it has everything that was here before.
    pub(crate) fn is_counted(
        &mut self,
        now: Instant,
        (owner, shard, request): (NodeId, u16, RequestId),
        is_in_order: bool,
    ) -> bool {
        let counting = self.calls.counting(request);
        let is_mutated = self.is_mutated(Mutation::TermsIgnored);
        if counting == Counting::All || !self.topology.is_near(owner) || is_mutated {
            return true;
        }
        if !is_in_order && self.primaries.in_step.remove(&(owner, shard)) {
            self.claim_soon(now);
        }
        let is_in_step = counting == Counting::Unled
            || self.primaries.in_step.contains(&(owner, shard))
            || self.is_mutated(Mutation::GapsCount);
        if is_in_order && !is_in_step {
            self.primaries.early.insert((owner, shard, request));
        }
        is_in_order && is_in_step
    }

    /// Something has come that other owners of this datacenter have written. Of more than three, a
    /// majority may lack it that has what this primary writes next: they count again once they have
    /// it.
    pub(crate) fn others_have_written(
        &mut self,
        now: Instant,
        shard: u16,
        mut dots: impl Iterator<Item = Dot>,
    ) {
        let is_primary = self.primaries.post(shard).is_some_and(Post::is_primary);
        if !is_primary || near(self.topology.all_owners(shard)).count() <= MINTER_AND_PRIMARY_OF {
            return;
        }
        let me = self.config.me;
        let is_of_other = |node: NodeId| node != me && self.topology.is_near(node);
        if dots.any(|dot| is_of_other(dot.actor.node())) {
            self.primaries.in_step.retain(|(_, held)| *held != shard);
            self.claim_soon(now);
        }
    }

    /// Asks owners soon whether they have everything.
    fn claim_soon(&mut self, now: Instant) {
        self.primaries.next_claim = self.primaries.next_claim.min(now.plus(CLAIM_SOON_MS));
        self.primaries.next_look = self.primaries.next_look.min(self.primaries.next_claim);
    }

    /// The process of a node is gone: its port refuses connections.
    pub(crate) fn peer_is_gone(&mut self, now: Instant, peer: NodeId) {
        for post in &mut self.primaries.posts {
            if post.term.node == peer && post.vacancy == Vacancy::No {
                post.vacancy = Vacancy::Gone(now);
            }
        }
        self.primaries.hurry();
    }

    /// What a node had may be lost with its process, and it may have to be told again.
    pub(crate) fn forget_follower(&mut self, now: Instant, peer: NodeId) {
        self.primaries.unlinked.insert(peer, now);
        self.primaries.in_step.retain(|(node, _)| *node != peer);
        self.primaries.early.retain(|(node, ..)| *node != peer);
        self.primaries.confirmed.remove(&peer);
    }
}

const _: () = assert!(LEASE_MS < SILENCE_MS && TENURE_MS < super::FORGOTTEN_MS);
