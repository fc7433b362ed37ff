//! The node's turns: handle all input, write to the store, send all output.
//!
//! ```text
//! wait -> take commands -> handle each event -> write the store's turn -> send flushed output
//!                                                     flush elsewhere -^
//! ```
//!
//! Invariants: nothing is acknowledged before the store has the data it depends on, as durably as
//! the flush policy requires; when the store fails, no held output is sent and the node stops. A
//! full disk stalls the node but does not stop it. No turn waits for a flush of the log: that runs
//! on another thread, one at a time, and serves all turns before it.

pub(crate) mod caller;
mod held;
pub(crate) mod inbox;
mod profile;

use std::cell::{Cell, RefCell};
use std::future::{poll_fn, ready};
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use causality::{Instant, NodeId};
use node::{Event, Micros, Node, Outbox};
use storage::{FlushResult, GroupCommit, PendingFlush, StoreError};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::sleep;
use wire::Message;

use crate::admin::peer_queries::PeerQueries;
use crate::clients::view;
use crate::clients::{Clients, Served};
use crate::clock::{self, stall};
use crate::config::Config;
use crate::disk::identity::Identity;
use crate::disk::saved_time;
use crate::disk::store::{Store, Upkeep};
use crate::http::Http;
use crate::log::Log;
use crate::peers::Peers;
use crate::serve::ServeError;
use crate::turns::caller::{Answered, Caller};
use crate::turns::inbox::{Arrivals, Inbox};
use held::Held;
use profile::Phase;
pub(crate) use profile::Profile;

/// Events of one turn: enough to share a write, few enough to answer soon.
const EVENTS_COUNT_MAX: usize = 4096;
/// The time slice of a turn. Remaining input waits for the next one.
const TURN_MICROS: u64 = 1_000;
/// How many events are prefetched at once.
const PREFETCH_COUNT: usize = 16;
/// No more input is taken once this many messages and replies wait for a flush.
const HELD_COUNT_MAX: usize = 65_536;
/// Background work starts after this much idle time.
const REST: Duration = Duration::from_millis(1);
/// The pause before a write to a full disk is retried.
const FULL_PAUSE: Duration = Duration::from_millis(200);

/// A completed flush.
#[derive(Debug)]
struct Flushed {
    ended: FlushResult,
    took: Duration,
}

/// The event loop of a node.
#[derive(Debug)]
pub(crate) struct Turns {
    pub(crate) node: Rc<RefCell<Node<Store>>>,
    pub(crate) inbox: Rc<Inbox>,
    pub(crate) clients: Rc<Clients>,
    pub(crate) http: Rc<Http>,
    caller: Rc<Caller>,
    pub(crate) peers: Rc<Peers>,
    pub(crate) peer_queries: Rc<PeerQueries>,
    identity: Rc<RefCell<Identity>>,
    config: Config,
    profile: Rc<Profile>,
    /// The versions of the members and primaries last applied to clients and links.
    followed_versions: Cell<(u64, u64)>,
    /// A link or a member's liveness has changed since the clients' view was built.
    is_view_stale: Cell<bool>,
    upkeep: RefCell<Upkeep>,
    held: RefCell<Held<(Outbox, Served)>>,
    flushing: RefCell<Option<JoinHandle<Flushed>>>,
    /// The group commit delay.
    pace: Cell<GroupCommit>,
    /// The last turn could not be written, because the disk is full.
    is_disk_full: Cell<bool>,
    /// Held output depends on a checkpoint that is not written yet.
    owes_checkpoint: Cell<bool>,
    /// A write stall: the memtable must be written to tables first.
    is_write_stalled: Cell<bool>,
    /// The buffers of a finished turn, for reuse.
    spare: RefCell<(Arrivals, Outbox)>,
    log: Log,
}

impl Turns {
    /// Connects a node to its clients and peers.
    pub(crate) fn new(
        inbox: Rc<Inbox>,
        clients: Rc<Clients>,
        http: Rc<Http>,
        caller: Rc<Caller>,
        peer_queries: Rc<PeerQueries>,
        identity: Rc<RefCell<Identity>>,
    ) -> Self {
        let shared = peer_queries.shared();
        let (node, peers) = (Rc::clone(&shared.node), Rc::clone(&shared.peers));
        let (config, profile) = (shared.config.clone(), Rc::clone(&shared.profile));
        let log = config.log;
        Self {
            node,
            inbox,
            clients,
            http,
            caller,
            peers,
            peer_queries,
            identity,
            config,
            profile,
            followed_versions: Cell::default(),
            is_view_stale: Cell::new(false),
            upkeep: RefCell::new(Upkeep::new(log)),
            held: RefCell::new(Held::new(HELD_COUNT_MAX)),
            flushing: RefCell::new(None),
            pace: Cell::default(),
            is_disk_full: Cell::new(false),
            owes_checkpoint: Cell::new(false),
            is_write_stalled: Cell::new(false),
            spare: RefCell::default(),
            log,
        }
    }

