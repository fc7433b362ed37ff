//! Error replies of commands. The texts match Redis, because clients compare them.

use std::borrow::Cow;
use std::fmt::Display;

use api::{CallError, TextError};
use resp::{Protocol, Writer};

use crate::memory::OverBudget;

/// The error with which a command is answered.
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
    /// A call has failed.
    Failed(CallError),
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

    /// Builds an error with the code `ERR`.
    pub(crate) fn generic(message: impl Display) -> Self {
        Self::owned(format!("ERR {message}"))
    }

    /// Builds an error that quotes client input.
    pub(crate) fn quoting(before: &str, quoted: &[u8], after: &str) -> Self {
        Self::owned([before.as_bytes(), quoted, after.as_bytes()].concat())
    }

    /// Redis's error for a subcommand with invalid arguments.
    pub(crate) fn subcommand_syntax(container: &str, name: &[u8]) -> Self {
        let before = "ERR unknown subcommand or wrong number of arguments for '";
        Self::quoting(before, name, &format!("'. Try {} HELP.", container.to_ascii_uppercase()))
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
            Self::Failed(error) => write_failure(error, writer),
            Self::Text(text) => writer.error(text),
        }
    }
}

impl From<CallError> for Refusal {
    fn from(error: CallError) -> Self {
        Self::Failed(error)
    }
}

impl From<OverBudget> for Refusal {
    fn from(error: OverBudget) -> Self {
        Self::owned(format!("OOM {error}"))
    }
}

/// Writes the error reply of a call that failed. What Redis would have done gets no `ERR`: some
/// libraries return that as `false`, which applications take for a result.
pub fn write_failure(error: &CallError, writer: &mut Writer<'_>) {
    match error {
        _ if error.is_in_doubt() => writer.error_fmt(format_args!("INDOUBT {error}")),
        CallError::Storage(_) | CallError::Elsewhere(_) => {
            writer.error_fmt(format_args!("IOERR {error}"));
        }
        CallError::TooManyElements
        | CallError::OutOfTime
        | CallError::TooLarge { .. }
        | CallError::TooManySiblings { .. }
        | CallError::PositionTooLong
        | CallError::AnswerNotKept => writer.error_fmt(format_args!("LIMIT {error}")),
        _ if error.is_wrong_type() => {
            writer.error_fmt(format_args!("WRONGTYPE {error}"));
        }
        CallError::NotEnoughReplicas { .. }
        | CallError::NoOwner
        | CallError::NoPrimary
        | CallError::NotFounded
        | CallError::TooStale { .. } => {
            writer.error_fmt(format_args!("NOREPLICAS {error}"));
        }
        CallError::Stream(api::streams::StreamError::GroupExists) => {
            writer.error_fmt(format_args!("BUSYGROUP {error}"));
        }
        CallError::Json(why) if **why == api::JsonError::NotAString => {
            writer.error_fmt(format_args!("WRONGTYPE {error}"));
        }
        CallError::NoRights => writer.error_fmt(format_args!("NORIGHTS {error}")),
        CallError::Full { .. } | CallError::AboveMemoryLimit => {
            writer.error_fmt(format_args!("OOM {error}"));
        }
        CallError::OtherShard => writer.error_fmt(format_args!("CROSSSLOT {error}")),
        CallError::OtherHome => writer.error_fmt(format_args!("CROSSHOME {error}")),
        CallError::SessionAhead
        | CallError::HomeAway
        | CallError::NoMajority
        | CallError::Backlog { .. }
        | CallError::AfterUnanswered
        | CallError::Text(TextError::ContextAhead) => {
            writer.error_fmt(format_args!("TRYAGAIN {error}"));
        }
        CallError::Busy | CallError::HeldUp => writer.error_fmt(format_args!("BUSY {error}")),
        error => writer.error_fmt(format_args!("ERR {error}")),
    }
}

/// The same as text, for a reply that is written later.
pub(crate) fn failure_text(error: &CallError) -> String {
    let mut reply = Vec::new();
    write_failure(error, &mut Writer::new(&mut reply, Protocol::Resp2));
    String::from_utf8_lossy(&reply[1..]).trim_end().to_owned()
}

/// The error while a script blocks all clients.
pub const BUSY_SCRIPT: &str =
    "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.";

/// The error while a function blocks all clients.
pub const BUSY_FUNCTION: &str =
    "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.";
