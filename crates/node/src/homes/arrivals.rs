//! Holds what passes between a home and another datacenter until its causes are here.
//!
//! A call names what its primary had, and the answer what the home had. So a job in a keyspace with
//! a home is never seen before its data in one without, and a client that has its answer finds the
//! write in its own datacenter. An answer waits for a majority there, or the next primary might not
//! have it.
//!
//! Invariant: what a peer has sent is taken in that order, or not at all.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use api::Level;
use causality::{Dot, Instant, NodeId};
use sorted::VecMap;
use wire::{Causes, ControlMessage, HomeProbe, Message, RequestId, ShardDot, ShardId};

use crate::calls::Calls;
use crate::calls::envelope::{ForwardedAnswer, note_taken};
use crate::cluster::levels::Requirement;
use crate::context::Context;
use crate::effect::Effect;
use crate::order::{AGAIN_MS, Cause, patience_ms};

#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    by_peer: VecMap<NodeId, VecDeque<Waiting>>,
    unconfirmed: BTreeMap<RequestId, Unconfirmed>,
}

/// An answer whose causes are here, but not yet at a majority of this datacenter.
#[derive(Debug)]
struct Unconfirmed {
    from: NodeId,
    answer: Box<ForwardedAnswer>,
    requirement: Requirement,
}

/// An answer has the size of its message.
#[derive(Debug)]
pub(crate) enum Arrival {
    /// It is queued under this id.
    Call(RequestId),
    Answer(RequestId, Box<ForwardedAnswer>, usize),
    Request(HomeProbe),
    Response(HomeProbe),
    /// The primary of this datacenter holds an answer.
    Confirm(u64),
}

#[derive(Debug)]
struct Waiting {
    arrival: Arrival,
    causes: Causes,
    arrived: Instant,
    /// When it is looked at again, if nothing is applied before.
    due: Instant,
    /// A call has that of the table instead.
    deadline: Instant,
}

impl Arrivals {
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.by_peer.values().filter_map(|queue| Some(queue.front()?.due)).min()
    }

    /// Whether what a peer has sent must wait, for its causes or for what was sent before it.
    pub(crate) fn must_wait(&self, cx: &Context, from: NodeId, causes: &mut Causes) -> bool {
        self.by_peer.contains_key(&from) || awaited(cx, causes).is_some()
    }

    pub(crate) fn push(&mut self, cx: &Context, from: NodeId, causes: Causes, arrival: Arrival) {
        let waiting =
            Waiting { arrival, causes, arrived: cx.now, due: cx.now, deadline: cx.deadline() };
        self.by_peer.entry(from).or_default().push_back(waiting);
    }

    /// The peers of which something waits.
    #[inline]
    pub(crate) fn peers(&self) -> Vec<NodeId> {
        self.by_peer.keys().copied().collect()
    }

    /// Takes a peer's first arrival if its causes are here, and fetches those that are overdue. An
    /// answer that is late is dropped, so its call has an unknown end: it must not be seen too
    /// early.
    pub(crate) fn pop(&mut self, cx: &mut Context, calls: &Calls, from: NodeId) -> Option<Arrival> {
        loop {
            let queue = self.by_peer.get_mut(&from)?;
            let first = queue.front_mut()?;
            let is_in_time = match first.arrival {
                Arrival::Call(id) => calls.get(id).is_some(),
                _ => cx.now < cx.due(first.deadline),
            };
            if is_in_time && let Some((shard, dot)) = awaited(cx, &mut first.causes) {
                first.due = first.due.max(first.arrived.plus(patience_ms(cx, from, dot)));
                if first.due <= cx.now {
                    first.due = cx.now.plus(AGAIN_MS);
                    cx.emit(Effect::CausesMissing { sender: from, shard });
                }
                return None;
            }
            let Waiting { arrival, .. } = queue.pop_front()?;
            if queue.is_empty() {
                self.by_peer.remove(&from);
            }
            if is_in_time {
                return Some(arrival);
            }
            if let Arrival::Answer(request, _, size) = arrival {
                note_taken(cx, from, request, size);
            }
        }
    }

    /// Asks the followers for the causes of an answer. Returns it if it need not wait for them.
    pub(crate) fn confirm(
        &mut self,
        cx: &mut Context,
        calls: &Calls,
        from: NodeId,
        request: RequestId,
        mut answer: Box<ForwardedAnswer>,
    ) -> Option<Box<ForwardedAnswer>> {
        let forwarded = calls.forwarded().get(request)?;
        let owners = cx.topology.owners(forwarded.incoming.shard);
        let mut requirement = Requirement::new(Level::LocalQuorum, &owners);
        requirement.answered(cx.config.me);
        let causes = std::mem::take(&mut answer.causes);
        if requirement.is_met() || causes.is_empty() {
            return Some(answer);
        }
        marks::hit!(home_answer_awaits_majority);
        let message = Message::from(ControlMessage::CausesRequest { request: request.0, causes });
        let me = cx.config.me;
        for owner in owners.iter().filter(|owner| owner.is_local && owner.node != me) {
            cx.send(owner.node, message.clone());
        }
        self.unconfirmed.insert(request, Unconfirmed { from, answer, requirement });
        None
    }

    /// Counts a follower that has the causes of an answer. Returns that, with the home's node, once
    /// a majority has them.
    pub(crate) fn on_confirmed(
        &mut self,
        follower: NodeId,
        request: RequestId,
    ) -> Option<(NodeId, Box<ForwardedAnswer>)> {
        let Entry::Occupied(mut entry) = self.unconfirmed.entry(request) else { return None };
        entry.get_mut().requirement.answered(follower);
        entry.get().requirement.is_met().then(|| entry.remove()).map(|it| (it.from, it.answer))
    }

    /// Drops the answers whose calls have timed out.
    pub(crate) fn forget_unconfirmed(&mut self, calls: &Calls) {
        self.unconfirmed.retain(|request, _| calls.forwarded().get(*request).is_some());
    }
}

/// Returns a cause that is still awaited, and forgets those that were looked at before it. Unlike a
/// unit, a call also waits for a replica that is being rebuilt or has no room: it can be refused.
fn awaited(cx: &Context, causes: &mut Causes) -> Option<(u16, Dot)> {
    while let Some(&(shard, dot)) = causes.last() {
        let cause = cx.find_cause(ShardDot { shard: ShardId(shard), dot });
        if cause != Cause::Here && cx.replicas.get(shard).is_some() {
            return Some((shard, dot));
        }
        causes.pop();
    }
    None
}
