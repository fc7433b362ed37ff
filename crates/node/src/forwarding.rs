//! Forwarding: the calls that other nodes run for this one, and those that it runs for them.
//!
//! While a script runs, its primary sends empty answers as keep-alives, and the forwarding node
//! keeps waiting. When they stop, the call times out like any other.

mod doubts;
mod owner_choice;
mod receipts;
mod sending;
mod windows;

use std::collections::BTreeMap;

use api::{Outcome, UserTag};
use causality::{Clock, Instant, NodeId};
use wire::Message;

use crate::calls::Calls;
use crate::calls::call::{Forwarded, IncomingCall};
use crate::calls::envelope::{
    self, Addressing, ForwardedAnswer, ForwardedCall, Role, had_no_effect,
};
use crate::calls::latencies::{HedgeBudget, Latencies};
use crate::context::Context;
use crate::event::Requester;
use crate::homes::{Homing, causes_of};
use crate::primaries::route::Route;
use crate::primaries::{ForwardId, Primaries};
use crate::shard_set::ShardSet;
use doubts::Doubts;
use receipts::Receipts;
use windows::Windows;

pub(crate) use owner_choice::level_of;

/// How long after a call's timeout its interrupted sequence is remembered.
const INTERRUPTED_MS: u64 = 10_000;

/// Calls that other nodes run for this one, and those it runs for them.
#[derive(Debug, Default)]
pub(crate) struct Forwards {
    pub(crate) budget: HedgeBudget,
    pub(crate) latencies: Latencies,
    pub(crate) counts: HedgeCounts,
    /// The unanswered calls that peers have forwarded here.
    pub(crate) peer_calls: BTreeMap<Requester, PeerCall>,
    last_peer_call: u64,
    /// Peers' sequences in which a call did not run here at once.
    sequences: BTreeMap<(NodeId, u64), PeerSequence>,
    pub(crate) windows: Windows,
    doubts: Doubts,
    pub(crate) receipts: Receipts,
}

/// Forwarding, with all that it may use.
pub(crate) struct Forwarder<'a> {
    pub(crate) forwards: &'a mut Forwards,
    pub(crate) calls: &'a mut Calls,
    pub(crate) primaries: &'a Primaries,
    pub(crate) homing: &'a Homing,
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
pub(crate) struct PeerCall {
    pub(crate) from: NodeId,
    pub(crate) request: wire::RequestId,
    pub(crate) user: UserTag,
    /// The peer takes this node for the primary, or for a way to it.
    pub(crate) is_ordered: bool,
    /// The term in which it takes this node for the primary.
    pub(crate) term: Option<u64>,
    /// Set if it may take effect only as a proposal of that term.
    fenced: Option<ForwardId>,
    /// The link on which it came has broken.
    pub(crate) is_orphan: bool,
    /// The shard whose clock the answer must include, for the session at the forwarding node.
    pub(crate) seen_of: Option<u16>,
    /// The primary's clock of that shard, if this node was only a proxy.
    pub(crate) seen: Option<Clock>,
    /// What the call wrote, and which other shards it read, if it was a transaction. If it ran here
    /// the clocks are empty: they are taken for the answer, when its proposals are committed.
    pub(crate) written: Vec<(u16, Clock)>,
    pub(crate) read: Vec<(u16, Clock)>,
    /// Its shard, if this node runs it as the home of its keyspace.
    pub(crate) at_home: Option<u16>,
}

