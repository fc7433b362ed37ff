//! Atomic execution of multi-key commands, multi-round commands and scripts.
//!
//! Such a command is not executed call by call: it is forwarded as a unit, with its session's
//! settings, to the primary, which executes it in one turn. No other command interleaves, as in a
//! single Redis. Where every shard has a primary of its own, all keys must be in one shard.

pub(crate) mod batches;
pub(crate) mod catalog;
mod command;
pub(crate) mod execution;
mod format;
pub(crate) mod loading;
pub(crate) mod running_script;
pub(crate) mod script_forwarding;
pub(crate) mod script_store;
pub(crate) mod scripts;
mod starting;
pub(crate) mod world;

use std::rc::Rc;

use api::{Call, CallOrder, Check, Consistency, Level, Operation, Outcome};
use codec::Coded;

use crate::command::{Command, Flag, Group};
use crate::continuation::{Caller, Pending, Then};
use crate::monitors;
use crate::reply::unexpected_outcome;
use crate::request::Request;
use crate::session::transaction::Commands;
use crate::slot::{common_shard, shard_of};
use crate::step::Step;
use batches::batch_command;
use format::{ForwardedCommand, MonitoredReply};
use script_store::SCRIPTS;

/// Commands that touch no data and may run on any node as part of a transaction.
const ANYWHERE: [&str; 5] = ["echo", "ping", "publish", "spublish", "time"];

/// A command with more calls is forwarded if possible, because a batch cannot run in slices.
const BATCH_CALLS_MAX: usize = 1024;

/// Replaces a multi-key or multi-round step by one call that runs the whole command on the primary,
/// or by one batch. Returns the step unchanged if it needs neither, or if neither is possible.
pub(crate) fn forward_if_needed(step: Step, request: &Request<'_, '_>) -> Step {
    let Step::Calls { calls, pending } = &step else { return step };
    // `NOLOOP` needs the writer's client id, which only a forwarded command carries.
    let needs_client_id = request.session.caching.is_some_and(|caching| caching.skips_own_writes)
        && request.command.flags.contains(&Flag::Write);
    let is_one = calls.len() == 1 && pending.is_last_round() && !needs_client_id;
    let is_of_shard = |call: &Call| matches!(call.operation, Operation::OnShard { .. });
    let is_blocking = request.command.flags.contains(&Flag::Blocking);
    let forwards_itself = matches!(request.command.group, Group::Transactions | Group::Scripting);
    if is_one || is_blocking || forwards_itself || calls.iter().any(is_of_shard) {
        return step;
    }
    let Some(first) = calls.first().filter(|_| !request.session.is_atomic) else { return step };
    // A batch is cheaper, and a fallback node can run it.
    let is_batching = request.session.is_batching;
    let prefers_batch = pending.is_last_round() && (is_batching || calls.len() <= BATCH_CALLS_MAX);
    if (spans_all(request) || !prefers_batch)
        && let Some(forwarded) = forwardable(request, || shard_of_request(request))
    {
        let is_write = request.command.flags.contains(&Flag::Write);
        return send(request, first.key.clone(), &forwarded, is_write);
    }
    if is_batching { step } else { batch_command(step, request.view.shard_count) }
}

/// The call that runs the request as a unit; `None` if it cannot run atomically.
pub(crate) fn unit(request: &Request<'_, '_>, key: &[u8]) -> Option<Call> {
    let forwarded = forwardable(request, || shard_of_request(request))?;
    Some(call_of(&request.caller(), key.to_vec(), &forwarded, true))
}

/// Forwards a whole transaction to the primary; `None` if it cannot run atomically.
pub(crate) fn transaction(
    request: &Request<'_, '_>,
    commands: &Commands,
    checks: &[Check],
) -> Option<Step> {
    let (mut key, mut is_write) = (checks.first().map(|check| check.key.clone()), false);
    let mut rows = Vec::with_capacity(commands.len());
    for command in commands {
        let args: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
        let found = request.table.find(&args).ok()?;
        let is_script = found.group == Group::Scripting;
        if !found.touches_data() && !is_script && !ANYWHERE.contains(&found.name) {
            return None;
        }
        is_write |= is_script || found.flags.contains(&Flag::Write);
        key = key.or_else(|| {
            found.keys_in(&args).next().or(is_script.then_some(SCRIPTS)).map(Vec::from)
        });
        rows.push((found, args));
    }
    let key = key.filter(|key| !key.is_empty())?;
    let forwarded = forwardable(request, || shard_of_transaction(request, &rows, checks))?;
    let (commands, checks) = (commands.clone(), checks.to_vec());
    let forwarded = ForwardedCommand { is_transaction: true, commands, checks, ..forwarded };
    Some(send(request, key, &with_monitoring(request, forwarded), is_write))
}

