//! Sends commands as a unit to where their keys are, and relays the reply.

use std::rc::Rc;

use api::{Call, CallOrder, Check, Consistency, Keyspaces, Level, Operation, Outcome, Part, Reads};
use cells::Keyspace;
use codec::Coded;
use resp::Protocol;

use super::crossing::runs_script;
use super::format::{Answer, Context, Form, Header, Item};
use super::script_store::SCRIPTS;
use super::scripts::Brought;
use crate::command::{Command, Flag, Group};
use crate::continuation::{Caller, Pending, Then};
use crate::families::copies::target_of;
use crate::hub::ClientHub;
use crate::monitors;
use crate::reply::ReplyShape;
use crate::request::Request;
use crate::session::Session;
use crate::session::tracking::Caching;
use crate::slot::{common_shard, shard_of};
use crate::step::Step;

/// The levels from the weakest to the strongest, as clusters commonly are.
const STRENGTHS: [Level; 9] = {
    use Level::{All, Any, EachQuorum, LocalOne, LocalQuorum, One, Quorum, Three, Two};
    [Any, One, LocalOne, Two, LocalQuorum, Three, Quorum, EachQuorum, All]
};

/// Room for a header, so that a request is allocated once.
const HEADER_SIZE_USUAL: usize = 64;

/// Where a unit runs: on one shard, or with `None` at an owner of all shards.
pub(super) type Place = Option<u16>;

/// What one execution will run.
#[derive(Debug)]
pub(super) struct Unit {
    pub(super) header: Header,
    items: Vec<u8>,
    /// The context of the last item.
    context: Context,
    /// Its calls are checked against the user's permissions where they run.
    caller: Caller,
    /// The key that it is routed by.
    pub(super) key: Option<Vec<u8>>,
    pub(super) is_write: bool,
    pub(super) needs_room: bool,
    keyspaces: Keyspaces,
    /// The keys to fetch first, if the level may need that.
    keys: Vec<(Keyspace, Vec<u8>)>,
    /// Some keys are not listed, since their primary needs no other owner for them.
    has_unlisted: bool,
    /// Some keys cannot be listed, since no command names them.
    pub(super) has_unnamed: bool,
}

impl Unit {
    pub(super) fn new(request: &Request<'_, '_>, place: Place) -> Self {
        let (session, caller) = (&*request.session, request.caller());
        let context = (session.database(), session.protocol() == Protocol::Resp3);
        let header = Header {
            form: Form::Single,
            user: session.user().unwrap_or_default().to_owned(),
            address: session.info.peer.clone(),
            role: session.role(),
            is_monitored: !session.hub.monitors.borrow().is_empty(),
            context,
            levels: (caller.consistency.read, caller.consistency.write),
            only_shard: place,
            origin: session.is_caching().then_some((request.view.me, session.id)),
            tracks_reads: session.caching.is_some_and(Caching::tracks_reads),
            no_touch: session.no_touch,
            brought: Brought::Nothing,
            checks: Vec::new(),
        };
        Self {
            header,
            items: Vec::new(),
            context,
            caller: Caller { permissions: None, ..caller },
            key: None,
            is_write: false,
            needs_room: false,
            keyspaces: Keyspaces::default(),
            keys: Vec::new(),
            has_unlisted: false,
            has_unnamed: false,
        }
    }

    /// The unit of the request's command alone.
    pub(super) fn of(request: &Request<'_, '_>, place: Place) -> Self {
        let mut unit = Self::new(request, place);
        unit.push(request, request.command, request.args);
        unit
    }

    /// An empty unit for the shard where scripts are kept.
    pub(super) fn at_scripts(request: &Request<'_, '_>) -> Self {
        Self::new(request, Some(shard_of(SCRIPTS, request.view.shard_count)))
    }

    /// Makes the call that stores a script which `EVAL` runs on another shard.
    pub(super) fn into_storing(mut self, text: Vec<u8>) -> Call {
        (self.header.brought, self.is_write) = (Brought::Evaluated(text), true);
        self.read_own_shard();
        self.into_call()
    }

