//! The single write path for the rows of cells.
//!
//! Every change of a cell (an operation, a clear, expiry, a joined snapshot, a reinstated
//! version) goes through here, so that derived data stays consistent with the rows: digest and hash
//! tree, the key's metadata row, and the indexes.
//!
//! Three fast paths bypass it: `overwrite` for a single value, `elements` for one that comes to a
//! collection or goes from it, and range deletions for large clears.

use causality::{Dots, Millis};
use cells::types::deadline;
use cells::types::stream::DeliveryCell;
use cells::{
    Cell, CellAddress, CellHash, Family, KeyAddress, Version, element_digest, version_digest,
};
use merkle::Digest;
use smallvec::SmallVec;
use storage::{Row, Store};

use crate::error::ReplicaError;
use crate::format::encode_cell;
use crate::format::layout::{Index, METADATA_COLUMN, REGISTER, put_expiry_column, put_gone_column};
use crate::index::conflicts::is_conflict;
use crate::index::expired::Expiring;
use crate::index::expiry::settings_of;
use crate::index::field_ends::{ALWAYS, Listing, end_of};
use crate::index::key_metadata::{ElementSums, KeyMetadata, Traits};
use crate::index::scores::score_of;
use crate::index::totals::bytes_of;
use crate::open_key::{Key, MetadataState};
use crate::replica::Replica;
use crate::write::long_values::LongValue;

/// A change of one cell.
#[derive(Debug)]
pub(crate) struct Edit<'a> {
    pub(crate) address: CellAddress<'a>,
    pub(crate) dropped: &'a [Version<'a>],
    pub(crate) inserted: &'a [Version<'a>],
    pub(crate) before: &'a CellSummary,
    pub(crate) after: &'a CellSummary,
    pub(crate) long: Option<&'a LongValue>,
}

/// A summary of a cell, for updating derived data.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CellSummary {
    pub(crate) live: bool,
    gone: bool,
    is_conflict: bool,
    pub(crate) traits: Traits,
    /// Under which it is in the index of deadlines.
    pub(crate) deadline: Option<Millis>,
    /// The [end](end_of) of a field that is in that index.
    pub(crate) field_end: Option<Millis>,
    written_until: Millis,
    /// The digest of the gone dots; usually 0.
    gone_digest: u128,
    /// The score of a sorted set's member.
    pub(crate) score: Option<f64>,
    /// The size of key, column and values; 0 without a live version.
    pub(crate) bytes: u64,
}

impl CellSummary {
    pub(crate) fn of(address: CellAddress<'_>, cell: &Cell<'_>) -> Self {
        let (live, gone) = (!cell.live.is_empty(), !cell.gone.is_empty());
        let gone_digest = if gone { gone_digest(address, &cell.gone) } else { 0 };
        if !live {
            return Self { gone, gone_digest, ..Self::default() };
        }
        let (score, bytes) = (score_of(address, cell), bytes_of(address, cell));
        let mut summary = Self { live, gone, gone_digest, score, bytes, ..Self::default() };
        summary.is_conflict = cell.live.len() > 1 && is_conflict(address, cell);
        let mut is_ordinary = true;
        for version in &cell.live {
            summary.written_until = summary.written_until.max(version.time.millis());
            is_ordinary &= deadline::is_ordinary(version);
        }
        if !is_ordinary {
            summary.deadline = deadline::listed(address.family(), cell);
            summary.traits = Traits::of(address.family(), cell, summary.deadline);
            if summary.deadline.is_some() && address.family() == Some(Family::MapField) {
                summary.field_end = end_of(cell);
            }
        }
        summary
    }

    /// What the cell adds to the size of expired data, and from when. A field of which a race has
    /// left only settings adds nothing: large and small maps list it under different times.
    #[inline]
    pub(crate) fn expiring(&self) -> Option<Expiring> {
        let at = self.deadline?;
        (self.field_end != Some(ALWAYS)).then_some(Expiring { at, bytes: self.bytes })
    }

    /// Whether the cell is live, and in no index but that by score.
    pub(crate) fn is_only_of_size(&self, bytes: u64) -> bool {
        self.live
            && self.bytes == bytes
            && !self.gone
            && !self.is_conflict
            && self.traits == Traits::default()
            && self.deadline.or(self.field_end).is_none()
    }
}

/// Sums the gone dots of a cell. The sum differs between replicas and is never compared with
/// theirs. A scrub uses it to detect lost gone dots, which could resurrect versions.
#[inline(never)]
pub(crate) fn gone_digest(address: CellAddress<'_>, gone: &Dots) -> u128 {
    if gone.is_empty() {
        return 0;
    }
    let hash = CellHash::new(address);
    gone.iter().fold(0, |sum: u128, dot| sum.wrapping_add(element_digest(hash, *dot, 0)))
}

