//! Atomic execution of multi-key commands, multi-round commands and scripts.
//!
//! Such a command is not executed call by call: it is forwarded as a unit, with its session's
//! settings, to the primary, which executes it in one turn. No other command interleaves, as in a
//! single Redis. Where every shard has a primary of its own, only scripts are forwarded, and touch
//! one shard.

mod command;
mod execution;
mod format;
mod running_script;
mod script_forwarding;
mod script_store;
mod scripts;

use api::{Batch, Call, Check, Consistency, Level, Operation, Outcome, Part};

use crate::command::{Flag, Group};
use crate::continuation::{Caller, Next, Then, unexpected_outcome};
use crate::families::blocking::Blocking;
use crate::request::Request;
use crate::slot::shard_of;
use crate::{Pending, Step, table};
pub use execution::{Execution, World};
use format::{Commands, ForwardedCommand};
pub use running_script::RunningScript;
pub use script_forwarding::script_operation;
pub(crate) use script_forwarding::send_script;
pub(crate) use script_store::{FUNCTIONS, SCRIPTS, ScriptStore};
pub(crate) use scripts::{Manage, RunOptions, ScriptCommand, ScriptRef, Scripts, refused};

/// Commands that touch no data and may run on any node as part of a transaction.
const ANYWHERE: [&str; 5] = ["echo", "ping", "publish", "spublish", "time"];

/// Replaces a multi-key or multi-round step by one call that runs the whole command on the primary.
/// Without such a primary, calls on one shard become a batch. Returns other steps unchanged.
pub(crate) fn forward_if_needed(step: Step, request: &Request<'_, '_>) -> Step {
    let Step::Calls { calls, pending } = &step else { return step };
    // `NOLOOP` needs the writer's client id, which only a forwarded command carries.
    let is_named = request.session.caching.is_some_and(|caching| caching.skips_own_writes)
        && request.command.flags.contains(&Flag::Write);
    let is_one = calls.len() == 1 && pending.is_last_round() && !is_named;
    let is_of_shard = |call: &Call| matches!(call.operation, Operation::OnShard { .. });
    let is_blocking = request.command.flags.contains(&Flag::Blocking);
    let is_settling = matches!(request.command.group, Group::Transactions | Group::Scripting);
    if is_one || is_blocking || is_settling || calls.iter().any(is_of_shard) {
        return step;
    }
    if !is_atomic(request) {
        return batch_if_one_shard(step, request);
    }
    let Some(first) = calls.first() else { return step };
    let is_write = request.command.flags.contains(&Flag::Write);
    send(request, first.key.clone(), &ForwardedCommand::of(request), is_write)
}

/// Joins the calls of a command, so that no other call on their shard runs between them.
fn batch_if_one_shard(step: Step, request: &Request<'_, '_>) -> Step {
    let Step::Calls { calls, pending } = step else { return step };
    let shard = |call: &Call| shard_of(&call.key, request.view.shard_count);
    let fits = |call: &Call| {
        shard(call) == shard(&calls[0]) && !matches!(call.operation, Operation::Batch(_))
    };
    let is_nested = request.session.is_atomic || request.session.is_batching;
    if is_nested || calls.len() < 2 || !pending.is_last_round() || !calls.iter().all(fits) {
        return Step::Calls { calls, pending };
    }
    let (key, count) = (calls[0].key.clone(), calls.len());
    let part = |Call { keyspace, key, operation, .. }| Part { keyspace, key, operation };
    let batch = Batch::of(calls.into_iter().map(part).collect());
    let calls = vec![pending.caller.make(key, Operation::Batch(batch))];
    let reply = pending.then;
    let then = Then::write_any(move |outcomes, writer| match outcomes {
        [Outcome::Batch(parts)] => reply.run(parts, writer).map(drop),
        [failed @ Outcome::Failed(_)] => reply.run(&vec![failed.clone(); count], writer).map(drop),
        _ => Err(unexpected_outcome()),
    });
    Step::Calls { calls, pending: Pending { then, ..pending } }
}

