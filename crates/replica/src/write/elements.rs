//! The fast path for an element that comes to a collection or goes from it, as pushes, pops, copies
//! and trims have many of.
//!
//! It applies when the cell holds nothing else, before or after, and the key has other elements of
//! that family. Then no key and no type comes or goes, and nothing expires or conflicts.
//!
//! Invariant: the result equals that of the general path. A build with debug assertions compares
//! what they derive it from each time.

use cells::types::counter::is_written;
use cells::types::deadline::is_ordinary;
use cells::{Body, Cell, CellAddress, CellHash, Family, Insert, Op, Version};
use storage::{Row, Store};

use crate::error::ReplicaError;
use crate::format::encode_only;
use crate::index::key_metadata::ElementSums;
use crate::index::scores::score_of;
use crate::open_key::Key;
use crate::replica::Replica;
use crate::write::edit::{CellSummary, Listed};

impl Replica {
    /// Returns the version that an operation puts into an empty cell of a collection, or takes from
    /// one that has no other.
    #[inline]
    pub(crate) fn lone_version<'a>(
        &self,
        cell: &Cell<'a>,
        op: &Op<'a>,
    ) -> Option<(Version<'a>, Listed)> {
        op.cell.family().filter(|family| family.is_collection())?;
        let (version, listed) = match (&op.body, &cell.live[..], op.removed) {
            (&Body::Insert(Insert { payload, expiry }), [], []) => {
                (Version { dot: op.dot, time: op.time, expiry, payload }, Listed::Yes)
            }
            (Body::Remove, [only], [removed]) if only.dot == *removed => (*only, Listed::No),
            _ => return None,
        };
        if !cell.gone.is_empty() || self.is_without_effect(op, version.expiry) {
            return None;
        }
        debug_assert_eq!(
            self.cell_after(cell, op),
            if listed == Listed::Yes { version.into() } else { Cell::default() }
        );
        Some((version, listed))
    }

    /// Adds the only version of a cell, or removes it. Returns false, and has changed nothing, if
    /// that takes the general path.
    #[inline(never)]
    pub(crate) fn commit_element(
        &mut self,
        store: &mut dyn Store,
        key: &mut Key,
        address: CellAddress<'_>,
        (version, listed): (&Version<'_>, Listed),
    ) -> Result<bool, ReplicaError> {
        let family = address.family().filter(|family| is_plain(*family, version));
        let Some(family) = family.filter(|_| key.long.is_none()) else { return Ok(false) };
        self.load_key(store, key)?;
        let own_count = u64::from(listed == Listed::No);
        if key.metadata.count(family) <= own_count || key.metadata.has_spent() {
            return Ok(false);
        }
        let bytes = (address.key.key.len() + address.column.len() + version.payload.len()) as u64;
        debug_assert!(CellSummary::of(address, &(*version).into()).is_only_of_size(bytes));

        let digest_before = self.state.digest;
        let at = Row { shard: self.rows, group: &key.group, column: address.column };
        let mut added = if listed == Listed::Yes {
            encode_only(version, &mut key.encoded);
            store.put(at, &key.encoded)?;
            self.totals.note_bytes(address.key, 0, bytes);
            let written_until = version.time.millis();
            ElementSums { digest: 0, version_count: 1, bytes, written_until }
        } else {
            store.delete(at)?;
            self.totals.note_bytes(address.key, bytes, 0);
            let [version_count, bytes] = [1, bytes].map(u64::wrapping_neg);
            ElementSums { version_count, bytes, ..ElementSums::default() }
        };
        self.sum_version(&address, CellHash::new(address), key.hash, version, listed);
        added.digest = self.state.digest.wrapping_sub(digest_before);
        self.count_family(key, address, listed)?;
        self.follow_sums(store, key, address, added)?;
        if family == Family::ZsetMember
            && let Some(score) = score_of(address, &(*version).into())
        {
            self.index_score(store, key, address, score, listed)?;
        }
        Ok(true)
    }
}

/// Whether a version is an element and no more: it has no stamp, and is no part of a counter.
#[inline]
const fn is_plain(family: Family, version: &Version<'_>) -> bool {
    match family {
        Family::ListItem | Family::SetMember | Family::StreamEntry => version.expiry.is_none(),
        Family::MapField | Family::ZsetMember => {
            is_written(version.payload) && is_ordinary(version)
        }
        _ => false,
    }
}
