//! The state of a connection that other connections can see, as in `CLIENT LIST`.

use std::cell::{Cell, RefCell};

use causality::Instant;
use resp::Protocol;

use crate::command::Command;
use crate::memory::Account;
use crate::session::ClientId;

/// Written only by the connection's own session. The session also keeps its own copy of the user
/// name, because every command reads it.
#[derive(Debug)]
pub(crate) struct ClientInfo {
    pub(crate) id: ClientId,
    /// Address and port of the client.
    pub(crate) peer: String,
    /// Address and port of the listener.
    pub(crate) local: String,
    pub(crate) since: Instant,
    pub(crate) name: RefCell<Vec<u8>>,
    /// The user; `None` until a required login succeeds.
    pub(crate) user: RefCell<Option<String>>,
    pub(crate) account: RefCell<Account>,
    pub(crate) library_name: RefCell<Vec<u8>>,
    pub(crate) library_version: RefCell<Vec<u8>>,
    pub(crate) database: Cell<u32>,
    pub(crate) protocol: Cell<Protocol>,
    /// The number of queued commands; -1 outside `MULTI`.
    pub(crate) multi: Cell<i64>,
    pub(crate) command: Cell<Option<&'static Command>>,
    /// When the last command started.
    pub(crate) active: Cell<Instant>,
}

impl ClientInfo {
    pub(crate) fn new(id: ClientId, peer: String, local: String, since: Instant) -> Self {
        Self {
            id,
            peer,
            local,
            since,
            name: RefCell::default(),
            user: RefCell::default(),
            account: RefCell::default(),
            library_name: RefCell::default(),
            library_version: RefCell::default(),
            database: Cell::new(0),
            protocol: Cell::new(Protocol::Resp2),
            multi: Cell::new(-1),
            command: Cell::new(None),
            active: Cell::new(since),
        }
    }

    pub(crate) fn is_user(&self, name: &[u8]) -> bool {
        self.user.borrow().as_ref().is_some_and(|user| user.as_bytes() == name)
    }
}
