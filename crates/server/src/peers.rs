//! Links to all other members: connecting, and reconnecting after any failure.
//!
//! Members and their addresses come from the node's current view; the configuration fills gaps. The
//! node with the lower id dials. If it does not, because it has lost its disk or uses an old
//! address, the other node dials. Failed connections are retried with backoff. A connecting node,
//! known or not, has a short time to prove that it belongs to this cluster; the two then exchange
//! their membership views. A peer's new connection replaces its old one only if that is dead.
//! Within a datacenter, each end of a link also dials a connection for its heartbeats.

mod backoff;
mod credentials;
mod handshake;
mod heartbeats;
mod link;
pub(crate) mod send_queue;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use causality::{Incarnation, NodeId};
use host::platform::{LinkState, Links};
use host::{EvictableConnections, Inbox};
use node::{Event, MemberStatus};
use socket2::{SockRef, TcpKeepalive};
use sorted::{VecMap, VecSet};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, error, info, warn};
use wire::{Message, Reason};

use crate::net;
use crate::net::socket::Socket;
use crate::simulated::{Faults, Layer, LinkSpeed};
use crate::tls::Tls;
use backoff::Backoff;
use config::{Address, Config, Secrets};
use credentials::Watch;
use handshake::{Established, Framed, HandshakeError, Handshaker, Purpose, Side};
use heartbeats::Heartbeats;
use link::{Link, Reset};

/// The timeout of connecting and the handshake together.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// The most concurrent incoming handshakes.
const HANDSHAKES_COUNT_MAX: usize = 256;
/// How long sent bytes may go unconfirmed before the link counts as dead.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// How long a link may be down before the node with the higher id connects.
const DIAL_BACK_DELAY: Duration = Duration::from_millis(400);
/// The delay before each probe for a dead process after its link went down, and a probe's timeout.
const PROBE_DELAYS: [Duration; 3] =
    [Duration::ZERO, Duration::from_millis(5), Duration::from_millis(20)];
const PROBE_TIMEOUT: Duration = Duration::from_millis(50);

/// The links of one node.
pub(crate) struct Peers {
    handshaker: Handshaker,
    me: NodeId,
    inbox: Rc<Inbox>,

    /// The simulated delay of messages to other datacenters.
    far_latency_ms: u64,
    /// The layers of repair that are paused for a demonstration.
    paused: RefCell<VecSet<Layer>>,
    datacenter: String,
    queue_size_max: usize,
    known: RefCell<VecMap<NodeId, Peer>>,
    heartbeats: Arc<Heartbeats>,
    /// Whether this node itself was removed.
    is_removed: Cell<bool>,
    /// Whether the configuration gives full access to any client that can reach this node.
    is_on_loopback: bool,
    users: Rc<redis::Guard>,
    /// Connections that have not authenticated yet.
    evictable: EvictableConnections,
    /// Signals this process to stop, because another one runs as the same node.
    displaced: Notify,
    /// `None` if links are unencrypted.
    tls: Option<Rc<Tls>>,
    /// Wakes the watches of all connections.
    credentials_changed: Notify,
    /// The last reason for refusing a connection, so that repeats do not flood the log.
    last_refusal: RefCell<String>,
}

/// A peer's link and dialling state.
#[derive(Debug)]
struct Peer {
    link: Rc<Link>,
    /// Its addresses: the advertised one first, then the previous or configured one.
    addresses: Vec<Address>,
    is_removed: bool,
    /// Whether a task is dialling this peer.
    is_dialled: bool,
    /// Why the last attempt has failed, if that was for a secret or a certificate.
    refusal: Option<String>,
}

