//! A connected client: what its own task and the turns share, and how its output is sent.

use core::net::IpAddr;
use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;

use api::{Call, Outcome, PortRole, SessionId, UserTag};
use node::{Confirmation, Micros};
use redis::{Account, ClientHub, ClientId, Push, Session, UnblockReason};

use super::input::Input;
use super::replies::{Replies, Ticket};
use super::span::Span;
use super::state::{State, Unparsed};
use crate::metadata::logins::LastLogin;
use crate::platform::Socket;
use crate::shared::Shared;
use crate::signal::Signal;
use crate::turns::slice::Slice;

/// The memory that a client may hold before its login: enough for the longest password.
const ANONYMOUS_SIZE_MAX: usize = 48 * 1024;

/// The most writes to a socket at once. Output has several parts only with shared payloads.
const WRITES_COUNT_MAX: usize = 64;

/// A connected client, shared by its own task and the node's turns.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) id: ClientId,
    pub(super) address: IpAddr,
    pub(super) last_login: LastLogin,
    pub(super) socket: Box<Socket>,
    pub(super) state: RefCell<State>,
    pub(super) arrived: RefCell<Input>,
    /// The client is in the queue whose commands run in the next turn.
    pub(super) is_queued: Cell<bool>,
    /// The client has stopped reading, perhaps because it cannot finish sending.
    pub(super) is_stuck: Cell<bool>,
    /// Wakes the task: there is more to send, or reading may go on.
    pub(super) changed: Rc<Signal>,
    pub(super) account: Account,
    /// In whose turn its calls run. It changes only while none is open, or they could overtake.
    pub(super) user: Cell<UserTag>,
    /// Ends a wait for the throttle: the node closes the connection.
    pub(super) closed: Signal,
}

impl Client {
    pub(crate) fn new(
        id: ClientId,
        socket: Box<Socket>,
        role: PortRole,
        shared: &Shared,
        hub: &Rc<ClientHub>,
    ) -> io::Result<Self> {
        let Shared { config, metadata, platform, .. } = shared;
        let ((peer, local), certified) = (socket.ends()?, socket.certified_user());
        let session = Session::new(id, peer, local, platform.now()).at_port(role);
        let mut session = session.guarded(metadata.accounts.guard(), certified);
        session.enter(Rc::clone(hub));
        let changed = Rc::new(Signal::default());
        let signal = Rc::clone(&changed);
        let account = shared.memory.open(ANONYMOUS_SIZE_MAX, move || signal.notify());
        session.charge_to(account.clone());
        let timing = (session.timer(), Rc::clone(&shared.requests));
        let state = State {
            replies: Replies::new(timing, &account, Rc::clone(platform)),
            session,
            has_ended: false,
            is_closing: false,
            is_killed: false,
            is_dismissed: false,
            is_congested: Rc::clone(&shared.is_congested),
            waiting: None,
            wait: None,
            has_slow_request: false,
            ran_directly: false,
            unbundled_rounds: 0,
            is_listening: false,
            paused_until: None,
            unparsed: Unparsed::Nothing,
        };
        Ok(Self {
            id,
            address: socket.address(),
            last_login: LastLogin::default(),
            socket,
            state: RefCell::new(state),
            arrived: RefCell::new(Input::new(config.request_size_max, &account)),
            is_queued: Cell::new(false),
            is_stuck: Cell::new(false),
            changed,
            account,
            user: Cell::default(),
            closed: Signal::default(),
        })
    }

