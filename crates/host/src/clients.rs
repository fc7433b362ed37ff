//! The client side: the connections, and which call belongs to which.
//!
//! Invariant: a call is in the table of open calls from entering the inbox until its outcome
//! arrives. Nothing waits for a client that has disconnected.

mod changes;
mod connection;
pub(crate) mod eviction;
mod held_replies;
mod info;
mod open_calls;
mod output;
mod parsing;
mod queries;
mod replies;
mod state;
mod transactions;
pub(crate) mod view;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use api::{Call, KeyHash, Wakes};
use causality::{Millis, NodeId};
use node::{Event, Micros, Reply, RequestId, WaitProgress};
use redis::{Blocked, ClientAction, ClientHub, ClientId, ClusterView, Liveness, Share, Work};
use wire::ClientMessage;

use crate::evictable::EvictableConnections;
use crate::mutation::Mutation;
use crate::platform::{Socket, unless};
use crate::shared::Shared;
use crate::signal::Signal;
use crate::turns::slice::Slice;
use connection::Client;
use held_replies::HeldReplies;
use open_calls::{OpenCall, OpenCalls, Span};
use replies::Ticket;
use transactions::TransactionQueue;

pub(crate) use held_replies::Served;

/// The timeout of the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The work of writing replies after a flush, which may cover the calls of several turns.
const ANSWERS_WORK: u64 = 10 * Work::PHASE;

/// The most keys that one message announces.
const ANNOUNCED_COUNT_MAX: usize = 512;
/// For how many of a blocked client's recheck intervals its announcement holds.
const LEASE_INTERVALS: u64 = 3;

/// The clients of one node.
pub(crate) struct Clients {
    pub(crate) shared: Rc<Shared>,
    view: RefCell<Rc<ClusterView>>,
    /// What all connections share.
    hub: Rc<ClientHub>,
    connected: RefCell<BTreeMap<ClientId, Rc<Client>>>,
    last_id: Cell<u64>,
    open_calls: RefCell<OpenCalls>,
    left: Signal,
    /// Clients that have sent something since the last turn.
    queue: RefCell<Vec<Rc<Client>>>,
    /// The work that clients may still cause before they must wait for the next turn.
    between_turns: Cell<Share>,
    transactions: RefCell<TransactionQueue>,
    subscriptions: RefCell<changes::Subscriptions>,
    /// A pool of input buffers.
    inputs: RefCell<Vec<Vec<u8>>>,
    pub(crate) held_replies: HeldReplies,
    /// Connections that are in their TLS handshake.
    handshakes: EvictableConnections,
}

impl Clients {
    pub(crate) fn new(shared: Rc<Shared>, view: ClusterView) -> Self {
        let hub = ClientHub::new(shared.metadata.default_consistency(), Rc::clone(&shared.memory));
        for (name, value) in &shared.config.redis_parameters {
            hub.set(name, value).expect("the configuration was checked");
        }
        #[cfg(feature = "mutation")]
        if let Some(Mutation::Redis(mutation)) = shared.platform.mutation() {
            hub.mutation.set(Some(mutation));
        }
        let hub = Rc::new(hub);
        shared.metadata.parameters.follow_in(&hub);
        Self {
            view: RefCell::new(Rc::new(view)),
            hub,
            connected: RefCell::default(),
            last_id: Cell::new(0),
            open_calls: RefCell::default(),
            left: Signal::default(),
            queue: RefCell::default(),
            between_turns: Cell::default(),
            transactions: RefCell::default(),
            subscriptions: RefCell::default(),
            inputs: RefCell::default(),
            held_replies: HeldReplies::new(Rc::clone(&shared.inbox)),
            handshakes: EvictableConnections::default(),
            shared,
        }
    }

