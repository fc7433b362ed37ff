//! Blocked clients: when they look at their keys again, and what other nodes are told of them.

use std::rc::Rc;
use std::time::Duration;

use api::{Call, KeyHash, ReadyKey, Wakes};
use causality::{Millis, NodeId};
use node::{Micros, WaitProgress};
use redis::{Blocked, ClientId, UnblockReason};
use wire::ClientMessage;

use super::Clients;
use super::client::Client;
use super::replies::Ticket;
use super::state::{State, Waiting};
use crate::mutation::Mutation;

/// The delay before a blocked client first rechecks its keys. This catches writes that were in
/// flight when it blocked.
const RETRY_FIRST: Duration = Duration::from_millis(20);
/// The delay of a recheck after a key has changed, so that an older waiter on another node can take
/// the element first. Clients add up to as much again, so that many do not look at once.
const RECHECK_DELAY_MS: u64 = 250;
/// The most keys that one message announces.
const ANNOUNCED_COUNT_MAX: usize = 512;
/// For how many of a blocked client's recheck intervals its announcement holds.
const LEASE_INTERVALS: u64 = 3;

impl Client {
    /// Retries a blocked command and returns its calls. Closes the connection instead if the user
    /// has lost the permission to run it.
    pub(crate) fn retry(&self, clients: &Clients) -> Option<(Ticket, Vec<Call>)> {
        let state = &mut *self.state.borrow_mut();
        if state.replies.blocked().is_some_and(|blocked| !state.session.may_resume(blocked)) {
            state.close();
            self.changed.notify();
            return None;
        }
        let (waiting, now) = (state.waiting.as_mut()?, clients.shared.platform.now());
        // If a retry is in flight and finds nothing, another one must follow.
        waiting.needs_retry = state.replies.blocked().is_none();
        if let Some(blocked) = state.replies.blocked() {
            waiting.retry_at = next_retry(clients, blocked);
            if let Some(until) = state.session.retry_paused_until(blocked, now) {
                waiting.retry_at = waiting.retry_at.min(Micros::from_millis(until));
                self.changed.notify();
                return None;
            }
        }
        state.replies.retry()
    }

    /// Brings a blocked client's next look at its keys forward.
    pub(super) fn recheck_soon(&self, now: Micros) {
        if let Some(waiting) = &mut self.state.borrow_mut().waiting {
            let delay =
                Duration::from_millis(RECHECK_DELAY_MS + self.id.serial() % RECHECK_DELAY_MS);
            waiting.retry_at = waiting.retry_at.min(now + delay);
            self.changed.notify();
        }
    }

    /// Has the client announced again if its next retry finds nothing.
    fn note_woken_by_peer(&self) {
        if let Some(waiting) = &mut self.state.borrow_mut().waiting {
            waiting.needs_announcement = true;
        }
    }

    /// Updates the hub when the client has blocked or unblocked.
    pub(super) fn track_blocking(&self, clients: &Clients) {
        let state = &mut *self.state.borrow_mut();
        if state.replies.is_cut_off() {
            // A command may block after its client has gone, and would then take wake-ups for ever.
            return state.replies.forget_blocked();
        }
        if state.replies.blocked().is_some() {
            if !self.arrived.borrow().unread().is_empty() {
                state.session.note_pipelined_wait();
            }
            if let Some(how) = state.waiting.and_then(|waiting| waiting.unblocked) {
                state.replies.unblock(how);
            }
        }
        match (state.replies.blocked(), &mut state.waiting) {
            (Some(blocked), None) => {
                state.waiting = Some(first_wait(clients));
                clients.hub.wait(self.id, blocked.keys(), blocked.since());
                clients.announce(self);
            }
            (Some(_), Some(waiting)) if waiting.needs_retry => {
                waiting.needs_retry = false;
                clients.hub.retry(self.id);
            }
            (Some(_), Some(waiting)) if waiting.needs_announcement => {
                *waiting = first_wait(clients);
                clients.announce(self);
            }
            // While a retry is in flight, the client keeps its place in the hub.
            (None, Some(_)) if !state.replies.is_in_rounds() => {
                state.waiting = None;
                state.session.note_active(clients.shared.platform.now());
                clients.hub.stop_waiting(self.id);
                state.end_wait(&clients.shared);
            }
            _ => {}
        }
    }

    /// When a blocked or paused client next retries or times out.
    pub(super) fn retry_at(&self) -> Option<Micros> {
        let state = self.state.borrow();
        if let Some(until) = state.paused_until {
            return Some(Micros::from_millis(until));
        }
        let (waiting, blocked) = (state.waiting?, state.replies.blocked()?);
        let until = blocked.until().map(Micros::from_millis);
        let retry_at = (!blocked.keys().is_empty()).then_some(waiting.retry_at);
        until.into_iter().chain(retry_at).min()
    }

