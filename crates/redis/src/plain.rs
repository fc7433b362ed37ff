//! Plain commands: those that read or write one key and never block, and `MGET`. They are the bulk
//! of typical traffic.
//!
//! Invariant: preparing one has no effect. So the driver can prepare several before it runs the
//! first, and leave any of them to [`crate::begin`], which gives the same result.

use std::rc::Rc;

use api::{
    Call, CallOrder, Commands, Consistency, Level, Operation, PointCall, PointOperation,
    PointResult, PortRole, SessionId,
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
use crate::continuation::{OnDoubt, Pending};
use crate::families::{handler, table};
use crate::hub::ClientHub;
use crate::request::Request;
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
    /// What it does to that key, if that needs no call.
    pub point: Option<PointOperation<'a>>,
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

    /// Returns the request to the node, if the command is a point operation.
    #[must_use]
    #[inline]
    pub fn point_call<'a>(&self, command: &PlainCommand<'a>) -> Option<PointCall<'a>> {
        let operation = command.point?;
        let mut consistency = self.consistency;
        if self.reads_near && !operation.is_write() {
            consistency.order = CallOrder::Near;
        }
        Some(PointCall { key: command.key, operation, consistency, session: self.session })
    }

    /// Runs a command's handler. `None` unless that makes one call, which the user may make, and
    /// then replies.
    pub fn prepare(
        &self,
        session: &mut Session,
        CommandRow(command): CommandRow,
        args: &[&[u8]],
        now: Now,
        view: &ClusterView,
    ) -> Option<(Vec<Call>, Pending)> {
        let Handler::Run(run) = handler(command, args.len())? else { return None };
        if session.hub.busy_ms(now.instant).is_some() {
            return None;
        }
        let mut unread = Vec::new();
        let writer = &mut Writer::new(&mut unread, session.protocol());
        let table = table();
        let mut request =
            Request { session, command, args, now, view, table, writer, permissions: None };
        let Ok(Step::Calls { calls, pending }) = run(&mut request) else { return None };
        let [call] = &calls[..] else { return None };
        if let Some(user) = &self.restricted {
            let selector = if user.selectors.is_empty() {
                0
            } else {
                user.check(command, args, self.database.0).ok()?
            };
            user.selector(selector).check_call(call).ok()?;
        }
        pending.is_last_round().then_some((calls, pending))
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
        let point = operation_of(command, args);
        let key = KeyAddress { keyspace, key };
        (point.is_some() || is_plain(command, args)).then_some(Self {
            row: CommandRow(command),
            key,
            point,
        })
    }

    /// Whether its point operation is made on each argument.
    #[must_use]
    #[inline]
    pub fn is_on_each(&self) -> bool {
        self.row.0.name == "mget"
    }

    /// Returns the shard of its first key; `None` if one node is primary of all.
    #[must_use]
    #[inline]
    pub fn scope(&self, view: &ClusterView) -> Option<u16> {
        (!view.has_one_primary).then(|| shard_of(self.key.key, view.shard_count))
    }

    /// Returns which item to prefetch, and whether the command writes it.
    #[must_use]
    #[inline]
    pub fn target(&self) -> (KeyAddress<'a>, Item<'a>, bool) {
        (self.key, self.point.map_or(Item::String, PointOperation::item), self.row.is_write())
    }

    /// Writes the reply to its point operation.
    #[inline]
    pub fn write_point(&self, done: PointResult<'_>, writer: &mut Writer<'_>) {
        match (self.point.map(PointOperation::item), done) {
            (Some(Item::Member(_)), PointResult::Read(found)) => {
                writer.integer(i64::from(found.is_some()));
            }
            (_, PointResult::Read(found)) => writer.optional(found),
            (Some(Item::String), PointResult::Written { .. }) => writer.ok(),
            (_, PointResult::Written { is_new }) => writer.integer(i64::from(is_new)),
            (_, PointResult::Sum(sum)) => writer.integer(sum),
        }
    }
}

/// Returns the [target](PlainCommand::target) of the first command in a client's input.
#[must_use]
pub fn prefetch_target(
    keyspace: Keyspace,
    input: &[u8],
) -> Option<(KeyAddress<'_>, Item<'_>, bool)> {
    let mut args = SmallVec::<[&[u8]; 8]>::new();
    resp::split_command(input, |word| args.push(word))?;
    PlainCommand::find(keyspace, &args).map(|command| command.target())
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

/// The table of point commands.
#[inline]
fn operation_of<'a>(command: &Command, args: &[&'a [u8]]) -> Option<PointOperation<'a>> {
    use PointOperation::{Add, Read, Write};
    Some(match (command.name, args) {
        ("get", [_, _]) => Read(Item::String),
        ("mget", [_, keys @ ..])
            if keys.len() <= KEYS_COUNT_MAX && keys.iter().all(|key| !key.is_empty()) =>
        {
            Read(Item::String)
        }
        ("set", [_, _, value]) => Write(Item::String, value),
        ("incr", [_, _]) => Add(1),
        ("decr", [_, _]) => Add(-1),
        ("incrby", [_, _, by]) => Add(resp::parse_integer(by)?),
        ("hget", [_, _, field]) => Read(Item::Field(field)),
        ("hset", [_, _, field, value]) => Write(Item::Field(field), value),
        ("sismember", [_, _, member]) => Read(Item::Member(member)),
        ("sadd", [_, _, member]) => Write(Item::Member(member), &[]),
        _ => return None,
    })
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
