//! The Redis surface: the command table and one file per family; arguments become calls, and
//! outcomes become one reply.
//!
//! ```text
//! bytes -> resp::Parser -> arguments -> begin  -> Calls    -> the node -> outcomes
//!                                       |      -> Reply, Close              |
//!                                       +--- another round of Calls <-+     |
//! bytes <- resp::Writer <------------------------------------- finish <-----+
//! ```
//!
//! Invariants: every command gives exactly one reply, in the protocol in use when it arrived; a
//! refused command has changed nothing and called nothing; the calls of one round write different
//! keys or only read, so that a driver may make them all at once.
//!
//! This crate has no access to nodes, peers, sockets or clocks. A command is defined by its row in
//! the table, which dispatch, `COMMAND` and the documentation all read.

mod assembly;
mod atomic;
mod command;
mod content;
mod dump;
mod expiry;
mod facts;
mod families;
mod glob;
mod hub;
mod keyspec;
mod meter;
mod now;
mod point_commands;
mod refusal;
mod rounds;
mod session;
mod slot;
mod table;
mod turn;
mod users;
mod view;

use std::fmt;
use std::rc::Rc;

use api::{Call, Outcome, Token};
use cells::Keyspace;
use resp::{Protocol, Writer};

pub use atomic::{Execution, RunningScript, World, script_operation};
use command::{Command, Flag};
pub use families::connection::finish_login;
use families::{observing, pubsub, tracking, transactions};
pub use hub::tracking::Origin;
pub use hub::{
    Awaited, BusyScript, Classes, ClientAction, ClientHub, CpuTime, Eviction, ExpirySample, Fed,
    KeyEvent, Kind, Push, Said, Unblocking, Wakes, events_of, fed_by,
};
pub use meter::{Meter, Named, Notes};
pub use now::Now;
pub use point_commands::{PointCommand, item_ahead};
use refusal::Refusal;
use rounds::{Asked, Asker, Next, Then};
pub use rounds::{Blocked, SpreadWanted};
use session::Answers;
pub use session::{ClientId, Session};
use turn::Turn;
use users::Rights;
pub use users::{DEFAULT_USER, Denial, Guard, RuleError, User, Users, Wish};
pub use view::{ClusterNode, ClusterView, Liveness, SlotRange};

/// What the driver must do next for a command.
#[derive(Debug)]
#[must_use]
pub enum Step {
    /// Nothing: the reply is written.
    Reply,
    /// Execute the calls and pass their outcomes to [`crate::finish`].
    Calls {
        /// Empty if the command only waits for earlier commands to complete.
        calls: Vec<Call>,
        /// The state to pass along with the outcomes.
        pending: Pending,
    },
    /// Block until data arrives or the timeout expires. Later commands of the connection wait.
    Wait(Blocked),
    /// Answer a request, once all earlier commands are answered.
    Ask(Question),
    /// Send the reply, then close the connection.
    Close,
}

/// A request that only the driver can answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    /// The node's status: a bulk string of JSON.
    Status,
    /// The versions of a key on each of its owners: a bulk string of JSON, or an error.
    Trace {
        /// The keyspace.
        keyspace: Keyspace,
        /// The key.
        key: Vec<u8>,
    },
    /// Wait up to this many milliseconds for all acknowledged writes to reach all owners: 1 or 0.
    AwaitConverged(u64),
    /// The session token: a bulk string.
    Token,
    /// A membership command, as the arguments of `STARLING NODE`: a bulk string of JSON, or an
    /// error.
    Members(Vec<String>),
    /// `STARLING LAST`, answered with [`crate::Session::tell_last`].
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
    /// Change the users: `OK` or a number, or an error.
    ChangeUsers(UsersChange),
    /// Kill the busy script or function, on whichever node it runs: `OK`, or an error.
    EndScript {
        /// True for `FUNCTION KILL`, false for `SCRIPT KILL`.
        is_function: bool,
    },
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

/// A command whose calls are in flight.
#[derive(Debug)]
#[must_use = "the client waits for its reply"]
pub struct Pending {
    then: Then,
    asker: Asker,
    command: &'static Command,
    protocol: Protocol,
    /// The client wants no reply.
    is_silent: bool,
}

impl Pending {
    /// Returns whether the reply follows these calls. If not, another round may follow, and later
    /// commands of the connection must wait.
    #[must_use]
    pub const fn is_last_round(&self) -> bool {
        self.then.is_last()
    }

