//! Who becomes primary: an owner asks the others of its datacenter for their votes, and then for
//! everything that they have.
//!
//! The owners of a datacenter have an order. The first that can be reached asks at once, the others
//! a little later, so that votes are rarely split.

use std::collections::BTreeMap;

use api::Level;
use causality::{Instant, NodeId};
use replica::SealedDetail;
use smallvec::smallvec;
use storage::Store;

use super::messages::{Shards, Told};
use super::{Post, Purpose, Role, Term, Vacancy, near};
use crate::event::Outbox;
use crate::levels::Requirement;
use crate::mutation::Mutation;
use crate::node::Node;

/// How much longer each owner waits than the one before it; nodes that start together are not ready
/// in the same moment.
const TURN_MS: u64 = 50;
const FIRST_TURN_MS: u64 = 200;

/// After how long without enough votes, or without enough answers, an owner asks again.
const VOTES_PATIENCE_MS: u64 = 100;
const ANSWERS_PATIENCE_MS: u64 = 500;

impl Node<dyn Store> {
    /// Asks for votes in the shards that have no primary, when it is this node's turn.
    pub(super) fn stand_for_election(&mut self, now: Instant, out: &mut Outbox) {
        self.give_up_elections(now);
        if self.primaries.is_leaving || self.is_starting() {
            return;
        }
        let (sure_from, me) = (self.primaries.sure_from, self.config.me);
        let is_open = |post: &Post| {
            let is_free = post.term.node == me || post.free_from(sure_from) <= now;
            matches!(post.role, Role::Owner) && is_free && sure_from <= now
        };
        let open = self.primaries.numbered().filter(|(_, post)| is_open(post));
        let open: Shards = open.map(|(shard, _)| shard).collect();
        let stands = |shard: &u16| self.serves(*shard) && self.is_my_turn(now, *shard);
        let shards: Shards = open.into_iter().filter(stands).collect();
        if shards.is_empty() {
            return;
        }
        self.primaries.highest += 1;
        let count = self.primaries.highest;
        for shard in &shards {
            let Some(post) = self.primaries.post_mut(*shard) else { continue };
            post.role = Role::Candidate { count, since: now, votes: smallvec![me] };
        }
        for peer in self.near_peers() {
            let owned = shards.iter().copied().filter(|shard| self.topology.is_owner(*shard, peer));
            let shards: Shards = owned.collect();
            if !shards.is_empty() {
                self.tell_primaries(peer, &Told::VoteWanted { count, shards }, out);
            }
        }
        self.count_votes(now, &shards, out);
    }

    /// Whether those who come before this node have had their time to ask for votes.
    fn is_my_turn(&self, now: Instant, shard: u16) -> bool {
        let Some(post) = self.primaries.post(shard) else { return false };
        let mut before = 0;
        for node in self.topology.candidates(shard) {
            if *node == self.config.me {
                break;
            }
            before += u64::from(self.is_reachable(*node));
        }
        if let Vacancy::Released(_, Some(successor)) = post.vacancy {
            before = if successor == self.config.me { 0 } else { before + 2 };
        }
        let turn_ms = if post.term.count == 0 { FIRST_TURN_MS } else { TURN_MS };
        let free = post.free_from(self.primaries.sure_from);
        let free = if post.term.node == self.config.me { post.heard } else { free };
        free.plus(before * turn_ms) <= now
    }

    /// Lets elections end that came to nothing.
    fn give_up_elections(&mut self, now: Instant) {
        // Where the network or the disks are slow, no election would end otherwise.
        let patience_ms = VOTES_PATIENCE_MS << self.primaries.late_votes_count.min(3);
        for post in &mut self.primaries.posts {
            let is_over = match &post.role {
                Role::Candidate { since, .. } => since.plus(patience_ms) <= now,
                Role::CatchingUp { since, .. } => {
                    since.plus(ANSWERS_PATIENCE_MS.max(2 * patience_ms)) <= now
                }
                Role::Owner | Role::Primary { .. } => false,
            };
            if is_over {
                post.role = Role::Owner;
            }
        }
        let posts = &self.primaries.posts;
        let is_open = |shard: u16| {
            let post = posts.get(usize::from(shard));
            post.is_some_and(|post| matches!(post.role, Role::CatchingUp { .. }))
        };
        self.primaries.questions.retain(|_, (shard, purpose)| match purpose {
            Purpose::CatchUp => is_open(*shard),
            Purpose::Follow => true,
            Purpose::Reconcile => now < self.primaries.reconciling_until,
        });
    }

    /// Votes for a node where nobody is primary.
    pub(super) fn take_vote_wanted(
        &mut self,
        now: Instant,
        from: NodeId,
        (count, shards): (u64, Shards),
        out: &mut Outbox,
    ) {
        let (sure_from, me) = (self.primaries.sure_from, self.config.me);
        let is_sure = self.is_sure(now);
        let term = Term { count, node: from };
        let (mut granted, mut highest) = (Shards::new(), 0);
        let mut given_up: BTreeMap<u64, Shards> = BTreeMap::new();
        for shard in shards {
            if !self.topology.is_owner(shard, me) {
                continue;
            }
            let Some(post) = self.primaries.post_mut(shard) else { continue };
            let is_own_idea =
                post.term.node == me && matches!(post.role, Role::Owner | Role::Candidate { .. });
            let is_free = post.term.node == from
                || is_own_idea
                || post.free_from(sure_from) <= now
                // Only a wrong rule is sure of that.
                || post.term.count == 0;
            if is_sure && (term == post.term || term > post.term && is_free) {
                if let Role::Candidate { count, .. } = &post.role {
                    given_up.entry(*count).or_default().push(shard);
                }
                granted.push(shard);
                self.follow(now, shard, term, out);
            } else {
                highest = highest.max(post.term.count);
            }
        }
        // Who has voted for this node is free again: two that vote for each other are both not
        // chosen.
        for (count, shards) in given_up {
            for peer in self.near_peers() {
                let told = Told::Released { count, to: None, shards: shards.clone() };
                self.tell_primaries(peer, &told, out);
            }
        }
        self.primaries.highest = self.primaries.highest.max(count);
        self.tell_primaries(from, &Told::Voted { count, shards: granted, highest }, out);
    }

