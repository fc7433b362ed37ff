//! Flow control for the answers to forwarded calls.
//!
//! A short call can have a long answer, which is charged to its client only at that client's node.
//! So each user at each peer has a *window*: while it is full of answers that the peer has not
//! taken yet, the user's calls from there wait, and do not run. That bounds what a user can make
//! this node hold, and how much stands on the link before the answers of others.

use std::collections::VecDeque;

use api::UserTag;
use causality::{Instant, NodeId};
use sorted::VecMap;
use wire::RequestId;

use super::Forwards;
use crate::calls::envelope::LONG_SIZE_MIN;
use crate::context::Context;
use crate::event::Requester;

/// A window is full at this many bytes. The answer that fills it may be of any size.
const WINDOW_SIZE: usize = 8 << 20;

/// The windows that are not empty.
#[derive(Debug, Default)]
pub(crate) struct Windows {
    open: VecMap<(NodeId, UserTag), Window>,
}

#[derive(Debug, Default)]
struct Window {
    sent: VecDeque<Sent>,
    size: usize,
    waiting: VecDeque<RequestId>,
}

/// An answer on its way.
#[derive(Debug)]
struct Sent {
    request: RequestId,
    size: usize,
    /// Then it counts as lost.
    until: Instant,
}

impl Window {
    const fn is_full(&self) -> bool {
        self.size >= WINDOW_SIZE
    }

    fn forget_first(&mut self, count: usize) {
        self.size -= self.sent.drain(..count).map(|sent| sent.size).sum::<usize>();
    }

    /// When its first waiting call can go on.
    fn next_deadline(&self, cx: &Context) -> Option<Instant> {
        self.waiting.front()?;
        let oldest = self.sent.front().filter(|_| self.is_full());
        Some(oldest.map_or(Instant(0), |sent| cx.due(sent.until)))
    }
}

impl Windows {
    pub(crate) fn next_deadline(&self, cx: &Context) -> Option<Instant> {
        self.open.values().filter_map(|window| window.next_deadline(cx)).min()
    }

    pub(crate) fn note_sent(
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

    /// Frees the room of an answer, and of earlier ones: they were taken before it, or are lost.
    pub(crate) fn on_taken(&mut self, from: NodeId, request: RequestId) {
        for window in self.of_peer(from) {
            let at = window.sent.iter().position(|sent| sent.request == request);
            window.forget_first(at.map_or(0, |at| at + 1));
        }
    }

    /// Frees the room of the answers that have been on their way for too long.
    pub(crate) fn forget_lost(&mut self, cx: &Context) {
        self.open.retain(|_, window| {
            let lost = window.sent.iter().take_while(|sent| cx.due(sent.until) <= cx.now);
            window.forget_first(lost.count());
            !window.sent.is_empty() || !window.waiting.is_empty()
        });
    }

    pub(crate) fn close(&mut self, peer: NodeId) {
        self.open.retain(|(of, _), _| *of != peer);
    }

    /// Takes a call for which there is room.
    pub(crate) fn take_due(&mut self, cx: &Context) -> Option<RequestId> {
        let is_due =
            |window: &&mut Window| window.next_deadline(cx).is_some_and(|due| due <= cx.now);
        self.open.values_mut().find(is_due)?.waiting.pop_front()
    }
}

impl Forwards {
    /// Whether a call is a peer's, and must wait for room in its window.
    #[inline]
    pub(crate) fn is_window_full(&self, requester: Requester) -> bool {
        let window = || {
            let call = self.peer_calls.get(&requester)?;
            self.windows.open.get(&(call.from, call.user))
        };
        !self.windows.open.is_empty() && window().is_some_and(Window::is_full)
    }

    /// Has a peer's call, which is queued under an id, wait for room in its window.
    pub(crate) fn await_window(&mut self, requester: Requester, id: RequestId) {
        let call = &self.peer_calls[&requester];
        self.windows.open.entry((call.from, call.user)).or_default().waiting.push_back(id);
    }
}
