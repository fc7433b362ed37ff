//! The settings of one connection: protocol, keyspace, levels, names.

pub(crate) mod export;
pub(crate) mod login;
pub(crate) mod tracking;
pub(crate) mod transaction;

use std::cell::Cell;
use std::cell::Ref;
use std::collections::BTreeSet;
use std::rc::Rc;

use api::{CallOrder, Consistency, Exemptions, PortRole, SessionId};
use causality::Instant;
use cells::Keyspace;
use resp::{Protocol, Writer};

use crate::client_info::{ClientId, ClientInfo, Database};
use crate::clock::Now;
use crate::command::{Command, Flag, Group};
use crate::command_timer::CommandTimer;
use crate::continuation::OnDoubt;
use crate::hub::ClientHub;
use crate::hub::outage::Telling;
use crate::memory::{Account, Charge};
use crate::permissions::{Denials, Permissions};
use crate::session::export::{ExportOptions, ExportSteps};
use crate::session::login::{Admission, Login, Proof};
use crate::session::tracking::Caching;
use crate::session::transaction::Transaction;
use crate::users::{Denial, Guard, User};

/// The `CLIENT REPLY` mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplyMode {
    On,
    Off,
    /// Skip the reply of the next command.
    SkipNext,
    /// Skip the reply of the current command.
    Skip,
}

/// The `MONITOR` lines of a forwarded command's scripts. They travel back with its reply.
#[derive(Debug, Default)]
pub(crate) struct ScriptLines {
    pub(crate) lines: Vec<Vec<u8>>,
    pub(crate) size: usize,
}

/// The state of one connection between two commands.
#[derive(Debug)]
pub struct Session {
    pub(crate) id: ClientId,
    /// The part that other connections can see.
    pub(crate) info: Rc<ClientInfo>,
    /// This is a temporary session that executes a forwarded command.
    pub(crate) is_atomic: bool,
    /// What its transaction has published. Subscribers get that once the writes are committed.
    pub(crate) published: Vec<api::Publication>,
    /// The shard to which a forwarded command is confined, if any.
    pub(crate) only_shard: Option<u16>,
    /// What scripts have called, if the client's node has monitors.
    pub(crate) script_lines: Option<ScriptLines>,
    /// The keys that a forwarded command has read, if its client tracks them.
    pub(crate) read_keys: Option<BTreeSet<Vec<u8>>>,
    pub(crate) caching: Option<Caching>,
    /// `READONLY` is set: reads go to the nearest owner.
    pub(crate) reads_near: bool,
    /// `CLIENT NO-TOUCH` is on.
    pub(crate) no_touch: bool,
    /// The command that is being executed may write above `maxmemory`.
    pub(crate) allow_oom: bool,
    pub(crate) on_doubt: OnDoubt,
    pub(crate) reply_mode: ReplyMode,
    /// The next blocking pop goes behind the waiters: since its last one, the client has added to a
    /// list or a sorted set, or has sent more while it was blocked.
    pub(crate) yields_to_waiters: Cell<bool>,
    pub(crate) is_query_silent: bool,
    pub(crate) transaction: Transaction,
    pub(crate) hub: Rc<ClientHub>,
    /// Replies that involved fallback nodes, since the last `STARLING LAST`.
    sloppy_count: i64,
    pub(crate) guard: Rc<Guard>,
    /// The user; `None` until a required login succeeds.
    user: Option<String>,
    pub(crate) admission: Admission,
    /// The permissions with which a forwarded command began, once it has paused.
    pub(crate) kept_user: Option<Rc<User>>,
    /// The login whose password the driver is verifying.
    pub(crate) login: Option<Login>,
    pub(crate) export_options: ExportOptions,
    pub(crate) export: Option<ExportSteps>,
    /// Seeds commands with random results.
    rng: fastrand::Rng,
}

impl Session {
    /// Creates a session for a connection accepted at `now`. The addresses include ports.
    #[must_use]
    pub fn new(id: ClientId, peer: String, local: String, now: Instant) -> Self {
        let info = ClientInfo::new(id, peer, local, now);
        let mut session = Self::with_hub(Rc::default(), Rc::default(), info);
        session.set_user(session.guard.anonymous_user());
        session
    }

    /// Creates a session on an existing hub, unregistered and without a user.
    pub(crate) fn with_hub(hub: Rc<ClientHub>, guard: Rc<Guard>, info: ClientInfo) -> Self {
        let (id, now, info) = (info.id, info.since, Rc::new(info));
        Self {
            id,
            is_atomic: false,
            published: Vec::new(),
            only_shard: None,
            script_lines: None,
            read_keys: None,
            caching: None,
            reads_near: false,
            no_touch: false,
            allow_oom: false,
            on_doubt: OnDoubt::Close,
            reply_mode: ReplyMode::On,
            yields_to_waiters: Cell::new(false),
            is_query_silent: false,
            transaction: Transaction::new(Rc::clone(&info)),
            info,
            hub,
            sloppy_count: 0,
            guard,
            user: None,
            admission: Admission::default(),
            kept_user: None,
            login: None,
            export_options: ExportOptions::default(),
            export: None,
            rng: fastrand::Rng::with_seed(id.0 ^ now.0),
        }
    }

