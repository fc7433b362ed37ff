//! Flow control for the answers to forwarded calls.
//!
//! A short call can have a long answer, which is charged to its client only at that client's node.
//! So each user at each peer has a *window*: while it is full of answers that the peer has not
//! taken yet, the user's calls from there wait, and do not run. That bounds what a user can make
//! this node hold, and how much stands on the link before the answers of others.

use std::collections::{BTreeMap, VecDeque};

use api::{CallError, Operation, UserTag};
use causality::{Instant, NodeId};
use codec::Coded;
use wire::{Message, RequestId};

use super::Coordinator;
use super::call::IncomingCall;
use super::read_plan::leaf_hash;
use super::routing::RELEASE_WORK_MAX;
use crate::cluster::levels::AckPolicy;
use crate::context::Context;
use crate::event::Requester;

/// Shorter answers are not counted: a connection has a bounded number of open calls.
const LONG_SIZE_MIN: usize = 8 << 10;

/// A window is full at this many bytes. The answer that fills it may be of any size.
const WINDOW_SIZE: usize = 8 << 20;

/// The windows that are not empty.
#[derive(Debug, Default)]
pub(super) struct Windows {
    open: BTreeMap<(NodeId, UserTag), Window>,
    waiting_count: usize,
    waiting_bytes: usize,
}

#[derive(Debug, Default)]
struct Window {
    sent: VecDeque<Sent>,
    size: usize,
    waiting: VecDeque<Waiting>,
}

/// An answer on its way.
#[derive(Debug)]
struct Sent {
    request: RequestId,
    size: usize,
    /// Then it counts as lost.
    until: Instant,
}

/// A call that could run, but waits for room in its window, or for the disk.
#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) incoming: IncomingCall,
    ack_policy: AckPolicy,
    /// The hash around its keys. If they change, what it has read may no longer be enough.
    hash: u128,
    pub(super) size: usize,
}

impl Waiting {
    pub(super) fn new(cx: &Context, incoming: IncomingCall, ack_policy: AckPolicy) -> Self {
        let hash = leaf_hash(cx, incoming.shard, &incoming.call);
        Self { size: incoming.call.to_bytes().len(), incoming, ack_policy, hash }
    }
}

impl Window {
    const fn is_full(&self) -> bool {
        self.size >= WINDOW_SIZE
    }

    fn forget_first(&mut self, count: usize) {
        self.size -= self.sent.drain(..count).map(|sent| sent.size).sum::<usize>();
    }

    /// When its first waiting call can go on, or must be given up.
    fn next_deadline(&self, cx: &Context) -> Option<Instant> {
        let deadline = self.waiting.front()?.incoming.deadline;
        let oldest = self.sent.front().filter(|_| self.is_full());
        Some(oldest.map_or(Instant(0), |sent| cx.due(sent.until.min(deadline))))
    }
}

impl Windows {
    /// The number and the bytes of the waiting calls.
    pub(super) const fn load(&self) -> (usize, usize) {
        (self.waiting_count, self.waiting_bytes)
    }

    pub(super) fn next_deadline(&self, cx: &Context) -> Option<Instant> {
        self.open.values().filter_map(|window| window.next_deadline(cx)).min()
    }

    pub(super) fn note_sent(
        &mut self,
        cx: &Context,
        to: (NodeId, UserTag),
        request: RequestId,
        size: usize,
    ) {
        if size >= LONG_SIZE_MIN {
            let window = self.open.entry(to).or_default();
            window.size += size;
            window.sent.push_back(Sent { request, size, until: cx.deadline() });
        }
    }

    fn of_peer(&mut self, peer: NodeId) -> impl Iterator<Item = &mut Window> {
        let all = (peer, UserTag(0))..=(peer, UserTag(u16::MAX));
        self.open.range_mut(all).map(|(_, window)| window)
    }