    /// Stores a call's outcome; [`Self::flush`] sends the reply. Returns the next round's calls.
    pub(crate) fn answer(
        &self,
        ticket: Ticket,
        call: usize,
        outcome: Outcome,
        (work, slice): (Span, Slice<'_>),
    ) -> Option<(Ticket, Vec<Call>)> {
        let state = &mut *self.state.borrow_mut();
        if state.replies.is_forwarding() {
            let returned = state.replies.close_segment(&state.session, ticket, outcome, work);
            if !returned.is_empty() && !state.is_closing {
                self.arrived.borrow_mut().put_back(&returned);
                state.unparsed = Unparsed::NoRoom;
                state.pause_forwarding();
            }
        } else {
            state.replies.close(ticket, call, outcome, work);
        }
        state.settle(slice)
    }

    /// Like [`Self::answer`], for the writes that have joined a unit.
    pub(super) fn confirm(
        &self,
        confirmation: &Confirmation,
        now: Micros,
        slice: Slice<'_>,
    ) -> Option<(Ticket, Vec<Call>)> {
        let state = &mut *self.state.borrow_mut();
        state.replies.confirm(confirmation, now);
        state.settle(slice)
    }

    /// Releases the replies held for a turn; [`Self::flush`] sends them.
    pub(super) fn release(&self, turn: u64) {
        self.state.borrow_mut().replies.release(turn);
    }

    /// Records that fallback nodes took part in an outcome.
    pub(crate) fn note_sloppy(&self) {
        self.state.borrow_mut().session.note_sloppy();
    }

    /// Sends ready output, and wakes the task if work remains.
    pub(crate) fn flush(&self) {
        // The task handles a broken connection.
        let is_broken = self.send().is_err();
        if is_broken || !self.only_awaits_input() {
            self.changed.notify();
        }
    }

    /// Whether the task only waits for input, so that it need not be woken.
    fn only_awaits_input(&self) -> bool {
        let state = self.state.borrow();
        let is_sent = state.replies.output().is_empty() && !self.socket.has_unsent();
        let is_parsed = state.unparsed == Unparsed::Nothing;
        let is_ready = state.may_take() && state.waiting.is_none();
        state.is_listening && is_sent && is_ready && is_parsed && !state.has_ended
    }

    /// Returns the id of the client's session in the node.
    pub(crate) fn session(&self) -> SessionId {
        self.state.borrow().session.session_id()
    }

    /// Wakes the task after `CLIENT PAUSE` has ended.
    pub(crate) fn resume(&self) {
        self.changed.notify();
    }

    /// Whether the client still has to authenticate.
    pub(crate) fn is_unauthenticated(&self) -> bool {
        let state = self.state.borrow();
        !state.is_closing && !state.is_known()
    }

    /// Stops accepting commands. The connection closes once the open ones are answered.
    pub(crate) fn close(&self) {
        self.state.borrow_mut().close();
        self.closed.notify();
        self.changed.notify();
    }

    /// As [`Self::close`], but does not wait for a client that has stopped reading.
    pub(crate) fn kill(&self) {
        self.state.borrow_mut().is_killed = true;
        self.close();
    }

    /// Queues a push message; [`Self::flush`] sends it. Closes the connection instead if the user
    /// has lost the permission to receive it.
    pub(crate) fn push(&self, push: &Push) {
        let state = &mut *self.state.borrow_mut();
        if !state.session.may_receive(push) {
            state.is_killed = true;
            state.close();
            return;
        }
        if !state.session.is_hidden(push) {
            let protocol = state.session.protocol();
            state.replies.push(push, protocol);
        }
    }

    pub(crate) fn unblock(&self, how: UnblockReason) {
        let State { replies, waiting, .. } = &mut *self.state.borrow_mut();
        match waiting {
            Some(waiting) if replies.blocked().is_none() => waiting.unblocked = Some(how),
            _ => replies.unblock(how),
        }
    }

    /// Writes the ready output, as far as the socket takes it.
    pub(super) fn send(&self) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        if state.replies.output().is_empty() {
            return self.socket.flush();
        }
        // A client that is woken by the reply could send its next command before the close.
        if state.is_dismissed && state.is_closing {
            self.socket.cork();
        }
        for _ in 0..WRITES_COUNT_MAX {
            let size = state.replies.output().len();
            let count = match self.socket.try_write(state.replies.output()) {
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            };
            state.replies.sent(count);
            state.session.hub().traffic.output.note(count);
            self.is_stuck.set(false);
            if count < size || state.replies.output().is_empty() {
                break;
            }
        }
        Ok(())
    }
}
