//! Plain commands: those that read or write one key and never block, and `MGET`. They are the bulk
//! of typical traffic.
//!
//! Invariant: preparing one has no effect. So the driver can prepare several before it runs the
//! first, and leave any of them to [`crate::begin`], which gives the same result.

use std::rc::Rc;
use std::slice::from_ref;

use api::{
    BorrowedCall, Bytes, Call, CallOrder, Commands, Consistency, Level, Operation, Outcome,
    PointOperation, PortRole, SessionId,
};
use causality::Instant;
use cells::types::Item;
use cells::{KeyAddress, Keyspace};
use resp::{Protocol, Writer};
use smallvec::SmallVec;

use crate::atomic::units::reads_elsewhere;
use crate::client_info::{ClientId, ClientInfo, Database};
use crate::clock::Now;
use crate::cluster_view::ClusterView;
use crate::command::{Command, Flag, Group};
use crate::command_timer::CommandRow;
use crate::continuation::{OnDoubt, Pending, Then, finish};
use crate::families::{handler, table};
use crate::hub::ClientHub;
use crate::reply::ReplyShape;
use crate::request::{KeyRequest, Plan, Request, plan};
use crate::request_class::RequestClass;
use crate::row::Handler;
use crate::session::{ReplyMode, Session};
use crate::slot::shard_of;
use crate::step::Step;
use crate::users::User;

/// An `MGET` of more keys runs as a transaction, which can pause.
const KEYS_COUNT_MAX: usize = 128;

/// What holds for the plain commands of a session, until another kind of command runs on its node.
#[derive(Debug)]
pub struct PlainRules {
    /// `None` if the user may do everything.
    restricted: Option<Rc<User>>,
    database: Database,
    consistency: Consistency,
    reads_near: bool,
    session: SessionId,
}

/// A plain command whose words its user may send.
#[derive(Clone, Copy, Debug)]
pub struct PlainCommand<'a> {
    /// Its row of the command table.
    pub row: CommandRow,
    /// Its first key.
    pub key: KeyAddress<'a>,
    handler: &'static Handler,
    is_on_each: bool,
}

/// The call of a plain command, and how that is answered.
#[derive(Debug)]
pub enum Prepared<'a> {
    /// It borrows the command's words. An `MGET` has the call for its first key.
    Borrowed(BorrowedCall<'a>, PlainReply),
    /// Its handler has made exactly one call of its own.
    Owned(Vec<Call>, Pending),
}

/// Writes the reply to a call that borrows.
#[derive(Debug)]
pub struct PlainReply(Then);

impl PlainReply {
    /// Returns the one item that a call reads, if the reply can be written from its row.
    #[must_use]
    #[inline]
    pub fn item_of<'c>(&self, call: &'c BorrowedCall<'_>) -> Option<Item<'c>> {
        match (&self.0, PointOperation::of(&call.operation)?) {
            (Then::Reply(shape), PointOperation::Read(item)) if shape.is_of_item() => Some(item),
            _ => None,
        }
    }

    /// Writes it from what that item holds.
    #[inline]
    pub fn write_item(&self, found: Option<&[u8]>, writer: &mut Writer<'_>) {
        let Then::Reply(shape) = self.0 else { unreachable!("it has an item") };
        shape.write_item(found, writer);
    }
}

