//! What a command needs from the driver.

use std::fmt;
use std::rc::Rc;

use api::{Call, Token};
use causality::NodeId;
use cells::Keyspace;
use resp::Writer;

use crate::command::Command;
use crate::continuation::{Blocked, Pending};
use crate::hub::orders::ClientOrder;
use crate::memory::Charge;
use crate::refusal::Refusal;

/// What the driver must do next for a command.
#[derive(Debug)]
#[must_use]
pub enum Step {
    /// Nothing: the reply is written.
    Reply,
    /// Execute the calls and pass their outcomes to [`crate::finish`].
    Calls {
        /// Empty if the command only waits for earlier commands to complete, or, unless this is
        /// its last round, for the next turn.
        calls: Vec<Call>,
        /// The state to pass along with the outcomes.
        pending: Pending,
    },
    /// Block until data arrives or the timeout expires. Later commands of the connection wait.
    Wait(Blocked),
    /// Answer a request, once all earlier commands are answered.
    Query(Query),
    /// Send the reply, then close the connection.
    Close,
}

impl Step {
    /// Ends a command with an error.
    pub(crate) fn refused(refusal: &Refusal, command: &Command, writer: &mut Writer<'_>) -> Self {
        refusal.write(&command.full_name(), writer);
        Self::Reply
    }

    /// Marks the step so that the eventual reply is discarded.
    pub(crate) const fn silence(&mut self) {
        match self {
            Self::Calls { pending, .. } => pending.caller.is_silent = true,
            Self::Wait(blocked) => blocked.caller.is_silent = true,
            Self::Reply | Self::Query(_) | Self::Close => {}
        }
    }

    /// Keeps a charge until the command is answered.
    pub(crate) fn holding(mut self, charge: Charge) -> Self {
        match &mut self {
            Self::Calls { pending, .. } => pending.caller.charge = Some(Rc::new(charge)),
            Self::Wait(blocked) => blocked.caller.charge = Some(Rc::new(charge)),
            Self::Reply | Self::Query(_) | Self::Close => {}
        }
        self
    }

    /// Returns the calls of a command in a transaction or script, where it can neither block nor
    /// ask the driver. Without calls, its reply is written.
    pub(crate) fn into_calls(self, writer: &mut Writer<'_>) -> Option<(Vec<Call>, Pending)> {
        match self {
            Self::Calls { calls, pending } => return Some((calls, pending)),
            Self::Wait(blocked) => blocked.skip_wait(writer),
            Self::Query(_) => writer.error("ERR this command cannot be part of a transaction"),
            Self::Reply | Self::Close => {}
        }
        None
    }
}

/// A request that only the driver can answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Query {
    /// The node's status: a bulk string of JSON.
    Status,
    /// The status of every node, and the problems of the cluster: a bulk string of JSON.
    ClusterStatus,
    /// The versions of a key on each of its owners: a bulk string of JSON, or an error.
    Trace {
        /// The keyspace.
        keyspace: Keyspace,
        /// The key.
        key: Vec<u8>,
    },
    /// Wait up to this many milliseconds for all acknowledged writes to reach all owners: 1 or 0.
    AwaitConverged(u64),
    /// The datacenters that have the writes of a token: an array of names, or an error.
    Synced(Token),
    /// The request of an archiver: a bulk string, or an error.
    Archive {
        /// Its bytes.
        request: Vec<u8>,
        /// Whether the user may also end the backups, and not only read for them.
        may_stop: bool,
    },
    /// The session token: a bulk string.
    Token,
    /// A membership command, as the arguments of `STARLING NODE`: a bulk string of JSON, or an
    /// error.
    Members(Vec<String>),
    /// `STARLING LAST`, answered with [`crate::Session::write_last`].
    Last,
    /// Merge a token into the session: `OK`, or an error.
    AdoptToken(Token),
    /// Verify a password. [`crate::finish_login`] writes the reply; later commands must wait for
    /// it.
    Login {
        /// The claimed user name.
        user: String,
        /// The password to verify.
        password: Secret,
    },
    /// Change a keyspace's default consistency: `OK`, or an error. The changes are already
    /// validated.
    ChangeConsistency {
        /// The keyspace.
        keyspace: Keyspace,
        /// Pairs of name and value for [`api::Consistency::set`].
        changes: Vec<(String, String)>,
    },
    /// Change a keyspace's home: `OK` once that is in force, or an error.
    ChangeHome {
        /// The keyspace.
        keyspace: Keyspace,
        /// `None` if it is to merge again.
        home: Option<api::Home>,
        /// Whether members that do not answer are left out.
        is_forced: bool,
    },
    /// Set Redis's parameters, of which some hold for the cluster: `OK`, or an error. The names and
    /// values are already validated.
    SetParameters(Vec<(String, String)>),
    /// Change the users: `OK` or a number, or an error.
    ChangeUsers(UsersChange),
    /// Run a `CLIENT` command at every node in reach.
    Clients(Box<ClientOrder>),
    /// Kill the busy script or function, on whichever node it runs: `OK`, or an error.
    KillScript {
        /// True for `FUNCTION KILL`, false for `SCRIPT KILL`.
        is_function: bool,
    },
    /// Make a node of this datacenter the primary: `OK` once it is, or an error.
    Promote(NodeId),
    /// Generate a random password: a bulk string.
    Password {
        /// Its length in hexadecimal digits.
        digits: usize,
    },
}

/// A change to the ACL users. All rules except passwords are already validated.
#[derive(Clone, PartialEq, Eq)]
pub enum UsersChange {
    /// Create or modify a user; the reply is `OK`.
    Set {
        /// The user name.
        name: String,
        /// The rules in order; `>` and `<` precede plaintext passwords.
        words: Vec<String>,
    },
    /// Delete users; the reply is the number deleted.
    Remove(Vec<String>),
}

/// The arguments hold passwords, so they are never printed.
impl fmt::Debug for UsersChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Set { name, .. } => f.debug_struct("Set").field("name", name).finish(),
            Self::Remove(names) => f.debug_tuple("Remove").field(names).finish(),
        }
    }
}

/// Bytes that are never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Vec<u8>);

impl Secret {
    /// Wraps a copy of `bytes`.
    #[must_use]
    pub fn new(bytes: &[u8]) -> Self {
        Self(bytes.to_vec())
    }

    /// The bytes.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}
