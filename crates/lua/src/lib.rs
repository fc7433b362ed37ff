//! Lua 5.1 as Redis runs it: scripts and functions in a sandbox, which hand out the commands that
//! they call.
//!
//! ```text
//! begin -> Called(words)  -> answer(reply) -> ...  -> Done(reply)
//!       -> Paused         -> go_on | kill  -> ...
//! ```
//!
//! A script runs on a stack of its own, so that the caller can do other things while it waits or
//! has run for long, and resume it later. One runs at a time.
//!
//! Invariants: no script sees what another one has left, reaches a file or a process, or loads
//! bytecode; what it does wrong is its own error, and the interpreter goes on with the next one.
//! Nothing here knows a command or a clock.

mod budget;
mod header;
mod interpreter;
mod libraries;
mod number;
mod replies;
mod world;

use std::borrow::Cow;

pub use interpreter::{Interpreter, Step};
use resp::Protocol;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

/// Why something was refused, without a code.
pub type Problem = Cow<'static, str>;

/// The name of a script: the SHA-1 of its text in small hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sha(String);

impl Sha {
    /// Names a script.
    #[must_use]
    pub fn of(body: &[u8]) -> Self {
        let digest = digest(&SHA1_FOR_LEGACY_USE_ONLY, body);
        let mut text = String::with_capacity(40);
        for byte in digest.as_ref() {
            for half in [byte >> 4, byte & 15] {
                text.push(char::from_digit(u32::from(half), 16).expect("it is a digit"));
            }
        }
        Self(text)
    }

    /// Reads a name as clients write it; nothing when it can be no script's.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let is_name = text.len() == 40 && text.iter().all(u8::is_ascii_hexdigit);
        let text = std::str::from_utf8(text).ok().filter(|_| is_name)?;
        Some(Self(text.to_ascii_lowercase()))
    }

    /// The digits.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// What a script or a function says about itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    /// It calls no command that writes.
    pub no_writes: bool,
    /// It may write when there is no room.
    pub allow_oom: bool,
    /// It may run where data may be old.
    pub allow_stale: bool,
    /// It must not run in a cluster.
    pub no_cluster: bool,
    /// It may use keys of several slots.
    pub allow_cross_slot_keys: bool,
}

impl Flags {
    /// Sets a flag by its name; says whether there is one.
    fn set(&mut self, name: &str) -> bool {
        let name = name.to_ascii_lowercase();
        let flag = match name.as_str() {
            "no-writes" => &mut self.no_writes,
            "allow-oom" => &mut self.allow_oom,
            "allow-stale" => &mut self.allow_stale,
            "no-cluster" => &mut self.no_cluster,
            "allow-cross-slot-keys" => &mut self.allow_cross_slot_keys,
            _ => return false,
        };
        *flag = true;
        true
    }

    /// The names of those that are set.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        let all = [
            (self.no_writes, "no-writes"),
            (self.allow_oom, "allow-oom"),
            (self.allow_stale, "allow-stale"),
            (self.no_cluster, "no-cluster"),
            (self.allow_cross_slot_keys, "allow-cross-slot-keys"),
        ];
        all.into_iter().filter_map(|(is_set, name)| is_set.then_some(name))
    }
}

/// A function of a library.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Function {
    /// What it is called by, in any case.
    pub name: String,
    /// What its author says about it.
    pub description: Option<String>,
    /// What it says about itself.
    pub flags: Flags,
}

/// Functions that were loaded together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Library {
    /// The text that it was loaded from.
    pub code: Vec<u8>,
    /// In the order of their names.
    pub functions: Vec<Function>,
}

/// What is to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Callee {
    /// A script that was compiled.
    Script(Sha),
    /// A function of a library that was loaded.
    Function(String),
}

/// A script or a function with what it is given.
#[derive(Clone, Debug)]
pub struct Run {
    /// What runs.
    pub callee: Callee,
    /// `KEYS`.
    pub keys: Vec<Vec<u8>>,
    /// `ARGV`.
    pub arguments: Vec<Vec<u8>>,
    /// The protocol that the reply is written in.
    pub protocol: Protocol,
    /// Where its choices at random begin.
    pub seed: u64,
}
