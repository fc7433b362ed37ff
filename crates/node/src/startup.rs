//! The checks that a node makes at startup, before it answers, writes or promises anything.
//!
//! Its disk may be a restored backup, or may have lost the tail of its log: then others know more
//! of the node than it does. So it asks every member what it knows, and what time it is:
//!
//! - A member knows more: the node begins a new incarnation, and serves a shard when it has fetched
//!   what the other owners have ([`crate::cluster::incarnations`]). If it lacks only writes that it
//!   sent before it logged them, it has merely crashed. Otherwise it has forgotten, and must earn
//!   its rank again ([`crate::cluster::ranks`]).
//! - All have answered and know no more: it resumes where it left off.
//! - Some have not answered in time: it continues with what it holds, which is safe because the
//!   driver starts each process in a new incarnation.
//!
//! Meanwhile calls and the fetches that peers await are kept for later. Otherwise peers are
//! answered as if every replica were bootstrapping.
//!
//! A process that dies before its check ends leaves the evidence as it was: it has told no peer of
//! its incarnation, and the driver has not saved that as [checked](crate::Config).

use causality::{Actor, Clock, Incarnation, Instant, NodeId};
use sorted::VecSet;
use wire::{ControlMessage, Message, MintedIn, Rank, ShardId};

use crate::cluster::clock_sync::sync_time;
use crate::cluster::incarnations::{begin_incarnation, last_incarnation_in};
use crate::cluster::transfers::Lack;
use crate::cluster::views::announce_start;
use crate::config::Origin;
use crate::context::Context;
use crate::fallbacks::actor::{is_fallback_actor, node_incarnation};
use crate::fallbacks::late::LAST_INCARNATION;
use crate::mutation::Mutation;
use crate::notice::Notice;
use crate::replication::waiting::WaitingUnits;
use crate::time::cluster_clock::Trust;

/// How often members that have not answered are asked: a link may drop messages.
const ASK_EVERY_MS: u64 = 250;

/// The number of retries. Connecting takes a few round trips, possibly between continents, so this
/// allows 1.5 seconds. It is not a deadline, because a paused process receives no answers.
const ASKS_COUNT: u8 = 5;

/// The most fetches that wait.
const FETCHES_MAX: usize = 16_384;

/// The state of the startup check.
#[derive(Debug)]
pub(crate) struct Startup {
    next_ask: Instant,
    asks_left: u8,
    /// The peers that have answered.
    heard: VecSet<NodeId>,
    /// One that had not at the last look. While it is silent, the others need not be looked at.
    awaited: Option<NodeId>,
    /// The latest incarnation of this node that a peer has reported.
    last_incarnation: Incarnation,
    /// Evidence that the store has lost something, the gravest so far.
    evidence: Option<(Notice, Lack)>,
    /// Every member has answered, and none has found that the store has lost something.
    pub(crate) is_confirmed: bool,
    /// A primary fetches as soon as a link is up, and its transactions wait for the answers.
    pub(crate) fetches: Vec<(NodeId, Message)>,
}

impl Startup {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            next_ask: now.plus(ASK_EVERY_MS),
            asks_left: ASKS_COUNT,
            heard: VecSet::new(),
            awaited: None,
            last_incarnation: Incarnation(0),
            evidence: None,
            is_confirmed: false,
            fetches: Vec::new(),
        }
    }

    pub(crate) const fn deadline(&self) -> Instant {
        self.next_ask
    }

    /// The members that have not answered.
    fn unheard(&self, cx: &Context) -> impl Iterator<Item = NodeId> {
        cx.peers.keys().copied().filter(|peer| self.is_unheard(cx, *peer))
    }

    fn is_unheard(&self, cx: &Context, peer: NodeId) -> bool {
        !self.heard.contains(&peer) && cx.is_member(peer)
    }

    /// Keeps a peer's fetch until the node serves.
    pub(crate) fn fetch_later(&mut self, from: NodeId, request: Message) {
        if self.fetches.len() < FETCHES_MAX {
            self.fetches.push((from, request));
        }
    }

    pub(crate) fn request_history(&self, cx: &mut Context, peer: NodeId) {
        if cx.is_starting() && !self.heard.contains(&peer) {
            let incarnation = cx.config.incarnation;
            cx.send(peer, ControlMessage::HistoryRequest { incarnation }.into());
        }
    }

    /// Handles a peer's report of this node's incarnation and dots.
    pub(crate) fn on_history_response(
        &mut self,
        cx: &Context,
        from: NodeId,
        incarnation: Incarnation,
        minted: &[MintedIn],
        reported: &[(ShardId, Clock)],
    ) {
        let incarnations = minted.iter().filter_map(|one| last_incarnation_in(cx, &one.clock));
        let incarnations: VecSet<Incarnation> = incarnations.chain([incarnation]).collect();
        let last_incarnation = incarnations.last().copied().unwrap_or_default();
        let is_skipped = incarnations.iter().any(|one| cx.membership.skipped.contains(one));
        let forgotten = if last_incarnation > cx.config.incarnation || is_skipped {
            Some(Notice::IncarnationOutdated { reported: last_incarnation })
        } else {
            let unreported =
                reported.iter().find_map(|(shard, clock)| lacking(cx, from, shard.0, clock));
            unreported.or_else(|| minted.iter().find_map(|one| used_as_fallback(cx, from, one)))
        };
        let is_unlogged = |one: &MintedIn| lacking(cx, from, one.shard.0, &one.clock).is_some();
        let unlogged = minted.iter().any(is_unlogged).then_some(Notice::Unlogged { peer: from });
        let evidence = match forgotten {
            Some(notice) => Some((notice, Lack::Forgotten)),
            None => self.evidence.take().or(unlogged.map(|notice| (notice, Lack::Unlogged))),
        };
        self.heard.insert(from);
        self.last_incarnation = self.last_incarnation.max(last_incarnation);
        self.evidence = evidence.filter(|_| !cx.is_mutated(Mutation::RollbackIgnored));
    }

    /// Begins to serve once the members have answered or timed out. Returns whether it does now.
    pub(crate) fn try_finish(&mut self, cx: &mut Context) -> bool {
        if !cx.is_starting() {
            return false;
        }
        let is_due = cx.now >= self.next_ask;
        // Rounds may be far apart, and a sole owner serves as soon as this check ends.
        if is_due && cx.clock.trust() == Trust::Own {
            sync_time(cx);
        }
        let awaited = self.awaited.filter(|peer| self.is_unheard(cx, *peer));
        self.awaited = awaited.or_else(|| self.unheard(cx).next());
        let has_heard_all = self.awaited.is_none();
        let is_answered = has_heard_all && cx.clock.is_agreed() && !may_have_lost_cluster(cx);
        if !(is_answered || is_due && self.asks_left == 0) {
            if is_due {
                self.next_ask = cx.now.plus(ASK_EVERY_MS);
                self.asks_left -= 1;
                for peer in Vec::from_iter(self.unheard(cx)) {
                    self.request_history(cx, peer);
                }
            }
            return false;
        }
        self.is_confirmed = has_heard_all && self.evidence.is_none();
        // Ranks fall before any peer is told that they count.
        if let Some((notice, lack)) = self.evidence.take() {
            cx.out.notices.push(notice);
            begin_incarnation(cx, self.last_incarnation, lack);
        }
        cx.transfers.confirm();
        announce_start(cx);
        true
    }
}

