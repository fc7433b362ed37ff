//! `MULTI`, `EXEC`, `DISCARD`, `WATCH`, `UNWATCH`.
//!
//! What `EXEC` does is in [`crate::atomic::transaction`].

use std::collections::BTreeSet;

use api::{CallOrder, Check, Operation, Outcome};

use crate::args::owned;
use crate::command::{Command, Flag};
use crate::continuation::{Next, Then};
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::check_failures;
use crate::request::Request;
use crate::row::{Row, row};
use crate::step::Step;

/// The most keys that one connection may watch.
const WATCHED_MAX: usize = 1 << 12;

/// Commands that change the connection or the server, by container. They take effect when `EXEC`
/// arrives, before the watched keys are checked, so a transaction that may abort refuses them.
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

/// The version of a watched key that could not be read.
const NO_VERSION: i64 = i64::MAX;

pub(crate) const COMMANDS: &[Row] = &[
    transaction_row("multi", 1, "1.2.0", "Mark the start of a transaction block").run(multi),
    transaction_row("exec", 1, "1.2.0", "Execute all commands issued after MULTI")
        .flags(&[Flag::NoScript, Flag::Loading, Flag::Stale])
        .exec(),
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
    if request.session.consistency().order == CallOrder::Near {
        // A client that pipelines its transaction sees the error too late, so `EXEC` aborts.
        let unread = keys.into_iter().map(|key| Check { keyspace, key, version: NO_VERSION });
        watched.borrow_mut().extend(unread);
        return Err(Refusal::text(
            "ERR WATCH needs ORDER primary: with ORDER near it would miss writes at other replicas",
        ));
    }
    let operations = keys.iter().map(|key| (key.clone(), Operation::Watch)).collect();
    // No later command may begin before the versions are known, so this is a round of its own.
    let then = Then::next_any(move |outcomes, writer| {
        let mut watched = watched.borrow_mut();
        let mut new: BTreeSet<&Vec<u8>> = keys.iter().collect();
        for check in watched.iter().filter(|check| check.keyspace == keyspace) {
            new.remove(&check.key);
        }
        for (key, outcome) in keys.iter().zip(outcomes) {
            // A client that pipelines its transaction sees the error too late, so `EXEC` aborts.
            let version =
                if let Outcome::Integer(version) = outcome { *version } else { NO_VERSION };
            if new.remove(key) {
                watched.push(Check { keyspace, key: key.clone(), version });
            }
        }
        check_failures(outcomes)?;
        writer.ok();
        Ok(Next::Answered)
    });
    request.run_round(operations, then)
}
