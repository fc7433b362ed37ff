//! Primaries: in each datacenter one owner of a shard carries out the calls on its keys, one after
//! another. So an application that was written for one Redis is right on several nodes.
//!
//! An owner is primary under a term that a majority of the shard's owners in the datacenter has
//! voted for. They acknowledge its writes as in order only as long as they know of no later term,
//! so of two nodes that take themselves for primary only one can answer. Operations are applied and
//! merged as all others are: a term decides who answers, and never what is kept.
//!
//! ```text
//! a majority votes -> the new primary fetches what they have -> it claims its shards, now and then
//!                      it carries out calls while a majority has confirmed a recent claim <-+
//! ```
//!
//! Invariants: an owner votes only when the primary that it follows is gone, has given the shard
//! up, or was silent for [`SILENCE_MS`]; a primary answers nothing when a majority has not
//! confirmed a claim of the last [`LEASE_MS`]; an owner counts for a write only when it has
//! everything that the primary had before.
//!
//! No vote is kept on disk. Who has just started may have voted before, so it neither votes nor
//! counts until every other owner has said whom it follows, one of whom has voted for the same; or
//! for [`FORGOTTEN_MS`]: a primary that it has helped to replace has lost its majority by then, and
//! knows it. Without a majority in reach there is no primary, and calls are carried out
//! as if their order were [`CallOrder::Near`](api::CallOrder::Near).

mod claims;
mod election;
mod handing_over;
mod messages;
mod reconciling;
mod routing;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use api::Level;
use causality::{Clock, Dot, Instant, NodeId};
use storage::Store;
use wire::{Message, RequestId};

use crate::event::Outbox;
use crate::levels::{Nodes, Owner, Requirement};
use crate::mutation::Mutation;
use crate::node::Node;
use messages::{Shards, Told};
use routing::Parked;
pub(crate) use routing::Route;

/// After how long without a claim an owner may vote for another node.
const SILENCE_MS: u64 = 1_000;

/// For how long a primary carries out calls after a claim that a majority has confirmed: less than
/// owners wait, by more than clocks can run apart.
const LEASE_MS: u64 = 600;

/// After how long without a confirmed claim a primary is none any more.
const TENURE_MS: u64 = 1_000;

/// For how long a node that has started neither votes nor counts when it does not hear from all.
const FORGOTTEN_MS: u64 = 1_200;

/// The number of a term, and who holds it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Term {
    /// 0 for no term.
    count: u64,
    node: NodeId,
}

/// What has happened to primaries since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PrimaryCounts {
    /// Shards of which this node became primary.
    pub won: u64,
    /// Shards of which it is primary no more, because others voted for another node, or too few
    /// could be reached.
    pub lost: u64,
    /// Shards that it has handed to another node.
    pub handed_over: u64,
    /// Calls that had to wait for a primary.
    pub waited: u64,
    /// Calls that were passed on to another node as the primary.
    pub passed_on: u64,
}

/// What a node knows of the primary of one shard.
#[derive(Debug, Default)]
struct Post {
    /// The latest term that it has heard of, and whose holder it follows.
    term: Term,
    /// When the holder was heard last.
    heard: Instant,
    vacancy: Vacancy,
    role: Role,
    /// Until when this node carries out calls: it is primary, and a majority has confirmed that.
    lease_end: Instant,
    /// The last operation that each other owner has acknowledged with no gap before it.
    acknowledged: Vec<(NodeId, Dot)>,
}

/// Whether the holder of a term is known to be primary no more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Vacancy {
    #[default]
    No,
    /// Its process is gone, since a moment.
    Gone(Instant),
    /// It has given the shard up, since a moment, perhaps for another node.
    Released(Instant, Option<NodeId>),
}

/// What this node is for a shard.
#[derive(Debug, Default)]
enum Role {
    /// An owner as others, or none.
    #[default]
    Owner,
    /// It has asked for votes under a term of this count. Until it has enough it follows whom it
    /// followed: whoever is cut off asks again and again, and must not depose anybody by that.
    Candidate { count: u64, since: Instant, votes: Nodes },
    /// It was voted for, and fetches what the others have.
    CatchingUp { since: Instant, answered: Nodes },
    /// It is primary. Claims from the number on were made under the present term.
    Primary { confirmed: Instant, first_claim: RequestId, leaves_for: Option<NodeId> },
}