impl Peers {
    pub(crate) fn new(
        config: &Config,
        incarnation: Incarnation,
        inbox: Rc<Inbox>,
        users: Rc<redis::Guard>,
        tls: Option<Rc<Tls>>,
    ) -> Self {
        let own = config.own();
        let peers = Self {
            handshaker: Handshaker::new(config, incarnation),
            me: config.me,
            inbox,

            far_latency_ms: config.simulated_latency_ms,
            paused: RefCell::default(),
            datacenter: own.datacenter.clone(),
            queue_size_max: config.peer_queue_size_max,
            known: RefCell::default(),
            heartbeats: Arc::default(),
            is_removed: Cell::new(false),
            is_on_loopback: config.is_on_loopback(),
            users,
            evictable: EvictableConnections::default(),
            displaced: Notify::new(),
            tls,
            credentials_changed: Notify::new(),
            last_refusal: RefCell::default(),
        };
        for member in config.members.iter().filter(|member| member.id() != config.me) {
            let known = peers.new_peer(member.id(), &member.datacenter, vec![member.peers.clone()]);
            peers.known.borrow_mut().insert(member.id(), known);
        }
        peers
    }

    /// Spawns the tasks that dial and accept peers.
    pub(crate) fn start(self: &Rc<Self>, listener: TcpListener) {
        self.dial_all();
        if let Err(error) = self.heartbeats.watch_this_thread() {
            warn!(event = "no_heartbeat_thread", "a long command may cause an election: {error}");
        }
        spawn_local(Rc::clone(self).listen(listener));
    }

    /// Simulates these faults from now on, and no others.
    pub(crate) fn simulate(&self, faults: Faults) {
        for link in self.links() {
            let slow = faults.slow.get(&link.peer.0).copied();
            link.set_speed(slow.unwrap_or_else(|| self.usual_speed(link.is_far.get())));
            link.set_cut(faults.cut.contains(&link.peer.0));
        }
        self.paused.replace(faults.paused);
    }

    const fn usual_speed(&self, is_far: bool) -> LinkSpeed {
        LinkSpeed { latency_ms: if is_far { self.far_latency_ms } else { 0 }, bytes_per_second: 0 }
    }

    /// Replaces the secrets, also for the connections that are open.
    pub(crate) fn set_secrets(&self, secrets: Secrets) {
        self.handshaker.secrets.replace(secrets);
        self.review();
    }

    /// Checks the open connections against the secrets and authorities that are accepted now.
    pub(crate) fn review(&self) {
        self.credentials_changed.notify_waiters();
    }

    /// Updates the peers from the node's member list.
    fn follow(self: &Rc<Self>, members: &[MemberStatus]) {
        for member in members {
            let is_removed = member.state.is_out();
            if member.id == self.me {
                self.is_removed.set(is_removed);
                continue;
            }
            let advertised = member.peers.parse().ok();
            let mut known = self.known.borrow_mut();
            let known = known
                .entry(member.id)
                .or_insert_with(|| self.new_peer(member.id, &member.datacenter, Vec::new()));
            known.link.is_far.set(member.datacenter != self.datacenter);
            known.is_removed = is_removed;
            if let Some(address) = advertised {
                known.addresses.retain(|other| *other != address);
                known.addresses.insert(0, address);
                known.addresses.truncate(2);
            }
        }
        self.dial_all();
    }

    fn new_peer(&self, id: NodeId, datacenter: &str, addresses: Vec<Address>) -> Peer {
        let is_far = datacenter != self.datacenter;
        let link = Rc::new(Link::new(id, self.usual_speed(is_far), self.queue_size_max));
        link.is_far.set(is_far);
        Peer { link, addresses, is_removed: false, is_dialled: false, refusal: None }
    }

    /// Starts a task for each peer that this node dials.
    fn dial_all(self: &Rc<Self>) {
        for (id, known) in self.known.borrow_mut().iter_mut() {
            if self.connects_to(known) && !known.is_dialled {
                known.is_dialled = true;
                let (peers, id, link) = (Rc::clone(self), *id, Rc::clone(&known.link));
                spawn_local(async move { peers.dial(id, &link).await });
            }
        }
    }

    /// Whether to dial a peer. A removed node keeps dialling all peers, to hand over its data.
    fn connects_to(&self, known: &Peer) -> bool {
        !known.addresses.is_empty() && (self.is_removed.get() || !known.is_removed)
    }

    fn links(&self) -> Vec<Rc<Link>> {
        self.known.borrow().values().map(|known| Rc::clone(&known.link)).collect()
    }

    /// Returns the link to a node, and creates it if the node is unknown.
    fn link_with(&self, id: NodeId) -> Rc<Link> {
        let mut known = self.known.borrow_mut();
        let known =
            known.entry(id).or_insert_with(|| self.new_peer(id, &self.datacenter, Vec::new()));
        Rc::clone(&known.link)
    }