/// Sends a starting peer its own incarnation and dots, as far as they are known here, and the dots
/// that it has reported to have.
pub(crate) fn on_history_request(
    cx: &mut Context,
    waiting: &WaitingUnits,
    from: NodeId,
    assumed: Incarnation,
) {
    let is_relevant = |actor: Actor| {
        actor.node() == from
            && (actor.incarnation().0 <= LAST_INCARNATION || node_incarnation(actor) == assumed)
    };
    let minted = |(shard, clock): (u16, Clock)| {
        let own = clock.iter().filter(|(actor, _)| is_relevant(*actor));
        let mut minted = Clock::new();
        own.for_each(|(actor, counters)| minted.insert_all(actor, counters));
        (!minted.is_empty()).then_some(MintedIn { shard: ShardId(shard), clock: minted })
    };
    let held = cx.replicas.iter().map(|(shard, replica)| (shard, replica.whole_clock()));
    let known = held.chain(cx.fallbacks.clocks()).chain(waiting.clocks());
    let minted = known.filter_map(minted).collect();
    let reported = cx.replicas.iter().filter_map(|(shard, replica)| {
        let clock = replica.reported_by(from).filter(|clock| !clock.is_empty())?;
        Some((ShardId(shard), clock.clone()))
    });
    let reported = reported.collect();
    let incarnation = cx.incarnation_of(from);
    cx.send(from, ControlMessage::HistoryResponse { incarnation, minted, reported }.into());
}

/// Returns a notice if an earlier process has written as a fallback node under this incarnation.
fn used_as_fallback(cx: &Context, peer: NodeId, minted: &MintedIn) -> Option<Notice> {
    let mut own = minted.clock.iter().filter(|(actor, _)| actor.node() == cx.config.me);
    let (_, used) = own.find(|(actor, _)| is_fallback_actor(*actor))?;
    Some(Notice::RolledBack { shard: minted.shard.0, peer, unknown: used.highest() })
}

/// Returns a notice if the local replica lacks dots that it has minted, or has reported to a peer.
fn lacking(cx: &Context, peer: NodeId, shard: u16, clock: &Clock) -> Option<Notice> {
    let replica = cx.replicas.get(shard)?;
    // The record of a commit may be lost, and then the operation is held.
    let clock = &clock.difference(&replica.held());
    let is_own = clock.iter().all(|(actor, _)| actor.node() == cx.config.me);
    let is_covered =
        if is_own { replica.covers(clock) } else { replica.covers_except_retired(clock) };
    // A replica without a rank, or a damaged one, is expected to lack its own operations.
    if cx.ranks.of(shard) == Rank::None || cx.is_damaged(shard) || is_covered {
        return None;
    }
    let unknown = clock.count_beyond(&replica.whole_clock());
    Some(Notice::RolledBack { shard, peer, unknown })
}

/// Whether this node seems to found a cluster alone. It may have lost its disk instead, and then
/// members that joined it earlier will connect.
fn may_have_lost_cluster(cx: &Context) -> bool {
    cx.membership.is_new
        && matches!(cx.config.gossip.origin, Origin::Founder)
        && cx.membership.others(cx.config.me).is_empty()
}
