//! The lifecycle of a node: open, listen, serve, drain, save.

pub(crate) mod joining;
pub(crate) mod reload;
mod signals;
mod systemd;

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::panic::resume_unwind;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use host::{Host, HostError};
use node::{Clocks, OpenError, Origin};
use storage::StoreError;
use thiserror::Error;
use tokio::net::{TcpListener, TcpSocket};
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use tokio::time::sleep;
use tracing::{error_span, info, warn};

use crate::disk::identity::{DirectoryError, Identity};
use crate::disk::{DataDirectory, saved_time, store};
use crate::net::client;
use crate::net::encrypted::EncryptedClients;
use crate::net::io_threads::IoThreads;
use crate::net::open_files::Connections;
use crate::peers::{PeerLinks, Peers};
use crate::serve::joining::{Join, JoinError};
use crate::serve::reload::{Parts, Reloads, Sources};
use crate::serve::signals::{Stage, StopWatcher, stop_signal};
use crate::serve::systemd::State;
use crate::tls::{Tls, TlsError};
use crate::{clock, simulated, system};
use config::{Config, idle_sloppy_quorums, sharding};

/// Connections that may wait to be accepted.
const BACKLOG: u32 = 1024;
/// More IO threads than this would wait for the one that executes.
const IO_THREADS_COUNT_USUAL: usize = 4;
/// So few connections do not keep a core busy, and a change of threads would only delay them.
const DIRECT_COUNT_MAX: usize = 8;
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
        "another process runs as node {0} of this cluster: stop it first; an additional node needs \
         a different `node_id` and an empty `data_directory`"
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
    /// The store cannot be opened. Nothing was served.
    #[error("the store failed, so the node stopped")]
    Store(#[from] StoreError),
    /// The node failed while it ran.
    #[error(transparent)]
    Host(#[from] HostError),
    /// Durable data is corrupt, and no checkpoint covers it. Nothing was served.
    #[error(
        "the store is damaged ({what}): remove {store} to have this node fetch everything from the \
         other replicas"
    )]
    Damaged {
        /// What is damaged.
        what: String,
        /// The store's directory.
        store: PathBuf,
    },
    /// The runtime or a signal handler cannot be set up.
    #[error("operating system error")]
    System(#[from] io::Error),
}

fn taken_or(cause: &io::Error, address: &SocketAddr) -> String {
    match cause.kind() {
        io::ErrorKind::AddrInUse => {
            format!(
                "port {} is taken: stop the process that uses it, or choose another port",
                address.port()
            )
        }
        _ => cause.to_string(),
    }
}

/// Checks, without changing anything, that this process could use the certificates and the data
/// directory.
///
/// # Errors
/// What a start would fail with.
pub fn check_files(config: &Config) -> Result<(), ServeError> {
    open_tls(config)?;
    Ok(Identity::check_access(&config.data)?)
}

/// Runs a node until a signal stops it or the process `parent` exits. With `join`, it first asks to
/// be admitted, which is harmless for a member. `ready` gets one line once the ports are open.
/// `SIGHUP` reads the `sources` of the configuration again.
///
/// # Errors
/// [`ServeError`] gives the reason why it did not start, or stopped.
pub fn serve(
    config: &Config,
    sources: Sources,
    join: Option<Join>,
    parent: Option<u32>,
    ready: fn(&str),
) -> Result<(), ServeError> {
    crate::log::start_logging(config.log);
    let _in_node = error_span!("node", id = config.me.0).entered();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let reloads = runtime.block_on(async { Reloads::new(sources, config) })?;
    let watcher = StopWatcher::start()?;
    let identity = Identity::open(config, clock::wall())?;
    if config.is_restored && identity.is_new() && join.is_none() && config.seeds.is_empty() {
        return Err(DirectoryError::NotRestored(config.data.clone()).into());
    }
    // Bind before joining: an admitted node must be able to serve.
    let ports = Ports::bind(config)?;
    let origin = origin(config, &identity, join)?;
    identity.save()?;
    systemd::notify(State::Starting, "opening the store");
    let running =
        run_until_stopped(config, identity, origin, ports, (parent, reloads), (&watcher, ready));
    let host = LocalSet::new().block_on(&runtime, running)?;
    Rc::into_inner(host).expect("the tasks that shared it ended with their set").close()?;
    info!(event = "stopped", "stopped");
    Ok(())
}

