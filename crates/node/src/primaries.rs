//! Primaries: in each datacenter one owner of a shard runs the calls on its keys, one after
//! another. So an application that was written for one Redis works correctly on several nodes.
//!
//! An owner is primary under a term that a majority of the shard's owners in the datacenter has
//! voted for. This module decides who that is, and for how long it may answer by itself.
//! [`crate::proposals`] opens the term, and decides which writes take effect.
//!
//! ```text
//! a majority votes -> the winner opens its term -> it claims its shards, now and then
//!                     it runs calls while a majority has confirmed a recent claim <--+
//! ```
//!
//! Invariants: an owner votes only when the primary that it follows has given the shard up, or has
//! sent no claim for longer than a lease; a primary answers nothing when a majority has not
//! confirmed a claim of the last `LEASE_MS`.
//!
//! Votes are not persisted. A node that has just started may have voted before, so it neither votes
//! nor confirms claims until every other owner has reported its terms (one of them cast the same
//! vote), or for [`FORGOTTEN_MS`]: by then a primary that it helped to replace has lost its
//! majority, and knows it. Without a reachable majority there is no primary, and calls run as if
//! their order were [`CallOrder::Near`](api::CallOrder::Near), apart from those that
//! [`route::needs_primary`] names.
//!
//! Messages may be late, repeated or wrong. Each handler first drops what does not fit this node's
//! state, and asserts only what follows from that state, so no peer can reach an assertion.

mod claims;
mod election;
mod events;
mod handover;
mod inheritance;
mod lag;
mod messages;
mod notice;
mod rivals;
pub(crate) mod route;
mod tenure;

use std::collections::VecDeque;

use api::Level;
use causality::{Clock, Dot, Instant, NodeId};
use codec::Coded;
use sorted::{VecMap, VecSet};
use wire::{Message, RequestId, ShardOps};

use crate::cluster::levels::{Nodes, Owner, meet_level};
use crate::context::Context;
use crate::mutation::Mutation;
use crate::shard_set::ShardSet;
use crate::timing::{FORGOTTEN_MS, GONE_MS, SILENCE_MS};
use lag::Lag;
use messages::PrimaryMessage;
use rivals::Rivals;

pub(crate) use inheritance::{ForwardId, HighWater, Predecessor};
pub(crate) use messages::{Term, is_valid_term};

/// The interval of the periodic work while calls wait, and otherwise.
const BUSY_MS: u64 = 10;
const IDLE_MS: u64 = 100;

/// Statistics of primaries since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PrimaryCounts {
    /// Shards of which this node became primary.
    pub won: u64,
    /// Shards of which it stopped being primary, because others voted for another node or too few
    /// were reachable.
    pub lost: u64,
    /// Shards that it has handed over to another node.
    pub handed_over: u64,
    /// Calls that had to wait for a primary.
    pub waited: u64,
    /// Calls that were forwarded to the primary.
    pub forwarded: u64,
    /// Calls that were for the primary and ran without one; what they read may have been stale.
    pub unordered: u64,
}

/// What a node knows of the primary of one shard.
#[derive(Debug, Default)]
struct ShardPrimary {
    /// The latest known term, whose holder this node follows.
    term: Term,
    /// The time of the last contact with the holder. It is in the future while this node gets no
    /// claims from it, and presumes that it holds on.
    heard: Instant,
    vacancy: Vacancy,
    /// Until when the lease of an earlier term may rest on this node, which knows of the latest
    /// only by hearsay: a peer also reports a term for which it has voted in vain.
    bound_until: Instant,
    role: Role,
    /// The end of this node's lease: until then it runs calls as primary.
    lease_end: Instant,
    /// This node's last operation that a majority has logged, with all before it.
    committed: Option<Dot>,
    /// What the replica had when this node last became primary.
    inherited: Clock,
    /// The same of the actors that it had retired.
    inherited_retired: Clock,
    /// What it then knew for certain of the term before.
    predecessor: Option<Predecessor>,
    /// When it became primary.
    opened: Instant,
    /// Its last claim before that, which did not list this shard.
    claim_before: RequestId,
}

/// Whether the holder of a term seems to have stopped being primary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Vacancy {
    #[default]
    No,
    /// Its port refuses connections.
    Gone,
    /// It gave the shard up at this time, perhaps naming a successor.
    Released(Instant, Option<NodeId>),
}

/// This node's role in a shard.
#[derive(Debug, Default)]
enum Role {
    /// A follower, or no owner at all.
    #[default]
    Owner,
    /// It has requested votes for this term. Until it wins it keeps following the old term: a
    /// partitioned node asks repeatedly, and that must not depose a primary.
    Candidate { count: u64, since: Instant, votes: Nodes },
    /// It has won the vote, and is opening its term.
    CatchingUp { since: Instant },
    /// It is primary.
    Primary { confirmed: Instant, handing_to: Option<NodeId> },
}

