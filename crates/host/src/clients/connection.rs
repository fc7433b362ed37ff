//! One client connection: its task and its IO. Commands are started in [`super::parsing`].
//!
//! Bounds: no more is read while too many calls are open, too many bytes wait to be sent, or the
//! inbox is full; a request over its size, or over the connection's budget, ends the connection.
//!
//! Many libraries send a whole pipeline before they read a reply, and would then wait for ever. So
//! the input of a client that has stopped reading is buffered, as far as its budget goes.

use core::net::IpAddr;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use api::{Call, Outcome, SessionId};
use futures_lite::FutureExt as _;
use node::Micros;
use redis::{Account, ClientId, OverBudget, Push, Query, Session, UnblockReason};

use super::Clients;
use super::open_calls::Span;
use super::parsing::Input;
use super::queries;
use super::replies::{Replies, Ticket};
use super::state::{State, Unparsed, Waiting};
use crate::metadata::logins::LastLogin;
use crate::mutation::Mutation;
use crate::platform::{Socket, Timer, unless};
use crate::shared::Shared;
use crate::signal::Signal;
use crate::turns::slice::Slice;

/// The delay before a blocked client first rechecks its keys. This catches writes that were in
/// flight when it blocked.
const RETRY_FIRST: Duration = Duration::from_millis(20);
/// The delay of a recheck after a key has changed, so that an older waiter on another node can take
/// the element first. Clients add up to as much again, so that many do not look at once.
const RECHECK_DELAY_MS: u64 = 250;
/// How much is read beyond what can run now, so that a blocked client's disconnect is noticed.
const READ_AHEAD_SIZE_MAX: usize = 64 * 1024;
/// After this long without taking any output, a client counts as one that has stopped reading.
const STUCK_TIME: Duration = Duration::from_millis(50);
/// The memory that a client may hold before its login: enough for the longest password.
const ANONYMOUS_SIZE_MAX: usize = 48 * 1024;
/// The most writes to a socket at once. Output has several parts only with shared payloads.
const WRITES_COUNT_MAX: usize = 64;

const WITHDRAWN: &str = "TRYAGAIN the connection ended before its secret was checked";

/// A connected client, shared by its own task and the node's turns.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) id: ClientId,
    address: IpAddr,
    last_login: LastLogin,
    socket: Box<Socket>,
    pub(super) state: RefCell<State>,
    pub(super) arrived: RefCell<Input>,
    /// The client is in the queue whose commands run in the next turn.
    pub(super) is_queued: Cell<bool>,
    /// The client has stopped reading, perhaps because it cannot finish sending.
    is_stuck: Cell<bool>,
    /// Wakes the task: there is more to send, or reading may go on.
    changed: Rc<Signal>,
    pub(super) account: Account,
    /// Ends a wait for the throttle: the node closes the connection.
    closed: Signal,
}

/// What the task of a connection waits for.
struct Wants {
    is_reading: bool,
    is_writing: bool,
    may_get_stuck: bool,
}

/// What has woken the task of a connection.
enum Woken {
    Timer,
    Changed,
    Writable,
    Readable,
}