impl Prepared<'_> {
    /// Returns the field or member that its call looks up first.
    #[must_use]
    #[inline]
    pub fn first_item(&self) -> Item<'_> {
        match self {
            Self::Borrowed(call, _) => call.operation.first_item(),
            Self::Owned(..) => Item::String,
        }
    }

    /// Whether its call may change the key.
    #[must_use]
    pub fn is_write(&self) -> bool {
        match self {
            Self::Borrowed(call, _) => call.operation.is_write(),
            Self::Owned(calls, _) => calls[0].operation.is_write(),
        }
    }

    /// Writes the reply, and drops the call. The session's settings are those under which it was
    /// prepared.
    #[inline]
    pub fn finish(
        prepared: &mut Option<Self>,
        client: (&Session, &ClusterView),
        CommandRow(command): CommandRow,
        outcome: &Outcome,
        writer: &mut Writer<'_>,
    ) {
        // It is too large to be moved for nothing.
        if let Some(Self::Borrowed(_, PlainReply(Then::Reply(shape)))) = *prepared
            && !matches!(outcome, Outcome::Failed(_))
        {
            *prepared = None;
            return Then::Reply(shape).reply(outcome, command, writer);
        }
        let prepared = prepared.take().expect("a command is answered once");
        let step = finish(prepared.into_pending(client, command), from_ref(outcome), writer);
        assert!(matches!(step, Step::Reply), "it was the last round");
    }

    fn into_pending(
        self,
        (session, view): (&Session, &ClusterView),
        command: &'static Command,
    ) -> Pending {
        match self {
            Self::Borrowed(_, PlainReply(then)) => {
                Pending { then, caller: session.caller(command, view, None) }
            }
            Self::Owned(_, pending) => pending,
        }
    }
}

/// What the primary must know of a session to run its plain commands. Permissions are not among
/// that: the client's node has checked them.
#[derive(Clone, Copy, Debug)]
pub struct PlainSettings {
    database: u16,
    is_resp3: bool,
    write: Level,
}
codec::coded_struct!(PlainSettings { database, is_resp3, write });

impl PlainSettings {
    /// Returns the keyspace that the client has selected.
    #[must_use]
    pub fn keyspace(self) -> Keyspace {
        Database(self.database.into()).keyspace()
    }
}

impl PlainRules {
    /// Whether a command's call must pass [`Self::prepare`] before it may run anywhere.
    #[must_use]
    pub const fn checks_calls(&self) -> bool {
        self.restricted.is_some()
    }

    /// Returns the call that takes commands to the primary.
    #[must_use]
    pub const fn call(&self, commands: Commands) -> Call {
        let Consistency { read, write, staleness, order, .. } = self.consistency;
        Call {
            keyspace: self.database.keyspace(),
            key: Vec::new(),
            read,
            write,
            session: Some(self.session),
            staleness,
            order,
            operation: Operation::Commands(commands),
        }
    }

    /// Looks a command up; `None` unless it is plain and permitted.
    #[must_use]
    #[inline]
    pub fn find<'a>(&self, args: &[&'a [u8]]) -> Option<PlainCommand<'a>> {
        let plain = PlainCommand::find(self.database.keyspace(), args)?;
        if let Some(user) = &self.restricted {
            user.check(plain.row.0, args, self.database.0).ok()?;
        }
        Some(plain)
    }

    /// Runs a command's handler. `None` unless that makes one call, which the user may make, and
    /// then replies.
    #[expect(clippy::inline_always, reason = "otherwise the call is copied twice")]
    #[inline(always)]
    pub fn prepare<'a>(
        &self,
        session: &mut Session,
        plain: &PlainCommand<'a>,
        args: &[&'a [u8]],
        now: Now,
        view: &ClusterView,
    ) -> Option<Prepared<'a>> {
        let CommandRow(command) = plain.row;
        let Plan { operation, then } = match plain.handler {
            Handler::OnKey(handler) => handler(&KeyRequest { command, args, now }).ok()?,
            _ if plain.is_on_each() => plan(Operation::Get, ReplyShape::Value).ok()?,
            _ => return self.prepare_owned(session, plain, args, now, view),
        };
        // While a script is busy, the node decides whether a point operation may pass it.
        if session.hub.busy_ms(now.instant).is_some() && PointOperation::of(&operation).is_none() {
            return None;
        }
        let Consistency { read, write, staleness, order, .. } = self.consistency;
        let order = if self.reads_near && !operation.is_write() { CallOrder::Near } else { order };
        let KeyAddress { keyspace, key } = plain.key;
        let session = Some(self.session);
        let call = Call { keyspace, key, read, write, session, staleness, order, operation };
        self.permits(command, args, &call).then_some(Prepared::Borrowed(call, PlainReply(then)))
    }

    #[inline(never)]
    fn prepare_owned(
        &self,
        session: &mut Session,
        plain: &PlainCommand<'_>,
        args: &[&[u8]],
        now: Now,
        view: &ClusterView,
    ) -> Option<Prepared<'static>> {
        let Handler::Run(run) = plain.handler else { return None };
        if session.hub.busy_ms(now.instant).is_some() {
            return None;
        }
        let CommandRow(command) = plain.row;
        let mut unread = Vec::new();
        let writer = &mut Writer::new(&mut unread, session.protocol());
        let table = table();
        let mut request =
            Request { session, command, args, now, view, table, writer, permissions: None };
        let Ok(Step::Calls { calls, pending }) = run(&mut request) else { return None };
        let is_one = matches!(&calls[..], [call] if self.permits(command, args, call));
        (is_one && pending.is_last_round()).then_some(Prepared::Owned(calls, pending))
    }

    /// Whether the user may make the call of a command.
    #[inline]
    fn permits(&self, command: &Command, args: &[&[u8]], call: &Call<impl Bytes>) -> bool {
        let Some(user) = &self.restricted else { return true };
        let selector = match user.selectors.is_empty() {
            true => Ok(0),
            false => user.check(command, args, self.database.0),
        };
        selector.is_ok_and(|selector| user.selector(selector).check_call(call).is_ok())
    }

    /// Returns the class in which a command is measured.
    #[must_use]
    #[inline]
    pub const fn class(&self, row: CommandRow) -> RequestClass {
        let level = if row.is_write() { self.consistency.write } else { self.consistency.read };
        RequestClass { group: Some(row.0.group), level: Some(level) }
    }
}

