//! The state of a connection that other connections can see, as in `CLIENT LIST`.

use std::cell::{Cell, RefCell};

use api::{Consistency, PortRole};
use causality::{Instant, NodeId};
use cells::Keyspace;
use resp::Protocol;

use crate::command::Command;
use crate::memory::Account;

/// Identifies a connection in the cluster; never reused while its node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(pub u64);
codec::coded_struct!(ClientId { 0 });

impl ClientId {
    /// The last five digits are the node's id.
    const STEP: u64 = 100_000;

    /// Returns the id of a node's connection number `serial`.
    #[must_use]
    pub const fn new(node: NodeId, serial: u64) -> Self {
        const { assert!((NodeId::MAX.0 as u64) < Self::STEP) };
        Self(serial * Self::STEP + node.0 as u64)
    }

    /// Returns its number among the connections of its node.
    #[must_use]
    pub const fn serial(self) -> u64 {
        self.0 / Self::STEP
    }
}

/// A database number, as in `SELECT`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Database(pub(crate) u32);
codec::coded_struct!(Database { 0 });

impl Database {
    /// Returns the keyspace. Keyspace 0 is reserved for the system.
    pub(crate) const fn keyspace(self) -> Keyspace {
        Keyspace(self.0 + 1)
    }
}

/// Written only by the connection's own session. The session also keeps its own copy of the user
/// name, because every command reads it.
#[derive(Debug)]
pub(crate) struct ClientInfo {
    pub(crate) id: ClientId,
    /// Address and port of the client.
    pub(crate) peer: String,
    /// Address and port of the listener.
    pub(crate) local: String,
    pub(crate) role: Cell<PortRole>,
    pub(crate) since: Instant,
    pub(crate) name: RefCell<Vec<u8>>,
    /// The user; `None` until a required login succeeds.
    pub(crate) user: RefCell<Option<String>>,
    pub(crate) account: RefCell<Account>,
    pub(crate) library_name: RefCell<Vec<u8>>,
    pub(crate) library_version: RefCell<Vec<u8>>,
    pub(crate) database: Cell<u32>,
    /// Overrides the keyspace's default consistency.
    pub(crate) consistency: Cell<Option<Consistency>>,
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
            role: Cell::default(),
            since,
            name: RefCell::default(),
            user: RefCell::default(),
            account: RefCell::default(),
            library_name: RefCell::default(),
            library_version: RefCell::default(),
            database: Cell::new(0),
            consistency: Cell::new(None),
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

/// Returns the protocol version as in `HELLO`.
pub(crate) const fn protocol_number(protocol: Protocol) -> i64 {
    match protocol {
        Protocol::Resp2 => 2,
        Protocol::Resp3 => 3,
    }
}