/// One heartbeat of this node as primary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    number: RequestId,
    made: Instant,
}

/// By follower, the shards in which it has caught up with its primary.
pub(crate) type InSync = VecMap<NodeId, ShardSet>;

/// The primaries of the datacenter's shards, as this node knows them.
#[derive(Debug, Default)]
pub(crate) struct Primaries {
    /// Indexed by shard.
    shards: Vec<ShardPrimary>,
    /// Those in which this node has stood for election. In all others its role is [`Role::Owner`].
    stood_in: ShardSet,
    /// The time from which any vote that this node cast before its start is known or harmless.
    sure_from: Instant,
    /// The peers that have reported their terms since this node started.
    reported_by: VecSet<NodeId>,
    /// The highest term number seen.
    highest: u64,
    /// How often an election has timed out before its votes or its catching up, since the last win.
    slow_elections_count: u32,
    /// When a winner that is catching up next asks for its votes again.
    next_reminder: Instant,
    /// When this node may next ask for votes, if it waits for that.
    next_turn: Option<Instant>,
    /// The last claims.
    claims: VecDeque<Claim>,
    /// By node, the latest claim that it has confirmed.
    confirmed: VecMap<NodeId, Claim>,
    /// By node, the shards that it owns but cannot serve, such as damaged ones.
    unserved: VecMap<NodeId, ShardSet>,
    /// By node, when it last reported such shards, or did not keep up.
    degraded_at: VecMap<NodeId, Instant>,
    /// By node, when its link last broke.
    unlinked: VecMap<NodeId, Instant>,
    /// As of the last tick.
    in_sync: InSync,
    /// The earliest time at which this node steps down unless claims are confirmed.
    tenure_end: Option<Instant>,
    /// When its tenures were last prolonged, because a node was busy.
    prolonged_at: Instant,
    lag: Lag,
    rivals: Rivals,
    next_claim: Instant,
    /// How many shards this node had won when it last sent a claim to its whole datacenter.
    announced_count: u64,
    /// The last visited peer that has had a claim.
    visited: Option<NodeId>,
    last_tick: Instant,
    next_tick: Instant,
    /// The owner that has asked to take over, and when it last did.
    wanted: Option<(NodeId, Instant)>,
    /// Whether this node is about to stop.
    is_leaving: bool,
    /// Changes whenever a shard gets another primary.
    version: u64,
    pub(crate) counts: PrimaryCounts,
}

impl ShardPrimary {
    /// The time from which no lease rests on this node.
    fn free_from(&self, cx: &Context) -> Instant {
        let free = match self.vacancy {
            _ if self.term.count == 0 => Instant(0),
            Vacancy::Released(since, _) => since,
            Vacancy::Gone if cx.is_mutated(Mutation::RefusalEndsLease) => self.heard,
            Vacancy::Gone => self.heard.plus(GONE_MS),
            Vacancy::No => self.heard.plus(SILENCE_MS),
        };
        free.max(self.bound_until)
    }

    /// Whether this node may vote for a candidate, which may be itself, in a later term. Two
    /// majorities share an owner, so this rule alone keeps two leases from overlapping.
    fn may_vote_for(&self, cx: &Context, candidate: NodeId) -> bool {
        // A node asks for votes only when it is not primary.
        let is_holder_again = self.term.node == candidate;
        // Of its own term this node need not wait for silence: it knows that it has no lease.
        let has_stepped_down = self.term.node == cx.config.me
            && matches!(self.role, Role::Owner | Role::Candidate { .. });
        let is_vacant = self.free_from(cx) <= cx.now;
        self.bound_until <= cx.now && (is_holder_again || has_stepped_down || is_vacant)
    }

    /// Asserts what the role implies for the term and the lease.
    fn assert_consistent(&self, me: NodeId) {
        match &self.role {
            // The term may be this node's own: it has stepped down, or has restarted.
            Role::Owner => {}
            Role::Candidate { count, votes, .. } => {
                assert!(*count > self.term.count, "learning of a term ends a candidacy");
                assert_eq!(votes.first(), Some(&me), "a candidate votes for itself");
            }
            Role::CatchingUp { .. } | Role::Primary { .. } => {
                assert!(self.term.count > 0 && self.term.node == me, "it holds the latest term");
                assert_eq!(self.vacancy, Vacancy::No, "releasing a shard ends the role");
            }
        }
        let may_run_calls = matches!(self.role, Role::Primary { handing_to: None, .. });
        assert!(may_run_calls || self.lease_end == Instant(0), "only a primary has a lease");
    }

