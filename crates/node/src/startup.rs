//! What a node makes sure of when it starts, before it answers, writes or promises anything.
//!
//! Its disk may be an old copy that was put back, or may have lost its end: then others know more
//! of the node than it does. So it asks every member what they know, and what time it is:
//!
//! - Somebody knows more: the node begins a new incarnation, and serves a shard when it has fetched
//!   what the other owners have ([`crate::incarnations`]).
//! - All have answered and know no more: it goes on where it left off.
//! - Some have not answered in time: it goes on with what it holds, but under a new name, in case
//!   they know of operations that bear the old one.
//!
//! Calls wait for it, and peers are answered as by an owner that is not whole.

use std::collections::BTreeSet;

use api::{Call, CallError};
use causality::{Clock, Incarnation, Instant, NodeId};
use wire::{Message, MintedIn, News, ShardId};

use crate::cluster::incarnations::{begin_incarnation, last_incarnation_in};
use crate::config::Origin;
use crate::context::Context;
use crate::event::RequestId;
use crate::fallbacks::late::LAST_INCARNATION;
use crate::mutation::Mutation;
use crate::notice::Notice;
use crate::replication::dependencies::WaitingOps;

/// How often those who have not answered are asked: a link may drop messages.
const ASK_EVERY_MS: u64 = 250;

/// How many times. Links take a few round trips, also between continents: this is 1.5 seconds in
/// which the process runs. One that was paused meanwhile has heard nobody.
const ASKS_COUNT: u8 = 5;

/// The most calls that wait.
const CALLS_MAX: usize = 16_384;

/// What is known until the node serves.
#[derive(Debug)]
pub(crate) struct Startup {
    next_ask: Instant,
    asks_left: u8,
    /// Who has answered.
    heard: BTreeSet<NodeId>,
    /// The latest incarnation of this node that anybody has named.
    last_incarnation: Incarnation,
    /// How others know more than this node does of itself.
    evidence: Option<Notice>,
    calls: Vec<(RequestId, Call)>,
}

impl Startup {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            next_ask: now.plus(ASK_EVERY_MS),
            asks_left: ASKS_COUNT,
            heard: BTreeSet::new(),
            last_incarnation: Incarnation(0),
            evidence: None,
            calls: Vec::new(),
        }
    }

    pub(crate) const fn deadline(&self) -> Instant {
        self.next_ask
    }

    /// The members that have not answered.
    fn unheard(&self, cx: &Context) -> Vec<NodeId> {
        let members = cx.peers.keys().copied().filter(|peer| cx.is_member(*peer));
        members.filter(|peer| !self.heard.contains(peer)).collect()
    }

    /// Keeps a call until the node serves.
    pub(crate) fn call_later(&mut self, cx: &mut Context, request: RequestId, call: Call) {
        if self.calls.len() < CALLS_MAX {
            self.calls.push((request, call));
        } else {
            cx.fail(request, CallError::Busy);
        }
    }

    pub(crate) fn request_history(&self, cx: &mut Context, peer: NodeId) {
        if cx.is_starting() && !self.heard.contains(&peer) {
            let news = News::KnownWanted { incarnation: cx.config.incarnation.0 };
            cx.send(peer, Message::Gossip(news.encode()));
        }
    }

    /// Takes what a member knows of this node.
    pub(crate) fn on_known(
        &mut self,
        cx: &Context,
        from: NodeId,
        incarnation: Incarnation,
        minted: &[MintedIn],
    ) {
        let incarnations = minted.iter().filter_map(|one| last_incarnation_in(cx, &one.clock));
        let last_incarnation = incarnations.chain([incarnation]).max().unwrap_or_default();
        let evidence = if last_incarnation > cx.config.incarnation {
            Some(Notice::Forgotten { told: last_incarnation })
        } else {
            minted.iter().find_map(|one| unknown_in(cx, from, one))
        };
        let is_mutated = cx.is_mutated(Mutation::PastIgnored);
        self.heard.insert(from);
        self.last_incarnation = self.last_incarnation.max(last_incarnation);
        self.evidence = self.evidence.take().or(evidence).filter(|_| !is_mutated);
    }

    /// Begins to serve once the members have answered or timed out. Returns the calls that waited.
    pub(crate) fn try_finish(&mut self, cx: &mut Context) -> Vec<(RequestId, Call)> {
        if !cx.is_starting() {
            return Vec::new();
        }
        let unheard = self.unheard(cx);
        let is_told = unheard.is_empty() && cx.clock.is_agreed() && !may_have_lost_cluster(cx);
        let is_due = cx.now >= self.next_ask;
        if !(is_told || is_due && self.asks_left == 0) {
            if is_due {
                self.next_ask = cx.now.plus(ASK_EVERY_MS);
                self.asks_left -= 1;
                unheard.into_iter().for_each(|peer| self.request_history(cx, peer));
            }
            return Vec::new();
        }
        cx.transfers.confirm();
        if let Some(notice) = self.evidence.take() {
            cx.out.notices.push(notice);
            begin_incarnation(cx, self.last_incarnation);
        }
        std::mem::take(&mut self.calls)
    }
}

/// Tells a node what it has minted, as far as that is known here.
pub(crate) fn on_known_wanted(cx: &mut Context, waiting_ops: &WaitingOps, from: NodeId) {
    let minted = |(shard, clock): (u16, Clock)| {
        let own = clock
            .iter()
            .filter(|(actor, _)| actor.node() == from && actor.incarnation().0 <= LAST_INCARNATION);
        let mut minted = Clock::new();
        own.for_each(|(actor, counters)| minted.insert_all(actor, counters));
        (!minted.is_empty()).then_some(MintedIn { shard: ShardId(shard), clock: minted })
    };
    let held = cx.replicas.iter().map(|(shard, replica)| (shard, replica.whole_clock()));
    let known = held.chain(cx.fallbacks.clocks()).chain(waiting_ops.clocks());
    let (incarnation, minted) = (cx.incarnation_of(from).0, known.filter_map(minted).collect());
    cx.send(from, Message::Gossip(News::Known { incarnation, minted }.encode()));
}

/// Whether this node has minted something that a member knows and it does not.
fn unknown_in(cx: &Context, peer: NodeId, MintedIn { shard, clock }: &MintedIn) -> Option<Notice> {
    let shard = shard.0;
    let replica = cx.replicas.get(shard)?;
    // What the node is yet to fetch, or fetches again, may well be its own.
    if cx.transfers.lacks(shard) || cx.is_damaged(shard) || replica.covers(clock) {
        return None;
    }
    let unknown = clock.count_beyond(&replica.whole_clock());
    Some(Notice::BehindItself { shard, peer, unknown })
}

/// Whether this node begins a cluster alone, for all it knows: if its disk was lost, members
/// that joined it since look for it.
fn may_have_lost_cluster(cx: &Context) -> bool {
    cx.membership.is_new
        && matches!(cx.config.gossip.origin, Origin::Founder)
        && cx.membership.others(cx.config.me).is_empty()
}
