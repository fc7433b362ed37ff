//! The HTTP side of a node: connections in, calls into the inbox, responses out.
//!
//! Invariants: connections, the memory held for them, and the time each step may take are bounded;
//! only authorised requests are served: see `access`.

mod access;
mod background_tasks;
mod connection;
mod dispatch;
mod event_stream;
mod health;
pub(crate) mod history;
mod key_pages;
mod metrics;
mod repairs;

use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use http::OriginPolicy;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::spawn_local;

use crate::net;
use crate::net::evictable::EvictableConnections;
use crate::shared::Shared;
use history::History;

/// The largest body, in bytes.
const BODY_SIZE_MAX: usize = 32 << 20;

/// The HTTP server of one node.
pub(crate) struct Http {
    shared: Rc<Shared>,
    history: Rc<History>,
    guard: OriginPolicy,
    request_size_max: usize,
    connections_count_max: usize,
    connections_count: Cell<usize>,
    /// Connections without a request in progress.
    evictable: EvictableConnections,
    is_closing: Cell<bool>,
    /// Wakes every connection when the node is about to stop.
    closing: Notify,
    left: Notify,
}

impl Http {
    pub(crate) fn new(shared: &Rc<Shared>, connections_count_max: usize) -> Self {
        let config = &shared.config;
        Self {
            shared: Rc::clone(shared),
            history: Rc::default(),
            guard: OriginPolicy {
                is_on_loopback: config.listen.http.is_none_or(|address| address.ip().is_loopback()),
                origins: config.http_origins.clone(),
                names: config.members.iter().map(|one| one.redis.host().to_owned()).collect(),
            },
            request_size_max: config.request_size_max.min(BODY_SIZE_MAX),
            connections_count_max,
            connections_count: Cell::new(0),
            evictable: EvictableConnections::default(),
            is_closing: Cell::new(false),
            closing: Notify::new(),
            left: Notify::new(),
        }
    }

    /// Starts sampling the history, and accepts connections for ever.
    pub(crate) async fn listen(self: Rc<Self>, listener: TcpListener) {
        spawn_local(Rc::clone(&self.history).run(Rc::clone(&self.shared)));
        loop {
            let (socket, address) =
                net::accept(&listener, self.shared.config.log, "an HTTP connection").await;
            self.accept(socket, address);
        }
    }

    /// Stops taking requests, and waits until all are answered or `timeout` has passed.
    pub(crate) async fn drain(&self, timeout: Duration) {
        self.is_closing.set(true);
        self.closing.notify_waiters();
        let gone = async {
            while self.connections_count.get() > 0 {
                self.left.notified().await;
            }
        };
        if tokio::time::timeout(timeout, gone).await.is_err() {
            let count = self.connections_count.get();
            self.shared
                .config
                .log
                .warn(format_args!("{count} HTTP connection(s) did not end in time"));
        }
    }

    fn accept(self: &Rc<Self>, socket: TcpStream, address: IpAddr) {
        let is_full = self.connections_count.get() >= self.connections_count_max;
        if is_full && !self.evictable.evict_one() {
            connection::reject(&socket);
            return;
        }
        self.connections_count.set(self.connections_count.get() + 1);
        let http = Rc::clone(self);
        spawn_local(async move {
            if let Err(error) = connection::serve(&http, socket, address).await {
                http.shared.config.log.debug(format_args!("an HTTP connection ended: {error}"));
            }
            http.connections_count.set(http.connections_count.get() - 1);
            http.left.notify_one();
        });
    }
}
