//! Forwards script commands to the node that orders their keys.
//!
//! With one primary per shard, the source code is looked up first and sent along, because the
//! executing node may not own the stored scripts.

use std::rc::Rc;

use api::{Level, Operation, Outcome};
use lua::Sha;
use resp::Protocol;

use super::format::Parcel;
use super::script_store::{self, FUNCTIONS, SCRIPTS};
use super::scripts::{Begun, NO_SCRIPT, Named, Way};
use super::{call_of, passed_on, pending, send, spans_all};
use crate::Step;
use crate::continuation::{Next, Then};
use crate::refusal::Refusal;
use crate::request::Turn;
use crate::session::Database;
use crate::slot::shard_of;
use crate::users::DEFAULT_USER;

type KeysAndArguments<'a> = (&'a [&'a [u8]], &'a [&'a [u8]]);

/// Splits a script's arguments into `KEYS` and `ARGV` by `numkeys`.
pub(super) fn arguments<'a>(
    words: &'a [&'a [u8]],
    by: Named,
) -> Result<KeysAndArguments<'a>, Refusal> {
    let [_, _, count, rest @ ..] = words else { return Err(Refusal::Arity) };
    let count = resp::parse_integer(count).ok_or(match by {
        Named::Function => Refusal::text("ERR Bad number of keys provided"),
        _ => Refusal::NotAnInteger,
    })?;
    let count = usize::try_from(count)
        .map_err(|_| Refusal::text("ERR Number of keys can't be negative"))?;
    let most = "ERR Number of keys can't be greater than number of args";
    rest.split_at_checked(count).ok_or(Refusal::text(most))
}

/// Forwards a scripting command. On the executing node, stores it in the session to be run.
pub(crate) fn send_script(turn: &mut Turn<'_, '_>, begun: Begun) -> Result<Step, Refusal> {
    if turn.session.is_atomic {
        turn.session.begun = Some(begun);
        return Ok(Step::Reply);
    }
    let mut parcel = Parcel::of(turn);
    let shard = |key: &[u8]| shard_of(key, turn.view.shard_count);
    match begun {
        Begun::Manage(key, _) => {
            parcel.only_shard = (!spans_all(turn)).then(|| shard(key));
            Ok(send(turn, key.to_vec(), &parcel, true))
        }
        Begun::Run(way) => {
            let keys = match arguments(turn.args, way.by) {
                Ok((keys, _)) => keys,
                // As in Redis, an unknown function is reported before a bad `numkeys`.
                Err(_) if way.by == Named::Function => &[],
                Err(refusal) => return Err(refusal),
            };
            let first = keys.first().copied().unwrap_or(SCRIPTS);
            if first.is_empty() {
                return Err(Refusal::EmptyKey);
            }
            if spans_all(turn) {
                return Ok(send(turn, first.to_vec(), &parcel, !way.is_readonly));
            }
            if let Some(other) = keys.iter().find(|key| shard(key) != shard(first)) {
                let before = [b"CROSSSLOT Keys in request don't hash to the same slot: '", first];
                let before = [before.concat(), b"' and '".to_vec()].concat();
                return Err(Refusal::owned([&before[..], other, b"'"].concat()));
            }
            parcel.only_shard = Some(shard(first));
            Ok(send_with_text(turn, way, first.to_vec(), parcel))
        }
    }
}

/// Builds the operation that runs an `EVAL` command as the default user. If `shard_count` is given,
/// the script is confined to the shard of `key`.
#[must_use]
pub fn script_operation(
    words: Vec<Vec<u8>>,
    database: u32,
    levels: [Level; 2],
    (key, shard_count): (&[u8], Option<u16>),
) -> Operation {
    let only_shard = shard_count.map(|count| shard_of(key, count));
    let parcel = Parcel {
        user: DEFAULT_USER.into(),
        database: Database(database),
        protocol: Protocol::Resp2,
        levels,
        only_shard,
        is_transaction: false,
        origin: None,
        tracks_reads: false,
        event_classes: None,
        libraries: Vec::new(),
        checks: Vec::new(),
        commands: vec![words],
    };
    let spans_all = only_shard.is_none();
    Operation::Atomic { command: parcel.encode(), is_write: true, spans_all }
}

/// Looks up the source of a script or function, then forwards it with the command.
fn send_with_text(turn: &Turn<'_, '_>, way: Way, key: Vec<u8>, mut parcel: Parcel) -> Step {
    let (hub, name) = (Rc::clone(&turn.session.hub), turn.args[1].to_vec());
    let mut asker = turn.asker();
    asker.rights = None;
    let sha = match way.by {
        Named::Text => Some(Sha::of(&name)),
        Named::Sha | Named::Function => Sha::parse(&name),
    };
    let field = sha.map_or_else(Vec::new, |sha| sha.as_str().as_bytes().to_vec());
    let asked = match way.by {
        Named::Function => script_store::call(FUNCTIONS, Operation::MapAll),
        _ => script_store::call(SCRIPTS, Operation::MapGet { fields: vec![field.clone()] }),
    };
    let then = Then::go(move |outcomes, _| {
        let mut further = None;
        match (way.by, outcomes) {
            (Named::Function, [outcome]) => {
                let mut scripts = hub.catalog.borrow_mut();
                scripts.follow(script_store::texts_of(outcome.clone()));

                let name = String::from_utf8_lossy(&name);
                let code = scripts.interpreter.library_of(&name).map(|found| found.code.clone());
                parcel.libraries.push(code.ok_or(Refusal::text("ERR Function not found"))?);
            }
            (Named::Sha, [Outcome::Optionals(texts)]) => {
                let text = texts.first().cloned().flatten().ok_or(NO_SCRIPT)?;
                let words = &mut parcel.commands[0];
                words[0] = if way.is_readonly { b"eval_ro".to_vec() } else { b"eval".to_vec() };
                words[1] = text;
            }
            (Named::Text, [Outcome::Optionals(texts)]) if texts == &[None] => {
                let fields = vec![(field, name)];
                further = Some(script_store::call(SCRIPTS, Operation::MapSet { fields }));
            }
            (Named::Text, _) => {}
            _ => return Err(NO_SCRIPT),
        }
        let whole = call_of(&asker, key, &parcel, !way.is_readonly);
        Ok(Next::Call([whole].into_iter().chain(further).collect(), passed_on()))
    });
    Step::Calls { calls: vec![asked], pending: pending(turn, then) }
}
