//! Scripts and functions: sent to the node that orders their keys, and run there in one turn.
//!
//! A script's commands take the normal path, as its user; its writes, never the script itself, are
//! replicated when it ends.

use std::collections::BTreeMap;
use std::rc::Rc;

use lua::{Callee, Flags, Interpreter, Library, Sha};
use resp::Writer;

use super::execution::World;
use super::records::{FUNCTIONS, Records, SCRIPTS};
use super::running::RunningScript;
use crate::refusal::Refusal;
use crate::session::Session;

/// Scripts that were run without being loaded are kept as long as there are fewer than this.
const KEPT_COUNT_MAX: i64 = 10_000;

/// The interpreter of a node, and which libraries it has.
#[derive(Debug, Default)]
pub(crate) struct Scripts {
    pub(super) interpreter: Interpreter,
    /// The version of the cluster's libraries that it has.
    version: Option<i64>,
}

impl Scripts {
    /// The libraries that this node has now.
    pub(crate) const fn libraries(&self) -> &BTreeMap<String, Library> {
        self.interpreter.libraries()
    }

    /// Forgets every script that was compiled.
    pub(crate) fn forget_scripts(&mut self) {
        self.interpreter.forget_scripts();
    }

    /// How many scripts this node has compiled.
    pub(crate) fn scripts_count(&self) -> usize {
        self.interpreter.scripts_count()
    }

    /// Compiles a script.
    pub(crate) fn compile(&mut self, sha: &Sha, body: &[u8]) -> Result<(), Refusal> {
        self.interpreter.compile(sha, body).map_err(|problem| refused(&problem))
    }

    /// Has the libraries that a command brought along.
    pub(super) fn take_libraries(&mut self, libraries: &[Vec<u8>]) {
        for code in libraries {
            let mut held = self.interpreter.libraries().values();
            if !held.any(|library| library.code == *code) {
                self.version = None;
                // A later call to a missing function reports the error.
                let _ = self.interpreter.load(code, true, || false);
            }
        }
    }

    /// Has the libraries that the cluster has, and no others.
    pub(super) fn follow(&mut self, texts: Vec<(Vec<u8>, Vec<u8>)>) {
        let texts: BTreeMap<String, Vec<u8>> = texts
            .into_iter()
            .map(|(name, text)| (String::from_utf8_lossy(&name).into_owned(), text))
            .collect();
        let held = self.interpreter.libraries().iter();
        let old: Vec<String> = held
            .filter(|(name, library)| texts.get(*name) != Some(&library.code))
            .map(|(name, _)| name.clone())
            .collect();
        old.iter().for_each(|name| _ = self.interpreter.unload(name));
        for (name, text) in &texts {
            if !self.interpreter.libraries().contains_key(name) {
                // Two datacenters may have loaded libraries with the same function: one has it.
                let _ = self.interpreter.load(text, true, || false);
            }
        }
    }

    /// The interpreter with the libraries that the cluster has now.
    pub(crate) fn with_libraries(
        &mut self,
        records: &mut Records<'_>,
    ) -> Result<&mut Interpreter, Refusal> {
        let version = records.version()?;
        if self.version != Some(version) {
            self.follow(records.all()?);
            self.version = Some(version);
        }
        Ok(&mut self.interpreter)
    }

    /// Has the cluster's libraries read again before the next call: what was tried was not kept.
    pub(crate) fn forget_libraries(&mut self) {
        self.version = None;
    }
}

/// What a command does with scripts or libraries at the node that carries it out.
pub(crate) type Manage =
    fn(&mut Scripts, &mut Records<'_>, &[&[u8]], &mut Writer<'_>) -> Result<(), Refusal>;

/// How a script or a function is run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Way {
    /// It may not write.
    pub(crate) is_readonly: bool,
    /// By what it is named: its text, the hash of that, or the name of a function.
    pub(crate) by: Named,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Named {
    Text,
    Sha,
    Function,
}

/// A command about scripts that was let through, at the node that carries it out.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Begun {
    /// `EVAL` and its likes.
    Run(Way),
    /// `SCRIPT LOAD`, `FUNCTION LIST` and so on, with the map that they are about.
    Manage(&'static [u8], Manage),
}

impl Begun {
    /// Does it, or starts a script.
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
                manage(&mut scripts, &mut Records::new(key, world), words, writer).map(|()| None)
            }
            Self::Run(way) => {
                let found = scripts.find(way.by, words[1], session.only_shard.is_none(), world);
                found.and_then(|found| RunningScript::new(session, way, found, words).map(Some))
            }
        };
        started.unwrap_or_else(|refusal| {
            refusal.write("", writer);
            None
        })
    }
}

impl Scripts {
    /// Finds what is to run; `is_kept` says whether the cluster's scripts are at hand.
    fn find(
        &mut self,
        by: Named,
        name: &[u8],
        is_kept: bool,
        world: &mut dyn World,
    ) -> Result<(Callee, Option<Flags>), Refusal> {
        let sha = match by {
            Named::Function => {
                if is_kept {
                    self.with_libraries(&mut Records::new(FUNCTIONS, world))?;
                }
                let found = self.interpreter.function(&String::from_utf8_lossy(name));
                let found = found.ok_or(Refusal::text("ERR Function not found"))?;
                return Ok((Callee::Function(found.name.clone()), Some(found.flags)));
            }
            Named::Sha => Sha::parse(name).ok_or(NO_SCRIPT)?,
            Named::Text => Sha::of(name),
        };
        let mut records = Records::new(SCRIPTS, world);
        let field = sha.as_str().as_bytes().to_vec();
        let kept = if is_kept { records.get(vec![field.clone()])?.pop().flatten() } else { None };
        if by == Named::Sha {
            self.compile(&sha, &kept.ok_or(NO_SCRIPT)?)?;
        } else {
            self.compile(&sha, name)?;
            if is_kept && kept.is_none() && records.count()? < KEPT_COUNT_MAX {
                // The script runs all the same, and is sent again when it is missed.
                let _ = records.set(&field, name);
            }
        }
        let flags = self.interpreter.script(&sha).flatten();
        Ok((Callee::Script(sha), flags))
    }
}

pub(super) const NO_SCRIPT: Refusal =
    Refusal::text("NOSCRIPT No matching script. Please use EVAL.");

pub(crate) fn refused(problem: &lua::Problem) -> Refusal {
    Refusal::owned(format!("ERR {problem}"))
}
