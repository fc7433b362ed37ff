//! Looks up the scripts and functions of a transaction that runs on one shard, where the stored
//! ones cannot be read, so that they run in their place among its commands.

use api::{Call, Operation, Outcome};
use lua::Sha;
use resp::Writer;

use super::script_store::{self, FUNCTIONS, SCRIPTS};
use super::scripts::Brought;
use super::units::Unit;
use crate::command::Command;
use crate::continuation::{Next, Then};
use crate::reply::unexpected_outcome;
use crate::request::Request;

/// What a transaction needs of the stored scripts.
#[derive(Default)]
pub(super) struct ScriptLookup {
    hashes: Vec<Vec<u8>>,
    /// For each hash, the text and the unit that stores it, if an `EVAL` has brought that.
    evaluated: Vec<Option<(Vec<u8>, Unit)>>,
    has_functions: bool,
}

impl ScriptLookup {
    /// Adds a command that runs a script or a function.
    pub(super) fn add(&mut self, request: &Request<'_, '_>, command: &Command, name: &[u8]) {
        let has_text = matches!(command.name, "eval" | "eval_ro");
        self.has_functions |= command.name.starts_with("fcall");
        let Some(sha) = (if has_text { Some(Sha::of(name)) } else { Sha::parse(name) }) else {
            return;
        };
        let hash = sha.as_bytes();
        let known = self.hashes.iter().position(|known| known == hash);
        if known.is_none() {
            self.hashes.push(hash.to_vec());
            self.evaluated.push(None);
        }
        let evaluated = &mut self.evaluated[known.unwrap_or(self.hashes.len() - 1)];
        if has_text && evaluated.is_none() {
            *evaluated = Some((name.to_vec(), Unit::at_scripts(request)));
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.hashes.is_empty() && !self.has_functions
    }

    /// Reads what is stored, stores the new scripts, and goes on with all of them.
    pub(super) fn run(
        self,
        go_on: impl FnOnce(Brought, &mut Writer<'_>) -> Next + 'static,
    ) -> Next {
        let scripts =
            script_store::call(SCRIPTS, Operation::MapGet { fields: self.hashes.clone() });
        let functions =
            self.has_functions.then(|| script_store::call(FUNCTIONS, Operation::MapAll));
        let then = Then::next(move |outcomes, writer| {
            let (texts, libraries) = match outcomes {
                [Outcome::Optionals(texts), Outcome::Pairs(libraries)] => {
                    (texts, libraries.clone())
                }
                [Outcome::Optionals(texts), ..] => (texts, Vec::new()),
                _ => return Err(unexpected_outcome()),
            };
            let (mut scripts, mut storing) = (Vec::new(), Vec::<Call>::new());
            for ((hash, evaluated), stored) in
                self.hashes.into_iter().zip(self.evaluated).zip(texts)
            {
                match (stored, evaluated) {
                    (Some(text), _) => scripts.push((hash, text.clone())),
                    (None, Some((text, unit))) => {
                        storing.push(unit.into_storing(text.clone()));
                        scripts.push((hash, text));
                    }
                    (None, None) => {}
                }
            }
            let brought = Brought::Several(scripts, libraries);
            if storing.is_empty() {
                return Ok(go_on(brought, writer));
            }
            // A script that cannot be stored still runs.
            Ok(Next::Call(storing, Then::next_any(move |_, writer| Ok(go_on(brought, writer)))))
        });
        Next::Call([scripts].into_iter().chain(functions).collect(), then)
    }
}