    pub(super) fn take_votes(
        &mut self,
        now: Instant,
        from: NodeId,
        (count, shards, highest): (u64, &[u16], u64),
        out: &mut Outbox,
    ) {
        self.primaries.highest = self.primaries.highest.max(highest);
        let role =
            shards.first().and_then(|shard| self.primaries.post(*shard)).map(|post| &post.role);
        if matches!(role, Some(Role::Candidate { count: asked, .. }) if *asked > count) {
            self.primaries.late_votes_count = self.primaries.late_votes_count.saturating_add(1);
        }
        for shard in shards {
            if let Some(Role::Candidate { count: asked, votes, .. }) =
                self.primaries.post_mut(*shard).map(|post| &mut post.role)
                && *asked == count
                && !votes.contains(&from)
            {
                votes.push(from);
            }
        }
        self.count_votes(now, shards, out);
    }

    /// Goes on where a majority has voted for this node: it asks the others what they have.
    fn count_votes(&mut self, now: Instant, shards: &[u16], out: &mut Outbox) {
        for shard in shards {
            let Some(post) = self.primaries.post(*shard) else { continue };
            let Role::Candidate { count, since, votes } = &post.role else { continue };
            let (term, since) = (Term { count: *count, node: self.config.me }, *since);
            let has_voted = |node| votes.contains(&node) && self.acts_with_me(node);
            if !self.is_majority(*shard, has_voted) {
                continue;
            }
            // Its own vote is under the same rules. Who has voted for it is no primary.
            let is_free = post.term.node == self.config.me
                || post.free_from(self.primaries.sure_from) <= now
                || votes.contains(&post.term.node);
            if term <= post.term || !is_free {
                continue;
            }
            let answered = smallvec![self.config.me];
            self.follow(now, *shard, term, out);
            if let Some(post) = self.primaries.post_mut(*shard) {
                post.role = Role::CatchingUp { since, answered };
            }
            if self.is_caught_up(*shard) || self.is_mutated(Mutation::PrimaryNotCaughtUp) {
                self.lead(now, *shard, since);
                continue;
            }
            let owners = self.topology.owners(*shard);
            let others = near(&owners).filter(|node| self.is_reachable(*node));
            let others: Vec<NodeId> = others.filter(|node| *node != self.config.me).collect();
            for node in others {
                self.ask_what_is_missing(now, (node, *shard), Purpose::CatchUp, out);
            }
        }
    }

    /// Asks a node for everything of a shard that is missing here.
    pub(super) fn ask_what_is_missing(
        &mut self,
        now: Instant,
        (node, shard): (NodeId, u16),
        purpose: Purpose,
        out: &mut Outbox,
    ) {
        let request = self.new_request();
        self.primaries.questions.insert(request, (shard, purpose));
        self.ask_for(now, (node, shard), request, SealedDetail::Hash, out);
    }

    /// Whether a majority of the owners in this datacenter has given what was missing here.
    fn is_caught_up(&self, shard: u16) -> bool {
        let post = self.primaries.post(shard);
        let Some(Role::CatchingUp { answered, .. }) = post.map(|post| &post.role) else {
            return false;
        };
        let requirement = Requirement::new(Level::LocalQuorum, &self.topology.owners(shard));
        requirement.can_be_met(|node| answered.contains(&node) && self.acts_with_me(node))
    }

    /// A node has given everything that was missing here, or could not.
    pub(crate) fn answered_primaries(
        &mut self,
        now: Instant,
        from: NodeId,
        request: wire::RequestId,
        is_complete: bool,
    ) {
        let Some((shard, purpose)) = self.primaries.questions.remove(&request) else { return };
        if purpose != Purpose::CatchUp || !is_complete {
            return;
        }
        let Some(post) = self.primaries.post_mut(shard) else { return };
        let Role::CatchingUp { since, answered } = &mut post.role else { return };
        answered.push(from);
        let since = *since;
        if self.is_caught_up(shard) {
            self.lead(now, shard, since);
        }
    }

    /// This node is primary: a majority has followed it since a moment.
    pub(super) fn lead(&mut self, now: Instant, shard: u16, since: Instant) {
        let first_claim = self.new_request();
        let since = self.confirmed_since(shard).max(since);
        let Some(post) = self.primaries.post_mut(shard) else { return };
        post.role = Role::Primary { confirmed: since, first_claim, leaves_for: None };
        post.heard = now;
        let count = post.term.count;
        let primaries = &mut self.primaries;
        primaries.highest = primaries.highest.max(count);
        primaries.in_step.retain(|(_, held)| *held != shard);
        primaries.next_claim = now;
        primaries.version += 1;
        primaries.counts.won += 1;
        primaries.late_votes_count = 0;
        primaries.hurry();
        self.fit_lease(shard);
        self.fit_tenure_end();
    }
}
