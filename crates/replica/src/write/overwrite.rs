//! The fast path for overwriting a single value, which most writes do.
//!
//! It applies when a cell holds exactly one version and the operation replaces that version. Then
//! no key is created or deleted: only the row, the digests, the size and the indexes by expiry and
//! by score are updated. This code fits in the L1 instruction cache, which the general path of
//! [`crate::write::edit`] does not.
//!
//! Invariant: the result equals that of the general path. A build with debug assertions compares
//! them each time.

use causality::Millis;
use cells::types::counter::is_floor;
use cells::types::deadline::{self, is_setting};
use cells::{Body, Cell, CellAddress, CellHash, Family, Insert, Op, Version};
use storage::{Row, Store};

use crate::error::ReplicaError;
use crate::format::encode_only;
use crate::index::expired::Expiring;
use crate::index::key_metadata::ElementSums;
use crate::index::scores::score_of;
use crate::open_key::Key;
use crate::replica::Replica;
use crate::write::edit::{CellSummary, Listed};

impl Replica {
    /// Returns an operation's version, if that only replaces the single one of its cell.
    #[inline]
    pub(crate) fn replacement<'a>(&self, cell: &Cell<'a>, op: &Op<'a>) -> Option<Version<'a>> {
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
            Family::MapField | Family::ZsetMember => {
                is_stamped_alike && is_lasting(old) && is_lasting(&new)
            }
            Family::SetMember | Family::Chunk => is_stamped_alike,
            Family::Account => true,
            _ => false,
        };
        let is_superseded = old.dot == *removed && cell.gone.is_empty();
        if !is_independent || !is_superseded || self.is_without_effect(op, expiry) {
            return None;
        }
        debug_assert!(self.matches_general_path(cell, op, new), "{op:?} over {cell:?}");
        Some(new)
    }

    /// Whether an operation, or a version of it with an expiry, may have come too late.
    #[inline]
    pub(crate) fn is_without_effect(&self, op: &Op<'_>, expiry: Option<Millis>) -> bool {
        self.state.clears.cover(op.cell.key, op.dot)
            || self.state.sealed.is_retired(op.dot.actor)
            || op.cell.is_dropped(expiry, self.state.horizon)
    }

    /// Writes a [replacement](Self::replacement) and what is derived from it.
    #[inline(never)]
    pub(crate) fn commit_overwrite(
        &mut self,
        store: &mut dyn Store,
        key: &mut Key,
        address: CellAddress<'_>,
        old: &Version<'_>,
        new: &Version<'_>,
    ) -> Result<(), ReplicaError> {
        encode_only(new, &mut key.encoded);
        store.put(
            Row { shard: self.rows, group: &key.group, column: address.column },
            &key.encoded,
        )?;
        let hash = CellHash::new(address);
        let before = self.state.digest;
        self.sum_version(&address, hash, key.hash, old, Listed::No);
        self.sum_version(&address, hash, key.hash, new, Listed::Yes);
        let [size_before, size_after] = [old, new].map(|version| version.payload.len() as u64);
        if size_before != size_after {
            self.totals.note_bytes(address.key, size_before, size_after);
        }
        if address.family() != Some(Family::Register) {
            let added = ElementSums {
                digest: self.state.digest.wrapping_sub(before),
                version_count: 0,
                bytes: size_after.wrapping_sub(size_before),
                written_until: new.time.millis(),
            };
            self.add_to_sums(store, key, address, added)?;
            if address.family() == Some(Family::ZsetMember) {
                let before = score_of(address, &(*old).into());
                self.move_score(store, key, address, before, score_of(address, &(*new).into()))?;
            }
        } else if old.expiry.or(new.expiry).is_some() {
            self.index_deadline(store, address, old.expiry, new.expiry)?;
            for (version, listed) in [(old, Listed::No), (new, Listed::Yes)] {
                let Some(at) = version.expiry else { continue };
                let size = address.key.key.len() + address.column.len() + version.payload.len();
                self.expired.follow(address, Expiring { at, bytes: size as u64 }, listed);
            }
        }
        if address.has_fixed_expiry() {
            self.index_expiries(store, address, &[*old], &[*new])?;
        }
        Ok(())
    }

    /// What the general path makes of a cell.
    pub(crate) fn cell_after<'a>(&self, cell: &Cell<'a>, op: &Op<'a>) -> Cell<'a> {
        let mut after = cell.clone();
        self.effect_of(op, &mut after);
        after
    }

    fn matches_general_path<'a>(&self, cell: &Cell<'a>, op: &Op<'a>, new: Version<'a>) -> bool {
        let after = self.cell_after(cell, op);
        let traits = |cell| CellSummary::of(op.cell, cell).traits;
        after == Cell::from(new) && traits(cell) == traits(&after)
    }
}