    /// Adds a command, with the settings that the session has now.
    pub(super) fn push(&mut self, request: &Request<'_, '_>, command: &Command, args: &[&[u8]]) {
        let session = &*request.session;
        let context = (session.database(), session.protocol() == Protocol::Resp3);
        if std::mem::replace(&mut self.context, context) != context {
            Item::put_context(&mut self.items, context);
        }
        Item::put_command(&mut self.items, args);
        self.is_write |= command.flags.contains(&Flag::Write)
            || command.group == Group::Scripting && !command.flags.contains(&Flag::Readonly);
        if command.touches_data() || runs_script(command) {
            self.keyspaces.insert(session.keyspace());
        }
        match command.name {
            "flushall" => self.keyspaces = Keyspaces::ALL,
            name => target_of(name, args).into_iter().for_each(|to| self.keyspaces.insert(to)),
        }
        if self.key.is_none() {
            self.key = command.keys_in(args).next().map(Vec::from);
        }
        if self.strengthen(request) && !command.is_blind(args) {
            self.has_unnamed |= command.uses_unnamed_keys(args);
            self.keys.extend(command.keys_in(args).map(|key| (session.keyspace(), key.to_vec())));
        }
    }

    /// Adds a call that has passed the permission check.
    pub(super) fn push_call(&mut self, request: &Request<'_, '_>, call: Call) {
        let Call { keyspace, key, operation, .. } = call;
        self.is_write |= operation.is_write();
        self.keyspaces.insert(keyspace);
        self.key.get_or_insert_with(|| key.clone());
        if self.strengthen(request) && !operation.is_blind() {
            self.keys.push((keyspace, key.clone()));
        }
        Item::put_call(&mut self.items, &Part { keyspace, key, operation });
    }

    /// Makes it depend on a watched key.
    pub(super) fn push_check(&mut self, request: &Request<'_, '_>, check: Check) {
        self.key.get_or_insert_with(|| check.key.clone());
        self.keyspaces.insert(check.keyspace);
        if self.strengthen(request) {
            self.keys.push((check.keyspace, check.key.clone()));
        }
        self.header.checks.push(check);
    }

    /// Raises its levels to the session's, which a transaction may change as it goes. Returns
    /// whether the node may have to ask other owners for what is read at these.
    fn strengthen(&mut self, request: &Request<'_, '_>) -> bool {
        let (own, wanted) = (&mut self.caller.consistency, request.session.consistency());
        if *own != wanted {
            let strength = |level: &Level| STRENGTHS.iter().position(|one| one == level);
            own.read = std::cmp::max_by_key(own.read, wanted.read, strength);
            own.write = std::cmp::max_by_key(own.write, wanted.write, strength);
            own.staleness = own.staleness.into_iter().chain(wanted.staleness).min_by_key(|it| it.0);
            if wanted.order == CallOrder::Primary {
                own.order = CallOrder::Primary;
            }
        }
        let may_ask = self.header.only_shard.is_some() || !needs_only_primary(request);
        self.has_unlisted |= !may_ask;
        may_ask
    }

    pub(super) fn into_call(self) -> Call {
        let Self { mut header, items, caller, key, is_write, needs_room, keys, .. } = self;
        header.levels = (caller.consistency.read, caller.consistency.write);
        let spans_all = header.only_shard.is_none();
        let reads = match self.has_unnamed {
            true if spans_all => Reads::All,
            false if !keys.is_empty() || is_write && !self.has_unlisted => Reads::Keys(keys),
            _ => Reads::Shard,
        };
        let mut command = Vec::with_capacity(HEADER_SIZE_USUAL + items.len());
        header.put(&mut command);
        command.extend_from_slice(&items);
        let keyspaces = self.keyspaces;
        let operation =
            Operation::Atomic { command, is_write, spans_all, needs_room, reads, keyspaces };
        caller.make(key.unwrap_or_else(|| SCRIPTS.to_vec()), operation)
    }

    /// Sends it; its reply is the command's.
    pub(super) fn send(self, request: &Request<'_, '_>) -> Step {
        let then = self.relay(request);
        Step::Calls { calls: vec![self.into_call()], pending: pending(request, then) }
    }

    /// Writes the reply that the executing node has encoded.
    pub(super) fn relay(&self, request: &Request<'_, '_>) -> Then {
        if !self.header.wants_answer() {
            return ReplyShape::Relayed.into();
        }
        let hub = Rc::clone(&request.session.hub);
        Then::write_any(move |outcomes, writer| {
            let [Outcome::Value(answer), ..] = outcomes else {
                return ReplyShape::Relayed.write(outcomes, writer);
            };
            writer.raw(open_answer(&hub, answer).1);
            Ok(())
        })
    }

    /// Makes the node read the shard of its key, and no other.
    pub(super) fn read_own_shard(&mut self) {
        (self.keys, self.has_unlisted, self.has_unnamed) = (Vec::new(), true, false);
    }
}

