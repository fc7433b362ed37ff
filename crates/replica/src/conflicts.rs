//! Concurrent writes: counted, and the latest kept for operators to inspect.

use std::collections::VecDeque;

use causality::{Dot, HybridTime};
use cells::{Cell, CellAddress, Effect, Family, Keyspace};

/// What a replica keeps of the last ones.
const CONFLICTS_COUNT_MAX: usize = 4;
/// Those of longer keys and columns are counted only.
const ADDRESS_SIZE_MAX: usize = 512;

/// Values that met others of which their writers had not known, since the replica was opened.
/// Counted are registers, map fields and scores, where one value hides the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Conflicts {
    /// Values that came to a cell beside others.
    pub met: u64,
    /// Values that were hidden by another when a later write removed both.
    pub losers_removed: u64,
}

/// Where values met.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The key's keyspace.
    pub keyspace: Keyspace,
    /// The key.
    pub key: Vec<u8>,
    /// Family byte and subkey.
    pub column: Vec<u8>,
    /// The dot and time of each value, latest arrival first.
    pub versions: Vec<(Dot, HybridTime)>,
}

/// What one operation met.
#[derive(Debug, Default)]
pub(crate) struct Met {
    counts: Conflicts,
    conflict: Option<Box<Conflict>>,
}

/// All that a replica has met.
#[derive(Debug, Default)]
pub(crate) struct Meetings {
    counts: Conflicts,
    /// Oldest first.
    last: VecDeque<Conflict>,
}

impl Met {
    /// Looks at what an operation met in a cell whose values hide each other.
    pub(crate) fn of(address: CellAddress<'_>, cell: &Cell<'_>, effect: &Effect<'_>) -> Self {
        let family = address.family();
        if !matches!(family, Some(Family::Register | Family::MapField | Family::ZsetMember)) {
            return Self::default();
        }
        let losers = effect.dropped.len().saturating_sub(1);
        let came = effect.inserted.as_ref().filter(|_| cell.live.len() > 1);
        let counts = Conflicts { met: u64::from(came.is_some()), losers_removed: losers as u64 };
        let conflict = came.and_then(|came| Conflict::of(address, cell, came.dot)).map(Box::new);
        Self { counts, conflict }
    }

    pub(crate) fn is_nothing(&self) -> bool {
        self.counts == Conflicts::default()
    }
}

impl Conflict {
    fn of(address: CellAddress<'_>, cell: &Cell<'_>, came: Dot) -> Option<Self> {
        let CellAddress { key, column } = address;
        if key.key.len() + column.len() > ADDRESS_SIZE_MAX {
            return None;
        }
        let mut versions: Vec<(Dot, HybridTime)> =
            cell.live.iter().map(|version| (version.dot, version.time)).collect();
        versions.sort_by_key(|(dot, _)| *dot != came);
        let (keyspace, key) = (key.keyspace, key.key.to_vec());
        Some(Self { keyspace, key, column: column.to_vec(), versions })
    }
}

impl Meetings {
    pub(crate) fn note(&mut self, met: &Met) {
        self.counts.met += met.counts.met;
        self.counts.losers_removed += met.counts.losers_removed;
        if let Some(conflict) = &met.conflict {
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