    /// The node that seems to be primary.
    fn holder(&self, now: Instant) -> Option<NodeId> {
        let is_live = self.vacancy == Vacancy::No && now < self.heard.plus(SILENCE_MS);
        (self.term.count > 0 && is_live).then_some(self.term.node)
    }

    fn stop_presuming(&mut self, now: Instant) {
        self.heard = self.heard.min(now);
    }

    const fn is_primary(&self) -> bool {
        matches!(self.role, Role::Primary { .. })
    }
}

impl Primaries {
    pub(crate) fn new(now: Instant, shard_count: u16, highest: u64) -> Self {
        let shards = (0..shard_count).map(|_| ShardPrimary::default()).collect();
        Self { shards, sure_from: now.plus(FORGOTTEN_MS), highest, ..Self::default() }
    }

    /// Whether this node runs the calls on a shard.
    #[inline]
    pub(crate) fn leads(&self, now: Instant, shard: u16) -> bool {
        self.state(shard).is_some_and(|state| now < state.lease_end)
    }

    /// The shards on which this node runs the calls.
    pub(crate) fn leased(&self, now: Instant) -> ShardSet {
        self.own_where(|state| now < state.lease_end)
    }

    /// The number of the term under which this node is primary of a shard.
    #[inline]
    pub(crate) fn own_term(&self, shard: u16) -> Option<u64> {
        self.state(shard).filter(|state| state.is_primary()).map(|state| state.term.count)
    }

    /// The number of the latest term that this node knows of a shard.
    pub(crate) fn term_of(&self, shard: u16) -> u64 {
        self.state(shard).map_or(0, |state| state.term.count)
    }

    /// The term that this node has won in all of some shards, whether or not it is open yet.
    pub(crate) fn won_term(&self, shards: std::ops::Range<u16>) -> Option<Term> {
        let states = self.shards.get(usize::from(shards.start)..usize::from(shards.end))?;
        let term = states.first()?.term;
        let has_won = |state: &ShardPrimary| {
            state.term == term
                && matches!(state.role, Role::CatchingUp { .. } | Role::Primary { .. })
        };
        states.iter().all(has_won).then_some(term)
    }

    /// Notes a write that a majority has logged.
    #[inline]
    pub(crate) fn note_committed(&mut self, parts: &[ShardOps]) {
        self.note_replicated();
        for ShardOps { shard, ops, .. } in parts {
            if let Some((state, last)) = self.state_mut(shard.0).zip(ops.last_dot()) {
                state.committed = Some(last);
            }
        }
    }

    /// Notes that an owner has taken a write of this node.
    pub(crate) const fn note_replicated(&mut self) {
        self.lag.has_written = true;
    }

    pub(crate) fn note_in_sync(&mut self, in_sync: InSync) {
        self.in_sync = in_sync;
    }

    /// The followers that hold this node's proposals for a shard, and have room for more.
    pub(crate) fn followers(&self, cx: &Context, shard: u16) -> Nodes {
        let is_following = |node: &NodeId| {
            self.is_in_sync(*node, shard) && cx.is_reachable(*node) && cx.fitness_of(*node).has_room
        };
        self.in_sync.keys().copied().filter(is_following).collect()
    }

    fn is_in_sync(&self, follower: NodeId, shard: u16) -> bool {
        self.in_sync.get(&follower).is_some_and(|shards| shards.contains(shard))
    }

    /// How many shards this node is primary of.
    pub(crate) fn primary_count(&self) -> usize {
        self.own().filter(|(_, state)| state.is_primary()).count()
    }

    /// Whether this node runs the calls on all shards.
    pub(crate) fn leads_all(&self, now: Instant) -> bool {
        self.shards.iter().all(|state| now < state.lease_end)
    }

    fn state(&self, shard: u16) -> Option<&ShardPrimary> {
        self.shards.get(usize::from(shard))
    }

    fn state_mut(&mut self, shard: u16) -> Option<&mut ShardPrimary> {
        self.shards.get_mut(usize::from(shard))
    }

    fn numbered(&self) -> impl Iterator<Item = (u16, &ShardPrimary)> {
        (0..).zip(&self.shards)
    }

    /// The shards in which this node may have a role.
    fn own(&self) -> impl Iterator<Item = (u16, &ShardPrimary)> {
        self.stood_in.iter().map(|shard| (shard, &self.shards[usize::from(shard)]))
    }

    fn own_where(&self, holds: impl Fn(&ShardPrimary) -> bool) -> ShardSet {
        self.own().filter(|(_, state)| holds(state)).map(|(shard, _)| shard).collect()
    }

