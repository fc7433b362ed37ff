//! Error replies of commands. The texts match Redis, because clients compare them.

use std::borrow::Cow;

use resp::Writer;

/// The error with which a command is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// Wrong number of arguments.
    Arity,
    /// An option is unknown, incomplete or contradicts another.
    Syntax,
    /// An argument is not an integer of 64 bits.
    NotAnInteger,
    /// An expiry time is not positive, or overflows.
    InvalidExpire,
    /// The empty key is reserved: internally it denotes a whole keyspace.
    EmptyKey,
    /// Any other error, with its code. Bytes, because it may quote client input.
    Text(Cow<'static, [u8]>),
}

impl Refusal {
    pub(crate) const fn text(text: &'static str) -> Self {
        Self::Text(Cow::Borrowed(text.as_bytes()))
    }

    pub(crate) fn owned(text: impl Into<Vec<u8>>) -> Self {
        Self::Text(Cow::Owned(text.into()))
    }

    /// Builds an error that quotes client input.
    pub(crate) fn quoting(before: &str, quoted: &[u8], after: &str) -> Self {
        Self::owned([before.as_bytes(), quoted, after.as_bytes()].concat())
    }

    /// Writes the error reply of the command `name`.
    pub(crate) fn write(&self, name: &str, writer: &mut Writer<'_>) {
        match self {
            Self::Arity => {
                let text = format!("ERR wrong number of arguments for '{name}' command");
                writer.error(text);
            }
            Self::Syntax => writer.error("ERR syntax error"),
            Self::NotAnInteger => writer.error("ERR value is not an integer or out of range"),
            Self::InvalidExpire => {
                writer.error_fmt(format_args!("ERR invalid expire time in '{name}' command"));
            }
            Self::EmptyKey => writer.error("ERR the empty key is not supported"),
            Self::Text(text) => writer.error(text),
        }
    }
}

/// The error while a script blocks all clients.
pub const BUSY_SCRIPT: &str =
    "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.";

/// The error while a function blocks all clients.
pub const BUSY_FUNCTION: &str =
    "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.";
