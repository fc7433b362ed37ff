//! Errors of the request parser. The texts match Redis.

use thiserror::Error;

/// A client broke the protocol. Its earlier commands are valid; the connection must be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ProtocolError {
    /// The number of arguments is not a number or above its limit.
    #[error("Protocol error: invalid multibulk length")]
    MultibulkLength,
    /// The number of arguments is above the limit for unauthenticated clients.
    #[error("Protocol error: unauthenticated multibulk length")]
    UnauthenticatedMultibulkLength,
    /// The line with the number of arguments is too long.
    #[error("Protocol error: too big mbulk count string")]
    MultibulkLineSize,
    /// The size of an argument is not a number, negative or above its limit.
    #[error("Protocol error: invalid bulk length")]
    BulkLength,
    /// The size of an argument is above the limit for unauthenticated clients.
    #[error("Protocol error: unauthenticated bulk length")]
    UnauthenticatedBulkLength,
    /// The line with the size of an argument is too long.
    #[error("Protocol error: too big bulk count string")]
    BulkLineSize,
    /// An argument does not start with `$`. `Display` escapes the byte; the client gets it
    /// unescaped.
    #[error("Protocol error: expected '$', got '{}'", .0.escape_ascii())]
    ExpectedBulk(u8),
    /// An inline command is too long.
    #[error("Protocol error: too big inline request")]
    InlineSize,
    /// The quotes of an inline command do not close, or text follows a closing quote.
    #[error("Protocol error: unbalanced quotes in request")]
    UnbalancedQuotes,
    /// The whole command is above the limit. Redis closes the connection without a reply.
    #[error("Protocol error: too big command")]
    CommandSize,
}