/// Joins the cluster if requested. A node that has run before starts even if that fails.
fn origin(config: &Config, identity: &Identity, join: Option<Join>) -> Result<Origin, JoinError> {
    if join.is_none() && config.seeds.is_empty() {
        return Ok(Origin::Founder);
    }
    systemd::notify(State::Starting, "asking to join the cluster");
    let answer = match join {
        Some(join) => joining::ask(config, identity, &join),
        None if identity.is_new() => joining::wait_for_seeds(config, identity.incarnation()),
        // A member needs no answer, unless it has crashed before it could save its admission.
        None => {
            let answer = joining::ask_seeds(config, identity.incarnation(), drop);
            return Ok(answer.map(Box::new).map_or(Origin::Member, Origin::Admitted));
        }
    };
    match answer {
        Ok(roster) => Ok(Origin::Admitted(Box::new(roster))),
        Err(error) if identity.is_new() => Err(error),
        Err(error) => {
            info!(event = "rejoin_failed", "rejoining failed: {error}");
            Ok(Origin::Member)
        }
    }
}

fn open_tls(config: &Config) -> Result<Option<Tls>, TlsError> {
    config.tls.as_ref().map(|tls| Tls::open(tls, clock::wall().0 / 1000)).transpose()
}

fn simulate_faults(config: &Config, links: &Rc<Peers>, host: &Rc<Host>) {
    if let Some(path) = config.simulated_cuts.clone() {
        let links = Rc::clone(links);
        spawn_local(simulated::watch(path, Rc::clone(host), move |it| links.simulate(it)));
    }
}

/// Serves until a stop signal, then hands over as primary and drains the connections.
async fn run_until_stopped(
    config: &Config,
    identity: Identity,
    origin: Origin,
    ports: Ports,
    (parent, mut reloads): (Option<u32>, Reloads),
    (watcher, ready): (&StopWatcher, fn(&str)),
) -> Result<Rc<Host>, ServeError> {
    let (redis, peers) = (ports.redis.listen()?, ports.peers.listen()?);
    let sentinel_port = ports.sentinel.map(Port::listen).transpose()?;
    let cluster_port = ports.cluster.map(Port::listen).transpose()?;
    let http_port = ports.http.map(Port::listen).transpose()?;
    let tls = open_tls(config)?.map(Rc::new);
    let (host, links) = open(config, identity, origin, tls.as_ref())?;
    let encrypted = Rc::<EncryptedClients>::default();
    links.start(peers);
    simulate_faults(config, &links, &host);
    host.keep_watch();
    let listen = |port, threads, accept: fn(&Host, _)| {
        let host = Rc::clone(&host);
        let serve = move |one| accept(&host, one);
        spawn_local(client::listen(port, tls.clone(), Rc::clone(&encrypted), threads, serve))
    };
    let threads = io_threads(config.io_threads)?;
    let mut accepting = vec![listen(redis, threads.clone(), Host::accept_redis)];
    if let Some(port) = sentinel_port {
        accepting.push(listen(port, io_threads(Some(0))?, Host::accept_sentinel));
    }
    if let Some(port) = cluster_port {
        accepting.push(listen(port, threads, Host::accept_cluster));
    }
    if let Some(port) = http_port {
        host.keep_history();
        accepting.push(listen(port, io_threads(Some(0))?, Host::accept_http));
    }
    log_settings(config, &host);
    let line = ready_line(config, members_count(&host));
    let signalled = stop_signal()?;
    watcher.enter(Stage::Serving);
    ready(&line);
    systemd::notify(State::Ready, &line);
    let parts = Parts { host: &host, peers: &links, tls: tls.as_deref(), clients: &encrypted };
    let stopped = async {
        tokio::select! {
            () = reloads.run(parts, &line) => {}
            () = links.displaced() => return Err(ServeError::InUse(config.me.0)),
            () = signalled => {}
            () = parent_gone(parent) => {}
            () = host.stop_requested() => info!(event = "shutdown", "a client has sent SHUTDOWN"),
        }
        watcher.enter(Stage::Stopping);
        info!(event = "stopping", "stopping");
        systemd::notify(State::Stopping, "stopping");
        host.hand_over().await;
        accepting.iter().for_each(JoinHandle::abort);
        host.drain().await;
        Ok(Rc::clone(&host))
    };
    spawn_local(system::release_memory());
    // The turns are a task of their own, so that waking them polls nothing else.
    let running = Rc::clone(&host);
    let failed = spawn_local(async move { running.run().await });
    tokio::select! {
        ended = failed => match ended {
            Ok(error) => Err(error.into()),
            Err(panic) => resume_unwind(panic.into_panic()),
        },
        stopped = stopped => stopped,
    }
}