    fn link(&self, id: NodeId) -> Option<Rc<Link>> {
        Some(Rc::clone(&self.known.borrow().get(&id)?.link))
    }

    /// Queues and flushes messages. Those without a connection are dropped.
    fn send(&self, messages: impl IntoIterator<Item = (NodeId, Message)>) {
        let now = Instant::now();
        let paused = self.paused.borrow();
        for (to, mut message) in messages {
            if !paused.iter().all(|layer| layer.withhold(&mut message)) {
                continue;
            }
            if message.is_heartbeat() && self.heartbeats.send(to, &message) {
                continue;
            }
            let known = self.known.borrow();
            let Some(Peer { link, .. }) = known.get(&to) else { continue };
            if let Err(error) = link.send(&message, now) {
                error!(event = "message_not_sent", peer = to.0, "node {}: not sent: {error}", to.0);
            }
            link.is_unflushed.set(true);
        }
        for Peer { link, .. } in self.known.borrow().values() {
            if link.is_unflushed.take() {
                link.flush(now);
            }
            if link.has_sent_large.take() {
                self.heartbeats.note_large_progress();
            }
        }
    }

    /// Keeps reconnecting to one peer for as long as [`Self::connects_to`] holds.
    async fn dial(self: &Rc<Self>, id: NodeId, link: &Rc<Link>) {
        let mut backoff = Backoff::new(u64::from(self.me.0) << 32 | u64::from(id.0));
        let mut logged_reasons = BTreeSet::new();
        let mut attempt = 0;
        while let Some(address) = self.next_address(id, attempt) {
            if id < self.me {
                sleep(if attempt == 0 { DIAL_BACK_DELAY / 4 } else { DIAL_BACK_DELAY }).await;
            }
            while link.is_cut() {
                link.restored.notified().await;
            }
            let connect = self.connect(id, &address, Side::Connects);
            let connected = if link.is_up() { None } else { Some(connect.await) };
            match connected {
                Some(Ok((_, framed))) => {
                    backoff.reset();
                    logged_reasons.clear();
                    self.use_link(link, framed).await;
                }
                Some(Err(error)) if !link.is_up() => {
                    if error.is_refused_connection() {
                        self.inbox.push(Event::Gone(id));
                    }
                    attempt += 1;
                    self.set_refusal(id, error.is_about_credentials().then(|| error.to_string()));
                    let reason = format!("{address}: {error}");
                    let is_in_use =
                        matches!(error, HandshakeError::Refused { reason: Reason::InUse, .. });
                    if logged_reasons.insert(reason.clone()) {
                        info!(
                            event = "link_failed",
                            peer = id.0,
                            "no link to node {} at {reason}",
                            id.0
                        );
                    } else if is_in_use {
                        self.displaced.notify_one();
                    }
                }
                // The peer has connected first.
                None | Some(Err(_)) => logged_reasons.clear(),
            }
            sleep(backoff.next()).await;
        }
    }

    fn set_refusal(&self, id: NodeId, refusal: Option<String>) {
        if let Some(known) = self.known.borrow_mut().get_mut(&id) {
            known.refusal = refusal;
        }
    }

    /// The next address to try; `None` if the peer is no longer dialled.
    fn next_address(&self, id: NodeId, attempt: usize) -> Option<Address> {
        let mut known = self.known.borrow_mut();
        let known = known.get_mut(&id)?;
        if self.connects_to(known) {
            return known.addresses.get(attempt % known.addresses.len()).cloned();
        }
        known.is_dialled = false;
        None
    }

    async fn connect(
        &self,
        id: NodeId,
        address: &Address,
        side: Side,
    ) -> Result<Established, HandshakeError> {
        let connect = async {
            let socket = TcpStream::connect((address.host(), address.port())).await?;
            prepare(&socket)?;
            let socket = Socket::connect(socket, self.tls.as_ref().map(|tls| tls.peers_out()));
            let expect = async |node| match node == id {
                true => Ok(()),
                false => Err(HandshakeError::Unexpected(node)),
            };
            self.handshaker.handshake(socket.await?, side, expect).await
        };
        timeout(HANDSHAKE_TIMEOUT, connect).await.unwrap_or_else(|_| Err(timed_out()))
    }