    /// The shards of which this node is primary.
    fn led(&self) -> ShardSet {
        self.own_where(ShardPrimary::is_primary)
    }

    /// Whether the periodic work is due.
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.next_tick <= now
    }

    /// Sets when the periodic work is due next: soon while calls wait for a primary.
    pub(crate) fn schedule(&mut self, now: Instant, do_calls_wait: bool) {
        let tick = now.plus(if do_calls_wait { BUSY_MS } else { IDLE_MS });
        self.next_tick = tick.min(self.next_claim).min(self.next_turn.unwrap_or(tick));
    }

    /// Notes that a call waits for a primary.
    pub(crate) fn note_waiting(&mut self, now: Instant) {
        self.counts.waited += 1;
        self.next_tick = self.next_tick.min(now.plus(BUSY_MS));
    }

    pub(crate) fn next_deadline(&self) -> Instant {
        self.next_tick.min(self.tenure_end.unwrap_or(self.next_tick))
    }

    /// Makes the periodic work due at once.
    pub(crate) const fn schedule_now(&mut self) {
        self.next_tick = Instant(0);
    }

    /// The primary of a shard in this node's datacenter, as far as this node knows.
    pub(crate) fn primary_of(&self, now: Instant, shard: u16) -> Option<NodeId> {
        self.state(shard)?.holder(now)
    }

    /// Whether this node is the one that announces a shard's expiries in its datacenter: the
    /// primary, or else the first owner in reach.
    pub(crate) fn announces_expiries(&self, cx: &Context, shard: u16) -> bool {
        let first = || near(&cx.topology.owners(shard)).filter(|one| cx.is_reachable(*one)).min();
        self.primary_of(cx.now, shard).or_else(first) == Some(cx.config.me)
    }

    /// The node that was primary of a shard last, as far as this node knows.
    fn last_primary_of(&self, shard: u16) -> Option<NodeId> {
        let state = self.state(shard)?;
        (state.term.count > 0 && state.vacancy == Vacancy::No).then_some(state.term.node)
    }

    /// The latest operation of this node that a local majority has, along with all earlier ones.
    pub(crate) fn committed_through(&self, cx: &Context, shard: u16) -> Option<Dot> {
        let actor = cx.replicas.get(shard)?.actor();
        self.state(shard)?.committed.filter(|dot| dot.actor == actor)
    }

    /// Returns a number that changes whenever a shard gets another primary.
    pub(crate) const fn primaries_version(&self) -> u64 {
        self.version
    }

    /// Whether this node knows its earlier votes: not when it has just started.
    fn knows_own_votes(&self, cx: &Context) -> bool {
        let is_mutated = cx.is_mutated(Mutation::VotesForgotten);
        self.sure_from <= cx.now || is_mutated
    }

    /// Whether this node takes part in choosing primaries.
    pub(crate) fn has_vote(&self, now: Instant) -> bool {
        self.sure_from <= now
    }
}

/// Whether the owners that `counts` accepts are a majority in this datacenter.
fn is_majority(cx: &Context, shard: u16, counts: impl Fn(NodeId) -> bool) -> bool {
    meet_level(Level::LocalQuorum, cx.write_sets(shard), counts)
}

/// Whether this node is a shard's only owner in its datacenter.
fn is_sole(cx: &Context, shard: u16) -> bool {
    let me = cx.config.me;
    cx.topology.is_owner(shard, me) && is_majority(cx, shard, |node| node == me)
}

/// The nodes of this datacenter that can be reached.
fn near_peers(cx: &Context) -> Vec<NodeId> {
    let peers = cx.peers.iter().filter(|(_, peer)| peer.is_linked).map(|(id, _)| *id);
    peers.filter(|peer| cx.topology.is_near(*peer)).collect()
}

/// The contacts in this datacenter, among which are the other owners of this node's shards.
fn near_contacts(cx: &Context) -> Vec<NodeId> {
    let mut contacts = cx.contacts();
    contacts.retain(|peer| cx.topology.is_near(*peer));
    contacts
}

fn send_message(cx: &mut Context, to: NodeId, message: &PrimaryMessage) {
    let kind = if message.is_heartbeat() { Message::Heartbeat } else { Message::Primaries };
    cx.send(to, kind(message.to_bytes().into()));
}

/// Whether all shards have the same preferred primary in this datacenter, regardless of the current
/// primaries.
pub(crate) fn has_one_primary(cx: &Context) -> bool {
    cx.topology.has_same_candidates()
}

/// The owners in this datacenter.
fn near(owners: &[Owner]) -> impl Iterator<Item = NodeId> + '_ {
    owners.iter().filter(|owner| owner.is_local).map(|owner| owner.node)
}
