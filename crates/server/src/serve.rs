//! The lifecycle of a node: open, listen, serve, drain, save.

pub(crate) mod joining;

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::{Rc, Weak};
use std::time::Duration;

use node::{Clocks, Node, OpenError, Origin};
use replica::ReplicaError;
use storage::StoreError;
use thiserror::Error;
use tokio::net::{TcpListener, TcpSocket};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use tokio::time::{sleep, timeout};

use crate::admin::peer_queries::PeerQueries;
use crate::clients::{Clients, eviction, view};
use crate::clock;
use crate::config::Config;
use crate::disk::identity::{DirectoryError, Identity};
use crate::disk::saved_time;
use crate::disk::space::{self, FreeSpace};
use crate::disk::store;
use crate::http::Http;
use crate::metadata::Metadata;
use crate::net::open_files::Connections;
use crate::peers::Peers;
use crate::serve::joining::{Join, JoinError};
use crate::shared::Shared;
use crate::throttle::Throttle;
use crate::tls::renewal;
use crate::tls::{Tls, TlsError};
use crate::turns::caller::Caller;
use crate::turns::inbox::Inbox;
use crate::turns::{Profile, Turns};

/// Connections that may wait to be accepted.
const BACKLOG: u32 = 1024;
/// How long clients may take to fetch their last replies.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a stopping node waits for other primaries to replace it, and how often it checks.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);
const HAND_OVER_POLL: Duration = Duration::from_millis(5);
/// A grace period after the handover, to answer calls that peers had already forwarded.
const HAND_OVER_GRACE: Duration = Duration::from_millis(100);
/// How often the node checks that its parent process is alive.
const PARENT_INTERVAL: Duration = Duration::from_millis(500);