    /// Accepts peers, for ever.
    async fn listen(self: Rc<Self>, listener: TcpListener) {
        loop {
            let (socket, address) = net::accept(&listener, "a peer").await;
            if self.evictable.count() >= HANDSHAKES_COUNT_MAX {
                self.evictable.evict_one();
            }
            spawn_local(Rc::clone(&self).admit(socket, address));
        }
    }

    async fn admit(self: Rc<Self>, socket: TcpStream, address: IpAddr) {
        let registration = self.evictable.enter(address);
        let established = tokio::select! {
            established = timeout(HANDSHAKE_TIMEOUT, self.accept(socket)) => established,
            () = registration.evicted() => Ok(Err(HandshakeError::Crowded)),
        };
        drop(registration);
        match established.unwrap_or_else(|_| Err(timed_out())) {
            Ok((node, framed)) => match framed.purpose {
                Purpose::Link => self.use_link(&self.link_with(node), framed).await,
                Purpose::Heartbeats => self.hear(node, framed).await,
                Purpose::Inquiry(_) => {}
            },
            Err(error) => self.note_refusal(&error),
        }
    }

    async fn hear(self: &Rc<Self>, node: NodeId, framed: Framed) {
        let Some(link) = self.link(node) else { return };
        let watched = Rc::clone(&link);
        let _watch = Watch::new(self, node, &framed, move || watched.stop_hearing());
        link.hear(framed, &self.inbox).await;
    }

    /// Logs why a connection was refused, unless the reason repeats.
    fn note_refusal(&self, error: &HandshakeError) {
        let reason = error.to_string();
        if self.last_refusal.replace(reason) == *self.last_refusal.borrow() {
            debug!(event = "peer_rejected", "a peer was rejected: {error}");
        } else {
            info!(event = "peer_rejected", "a peer was rejected: {error}");
        }
    }

    async fn accept(&self, socket: TcpStream) -> Result<Established, HandshakeError> {
        prepare(&socket)?;
        let socket = Socket::accept(socket, self.tls.as_ref().map(|tls| tls.peers_in())).await?;
        let expect = async |node| self.expect(node).await;
        self.handshaker.handshake(socket, Side::Accepts, expect).await
    }

    /// Whether an unknown node may join. Without a secret any process can pose as one, so local
    /// clients must already have full access.
    fn lets_nodes_join(&self) -> bool {
        let is_open = || self.is_on_loopback && self.users.anonymous_user().is_some();
        self.handshaker.has_secret() || is_open()
    }

    /// Checks whether a node may connect. An existing connection is replaced only if it fails a
    /// ping.
    async fn expect(&self, node: NodeId) -> Result<(), HandshakeError> {
        let Some(link) = self.link(node) else {
            let may_join = node != self.me && self.lets_nodes_join();
            return if may_join { Ok(()) } else { Err(HandshakeError::Unexpected(node)) };
        };
        if link.is_cut() {
            Err(HandshakeError::Unexpected(node))
        } else if link.is_new() {
            Err(HandshakeError::Linked(node))
        } else if link.is_up() && link.ping().await {
            Err(HandshakeError::InUse(node))
        } else {
            Ok(())
        }
    }

    /// Returns once it is known that another process runs as this node.
    pub(crate) async fn displaced(&self) {
        self.displaced.notified().await;
    }