    /// Takes a call that can go on, or whose time is over.
    fn take_due(&mut self, cx: &Context) -> Option<Waiting> {
        let is_due =
            |window: &&mut Window| window.next_deadline(cx).is_some_and(|due| due <= cx.now);
        let waiting = self.open.values_mut().find(is_due)?.waiting.pop_front()?;
        self.waiting_count -= 1;
        self.waiting_bytes -= waiting.size;
        Some(waiting)
    }
}

impl Coordinator {
    /// Whether a call is a peer's, and must wait for room in its window.
    #[inline]
    pub(super) fn is_window_full(&self, requester: Requester) -> bool {
        let open = &self.forwards.windows.open;
        let window = || {
            let call = self.forwards.peer_calls.get(&requester)?;
            open.get(&(call.from, call.user))
        };
        !open.is_empty() && window().is_some_and(Window::is_full)
    }

    pub(super) fn wait_for_window(
        &mut self,
        cx: &Context,
        incoming: IncomingCall,
        ack_policy: AckPolicy,
    ) {
        let call = &self.forwards.peer_calls[&incoming.requester];
        let (windows, waiting) =
            (&mut self.forwards.windows, Waiting::new(cx, incoming, ack_policy));
        windows.waiting_count += 1;
        windows.waiting_bytes += waiting.size;
        windows.open.entry((call.from, call.user)).or_default().waiting.push_back(waiting);
    }

    /// Frees the room of an answer, and of earlier ones: they were taken before it, or are lost.
    pub(crate) fn on_taken(&mut self, cx: &mut Context, from: NodeId, request: RequestId) {
        for window in self.forwards.windows.of_peer(from) {
            let at = window.sent.iter().position(|sent| sent.request == request);
            window.forget_first(at.map_or(0, |at| at + 1));
        }
        self.advance_windows(cx);
    }

    /// Gives up the calls of a peer that is out of reach: it could not be told that they have run.
    pub(super) fn close_windows(&mut self, peer: NodeId) {
        let windows = &mut self.forwards.windows;
        let closed: Vec<Waiting> =
            windows.of_peer(peer).flat_map(|window| std::mem::take(window).waiting).collect();
        windows.waiting_count -= closed.len();
        windows.waiting_bytes -= closed.iter().map(|waiting| waiting.size).sum::<usize>();
        closed.iter().for_each(|waiting| self.fail(waiting.incoming.requester, CallError::Busy));
    }

    /// Starts waiting calls for which there is room, and refuses those that have waited too long.
    pub(crate) fn advance_windows(&mut self, cx: &mut Context) {
        self.forwards.windows.open.retain(|_, window| {
            let lost = window.sent.iter().take_while(|sent| cx.due(sent.until) <= cx.now);
            window.forget_first(lost.count());
            !window.sent.is_empty() || !window.waiting.is_empty()
        });
        let mut work_end = cx.counts.elements + RELEASE_WORK_MAX;
        // An answer takes its room in the window only at the end of this event.
        while cx.counts.elements < work_end && self.replies_size < LONG_SIZE_MIN {
            work_end -= 1;
            let Some(waiting) = self.forwards.windows.take_due(cx) else { return };
            if self.end_wait(cx, waiting) {
                return;
            }
        }
    }

    /// Goes on with a call, or refuses it if it has waited too long. Returns whether it may be a
    /// transaction that the driver runs after this event, so that no other call should follow.
    pub(super) fn end_wait(&mut self, cx: &mut Context, waiting: Waiting) -> bool {
        let Waiting { mut incoming, ack_policy, hash, .. } = waiting;
        if cx.due(incoming.deadline) <= cx.now {
            self.fail(incoming.requester, CallError::Busy);
            return false;
        }
        incoming.read_at.take_if(|_| hash != leaf_hash(cx, incoming.shard, &incoming.call));
        let is_atomic = matches!(incoming.call.operation, Operation::Atomic { .. });
        self.resume(cx, incoming, ack_policy);
        is_atomic
    }
}

/// Tells an owner that a long answer of it has arrived.
pub(super) fn note_taken(cx: &mut Context, from: NodeId, request: RequestId, size: usize) {
    if size >= LONG_SIZE_MIN {
        cx.send(from, Message::Taken { request });
    }
}