impl Replica {
    /// Drops the live versions of a key. As after a failed checksum, the replica then knows that it
    /// has lost rows, but not which. It reads the whole shard, and is for demonstrations.
    ///
    /// # Errors
    /// A row is malformed or the store failed.
    pub fn lose_key(
        &mut self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
    ) -> Result<(), ReplicaError> {
        let mut lost = Vec::new();
        self.for_each_cell(store, &mut |address, cell| {
            if address.key == key {
                let owned = || cells::OwnedCellAddress::from(address);
                lost.extend(cell.live.iter().map(|version| (owned(), version.dot)));
            }
        })?;
        self.state.has_losses |= !lost.is_empty();
        lost.iter().try_for_each(|(address, dot)| {
            self.update_cell(store, address.borrow(), |_, cell| _ = cell.take(*dot))
        })
    }

    /// Reads a cell, lets `change` alter it, and writes it back.
    pub(crate) fn update_cell(
        &mut self,
        store: &mut dyn Store,
        address: CellAddress<'_>,
        change: impl FnOnce(&Self, &mut Cell<'_>),
    ) -> Result<(), ReplicaError> {
        let row = self.read_row(store, address)?;
        let old = self.decode_row(&row)?;
        let mut new = old.clone();
        change(self, &mut new);
        self.replace_cell(store, address, &old, &new)
    }

    /// Replaces a cell's row and everything derived from it.
    pub(crate) fn replace_cell(
        &mut self,
        store: &mut dyn Store,
        address: CellAddress<'_>,
        old: &Cell<'_>,
        new: &Cell<'_>,
    ) -> Result<(), ReplicaError> {
        self.with_key(store, address.key, |this, store, open| {
            this.replace_cell_of(store, &mut open.key, address, old, new)
        })
    }

    /// The same in a key that is open.
    pub(crate) fn replace_cell_of(
        &mut self,
        store: &mut dyn Store,
        key: &mut Key,
        address: CellAddress<'_>,
        old: &Cell<'_>,
        new: &Cell<'_>,
    ) -> Result<(), ReplicaError> {
        self.time.note(new.newest());
        let dropped = &versions_beyond(old, new);
        let inserted = &versions_beyond(new, old);
        if dropped.is_empty() && inserted.is_empty() && old.gone == new.gone {
            return Ok(());
        }
        let before = &CellSummary::of(address, old);
        let after = &CellSummary::of(address, new);
        let edit = Edit { address, dropped, inserted, before, after, long: None };
        self.commit_edit(store, key, new, &edit)
    }

    /// Writes the row of a cell that has changed, and everything derived from it.
    pub(crate) fn commit_edit(
        &mut self,
        store: &mut dyn Store,
        key: &mut Key,
        cell: &Cell<'_>,
        edit: &Edit<'_>,
    ) -> Result<(), ReplicaError> {
        let Edit { address, before, after, .. } = *edit;
        let did_exist = self.existence_before(store, key, edit)?;
        let at = Row { shard: self.rows, group: &key.group, column: address.column };
        if let Some(delivery) = DeliveryCell::of(address.column) {
            self.index_holder(store, at, delivery, cell)?;
        }
        if let Some(long) = edit.long {
            long.write(store, at, cell)?;
        } else if after.live || after.gone {
            encode_cell(cell, &mut key.encoded);
            store.put(at, &key.encoded)?;
        } else {
            store.delete(at)?;
        }
        let added = self.sum_edit(key.hash, edit);
        self.totals.note_bytes(address.key, before.bytes, after.bytes);
        let is_counted = address.column != REGISTER && before.live != after.live;
        if is_counted || before.traits != after.traits {
            self.count_cell(store, key, (edit, is_counted), added)?;
        } else {
            self.add_to_sums(store, key, address, added)?;
        }
        if before.score.or(after.score).is_some() {
            self.move_score(store, key, address, before.score, after.score)?;
        }
        if let Some(did_exist) = did_exist {
            self.update_key_count(store, key, edit, did_exist)?;
        }
        if before.field_end != after.field_end {
            self.index_field(store, key, edit)?;
        } else if before.deadline != after.deadline {
            self.index_deadline(store, address, before.deadline, after.deadline)?;
        }
        self.expired.note_edit(address.key, key.hash);
        if let Some(cell) = before.expiring() {
            self.expired.follow(address, cell, Listed::No);
        }
        if let Some(cell) = after.expiring() {
            self.expired.follow(address, cell, Listed::Yes);
        }
        if before.is_conflict != after.is_conflict {
            self.list_conflict(store, address, Listed::when(after.is_conflict))?;
        }
        if after.traits.has_spent() {
            self.races.note_spent(address);
        }
        if address.has_fixed_expiry() {
            self.index_expiries(store, address, edit.dropped, edit.inserted)?;
        }
        if before.gone || after.gone {
            self.note_gone(store, key.hash, edit)?;
        }
        Ok(())
    }

    /// Returns what the edit has added.
    fn sum_edit(&mut self, key_hash: u64, edit: &Edit<'_>) -> ElementSums {
        let hash = CellHash::new(edit.address);
        let before = self.state.digest;
        for version in edit.dropped {
            self.sum_version(&edit.address, hash, key_hash, version, Listed::No);
        }
        for version in edit.inserted {
            self.sum_version(&edit.address, hash, key_hash, version, Listed::Yes);
        }
        ElementSums {
            digest: self.state.digest.wrapping_sub(before),
            version_count: (edit.inserted.len() as u64).wrapping_sub(edit.dropped.len() as u64),
            bytes: edit.after.bytes.wrapping_sub(edit.before.bytes),
            written_until: edit.after.written_until,
        }
    }

    /// Adds a version to the hash tree, the digest and the element count, or removes it.
    #[inline(never)]
    pub(crate) fn sum_version(
        &mut self,
        address: &CellAddress<'_>,
        hash: CellHash,
        key_hash: u64,
        version: &Version<'_>,
        listed: Listed,
    ) {
        let digest = version_digest(hash, version);
        let state = &mut self.state;
        if listed == Listed::Yes {
            self.tree.add(key_hash, Digest(digest));
            state.digest = state.digest.wrapping_add(digest);
            state.element_count += 1;
        } else {
            self.tree.subtract(key_hash, Digest(digest));
            state.digest = state.digest.wrapping_sub(digest);
            // Saturating: corrupt rows can make the count wrong until a scrub detects it.
            state.element_count = state.element_count.saturating_sub(1);
        }
        let Some(resize) = &mut self.resize else { return };
        match (resize.digests_with(*address, key_hash), listed) {
            (Some(digests), Listed::Yes) => digests.tree.add(key_hash, Digest(digest)),
            (Some(digests), Listed::No) => digests.tree.subtract(key_hash, Digest(digest)),
            (None, _) => {}
        }
    }

    /// Updates the digest and the index of gone dots.
    #[cold]
    fn note_gone(
        &mut self,
        store: &mut dyn Store,
        key_hash: u64,
        &Edit { address, before, after, .. }: &Edit<'_>,
    ) -> Result<(), ReplicaError> {
        let gone = after.gone_digest.wrapping_sub(before.gone_digest);
        self.state.gone_digest = self.state.gone_digest.wrapping_add(gone);
        if let Some(resize) = &mut self.resize
            && let Some(digests) = resize.digests_with(address, key_hash)
        {
            digests.gone = digests.gone.wrapping_add(gone);
        }
        if before.gone != after.gone {
            put_gone_column(address, &mut self.scratch.index);
            self.list(store, Index::Gone, Listed::when(after.gone))?;
        }
        Ok(())
    }

    /// Updates the key's metadata: plain strings have none, so they cost one row. `is_counted`: the
    /// cell has come or gone, and is no string's.
    #[inline(never)]
    fn count_cell(
        &mut self,
        store: &mut dyn Store,
        key: &mut Key,
        (&Edit { address, before, after, .. }, is_counted): (&Edit<'_>, bool),
        added: ElementSums,
    ) -> Result<(), ReplicaError> {
        self.load_key(store, key)?;
        key.state = MetadataState::Changed;
        let was_raced = key.metadata.raced_deadline();
        if before.traits != after.traits {
            let noted = key.metadata.note_traits(before.traits, after.traits);
            noted.map_err(|source| self.damaged("head", source))?;
        }
        if is_counted {
            self.totals.note_cell(address, Listed::when(after.live));
            self.count_family(key, address, Listed::when(after.live))?;
        }
        let is_raced = key.metadata.raced_deadline();
        if was_raced != is_raced {
            self.index_deadline(store, settings_of(address.key), was_raced, is_raced)?;
        }
        if address.family().is_some_and(Family::is_collection) {
            self.follow_sums(store, key, address, added)?;
        }
        Ok(())
    }

    /// Counts a cell that has come or gone, in metadata that is loaded.
    #[inline]
    pub(crate) fn count_family(
        &mut self,
        key: &mut Key,
        address: CellAddress<'_>,
        listed: Listed,
    ) -> Result<(), ReplicaError> {
        key.state = MetadataState::Changed;
        let family = address.column.first().copied().unwrap_or_default();
        if family == Family::ListItem as u8 || family == Family::JsonValue as u8 {
            self.ranks.follow(&key.group, address.column, listed);
        }
        key.metadata.note(family, listed).map_err(|source| self.damaged("head", source))
    }

    /// Updates the sums of a collection whose counts have changed. It has them only while it is
    /// large.
    #[inline]
    pub(crate) fn follow_sums(
        &mut self,
        store: &mut dyn Store,
        key: &mut Key,
        address: CellAddress<'_>,
        added: ElementSums,
    ) -> Result<(), ReplicaError> {
        let count = key.metadata.summed_count();
        let count_min = self.settings.bulk_clear_min;
        match &mut key.metadata.sums {
            Some(sums) if count > count_min / 2 => sums.add(added),
            None if count != count_min => {}
            _ => return self.switch_sums(store, key, address.key),
        }
        Ok(())
    }

    /// Gives a collection its sums, or takes them away.
    #[cold]
    fn switch_sums(
        &mut self,
        store: &mut dyn Store,
        Key { metadata, group, .. }: &mut Key,
        key: KeyAddress<'_>,
    ) -> Result<(), ReplicaError> {
        let listing = Listing::of(metadata);
        metadata.sums = match metadata.sums {
            Some(_) => None,
            None => Some(self.sum_elements(store, key, group)?),
        };
        self.list_fields(store, key, listing, Listed::No)?;
        self.list_fields(store, key, Listing::of(metadata), Listed::Yes)
    }

    /// Updates the sums of a large key, for a cell that has neither come nor gone.
    #[inline]
    pub(crate) fn add_to_sums(
        &self,
        store: &mut dyn Store,
        key: &mut Key,
        address: CellAddress<'_>,
        added: ElementSums,
    ) -> Result<(), ReplicaError> {
        if address.family().is_some_and(Family::is_collection) {
            self.load_key(store, key)?;
            if let Some(sums) = &mut key.metadata.sums {
                sums.add(added);
                key.state = MetadataState::Changed;
            }
        }
        Ok(())
    }

    pub(crate) fn write_metadata(
        &mut self,
        store: &mut dyn Store,
        group: &[u8],
        metadata: &KeyMetadata,
    ) -> Result<(), ReplicaError> {
        let at = Row { shard: self.rows, group, column: METADATA_COLUMN };
        if metadata.is_empty() {
            return Ok(store.delete(at)?);
        }
        metadata.encode(&mut self.scratch.index);
        Ok(store.put(at, &self.scratch.index)?)
    }

    /// Updates the index by expiry, for a cell whose versions have a fixed one.
    #[cold]
    pub(crate) fn index_expiries(
        &mut self,
        store: &mut dyn Store,
        address: CellAddress<'_>,
        dropped: &[Version<'_>],
        inserted: &[Version<'_>],
    ) -> Result<(), ReplicaError> {
        for (versions, listed) in [(dropped, Listed::No), (inserted, Listed::Yes)] {
            for version in versions {
                let Some(expiry) = version.expiry else { continue };
                put_expiry_column(expiry, version.dot, address, &mut self.scratch.index);
                self.list(store, Index::Expiry, listed)?;
            }
        }
        Ok(())
    }

    pub(crate) fn list(
        &self,
        store: &mut dyn Store,
        index: Index,
        listed: Listed,
    ) -> Result<(), ReplicaError> {
        let column = &self.scratch.index;
        let at = Row { shard: self.rows, group: &index.group(), column };
        match listed {
            Listed::Yes => {
                self.gaps.note_row(index, column);
                store.put(at, &[])?;
            }
            Listed::No => store.delete(at)?,
        }
        Ok(())
    }
}

/// The live versions of a cell that another lacks.
fn versions_beyond<'a>(cell: &Cell<'a>, other: &Cell<'_>) -> SmallVec<Version<'a>, 1> {
    cell.live.iter().filter(|version| other.version(version.dot).is_none()).copied().collect()
}

/// Whether an entry is added to an index or count, or removed from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Listed {
    Yes,
    No,
}

impl Listed {
    pub(crate) const fn when(is_listed: bool) -> Self {
        if is_listed { Self::Yes } else { Self::No }
    }
}
