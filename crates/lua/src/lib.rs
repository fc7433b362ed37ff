//! Lua 5.1 as Redis runs it: sandboxed scripts and functions that yield their commands to the
//! caller.
//!
//! ```text
//! begin -> Called(words)  -> answer(reply) -> ...  -> Done(reply)
//!       -> Paused         -> proceed | kill  -> ...
//! ```
//!
//! Jobs run in a stackful coroutine, so the caller can suspend one, even inside the parser, do
//! other work, and resume it. One runs at a time, in the Lua state of its user.
//!
//! Invariants: a script reaches only what `allowed.rs` lists, and nothing of another user. Its
//! errors do not affect the next script. This crate has no knowledge of commands or clocks.

mod allowed;
mod budget;
mod compiler;
mod header;
mod hook;
mod host;
mod interpreter;
mod libraries;
mod number;
mod replies;
mod returned;
mod runtime;
mod states;
mod words;

use std::borrow::Cow;
use std::rc::Rc;

pub use interpreter::{Interpreter, Step};
use resp::{Protocol, Writer};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
pub use words::Words;

/// An error message, without an error code.
pub type ErrorText = Cow<'static, str>;

/// A script's id: the SHA-1 of its source in lowercase hexadecimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sha([u8; 40]);

impl Sha {
    /// Hashes a script.
    #[must_use]
    pub fn of(body: &[u8]) -> Self {
        let digest = digest(&SHA1_FOR_LEGACY_USE_ONLY, body);
        let mut digits = [0; 40];
        for (pair, byte) in digits.as_chunks_mut().0.iter_mut().zip(digest.as_ref()) {
            *pair = [byte >> 4, byte & 15].map(|half| b"0123456789abcdef"[usize::from(half)]);
        }
        Self(digits)
    }

    /// Parses 40 hexadecimal digits, ignoring case.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut digits: [u8; 40] = text.try_into().ok()?;
        digits.make_ascii_lowercase();
        // Without an early exit, all digits are checked at once.
        let is_valid = digits.iter().fold(true, |all, digit| all & digit.is_ascii_hexdigit());
        is_valid.then_some(Self(digits))
    }

    /// The digits.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The digits.
    #[must_use]
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).expect("digits are ASCII")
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
    /// The flags with these names; `None` if a name is unknown.
    #[must_use]
    pub fn from_names(names: &[String]) -> Option<Self> {
        let mut flags = Self::default();
        names.iter().all(|name| flags.set(name)).then_some(flags)
    }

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

/// The text of a script, with a valid shebang or none.
#[derive(Debug)]
pub struct Script {
    sha: Sha,
    body: Vec<u8>,
    flags: Option<Flags>,
    /// The offset of the code behind the shebang.
    start: usize,
}

impl Script {
    /// Reads the shebang of `body`, whose hash is `sha`.
    ///
    /// # Errors
    /// The shebang is invalid.
    pub fn new(sha: Sha, body: Vec<u8>) -> Result<Self, ErrorText> {
        let (flags, code) = header::read_script(&body)?;
        Ok(Self { sha, flags, start: body.len() - code.len(), body })
    }

    /// Its id.
    #[must_use]
    pub const fn sha(&self) -> &Sha {
        &self.sha
    }

    /// Its whole text.
    #[must_use]
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// The flags in its shebang, if it has one.
    #[must_use]
    pub const fn flags(&self) -> Option<Flags> {
        self.flags
    }

    fn code(&self) -> &[u8] {
        &self.body[self.start..]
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
    /// The name in its shebang.
    pub name: String,
    /// The text that it was loaded from.
    pub code: Vec<u8>,
    /// Its functions, sorted by name.
    pub functions: Vec<Function>,
}

/// What the interpreter is asked to do.
#[derive(Debug)]
pub enum Job {
    /// Checks that a script compiles.
    Compile(Rc<Script>),
    /// Runs the text of a library to learn its functions.
    Register(Vec<u8>),
    /// Runs a script or function, after compiling it if the user's state has not.
    Run(Run),
}

/// The script or function to run.
#[derive(Clone, Debug)]
pub enum Callee {
    /// A script.
    Script(Rc<Script>),
    /// A function of a library, by name. The library's variables last as long as this `Rc` and the
    /// user's state do.
    Function(Rc<Library>, String),
}

impl Callee {
    /// The script's hash, or the function's name.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Script(script) => script.sha.as_str(),
            Self::Function(_, name) => name,
        }
    }
}

/// A script's `KEYS` and `ARGV`, as two arrays in RESP.
#[derive(Clone, Debug, Default)]
pub struct Arguments(Vec<u8>);

impl Arguments {
    /// Copies them.
    #[must_use]
    pub fn new(keys: &[&[u8]], others: &[&[u8]]) -> Self {
        const HEAD_SIZE: usize = 16;
        let size: usize = keys.iter().chain(others).map(|word| HEAD_SIZE + word.len()).sum();
        let mut bytes = Vec::with_capacity(2 * HEAD_SIZE + size);
        let mut writer = Writer::new(&mut bytes, Protocol::Resp2);
        for words in [keys, others] {
            writer.array(words.len());
            words.iter().for_each(|word| writer.bulk(word));
        }
        Self(bytes)
    }
}

/// One invocation of a script or function.
#[derive(Clone, Debug)]
pub struct Run {
    /// What runs.
    pub callee: Callee,
    /// Its keys and other arguments.
    pub arguments: Arguments,
    /// The protocol that the reply is written in.
    pub protocol: Protocol,
    /// The seed of `math.random`.
    pub seed: u64,
}