impl PeerCall {
    pub(crate) fn new(
        from: NodeId,
        request: wire::RequestId,
        user: UserTag,
        forwarded: &ForwardedCall,
        shard: Option<u16>,
    ) -> Self {
        // Only a write for the primary can be fenced: a proxy exists to pass its calls on.
        let fenced_by = match forwarded.role {
            Role::Primary(_) => forwarded.fenced_by,
            _ => None,
        };
        Self {
            from,
            request,
            user,
            is_ordered: forwarded.role.is_ordered(),
            term: forwarded.term,
            fenced: fenced_by.map(|incarnation| ForwardId { incarnation, request: request.0 }),
            is_orphan: false,
            seen_of: shard.filter(|_| forwarded.wants_seen),
            seen: None,
            written: Vec::new(),
            read: Vec::new(),
            at_home: shard.filter(|_| matches!(forwarded.role, Role::Home(_))),
        }
    }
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
    /// Pins the rest of a peer's sequence to the primary of `last_call`; with `None` it is refused.
    pub(crate) fn pin_sequence(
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
    pub(crate) fn could_overtake(&self, from: NodeId, role: Role, route: Route) -> bool {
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

    /// The user for whom a call is made.
    pub(crate) fn user_of(&self, requester: Requester) -> UserTag {
        match requester {
            Requester::Client(request) | Requester::Bundle(request) => request.user(),
            _ => self.peer_calls.get(&requester).map(|call| call.user).unwrap_or_default(),
        }
    }

    /// Whether the primary of another datacenter has sent a call to this one as its home.
    pub(crate) fn is_from_afar(&self, requester: Requester) -> bool {
        self.peer_calls.get(&requester).is_some_and(|call| call.at_home.is_some())
    }

    /// Whether a peer has sent a call here only for the primary to run it.
    pub(crate) fn is_for_primary(&self, requester: Requester) -> bool {
        self.peer_calls.get(&requester).is_some_and(|call| call.is_ordered)
    }

    /// The sender and the id of a peer's write, if it is fenced.
    #[inline]
    pub(crate) fn fenced(&self, requester: Requester) -> Option<(NodeId, ForwardId)> {
        let call = self.peer_calls.get(&requester)?;
        Some((call.from, call.fenced?))
    }

    /// Whether a peer may have given up its call for a primary, and told its client so. It must not
    /// begin to run then, here or elsewhere: it would undo what that client has written since.
    pub(crate) fn is_abandoned(&self, requester: Requester, term: u64) -> bool {
        self.peer_calls.get(&requester).filter(|call| call.is_ordered).is_some_and(|call| {
            let is_outdated = call.term.is_some_and(|sent_in| sent_in < term);
            if is_outdated {
                marks::hit!(call_outlived_term);
            } else if call.is_orphan {
                marks::hit!(call_outlived_link);
            }
            is_outdated || call.is_orphan
        })
    }

    /// Encodes a call for another node.
    pub(crate) fn envelope(
        &self,
        cx: &Context,
        incoming: &IncomingCall,
        addressing: Addressing<'_>,
    ) -> Box<[u8]> {
        let has_session = incoming.call.session.is_some()
            || self
                .peer_calls
                .get(&incoming.requester)
                .is_some_and(|peer_call| peer_call.seen_of.is_some());
        envelope::encode_call(
            &incoming.call,
            addressing,
            &incoming.needs,
            has_session,
            incoming.deadline.since(cx.now),
            cx.winning_deletes
                .to_forward(cx.now, self.peer_calls.contains_key(&incoming.requester)),
        )
        .into()
    }

    /// Notes that a transaction wrote to a shard, for the session of the peer that forwarded it.
    pub(crate) fn note_written(&mut self, requester: Requester, shard: u16) {
        if let Some(peer_call) =
            self.peer_calls.get_mut(&requester).filter(|peer_call| peer_call.seen_of.is_some())
        {
            peer_call.written.push((shard, Clock::new()));
        }
    }

    /// The same for a shard that it only read.
    pub(crate) fn note_read(&mut self, requester: Requester, shard: u16) {
        if let Some(call) = self.peer_calls.get_mut(&requester).filter(|it| it.seen_of.is_some()) {
            call.read.push((shard, Clock::new()));
        }
    }

    /// The same for all shards of a bundle, whose answer says which segment has used which.
    pub(crate) fn note_used(&mut self, requester: Requester, shards: &ShardSet) {
        if let Some(call) = self.peer_calls.get_mut(&requester) {
            call.written.extend(shards.iter().map(|shard| (shard, Clock::new())));
        }
    }

    /// When the writes in doubt are next asked about.
    pub(crate) fn next_inquiry(&self) -> Option<Instant> {
        self.doubts.next_deadline()
    }

    /// Keeps a call that a peer has forwarded, until it is answered.
    pub(crate) fn accept(&mut self, peer_call: PeerCall) -> Requester {
        self.last_peer_call += 1;
        let requester = Requester::Peer(self.last_peer_call);
        self.peer_calls.insert(requester, peer_call);
        requester
    }

    /// Sends the outcome of a call to the peer that forwarded it.
    pub(crate) fn answer_peer(
        &mut self,
        cx: &mut Context,
        requester: Requester,
        outcome: Outcome,
        is_sloppy: bool,
    ) {
        let Some(peer_call) = self.peer_calls.remove(&requester) else { return };
        let PeerCall { from, request, user, seen_of, seen, mut written, mut read, at_home, .. } =
            peer_call;
        for (shard, clock) in written.iter_mut().chain(&mut read).filter(|(_, it)| it.is_empty()) {
            *clock = seen_here(cx, *shard).unwrap_or_default();
        }
        let seen = seen.or_else(|| seen_here(cx, seen_of?));
        let shown = at_home.filter(|_| !had_no_effect(&outcome));
        let causes = shown.map(|shard| causes_of(cx, from, &[shard])).unwrap_or_default();
        let answer = ForwardedAnswer { outcome, seen, written, read, is_sloppy, causes };
        let bytes = envelope::encode_answer(answer);
        self.windows.note_sent(cx, (from, user), request, bytes.len());
        cx.send(from, Message::Forwarded { request, bytes: bytes.into() });
    }

    /// Records a read's latency for every owner asked; a lower bound for those yet to answer.
    pub(crate) fn note_latencies(&mut self, cx: &Context, from: NodeId, forwarded: &Forwarded) {
        let now = cx.steady_time();
        if !forwarded.incoming.call.operation.is_write() {
            forwarded
                .attempts
                .iter()
                .for_each(|(to, sent)| self.latencies.answered(*to, *sent, now));
            for (to, sent) in forwarded.attempts.iter().filter(|(to, _)| *to == from) {
                self.latencies.note_progress(*to, *sent, now);
            }
        }
        let is_second = forwarded.attempts.get(1).is_some_and(|(to, _)| *to == from);
        self.counts.won += u64::from(is_second);
    }

    /// Sends a keep-alive for every call that a peer has forwarded here.
    pub(crate) fn keep_forwards_waiting(&self, cx: &mut Context) {
        self.peer_calls.values().for_each(|peer_call| keep_waiting(cx, peer_call));
    }

    /// Restarts the timeout of a call at the peer that it came from, if any.
    pub(crate) fn keep_peer_waiting(&self, cx: &mut Context, requester: Requester) {
        self.peer_calls.get(&requester).inspect(|peer_call| keep_waiting(cx, peer_call));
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
