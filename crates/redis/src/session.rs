//! The settings of one connection: protocol, keyspace, levels, names.

use std::collections::BTreeSet;
use std::rc::Rc;

use api::{CallOrder, Consistency, SessionId};
use causality::Instant;
use cells::Keyspace;
use resp::{Protocol, Writer};

use crate::atomic::Begun;
use crate::command::{Command, Flag};
use crate::facts::Facts;
use crate::families::connection::Login;
use crate::families::protocol_number;
use crate::families::tracking::Caching;
use crate::families::transactions::Transaction;
use crate::hub::{ClientHub, Push};
use crate::meter::Meter;
use crate::rounds::Blocked;
use crate::table;
use crate::users::Guard;

/// Commands that Redis holds up with those that write.
const MAY_SPREAD: [&str; 6] = ["publish", "spublish", "pfcount", "eval", "evalsha", "fcall"];

/// Names a connection to this node; never used again while the node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(pub u64);
codec::coded_struct!(ClientId { 0 });

/// Whether commands are answered: what `CLIENT REPLY` said last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answers {
    On,
    Off,
    /// Not the next one.
    SkipNext,
    /// Not this one.
    Skip,
}

/// The state of one connection between two commands.
#[derive(Debug)]
pub struct Session {
    pub(crate) id: ClientId,
    /// What others are told about it.
    pub(crate) facts: Rc<Facts>,
    pub(crate) protocol: Protocol,
    pub(crate) database: Database,
    /// How it asks, once it has said so itself.
    pub(crate) consistency: Option<Consistency>,
    /// It stands for that of another node's client, for one command that is carried out here whole.
    pub(crate) is_atomic: bool,
    /// The shard that such a command may touch, when that is not all of them.
    pub(crate) only_shard: Option<u16>,
    /// What such a command has begun to do with scripts.
    pub(crate) begun: Option<Begun>,
    /// The keys that such a command has read, if its client caches them.
    pub(crate) read_keys: Option<BTreeSet<Vec<u8>>>,
    pub(crate) caching: Option<Caching>,
    /// Its reads are answered by the nearest owner.
    pub(crate) reads_near: bool,
    pub(crate) answers: Answers,
    pub(crate) transaction: Transaction,
    /// What it shares with the other connections of the node.
    pub(crate) hub: Rc<ClientHub>,
    /// Answers in which fallback nodes took part, since the client asked for them last.
    sloppy_count: i64,
    pub(crate) guard: Rc<Guard>,
    /// The user; `None` until a required login succeeds.
    user: Option<String>,
    /// What goes on once the driver has compared a password.
    pub(crate) login: Option<Login>,
    /// Where choices at random begin.
    rng: fastrand::Rng,
}

/// The keyspaces that clients reach by number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Database(pub(crate) u32);

impl Database {
    /// Returns the keyspace; 0 is never a client's.
    pub(crate) const fn keyspace(self) -> Keyspace {
        Keyspace(self.0 + 1)
    }
}

impl Session {
    /// Starts a session for a connection accepted at `now`, between two addresses with ports.
    #[must_use]
    pub fn new(id: ClientId, peer: String, local: String, now: Instant) -> Self {
        let mut session = Self::within((Rc::default(), Rc::default()), (id, peer, local), now);
        session.speak_as(session.guard.nobody());
        session
    }

    /// Starts a session beside the other ones of a node, with no user yet.
    pub(crate) fn within(
        (hub, guard): (Rc<ClientHub>, Rc<Guard>),
        (id, peer, local): (ClientId, String, String),
        now: Instant,
    ) -> Self {
        Self {
            id,
            facts: Rc::new(Facts::new(id, peer, local, now)),
            protocol: Protocol::Resp2,
            database: Database::default(),
            consistency: None,
            is_atomic: false,
            only_shard: None,
            begun: None,
            read_keys: None,
            caching: None,
            reads_near: false,
            answers: Answers::On,
            transaction: Transaction::default(),
            hub,
            sloppy_count: 0,
            guard,
            user: None,
            login: None,
            rng: fastrand::Rng::with_seed(id.0 ^ now.0),
        }
    }

    /// Joins the other connections of the node; before, it is alone.
    pub fn enter(&mut self, hub: Rc<ClientHub>) {
        hub.clients.borrow_mut().insert(self.id, Rc::clone(&self.facts));
        hub.connections_count.set(hub.connections_count.get() + 1);
        self.hub = hub;
    }

    /// Returns until when a command is held up by `CLIENT PAUSE`, if it is.
    #[must_use]
    pub fn held_up(&self, args: &[&[u8]], now: Instant) -> Option<Instant> {
        // Nearly always nothing is held up.
        self.hub.pause.get()?;
        let command = table::find(args).ok()?;
        if command.full_name() == "client|unpause" {
            return None;
        }
        let is_written =
            command.flags.contains(&Flag::Write) || self.transaction.would_write(command);
        self.hub.paused(is_written || MAY_SPREAD.contains(&command.name), now)
    }

