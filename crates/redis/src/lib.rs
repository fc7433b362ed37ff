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
//! Invariants: every command gives exactly one reply, in the protocol that was spoken when it
//! came; a refused command has changed nothing and called nothing; the calls of one round write
//! different keys or only read, so that a driver may make them all at once.
//!
//! Nothing here knows a node, a peer, a socket or a clock. A command is defined in its row of the
//! table and nowhere else: dispatch, `COMMAND` and the documents read it there.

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

/// What becomes of one command.
#[derive(Debug)]
#[must_use]
pub enum Step {
    /// It is answered: the reply is written.
    Reply,
    /// The calls are to be made, and their outcomes given to [`finish`].
    Calls {
        /// What to ask; nothing for a command that only waits for its turn.
        calls: Vec<Call>,
        /// How to answer.
        pending: Pending,
    },
    /// It blocks until data arrives or it times out. No later command of the connection begins
    /// before.
    Wait(Blocked),
    /// Only the driver can answer, once all commands before are answered.
    Ask(Question),
    /// It is answered, and the connection is to be closed once the reply is sent.
    Close,
}

/// What only the driver knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    /// What the node says about itself, as JSON: a bulk string.
    Status,
    /// Where the versions of a key are, by what its owners say: a bulk string of JSON, or an error.
    Trace {
        /// In which keyspace.
        keyspace: Keyspace,
        /// The key.
        key: Vec<u8>,
    },
    /// Whether every write that was answered before is everywhere within so many milliseconds: 1 or
    /// 0, when that is known.
    AwaitConverged(u64),
    /// What the session has seen: a bulk string.
    Token,
    /// What an operator asks or orders about the members, as the words behind `STARLING NODE`: a
    /// bulk string of JSON, or an error.
    Members(Vec<String>),
    /// What the session has noted of its last answers; its connection tells it.
    Last,
    /// Make the session see at least this: `OK`, or an error.
    AdoptToken(Token),
    /// Whether a password is a user's; [`finish_login`] writes the reply, and no later command of
    /// the connection may begin before.
    Login {
        /// The claimed user name.
        user: String,
        /// What it says.
        password: Secret,
    },
    /// Change a keyspace's default consistency: `OK`, or an error. What is named, and its value,
    /// were checked.
    ChangeConsistency {
        /// Which one.
        keyspace: Keyspace,
        /// What becomes different: pairs as [`api::Consistency::set`] takes them.
        changes: Vec<(String, String)>,
    },
    /// Change the users: `OK` or a number, or an error.
    ChangeUsers(UsersChange),
    /// End the script or the function that has run for long, wherever it runs: `OK`, or an error.
    EndScript {
        /// Which of the two.
        is_function: bool,
    },
    /// A random password of so many hexadecimal digits: a bulk string.
    Password {
        /// How many.
        digits: usize,
    },
}

/// What an operator wants of the users. Every word was checked, but for those of passwords.
#[derive(Clone, PartialEq, Eq)]
pub enum UsersChange {
    /// Make one, or change it: `OK`.
    Set {
        /// The user name.
        name: String,
        /// The words, in order; `>` and `<` stand before passwords as they were typed.
        words: Vec<String>,
    },
    /// Remove them: how many there were.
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
    /// Keeps bytes from being printed.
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

/// A command whose calls are under way.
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
    /// Says whether the command is answered once its calls are. Otherwise it may ask again, and no
    /// later command of the connection may begin before.
    #[must_use]
    pub const fn is_last_round(&self) -> bool {
        self.then.is_last()
    }

    /// Says whether the connection is to be closed in place of a reply: a command that takes or
    /// waits has lost its primary. Many workers end at an error there, and all know a broken
    /// connection, which says the same: it may have been done.
    #[must_use]
    pub fn is_lost(&self, outcomes: &[Outcome]) -> bool {
        matches!(outcomes, [Outcome::Failed(api::CallError::Unanswered)])
            && [Flag::Blocking, Flag::Write].iter().all(|flag| self.command.flags.contains(flag))
    }

    /// Returns which command it is.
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

    /// Makes calls that the user may make.
    fn make(self, calls: Vec<Call>) -> Result<Step, Refusal> {
        if let Some(rights) = &self.asker.rights {
            rights.admit(&calls)?;
        }
        Ok(Step::Calls { calls, pending: self })
    }
}

/// Takes one command: answers it, or says which calls it needs.
///
/// `args` holds the name and the arguments as [`resp::Parser`] finds them. A reply in
/// [`Step::Reply`] and [`Step::Close`] is written at once, behind the replies of all commands
/// before: a driver that pipelines keeps the order.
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
    // The command that turns replies on is the first to be answered. What a client subscribes to is
    // told to it in any case, so that is confirmed too.
    if session.answers == Answers::On || is_subscribing(args) {
        writer.raw(&unread);
    }
    if session.answers == Answers::Skip {
        session.answers = Answers::On;
    }
    silenced(step)
}

/// Finds the command that is meant, and takes it.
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
        // A web page had a browser send this here: what follows was not meant by the user.
        Err(_) if is_http(args) => Step::Close,
        Err(refusal) => {
            session.transaction.spoil();
            session.facts.command.set(None);
            refusal.write("", writer);
            Step::Reply
        }
    }
}

/// Whether a command listens to messages, or ends that.
fn is_subscribing(args: &[&[u8]]) -> bool {
    let found = table::find(args).ok().filter(|found| found.group == command::Group::PubSub);
    found.is_some_and(|found| !found.is_publishing())
}

/// Keeps the reply to a command from its client, whenever it comes.
fn silenced(step: Step) -> Step {
    match step {
        Step::Calls { calls, pending } => {
            Step::Calls { calls, pending: Pending { is_silent: true, ..pending } }
        }
        Step::Wait(blocked) => Step::Wait(Blocked { is_silent: true, ..blocked }),
        step => step,
    }
}

/// Whether a line is one of a request that a browser makes.
fn is_http(args: &[&[u8]]) -> bool {
    args.first().is_some_and(|name| turn::is_word(name, "post") || turn::is_word(name, "host:"))
}

/// The error while a script blocks all clients.
pub const BUSY_SCRIPT: &str =
    "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.";
/// The error while a function blocks all clients.
pub const BUSY_FUNCTION: &str =
    "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.";

/// Carries a command out, or queues it, if its user may run it. A denied command is not reported to
/// monitors.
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

/// Lets a command pass that its user may run, with all it names, and says what else may be asked.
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

/// Whether a command carries its own proof: a node that asks to be let in knows the cluster's
/// secret, and no user.
fn is_proven_otherwise(command: &Command, args: &[&[u8]]) -> bool {
    command.container == Some("starling")
        && command.name == "node"
        && args.get(2).is_some_and(|word| turn::is_word(word, "admit"))
}

/// Takes what the calls of a command came to, in the order of the calls: answers it, or says which
/// calls it needs next.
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

/// Makes the calls of a round, if there is another.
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
