//! `MULTI`, `EXEC`, `DISCARD`, `WATCH`, `UNWATCH`.
//!
//! If possible, the whole transaction is forwarded to the primary; see [`crate::atomic`]. Otherwise
//! single-round commands run in one atomic batch per shard, and a multi-round command ends the
//! batch. Watched keys are checked in the batch itself when everything is in one shard, and right
//! before it otherwise.

use api::{Check, Operation, Outcome};

use crate::command::{Category, Command, Flag, Group};
use crate::continuation::{Next, Then, misfit};
use crate::families::transaction_batches::{Planned, Run};
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::bound_reply;
use crate::request::Turn;
use crate::{Step, atomic};

/// Keys that one connection watches at most.
const WATCHED_MAX: usize = 1 << 12;

const FLAGS: &[Flag] = &[Flag::NoScript, Flag::Loading, Flag::Stale, Flag::Fast, Flag::AllowBusy];

const fn row(
    name: &'static str,
    arity: i32,
    since: &'static str,
    summary: &'static str,
) -> Command {
    Command::new(Group::Transactions, name, arity, since, summary)
        .flags(FLAGS)
        .categories(&[Category::Transaction])
}

pub(crate) const COMMANDS: &[Command] = &[
    row("multi", 1, "1.2.0", "Mark the start of a transaction block").run(multi),
    row("exec", 1, "1.2.0", "Execute all commands issued after MULTI")
        .flags(&[Flag::NoScript, Flag::Loading, Flag::Stale])
        .run(exec),
    row("discard", 1, "2.0.0", "Discard all commands issued after MULTI").run(discard),
    row(
        "watch",
        -2,
        "2.2.0",
        "Watch the given keys to determine execution of the MULTI/EXEC block",
    )
    .keys(Keys::rest(1, &["RO"]))
    .run(watch),
    row("unwatch", 1, "2.2.0", "Forget about all watched keys").run(unwatch),
];

/// Whether a command runs immediately even inside `MULTI`.
pub(crate) fn is_immediate(command: &Command) -> bool {
    command.container.is_none()
        && matches!(command.name, "exec" | "discard" | "multi" | "watch" | "quit" | "reset")
}

pub(crate) fn queue(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    if !turn.command.takes(turn.args.len()) || turn.command.run.is_none() {
        return Err(Refusal::Arity);
    }
    if turn.command.flags.contains(&Flag::NoMulti) {
        return Err(Refusal::text("ERR Command not allowed inside a transaction"));
    }
    turn.session.transaction.push(turn.args)?;
    turn.writer.simple("QUEUED");
    Ok(Step::Reply)
}

fn multi(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    if turn.session.transaction.is_open() {
        return Err(Refusal::text("ERR MULTI calls can not be nested"));
    }
    turn.session.transaction.open();
    turn.ok()
}

fn discard(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    if !turn.session.transaction.is_open() {
        return Err(Refusal::text("ERR DISCARD without MULTI"));
    }
    turn.session.transaction.end();
    turn.ok()
}

fn unwatch(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    turn.session.transaction.unwatch();
    turn.ok()
}

fn watch(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    if turn.session.transaction.is_open() {
        return Err(Refusal::text("ERR WATCH inside MULTI is not allowed"));
    }
    let keyspace = turn.session.database.keyspace();
    let keys: Vec<Vec<u8>> = turn.args.iter().skip(1).map(|key| key.to_vec()).collect();
    let watched = turn.session.transaction.watched();
    if watched.borrow().len() + keys.len() > WATCHED_MAX {
        return Err(Refusal::text("ERR too many watched keys"));
    }
    let asked = keys.iter().map(|key| (key.clone(), Operation::Watch)).collect();
    // No later command may begin before the versions are known, so this is a round of its own.
    let then = Then::go(move |outcomes, writer| {
        let mut watched = watched.borrow_mut();
        for (key, outcome) in keys.into_iter().zip(outcomes) {
            let Outcome::Integer(version) = outcome else { return Err(misfit()) };
            let is_held = watched.iter().any(|held| held.key == key && held.keyspace == keyspace);
            if !is_held {
                watched.push(Check { keyspace, key, version: *version });
            }
        }
        writer.ok();
        Ok(Next::Answered)
    });
    turn.ask(asked, then)
}

fn exec(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    let watched = turn.session.transaction.watched();
    let commands = turn.session.transaction.take_commands()?;
    if let Some(step) = atomic::transaction(turn, &commands, &watched.borrow()) {
        return Ok(step);
    }
    let caching = turn.session.caching;
    let mut said_size = 0;
    let planned = commands.iter().map(|command| {
        // `CLIENT CACHING` before a transaction holds for all of it.
        turn.session.repeat_exception(caching);
        let mut planned = plan(turn, command);
        if let Planned::Said(reply) = &mut planned {
            bound_reply(reply, 0, said_size);
            reply.shrink_to_fit();
            said_size += reply.len();
        }
        planned
    });
    let planned = planned.collect();
    // The calls of each command are checked as that command's.
    turn.rights = None;
    let shard_count = turn.view.shard_count;
    let run = Run::new(planned, watched.take(), shard_count, turn.asker());
    let next = run.start(turn.writer)?;
    turn.go_on(next)
}

/// Starts a queued command, buffering any immediate reply.
fn plan(turn: &mut Turn<'_, '_>, command: &[Vec<u8>]) -> Planned {
    let args: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
    let mut reply = Vec::new();
    let mut writer = resp::Writer::new(&mut reply, turn.session.protocol);
    match crate::begin(turn.session, &args, turn.now, turn.view, &mut writer) {
        Step::Calls { calls, pending } => Planned::Asks(calls, pending),
        Step::Reply | Step::Close => Planned::Said(reply),
        Step::Wait(blocked) => {
            blocked.skip_wait(&mut writer);
            Planned::Said(reply)
        }
        Step::Ask(_) => {
            writer.error("ERR this command cannot be part of a transaction");
            Planned::Said(reply)
        }
    }
}