impl<'a> PlainCommand<'a> {
    /// Whether some words are a plain command for those who may send them.
    #[must_use]
    pub fn is_one(args: &[&'a [u8]]) -> bool {
        Self::find(Keyspace::default(), args).is_some()
    }

    fn find(keyspace: Keyspace, args: &[&'a [u8]]) -> Option<Self> {
        let [name, key @ [_, ..], ..] = *args else { return None };
        let command = table().command(name)?;
        let handler = handler(command, args.len())?;
        let is_on_key = matches!(handler, Handler::OnKey(_));
        let is_on_each = !is_on_key && is_small_mget(command, args);
        let row = CommandRow(command);
        let key = KeyAddress { keyspace, key };
        (is_on_key || is_on_each || is_plain(command, args)).then_some(Self {
            row,
            key,
            handler,
            is_on_each,
        })
    }

    /// Whether it reads the string of each argument.
    #[must_use]
    #[inline]
    pub const fn is_on_each(&self) -> bool {
        self.is_on_each
    }

    /// Whether its call copies none of its words.
    #[must_use]
    #[inline]
    pub const fn borrows(&self) -> bool {
        self.is_on_each || matches!(self.handler, Handler::OnKey(_))
    }

    /// Returns the shard of its first key; `None` if one node is primary of all.
    #[must_use]
    #[inline]
    pub fn scope(&self, view: &ClusterView) -> Option<u16> {
        (!view.has_one_primary).then(|| shard_of(self.key.key, view.shard_count))
    }
}

/// A key, its item that is worth a prefetch, and whether that is written.
pub type Target<'a> = (KeyAddress<'a>, Item<'a>, bool);

/// Guesses the target of the first command in a client's input, without running its handler.
#[must_use]
pub fn prefetch_target(keyspace: Keyspace, input: &[u8]) -> Option<Target<'_>> {
    let mut args = SmallVec::<&[u8], 8>::new();
    resp::split_command(input, |word| args.push(word))?;
    let PlainCommand { row, key, .. } = PlainCommand::find(keyspace, &args)?;
    let item = match (row.0.group, &args[..]) {
        (Group::Hash, [_, _, field, ..]) => Item::Field(field),
        (Group::Set, [_, _, member, ..]) => Item::Member(member),
        _ => Item::String,
    };
    Some((key, item, row.is_write()))
}

fn is_plain(command: &Command, args: &[&[u8]]) -> bool {
    use Group::{Bitmap, Generic, Geo, Hash, HyperLogLog, List, Set, SortedSet, Stream, Text};
    let is_of_type = matches!(
        command.group,
        Generic
            | Group::String
            | Set
            | SortedSet
            | List
            | Hash
            | Bitmap
            | HyperLogLog
            | Geo
            | Stream
            | Text
            | Group::Json
    );
    // A scan takes its cursor from the node. The others have several rounds, or reach other keys.
    let is_special = matches!(
        command.name,
        "hscan" | "sscan" | "zscan" | "dump" | "restore" | "move" | "sort" | "sort_ro"
    );
    is_of_type
        && !is_special
        && matches!(command.flags, [Flag::Write | Flag::Readonly, ..])
        && !command.flags.contains(&Flag::Blocking)
        && matches!(&command.keys, [Some(keys), None, _] if keys.first == 1 && keys.is_fixed())
        && !command.has_many_keys(args)
}

fn is_small_mget(command: &Command, args: &[&[u8]]) -> bool {
    command.name == "mget"
        && args.len() <= 1 + KEYS_COUNT_MAX
        && args.iter().all(|word| !word.is_empty())
}

impl Session {
    /// Returns the first key of a command, if the client is logged in.
    #[must_use]
    pub fn first_key<'a>(&self, args: &'a [&'a [u8]]) -> Option<(Keyspace, &'a [u8])> {
        let command = table().find(args).ok().filter(|it| it.takes(args.len()))?;
        self.user().and(command.keys_in(args).next()).map(|key| (self.keyspace(), key))
    }

