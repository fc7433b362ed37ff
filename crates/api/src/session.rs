//! Session guarantees: read-your-writes, monotonic reads and bounded staleness.

use std::fmt;
use std::str::FromStr;

use cells::{KeyAddress, Keyspace};
use codec::coded_struct;
use sorted::VecSet;
use thiserror::Error;

use crate::hexadecimal;

/// Names a session at the node where it is open; chosen by the driver, unique while open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub u64);

/// Tells users apart where their calls queue. Two users with the same tag only share their turns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UserTag(pub u16);
coded_struct!(UserTag { 0 });

impl UserTag {
    /// The tag of a user's name, the same on all nodes.
    #[must_use]
    pub fn of(name: &str) -> Self {
        let [low, high, ..] =
            KeyAddress { keyspace: Keyspace::OWN, key: name.as_bytes() }.hash().to_le_bytes();
        Self(u16::from_le_bytes([low, high]))
    }
}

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
    /// Where its writes are cannot be told.
    #[error("the session has used more shards than its token can name: use shorter sessions")]
    Incomplete,
}

/// For each shard of a token, the datacenters that have its writes; `None` if a node cannot tell.
pub type Holders = Vec<Option<VecSet<String>>>;
