//! `MULTI`, `EXEC`, `DISCARD`, `WATCH`, `UNWATCH`.
//!
//! If possible, the whole transaction is forwarded to the primary; see [`crate::atomic`]. Otherwise
//! single-round commands run in one atomic batch per shard, and a multi-round command ends the
//! batch. Watched keys are checked in the batch itself when everything is in one shard, and right
//! before it otherwise.

use std::collections::BTreeSet;

use api::{Check, Operation, Outcome};

use crate::args::owned;
use crate::atomic;
use crate::atomic::batches::{BatchedTransaction, Planned, Selected};
use crate::command::{Command, Flag};
use crate::continuation::{Next, Then};
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::{bound_reply, unexpected_outcome};
use crate::request::Request;
use crate::row::{Row, row};
use crate::step::Step;

/// The most keys that one connection may watch.
const WATCHED_MAX: usize = 1 << 12;

/// Commands that change the connection or the server, by container. They take effect when `EXEC`
/// plans them, before the watched keys are checked, so a transaction that may abort refuses them.
const IRREVERSIBLE: [(Option<&str>, &[&str]); 8] = [
    (None, &["auth", "hello", "monitor", "readonly", "readwrite"]),
    (
        None,
        &["subscribe", "psubscribe", "ssubscribe", "unsubscribe", "punsubscribe", "sunsubscribe"],
    ),
    (Some("acl"), &["log"]),
    (
        Some("client"),
        &["kill", "pause", "reply", "setinfo", "setname", "tracking", "unblock", "unpause"],
    ),
    (Some("config"), &["resetstat", "set"]),
    (Some("latency"), &["reset"]),
    (Some("slowlog"), &["reset"]),
    (Some("starling"), &["level", "order", "staleness"]),
];

const FLAGS: &[Flag] = &[Flag::NoScript, Flag::Loading, Flag::Stale, Flag::Fast, Flag::AllowBusy];

const fn transaction_row(
    name: &'static str,
    arity: i32,
    since: &'static str,
    summary: &'static str,
) -> Row {
    row(name, arity, since, summary).flags(FLAGS)
}

pub(crate) const COMMANDS: &[Row] = &[
    transaction_row("multi", 1, "1.2.0", "Mark the start of a transaction block").run(multi),
    transaction_row("exec", 1, "1.2.0", "Execute all commands issued after MULTI")
        .flags(&[Flag::NoScript, Flag::Loading, Flag::Stale])
        .run(exec),
    transaction_row("discard", 1, "2.0.0", "Discard all commands issued after MULTI").run(discard),
    transaction_row(
        "watch",
        -2,
        "2.2.0",
        "Watch the given keys to determine execution of the MULTI/EXEC block",
    )
    .keys(Keys::rest(1, &["RO"]))
    .run(watch),
    transaction_row("unwatch", 1, "2.2.0", "Forget about all watched keys").run(unwatch),
];

/// Whether a command runs immediately even inside `MULTI`.
pub(crate) fn is_immediate(command: &Command) -> bool {
    command.container.is_none()
        && matches!(command.name, "exec" | "discard" | "multi" | "watch" | "quit" | "reset")
}

pub(crate) fn queue(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    if !request.command.takes(request.args.len()) || request.command.handler.is_none() {
        return Err(Refusal::Arity);
    }
    if request.command.flags.contains(&Flag::NoMulti) {
        return Err(Refusal::text("ERR Command not allowed inside a transaction"));
    }
    if request.session.transaction.is_watching() && is_irreversible(request.command) {
        return Err(Refusal::text("ERR Command not allowed inside a transaction after WATCH"));
    }
    request.session.transaction.push(request.command, request.args)?;
    request.writer.simple("QUEUED");
    Ok(Step::Reply)
}

fn is_irreversible(command: &Command) -> bool {
    let mut listed = IRREVERSIBLE.iter();
    listed
        .any(|(container, names)| *container == command.container && names.contains(&command.name))
}

fn multi(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    if request.session.transaction.is_open() {
        return Err(Refusal::text("ERR MULTI calls can not be nested"));
    }
    request.session.transaction.open();
    request.ok()
}

fn discard(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    if !request.session.transaction.is_open() {
        return Err(Refusal::text("ERR DISCARD without MULTI"));
    }
    request.session.transaction.end();
    request.ok()
}

fn unwatch(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.session.transaction.unwatch();
    request.ok()
}

fn watch(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    if request.session.transaction.is_open() {
        return Err(Refusal::text("ERR WATCH inside MULTI is not allowed"));
    }
    let keyspace = request.session.keyspace();
    let (keys, watched) = (request.args_after_name(), request.session.transaction.watched());
    if watched.borrow().len() + keys.len() > WATCHED_MAX {
        return Err(Refusal::text("ERR too many watched keys"));
    }
    request.session.transaction.charge_watched(keys)?;
    let keys = owned(keys);
    let operations = keys.iter().map(|key| (key.clone(), Operation::Watch)).collect();
    // No later command may begin before the versions are known, so this is a round of its own.
    let then = Then::next(move |outcomes, writer| {
        let mut watched = watched.borrow_mut();
        let mut new: BTreeSet<&Vec<u8>> = keys.iter().collect();
        for check in watched.iter().filter(|check| check.keyspace == keyspace) {
            new.remove(&check.key);
        }
        for (key, outcome) in keys.iter().zip(outcomes) {
            let Outcome::Integer(version) = outcome else { return Err(unexpected_outcome()) };
            if new.remove(key) {
                watched.push(Check { keyspace, key: key.clone(), version: *version });
            }
        }
        writer.ok();
        Ok(Next::Answered)
    });
    request.run_round(operations, then)
}

fn exec(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let watched = request.session.transaction.watched();
    let (commands, charge) = request.session.transaction.take_commands()?;
    if let Some(step) = atomic::transaction(request, &commands, &watched.borrow()) {
        return Ok(step.holding(charge));
    }
    let caching = request.session.caching;
    let selected = Selected::of(&request.session.info);
    let mut replies_size = 0;
    let planned = commands.iter().map(|command| {
        // `CLIENT CACHING` before a transaction applies to all its commands.
        request.session.repeat_caching_override(caching);
        let mut planned = plan(request, command);
        if let Planned::Replied(reply) = &mut planned {
            bound_reply(reply, 0, replies_size);
            reply.shrink_to_fit();
            replies_size += reply.len();
        }
        planned
    });
    let planned = planned.collect();
    // Each command's calls were checked when it was planned, so `EXEC` needs no check of its own.
    request.permissions = None;
    let shard_count = request.view.shard_count;
    let run =
        BatchedTransaction::new(planned, watched.take(), shard_count, request.caller(), selected);
    let next = run.start(request.writer)?;
    Ok(request.start(next)?.holding(charge))
}

/// Starts a queued command, buffering any immediate reply.
fn plan(request: &mut Request<'_, '_>, command: &[Vec<u8>]) -> Planned {
    let args: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
    let mut reply = Vec::new();
    let mut writer = resp::Writer::new(&mut reply, request.session.protocol());
    request.session.is_batching = true;
    let step = crate::begin(request.session, &args, request.now, request.view, &mut writer);
    request.session.is_batching = false;
    match step.into_calls(&mut writer) {
        Some((calls, pending)) => Planned::Calls(calls, pending),
        None => Planned::Replied(reply),
    }
}
