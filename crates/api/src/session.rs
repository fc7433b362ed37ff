//! Session guarantees: read-your-writes, monotonic reads and bounded staleness.

use std::fmt;
use std::str::FromStr;

use codec::coded_struct;
use thiserror::Error;

use crate::hexadecimal;

/// Names a session at the node where it is open; chosen by the driver, unique while open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub u64);

/// A staleness bound: a read reflects all writes older than this many milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Staleness(pub u64);
coded_struct!(Staleness { 0 });

/// A serialized session, opaque to clients and displayed in hexadecimal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token(pub Vec<u8>);

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        hexadecimal::write(f, &self.0)
    }
}

impl FromStr for Token {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        hexadecimal::parse(text).map(Self).ok_or(TokenError::Malformed)
    }
}

/// Why a token was rejected. The session is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The token cannot be parsed.
    #[error("this is not a session token")]
    Malformed,
    /// The token is of another cluster, or was changed.
    #[error("this session token was not issued by this cluster")]
    Foreign,
}
