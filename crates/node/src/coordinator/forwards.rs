//! The calls that this node has forwarded, and those that were forwarded to it.
//!
//! While a script runs, its primary sends empty answers as keep-alives, and the forwarding node
//! keeps waiting. When they stop, the call times out like any other.

use std::collections::{BTreeMap, BTreeSet};

use api::{Outcome, UserTag};
use causality::{Clock, Instant, NodeId};
use wire::{Causes, Message};

use super::call::IncomingCall;
use super::envelope;
use super::envelope::{ForwardedAnswer, Role};
use super::forwarding::had_no_effect;
use super::homing::causes_of;
use super::latencies::{HedgeBudget, Latencies};
use super::windows::Windows;
use crate::context::Context;
use crate::event::Requester;
use crate::ledger::histogram::Micros;
use crate::mutation::Mutation;
use crate::primaries::route::Route;
use crate::requests::{ByRequest, Deadlines};
use crate::shard_set::ShardSet;

/// How much longer than its own timeout an owner may take to answer.
const GRACE_MS: u64 = 500;

/// How long after a call's timeout its interrupted sequence is remembered.
const INTERRUPTED_MS: u64 = 10_000;

/// After how long without an answer the next calls are forwarded to other owners.
const SILENT_AFTER_MS: u64 = 50;

/// Calls that other nodes run for this one, and those it runs for them.
#[derive(Debug, Default)]
pub(crate) struct Forwards {
    pub(super) out: ByRequest<Forwarded>,
    /// The forwarded calls by deadline, and by owner.
    pub(super) deadlines: Deadlines,
    by_owner: BTreeSet<(NodeId, wire::RequestId)>,
    /// When each read is hedged to a second owner.
    pub(super) hedges: Deadlines,
    pub(super) budget: HedgeBudget,
    pub(crate) latencies: Latencies,
    pub(crate) counts: HedgeCounts,
    bytes: usize,
    /// The unanswered calls that peers have forwarded here.
    pub(super) peer_calls: BTreeMap<Requester, PeerCall>,
    last_peer_call: u64,
    /// Peers' sequences in which a call did not run here at once.
    sequences: BTreeMap<(NodeId, u64), PeerSequence>,
    pub(super) windows: Windows,
}

/// Hedged reads: second requests, sent because the first owner took longer than usual.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HedgeCounts {
    /// How many were sent.
    pub asked: u64,
    /// How many were answered first.
    pub won: u64,
}

#[derive(Debug)]
pub(super) struct Forwarded {
    pub(super) incoming: IncomingCall,
    pub(super) role: Role,
    /// The nodes that it was sent to, and when.
    pub(super) attempts: Vec<(NodeId, Micros)>,
    pub(super) hedge_at: Option<Instant>,
    pub(super) tried: Vec<NodeId>,
    pub(super) size: usize,
}

impl Forwarded {
    fn timeout_at(&self) -> Instant {
        self.incoming.deadline.plus(GRACE_MS)
    }
}

#[derive(Debug)]
pub(super) struct PeerCall {
    pub(super) from: NodeId,
    pub(super) request: wire::RequestId,
    pub(super) user: UserTag,
    /// The peer takes this node for the primary, or for a way to it.
    pub(super) is_ordered: bool,
    /// The shard whose clock the answer must include, for the session at the forwarding node.
    pub(super) seen_of: Option<u16>,
    /// The primary's clock of that shard, if this node was only a proxy.
    pub(super) seen: Option<Clock>,
    /// What the call wrote, and which other shards it read, if it was a transaction.
    pub(super) written: Vec<(u16, Clock)>,
    pub(super) read: Vec<(u16, Clock)>,
    /// Its shard, if this node runs it as the home of its keyspace.
    pub(super) at_home: Option<u16>,
}

#[derive(Debug)]
struct PeerSequence {
    /// The route on which its calls are passed on; `None` if the sequence is interrupted.
    primary: Option<Route>,
    last_call: Requester,
    /// Until when later calls may still arrive.
    until: Instant,
}

impl Forwards {
    pub(super) fn insert(&mut self, request: wire::RequestId, forwarded: Box<Forwarded>) {
        assert!(!forwarded.attempts.is_empty(), "a forwarded call waits for somebody");
        self.deadlines.insert(forwarded.timeout_at(), request);
        self.by_owner.extend(forwarded.attempts.iter().map(|(to, _)| (*to, request)));
        forwarded.hedge_at.inspect(|at| self.hedges.insert(*at, request));
        self.bytes += forwarded.size;
        self.out.insert(request, forwarded);
    }

