//! The interface between data types and a replica: reading cells, and proposing changes.
//!
//! A command on a data type reads through [`ReadCells`] and returns [`Change`]s; the coordinator
//! gives each a dot and a timestamp and applies it. So the types do not depend on the replica.

use causality::{Clock, Dot, Dots, Millis};

use crate::types::deadline::ExpiryHints;
use crate::{Cell, Families, Family, TypeError};

/// One change to one cell, before it has a dot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Family byte and subkey of the cell.
    pub column: Vec<u8>,
    /// The dots it supersedes: what the reader saw live.
    pub removed: Dots,
    /// The new version, if it inserts one: payload and expiry.
    pub insert: Option<(Vec<u8>, Option<Millis>)>,
}

/// Whether a scan goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadControl {
    /// Visit the next cell.
    Continue,
    /// End the scan.
    Stop,
}

/// The cells of one key at one replica. An expired key or field is not shown, nor are the
/// [spent](crate::types::counter::has_spent) entries of counters.
pub trait ReadCells {
    /// Reads one cell and hands it to `see`; an absent cell is an empty one.
    fn read<T>(&mut self, column: &[u8], see: impl FnOnce(&Cell<'_>) -> T) -> Result<T, TypeError>;

    /// As [`Self::read`], for the cell of a family with a subkey.
    fn read_in<T>(
        &mut self,
        family: Family,
        subkey: &[u8],
        see: impl FnOnce(&Cell<'_>) -> T,
    ) -> Result<T, TypeError> {
        family.with_column(subkey, |column| self.read(column, see))
    }

    /// Visits the cells with live versions whose columns begin with `prefix`, in order from `from`
    /// (inclusive), until `visit` stops or fails. `visit` gets the column without the prefix.
    fn scan(
        &mut self,
        prefix: &[u8],
        from: &[u8],
        visit: impl FnMut(&[u8], &Cell<'_>) -> Result<ReadControl, TypeError>,
    ) -> Result<(), TypeError>;

    /// As [`Self::scan`], from the first column with the prefix.
    fn scan_prefix(
        &mut self,
        prefix: &[u8],
        visit: impl FnMut(&[u8], &Cell<'_>) -> Result<ReadControl, TypeError>,
    ) -> Result<(), TypeError> {
        self.scan(prefix, prefix, visit)
    }

    /// Visits the cells with live versions from a column downwards (inclusive).
    fn scan_back(
        &mut self,
        from: &[u8],
        visit: impl FnMut(&[u8], &Cell<'_>) -> Result<ReadControl, TypeError>,
    ) -> Result<(), TypeError>;

    /// Returns the dots that are live in a cell: what a write or removal there supersedes.
    fn live_dots(&mut self, column: &[u8]) -> Result<Dots, TypeError> {
        #[expect(clippy::redundant_closure_for_method_calls, reason = "it takes any lifetime")]
        self.read(column, |cell| cell.dots())
    }

    /// Counts the cells of one family that have live versions, without visiting them.
    fn count(&mut self, family: Family) -> Result<u64, TypeError>;

    /// The column with a rank among a list's elements or a document's values. A replica finds it
    /// without this scan.
    fn column_with_rank(
        &mut self,
        family: Family,
        rank: u64,
    ) -> Result<Option<Vec<u8>>, TypeError> {
        let mut before = 0..rank;
        let mut found = None;
        self.scan_prefix(&[family as u8], |subkey, _| {
            found = before.next().is_none().then(|| family.column(subkey));
            Ok(if found.is_some() { ReadControl::Stop } else { ReadControl::Continue })
        })?;
        Ok(found)
    }

    /// Counts the cells before a column, in one of the same two families.
    fn rank_of(&mut self, column: &[u8]) -> Result<u64, TypeError> {
        let mut rank = 0;
        self.scan_prefix(&column[..1], |subkey, _| {
            rank += u64::from(*subkey < column[1..]);
            Ok(ReadControl::Continue)
        })?;
        Ok(rank)
    }

    /// Charges a command's budget as if it had read so many more elements.
    fn spend(&mut self, count: u64) -> Result<(), TypeError> {
        let _ = count;
        Ok(())
    }

    /// Returns what is known about the key's families without reading its cells. Callers use it to
    /// skip lookups of families that most keys do not have.
    fn families(&self) -> Families;

    /// Returns what is known about the key's expiry without reading its cells.
    fn expiry_hints(&self) -> ExpiryHints;

    /// Shows `see` what has expired too.
    fn stored<T>(&mut self, see: impl FnOnce(&mut Self) -> T) -> T;

    /// The time against which expiries are checked.
    fn now(&self) -> Millis;

    /// Returns whether every owner is known to have an operation.
    fn is_stable(&self, dot: Dot) -> bool;

    /// Returns the applied clock if any operation's time is at or after `moment`, else an empty
    /// one.
    fn written_since(&self, moment: Millis) -> Clock;

    /// Returns whether every operation of a clock is applied here, or can never arrive.
    fn has_all(&self, clock: &Clock) -> bool;

    /// Returns whether all that has arrived has come with its causes.
    fn has_all_causes(&self) -> bool {
        true
    }

    /// Returns whether an operation is not applied here, and would still be accepted.
    fn may_arrive(&self, dot: Dot) -> bool;
}
