//! Counts concurrent writes as they meet. [An index](crate::index::conflicts) has the unresolved.

use cells::types::counter::is_written;
use cells::{Cell, CellAddress, Effect, Family, Version};

/// Counts of concurrent writes since the replica was opened. Only registers, map fields, scores and
/// the values of documents count: there the last writer wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Conflicts {
    /// Writes that created a sibling.
    pub met: u64,
    /// Losing siblings that a later write removed.
    pub losers_removed: u64,
}

impl Conflicts {
    /// Counts what an operation has done to a cell.
    pub(crate) fn note(&mut self, address: CellAddress<'_>, cell: &Cell<'_>, effect: &Effect<'_>) {
        if has_winner(address) {
            let is_sibling = count(effect.inserted.as_slice()) > 0 && count(&cell.live) > 1;
            self.met += u64::from(is_sibling);
            self.losers_removed += count(&effect.dropped).saturating_sub(1);
        }
    }
}

/// Whether the last writer of a cell wins.
pub(crate) fn has_winner(address: CellAddress<'_>) -> bool {
    let family = address.family();
    family.is_some_and(|it| it.has_counters() || matches!(it, Family::JsonRoot | Family::JsonValue))
}

/// The versions of a counter are in no conflict.
fn count(versions: &[Version<'_>]) -> u64 {
    versions.iter().filter(|version| is_written(version.payload)).count() as u64
}
