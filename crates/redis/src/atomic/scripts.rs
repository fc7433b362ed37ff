//! Scripts and functions: sent to the node that orders their keys, and run there in one turn.
//!
//! A script's commands take the normal path, as its user; its writes, never the script itself, are
//! replicated when it ends.

use lua::Interpreter;
use resp::Writer;

use super::catalog::Catalog;
use super::loading::Loading;
use super::script_store::ScriptStore;
use crate::args::KeysAndRest;
use crate::refusal::Refusal;

/// A node's interpreter, and its copy of the cluster's libraries.
#[derive(Debug, Default)]
pub(crate) struct Scripts {
    pub(crate) interpreter: Interpreter,
    pub(crate) catalog: Catalog,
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

/// The parser of a subcommand that brings scripts or libraries.
pub(crate) type Load = fn(&[&[u8]]) -> Result<Loading, Refusal>;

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
    /// `SCRIPT LOAD`, `FUNCTION LOAD` and `FUNCTION RESTORE`, with the key of their map.
    Load(&'static [u8], Load),
    /// `SCRIPT FLUSH`, `FUNCTION LIST` and so on, with the key of their map.
    Manage(&'static [u8], Manage),
}

/// What comes with a script's command, if the node that runs it cannot read the stored scripts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Brought {
    Nothing,
    /// The text of the script that is called.
    Script(Vec<u8>),
    /// The name and the stored form of the library whose function is called.
    Library(Vec<u8>, Vec<u8>),
    /// A script that `EVAL` runs on another shard, for the receiver to store.
    Evaluated(Vec<u8>),
    /// For a transaction: scripts by their hashes, and libraries by their names.
    Several(Vec<(Vec<u8>, Vec<u8>)>, Vec<(Vec<u8>, Vec<u8>)>),
}
codec::coded_enum!(Brought {
    0 => Nothing,
    1 => Script(text),
    2 => Library(name, stored),
    3 => Evaluated(text),
    4 => Several(scripts, libraries),
});

impl ScriptCommand {
    pub(crate) const fn writing(by: ScriptRef) -> Self {
        Self::Run(RunOptions { is_readonly: false, by })
    }

    pub(crate) const fn reading(by: ScriptRef) -> Self {
        Self::Run(RunOptions { is_readonly: true, by })
    }
}

/// Splits a script's arguments into `KEYS` and `ARGV` by `numkeys`.
pub(super) fn arguments<'a>(
    words: &'a [&'a [u8]],
    by: ScriptRef,
) -> Result<KeysAndRest<'a>, Refusal> {
    let [_, _, count, rest @ ..] = words else { return Err(Refusal::Arity) };
    let count = resp::parse_integer(count).ok_or(match by {
        ScriptRef::Function => Refusal::text("ERR Bad number of keys provided"),
        _ => Refusal::NotAnInteger,
    })?;
    let count = usize::try_from(count)
        .map_err(|_| Refusal::text("ERR Number of keys can't be negative"))?;
    let most = "ERR Number of keys can't be greater than number of args";
    rest.split_at_checked(count).ok_or(Refusal::text(most))
}

pub(super) const NO_SCRIPT: Refusal =
    Refusal::text("NOSCRIPT No matching script. Please use EVAL.");