impl Client {
    pub(crate) fn new(id: ClientId, socket: Box<Socket>, clients: &Clients) -> io::Result<Self> {
        let Shared { config, metadata, platform, .. } = &*clients.shared;
        let ((peer, local), certified) = (socket.ends()?, socket.certified_user());
        let session = Session::new(id, peer, local, platform.now());
        let mut session = session.guarded(metadata.accounts.guard(), certified);
        session.enter(Rc::clone(&clients.hub));
        let changed = Rc::new(Signal::default());
        let signal = Rc::clone(&changed);
        let account = clients.shared.memory.open(ANONYMOUS_SIZE_MAX, move || signal.notify());
        session.charge_to(account.clone());
        let state = State {
            replies: Replies::new(session.timer(), &account, Rc::clone(platform)),
            session,
            has_ended: false,
            is_closing: false,
            waiting: None,
            wait: None,
            has_slow_request: false,
            used_fast_path: false,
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
            closed: Signal::default(),
        })
    }

    /// Serves the client until either side closes the connection.
    pub(crate) async fn run(self: &Rc<Self>, clients: &Clients) -> io::Result<()> {
        let (platform, mut timer) = (&*clients.shared.platform, Timer::default());
        while let Some(wants) = self.wants(clients) {
            if self.state.borrow().may_resume() {
                clients.queue(self);
            }
            let stuck_at = wants.may_get_stuck.then(|| platform.steady() + STUCK_TIME);
            let due = stuck_at.into_iter().chain(self.retry_at()).min();
            let woken = poll_fn(|context| match timer.poll(platform, due, context) {
                Poll::Ready(()) => Poll::Ready(Ok(Woken::Timer)),
                Poll::Pending => self.poll_wanted(&wants, context),
            });
            let may_resume = match woken.await? {
                Woken::Readable => {
                    if self.read(clients)? {
                        clients.shared.inbox.room().await;
                        clients.queue(self);
                    }
                    false
                }
                Woken::Writable => {
                    self.send()?;
                    self.has_unread()
                }
                Woken::Changed => self.has_unread() || self.has_ended(),
                Woken::Timer if due == stuck_at => {
                    self.is_stuck.set(true);
                    false
                }
                Woken::Timer => {
                    self.retry_or_time_out(clients);
                    clients.deliver();
                    self.has_unread()
                }
            };
            if may_resume && !self.account.is_evicted() {
                clients.shared.inbox.room().await;
                clients.resume(self);
                self.send()?;
            }
        }
        Ok(())
    }

    /// Input comes last: it can be ready for ever, and the others cannot.
    fn poll_wanted(&self, wants: &Wants, context: &mut Context<'_>) -> Poll<io::Result<Woken>> {
        if self.changed.poll(context).is_ready() {
            return Poll::Ready(Ok(Woken::Changed));
        }
        if wants.is_writing && self.socket.poll_writable(context)?.is_ready() {
            return Poll::Ready(Ok(Woken::Writable));
        }
        match wants.is_reading {
            true => self.socket.poll_readable(context).map_ok(|()| Woken::Readable),
            false => Poll::Pending,
        }
    }

    /// Frees what is held for a connection that has ended, and logs why if it was closed for that.
    pub(super) fn end(self: &Rc<Self>, clients: &Clients) {
        let (log, ClientId(id), address) = (&clients.shared.platform, self.id, self.address);
        if self.account.is_evicted() {
            log.info(format_args!("client {id} at {address} was closed: {}", OverBudget::All));
            if self.state.borrow().replies.is_empty() {
                let _ = self.socket.try_write(format!("-OOM {}\r\n", OverBudget::All).as_bytes());
            }
        } else if self.state.borrow().replies.is_cut_off() {
            log.info(format_args!("client {id} at {address} was closed: too many unread replies"));
        } else {
            // Commands that were received before the disconnect still run.
            clients.take_queued(self);
        }
        self.arrived.borrow_mut().discard();
        self.close();
        let state = &mut *self.state.borrow_mut();
        state.replies.cut_off();
        state.session.leave();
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
        state.replies.close(ticket, call, outcome, work);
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

    /// Queues a push message; [`Self::flush`] sends it. Closes the connection instead if the user
    /// has lost the permission to receive it.
    pub(crate) fn push(&self, push: &Push) {
        let state = &mut *self.state.borrow_mut();
        if !state.session.may_receive(push) {
            state.close();
            return;
        }
        let protocol = state.session.protocol();
        state.replies.push(push, protocol);
    }

    /// Retries a blocked command and returns its calls. Closes the connection instead if the user
    /// has lost the permission to run it.
    pub(crate) fn retry(&self, clients: &Clients) -> Option<(Ticket, Vec<Call>)> {
        let state = &mut *self.state.borrow_mut();
        if state.replies.blocked().is_some_and(|blocked| !state.session.may_resume(blocked)) {
            state.close();
            self.changed.notify();
            return None;
        }
        let waiting = state.waiting.as_mut()?;
        // If a retry is in flight and finds nothing, another one must follow.
        waiting.needs_retry = state.replies.blocked().is_none()
            && !clients.shared.platform.is_mutated(Mutation::WakeUpDuringRetryLost);
        if let Some(blocked) = state.replies.blocked() {
            waiting.retry_at = next_retry(clients, blocked);
        }
        state.replies.retry()
    }

    /// Brings a blocked client's next look at its keys forward.
    pub(super) fn recheck_soon(&self, now: Micros) {
        if let Some(waiting) = &mut self.state.borrow_mut().waiting {
            let delay = Duration::from_millis(RECHECK_DELAY_MS + self.id.0 % RECHECK_DELAY_MS);
            waiting.retry_at = waiting.retry_at.min(now + delay);
            self.changed.notify();
        }
    }

    /// Has the client announced again if its next retry finds nothing.
    pub(super) fn note_woken_by_peer(&self) {
        if let Some(waiting) = &mut self.state.borrow_mut().waiting {
            waiting.needs_announcement = true;
        }
    }

    pub(crate) fn unblock(&self, how: UnblockReason) {
        self.state.borrow_mut().replies.unblock(how);
    }

    /// Updates the hub when the client has blocked or unblocked.
    pub(super) fn track_blocking(&self, clients: &Clients) {
        let state = &mut *self.state.borrow_mut();
        if state.replies.is_cut_off() {
            // A command may block after its client has gone, and would then take wake-ups for ever.
            return state.replies.forget_blocked();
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
                clients.hub.stop_waiting(self.id);
                state.end_wait(clients);
            }
            _ => {}
        }
    }

    /// When a blocked or paused client next retries or times out.
    fn retry_at(&self) -> Option<Micros> {
        let state = self.state.borrow();
        if let Some(until) = state.paused_until {
            return Some(Micros::from_millis(until));
        }
        let (waiting, blocked) = (state.waiting?, state.replies.blocked()?);
        let until = blocked.until().map(Micros::from_millis);
        let retry_at = (!blocked.keys().is_empty()).then_some(waiting.retry_at);
        until.into_iter().chain(retry_at).min()
    }

    /// Retries a blocked command, or times it out.
    fn retry_or_time_out(self: &Rc<Self>, clients: &Clients) {
        let until = self.state.borrow().replies.blocked().and_then(redis::Blocked::until);
        if until.is_some_and(|until| until <= clients.shared.platform.now()) {
            self.unblock(UnblockReason::Timeout);
        } else if clients.hub.is_queued(self.id)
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

    fn has_ended(&self) -> bool {
        self.state.borrow().has_ended
    }

    fn has_unread(&self) -> bool {
        !self.arrived.borrow().unread().is_empty()
    }

    /// What to wait for; `None` if the connection is done.
    fn wants(&self, clients: &Clients) -> Option<Wants> {
        let unread = self.arrived.borrow().unread().len();
        let state = &mut *self.state.borrow_mut();
        let has_unsent = self.socket.has_unsent();
        let is_waiting = state.replies.blocked().is_some();
        // A blocked command must not pop an element for a client that has disconnected.
        let is_cut_off = state.replies.is_cut_off() || self.account.is_evicted();
        let stays = clients.shared.platform.is_mutated(Mutation::BlockedAfterHangUp);
        let is_gone = is_cut_off || is_waiting && state.has_ended && !stays;
        let is_answered = state.replies.is_empty() && !state.has_slow_request;
        let is_done = state.is_closing && is_answered && !has_unsent || is_gone;
        let is_suspended = is_waiting || state.paused_until.is_some();
        let is_behind = is_suspended || state.unparsed != Unparsed::Nothing || self.is_queued.get();
        let may_read_ahead = unread == 0 || unread < READ_AHEAD_SIZE_MAX && state.is_known();
        let may_read = (is_suspended || state.may_take()) && (!is_behind || may_read_ahead);
        let is_writing = has_unsent || !state.replies.output().is_empty();
        let is_held_up = is_writing && !may_read && state.is_known() && !state.is_closing;
        let is_reading = (may_read || is_held_up && self.is_stuck.get()) && !state.has_ended;
        let may_get_stuck = is_held_up && !self.is_stuck.get();
        state.is_listening = is_reading && !is_writing && !is_waiting;
        (!is_done).then_some(Wants { is_reading, is_writing, may_get_stuck })
    }

    /// Reads once; false if the read would block.
    fn read(&self, clients: &Clients) -> io::Result<bool> {
        if clients.shared.inbox.has_stalled() && self.socket.is_abandoned() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        let arrived = &mut *self.arrived.borrow_mut();
        let is_known = self.state.borrow().is_known();
        if let Err(error) = arrived.reserve(clients, is_known) {
            arrived.discard();
            let state = &mut *self.state.borrow_mut();
            state.refuse_input(error);
            if self.is_stuck.get() {
                state.replies.cut_off();
            }
            return Ok(false);
        }
        match self.socket.try_read_buf(&mut arrived.input) {
            Ok(count) => {
                self.state.borrow_mut().has_ended = count == 0;
                Ok(true)
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                arrived.release(clients);
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Writes the ready output, as far as the socket takes it.
    fn send(&self) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        if state.replies.output().is_empty() {
            return self.socket.flush();
        }
        for _ in 0..WRITES_COUNT_MAX {
            let size = state.replies.output().len();
            let count = match self.socket.try_write(state.replies.output()) {
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            };
            state.replies.sent(count);
            self.is_stuck.set(false);
            if count < size || state.replies.output().is_empty() {
                break;
            }
        }
        Ok(())
    }

    /// Runs a slow request of `size` bytes in its own task, and writes the reply when it completes.
    pub(super) fn spawn_slow_request(
        self: &Rc<Self>,
        clients: &Clients,
        (query, size): (Query, usize),
    ) -> Result<(), OverBudget> {
        let mut charge = self.account.charge();
        charge.resize(size)?;
        let (client, shared) = (Rc::clone(self), Rc::clone(&clients.shared));
        clients.shared.platform.spawn(Box::pin(async move {
            // An attempt that waits for the throttle must not outlast its connection.
            let is_throttled = matches!(query, Query::Login { .. } | Query::Members(_));
            let sender = (client.address, &client.last_login);
            let answer = queries::answer_later(&shared, sender, query);
            let ended = client.socket.abandoned(&*shared.platform).or(client.closed.notified());
            let answer = match is_throttled {
                true => unless(answer, ended).await.unwrap_or_else(|| Err(WITHDRAWN.into())),
                false => answer.await,
            };
            {
                let State { session, replies, has_slow_request, .. } =
                    &mut *client.state.borrow_mut();
                replies
                    .write(|writer| queries::write_answer(answer, session, shared.now(), writer));
                *has_slow_request = false;
            }
            drop(charge);
            client.flush();
        }));
        Ok(())
    }
}

/// When a blocked client next looks at its keys unasked.
fn next_retry(clients: &Clients, blocked: &redis::Blocked) -> Micros {
    clients.shared.platform.steady()
        + Duration::from_millis(clients.hub.recheck_interval_ms(blocked.keys().len()))
}

/// The state of a blocked client that is being announced to the other nodes.
fn first_wait(clients: &Clients) -> Waiting {
    let retry_at = clients.shared.platform.steady() + RETRY_FIRST;
    Waiting { retry_at, needs_retry: false, needs_announcement: false }
}
