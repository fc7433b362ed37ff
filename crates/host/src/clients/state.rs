//! The state of one client connection.

use std::cell::Cell;
use std::rc::Rc;

use api::Call;
use cells::Keyspace;
use node::Micros;
use redis::{OverBudget, Session, UnblockReason};
use resp::{ProtocolError, Trust};

use super::replies::{Replies, Ticket};
use crate::shared::Shared;
use crate::turns::slice::Slice;

/// Before its login, a client with this many bytes of unread replies is served no further.
const ANONYMOUS_OUTPUT_SIZE_MAX: usize = 4096;

/// After a segment has cost a round trip in vain, so many rounds of commands go as calls.
const UNBUNDLED_ROUNDS: u8 = 16;

/// The state of one client, shared by its task and the node's turns.
#[derive(Debug)]
pub(super) struct State {
    pub(super) session: Session,
    pub(super) replies: Replies,
    /// The client has closed its sending side. Commands already received still run.
    pub(super) has_ended: bool,
    /// No more commands are accepted. Open commands are still answered.
    pub(super) is_closing: bool,
    /// It is being closed against the client's will, so replies that are not read are dropped.
    pub(super) is_killed: bool,
    /// The node is about to stop: the connection ends right behind its next reply.
    pub(super) is_dismissed: bool,
    /// Whether the node is congested. A connection that waits for that is woken by its own replies.
    pub(super) is_congested: Rc<Cell<bool>>,
    pub(super) waiting: Option<Waiting>,
    /// The id under which the node counts replicas for this client's `WAIT`.
    pub(super) wait: Option<u64>,
    /// A slow request, such as a login, is pending, and no later command may begin.
    pub(super) has_slow_request: bool,
    /// The last command on data ran in place, without going through the inbox.
    pub(super) ran_directly: bool,
    /// How many more times its commands are forwarded as calls, not in segments.
    pub(super) unbundled_rounds: u8,
    /// The connection's task waits only for the next command.
    pub(super) is_listening: bool,
    /// The next command waits until this instant, because of `CLIENT PAUSE`.
    pub(super) paused_until: Option<causality::Instant>,
    /// Input that is not processed yet.
    pub(super) unparsed: Unparsed,
}

/// What remains in a client's input buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unparsed {
    /// No complete command.
    Nothing,
    /// Possibly commands, left unparsed because the connection could not accept more.
    NoRoom,
    /// Commands that wait for earlier replies, or for the end of `CLIENT PAUSE`.
    Deferred,
}

/// A blocked client, from the first check of its keys to its reply.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waiting {
    pub(super) retry_at: Micros,
    /// A wake-up arrived during a check of the keys, so another check must follow.
    pub(super) needs_retry: bool,
    /// A peer has woken the client, and no longer knows that it waits.
    pub(super) needs_announcement: bool,
    /// It was unblocked while a retry was in flight. That holds unless the retry finds something.
    pub(super) unblocked: Option<UnblockReason>,
}

impl State {
    /// Selects the input limits: an unauthenticated client gets little memory.
    pub(super) fn trust(&self) -> Trust {
        if self.is_known() { Trust::Authenticated } else { Trust::Unauthenticated }
    }

    /// Whether the client has logged in, or needs no login.
    pub(super) fn is_known(&self) -> bool {
        self.session.user().is_some()
    }

    /// Tells a client that its input is over its budget, and closes the connection.
    pub(super) fn refuse_input(&mut self, error: OverBudget) {
        self.close();
        self.replies.write(|writer| writer.error_fmt(format_args!("OOM {error}")));
    }

    /// Replies with a protocol error, and closes the connection.
    pub(super) fn refuse(&mut self, error: ProtocolError) {
        self.replies.write(|writer| writer.protocol_error(error));
        self.is_closing = true;
    }

    pub(super) fn close(&mut self) {
        self.is_closing = true;
        self.replies.forget_blocked();
    }

    pub(super) const fn pause_forwarding(&mut self) {
        self.unbundled_rounds = UNBUNDLED_ROUNDS;
    }

    /// Takes no more commands if the node is about to stop, and the client is at a good point.
    pub(super) fn close_if_dismissed(&mut self, unread: &[u8]) {
        self.is_closing |=
            self.is_dismissed && unread.is_empty() && self.session.is_between_requests();
    }

    /// Writes the replies that are complete; see [`Replies::settle`].
    pub(super) fn settle(&mut self, slice: Slice<'_>) -> Option<(Ticket, Vec<Call>)> {
        let next = self.replies.settle(slice);
        self.is_closing |= self.replies.is_lost;
        next
    }

    /// Stops counting replicas for a `WAIT` that is answered.
    pub(super) fn end_wait(&mut self, shared: &Shared) {
        if self.wait.take().is_some() {
            shared.node.borrow_mut().end_wait(self.session.session_id());
        }
    }

    /// Whether unparsed commands can now be accepted.
    pub(super) fn may_resume(&self) -> bool {
        self.unparsed == Unparsed::NoRoom && self.may_take()
    }

    pub(super) fn may_take(&self) -> bool {
        self.replies.has_room()
            && !self.replies.is_in_rounds()
            && !self.is_closing
            && (!self.is_congested.get() || self.replies.is_settled())
            && !self.has_slow_request
            && (self.replies.unsent_size() < ANONYMOUS_OUTPUT_SIZE_MAX || self.is_known())
    }

    /// The keyspace of the next commands, if they are likely to run at once. Others are
    /// prefetched from the inbox.
    pub(super) fn prefetched_in(&self) -> Option<Keyspace> {
        self.ran_directly.then(|| self.session.keyspace())
    }
}