    pub(super) fn remove(&mut self, request: wire::RequestId) -> Option<Box<Forwarded>> {
        let forwarded = self.out.remove(request)?;
        self.deadlines.remove(forwarded.timeout_at(), request);
        forwarded.attempts.iter().for_each(|(to, _)| _ = self.by_owner.remove(&(*to, request)));
        forwarded.hedge_at.inspect(|at| self.hedges.remove(*at, request));
        self.bytes -= forwarded.size;
        Some(forwarded)
    }

    /// Pins the rest of a peer's sequence to the primary of `last_call`; with `None` it is refused.
    pub(super) fn pin_sequence(
        &mut self,
        cx: &Context,
        from: NodeId,
        role: Role,
        last_call: Requester,
        primary: Option<Route>,
    ) {
        if let Some(id) = role.sequence() {
            let until = cx.deadline().plus(INTERRUPTED_MS);
            // An interrupted sequence is kept for as long as the call that interrupted it.
            if self.sequences.get(&(from, id)).is_none_or(|known| known.primary.is_some()) {
                self.sequences.insert((from, id), PeerSequence { primary, last_call, until });
            }
        }
    }

    /// Whether a peer's call could overtake an earlier one of its sequence on this route.
    pub(super) fn could_overtake(&self, from: NodeId, role: Role, route: Route) -> bool {
        let sequence = role.sequence().and_then(|id| self.sequences.get(&(from, id)));
        sequence.is_some_and(|sequence| sequence.primary != Some(route))
    }

    /// Forgets the sequences that their senders have closed or given up by now.
    pub(crate) fn forget_sequences(&mut self, cx: &Context) {
        self.sequences.retain(|_, PeerSequence { last_call, until, .. }| {
            if self.peer_calls.contains_key(last_call) {
                *until = cx.deadline().plus(INTERRUPTED_MS);
            }
            cx.now < *until
        });
    }

    /// Whether an owner has left a call unanswered for longer than `SILENT_AFTER_MS`.
    pub(super) fn is_silent(&self, owner: NodeId, now: Micros) -> bool {
        let oldest = self.sent_to(owner).next().and_then(|request| self.out.get(request));
        let attempt =
            oldest.and_then(|forwarded| forwarded.attempts.iter().find(|(to, _)| *to == owner));
        attempt.is_some_and(|(_, sent)| now.since(*sent) > SILENT_AFTER_MS * 1_000)
    }

    /// The user for whom a call is made.
    pub(super) fn user_of(&self, requester: Requester) -> UserTag {
        match requester {
            Requester::Client(request) | Requester::Bundle(request) => request.user(),
            _ => self.peer_calls.get(&requester).map(|call| call.user).unwrap_or_default(),
        }
    }

    /// Whether the primary of another datacenter has sent a call to this one as its home.
    pub(super) fn is_from_afar(&self, requester: Requester) -> bool {
        self.peer_calls.get(&requester).is_some_and(|call| call.at_home.is_some())
    }

    /// Whether a peer has sent a call here only for the primary to run it.
    pub(super) fn is_for_primary(&self, requester: Requester) -> bool {
        self.peer_calls.get(&requester).is_some_and(|call| call.is_ordered)
    }

    /// Encodes a call for another node.
    pub(super) fn envelope(
        &self,
        now: Instant,
        incoming: &IncomingCall,
        role: (Role, &Causes),
    ) -> Box<[u8]> {
        let has_session = incoming.call.session.is_some()
            || self
                .peer_calls
                .get(&incoming.requester)
                .is_some_and(|peer_call| peer_call.seen_of.is_some());
        envelope::encode_call(
            &incoming.call,
            role,
            &incoming.needs,
            has_session,
            incoming.deadline.since(now),
        )
        .into()
    }

    /// Notes that a transaction wrote to a shard, for the session of the peer that forwarded it.
    pub(super) fn note_written(&mut self, cx: &Context, requester: Requester, shard: u16) {
        if let Some(peer_call) =
            self.peer_calls.get_mut(&requester).filter(|peer_call| peer_call.seen_of.is_some())
        {
            peer_call.written.extend(seen_here(cx, shard).map(|clock| (shard, clock)));
        }
    }

    /// The same for a shard that it only read.
    pub(super) fn note_read(&mut self, cx: &Context, requester: Requester, shard: u16) {
        if let Some(call) = self.peer_calls.get_mut(&requester).filter(|it| it.seen_of.is_some()) {
            call.read.extend(seen_here(cx, shard).map(|clock| (shard, clock)));
        }
    }

    /// The same for all shards of a bundle, whose answer says which segment has used which.
    pub(super) fn note_used(&mut self, cx: &Context, requester: Requester, shards: &ShardSet) {
        if let Some(call) = self.peer_calls.get_mut(&requester) {
            call.written.extend(shards.iter().filter_map(|it| Some((it, seen_here(cx, it)?))));
        }
    }

