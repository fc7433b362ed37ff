//! Commands that rely on being atomic and use keys of several shards.
//!
//! A sharded cluster refuses them before anything has run, as Redis Cluster does, unless the
//! keyspace accepts atomicity per shard. One that is not sharded runs and counts them, so that the
//! plan for sharding can say what would be refused.

use api::{Atomicity, CallOrder, Check};

use super::script_store::SCRIPTS;
use crate::client_info::Database;
use crate::command::{Command, Flag, Group};
use crate::families::copies::parse_database;
use crate::hub::crossings::example;
use crate::refusal::Refusal;
use crate::request::Request;
use crate::session::transaction::Queue;
use crate::slot::shard_of;

const CROSSSLOT: Refusal = Refusal::text("CROSSSLOT Keys in request don't hash to the same slot");

/// Writes that treat each of their keys on its own, or take from just one of them.
const KEY_BY_KEY: [&str; 13] = [
    "mset",
    "json.mset",
    "del",
    "unlink",
    "lmpop",
    "zmpop",
    "blpop",
    "brpop",
    "blmpop",
    "bzpopmin",
    "bzpopmax",
    "bzmpop",
    "xreadgroup",
];

/// How many commands of a transaction its example shows.
const EXAMPLE_COMMANDS_COUNT: usize = 3;

/// The shards of some keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Span {
    Empty,
    One(u16),
    Several,
}

impl Span {
    /// Adds keys. None is hashed once there are several shards.
    pub(super) fn with<'k>(
        mut self,
        keys: impl Iterator<Item = &'k [u8]>,
        shard_count: u16,
    ) -> Self {
        for key in keys {
            self = match self {
                Self::Empty => Self::One(shard_of(key, shard_count)),
                Self::One(shard) if shard == shard_of(key, shard_count) => self,
                Self::One(_) | Self::Several => return Self::Several,
            };
        }
        self
    }
}

/// Checks a command that is not in a transaction.
#[inline]
pub(crate) fn check_command(request: &Request<'_, '_>) -> Result<(), Refusal> {
    let Request { command, args, view, .. } = *request;
    let is_crossing = command.has_many_keys(args)
        && (command.flags.contains(&Flag::Write) || command.name == "watch")
        && !KEY_BY_KEY.contains(&command.name)
        && Span::Empty.with(command.keys_in(args), view.shard_count) == Span::Several;
    if !is_crossing || accepts_parts(request, request.session.database()) {
        return Ok(());
    }
    refuse_or_count(request, || example(command.name, command.keys_in(args)))
}

/// Checks a transaction with its watched keys. Returns its shard, if it has exactly one.
pub(super) fn check_transaction(
    request: &Request<'_, '_>,
    queue: &Queue,
    watched: &[Check],
) -> Result<Option<u16>, Refusal> {
    let shard_count = request.view.shard_count;
    let mut span = Span::Empty.with(watched.iter().map(|check| &check.key[..]), shard_count);
    let (mut parts_count, mut has_unnamed, mut has_script) = (watched.len(), false, false);
    for (command, args) in queue.commands().filter(|(command, _)| is_of_data(command)) {
        span = span.with(command.keys_in(&args), shard_count);
        parts_count += 1;
        has_script |= runs_script(command);
        has_unnamed |= !runs_script(command) && command.uses_unnamed_keys(&args);
        if span == Span::Several {
            break;
        }
    }
    match span {
        _ if has_unnamed && parts_count > 1 => {}
        Span::Empty => return Ok(has_script.then(|| shard_of(SCRIPTS, shard_count))),
        Span::One(shard) => return Ok((!has_unnamed).then_some(shard)),
        Span::Several => {}
    }
    let selects = queue.commands().filter(|(command, _)| command.name == "select");
    let selected = selects.filter_map(|(_, args)| parse_database(args.get(1)?).ok());
    let mut databases = std::iter::once(request.session.database()).chain(selected);
    if !databases.all(|database| accepts_parts(request, database)) {
        refuse_or_count(request, || example_of(queue, watched))?;
    }
    Ok(None)
}

pub(super) fn is_of_data(command: &Command) -> bool {
    command.touches_data() || command.group == Group::Scripting
}

/// Whether it is `EVAL`, `FCALL` or one of their variants.
pub(crate) fn runs_script(command: &Command) -> bool {
    command.group == Group::Scripting && command.container.is_none()
}

/// Whether the client does without atomicity across shards. With `near` it has no primary at all.
fn accepts_parts(request: &Request<'_, '_>, database: Database) -> bool {
    let session = &*request.session;
    session.consistency().order == CallOrder::Near
        || session.hub.default_consistency.of(database.keyspace()).atomicity == Atomicity::Shard
}

fn refuse_or_count(
    request: &Request<'_, '_>,
    example: impl FnOnce() -> String,
) -> Result<(), Refusal> {
    if !request.has_one_order() {
        return Err(CROSSSLOT);
    }
    let mut crossings = request.session.hub.crossings.borrow_mut();
    crossings.count(request.command.name, request.now.instant, example);
    Ok(())
}

fn example_of(queue: &Queue, watched: &[Check]) -> String {
    let watch =
        (!watched.is_empty()).then(|| example("watch", watched.iter().map(|it| &it.key[..])));
    let commands = queue.commands().filter(|(command, _)| is_of_data(command));
    let commands = commands.map(|(command, args)| example(command.name, command.keys_in(&args)));
    watch.into_iter().chain(commands.take(EXAMPLE_COMMANDS_COUNT)).collect::<Vec<_>>().join("; ")
}