    /// Returns whether to close the connection instead of replying: a blocking write has lost its
    /// primary, so its result is unknown. Many queue workers exit on an error reply, but reconnect
    /// after a closed connection.
    #[must_use]
    pub fn is_lost(&self, outcomes: &[Outcome]) -> bool {
        matches!(outcomes, [Outcome::Failed(api::CallError::Unanswered)])
            && [Flag::Blocking, Flag::Write].iter().all(|flag| self.command.flags.contains(flag))
    }

    /// Returns the command's table row.
    #[must_use]
    pub const fn command(&self) -> Named {
        Named(self.command)
    }

    fn ask(self, asked: Asked) -> Result<Step, Refusal> {
        let is_turn_only = matches!(self.then, Then::Act(_));
        assert!(is_turn_only || !asked.is_empty(), "a command that asks nothing is answered");
        let calls = asked.into_iter().map(|(key, operation)| self.asker.call(key, operation));
        let calls = calls.collect::<Result<Vec<_>, _>>()?;
        self.make(calls)
    }

    /// Checks the calls against the user's permissions.
    fn make(self, calls: Vec<Call>) -> Result<Step, Refusal> {
        if let Some(rights) = &self.asker.rights {
            rights.admit(&calls)?;
        }
        Ok(Step::Calls { calls, pending: self })
    }
}

/// Starts a command: writes its reply, or returns the step that it needs.
///
/// `args` holds the name and the arguments from [`resp::Parser`]. For [`Step::Reply`] and
/// [`Step::Close`] the reply is written immediately; a pipelining driver must send it after the
/// replies of earlier commands.
pub fn begin(
    session: &mut Session,
    args: &[&[u8]],
    now: Now,
    view: &ClusterView,
    writer: &mut Writer<'_>,
) -> Step {
    writer.set_protocol(session.protocol);
    if args.is_empty() {
        // The parser skips empty commands, and clients expect no reply to them.
        return Step::Reply;
    }
    if session.answers == Answers::On {
        return look_up(session, args, now, view, writer);
    }
    if session.answers == Answers::SkipNext {
        session.answers = Answers::Skip;
    }
    // With replies turned off, they go to a buffer that is discarded.
    let mut unread = Vec::new();
    let mut nowhere = Writer::new(&mut unread, session.protocol);
    let step = look_up(session, args, now, view, &mut nowhere);
    // `CLIENT REPLY ON` is itself answered. Subscription confirmations are pushes, which are always
    // sent.
    if session.answers == Answers::On || is_subscribing(args) {
        writer.raw(&unread);
    }
    if session.answers == Answers::Skip {
        session.answers = Answers::On;
    }
    silenced(step)
}

/// Looks up a command and dispatches it.
fn look_up(
    session: &mut Session,
    args: &[&[u8]],
    now: Now,
    view: &ClusterView,
    writer: &mut Writer<'_>,
) -> Step {
    match table::find(args) {
        Ok(found) => {
            session.note(found, now.instant);
            take(session, found, (args, now), view, writer)
        }
        // Probably a cross-protocol attack from a web page: do not run the request body.
        Err(_) if is_http(args) => Step::Close,
        Err(refusal) => {
            session.transaction.spoil();
            session.facts.command.set(None);
            refusal.write("", writer);
            Step::Reply
        }
    }
}

/// Whether a command subscribes or unsubscribes.
fn is_subscribing(args: &[&[u8]]) -> bool {
    let found = table::find(args).ok().filter(|found| found.group == command::Group::PubSub);
    found.is_some_and(|found| !found.is_publishing())
}

/// Marks a step so that its eventual reply is discarded.
fn silenced(step: Step) -> Step {
    match step {
        Step::Calls { calls, pending } => {
            Step::Calls { calls, pending: Pending { is_silent: true, ..pending } }
        }
        Step::Wait(blocked) => Step::Wait(Blocked { is_silent: true, ..blocked }),
        step => step,
    }
}

/// Whether the command is really a line of an HTTP request.
fn is_http(args: &[&[u8]]) -> bool {
    args.first().is_some_and(|name| turn::is_word(name, "post") || turn::is_word(name, "host:"))
}

/// The error while a script blocks all clients.
pub const BUSY_SCRIPT: &str =
    "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.";
/// The error while a function blocks all clients.
pub const BUSY_FUNCTION: &str =
    "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.";