    /// The calls in flight to an owner.
    pub(super) fn sent_to(&self, owner: NodeId) -> impl Iterator<Item = wire::RequestId> {
        let all = (owner, wire::RequestId(0))..=(owner, wire::RequestId(u64::MAX));
        self.by_owner.range(all).map(|(_, request)| *request)
    }

    /// The number of forwarded calls in flight or waiting for a window, and their size in bytes.
    pub(crate) fn load(&self) -> (usize, usize) {
        let (waiting_count, waiting_bytes) = self.windows.load();
        (self.out.len() + waiting_count, self.bytes + waiting_bytes)
    }

    pub(crate) fn next_deadline(&self, cx: &Context) -> Option<Instant> {
        let timeout = self.deadlines.first().map(|(at, _)| cx.due(at));
        let hedge = self.hedges.first().map(|(at, _)| at);
        [timeout, hedge, self.windows.next_deadline(cx)].into_iter().flatten().min()
    }

    /// Keeps a call that a peer has forwarded, until it is answered.
    pub(super) fn accept(&mut self, peer_call: PeerCall) -> Requester {
        self.last_peer_call += 1;
        let requester = Requester::Peer(self.last_peer_call);
        self.peer_calls.insert(requester, peer_call);
        requester
    }

    /// Sends the outcome of a call to the peer that forwarded it.
    pub(super) fn answer_peer(
        &mut self,
        cx: &mut Context,
        requester: Requester,
        outcome: Outcome,
        is_sloppy: bool,
    ) {
        let Some(peer_call) = self.peer_calls.remove(&requester) else { return };
        let PeerCall { from, request, user, seen_of, seen, written, read, at_home, .. } = peer_call;
        let seen = seen.or_else(|| seen_here(cx, seen_of?));
        let shown = at_home.filter(|_| !had_no_effect(&outcome));
        let causes = shown.map(|shard| causes_of(cx, from, &[shard])).unwrap_or_default();
        let answer = ForwardedAnswer { outcome, seen, written, read, is_sloppy, causes };
        let bytes = envelope::encode_answer(&answer);
        self.windows.note_sent(cx, (from, user), request, bytes.len());
        cx.send(from, Message::Forwarded { request, bytes: bytes.into() });
    }

    /// Records a read's latency for every owner asked; a lower bound for those yet to answer.
    pub(super) fn note_latencies(&mut self, cx: &Context, from: NodeId, forwarded: &Forwarded) {
        let now = cx.steady_time();
        if !forwarded.incoming.call.operation.is_write() {
            forwarded
                .attempts
                .iter()
                .for_each(|(to, sent)| self.latencies.answered(*to, *sent, now));
        }
        let is_second = forwarded.attempts.get(1).is_some_and(|(to, _)| *to == from);
        self.counts.won += u64::from(is_second);
    }

    /// Sends a keep-alive for every call that a peer has forwarded here.
    pub(super) fn keep_forwards_waiting(&self, cx: &mut Context) {
        self.peer_calls.values().for_each(|peer_call| keep_waiting(cx, peer_call));
    }

    /// Restarts a forwarded call's timeout, here and at the node that it came from.
    pub(crate) fn wait_longer(&mut self, cx: &mut Context, request: wire::RequestId) {
        let Some(mut forwarded) = self.remove(request) else { return };
        forwarded.incoming.deadline = cx.deadline();
        self.keep_peer_waiting(cx, forwarded.incoming.requester);
        self.insert(request, forwarded);
    }

    /// Restarts the timeout of a call at the peer that it came from, if any.
    pub(super) fn keep_peer_waiting(&self, cx: &mut Context, requester: Requester) {
        self.peer_calls.get(&requester).inspect(|peer_call| keep_waiting(cx, peer_call));
    }

    /// The forwarded call that an answer belongs to.
    pub(super) fn answered_forward(
        &self,
        cx: &Context,
        request: wire::RequestId,
    ) -> wire::RequestId {
        let is_any = cx.is_mutated(Mutation::AnswerToAnyCall);
        if is_any { self.out.iter().next().map_or(request, |(oldest, _)| oldest) } else { request }
    }
}

/// The clock that covers everything a client can have seen of a shard at this node.
fn seen_here(cx: &Context, shard: u16) -> Option<Clock> {
    let fallback = cx.fallbacks.replica(shard).filter(|_| !cx.serves(shard));
    fallback.or_else(|| cx.replicas.get(shard)).map(|one| cx.finished_clock(shard, one))
}

fn keep_waiting(cx: &mut Context, PeerCall { from, request, .. }: &PeerCall) {
    cx.send(*from, Message::Forwarded { request: *request, bytes: Box::default() });
}
