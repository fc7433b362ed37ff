//! The HTTP side of a node: connections in, calls into the inbox, responses out.
//!
//! Invariants: connections, the memory held for them, and the time each step may take are bounded;
//! only authorised requests are served: see `access`.

mod access;
mod background_tasks;
mod changes;
mod commands;
pub(crate) mod connection;
mod dispatch;
mod event_stream;
pub(crate) mod health;
pub(crate) mod history;
mod key_pages;
mod key_summary;
mod metrics;
pub(crate) mod port;
pub(crate) mod repairs;

use std::rc::Rc;

use http::OriginPolicy;

use crate::clients::Clients;
use crate::shared::Shared;
use history::History;
use port::{HttpOptions, HttpPort};

/// The largest body, in bytes.
const BODY_SIZE_MAX: usize = 32 << 20;

/// The HTTP server of one node.
pub(crate) struct Http {
    shared: Rc<Shared>,
    clients: Rc<Clients>,
    history: Rc<History>,
    pub(crate) port: HttpPort,
}

impl Http {
    pub(crate) fn new(shared: &Rc<Shared>, clients: &Rc<Clients>) -> Self {
        let config = &shared.config;
        let options = HttpOptions {
            origins: OriginPolicy {
                is_on_loopback: config.is_http_on_loopback,
                origins: config.http_origins.clone(),
                names: config.members.iter().map(|one| one.redis.host().to_owned()).collect(),
            },
            is_encrypted: config.has_clients_tls,
            connections_count_max: config.http_count_max,
            body_size_max: config.request_size_max.min(BODY_SIZE_MAX),
        };
        let port = HttpPort::new(Rc::clone(&shared.platform), Rc::clone(&shared.memory), options);
        Self {
            shared: Rc::clone(shared),
            clients: Rc::clone(clients),
            history: Rc::default(),
            port,
        }
    }

    /// Starts sampling the history.
    pub(crate) fn keep_history(&self) {
        self.shared.platform.spawn(Box::pin(Rc::clone(&self.history).run(Rc::clone(&self.shared))));
    }
}