/// Sends a command of several keys whole, before its handler has run; `None` if it has one key, or
/// if its keys have no place in common.
#[inline]
pub(crate) fn send_if_many_keys(request: &Request<'_, '_>) -> Option<Step> {
    let Request { command, args, .. } = *request;
    if !command.has_many_keys(args) || sends_itself(command) {
        return None;
    }
    Some(Unit::of(request, place_of_request(request)?).send(request))
}

/// Sends a command whole instead of its first step, unless that is all of it, and one call.
#[inline]
pub(crate) fn send_if_many_calls(step: Step, request: &Request<'_, '_>) -> Step {
    let Step::Calls { calls, pending } = &step else { return step };
    // `NOLOOP` needs the writer's client id, which only a unit carries, as it does `NO-TOUCH`.
    let needs_client_id = request.session.caching.is_some_and(|caching| caching.skips_own_writes)
        && request.command.flags.contains(&Flag::Write);
    let is_observed = request.session.no_touch && request.command.touches_data()
        || request.session.hub.publishes_misses()
            && request.command.flags.contains(&Flag::Readonly);
    let is_one = calls.len() == 1 && pending.is_last_round() && !needs_client_id && !is_observed;
    let reads_shard = |call: &Call| {
        matches!(call.operation, Operation::OnShard { .. }) && !call.operation.is_write()
    };
    if is_one || calls.is_empty() || sends_itself(request.command) || calls.iter().any(reads_shard)
    {
        return step;
    }
    // The cursor of a scan stays at this node, since the owner that is asked next may be another.
    let is_sent = |place: &Place| match place {
        None => !reads_elsewhere(request.session) || !request.command.name.ends_with("scan"),
        Some(_) => {
            request.command.flags.contains(&Flag::Write)
                || is_observed && !request.command.name.ends_with("scan")
        }
    };
    place_of_request(request)
        .filter(is_sent)
        .map_or(step, |place| Unit::of(request, place).send(request))
}

/// The call that makes one attempt of a blocking command, if its keys have a place in common.
pub(crate) fn attempt(request: &Request<'_, '_>) -> Option<Call> {
    let place = place_of_request(request).filter(|_| !request.session.is_atomic)?;
    let mut unit = Unit::of(request, place);
    unit.header.is_monitored = false;
    Some(unit.into_call())
}

fn sends_itself(command: &Command) -> bool {
    command.flags.contains(&Flag::Blocking) || command.group == Group::Transactions
}

fn place_of_request(request: &Request<'_, '_>) -> Option<Place> {
    let Request { command, args, .. } = *request;
    if request.has_one_order() {
        return Some(None);
    }
    shard_of_command(request, command, args).map(Some)
}

/// The shard of a command's keys, if they are all named and in one.
pub(super) fn shard_of_command(
    request: &Request<'_, '_>,
    command: &Command,
    args: &[&[u8]],
) -> Option<u16> {
    let keys = command.keys_in(args);
    let shard = common_shard(keys.map(|key| shard_of(key, request.view.shard_count)));
    shard.filter(|_| !command.uses_unnamed_keys(args))
}

/// Whether the session's reads go to any owner.
pub(crate) fn reads_elsewhere(session: &Session) -> bool {
    let Consistency { order, staleness, .. } = session.consistency();
    order == CallOrder::Near || session.reads_near || staleness.is_some()
}

/// Whether both the reads and the writes of a session go by what the primary has. A read at a
/// quorum does not: followers may have a write that the primary has not ordered.
pub(crate) fn needs_only_primary(request: &Request<'_, '_>) -> bool {
    let Consistency { read, write, .. } = request.session.consistency();
    let is_met_by_primary = |level| match level {
        Level::One | Level::LocalOne | Level::LocalQuorum => true,
        Level::Quorum | Level::EachQuorum => request.view.has_one_datacenter,
        _ => false,
    };
    !reads_elsewhere(request.session)
        && matches!(read, Level::One | Level::LocalOne)
        && is_met_by_primary(write)
}

/// A pending command whose calls are internal and skip the permission check.
pub(crate) fn pending(request: &Request<'_, '_>, then: Then) -> Pending {
    Pending { then, caller: Caller { permissions: None, ..request.caller() } }
}

/// Decodes an answer, and shows its lines to this node's monitors. Returns where the replies of its
/// items end, and their bytes.
pub(super) fn open_answer<'a>(hub: &ClientHub, bytes: &'a [u8]) -> (Vec<usize>, &'a [u8]) {
    // A node that cannot read a request answers with a plain error.
    let Ok(answer) = Answer::borrow(bytes) else { return (Vec::new(), bytes) };
    answer.lines.iter().for_each(|line| monitors::show(hub, line));
    (answer.ends, answer.reply)
}
