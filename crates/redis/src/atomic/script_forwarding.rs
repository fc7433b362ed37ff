//! Forwards script commands to the node that orders their keys.
//!
//! With one primary per shard, the source code is looked up first and sent along, because the
//! executing node may not own the stored scripts.

use api::{Level, Operation, Outcome, Reads};
use codec::Coded;
use lua::Sha;

use super::catalog::{self, NO_FUNCTION};
use super::format::{Header, Item};
use super::script_store::{self, FUNCTIONS, SCRIPTS};
use super::scripts::{Brought, NO_SCRIPT, ScriptCommand, ScriptRef, arguments};
use super::units::{Unit, pending};
use crate::client_info::Database;
use crate::continuation::{Next, Then};
use crate::refusal::Refusal;
use crate::request::Request;
use crate::slot::shard_of;
use crate::step::Step;

/// Sends a scripting command to the node that runs it.
pub(crate) fn send_script(
    request: &Request<'_, '_>,
    script_command: ScriptCommand,
) -> Result<Step, Refusal> {
    let (first, keys, by) = match script_command {
        ScriptCommand::Manage(key, _) | ScriptCommand::Load(key, _) => (key, &[][..], None),
        ScriptCommand::Run(options) => {
            let keys = match arguments(request.args, options.by) {
                Ok((keys, _)) => keys,
                // As in Redis, an unknown function is reported before a bad `numkeys`.
                Err(_) if options.by == ScriptRef::Function => &[],
                Err(refusal) => return Err(refusal),
            };
            (keys.first().copied().unwrap_or(SCRIPTS), keys, Some(options.by))
        }
    };
    let first = api::stored_name(first);
    let shard = |key: &[u8]| shard_of(key, request.view.shard_count);
    let other = || keys.iter().skip(1).find(|key| shard(key) != shard(first));
    let place = (!request.has_one_order()).then(|| shard(first));
    if let Some(other) = place.and_then(|_| other()) {
        let text = b"CROSSSLOT Keys in request don't hash to the same slot: '";
        return Err(Refusal::owned([text, first, b"' and '", other, b"'"].concat()));
    }
    let mut unit = Unit::of(request, place);
    unit.key.get_or_insert_with(|| first.to_vec());
    if unit.has_unnamed && other().is_none() {
        unit.read_own_shard();
    }
    Ok(match by.filter(|_| place.is_some()) {
        Some(by) => send_with_text(request, by, unit),
        None => unit.send(request),
    })
}

/// Builds the operation that runs an `EVAL` command as the default user. If `shard_count` is given,
/// the script is confined to the shard of `key`.
#[must_use]
pub fn script_operation(
    words: &[Vec<u8>],
    database: u32,
    levels: [Level; 2],
    (key, shard_count): (&[u8], Option<u16>),
) -> Operation {
    let only_shard = shard_count.map(|count| shard_of(key, count));
    let header = Header::plain(Database(database), levels, only_shard);
    let (mut command, spans_all) = (header.to_bytes(), shard_count.is_none());
    Item::put_command(&mut command, &words.iter().map(Vec::as_slice).collect::<Vec<_>>());
    let (reads, keyspaces) = (Reads::Shard, api::Keyspaces::of(Database(database).keyspace()));
    Operation::Atomic { command, is_write: true, spans_all, needs_room: false, reads, keyspaces }
}

/// Looks up the source of a script or function, then sends it with the command.
fn send_with_text(request: &Request<'_, '_>, by: ScriptRef, mut unit: Unit) -> Step {
    let (name, relay) = (request.args[1].to_vec(), unit.relay(request));
    let storing = (by == ScriptRef::Text).then(|| Unit::at_scripts(request));
    let sha = if by == ScriptRef::Text { Some(Sha::of(&name)) } else { Sha::parse(&name) };
    let field = sha.map_or_default(|sha| sha.as_bytes().to_vec());
    let lookup = match by {
        ScriptRef::Function => script_store::call(FUNCTIONS, Operation::MapAll),
        _ => script_store::call(SCRIPTS, Operation::MapGet { fields: vec![field] }),
    };
    let then = Then::next(move |outcomes, _| {
        let mut store = None;
        match (by, outcomes) {
            (ScriptRef::Function, [Outcome::Pairs(libraries)]) => {
                let (library, bytes) = catalog::library_of(libraries, &name)?.clone();
                unit.header.brought = Brought::Library(library, bytes);
            }
            (ScriptRef::Function, _) => return Err(NO_FUNCTION),
            (ScriptRef::Sha, [Outcome::Optionals(texts)]) => {
                let text = texts.first().cloned().flatten().ok_or(NO_SCRIPT)?;
                unit.header.brought = Brought::Script(text);
            }
            (ScriptRef::Text, [Outcome::Optionals(texts)]) if texts == &[None] => {
                store = storing.map(|storing| storing.into_storing(name));
            }
            (ScriptRef::Text, _) => {}
            _ => return Err(NO_SCRIPT),
        }
        Ok(Next::Call([unit.into_call()].into_iter().chain(store).collect(), relay))
    });
    Step::Calls { calls: vec![lookup], pending: pending(request, then) }
}