    /// Returns the rules of its plain commands; `None` while the state of the session or of the
    /// hub needs every command to be dispatched.
    #[must_use]
    pub fn plain_rules(&self) -> Option<PlainRules> {
        let is_usual = self.reply_mode == ReplyMode::On
            && self.role() != PortRole::Sentinel
            && self.export.is_none()
            && !self.no_touch
            && !self.hub.publishes_misses()
            && !self.is_caching()
            && !self.transaction.is_open()
            && !self.is_in_subscriber_mode()
            && !self.hub.has_pause()
            && !self.hub.refuses_stale_reads()
            && self.hub.monitors.borrow().is_empty();
        let user = self.active_user().filter(|_| is_usual)?;
        Some(self.rules_for(Some(user).filter(|user| !user.is_unrestricted())))
    }

    /// Returns what travels with its plain commands; `None` if they must be forwarded one by one.
    /// Commands that travel together are in doubt together, which only a closed connection can say.
    #[must_use]
    pub fn plain_settings(&self, now: Instant) -> Option<PlainSettings> {
        let is_usual = self.on_doubt == OnDoubt::Close
            && !reads_elsewhere(self)
            && self.hub.busy_ms(now).is_none();
        is_usual.then_some(PlainSettings {
            database: u16::try_from(self.database().0).ok()?,
            is_resp3: self.protocol() == Protocol::Resp3,
            write: self.consistency().write,
        })
    }

    /// Creates the session that stands in for the clients of other nodes.
    #[must_use]
    pub fn stand_in(hub: Rc<ClientHub>, SessionId(id): SessionId, now: Instant) -> Self {
        let info = ClientInfo::new(ClientId(id), String::new(), String::new(), now);
        Self::with_hub(hub, Rc::default(), info)
    }

    /// Takes on the settings of another node's client, and returns the rules of its commands.
    pub fn adopt(
        &mut self,
        PlainSettings { database, is_resp3, write }: PlainSettings,
    ) -> PlainRules {
        self.set_database(Database(database.into()));
        self.set_protocol(if is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 });
        let consistency = Consistency {
            read: Level::One,
            write,
            order: CallOrder::Primary,
            ..Consistency::default()
        };
        self.info.consistency.set(Some(consistency));
        self.rules_for(None)
    }

    fn rules_for(&self, restricted: Option<Rc<User>>) -> PlainRules {
        PlainRules {
            restricted,
            database: self.database(),
            consistency: self.consistency(),
            reads_near: self.reads_near,
            session: self.session_id(),
        }
    }

    /// Counts a plain command that has run.
    #[inline]
    pub fn note_plain(&self, CommandRow(command): CommandRow, now: Instant) {
        self.note(command, now);
    }

    /// Returns what the client gets for a write that may or may not have taken effect.
    #[must_use]
    pub const fn on_doubt(&self) -> OnDoubt {
        self.on_doubt
    }
}
