//! Scripts and functions: sent to the node that orders their keys, and run there in one turn.
//!
//! A script's commands take the normal path, as its user; its writes, never the script itself, are
//! replicated when it ends.

use std::collections::BTreeMap;
use std::rc::Rc;

use lua::{Callee, Flags, Interpreter, Sha};
use resp::Writer;

use super::execution::World;
use super::running_script::RunningScript;
use super::script_store::{FUNCTIONS, SCRIPTS, ScriptStore};
use crate::refusal::Refusal;
use crate::session::Session;

/// `EVAL` stores its script only while fewer than this many are stored.
const STORED_COUNT_MAX: i64 = 10_000;

/// A node's interpreter, with its cache of the cluster's libraries.
#[derive(Debug, Default)]
pub(crate) struct Scripts {
    pub(crate) interpreter: Interpreter,
    /// The version of the stored libraries that is loaded.
    version: Option<i64>,
}

impl Scripts {
    pub(crate) fn compile(&mut self, sha: &Sha, body: &[u8]) -> Result<(), Refusal> {
        self.interpreter.compile(sha, body).map_err(Refusal::generic)
    }

    /// Loads the libraries that were sent with a forwarded command.
    pub(super) fn take_libraries(&mut self, libraries: &[Vec<u8>]) {
        for code in libraries {
            let mut loaded = self.interpreter.libraries().values();
            if !loaded.any(|library| library.code == *code) {
                self.version = None;
                // A later call to a missing function reports the error.
                let _ = self.interpreter.load(code, true, || false);
            }
        }
    }

    /// Loads and unloads libraries to match `texts`.
    pub(super) fn sync_libraries(&mut self, texts: Vec<(Vec<u8>, Vec<u8>)>) {
        let texts: BTreeMap<String, Vec<u8>> = texts
            .into_iter()
            .map(|(name, text)| (String::from_utf8_lossy(&name).into_owned(), text))
            .collect();
        let loaded = self.interpreter.libraries().iter();
        let old: Vec<String> = loaded
            .filter(|(name, library)| texts.get(*name) != Some(&library.code))
            .map(|(name, _)| name.clone())
            .collect();
        old.iter().for_each(|name| _ = self.interpreter.unload(name));
        for (name, text) in &texts {
            if !self.interpreter.libraries().contains_key(name) {
                // Two datacenters may have loaded the same function name: the first one wins.
                let _ = self.interpreter.load(text, true, || false);
            }
        }
    }

    /// Returns the interpreter, after reloading the libraries if they have changed.
    pub(crate) fn with_libraries(
        &mut self,
        store: &mut ScriptStore<'_>,
    ) -> Result<&mut Interpreter, Refusal> {
        let version = store.version()?;
        if self.version != Some(version) {
            self.sync_libraries(store.all()?);
            self.version = Some(version);
        }
        Ok(&mut self.interpreter)
    }

    /// Forces a reload of the stored libraries before their next use.
    pub(crate) fn invalidate_libraries(&mut self) {
        self.version = None;
    }
}

/// A `SCRIPT` or `FUNCTION` subcommand on the executing node.
pub(crate) struct Management<'a, 'w> {
    pub(crate) scripts: &'a mut Scripts,
    pub(crate) store: ScriptStore<'a>,
    pub(crate) args: &'a [&'a [u8]],
    pub(crate) writer: &'a mut Writer<'w>,
}

/// The handler of such a subcommand.
pub(crate) type Manage = fn(Management<'_, '_>) -> Result<(), Refusal>;

/// How a script or a function is run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunOptions {
    pub(crate) is_readonly: bool,
    /// Whether the first argument is source code, a hash or a function name.
    pub(crate) by: ScriptRef,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScriptRef {
    Text,
    Sha,
    Function,
}

/// A scripting command that has passed its checks and is ready to run.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ScriptCommand {
    /// `EVAL`, `FCALL` and their variants.
    Run(RunOptions),
    /// `SCRIPT LOAD`, `FUNCTION LIST` and so on, with the key of their map.
    Manage(&'static [u8], Manage),
}

impl ScriptCommand {
    /// Runs the subcommand, or starts the script.
    pub(super) fn start(
        self,
        session: &mut Session,
        words: &[&[u8]],
        world: &mut dyn World,
        writer: &mut Writer<'_>,
    ) -> Option<RunningScript> {
        let hub = Rc::clone(&session.hub);
        let mut scripts = hub.scripts.borrow_mut();
        let started = match self {
            Self::Manage(key, manage) => {
                let (scripts, store) = (&mut *scripts, ScriptStore::new(key, world));
                manage(Management { scripts, store, args: words, writer }).map(|()| None)
            }
            Self::Run(options) => {
                let found = scripts.find(options.by, words[1], session.only_shard.is_none(), world);
                found.and_then(|(callee, flags)| {
                    RunningScript::new(session, options, callee, flags, words).map(Some)
                })
            }
        };
        started.unwrap_or_else(|refusal| {
            refusal.write("", writer);
            None
        })
    }
}

impl Scripts {
    /// Resolves a script or function. `has_store` is true if the stored scripts can be read here.
    fn find(
        &mut self,
        by: ScriptRef,
        name: &[u8],
        has_store: bool,
        world: &mut dyn World,
    ) -> Result<(Callee, Option<Flags>), Refusal> {
        let sha = match by {
            ScriptRef::Function => {
                if has_store {
                    self.with_libraries(&mut ScriptStore::new(FUNCTIONS, world))?;
                }
                let found = self.interpreter.function(&String::from_utf8_lossy(name));
                let found = found.ok_or(Refusal::text("ERR Function not found"))?;
                return Ok((Callee::Function(found.name.clone()), Some(found.flags)));
            }
            ScriptRef::Sha => Sha::parse(name).ok_or(NO_SCRIPT)?,
            ScriptRef::Text => Sha::of(name),
        };
        let mut store = ScriptStore::new(SCRIPTS, world);
        let field = sha.as_str().as_bytes().to_vec();
        let stored = if has_store { store.get(vec![field.clone()])?.pop().flatten() } else { None };
        if by == ScriptRef::Sha {
            self.compile(&sha, &stored.ok_or(NO_SCRIPT)?)?;
        } else {
            self.compile(&sha, name)?;
            if has_store && stored.is_none() && store.count()? < STORED_COUNT_MAX {
                // On failure the script still runs; clients resend it after `NOSCRIPT`.
                let _ = store.set(&field, name);
            }
        }
        let flags = self.interpreter.script(&sha).flatten();
        Ok((Callee::Script(sha), flags))
    }
}

pub(super) const NO_SCRIPT: Refusal =
    Refusal::text("NOSCRIPT No matching script. Please use EVAL.");
