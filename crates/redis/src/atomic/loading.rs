//! What a command does with scripts and libraries before it stores them.
//!
//! Compiling is a job of the interpreter, and may take several turns. Nothing is stored until all
//! of a command's texts have passed.

use std::collections::BTreeSet;
use std::rc::Rc;

use lua::{Job, Library, Run, Script};
use resp::Writer;
use sorted::VecSet;

use super::catalog::{self, Catalog};
use super::script_store::ScriptStore;
use crate::refusal::Refusal;

/// The texts of a command, and what follows when they are compiled.
#[derive(Debug)]
pub(crate) enum Loading {
    /// `EVAL` of a script that is not stored: it runs, and then is kept.
    Evaluated(Rc<Script>, Run),
    /// `SCRIPT LOAD`.
    Script(Rc<Script>),
    /// `FUNCTION LOAD` and `FUNCTION RESTORE`.
    Libraries(NewLibraries),
}

/// Libraries on their way into the store.
#[derive(Debug)]
pub(crate) struct NewLibraries {
    waiting: std::vec::IntoIter<Vec<u8>>,
    registered: Vec<Rc<Library>>,
    policy: Policy,
    source: Source,
}

/// What happens to the libraries that exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Policy {
    /// They stay; a new one with the same name is refused.
    Append,
    /// Those with the name of a new one are replaced.
    Replace,
    /// All are removed.
    Flush,
}

/// The command that brings libraries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Load,
    Restore,
}

/// What comes after a text has been compiled.
pub(super) enum Sequel {
    /// Another text.
    Compile(Job, Loading),
    /// The script runs, and must be stored afterwards.
    Run(Rc<Script>, Run),
    /// The reply has been written.
    Answered,
}

/// What loading needs of the executing node.
pub(super) struct Loader<'a, 'w> {
    pub(super) user: &'a str,
    pub(super) catalog: &'a mut Catalog,
    pub(super) store: ScriptStore<'a>,
    pub(super) writer: &'a mut Writer<'w>,
}

impl Loading {
    pub(crate) fn libraries(codes: Vec<Vec<u8>>, policy: Policy, source: Source) -> Self {
        let (waiting, registered) = (codes.into_iter(), Vec::new());
        Self::Libraries(NewLibraries { waiting, registered, policy, source })
    }

    pub(super) fn start(self, loader: Loader<'_, '_>) -> Result<Sequel, Refusal> {
        match &self {
            Self::Evaluated(script, _) | Self::Script(script) => {
                Ok(Sequel::Compile(Job::Compile(Rc::clone(script)), self))
            }
            Self::Libraries(_) => self.advance(None, loader),
        }
    }

    /// Continues after a job has succeeded, with the library if it was one.
    pub(super) fn advance(
        self,
        library: Option<Library>,
        mut loader: Loader<'_, '_>,
    ) -> Result<Sequel, Refusal> {
        match self {
            Self::Evaluated(script, run) => return Ok(Sequel::Run(script, run)),
            Self::Script(script) => {
                loader.store.load(loader.user, script.sha(), script.body())?;
                loader.writer.bulk(script.sha().as_bytes());
            }
            Self::Libraries(mut new) => {
                new.registered.extend(library.map(Rc::new));
                catalog::check_size(new.registered.iter())?;
                if let Some(code) = new.waiting.next() {
                    return Ok(Sequel::Compile(Job::Register(code), Self::Libraries(new)));
                }
                new.store(loader)?;
            }
        }
        Ok(Sequel::Answered)
    }
}

impl NewLibraries {
    fn store(self, mut loader: Loader<'_, '_>) -> Result<(), Refusal> {
        let mut all = loader.catalog.current(&mut loader.store)?.clone();
        if self.policy == Policy::Flush {
            all.clear();
        }
        for library in &self.registered {
            let name = &library.name;
            let is_taken = all.insert(name.clone(), Rc::clone(library)).is_some();
            if is_taken && self.policy != Policy::Replace {
                let quote = if self.source == Source::Load { "'" } else { "" };
                return Err(Refusal::generic(format!(
                    "Library {quote}{name}{quote} already exists"
                )));
            }
        }
        let new: VecSet<&String> = self.registered.iter().map(|library| &library.name).collect();
        let (added, others): (Vec<_>, Vec<_>) =
            all.values().partition(|one| new.contains(&one.name));
        let taken = others.iter().flat_map(|library| &library.functions);
        let mut taken: BTreeSet<_> = taken.map(|one| one.name.to_ascii_lowercase()).collect();
        let mut functions = added.iter().flat_map(|library| &library.functions);
        if let Some(twice) = functions.find(|one| !taken.insert(one.name.to_ascii_lowercase())) {
            return Err(Refusal::generic(format!("Function {} already exists", twice.name)));
        }
        catalog::check_size(all.values())?;

        if self.policy == Policy::Flush {
            loader.store.clear_libraries()?;
        }
        new.iter().for_each(|name| loader.catalog.forget(name));
        if !added.is_empty() {
            let fields = added.iter().map(|one| (one.name.clone().into(), catalog::encode(one)));
            loader.store.set_libraries(fields.collect())?;
        }
        match (self.source, added.first()) {
            (Source::Load, Some(library)) => loader.writer.bulk(library.name.as_bytes()),
            _ => loader.writer.ok(),
        }
        Ok(())
    }
}