/// What an open question for missing operations is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// To become primary.
    CatchUp,
    /// To have what the primary has.
    Follow,
    /// To have all of what a former primary has written.
    Reconcile,
}

/// What this node is to have of a shard before it counts for its primary.
#[derive(Debug)]
struct Covering {
    primary: NodeId,
    number: u64,
    clock: Clock,
    asked_at: Instant,
}

/// The primaries of the datacenter's shards, as this node knows them.
#[derive(Debug, Default)]
pub(crate) struct Primaries {
    /// By shard; none when there are no primaries in this cluster.
    posts: Vec<Post>,
    /// From when on it is known here whom this node may have voted for before it started.
    sure_from: Instant,
    /// Who has said whom it follows, since this node started.
    told_by: BTreeSet<NodeId>,
    /// The highest count of a term that was heard of.
    highest: u64,
    /// How often votes have come after their election was given up, since one was won.
    late_votes_count: u32,
    /// The last claims, and when they were made.
    claims: VecDeque<(RequestId, Instant)>,
    /// When the last claim was made that a node has confirmed.
    confirmed: BTreeMap<NodeId, Instant>,
    /// When the links to nodes broke last.
    unlinked: BTreeMap<NodeId, Instant>,
    /// Who has everything that this node had as primary of a shard.
    in_step: BTreeSet<(NodeId, u16)>,
    /// Acknowledgements of owners that may still have lacked something: owner, shard, call.
    early: BTreeSet<(NodeId, u16, RequestId)>,
    /// The earliest moment at which this node is primary no more unless claims are confirmed.
    tenure_end: Option<Instant>,
    next_claim: Instant,
    next_look: Instant,
    reconciling_until: Instant,
    questions: BTreeMap<RequestId, (u16, Purpose)>,
    covering: BTreeMap<u16, Covering>,
    /// Calls that wait for a primary.
    parked: Vec<Parked>,
    /// It is about to stop.
    is_leaving: bool,
    /// Changes whenever a shard has another primary.
    version: u64,
    pub(crate) counts: PrimaryCounts,
}

impl Post {
    /// From when on somebody may be voted for who does not hold the term.
    fn free_from(&self, sure_from: Instant) -> Instant {
        let free = match self.vacancy {
            _ if self.term.count == 0 => Instant(0),
            Vacancy::Gone(since) | Vacancy::Released(since, _) => since,
            Vacancy::No => self.heard.plus(SILENCE_MS),
        };
        free.max(sure_from)
    }

    /// The node that seems to be primary.
    fn holder(&self, now: Instant) -> Option<NodeId> {
        let is_live = self.vacancy == Vacancy::No && now < self.heard.plus(SILENCE_MS);
        (self.term.count > 0 && is_live).then_some(self.term.node)
    }

    const fn is_primary(&self) -> bool {
        matches!(self.role, Role::Primary { .. })
    }
}

impl Primaries {
    pub(crate) fn new(now: Instant, shard_count: u16) -> Self {
        let posts = (0..shard_count).map(|_| Post::default()).collect();
        Self { posts, sure_from: now.plus(FORGOTTEN_MS), ..Self::default() }
    }

    /// Whether this node carries out the calls on a shard.
    #[inline]
    pub(crate) fn leads(&self, now: Instant, shard: u16) -> bool {
        self.posts.get(usize::from(shard)).is_some_and(|post| now < post.lease_end)
    }

    pub(crate) fn note_acknowledged(&mut self, owner: NodeId, shard: u16, dot: Dot) {
        let Some(post) = self.post_mut(shard) else { return };
        match post.acknowledged.iter_mut().find(|(node, _)| *node == owner) {
            Some((_, last)) => *last = dot,
            None => post.acknowledged.push((owner, dot)),
        }
    }

    /// How many shards this node is primary of.
    pub(crate) fn led_count(&self) -> usize {
        self.posts.iter().filter(|post| post.is_primary()).count()
    }

    /// Whether this node carries out the calls on all shards.
    fn leads_all(&self, now: Instant) -> bool {
        self.posts.iter().all(|post| now < post.lease_end)
    }

    fn post(&self, shard: u16) -> Option<&Post> {
        self.posts.get(usize::from(shard))
    }

    fn post_mut(&mut self, shard: u16) -> Option<&mut Post> {
        self.posts.get_mut(usize::from(shard))
    }