/// Forwards each attempt of a blocking move to the primary; `None` if it cannot run atomically.
pub(crate) fn attempts(request: &Request<'_, '_>, key: &[u8], blocking: &Blocking) -> Option<Step> {
    let call = is_atomic(request)
        .then(|| call_of(&request.caller(), key.to_vec(), &ForwardedCommand::of(request), true))?;
    let then = after_attempt(call.clone(), blocking.clone());
    Some(Step::Calls { calls: vec![call], pending: pending(request, then) })
}

fn after_attempt(call: Call, blocking: Blocking) -> Then {
    Then::next(move |outcomes, writer| {
        let [Outcome::Value(reply)] = outcomes else { return Err(unexpected_outcome()) };
        if !matches!(reply.as_slice(), b"*-1\r\n" | b"$-1\r\n" | b"_\r\n") {
            writer.raw(reply);
            blocking.wake_next((call.keyspace, call.key));
            return Ok(Next::Answered);
        }
        let keys = vec![(call.keyspace, call.key.clone())];
        let again = Next::Call(vec![call.clone()], after_attempt(call, blocking.clone()));
        Ok(blocking.wait(keys, || again))
    })
}

/// Forwards a whole transaction to the primary; `None` if it cannot run atomically.
pub(crate) fn transaction(
    request: &Request<'_, '_>,
    commands: &Commands,
    checks: &[Check],
) -> Option<Step> {
    let (mut key, mut is_write) = (checks.first().map(|check| check.key.clone()), false);
    for command in commands {
        let args: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
        let found = table::find(&args).ok()?;
        let is_script = found.group == Group::Scripting;
        if !found.touches_data() && !is_script && !ANYWHERE.contains(&found.name) {
            return None;
        }
        is_write |= is_script || found.flags.contains(&Flag::Write);
        let first = found.key_specs().flat_map(|keys| keys.of(&args)).next().map(<[u8]>::to_vec);
        key = key.or(first).or_else(|| is_script.then(|| SCRIPTS.to_vec()));
    }
    let key = key.filter(|key| !key.is_empty() && is_atomic(request))?;
    let (commands, checks) = (commands.clone(), checks.to_vec());
    let forwarded = ForwardedCommand {
        is_transaction: true,
        commands,
        checks,
        ..ForwardedCommand::of(request)
    };
    Some(send(request, key, &forwarded, is_write))
}

/// Whether the session's settings allow a command to be forwarded as a unit.
fn is_atomic(request: &Request<'_, '_>) -> bool {
    let Consistency { read, write, staleness, .. } = request.session.consistency();
    let is_had = |level| match level {
        Level::One | Level::LocalOne | Level::LocalQuorum => true,
        Level::Quorum | Level::EachQuorum => request.view.has_one_datacenter,
        _ => false,
    };
    spans_all(request)
        && !request.session.is_atomic
        && staleness.is_none()
        && !request.session.reads_near
        && is_had(read)
        && is_had(write)
}

/// Whether the session's calls go to one primary for all shards.
fn spans_all(request: &Request<'_, '_>) -> bool {
    request.view.has_one_primary && request.session.consistency().order == api::CallOrder::Primary
}

fn send(
    request: &Request<'_, '_>,
    key: Vec<u8>,
    forwarded: &ForwardedCommand,
    is_write: bool,
) -> Step {
    let call = call_of(&request.caller(), key, forwarded, is_write);
    Step::Calls { calls: vec![call], pending: pending(request, relay_reply()) }
}

/// Builds the call that carries a forwarded command. The receiver checks the user's permissions.
fn call_of(caller: &Caller, key: Vec<u8>, forwarded: &ForwardedCommand, is_write: bool) -> Call {
    let spans_all = forwarded.only_shard.is_none();
    let operation = Operation::Atomic { command: forwarded.encode(), is_write, spans_all };
    caller.make(key, operation)
}

/// A pending command whose calls are internal and skip the permission check.
fn pending(request: &Request<'_, '_>, then: Then) -> Pending {
    let mut caller = request.caller();
    caller.permissions = None;
    let (command, protocol) = (request.command, request.session.protocol);
    Pending { then, caller, command, protocol, is_silent: false }
}

/// Relays the reply that the executing node has encoded.
fn relay_reply() -> Then {
    Then::write(|outcomes, writer| {
        let Some(Outcome::Value(reply)) = outcomes.first() else {
            return Err(unexpected_outcome());
        };
        writer.raw(reply);
        Ok(())
    })
}