fn members_count(host: &Host) -> usize {
    host.node().members().iter().filter(|member| !member.state.is_out()).count()
}

fn log_settings(config: &Config, host: &Host) {
    info!(event = "layout", "the cluster is {}", sharding(host.node().settings().now));
    if let Some(text) = idle_sloppy_quorums(config).filter(|_| !host.node().is_founded()) {
        warn!(event = "setting_unused", "{text}");
    }
    if let Some(address) = config.unguarded_address() {
        warn!(event = "auth_off", "no `password_file` guards {address}: `auth` is \"off\"");
    }
}

/// Starts the IO threads of a port, and says how many connections do without them.
fn io_threads(configured: Option<usize>) -> io::Result<(Rc<IoThreads>, usize)> {
    // One core executes, and one flushes the log and runs the kernel's share.
    let spare_count = std::thread::available_parallelism().map_or(0, |it| it.get().max(2) - 2);
    let (count, direct_count_max) = match configured {
        Some(count) => (count, 0),
        None => (spare_count.min(IO_THREADS_COUNT_USUAL), DIRECT_COUNT_MAX),
    };
    Ok((Rc::new(IoThreads::start(count)?), direct_count_max))
}

fn ready_line(config: &Config, count: usize) -> String {
    let http = config.listen.http.map_or_else(|| "off".into(), |address| address.to_string());
    let (me, redis, peers) = (config.me.0, config.listen.redis, config.listen.peers);
    format!("ready: node {me} of {count}, redis {redis}, http {http}, peers {peers}")
}

/// Opens the node, and connects it with this machine.
fn open(
    config: &Config,
    identity: Identity,
    origin: Origin,
    tls: Option<&Rc<Tls>>,
) -> Result<(Rc<Host>, Rc<Peers>), ServeError> {
    let connections = Connections::claim(config);
    let store = store::open(config)?;
    let kept = saved_time::read(&config.data);
    let clocks = Clocks { now: clock::now(), wall: clock::wall(), kept };
    let incarnation = identity.incarnation();
    let mut tag = [0; 2];
    crate::tls::fill_random(&mut tag);
    let (checked_incarnation, tag) = (identity.checked, causality::Tag(u16::from_le_bytes(tag)));
    let of_node = node::Config { checked_incarnation, tag, ..config.of_node(incarnation, origin) };
    let of_host = host::Config {
        clients_count_max: connections.clients,
        http_count_max: connections.http,
        ..config.of_host(of_node)
    };
    let directory = DataDirectory { path: config.data.clone(), identity: RefCell::new(identity) };
    let mut peers = None;
    let world = (system::platform(), Rc::new(directory) as _);
    let host = Host::open(of_host, store, clocks, world, &mut |inbox, users| {
        let made = Rc::new(Peers::new(config, incarnation, inbox, users, tls.cloned()));
        Box::new(PeerLinks(Rc::clone(peers.insert(made))))
    })?;
    Ok((Rc::new(host), peers.expect("the host has asked for its links")))
}

/// The ports of a node. They are bound before any connection is accepted.
struct Ports {
    redis: Port,
    sentinel: Option<Port>,
    cluster: Option<Port>,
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
            sentinel: config.listen.sentinel.map(Port::bind).transpose()?,
            cluster: config.listen.cluster.map(Port::bind).transpose()?,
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
///
/// # Errors
/// A signal handler cannot be set up.
pub async fn stop_requested(parent: Option<u32>) -> io::Result<()> {
    tokio::select! {
        () = stop_signal()? => {}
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