    /// Begins a slice of so many units of work.
    pub(crate) fn slice(&self, units: u64) -> Slice<'_> {
        self.slice_at(units, self.shared.platform.steady())
    }

    fn slice_at(&self, units: u64, now: Micros) -> Slice<'_> {
        let Shared { config, platform, .. } = &*self.shared;
        Slice::begin(self.work(), (units, config.work_divisor), &**platform, now)
    }

    /// Counts the work of this node's thread.
    pub(crate) fn work(&self) -> &Work {
        &self.hub.work
    }

    /// Records when the node starts a request, for latency statistics.
    pub(crate) fn note_begun(&self, request: RequestId, at: Micros) {
        self.open_calls.borrow_mut().begin(request, at);
    }

    /// The user whose connection waits for a request; `None` if it is not from a Redis client.
    pub(crate) fn user_of(&self, request: RequestId) -> Option<Rc<str>> {
        Some(self.open_calls.borrow_mut().open_call(request)?.client.account.user())
    }

    /// Records when requests got their outcomes.
    pub(crate) fn note_done(&self, requests: impl Iterator<Item = RequestId>, at: Micros) {
        let mut open_calls = self.open_calls.borrow_mut();
        requests.for_each(|request| open_calls.end(request, at));
    }

    /// Sends the held replies and the outcomes of flushed turns, with one write per connection.
    pub(crate) fn answer(
        &self,
        served: impl IntoIterator<Item = Served>,
        outcomes: impl IntoIterator<Item = Reply>,
    ) {
        let mut touched: Vec<Rc<Client>> = Vec::new();
        let slice = self.slice(ANSWERS_WORK);
        for Served { turn, clients, .. } in served {
            clients.iter().for_each(|client| client.release(turn));
            touched.extend(clients);
        }
        for Reply { request, outcome, is_sloppy } in outcomes {
            let open_call = self.open_calls.borrow_mut().take(request);
            if let Some(OpenCall { client, ticket, call, work }) = open_call {
                if is_sloppy {
                    client.note_sloppy();
                }
                if let Some((ticket, calls)) = client.answer(ticket, call, outcome, (work, slice)) {
                    self.ask(&client, ticket, calls, self.shared.platform.steady());
                }
                client.track_blocking(self);
                // Outcomes for the same client are usually consecutive.
                if touched.last().is_none_or(|last| last.id != client.id) {
                    touched.push(client);
                }
            }
        }
        self.deliver();
        touched.sort_unstable_by_key(|client| client.id);
        touched.dedup_by_key(|client| client.id);
        for client in &touched {
            client.flush();
        }
    }

    /// Stops taking commands, and waits until all replies are sent or `limit` has passed.
    pub(crate) async fn drain(&self, limit: Duration) {
        for client in self.connected.borrow().values() {
            client.close();
        }
        let gone = async {
            while !self.connected.borrow().is_empty() {
                self.left.notified().await;
            }
        };
        if self.shared.platform.timeout(limit, gone).await.is_none() {
            let count = self.connected.borrow().len();
            self.shared
                .platform
                .warn(format_args!("{count} client(s) did not read their replies in time"));
        }
    }

    /// Runs the actions queued in the hub, and flushes the affected clients.
    pub(crate) fn deliver(&self) {
        let mut touched: BTreeMap<ClientId, Rc<Client>> = BTreeMap::new();
        loop {
            let actions = self.hub.take_actions();
            if actions.is_empty() {
                break;
            }
            for action in actions {
                let client = self.run(action);
                touched.extend(client.map(|client| (client.id, client)));
            }
        }
        for client in touched.values() {
            client.flush();
        }
        if self.hub.has_undelivered() {
            self.shared.inbox.arrived.notify();
        }
    }

    /// Runs an action; returns the client that it touched.
    fn run(&self, action: ClientAction) -> Option<Rc<Client>> {
        let client = |id: ClientId| self.connected.borrow().get(&id).map(Rc::clone);
        match action {
            ClientAction::Push(id, push) => {
                let client = client(id)?;
                client.push(&push);
                Some(client)
            }
            ClientAction::Retry(id) => {
                let client = client(id)?;
                if let Some((ticket, calls)) = client.retry(self) {
                    self.ask(&client, ticket, calls, self.shared.platform.steady());
                }
                None
            }
            ClientAction::Recheck(id) => {
                client(id)?.recheck_soon(self.shared.platform.steady());
                None
            }
            ClientAction::Unblock(id, how) => {
                let client = client(id)?;
                client.unblock(how);
                client.track_blocking(self);
                Some(client)
            }
            ClientAction::Close(id) => {
                client(id)?.close();
                None
            }
            ClientAction::Resume => {
                self.connected.borrow().values().for_each(|client| client.resume());
                None
            }
            ClientAction::FollowChanges => {
                self.subscribe();
                None
            }
            ClientAction::Feed(key) => {
                self.hub.feed(self.view().me, &key, self.shared.platform.now());
                None
            }
            ClientAction::RetryAt(node, key) => {
                self.send_to_peers(Some(node), &ClientMessage::Ready(key));
                None
            }
            ClientAction::Publish(message) => {
                self.send_to_peers(None, &ClientMessage::Published(message.publication.clone()));
                None
            }
        }
    }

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

    /// Announces to the other nodes which keys a client is blocked on.
    pub(crate) fn announce(&self, client: &Client) {
        self.announce_to(None, &self.hub.awaited_by(client.id));
    }

    fn announce_to(&self, to: Option<NodeId>, keys: &[(KeyHash, Millis)]) {
        let lease = Millis(LEASE_INTERVALS * self.hub.recheck_interval_ms(keys.len()));
        for keys in keys.chunks(ANNOUNCED_COUNT_MAX) {
            self.send_to_peers(to, &ClientMessage::Blocked { keys: keys.to_vec(), lease });
        }
    }

    /// Sends a message to one node, or to all that are up.
    fn send_to_peers(&self, to: Option<NodeId>, message: &ClientMessage) {
        let view = self.view();
        let is_meant = |id: NodeId| to.map_or(id != view.me, |to| to == id);
        let up = view.nodes.iter().filter(|node| node.liveness == Liveness::Up);
        let messages: Vec<_> = up
            .filter(|node| is_meant(node.id))
            .map(|node| (node.id, message.clone().into()))
            .collect();
        self.shared.peers.send(messages);
    }

    /// Handles a message from another node. [`Self::deliver`] follows.
    pub(crate) fn on_peer_message(&self, from: NodeId, message: ClientMessage) {
        match message {
            ClientMessage::Published(publication) => self.hub.deliver_locally(publication),
            ClientMessage::Blocked { keys, lease } => {
                self.hub.add_remote_waiters(from, &keys, self.shared.platform.now().plus(lease.0));
            }
            ClientMessage::Ready(ready) => {
                let woken = self.hub.first_waiter(&ready.0).filter(|_| ready.1 == Wakes::First);
                let woken =
                    woken.filter(|_| !self.shared.platform.is_mutated(Mutation::NotAnnouncedAgain));
                if let Some(client) = woken.and_then(|id| self.connected.borrow().get(&id).cloned())
                {
                    client.note_woken_by_peer();
                }
                if let Some(since) =
                    self.hub.feed_from_peer(self.view().me, &ready, self.shared.platform.now())
                {
                    self.announce_to(Some(from), &[(KeyHash::of(&ready.0), since)]);
                }
            }
            ClientMessage::Busy(script, took) => {
                self.hub.set_busy((took.0 > 0).then_some(script), took, self.shared.platform.now());
            }
            ClientMessage::Changed { number, read, changes } => {
                self.on_changes(from, number, read, &changes)
            }
            ClientMessage::Subscribed { .. } => {}
        }
    }

    /// Replaces the cluster view that clients see.
    pub(crate) fn set_view(&self, view: ClusterView) {
        let is_up = |id| view.nodes.iter().any(|it| it.id == id && it.liveness == Liveness::Up);
        self.hub.keep_waiters_of(is_up);
        // Wake-ups may have been lost, and a new primary must learn who waits.
        self.hub.recheck_all();
        *self.view.borrow_mut() = Rc::new(view);
        if self.hub.is_tracking() {
            self.subscribe();
            if !self.shared.platform.is_mutated(Mutation::NoDropAfterFailover) {
                self.hub.invalidate_all();
            }
        }
    }

    pub(crate) fn view(&self) -> Rc<ClusterView> {
        Rc::clone(&self.view.borrow())
    }

    pub(crate) fn count(&self) -> usize {
        self.connected.borrow().len()
    }

    /// Serves a new connection, if there is room for it.
    pub(crate) fn admit(self: &Rc<Self>, socket: Box<Socket>) {
        let is_full =
            self.count() + self.handshakes.count() >= self.shared.config.clients_count_max;
        if is_full && !self.handshakes.evict_one() && !self.close_unauthenticated() {
            socket.reject(b"-ERR max number of clients reached\r\n");
        } else if socket.handshake().is_some() {
            self.shared.platform.spawn(Box::pin(Rc::clone(self).handshake(socket)));
        } else {
            self.begin(socket);
        }
    }

    /// Closes the oldest unauthenticated connection; false if there is none.
    fn close_unauthenticated(&self) -> bool {
        let connected = self.connected.borrow();
        let unauthenticated = connected.values().find(|client| client.is_unauthenticated());
        unauthenticated.inspect(|client| client.close()).is_some()
    }

    /// Runs the TLS handshake, then serves the client.
    async fn handshake(self: Rc<Self>, socket: Box<Socket>) {
        let (platform, registration) =
            (&self.shared.platform, self.handshakes.enter(socket.address()));
        let Some(handshake) = socket.handshake() else { return };
        let established =
            unless(platform.timeout(HANDSHAKE_TIMEOUT, handshake), registration.evicted()).await;
        drop(registration);
        match established {
            Some(Some(Ok(()))) => self.begin(socket),
            Some(Some(Err(error))) => {
                platform.debug(format_args!("a client was rejected: {error}"))
            }
            Some(None) => platform.debug("a client was rejected: it sent no request"),
            None => {}
        }
    }

    fn begin(self: &Rc<Self>, socket: Box<Socket>) {
        let id = ClientId(self.last_id.get() + 1);
        self.last_id.set(id.0);
        // `Client::new` fails if the client has already disconnected.
        let Ok(client) = Client::new(id, socket, self).map(Rc::new) else { return };
        self.connected.borrow_mut().insert(id, Rc::clone(&client));
        let clients = Rc::clone(self);
        self.shared.platform.spawn(Box::pin(async move {
            if let Err(error) = client.run(&clients).await {
                clients.shared.platform.debug(format_args!("client {} left: {error}", id.0));
            }
            client.end(&clients);
            clients.connected.borrow_mut().remove(&id);
            clients.shared.node.borrow_mut().end_session(client.session());
            clients.left.notify();
        }));
    }

    /// Puts the calls of one command into the inbox. Without any, it continues in the next turn.
    fn ask(&self, client: &Rc<Client>, ticket: Ticket, calls: Vec<Call>, arrived: Micros) {
        if calls.is_empty() {
            return self.queue(client);
        }
        let mut open_calls = self.open_calls.borrow_mut();
        for (index, call) in calls.into_iter().enumerate() {
            let client = Rc::clone(client);
            let work = Span::default();
            let request = open_calls.put(OpenCall { client, ticket, call: index, work });
            self.shared.inbox.push_at(arrived, Event::Called { request, call });
        }
    }
}