/// Asks for the commands that scripts call, if this node has monitors to show them to.
fn with_monitoring(request: &Request<'_, '_>, forwarded: ForwardedCommand) -> ForwardedCommand {
    let is_monitored = !request.session.hub.monitors.borrow().is_empty();
    ForwardedCommand { is_monitored, ..forwarded }
}

/// Prepares the request for the primary of all shards, or else for the primary of `shard`.
fn forwardable(
    request: &Request<'_, '_>,
    shard: impl FnOnce() -> Option<u16>,
) -> Option<ForwardedCommand> {
    if !may_forward(request) {
        return None;
    }
    let only_shard = if spans_all(request) { None } else { Some(shard()?) };
    Some(ForwardedCommand { only_shard, ..ForwardedCommand::of(request) })
}

/// The shard of a multi-key command, if it has only one.
fn shard_of_request(request: &Request<'_, '_>) -> Option<u16> {
    let shards = key_shards(request.command, request.args, request.view.shard_count)?;
    common_shard(shards.iter().copied()).filter(|_| shards.len() > 1)
}

/// The shard of a transaction, if it has only one and contains a multi-key command.
fn shard_of_transaction(
    request: &Request<'_, '_>,
    commands: &[(&Command, Vec<&[u8]>)],
    checks: &[Check],
) -> Option<u16> {
    let shard_count = request.view.shard_count;
    let mut all: Vec<u16> = checks.iter().map(|check| shard_of(&check.key, shard_count)).collect();
    let mut is_multi_key = false;
    for (command, args) in commands {
        let shards = key_shards(command, args, shard_count)?;
        is_multi_key |= shards.len() > 1;
        all.extend(shards);
    }
    common_shard(all).filter(|_| is_multi_key)
}

/// The shard of each key of a command; `None` if it may use keys that it does not name.
fn key_shards(command: &Command, args: &[&[u8]], shard_count: u16) -> Option<Vec<u16>> {
    let shards: Vec<u16> = command.keys_in(args).map(|key| shard_of(key, shard_count)).collect();
    let uses_others = command.group == Group::Scripting
        || command.touches_data() && shards.is_empty()
        || command.is_sort_with_lookups(args);
    (!uses_others).then_some(shards)
}

/// Whether the session's settings allow a command to be forwarded as a unit.
fn may_forward(request: &Request<'_, '_>) -> bool {
    !request.session.is_atomic && needs_only_primary(request)
}

/// Whether both the reads and the writes of a session go by what the primary has.
pub(crate) fn needs_only_primary(request: &Request<'_, '_>) -> bool {
    let Consistency { read, write, staleness, order, .. } = request.session.consistency();
    let is_met_by_primary = |level| match level {
        Level::One | Level::LocalOne | Level::LocalQuorum => true,
        Level::Quorum | Level::EachQuorum => request.view.has_one_datacenter,
        _ => false,
    };
    order == CallOrder::Primary
        && staleness.is_none()
        && !request.session.reads_near
        && is_met_by_primary(read)
        && is_met_by_primary(write)
}

/// Whether the session's calls go to one primary for all shards.
fn spans_all(request: &Request<'_, '_>) -> bool {
    request.view.has_one_primary && request.session.consistency().order == CallOrder::Primary
}

fn send(
    request: &Request<'_, '_>,
    key: Vec<u8>,
    forwarded: &ForwardedCommand,
    is_write: bool,
) -> Step {
    let call = call_of(&request.caller(), key, forwarded, is_write);
    Step::Calls { calls: vec![call], pending: pending(request, relay_reply(request, forwarded)) }
}

/// Builds the call that carries a forwarded command. The receiver checks the user's permissions.
fn call_of(caller: &Caller, key: Vec<u8>, forwarded: &ForwardedCommand, is_write: bool) -> Call {
    let spans_all = forwarded.only_shard.is_none();
    let operation = Operation::Atomic { command: forwarded.to_bytes(), is_write, spans_all };
    caller.make(key, operation)
}

/// A pending command whose calls are internal and skip the permission check.
pub(crate) fn pending(request: &Request<'_, '_>, then: Then) -> Pending {
    Pending { then, caller: Caller { permissions: None, ..request.caller() } }
}

/// Relays the reply that the executing node has encoded.
fn relay_reply(request: &Request<'_, '_>, forwarded: &ForwardedCommand) -> Then {
    let hub = forwarded.is_monitored.then(|| Rc::clone(&request.session.hub));
    Then::write(move |outcomes, writer| {
        let Some(Outcome::Value(reply)) = outcomes.first() else {
            return Err(unexpected_outcome());
        };
        match hub.and_then(|hub| Some((hub, MonitoredReply::from_bytes(reply).ok()?))) {
            Some((hub, (lines, reply))) => {
                lines.iter().for_each(|line| monitors::show(&hub, line));
                writer.raw(&reply);
            }
            None => writer.raw(reply),
        }
        Ok(())
    })
}