/// Why a node did not start, or stopped.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The data directory cannot be used. Nothing in it was changed.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// The node could not join the cluster. Nothing was served.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// Another process runs with the same node id.
    #[error(
        "another process runs as node {0} of this cluster: stop it first; a further node needs \
         another `node_id` and an empty `data_directory`"
    )]
    InUse(u32),
    /// The certificates cannot be used. Nothing was served.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// An address cannot be listened on. Nothing was served.
    #[error("cannot listen on {address}: {}", taken_or(.cause, .address))]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause, which the message includes.
        cause: io::Error,
    },
    /// The stored data cannot be opened. Nothing was served.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The store failed: unacknowledged writes may be lost.
    #[error("the store failed, so the node stopped: {0}")]
    Store(#[from] StoreError),
    /// A logged operation could not be applied. The next start applies it from the log.
    #[error("the disk failed while a write to shard {0} was applied, so the node stopped")]
    Shard(u16),
    /// Durable data is corrupt, and no checkpoint covers it. Nothing was served.
    #[error(
        "the store is damaged ({what}): remove {store} to have this node fetch everything from \
         the other owners"
    )]
    Damaged {
        /// What is damaged.
        what: String,
        /// The store's directory.
        store: PathBuf,
    },
    /// The states of the shards were not saved; acknowledged writes are in the log.
    #[error("the states of the shards were not saved, so the node stopped: {0}")]
    Save(#[from] ReplicaError),
    /// The runtime or a signal handler cannot be set up.
    #[error("operating system error: {0}")]
    System(#[from] io::Error),
}

fn taken_or(cause: &io::Error, address: &SocketAddr) -> String {
    match cause.kind() {
        io::ErrorKind::AddrInUse => {
            format!("port {} is taken: stop what uses it, or choose another", address.port())
        }
        _ => cause.to_string(),
    }
}

/// Runs a node until a signal stops it or the process `parent` exits. With `join`, it first asks to
/// be admitted, which is harmless for a member. `ready` gets one line once the ports are open.
///
/// # Errors
/// [`ServeError`] gives the reason why it did not start, or stopped.
pub fn serve(
    config: &Config,
    join: Option<Join>,
    parent: Option<u32>,
    ready: impl FnOnce(&str),
) -> Result<(), ServeError> {
    let mut identity = Identity::open(config, clock::wall())?;
    // Bind before joining: an admitted node must be able to serve.
    let ports = Ports::bind(config)?;
    let origin = origin(config, &identity, join)?;
    identity.save()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let running = run_until_stopped(config, &mut identity, origin, ports, parent, ready);
    let shared = LocalSet::new().block_on(&runtime, running)?;
    close(shared)?;
    config.log.info("stopped");
    Ok(())
}

/// Joins the cluster if requested. A node that has run before starts even if that fails.
fn origin(config: &Config, identity: &Identity, join: Option<Join>) -> Result<Origin, JoinError> {
    let Some(join) = join else { return Ok(Origin::Founder) };
    match joining::ask(config, identity.incarnation(), &join) {
        Ok(roster) => Ok(Origin::Admitted(roster)),
        Err(error) if identity.is_new() => Err(error),
        Err(error) => {
            config.log.info(format_args!("rejoining failed: {error}"));
            Ok(Origin::Member)
        }
    }
}

/// Serves until a stop signal, then hands over as primary and drains the connections.
async fn run_until_stopped(
    config: &Config,
    identity: &mut Identity,
    origin: Origin,
    ports: Ports,
    parent: Option<u32>,
    ready: impl FnOnce(&str),
) -> Result<Rc<Shared>, ServeError> {
    let (redis, peers) = (ports.redis.listen()?, ports.peers.listen()?);
    let http_port = ports.http.map(Port::listen).transpose()?;
    let connections = Connections::claim(config);
    let clients = open(config, identity, origin, connections.clients)?;
    let shared = Rc::clone(&clients.shared);
    let http = Rc::new(Http::new(&shared, connections.http));
    spawn_background_tasks(&clients);
    shared.peers.start(config, peers);
    let mut accepting = vec![spawn_local(Rc::clone(&clients).listen(redis))];
    accepting.extend(http_port.map(|port| spawn_local(Rc::clone(&http).listen(port))));
    ready(&ready_line(config, shared.active_members().len()));
    let mut turns = Turns::new(&shared, &clients, identity);
    tokio::select! {
        error = turns.run() => return Err(error),
        () = shared.peers.displaced() => return Err(ServeError::InUse(config.me.0)),
        stopped = stop_requested(parent) => stopped?,
    }
    config.log.info("stopping");
    shared.node.borrow_mut().resign();
    tokio::select! {
        error = turns.run() => return Err(error),
        () = hand_over(&shared) => {}
    }
    accepting.iter().for_each(JoinHandle::abort);
    let drained = async { tokio::join!(clients.drain(DRAIN_TIMEOUT), http.drain(DRAIN_TIMEOUT)) };
    tokio::select! {
        error = turns.run() => Err(error),
        _ = drained => Ok(Rc::clone(&shared)),
    }
}

fn spawn_background_tasks(clients: &Rc<Clients>) {
    let shared = Rc::clone(&clients.shared);
    if let Some(tls) = &shared.tls {
        spawn_local(renewal::run(Rc::clone(tls), shared.config.log));
    }
    spawn_local(space::watch(Rc::clone(&shared)));
    spawn_local(eviction::run(Rc::clone(clients)));
    spawn_local(Rc::clone(&shared).gather_while_watched());
    spawn_local(async move {
        tokio::join!(shared.metadata.keep_reloading(), shared.metadata.notify_peers(&shared));
    });
}

/// Waits, with a timeout, until other nodes have replaced this one as primary.
async fn hand_over(shared: &Shared) {
    if !shared.node.borrow().is_awaited_as_primary() {
        return;
    }
    let handed_over = async {
        while shared.node.borrow().is_awaited_as_primary() {
            sleep(HAND_OVER_POLL).await;
        }
        sleep(HAND_OVER_GRACE).await;
    };
    // After a timeout, peers must detect for themselves that this node is gone.
    let _ = timeout(HAND_OVER_TIMEOUT, handed_over).await;
}

/// Shuts the node down cleanly, so that the next start finds its store intact.
fn close(shared: Rc<Shared>) -> Result<(), ServeError> {
    let shared = Rc::into_inner(shared);
    let mut node = shared.expect("the tasks that shared it ended with their set").node.into_inner();
    node.save_states()?;
    let mut store = node.into_store();
    if store.is_checkpoint_due() {
        // This may fail on a full disk. The next start then replays the log.
        let _ = store.checkpoint();
    }
    Ok(store.close()?)
}

fn ready_line(config: &Config, count: usize) -> String {
    let http = config.listen.http.map_or_else(|| "off".into(), |address| address.to_string());
    let (me, redis, peers) = (config.me.0, config.listen.redis, config.listen.peers);
    format!("ready: node {me} of {count}, redis {redis}, http {http}, peers {peers}")
}

/// Opens the node and connects all components. The clients hold the handles to the others.
fn open(
    config: &Config,
    identity: &Identity,
    origin: Origin,
    clients_count_max: usize,
) -> Result<Rc<Clients>, ServeError> {
    let tls = config.tls.as_ref().map(|tls| Tls::open(tls, clock::wall().0 / 1000));
    let tls = tls.transpose()?.map(Rc::new);
    let store = store::open(config)?;
    let now = clock::now();
    let clocks = Clocks { now, wall: clock::wall(), kept: saved_time::read(&config.data) };
    let node = Node::open(node_config(config, identity, origin), store, clocks)?;
    let view = view::of(config, now, &node);
    let inbox = Rc::new(Inbox::default());
    let caller = Rc::new(Caller::new(Rc::clone(&inbox)));
    let metadata = Metadata::new(config, &caller);
    let users = metadata.accounts.guard();
    let peers = Peers::new(config, identity.incarnation(), Rc::clone(&inbox), users, tls.clone());
    Ok(Rc::new_cyclic(|clients| {
        let shared = Shared {
            config: config.clone(),
            node: RefCell::new(node),
            inbox,
            caller,
            peers: Rc::new(peers),
            peer_queries: PeerQueries::default(),
            clients: Weak::clone(clients),
            memory: Rc::new(redis::MemoryBudget::new(config.clients_memory)),
            metadata,
            admissions: Throttle::new("cluster secret in a request to join", config.log),
            tls,
            profile: Profile::default(),
            space: FreeSpace::default(),
        };
        Clients::new(Rc::new(shared), view, clients_count_max)
    }))
}

fn node_config(config: &Config, identity: &Identity, origin: Origin) -> node::Config {
    let members = config.members.iter().map(|member| node::MemberConfig {
        id: member.id(),
        datacenter: member.datacenter.clone(),
        rack: member.rack.clone(),
    });
    let contacts = config.members.iter().map(|member| {
        let (redis, peers) = (member.redis.to_string(), member.peers.to_string());
        (member.id(), redis, peers)
    });
    node::Config {
        me: config.me,
        incarnation: identity.incarnation(),
        datacenter: config.own().datacenter.clone(),
        members: members.collect(),
        cluster: config.cluster,
        secret: config.context_key(),
        shard_count: config.shard_count,
        replication: config.replication,
        request_timeout_ms: config.request_timeout_ms,
        exchange_interval_ms: config.exchange_interval_ms,
        gossip: node::GossipConfig {
            interval_ms: config.gossip_interval_ms,
            fanout: config.gossip_fanout,
            contacts: contacts.collect(),
            origin,
        },
        coordination: config.coordination,
        verification: config.verification,
    }
}

/// The ports of a node. They are bound before any connection is accepted.
struct Ports {
    redis: Port,
    peers: Port,
    http: Option<Port>,
}

struct Port {
    address: SocketAddr,
    socket: TcpSocket,
}

impl Ports {
    fn bind(config: &Config) -> Result<Self, ServeError> {
        Ok(Self {
            redis: Port::bind(config.listen.redis)?,
            peers: Port::bind(config.listen.peers)?,
            http: config.listen.http.map(Port::bind).transpose()?,
        })
    }
}

impl Port {
    fn bind(address: SocketAddr) -> Result<Self, ServeError> {
        let bind = || {
            let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
            // Lingering connections of an earlier process must not block the bind.
            socket.set_reuseaddr(true)?;
            socket.bind(address)?;
            Ok(socket)
        };
        match bind() {
            Ok(socket) => Ok(Self { address, socket }),
            Err(cause) => Err(ServeError::Listen { address, cause }),
        }
    }

    fn listen(self) -> Result<TcpListener, ServeError> {
        let Self { address, socket } = self;
        socket.listen(BACKLOG).map_err(|cause| ServeError::Listen { address, cause })
    }
}

/// Waits for a signal to stop, or for the parent to be gone.
async fn stop_requested(parent: Option<u32>) -> io::Result<()> {
    let mut interrupted = signal(SignalKind::interrupt())?;
    let mut terminated = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = interrupted.recv() => {}
        _ = terminated.recv() => {}
        () = parent_gone(parent) => {}
    }
    Ok(())
}

/// Waits until the process `parent` has exited; for ever if it is `None`.
async fn parent_gone(parent: Option<u32>) {
    let Some(parent) = parent else { return std::future::pending().await };
    let is_there = || {
        let current = rustix::process::getppid().map(|pid| pid.as_raw_nonzero().get());
        current.is_some_and(|current| u32::try_from(current) == Ok(parent))
    };
    while is_there() {
        sleep(PARENT_INTERVAL).await;
    }
}
