//! Lua 5.1 as Redis runs it: sandboxed scripts and functions that yield their commands to the
//! caller.
//!
//! ```text
//! begin -> Called(words)  -> answer(reply) -> ...  -> Done(reply)
//!       -> Paused         -> proceed | kill  -> ...
//! ```
//!
//! Scripts run in a stackful coroutine, so the caller can suspend one, do other work, and resume
//! it. One runs at a time.
//!
//! Invariants: a script cannot see another script's state, access files or processes, or load
//! bytecode. Its errors do not affect the next script. This crate has no knowledge of commands or
//! clocks.

mod budget;
mod header;
mod interpreter;
mod libraries;
mod number;
mod replies;
mod runtime;

use std::borrow::Cow;

pub use interpreter::{Interpreter, Step};
use resp::Protocol;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

/// An error message, without an error code.
pub type ErrorText = Cow<'static, str>;

/// A script's id: the SHA-1 of its source in lowercase hexadecimal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sha(String);

impl Sha {
    /// Hashes a script.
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

    /// Parses 40 hexadecimal digits, ignoring case.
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

/// The flags that a script or function declares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    /// It calls no command that writes.
    pub no_writes: bool,
    /// It may write when the memory limit is reached.
    pub allow_oom: bool,
    /// It may run on a stale replica.
    pub allow_stale: bool,
    /// It must not run in a cluster.
    pub no_cluster: bool,
    /// It may use keys of several slots.
    pub allow_cross_slot_keys: bool,
}

impl Flags {
    /// Sets a flag by name; returns false if the name is unknown.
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

    /// The names of the flags that are set.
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
    /// Its name, matched ignoring case.
    pub name: String,
    /// The description that it was registered with.
    pub description: Option<String>,
    /// The flags that it was registered with.
    pub flags: Flags,
}

/// Functions that were loaded together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Library {
    /// The text that it was loaded from.
    pub code: Vec<u8>,
    /// Its functions, sorted by name.
    pub functions: Vec<Function>,
}

/// The script or function to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Callee {
    /// A script that was compiled.
    Script(Sha),
    /// A function of a library that was loaded.
    Function(String),
}

/// One invocation of a script or function.
#[derive(Clone, Debug)]
pub struct Run {
    /// What runs.
    pub callee: Callee,
    /// The script's `KEYS` table.
    pub keys: Vec<Vec<u8>>,
    /// The script's `ARGV` table.
    pub arguments: Vec<Vec<u8>>,
    /// The protocol that the reply is written in.
    pub protocol: Protocol,
    /// The seed of `math.random`.
    pub seed: u64,
}