    /// Runs turn after turn; ends only when the store fails.
    pub(crate) async fn run(&self) -> ServeError {
        loop {
            let (may_take, is_serving) = (self.may_take(), !self.node.borrow().is_starting());
            let deadline = self.node.borrow().next_deadline().filter(|_| may_take);
            let (mut flushed, mut is_idle) = (None, false);
            stall::sleep_begins(deadline);
            tokio::select! {
                () = self.inbox.arrived(), if may_take => {}
                () = self.clients.input_arrived(), if is_serving => {}
                () = self.clients.held_replies.used() => {}
                one = self.flush_ended() => flushed = Some(one),
                () = ready(()), if self.clients.has_running_transaction() => {}
                () = sleep(self.rest()), if self.has_work() => is_idle = true,
                () = sleep(clock::until(deadline.unwrap_or_default())), if deadline.is_some() => {}
                () = sleep(FULL_PAUSE), if self.is_disk_full.get() => {}
            }
            stall::sleep_ended();
            self.profile.begin();
            if let Err(error) = self.turn(deadline, flushed) {
                return error;
            }
            self.maintain_store(&mut self.node.borrow_mut(), is_idle);
            self.profile.end_phase(Phase::Upkeep);
            self.profile.end();
            // Yield to the socket tasks. Without pending work, the `select!` above yields anyway,
            // which saves a system call.
            if !self.inbox.is_empty()
                || self.clients.has_input()
                || self.clients.has_running_transaction()
            {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Whether the node may take more input; false under backpressure.
    fn may_take(&self) -> bool {
        !self.is_disk_full.get() && !self.held.borrow().is_full() && !self.is_write_stalled.get()
    }

    /// Whether there is work in the background. Under backpressure the node takes no events, not
    /// even timers, so nothing else would wake it.
    fn has_work(&self) -> bool {
        self.is_write_stalled.get() || self.upkeep.borrow().is_more()
    }

    /// The idle time before background work runs.
    fn rest(&self) -> Duration {
        if self.is_write_stalled.get() { Duration::ZERO } else { REST }
    }

    /// Waits for the end of the flush that is under way; for ever when there is none.
    async fn flush_ended(&self) -> Flushed {
        let ended = poll_fn(|context| {
            let mut flushing = self.flushing.borrow_mut();
            let Some(handle) = &mut *flushing else { return Poll::Pending };
            let ended = Pin::new(handle).poll(context);
            if ended.is_ready() {
                *flushing = None;
            }
            ended
        });
        ended.await.expect("a flush does not panic, and nobody aborts it")
    }

    fn turn(&self, deadline: Option<Instant>, flushed: Option<Flushed>) -> Result<(), ServeError> {
        let now = clock::now();
        self.node.borrow_mut().set_steady_time(clock::steady());
        // Commands need cluster time, which a starting node does not know yet.
        if !self.node.borrow().is_starting() {
            self.clients.take_commands(Micros(clock::steady().0 + TURN_MICROS));
        }
        self.profile.end_phase(Phase::Commands);
        let mut node = self.node.borrow_mut();
        if let Some(Flushed { ended, took }) = flushed {
            let mut pace = self.pace.get();
            pace.ended(took, self.held.borrow().count());
            self.pace.set(pace);
            node.store_mut().end_flush(ended)?;
        }
        self.clients.send_invalidations(&mut node, now, None);
        let served = self.clients.held_replies.begin_turn();
        let ((mut arrivals, mut out), mut described) = (self.spare.take(), Vec::new());
        if self.may_take() {
            self.inbox.take(EVENTS_COUNT_MAX, &mut arrivals);
            let mut events = arrivals.drain(..);
            let until = Micros(clock::steady().0 + TURN_MICROS);
            while !events.as_slice().is_empty() {
                if clock::steady() >= until || node.store_mut().is_write_stalled() {
                    self.inbox.put_back(events.by_ref());
                    break;
                }
                node.prefetch(
                    events.as_slice().iter().take(PREFETCH_COUNT).map(|(_, event)| event),
                );
                let next = events.by_ref().take(PREFETCH_COUNT);
                described.extend(self.handle_events(&mut node, (now, until), next, &mut out));
            }
            drop(events);
            self.profile.end_phase(Phase::Events);
            if deadline.is_some_and(|deadline| deadline <= now) {
                node.set_wall_clock(now, clock::wall());
                self.handle_event(&mut node, now, Event::Woken, &mut out);
                if view::has_stale_liveness(&self.clients.view(), |id| node.liveness(id)) {
                    self.is_view_stale.set(true);
                }
                self.profile.end_phase(Phase::Rounds);
            }
        }
        if self.clients.has_running_transaction() {
            self.clients.run_transactions(&mut node, now, Vec::new(), &mut out);
        }
        self.clients.send_invalidations(&mut node, now, None);
        if node.has_ready_calls() && self.inbox.is_empty() {
            self.inbox.push(Event::Woken);
        }
        arrivals.shrink_to(EVENTS_COUNT_MAX);
        self.spare.borrow_mut().0 = arrivals;
        self.persist_notes(&mut out)?;
        let notes_count = out.waits.len() + out.answered.len();
        let outputs_count =
            out.sends.len() + out.replies.len() + notes_count + served.replies_count();
        self.send_ahead(&node, now, &mut out);
        self.write(&mut node, now, outputs_count)?;
        self.profile.end_phase(Phase::Writing);
        let flushed = self.hold(node.store_mut(), outputs_count, (out, served));
        self.clients.held_replies.end_turn(self.is_flushed(node.store_mut()), self.may_take());
        self.follow_members(&node);
        // The recipients may borrow the node.
        drop(node);
        self.send_outputs(flushed);
        described.into_iter().for_each(|(from, message)| self.peer_queries.take(from, message));
        self.profile.end_phase(Phase::Sending);
        Ok(())
    }

    /// Logs the node's notices, saves its incarnation and time, and records a due checkpoint.
    fn persist_notes(&self, out: &mut Outbox) -> Result<(), ServeError> {
        std::mem::take(&mut out.notices).into_iter().for_each(|notice| self.log.warn(notice));
        if let Some(incarnation) = out.incarnation {
            self.identity.borrow_mut().set_incarnation(incarnation)?;
            self.peers.set_incarnation(incarnation);
        }
        if let Some(kept) = out.saved_time
            && let Err(error) = saved_time::write(&self.config.data, kept)
        {
            self.log.debug(format_args!("cluster time was not saved for the next start: {error}"));
        }
        self.owes_checkpoint.set(self.owes_checkpoint.get() || out.is_checkpoint_due);
        Ok(())
    }

    /// Passes events to the node until the deadline; returns the messages for the driver.
    fn handle_events(
        &self,
        node: &mut Node<Store>,
        (now, until): (Instant, Micros),
        mut events: impl Iterator<Item = (Micros, Event)>,
        out: &mut Outbox,
    ) -> Vec<(NodeId, Message)> {
        let mut described = Vec::new();
        let mut at = clock::steady();
        while at < until
            && let Some((arrived, event)) = events.next()
        {
            node.set_waited(at.0.saturating_sub(arrived.0) / 1_000);
            if matches!(event, Event::LinkUp(_) | Event::LinkDown(_)) {
                self.is_view_stale.set(true);
            }
            if let Event::Called { request, .. } = &event {
                self.clients.note_begun(*request, at);
            }
            if let Event::Received { from, message: Message::StatusRequest { bytes, .. } } = &event
            {
                self.clients.on_subscription(node, now, *from, bytes);
            }
            match event {
                Event::Received {
                    from,
                    message:
                        message @ (Message::StatusRequest { .. } | Message::StatusResponse { .. }),
                } => described.push((from, message)),
                event => at = self.handle_event(node, now, event, out),
            }
        }
        described
    }

    /// Passes an event to the node; returns the time of completion.
    fn handle_event(
        &self,
        node: &mut Node<Store>,
        now: Instant,
        event: Event,
        out: &mut Outbox,
    ) -> Micros {
        let replies_before = out.replies.len();
        node.handle(now, event, out);
        if !out.commands.is_empty() {
            let commands = std::mem::take(&mut out.commands);
            self.clients.run_transactions(node, now, commands, out);
        }
        let at = clock::steady();
        let answered = out.replies[replies_before..].iter();
        self.clients.note_done(answered.map(|(request, _)| *request), at);
        at
    }

    /// Sends what a primary has written before it is logged. A process that is killed then leaves
    /// nothing on its disk that the next primary does not know, and all owners flush at once.
    fn send_ahead(&self, node: &Node<Store>, now: Instant, out: &mut Outbox) {
        if !out.sends.is_empty() && !self.owes_checkpoint.get() {
            self.peers
                .send(out.sends.extract_if(.., |(_, one)| node.is_written_as_primary(now, one)));
        }
    }

    /// Writes the turn to the log, and starts a flush if one is due. `outputs_count` outputs depend
    /// on it. If the disk is full, input and output stop until a retry succeeds.
    fn write(
        &self,
        node: &mut Node<Store>,
        now: Instant,
        outputs_count: usize,
    ) -> Result<(), ServeError> {
        let kept = if self.owes_checkpoint.get() { checkpoint(node) } else { Ok(()) };
        match kept.and_then(|()| Ok(node.store_mut().write_turn()?)) {
            Ok(()) => {
                self.is_disk_full.set(false);
                self.owes_checkpoint.set(false);
            }
            Err(ServeError::Store(error @ StoreError::Full { .. })) => {
                if !self.is_disk_full.replace(true) {
                    self.log.warn(format_args!(
                        "incoming data is refused until disk space is freed: {error}"
                    ));
                }
            }
            Err(error) => return Err(error),
        }
        let store = node.store_mut();
        if let Some(flush) = store.begin_flush(storage::Millis(now.0))? {
            let waiting_count = self.held.borrow().count_behind(store.flushed()) + outputs_count;
            let pause = self.pace.get().delay(waiting_count);
            *self.flushing.borrow_mut() = Some(spawn_blocking(move || run(flush, pause)));
        }
        Ok(())
    }

    /// Queues a turn's output, and returns all output that may now be sent.
    fn hold(
        &self,
        store: &Store,
        outputs_count: usize,
        output: (Outbox, Served),
    ) -> Vec<(Outbox, Served)> {
        let mut held = self.held.borrow_mut();
        if let Some((out, _)) = held.hold(store.flush_ticket(), outputs_count, output) {
            self.recycle(out);
        }
        if self.owes_checkpoint.get() {
            return Vec::new();
        }
        held.release(store.flushed())
    }

    /// Keeps a sent outbox for reuse.
    fn recycle(&self, mut out: Outbox) {
        out.clear(EVENTS_COUNT_MAX);
        self.spare.borrow_mut().1 = out;
    }

    /// Whether all writes are as durable as the flush policy requires.
    fn is_flushed(&self, store: &Store) -> bool {
        !self.is_disk_full.get() && store.flush_ticket() <= store.flushed()
    }

    /// Sends the output of turns, with one write for each peer and each client.
    fn send_outputs(&self, turns: Vec<(Outbox, Served)>) {
        let (mut turns, served): (Vec<Outbox>, Vec<Served>) = turns.into_iter().unzip();
        self.peers.send(turns.iter_mut().flat_map(|out| out.sends.drain(..)));
        for out in &turns {
            out.waits.iter().for_each(|progress| self.clients.count_replicas(*progress));
            out.answered.iter().for_each(|(id, is_done)| self.clients.on_answered(*id, *is_done));
        }
        let replies = turns.iter_mut().flat_map(|Outbox { replies, sloppy, .. }| {
            let answered = |(request, outcome)| {
                let is_sloppy = sloppy.contains(&request);
                Answered { request, outcome, is_sloppy }
            };
            replies.drain(..).map(answered)
        });
        self.clients.answer(served, replies.filter_map(|one| self.caller.take(one)));
        turns.pop().into_iter().for_each(|out| self.recycle(out));
    }

    /// Runs a slice of the store's background work.
    fn maintain_store(&self, node: &mut Node<Store>, is_idle: bool) {
        let mut upkeep = self.upkeep.borrow_mut();
        if upkeep.is_checkpoint_due(node.store_mut()) {
            match node.save_states() {
                Ok(()) => upkeep.begin_checkpoint(node.store_mut()),
                Err(error) => upkeep.failed(&error),
            }
        }
        upkeep.work(node.store_mut(), is_idle);
        self.is_write_stalled.set(!upkeep.is_paused() && node.store_mut().is_write_stalled());
    }

    /// Updates the links and the clients' view from the node. Nothing else writes the view.
    fn follow_members(&self, node: &Node<Store>) {
        let version = (node.members_version(), node.primaries_version());
        let has_changed = self.followed_versions.replace(version) != version;
        if has_changed {
            self.peers.follow(&node.members());
        }
        if self.is_view_stale.take() || has_changed {
            self.clients.set_view(view::of(&self.config, self.clients.view().started, node));
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "a thread of its own that only serves the disk")]
fn run(flush: PendingFlush, pause: Duration) -> Flushed {
    if !pause.is_zero() {
        std::thread::sleep(pause);
    }
    let start = std::time::Instant::now();
    let ended = flush.run();
    Flushed { ended, took: start.elapsed() }
}

/// Saves the shard states and writes a checkpoint synchronously.
pub(crate) fn checkpoint(node: &mut Node<Store>) -> Result<(), ServeError> {
    node.save_states()?;
    node.store_mut().checkpoint()?;
    node.note_checkpoint();
    Ok(())
}
