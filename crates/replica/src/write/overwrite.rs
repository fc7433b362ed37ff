//! The fast path for overwriting a single value, which most writes do.
//!
//! It applies when a cell holds exactly one version and the operation replaces that version. Then
//! no key is created or deleted: only the row, the digests, the size and the index by expiry are
//! updated. This code fits in the L1 instruction cache, which the general path of
//! [`crate::write::edit`] does not.
//!
//! Invariant: the result equals that of the general path. A build with debug assertions compares
//! them each time.

use causality::Millis;
use cells::types::counter::is_floor;
use cells::types::deadline::{self, is_setting};
use cells::{Body, Cell, CellHash, Family, Insert, Op, Version};
use storage::{Row, Store};

use crate::error::ReplicaError;
use crate::format::encode_only;
use crate::index::key_metadata::ElementSums;
use crate::replica::Replica;
use crate::write::edit::{Listed, Target, VersionSummary};

/// One version replaced by another.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Overwrite {
    removed: VersionSummary,
    inserted: VersionSummary,
    size_before: u64,
    size_after: u64,
    /// Under which a string is in the index of deadlines, before and after.
    deadlines: [Option<Millis>; 2],
    time: Millis,
}

impl Replica {
    /// Encodes a cell's new row if the operation only replaces its single version.
    pub(crate) fn try_overwrite_row<'a>(
        &self,
        cell: &Cell<'a>,
        op: &Op<'a>,
        row: &mut Vec<u8>,
    ) -> Option<Overwrite> {
        let Body::Insert(Insert { payload, expiry }) = op.body else { return None };
        let ([old], [removed]) = (&cell.live[..], op.removed) else { return None };
        let new = Version { dot: op.dot, time: op.time, expiry, payload };
        // A floor or a setting alone is no value.
        let is_value =
            |version: &Version<'_>| !is_floor(version.payload) && !is_setting(version.payload);
        let is_lasting = |field| is_value(field) && !deadline::has_own_stamp(field.payload);
        let is_stamped_alike = old.expiry.is_some() == expiry.is_some();
        let family = op.cell.family()?;
        let is_independent = match family {
            Family::Register => is_value(old) && is_value(&new),
            Family::MapField => is_stamped_alike && is_lasting(old) && is_lasting(&new),
            Family::SetMember | Family::Chunk => is_stamped_alike,
            Family::Account => true,
            _ => false,
        };
        let is_superseded = old.dot == *removed && cell.gone.is_empty();
        let is_refused = || {
            self.state.clears.cover(op.cell.key, op.dot)
                || self.state.sealed.is_retired(op.dot.actor)
                || op.cell.is_dropped(expiry, self.state.horizon)
        };
        if !is_independent || !is_superseded || is_refused() {
            return None;
        }
        encode_only(&new, row);
        debug_assert!(self.matches_general_path(cell, op, row), "{op:?} over {cell:?}");
        Some(Overwrite {
            removed: VersionSummary::of(old),
            inserted: VersionSummary::of(&new),
            size_before: old.payload.len() as u64,
            size_after: payload.len() as u64,
            deadlines: if family == Family::Register { [old.expiry, expiry] } else { [None; 2] },
            time: op.time.millis(),
        })
    }

    /// Writes the row of [`Self::try_overwrite_row`] and what is derived from it.
    pub(crate) fn commit_overwrite(
        &mut self,
        store: &mut dyn Store,
        target: &Target<'_>,
        overwrite: Overwrite,
    ) -> Result<(), ReplicaError> {
        let Target { address, key_hash, group, row } = *target;
        store.put(Row { shard: self.rows, group, column: address.column }, row)?;
        let (cell, before) = ((address, CellHash::new(address)), self.state.digest);
        self.subtract_version(cell, key_hash, overwrite.removed);
        self.add_version(cell, key_hash, overwrite.inserted);
        if overwrite.size_before != overwrite.size_after {
            self.totals.note_bytes(address.key, overwrite.size_before, overwrite.size_after);
        }
        let digest = self.state.digest.wrapping_sub(before);
        let bytes = overwrite.size_after.wrapping_sub(overwrite.size_before);
        let added = ElementSums { digest, version_count: 0, bytes, written_until: overwrite.time };
        self.add_to_sums(store, target, added)?;
        let [before, after] = overwrite.deadlines;
        self.index_deadline(store, address, before, after)?;
        self.index_expiry(store, address, overwrite.removed, Listed::No)?;
        self.index_expiry(store, address, overwrite.inserted, Listed::Yes)
    }

    fn matches_general_path<'a>(&self, cell: &Cell<'a>, op: &Op<'a>, row: &[u8]) -> bool {
        let mut whole = Vec::new();
        let edit = self.edit_row(cell.clone(), op, &mut whole);
        let Body::Insert(Insert { payload, expiry }) = op.body else { return false };
        let new = Version { dot: op.dot, time: op.time, expiry, payload };
        let [old, new] = [&cell.live[0], &new].map(VersionSummary::of);
        whole == row && edit.is_some_and(|edit| edit.is_overwrite(old, new))
    }
}
