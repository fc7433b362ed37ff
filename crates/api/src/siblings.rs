//! The concurrent values of a string, a field or a score, and the causal context of a read.

use std::fmt;
use std::str::FromStr;

use causality::{Dot, HybridTime, Millis};
use codec::{Coded as _, coded_struct};
use thiserror::Error;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::hexadecimal;

/// A string with its concurrent versions, as stored on one owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Siblings {
    /// The resolved value: the last write, plus any increments.
    pub value: Option<Vec<u8>>,
    /// When it expires; `None` if it never does.
    pub expiry: Option<Millis>,
    /// Every live version, the winner first.
    pub versions: Vec<Sibling>,
    /// Identifies these versions: a write with this context supersedes exactly them. Only a
    /// string has one; else it is empty.
    pub context: SealedContext,
}
coded_struct!(Siblings { value, expiry, context, versions });

impl Siblings {
    /// Returns a number that changes whenever the value or a version does.
    #[must_use]
    pub fn tag(&self) -> u64 {
        let shown = xxh3_64_with_seed(self.value.as_deref().unwrap_or_default(), 0);
        self.versions.iter().fold(shown, |tag, Sibling { dot, value, .. }| {
            xxh3_64_with_seed(value, xxh3_64_with_seed(&dot.to_bytes(), tag))
        })
    }
}

/// One live version of a string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sibling {
    /// The operation that wrote it.
    pub dot: Dot,
    /// The time of the write.
    pub time: HybridTime,
    /// The value.
    pub value: Vec<u8>,
}
coded_struct!(Sibling { dot, time, value });

/// The versions of a key that a client has read, as an opaque token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SealedContext(pub Vec<u8>);
coded_struct!(SealedContext { 0 });

/// The text is not a valid context.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("this is not a context")]
pub struct NotAContext;

impl fmt::Display for SealedContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        hexadecimal::write(f, &self.0)
    }
}

impl FromStr for SealedContext {
    type Err = NotAContext;

    fn from_str(text: &str) -> Result<Self, NotAContext> {
        hexadecimal::parse(text).map(Self).ok_or(NotAContext)
    }
}