    fn numbered(&self) -> impl Iterator<Item = (u16, &Post)> {
        (0..).zip(&self.posts)
    }

    /// Whether what a node gives is an answer to a question of this module.
    pub(crate) fn is_asked(&self, request: RequestId) -> bool {
        self.questions.contains_key(&request)
    }

    pub(crate) const fn parked_count(&self) -> usize {
        self.parked.len()
    }

    /// When there is something to do next; nothing without primaries.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let next = self.next_look.min(self.tenure_end.unwrap_or(self.next_look));
        (!self.posts.is_empty()).then_some(next)
    }

    /// Looks at everything as soon as possible.
    pub(crate) const fn hurry(&mut self) {
        self.next_look = Instant(0);
    }
}

impl Node<dyn Store> {
    /// Whether calls have an order here.
    pub(crate) const fn has_primaries(&self) -> bool {
        self.config.coordination.has_primaries
    }

    /// The primary of a shard in this node's datacenter, as far as this node knows.
    #[must_use]
    pub fn primary_of(&self, now: Instant, shard: u16) -> Option<NodeId> {
        self.primaries.post(shard)?.holder(now)
    }

    /// The node that was primary of a shard last, as far as this node knows.
    pub(crate) fn last_primary_of(&self, shard: u16) -> Option<NodeId> {
        let post = self.primaries.post(shard)?;
        (post.term.count > 0 && post.vacancy == Vacancy::No).then_some(post.term.node)
    }

    /// An operation of this node that a majority of the datacenter has, with all before it.
    pub(crate) fn committed_through(&self, shard: u16) -> Option<Dot> {
        let (post, actor) = (self.primaries.post(shard)?, self.replicas.get(shard)?.actor());
        let own = || post.acknowledged.iter().filter(|(_, dot)| dot.actor == actor);
        let is_committed = |dot: &Dot| {
            let has = |node| own().any(|(owner, last)| *owner == node && last >= dot);
            self.is_majority(shard, |node| node == self.config.me || has(node))
        };
        own().map(|(_, dot)| *dot).filter(is_committed).max()
    }

    /// Changes whenever a shard has another primary.
    #[must_use]
    pub const fn primaries_version(&self) -> u64 {
        self.primaries.version
    }

    /// Takes news about primaries. What makes no sense is dropped: all of it is told again.
    pub(crate) fn take_primaries(
        &mut self,
        now: Instant,
        from: NodeId,
        bytes: &[u8],
        out: &mut Outbox,
    ) {
        let Ok(told) = Told::decode(bytes) else { return };
        if !self.has_primaries() || !self.topology.is_near(from) {
            return;
        }
        match told {
            Told::VoteWanted { count, shards } => {
                self.take_vote_wanted(now, from, (count, shards), out);
            }
            Told::Voted { count, shards, highest } => {
                self.take_votes(now, from, (count, &shards, highest), out);
            }
            Told::Claimed { number, terms, clocks } => {
                self.take_claims(now, from, (number, terms, clocks), out);
            }
            Told::Confirmed { number, lost } => {
                self.take_confirmed(now, from, (RequestId(number), &lost), out);
            }
            Told::Covered { number, shards } => {
                self.take_covered(now, from, (RequestId(number), &shards), out);
            }
            Told::Known { terms } => self.take_known_terms(now, from, terms, out),
            Told::Released { count, to, shards } => {
                self.take_released(now, Term { count, node: from }, to, &shards);
            }
        }
    }

    /// Does what is due.
    pub(crate) fn look_after_primaries(&mut self, now: Instant, out: &mut Outbox) {
        if self.primaries.posts.is_empty() || now < self.primaries.next_look {
            return;
        }
        self.primaries.next_look = now.plus(IDLE_MS);
        self.hand_over(now, out);
        self.stand_for_election(now, out);
        if self.primaries.next_claim <= now {
            self.claim(now, out);
        }
        self.go_on_with_parked(now, out);
        let is_busy = !self.primaries.parked.is_empty() || !self.primaries.questions.is_empty();
        let next = if is_busy { now.plus(BUSY_MS) } else { now.plus(IDLE_MS) };
        self.primaries.next_look = next.min(self.primaries.next_claim);
    }