    /// Returns the keyspace of its keys.
    #[must_use]
    pub const fn keyspace(&self) -> Keyspace {
        self.database.keyspace()
    }

    /// Returns how its calls are made: as it has said, else as is usual in its keyspace.
    pub(crate) fn consistency(&self) -> Consistency {
        let usual = || self.hub.usual_consistency.of(self.database.keyspace());
        let chosen = self.consistency.unwrap_or_else(usual);
        match self.caching {
            // What is cached is read where its changes are told from.
            Some(_) => Consistency { order: CallOrder::Primary, staleness: None, ..chosen },
            None => chosen,
        }
    }

    /// Returns the meter that times the connection's commands.
    #[must_use]
    pub fn meter(&self) -> Meter {
        Meter { facts: Rc::clone(&self.facts), hub: Rc::clone(&self.hub) }
    }

    /// Notes that a command begins.
    pub(crate) fn note(&self, command: &'static Command, now: Instant) {
        self.facts.command.set(Some(command));
        self.facts.active.set(now);
        if self.is_atomic {
            return;
        }
        self.hub.commands_count.set(self.hub.commands_count.get() + 1);
    }

    /// Notes what a command has left, for others to see.
    pub(crate) fn note_settled(&self) {
        self.facts.database.set(self.database.0);
        self.facts.protocol.set(protocol_number(self.protocol));
        self.facts.multi.set(self.multi_count());
    }

    /// Gives the connection a name.
    pub(crate) fn set_name(&self, name: &[u8]) {
        *self.facts.name.borrow_mut() = name.to_vec();
    }

    /// Puts the session behind a guard; `certified` is the name in a certificate that was checked.
    #[must_use]
    pub fn guarded(self, guard: Rc<Guard>, certified: Option<String>) -> Self {
        let certified = certified.filter(|name| guard.active(name).is_some());
        let user = certified.or_else(|| guard.nobody());
        let mut guarded = Self { guard, ..self };
        guarded.speak_as(user);
        guarded
    }

    /// Sets the session's user.
    pub(crate) fn set_user(&mut self, name: String) {
        self.speak_as(Some(name));
    }

    fn speak_as(&mut self, user: Option<String>) {
        self.facts.user.replace(user.clone());
        self.user = user;
    }

    /// The session's user.
    #[must_use]
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// Says whether its user may still be told what it listens to.
    #[must_use]
    pub fn may_hear(&self, push: &Push) -> bool {
        let user = self.user().and_then(|name| self.guard.active(name));
        user.is_some_and(|user| user.may_hear(push))
    }

    /// Says whether its user may still be given what it waits for.
    #[must_use]
    pub fn may_go_on(&self, blocked: &Blocked) -> bool {
        let user = self.user().and_then(|name| self.guard.active(name));
        user.is_some_and(|user| user.may_go_on(blocked, self.database.0))
    }

    /// Forgets everything but the connection's identity; the library stays known, as in Redis.
    pub(crate) fn reset(&mut self) {
        self.protocol = Protocol::Resp2;
        self.database = Database::default();
        self.consistency = None;
        self.reads_near = false;
        self.set_name(&[]);
        self.answers = Answers::On;
        self.hub.channels.borrow_mut().leave(self.id);
        self.hub.monitors.borrow_mut().remove(&self.id);
        self.transaction.end();
        self.stop_caching();
        self.speak_as(self.guard.nobody());
    }

    /// Notes that fallback nodes for owners took part in an answer.
    pub const fn note_sloppy(&mut self) {
        self.sloppy_count += 1;
    }

    /// Tells what was noted of the answers since it was told last: a map.
    pub fn tell_last(&mut self, writer: &mut Writer<'_>) {
        writer.set_protocol(self.protocol);
        writer.map(1);
        writer.bulk(b"sloppy");
        writer.integer(std::mem::take(&mut self.sloppy_count));
    }

    /// Begins its choices at random anew.
    pub(crate) fn choose_anew(&mut self, seed: u64) {
        self.rng.seed(seed);
    }

    /// Returns what the next choice at random is made from.
    pub(crate) fn seed(&mut self) -> u64 {
        self.rng.u64(..)
    }

    /// Returns the name that the node knows the session by.
    #[must_use]
    pub const fn at_node(&self) -> SessionId {
        SessionId(self.id.0)
    }

    /// Returns the version of the protocol that replies are written in.
    #[must_use]
    pub const fn protocol(&self) -> Protocol {
        self.protocol
    }
}