    /// Says at which port the client has connected.
    #[must_use]
    pub fn at_port(self, role: PortRole) -> Self {
        self.info.role.set(role);
        self
    }

    pub(crate) fn role(&self) -> PortRole {
        self.info.role.get()
    }

    /// Returns the hub that the session uses.
    #[must_use]
    pub fn hub(&self) -> &ClientHub {
        &self.hub
    }

    /// Registers the session with the node's hub, which replaces its private one.
    pub fn enter(&mut self, hub: Rc<ClientHub>) {
        hub.register(Rc::clone(&self.info));
        self.hub = hub;
    }

    /// Ends the session of a client that has disconnected, and frees what was kept for it.
    pub fn leave(&mut self) {
        self.transaction.end();
        self.hub.leave(self.id);
    }

    /// Charges what is kept for the session to an account, instead of to none.
    pub fn charge_to(&mut self, account: Account) {
        self.user().inspect(|user| account.log_in(user));
        self.info.account.replace(account);
    }

    pub(crate) fn account(&self) -> Ref<'_, Account> {
        self.info.account.borrow()
    }

    /// Returns an empty charge for what a command makes of a short request. An execution has no
    /// connection at the node that runs it, so there the command counts as one of its user.
    pub(crate) fn charge(&self) -> Charge {
        if !self.is_atomic {
            return self.account().charge();
        }
        let account = self.hub.memory.open(0, || {});
        account.log_in(self.user().unwrap_or_default());
        account.charge()
    }

    /// Returns the command that the driver must begin next, in place of any that the client sends.
    #[must_use]
    #[inline]
    pub fn next_command(&self) -> Option<&'static [u8]> {
        self.export.as_ref().map(|_| &b"sync"[..])
    }

    /// Writes the answer to a query, unless `CLIENT REPLY` has turned it off. `write` returns
    /// whether it had one.
    pub fn answer_query(
        &mut self,
        writer: &mut Writer<'_>,
        write: impl FnOnce(&mut Self, &mut Writer<'_>) -> bool,
    ) -> bool {
        if !self.is_query_silent {
            return write(self, writer);
        }
        let is_answered = write(self, &mut Writer::new(&mut Vec::new(), writer.protocol()));
        self.is_query_silent = !is_answered;
        is_answered
    }

    /// Whether a pool will check the connection before its next command. It does not in a
    /// transaction, nor after a handshake or a health check.
    #[must_use]
    pub fn is_between_requests(&self) -> bool {
        let is_preamble = |it: &Command| matches!(it.group, Group::Connection | Group::Server);
        !self.transaction.is_open()
            && !self.transaction.is_watching()
            && !self.info.command.get().is_some_and(is_preamble)
    }

    /// Whether the client is in RESP2 subscriber mode.
    pub(crate) fn is_in_subscriber_mode(&self) -> bool {
        self.protocol() == Protocol::Resp2 && self.hub.subscription_count(&self.info) > 0
    }

    /// Returns the selected keyspace.
    #[must_use]
    pub fn keyspace(&self) -> Keyspace {
        self.database().keyspace()
    }

    /// Returns the session's consistency, or else the keyspace's default.
    pub(crate) fn consistency(&self) -> Consistency {
        let usual = || self.hub.default_consistency.of(self.database().keyspace());
        let chosen = self.info.consistency.get().unwrap_or_else(usual);
        match self.caching {
            // Cached values must be read at the primary, which sends the invalidations.
            Some(_) => Consistency { order: CallOrder::Primary, staleness: None, ..chosen },
            None => chosen,
        }
    }

    /// Whether the connection has its keyspace's defaults, and the node cannot write with them.
    pub(crate) fn is_in_outage(&self) -> bool {
        self.hub.outage().unwritable.contains(self.keyspace()) && self.has_defaults()
    }

    /// How the connection is told of an outage. After `LOADING` a library may repeat the command on
    /// a new connection, which would lack what this one has chosen.
    #[inline]
    pub(crate) fn telling(&self) -> Telling {
        match Telling::for_library(&self.info.library_name.borrow()) {
            Telling::AsLoading if self.has_defaults() && self.on_doubt == OnDoubt::Close => {
                Telling::AsLoading
            }
            _ => Telling::Plain,
        }
    }

    pub(crate) const fn exemptions(&self) -> Exemptions {
        Exemptions { no_touch: self.no_touch, allow_oom: self.allow_oom }
    }

    fn has_defaults(&self) -> bool {
        let is_usual = |chosen| chosen == self.hub.default_consistency.of(self.keyspace());
        !self.reads_near && self.info.consistency.get().is_none_or(is_usual)
    }

    /// Returns the timer for the connection's commands.
    #[must_use]
    pub fn timer(&self) -> CommandTimer {
        CommandTimer { info: Rc::clone(&self.info), hub: Rc::clone(&self.hub) }
    }

    /// Notes that a wait has ended, so that the connection is not idle since its start.
    pub fn note_active(&self, now: Instant) {
        self.info.active.set(now);
    }

    /// Notes that commands were pipelined behind a wait. They begin as soon as it ends, before a
    /// waiter at another node has heard that its turn has come.
    pub fn note_pipelined_wait(&self) {
        self.yields_to_waiters.set(true);
    }

    /// Records the start of a command.
    pub(crate) fn note(&self, command: &'static Command, now: Instant) {
        self.info.command.set(Some(command));
        self.info.active.set(now);
        if matches!(command.group, Group::List | Group::SortedSet) {
            self.yields_to_waiters.update(|it| it || command.flags.contains(&Flag::DenyOom));
        }
        if !self.is_atomic {
            self.hub.commands_count.update(|count| count + 1);
        }
    }

    pub(crate) fn note_unknown_command(&mut self) {
        self.info.command.set(None);
        self.transaction.mark_failed();
    }

    pub(crate) fn set_protocol(&mut self, protocol: Protocol) {
        self.info.protocol.set(protocol);
    }

    pub(crate) fn set_database(&mut self, database: Database) {
        self.info.database.set(database.0);
    }

    pub(crate) fn database(&self) -> Database {
        Database(self.info.database.get())
    }

    pub(crate) fn set_name(&self, name: &[u8]) {
        *self.info.name.borrow_mut() = name.to_vec();
    }

    /// Attaches the node's access control. `certified` is the name in a verified client
    /// certificate.
    #[must_use]
    pub fn guarded(self, guard: Rc<Guard>, certified: Option<String>) -> Self {
        let mut guarded = Self { guard, user: None, ..self };
        guarded.admit_unasked(certified);
        guarded
    }

    pub(crate) fn set_user(&mut self, user: Option<String>) {
        user.as_ref().inspect(|user| self.account().log_in(user));
        self.info.user.replace(user.clone());
        self.user = user;
    }

    /// The session's user.
    #[must_use]
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// The current permissions of the session's user; `None` if there is none, or it is disabled.
    pub(crate) fn active_user(&self) -> Option<Rc<User>> {
        self.kept_user.clone().or_else(|| self.guard.active(self.user()?))
    }

    /// Checks a command, and logs a denial. For a restricted user, returns the permissions against
    /// which the command's calls must be checked too.
    pub(crate) fn authorize(
        &self,
        user: Rc<User>,
        command: &Command,
        args: &[&[u8]],
        now: Now,
    ) -> Result<Option<Rc<Permissions>>, Denial> {
        if user.is_unrestricted() {
            return Ok(None);
        }
        let mut permissions = Permissions { user, selector: 0, denials: self.denials(now) };
        let checked = permissions.user.check(command, args, self.database().0);
        permissions.selector = checked.inspect_err(|denial| permissions.log(denial))?;
        Ok(Some(Rc::new(permissions)))
    }

    pub(crate) fn denials(&self, now: Now) -> Denials {
        Denials {
            guard: Rc::clone(&self.guard),
            info: Rc::clone(&self.info),
            hub: Rc::clone(&self.hub),
            is_in_transaction: self.transaction.is_open(),
            now,
        }
    }

    /// Implements `RESET`. The library name and version are kept, as in Redis.
    pub(crate) fn reset(&mut self) {
        self.set_protocol(Protocol::Resp2);
        self.set_database(Database::default());
        self.info.consistency.set(None);
        self.reads_near = false;
        self.no_touch = false;
        self.account().spare(false);
        self.on_doubt = OnDoubt::Close;
        self.set_name(&[]);
        self.reply_mode = ReplyMode::On;
        self.hub.unsubscribe_all(self.id);
        self.transaction.end();
        self.stop_caching();
        self.admit(self.guard.anonymous_user(), Proof::None);
    }

    /// Counts a reply that involved fallback nodes.
    pub const fn note_sloppy(&mut self) {
        self.sloppy_count += 1;
    }

    /// Writes the reply of `STARLING LAST` and resets its counter.
    pub fn write_last(&mut self, writer: &mut Writer<'_>) {
        writer.set_protocol(self.protocol());
        writer.map(1);
        writer.field("sloppy").integer(std::mem::take(&mut self.sloppy_count));
    }

    pub(crate) fn reseed(&mut self, seed: u64) {
        self.rng.seed(seed);
    }

    /// Returns the next random seed.
    pub(crate) fn seed(&mut self) -> u64 {
        self.rng.u64(..)
    }

    /// Returns the session's id in calls to the node.
    #[must_use]
    pub const fn session_id(&self) -> SessionId {
        SessionId(self.id.0)
    }

    /// Returns the version of the protocol that replies are written in.
    #[must_use]
    pub fn protocol(&self) -> Protocol {
        self.info.protocol.get()
    }
}
