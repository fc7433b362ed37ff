//! The HTTP side of a node: connections in, calls into the inbox, responses out.
//!
//! Invariants: connections, the memory held for them, and the time each step may take are bounded;
//! only authorised requests are served: see `access`.

mod access;
mod background_tasks;
mod changes;
mod connection;
mod dispatch;
mod event_stream;
pub(crate) mod health;
pub(crate) mod history;
mod key_pages;
mod key_summary;
mod metrics;
pub(crate) mod repairs;

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use http::OriginPolicy;

use crate::evictable::EvictableConnections;
use crate::platform::Socket;
use crate::shared::Shared;
use crate::signal::Waiters;
use history::History;

/// The largest body, in bytes.
const BODY_SIZE_MAX: usize = 32 << 20;

/// The HTTP server of one node.
pub(crate) struct Http {
    shared: Rc<Shared>,
    history: Rc<History>,
    guard: OriginPolicy,
    request_size_max: usize,
    connections_count: Cell<usize>,
    /// Connections without a request in progress.
    evictable: EvictableConnections,
    is_closing: Cell<bool>,
    /// Woken when the node is about to stop, and from then on when a connection ends.
    closing: Waiters,
}

impl Http {
    pub(crate) fn new(shared: &Rc<Shared>) -> Self {
        let config = &shared.config;
        Self {
            shared: Rc::clone(shared),
            history: Rc::default(),
            guard: OriginPolicy {
                is_on_loopback: config.is_http_on_loopback,
                origins: config.http_origins.clone(),
                names: config.members.iter().map(|one| one.redis.host().to_owned()).collect(),
            },
            request_size_max: config.request_size_max.min(BODY_SIZE_MAX),
            connections_count: Cell::new(0),
            evictable: EvictableConnections::default(),
            is_closing: Cell::new(false),
            closing: Waiters::default(),
        }
    }

    /// Starts sampling the history.
    pub(crate) fn keep_history(&self) {
        self.shared.platform.spawn(Box::pin(Rc::clone(&self.history).run(Rc::clone(&self.shared))));
    }

    /// Stops taking requests, and waits until all are answered or `timeout` has passed.
    pub(crate) async fn drain(&self, timeout: Duration) {
        self.is_closing.set(true);
        self.closing.wake_all();
        let gone = self.closing.until(|| self.connections_count.get() == 0);
        if self.shared.platform.timeout(timeout, gone).await.is_none() {
            let count = self.connections_count.get();
            self.shared
                .platform
                .warn(format_args!("{count} HTTP connection(s) did not end in time"));
        }
    }

    /// Returns when the node is about to stop.
    async fn closing(&self) {
        self.closing.until(|| self.is_closing.get()).await;
    }

    /// Writes all bytes, or fails if the client does not read them in time.
    async fn write_all(&self, socket: &Socket, bytes: &[u8], limit: Duration) -> io::Result<()> {
        let written = self.shared.platform.timeout(limit, socket.write_all(bytes)).await;
        written.ok_or(io::ErrorKind::TimedOut)?
    }
}