/// Checks permissions, then runs or queues a command. A denied command is not sent to monitors.
fn take(
    session: &mut Session,
    found: &'static Command,
    (args, now): (&[&[u8]], Now),
    view: &ClusterView,
    writer: &mut Writer<'_>,
) -> Step {
    let is_held_up = !session.is_atomic && !found.flags.contains(&Flag::AllowBusy);
    if is_held_up && let Some((script, _)) = session.hub.busy(now.instant) {
        session.transaction.spoil();
        writer.error(if script.is_function { BUSY_FUNCTION } else { BUSY_SCRIPT });
        return Step::Reply;
    }
    let rights = match admit(session, found, args, now) {
        Ok(rights) => rights,
        Err(refusal) => {
            session.transaction.spoil();
            refusal.write(&found.full_name(), writer);
            return Step::Reply;
        }
    };
    if !session.is_atomic {
        observing::tell_monitors(session, args, now);
    }
    let mut turn = Turn { session, command: found, args, now, view, writer, rights };
    let is_queued = turn.session.transaction.is_open() && !transactions::is_immediate(found);
    let step = match pubsub::check(&turn) {
        Err(refusal) => Err(refusal),
        Ok(()) if is_queued => transactions::queue(&mut turn),
        Ok(()) => {
            tracking::note_reads(&mut turn);
            turn.run().map(|step| atomic::instead_of(step, &turn))
        }
    };
    turn.session.end_exception();
    turn.session.note_settled();
    match step {
        Ok(step) => step,
        Err(Refusal::Arity) if session.transaction.is_open() && found.name == "exec" => {
            session.transaction.end();
            let text = "EXECABORT Transaction discarded because of: wrong number of arguments for \
                        'exec' command";
            Refusal::text(text).write("exec", writer);
            Step::Reply
        }
        Err(refusal) => {
            if is_queued {
                session.transaction.spoil();
            }
            refusal.write(&found.full_name(), writer);
            Step::Reply
        }
    }
}

/// Checks the user's permissions for a command. For a restricted user, returns the permissions
/// against which its calls must be checked too.
fn admit(
    session: &Session,
    command: &'static Command,
    args: &[&[u8]],
    now: Now,
) -> Result<Option<Rc<Rights>>, Refusal> {
    let user = session.user().and_then(|name| session.guard.active(name));
    let Some(user) = user else {
        let is_free = command.is_for_everyone() || is_proven_otherwise(command, args);
        return if is_free {
            Ok(None)
        } else {
            Err(Refusal::text("NOAUTH Authentication required."))
        };
    };
    if user.is_unbound() {
        return Ok(None);
    }
    let rights = Rights::new(session, user, now);
    match rights.user.check(command, args, session.database.0) {
        Ok(()) => Ok(Some(Rc::new(rights))),
        Err(denial) => Err(rights.refuse(&denial)),
    }
}

/// Whether this is `STARLING NODE ADMIT`, which authenticates with the cluster secret.
fn is_proven_otherwise(command: &Command, args: &[&[u8]]) -> bool {
    command.container == Some("starling")
        && command.name == "node"
        && args.get(2).is_some_and(|word| turn::is_word(word, "admit"))
}

/// Continues a command with the outcomes of its calls, in call order: writes its reply, or returns
/// the next step.
pub fn finish(pending: Pending, outcomes: &[Outcome], writer: &mut Writer<'_>) -> Step {
    if !pending.is_silent {
        return settle(pending, outcomes, writer);
    }
    let mut unread = Vec::new();
    silenced(settle(pending, outcomes, &mut Writer::new(&mut unread, writer.protocol())))
}

fn settle(pending: Pending, outcomes: &[Outcome], writer: &mut Writer<'_>) -> Step {
    let Pending { then, asker, command, protocol, .. } = pending;
    writer.set_protocol(protocol);
    let next = then.take(outcomes, writer);
    let step = next.and_then(|next| go_on(next, asker, command, protocol));
    step.unwrap_or_else(|refusal| {
        refusal.write(&command.full_name(), writer);
        Step::Reply
    })
}

/// Converts a handler's result into a step for the driver.
fn go_on(
    next: Next,
    asker: Asker,
    command: &'static Command,
    protocol: Protocol,
) -> Result<Step, Refusal> {
    match next {
        Next::Answered => Ok(Step::Reply),
        Next::Ask(asked, then) => {
            Pending { then, asker, command, protocol, is_silent: false }.ask(asked)
        }
        Next::Call(calls, then) => {
            assert!(!calls.is_empty(), "a command that asks nothing is answered at once");
            Pending { then, asker, command, protocol, is_silent: false }.make(calls)
        }
        Next::Wait(wait) => {
            Ok(Step::Wait(Blocked { wait, asker, command, protocol, is_silent: false }))
        }
    }
}
