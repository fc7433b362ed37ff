//! Starts a scripting command on the node that executes it.

use std::rc::Rc;

use api::CallError;
use lua::{Arguments, Callee, Flags, Job, Run, Sha};
use resp::Writer;

use super::catalog::{Catalog, NO_FUNCTION, library_of};
use super::loading::{Loader, Loading, Sequel};
use super::running_script::RunningScript;
use super::script_store::{FUNCTIONS, ScriptStore};
use super::scripts::{
    Brought, Management, NO_SCRIPT, RunOptions, ScriptCommand, ScriptRef, arguments,
};
use super::world::World;
use crate::refusal::Refusal;
use crate::session::Session;

impl ScriptCommand {
    /// Runs the subcommand, or starts the job.
    pub(super) fn start(
        self,
        session: &mut Session,
        (words, brought): (&[&[u8]], &Brought),
        world: &mut dyn World,
        writer: &mut Writer<'_>,
    ) -> Result<Option<RunningScript>, Refusal> {
        let hub = Rc::clone(&session.hub);
        let is_out_of_memory = world.is_out_of_memory();
        let (scripts, mut store) = (&mut *hub.scripts.borrow_mut(), ScriptStore::new(world));
        let (mut running, loading) = match self {
            Self::Manage(_, manage) => {
                return manage(Management { scripts, store, args: words, writer }).map(|()| None);
            }
            Self::Load(key, _) if key == FUNCTIONS && is_out_of_memory => {
                return Err(CallError::AboveMemoryLimit.into());
            }
            Self::Load(key, parse) => {
                let by = if key == FUNCTIONS { ScriptRef::Function } else { ScriptRef::Text };
                let options = RunOptions { is_readonly: true, by };
                (RunningScript::new(session, None, options), parse(words)?)
            }
            Self::Run(options) => {
                let stored = session.only_shard.is_none().then_some(&mut store);
                let found = match options.by {
                    ScriptRef::Function => {
                        find_function(&mut scripts.catalog, words[1], brought, stored)
                    }
                    by => find_script(&mut scripts.catalog, by, words[1], brought, stored),
                }?;
                let (mut running, run) = prepare(session, options, &found, words)?;
                // One that declares flags is refused before it runs, not at its first write.
                if is_out_of_memory && found.flags.is_some_and(|it| !it.allow_oom && !it.no_writes)
                {
                    return Err(CallError::AboveMemoryLimit.into());
                }
                let (Callee::Script(script), true) = (found.callee, found.is_new) else {
                    running.begin(Job::Run(run), None);
                    return Ok(Some(running));
                };
                (running, Loading::Evaluated(script, run))
            }
        };
        let (user, catalog) = (session.user().unwrap_or_default(), &mut scripts.catalog);
        let Sequel::Compile(job, loading) =
            loading.start(Loader { user, catalog, store, writer })?
        else {
            return Ok(None);
        };
        running.begin(job, Some(loading));
        Ok(Some(running))
    }
}

/// The script or function that a command names.
struct Found {
    callee: Callee,
    flags: Option<Flags>,
    /// It is a script that this node should store.
    is_new: bool,
}

/// `store` is `None` where it cannot be read; the command then brings what it needs.
fn find_function(
    catalog: &mut Catalog,
    name: &[u8],
    brought: &Brought,
    store: Option<&mut ScriptStore<'_>>,
) -> Result<Found, Refusal> {
    let (library, index) = match (store, brought) {
        (Some(store), _) => catalog.find(name, store)?,
        (None, Brought::Library(library, bytes)) => {
            catalog.find_forwarded(name, (library, bytes))?
        }
        (None, Brought::Several(_, libraries)) => {
            let (library, bytes) = library_of(libraries, name)?;
            catalog.find_forwarded(name, (library, bytes))?
        }
        (None, _) => return Err(NO_FUNCTION),
    };
    let (name, flags) = (library.functions[index].name.clone(), library.functions[index].flags);
    Ok(Found { callee: Callee::Function(library, name), flags: Some(flags), is_new: false })
}

fn find_script(
    catalog: &mut Catalog,
    by: ScriptRef,
    name: &[u8],
    brought: &Brought,
    store: Option<&mut ScriptStore<'_>>,
) -> Result<Found, Refusal> {
    let sha = if by == ScriptRef::Sha { Sha::parse(name).ok_or(NO_SCRIPT)? } else { Sha::of(name) };
    let stored = store.map(|store| catalog.script(sha, store)).transpose()?;
    let is_new = matches!(stored, Some(None));
    let text = || match brought {
        Brought::Script(text) => Some(&text[..]),
        Brought::Several(scripts, _) => {
            scripts.iter().find(|(hash, _)| hash == sha.as_bytes()).map(|(_, text)| &text[..])
        }
        _ => (by == ScriptRef::Text).then_some(name),
    };
    let script = match stored.flatten() {
        Some(script) => script,
        None => catalog.script_with(sha, text().ok_or(NO_SCRIPT)?)?,
    };
    Ok(Found { flags: script.flags(), callee: Callee::Script(script), is_new })
}

/// Checks the flags and splits the arguments.
fn prepare(
    session: &mut Session,
    RunOptions { is_readonly, by }: RunOptions,
    Found { callee, flags, .. }: &Found,
    words: &[&[u8]],
) -> Result<(RunningScript, Run), Refusal> {
    let (keys, arguments) = arguments(words, by)?;
    if let Some(flags) = flags {
        if flags.no_cluster && session.only_shard.is_some() {
            let text = "ERR Can not run script on cluster, 'no-cluster' flag is set.";
            return Err(Refusal::text(text));
        }
        if is_readonly && !flags.no_writes {
            let text = "ERR Can not execute a script with write flag using *_ro command.";
            return Err(Refusal::text(text));
        }
    }
    let run = Run {
        callee: callee.clone(),
        arguments: Arguments::new(keys, arguments),
        protocol: session.protocol(),
        seed: session.seed(),
    };
    let is_readonly = is_readonly || flags.is_some_and(|flags| flags.no_writes);
    let mut running =
        RunningScript::new(session, Some(callee.clone()), RunOptions { is_readonly, by });
    running.allow_oom = flags.is_some_and(|flags| flags.allow_oom);
    // A function can keep variables in its library.
    running.is_repeatable = matches!(callee, Callee::Script(_));
    Ok((running, run))
}
