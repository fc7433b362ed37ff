//! Concurrent writes: counted, and the latest kept for operators to inspect.

use std::collections::VecDeque;

use causality::{Dot, HybridTime};
use cells::types::counter::is_written;
use cells::{Cell, CellAddress, Effect, Family, Keyspace, Version};

/// How many recent conflicts a replica keeps.
const CONFLICTS_COUNT_MAX: usize = 4;
/// Conflicts with a longer key and column are counted but not kept.
const ADDRESS_SIZE_MAX: usize = 512;

/// Counts of concurrent writes since the replica was opened. Only registers, map fields, scores and
/// the values of documents count: there the last writer wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Conflicts {
    /// Writes that created a sibling.
    pub met: u64,
    /// Losing siblings that a later write removed.
    pub losers_removed: u64,
}

/// A cell that got siblings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The key's keyspace.
    pub keyspace: Keyspace,
    /// The key.
    pub key: Vec<u8>,
    /// Family byte and subkey.
    pub column: Vec<u8>,
    /// The dot and timestamp of each sibling; the one that just arrived is first.
    pub versions: Vec<(Dot, HybridTime)>,
}

/// The conflicts caused by one operation.
#[derive(Debug, Default)]
pub(crate) struct NewConflicts {
    counts: Conflicts,
    conflict: Option<Box<Conflict>>,
}

/// A replica's conflict counts and recent conflicts.
#[derive(Debug, Default)]
pub(crate) struct ConflictLog {
    counts: Conflicts,
    /// Oldest first.
    last: VecDeque<Conflict>,
}

impl NewConflicts {
    /// Detects conflicts in a last-writer-wins cell.
    pub(crate) fn of(address: CellAddress<'_>, cell: &Cell<'_>, effect: &Effect<'_>) -> Self {
        let has_winner =
            |it: Family| it.has_counters() || matches!(it, Family::JsonRoot | Family::JsonValue);
        if !address.family().is_some_and(has_winner) {
            return Self::default();
        }
        let losers = written(&effect.dropped).count().saturating_sub(1);
        let inserted = effect.inserted.as_ref().filter(|inserted| is_written(inserted.payload));
        let inserted = inserted.filter(|_| written(&cell.live).nth(1).is_some());
        let counts =
            Conflicts { met: u64::from(inserted.is_some()), losers_removed: losers as u64 };
        let conflict =
            inserted.and_then(|inserted| Conflict::of(address, cell, inserted.dot)).map(Box::new);
        Self { counts, conflict }
    }
}

impl Conflict {
    fn of(address: CellAddress<'_>, cell: &Cell<'_>, inserted: Dot) -> Option<Self> {
        let CellAddress { key, column } = address;
        if key.key.len() + column.len() > ADDRESS_SIZE_MAX {
            return None;
        }
        let mut versions = Vec::with_capacity(cell.live.len());
        versions.extend(written(&cell.live).map(|version| (version.dot, version.time)));
        versions.sort_by_key(|(dot, _)| *dot != inserted);
        let (keyspace, key) = (key.keyspace, key.key.to_vec());
        Some(Self { keyspace, key, column: column.to_vec(), versions })
    }
}

/// The versions of a counter are in no conflict.
fn written<'s, 'a>(versions: &'s [Version<'a>]) -> impl Iterator<Item = &'s Version<'a>> {
    versions.iter().filter(|version| is_written(version.payload))
}

impl ConflictLog {
    pub(crate) fn note(&mut self, new: &NewConflicts) {
        self.counts.met += new.counts.met;
        self.counts.losers_removed += new.counts.losers_removed;
        if let Some(conflict) = &new.conflict {
            if self.last.len() == CONFLICTS_COUNT_MAX {
                self.last.pop_front();
            }
            self.last.push_back(Conflict::clone(conflict));
        }
    }

    pub(crate) const fn counts(&self) -> Conflicts {
        self.counts
    }

    pub(crate) fn last(&self) -> impl Iterator<Item = &Conflict> {
        self.last.iter()
    }
}
