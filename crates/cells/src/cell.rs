//! The dotted cell: live versions by dot, and dots known to be superseded before they arrived.

use std::fmt;

use causality::{Dot, Dots, HybridTime, Millis};
use smallvec::SmallVec;

/// One live value of a cell, named by its dot. Payloads are borrowed from a row or an operation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Version<'a> {
    /// The operation that inserted it.
    pub dot: Dot,
    /// The timestamp of the write, for last-writer-wins and for ages.
    pub time: HybridTime,
    /// Its part in the key's [deadline](crate::types::deadline).
    pub expiry: Option<Millis>,
    /// The value.
    pub payload: &'a [u8],
}

/// A cell as a replica holds it. Invariants: versions and `gone` ascend by dot, each dot once;
/// every live dot is applied here, no gone dot is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cell<'a> {
    /// The live versions, by dot. A string that has had `EXPIRE` has two.
    pub live: SmallVec<Version<'a>, 2>,
    /// Dots that some operation superseded and that have not been applied here yet.
    pub gone: Dots,
}

impl<'a> From<Version<'a>> for Cell<'a> {
    /// A cell with one live version and no gone dots.
    #[inline]
    fn from(only: Version<'a>) -> Self {
        Self { live: SmallVec::inline([only]), gone: Dots::new() }
    }
}

impl<'a> Cell<'a> {
    /// Returns whether there are no live versions and no gone dots.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.live.is_empty() && self.gone.is_empty()
    }

    /// Returns the live version of a dot.
    #[must_use]
    pub fn version(&self, dot: Dot) -> Option<&Version<'a>> {
        self.live.iter().find(|version| version.dot == dot)
    }

    /// Returns the dots of the live versions.
    #[must_use]
    pub fn dots(&self) -> Dots {
        // Collecting takes three times as long.
        let mut dots = Dots::new();
        self.live.iter().for_each(|version| dots.push(version.dot));
        dots
    }

    /// Returns the version that last-writer-wins shows: the highest (time, dot).
    #[must_use]
    #[inline]
    pub fn winner(&self) -> Option<&Version<'a>> {
        match &self.live[..] {
            [only] => Some(only),
            all => last_written(all),
        }
    }

    /// Returns the newest time among the live versions.
    #[must_use]
    #[inline]
    pub fn newest(&self) -> HybridTime {
        self.live.iter().map(|version| version.time).max().unwrap_or_default()
    }

    /// Removes and returns a live version.
    pub fn take(&mut self, dot: Dot) -> Option<Version<'a>> {
        let at = self.live.iter().position(|version| version.dot == dot)?;
        if at + 1 == self.live.len() { self.live.pop() } else { Some(self.live.remove(at)) }
    }

    /// Inserts a live version; its dot must not be live.
    pub fn put(&mut self, version: Version<'a>) {
        if self.live.last().is_none_or(|last| last.dot < version.dot) {
            return self.live.push(version);
        }
        let at = self.live.partition_point(|held| held.dot < version.dot);
        assert!(self.live.get(at).is_none_or(|held| held.dot != version.dot), "dot is live twice");
        self.live.insert(at, version);
    }

    /// Records that a dot that has not arrived yet is superseded.
    pub fn mark_gone(&mut self, dot: Dot) {
        if let Err(at) = self.gone.binary_search(&dot) {
            self.gone.insert(at, dot);
        }
    }

    /// Forgets a gone dot; returns whether it was one.
    pub fn unmark_gone(&mut self, dot: Dot) -> bool {
        let found = self.gone.binary_search(&dot);
        found.map(|at| self.gone.remove(at)).is_ok()
    }
}

impl Version<'_> {
    /// The order of last-writer-wins among concurrent versions.
    #[must_use]
    pub const fn rank(&self) -> (HybridTime, Dot) {
        (self.time, self.dot)
    }

    /// Returns whether its expiry has passed at `at`.
    #[must_use]
    #[inline]
    pub fn is_expired(&self, at: Millis) -> bool {
        self.expiry.is_some_and(|expiry| expiry <= at)
    }
}

impl fmt::Debug for Version<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.dot, self.time)?;
        if let Some(Millis(expiry)) = self.expiry {
            write!(f, " until {expiry}")?;
        }
        write!(f, "={:?}", self.payload.escape_ascii().to_string())
    }
}

#[inline(never)]
fn last_written<'c, 'a>(versions: &'c [Version<'a>]) -> Option<&'c Version<'a>> {
    versions.iter().max_by_key(|version| version.rank())
}