    /// Whether the owners of a shard in this datacenter, of those that count, are a majority.
    fn is_majority(&self, shard: u16, counts: impl Fn(NodeId) -> bool) -> bool {
        Requirement::across(Level::LocalQuorum, self.write_sets(shard)).can_be_met(counts)
    }

    /// Whether this node knows whom it has voted for: not when it has just started.
    fn is_sure(&self, now: Instant) -> bool {
        let is_mutated = self.is_mutated(Mutation::VotesForgotten);
        self.primaries.sure_from <= now || is_mutated
    }

    /// Whether this node takes part in choosing primaries.
    pub(crate) fn has_vote(&self, now: Instant) -> bool {
        !self.has_primaries() || self.primaries.sure_from <= now
    }

    /// Tells a peer whom this node follows: it may have just started.
    pub(crate) fn tell_terms(&self, now: Instant, peer: NodeId, out: &mut Outbox) {
        if !self.has_primaries() || !self.topology.is_near(peer) {
            return;
        }
        let mut terms: BTreeMap<Term, Shards> = BTreeMap::new();
        for (shard, post) in self.primaries.numbered() {
            if post.holder(now).is_some() {
                terms.entry(post.term).or_default().push(shard);
            }
        }
        self.tell_primaries(peer, &Told::Known { terms: terms.into_iter().collect() }, out);
    }

    /// Follows whom a peer follows. When all owners have said so, this node has heard of every
    /// primary that it may have voted for.
    fn take_known_terms(
        &mut self,
        now: Instant,
        from: NodeId,
        terms: Vec<(Term, Shards)>,
        out: &mut Outbox,
    ) {
        if self.is_mutated(Mutation::VotesForgotten) {
            return;
        }
        for (term, shards) in terms {
            self.primaries.highest = self.primaries.highest.max(term.count);
            for shard in shards {
                if self.primaries.post(shard).is_some_and(|post| term > post.term) {
                    self.follow(now, shard, term, out);
                }
            }
        }
        self.primaries.told_by.insert(from);
        let me = self.config.me;
        let owned = self.topology.shards_of(me);
        let mut others = owned.iter().flat_map(|shard| near(self.topology.all_owners(*shard)));
        if others.all(|node| node == me || self.primaries.told_by.contains(&node)) {
            self.primaries.sure_from = self.primaries.sure_from.min(now);
            self.primaries.hurry();
        }
    }

    /// Whether nobody else in the datacenter owns a shard.
    fn is_sole(&self, shard: u16) -> bool {
        let me = self.config.me;
        self.topology.is_owner(shard, me) && self.is_majority(shard, |node| node == me)
    }

    /// The nodes of this datacenter that can be reached.
    fn near_peers(&self) -> Vec<NodeId> {
        let peers = self.peers.iter().filter(|(_, peer)| peer.is_linked).map(|(id, _)| *id);
        peers.filter(|peer| self.topology.is_near(*peer)).collect()
    }

    fn tell_primaries(&self, to: NodeId, told: &Told, out: &mut Outbox) {
        self.send(to, Message::Primaries(told.encode()), out);
    }

    /// Sets who is primary where there is nobody to vote, and follows a change of owners.
    pub(crate) fn fit_primaries(&mut self, now: Instant, out: &mut Outbox) {
        let mut given_up = Shards::new();
        for shard in 0..u16::try_from(self.primaries.posts.len()).unwrap_or(u16::MAX) {
            let is_sole = self.is_sole(shard);
            let is_reader = self.topology.is_reader(shard, self.config.me);
            let highest = self.primaries.highest + 1;
            let me = self.config.me;
            let Some(post) = self.primaries.post_mut(shard) else { return };
            if is_sole && !post.is_primary() {
                post.term = Term { count: highest, node: me };
                (post.heard, post.vacancy) = (now, Vacancy::No);
                self.lead(now, shard, now);
            } else if !is_reader && post.is_primary() {
                given_up.push(shard);
            }
        }
        self.release(now, &given_up, out);
        self.fit_leases(now);
        self.primaries.hurry();
    }
}

/// How often it is looked whether something is to be done, while calls wait and otherwise.
const BUSY_MS: u64 = 10;
const IDLE_MS: u64 = 100;

/// The owners in this datacenter.
fn near(owners: &[Owner]) -> impl Iterator<Item = NodeId> + '_ {
    owners.iter().filter(|owner| owner.is_local).map(|owner| owner.node)
}