    /// Probes a peer's port. A refused connection suggests that the process is dead, not merely
    /// slow, so failover need only wait for its lease.
    async fn probe(&self, link: &Link) {
        let address =
            self.known.borrow().get(&link.peer).and_then(|one| one.addresses.first().cloned());
        let Some(address) = address.filter(|_| !link.is_cut()) else { return };
        for wait in PROBE_DELAYS {
            sleep(wait).await;
            let connect = TcpStream::connect((address.host(), address.port()));
            match timeout(PROBE_TIMEOUT, connect).await {
                Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
                    self.inbox.push(Event::Gone(link.peer));
                    return;
                }
                // An exiting process may close its listener after its connections.
                Ok(Ok(_)) if !link.is_up() => {}
                _ => return,
            }
        }
    }

    async fn use_link(self: &Rc<Self>, link: &Rc<Link>, framed: Framed) {
        let (peer, version) = (link.peer.0, framed.encoder.version());
        info!(event = "link_up", peer, "link to node {peer} is up, in protocol version {version}");
        self.set_refusal(link.peer, None);
        let watched = Rc::clone(link);
        let watch = Watch::new(self, link.peer, &framed, move || watched.reset(Reset::Refused));
        let end = tokio::select! {
            biased;
            end = link.run(framed, &self.inbox) => end,
            never = self.dial_for_heartbeats(link.peer) => match never {},
        };
        drop(watch);
        info!(event = "link_down", peer, "link to node {peer} is down: {end}");
        self.probe(link).await;
    }

    /// Keeps a connection for heartbeats to a peer nearby. Without one they go over the link.
    async fn dial_for_heartbeats(self: &Rc<Self>, id: NodeId) -> ! {
        let mut backoff = Backoff::new(u64::from(self.me.0) << 32 | u64::from(id.0));
        loop {
            let near = self
                .known
                .borrow()
                .get(&id)
                .filter(|known| !known.link.is_far.get())
                .map(|known| known.addresses.clone());
            for address in near.unwrap_or_default() {
                match self.connect(id, &address, Side::ConnectsForHeartbeats).await {
                    Ok((_, framed)) => {
                        let heartbeats = Arc::clone(&self.heartbeats);
                        let _watch = Watch::new(self, id, &framed, move || heartbeats.close(id));
                        self.heartbeats.serve(id, framed).await;
                    }
                    Err(error) => {
                        debug!(
                            event = "heartbeats_failed",
                            %address,
                            "no heartbeats to {address}: {error}"
                        );
                    }
                }
            }
            sleep(backoff.next()).await;
        }
    }
}

/// The links as the host uses them.
pub(crate) struct PeerLinks(pub(crate) Rc<Peers>);

impl Links for PeerLinks {
    fn send_all(&self, messages: &mut dyn Iterator<Item = (NodeId, Message)>) {
        self.0.send(messages);
    }

    fn reset(&self, peer: NodeId) {
        self.0.link(peer).inspect(|link| link.reset(Reset::Silent));
    }

    fn refusal(&self, peer: NodeId) -> Option<String> {
        self.0.known.borrow().get(&peer)?.refusal.clone()
    }

    fn certificate_expiry(&self) -> Option<causality::Millis> {
        self.0.tls.as_ref().map(|tls| causality::Millis(tls.expires() * 1_000))
    }

    fn report_busy(&self) {
        self.0.heartbeats.report_busy();
    }

    fn begin_turn(&self) -> bool {
        self.0.heartbeats.begin_turn()
    }

    fn busy_time(&self) -> Duration {
        self.0.heartbeats.busy_time()
    }

    fn follow(&self, members: &[MemberStatus]) {
        self.0.follow(members);
    }

    fn set_incarnation(&self, incarnation: Incarnation) {
        self.0.handshaker.incarnation.set(incarnation);
    }

    fn state(&self, peer: NodeId) -> LinkState {
        self.0.link(peer).map_or_default(|link| LinkState {
            is_up: link.is_up(),
            is_cut: link.is_cut(),
            dropped_count: link.dropped_count(),
            sent_size: link.sent_size.get(),
        })
    }

    fn lets_nodes_join(&self) -> bool {
        self.0.lets_nodes_join()
    }
}

fn timed_out() -> HandshakeError {
    std::io::Error::from(ErrorKind::TimedOut).into()
}

/// Disables Nagle's algorithm, and enables the detection of dead peers.
fn prepare(socket: &TcpStream) -> std::io::Result<()> {
    socket.set_nodelay(true)?;
    let options = SockRef::from(socket);
    options.set_tcp_keepalive(
        &TcpKeepalive::new().with_time(SILENCE_MAX / 2).with_interval(SILENCE_MAX / 4),
    )?;
    #[cfg(target_os = "linux")]
    options.set_tcp_user_timeout(Some(SILENCE_MAX))?;
    Ok(())
}