    /// Whether a blocked command has yet to look at its keys, and no pause keeps it from that.
    fn has_last_attempt(&self, clients: &Clients) -> bool {
        let State { replies, session, .. } = &*self.state.borrow();
        let now = clients.shared.platform.now();
        let untried = replies.blocked().filter(|blocked| blocked.is_untried());
        untried.is_some_and(|blocked| session.retry_paused_until(blocked, now).is_none())
    }

    /// Retries a blocked command, or times it out.
    pub(super) fn retry_or_time_out(self: &Rc<Self>, clients: &Clients) {
        let until = self.state.borrow().replies.blocked().and_then(Blocked::until);
        let is_over = until.is_some_and(|until| until <= clients.shared.platform.now());
        if is_over && !self.has_last_attempt(clients) {
            self.unblock(UnblockReason::Timeout);
        } else if !is_over
            && clients.hub.is_queued(self.id)
            && let State { waiting: Some(waiting), replies, .. } = &mut *self.state.borrow_mut()
            && let Some(blocked) = replies.blocked()
        {
            // A retry could overtake clients that have waited longer.
            waiting.retry_at = next_retry(clients, blocked);
            clients.announce(self);
        } else if let Some((ticket, calls)) = self.retry(clients) {
            clients.announce(self);
            clients.ask(self, ticket, calls, clients.shared.platform.steady());
        }
        self.track_blocking(clients);
        self.flush();
    }
}

impl Clients {
    /// Updates the replica count of a client's `WAIT`, and unblocks the client if it is enough.
    pub(crate) fn count_replicas(&self, WaitProgress { session, wait, reached }: WaitProgress) {
        let Some(client) = self.connected.borrow().get(&ClientId(session.0)).cloned() else {
            return;
        };
        let state = client.state.borrow();
        let wanted = state.replies.blocked().and_then(Blocked::acks_wanted);
        if let Some(wanted) = wanted.filter(|_| state.wait == Some(wait)) {
            wanted.reached.set(reached);
            if reached >= wanted.count {
                self.hub.unblock(client.id);
            }
        }
    }

    /// Handles a peer's wake-up.
    pub(super) fn on_ready(&self, from: NodeId, ready: &ReadyKey) {
        let (me, now) = (self.view().me, self.shared.platform.now());
        let first = self.hub.first_waiter(&ready.0).filter(|_| ready.1 == Wakes::First);
        if let Some(client) = first.and_then(|id| self.connected.borrow().get(&id).cloned()) {
            if !self.shared.platform.is_mutated(Mutation::NotAnnouncedAgain) {
                client.note_woken_by_peer();
            }
            // It has only just queued behind others, so the wake-up may be for an earlier wait at
            // this node. If it is passed on in vain, the client's first look follows anyway.
            if client.state.borrow().replies.blocked().is_some_and(Blocked::is_untried) {
                return self.hub.feed(me, ready, now);
            }
        }
        if let Some(since) = self.hub.feed_from_peer(me, ready, now) {
            self.announce_to(Some(from), &[(KeyHash::of(&ready.0), since)]);
        }
    }

    /// Announces to the other nodes which keys a client is blocked on.
    pub(crate) fn announce(&self, client: &Client) {
        self.announce_to(None, &self.hub.awaited_by(client.id));
    }

    pub(super) fn announce_to(&self, to: Option<NodeId>, keys: &[(KeyHash, Millis)]) {
        let lease = Millis(LEASE_INTERVALS * self.hub.recheck_interval_ms(keys.len()));
        for keys in keys.chunks(ANNOUNCED_COUNT_MAX) {
            self.send_to_peers(to, &ClientMessage::Blocked { keys: keys.to_vec(), lease });
        }
    }
}

/// When a blocked client next looks at its keys unasked.
fn next_retry(clients: &Clients, blocked: &Blocked) -> Micros {
    let usual_ms = clients.hub.recheck_interval_ms(blocked.keys().len());
    let interval_ms = blocked.poll_ms().map_or(usual_ms, |poll_ms| poll_ms.min(usual_ms));
    clients.shared.platform.steady() + Duration::from_millis(interval_ms)
}

/// The state of a blocked client that is being announced to the other nodes.
fn first_wait(clients: &Clients) -> Waiting {
    let retry_at = clients.shared.platform.steady() + RETRY_FIRST;
    Waiting { retry_at, needs_retry: false, needs_announcement: false, unblocked: None }
}
