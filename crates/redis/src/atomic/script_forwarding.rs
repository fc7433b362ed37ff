//! Forwards script commands to the node that orders their keys.
//!
//! With one primary per shard, the source code is looked up first and sent along, because the
//! executing node may not own the stored scripts.

use api::{Level, Operation, Outcome};
use codec::Coded;
use lua::Sha;

use super::catalog::{self, NO_FUNCTION};
use super::format::ForwardedCommand;
use super::script_store::{self, FUNCTIONS, SCRIPTS};
use super::scripts::{NO_SCRIPT, RunOptions, ScriptCommand, ScriptRef, arguments};
use super::{call_of, pending, relay_reply, send, spans_all, with_monitoring};
use crate::client_info::Database;
use crate::continuation::{Next, Then};
use crate::refusal::Refusal;
use crate::request::Request;
use crate::slot::shard_of;
use crate::step::Step;
use crate::users::DEFAULT_USER;

/// Forwards a scripting command. On the executing node, stores it in the session to be run.
pub(crate) fn send_script(
    request: &mut Request<'_, '_>,
    script_command: ScriptCommand,
) -> Result<Step, Refusal> {
    if request.session.is_atomic {
        request.session.script_command = Some(script_command);
        return Ok(Step::Reply);
    }
    let mut forwarded = with_monitoring(request, ForwardedCommand::of(request));
    let shard = |key: &[u8]| shard_of(key, request.view.shard_count);
    match script_command {
        ScriptCommand::Manage(key, _) | ScriptCommand::Load(key, _) => {
            forwarded.only_shard = (!spans_all(request)).then(|| shard(key));
            Ok(send(request, key.to_vec(), &forwarded, true))
        }
        ScriptCommand::Run(options) => {
            let keys = match arguments(request.args, options.by) {
                Ok((keys, _)) => keys,
                // As in Redis, an unknown function is reported before a bad `numkeys`.
                Err(_) if options.by == ScriptRef::Function => &[],
                Err(refusal) => return Err(refusal),
            };
            let first = keys.first().copied().unwrap_or(SCRIPTS);
            if first.is_empty() {
                return Err(Refusal::EmptyKey);
            }
            if spans_all(request) {
                return Ok(send(request, first.to_vec(), &forwarded, !options.is_readonly));
            }
            if let Some(other) = keys.iter().find(|key| shard(key) != shard(first)) {
                let text = b"CROSSSLOT Keys in request don't hash to the same slot: '";
                return Err(Refusal::owned([text, first, b"' and '", other, b"'"].concat()));
            }
            forwarded.only_shard = Some(shard(first));
            Ok(send_with_text(request, options, first.to_vec(), forwarded))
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
    let forwarded = ForwardedCommand {
        user: DEFAULT_USER.into(),
        address: String::new(),
        is_monitored: false,
        database: Database(database),
        is_resp3: false,
        levels: levels.into(),
        only_shard,
        is_transaction: false,
        origin: None,
        tracks_reads: false,
        library: None,
        evaluated: None,
        checks: Vec::new(),
        commands: vec![words],
    };
    let spans_all = only_shard.is_none();
    Operation::Atomic { command: forwarded.to_bytes(), is_write: true, spans_all }
}

/// Looks up the source of a script or function, then forwards it with the command.
fn send_with_text(
    request: &Request<'_, '_>,
    options: RunOptions,
    key: Vec<u8>,
    mut forwarded: ForwardedCommand,
) -> Step {
    let (caller, name) = (request.caller(), request.args[1].to_vec());
    let relay = relay_reply(request, &forwarded);
    let storing = (options.by == ScriptRef::Text).then(|| ForwardedCommand {
        only_shard: Some(shard_of(SCRIPTS, request.view.shard_count)),
        ..ForwardedCommand::without_commands(request)
    });
    let sha = match options.by {
        ScriptRef::Text => Some(Sha::of(&name)),
        ScriptRef::Sha | ScriptRef::Function => Sha::parse(&name),
    };
    let field = sha.map_or_else(Vec::new, |sha| sha.as_str().as_bytes().to_vec());
    let lookup = match options.by {
        ScriptRef::Function => script_store::call(FUNCTIONS, Operation::MapAll),
        _ => script_store::call(SCRIPTS, Operation::MapGet { fields: vec![field] }),
    };
    let then = Then::next(move |outcomes, _| {
        let mut store = None;
        match (options.by, outcomes) {
            (ScriptRef::Function, [Outcome::Pairs(libraries)]) => {
                let found = libraries.iter().find(|(library, bytes)| {
                    let library = catalog::decode(library, bytes);
                    library.is_some_and(|library| catalog::position(&library, &name).is_some())
                });
                forwarded.library = Some(found.ok_or(NO_FUNCTION)?.clone());
            }
            (ScriptRef::Function, _) => return Err(NO_FUNCTION),
            (ScriptRef::Sha, [Outcome::Optionals(texts)]) => {
                let text = texts.first().cloned().flatten().ok_or(NO_SCRIPT)?;
                let words = &mut forwarded.commands[0];
                words[0] = if options.is_readonly { b"eval_ro".to_vec() } else { b"eval".to_vec() };
                words[1] = text;
            }
            (ScriptRef::Text, [Outcome::Optionals(texts)]) if texts == &[None] => {
                store = storing.map(|storing| {
                    let storing = ForwardedCommand { evaluated: Some(name), ..storing };
                    call_of(&caller, SCRIPTS.to_vec(), &storing, true)
                });
            }
            (ScriptRef::Text, _) => {}
            _ => return Err(NO_SCRIPT),
        }
        let script = call_of(&caller, key, &forwarded, !options.is_readonly);
        Ok(Next::Call([script].into_iter().chain(store).collect(), relay))
    });
    Step::Calls { calls: vec![lookup], pending: pending(request, then) }
}
