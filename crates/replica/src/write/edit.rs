//! The single write path for the rows of cells.
//!
//! Every change of a cell (an operation, a clear, expiry, a joined snapshot, a reinstated
//! version) goes through here, so that derived data stays consistent with the rows: digest and hash
//! tree, the key's metadata row, and the indexes.
//!
//! Two fast paths bypass it: `overwrite` for a single value, and range deletions for large clears.

use causality::{Dot, Dots, Millis};
use cells::types::deadline;
use cells::{Cell, CellAddress, CellHash, Effect, Family, Version, content_digest, element_digest};
use merkle::Digest;
use smallvec::SmallVec;
use storage::{Row, Store};

use crate::error::ReplicaError;
use crate::format::encode_cell;
use crate::format::layout::{
    Index, METADATA_COLUMN, REGISTER, put_expiry_column, put_gone_column, put_group,
};
use crate::index::expiry::settings_of;
use crate::index::key_metadata::{ElementSums, KeyMetadata, Traits};
use crate::index::scores::score_of;
use crate::index::totals::bytes_of;
use crate::repair::scrub::Digests;
use crate::replica::Replica;
use crate::tracking::conflicts::NewConflicts;

/// What digests and indexes need of an inserted or dropped version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VersionSummary {
    dot: Dot,
    expiry: Option<Millis>,
    content: u64,
}

impl VersionSummary {
    #[inline]
    pub(crate) fn of(&Version { dot, expiry, payload, .. }: &Version<'_>) -> Self {
        Self { dot, expiry, content: content_digest(dot, payload) }
    }
}

/// A change of one cell, apart from its row's bytes.
#[derive(Debug, Default)]
pub(crate) struct Edit {
    dropped: SmallVec<[VersionSummary; 1]>,
    inserted: SmallVec<[VersionSummary; 1]>,
    pub(crate) before: CellSummary,
    pub(crate) after: CellSummary,
    conflicts: NewConflicts,
}

/// The address and content of the row being written.
#[derive(Clone, Copy)]
pub(crate) struct Target<'a> {
    pub(crate) address: CellAddress<'a>,
    pub(crate) key_hash: u64,
    pub(crate) group: &'a [u8],
    /// The encoded cell.
    pub(crate) row: &'a [u8],
}

/// A summary of a cell, for updating derived data.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CellSummary {
    pub(crate) live: bool,
    gone: bool,
    pub(crate) traits: Traits,
    /// Under which it is in the index of deadlines.
    deadline: Option<Millis>,
    written_until: Millis,
    /// The digest of the gone dots; usually 0.
    gone_digest: u128,
    /// The score of a sorted set's member.
    pub(crate) score: Option<f64>,
    /// The size of key, column and values; 0 without a live version.
    bytes: u64,
}

impl CellSummary {
    pub(crate) fn of(address: CellAddress<'_>, cell: &Cell<'_>) -> Self {
        let gone_digest = gone_digest(address, &cell.gone);
        let (live, gone) = (!cell.live.is_empty(), !cell.gone.is_empty());
        let (score, bytes) = (score_of(address, cell), bytes_of(address, cell));
        let mut summary = Self { live, gone, gone_digest, score, bytes, ..Self::default() };
        let mut is_ordinary = true;
        for version in &cell.live {
            summary.written_until = summary.written_until.max(version.time.millis());
            is_ordinary &= deadline::is_ordinary(version);
        }
        if !is_ordinary {
            summary.deadline = deadline::listed(address.family(), cell);
            summary.traits = Traits::of(address.family(), cell, summary.deadline);
        }
        summary
    }
}

/// Sums the gone dots of a cell. The sum differs between replicas and is never compared with
/// theirs. A scrub uses it to detect lost gone dots, which could resurrect versions.
pub(crate) fn gone_digest(address: CellAddress<'_>, gone: &Dots) -> u128 {
    if gone.is_empty() {
        return 0;
    }
    let hash = CellHash::new(address);
    gone.iter().fold(0, |sum: u128, dot| sum.wrapping_add(element_digest(hash, *dot, 0)))
}

impl Edit {
    /// Describes what an operation did.
    pub(crate) fn of_effect(
        address: CellAddress<'_>,
        before: CellSummary,
        cell: &Cell<'_>,
        effect: &Effect<'_>,
    ) -> Self {
        let (mut dropped, mut inserted) = (SmallVec::new(), SmallVec::new());
        effect.dropped.iter().for_each(|version| dropped.push(VersionSummary::of(version)));
        effect.inserted.iter().for_each(|version| inserted.push(VersionSummary::of(version)));
        Self {
            dropped,
            inserted,
            before,
            after: CellSummary::of(address, cell),
            conflicts: NewConflicts::of(address, cell, effect),
        }
    }

    /// Describes the step from one state of a cell to another.
    pub(crate) fn between(address: CellAddress<'_>, old: &Cell<'_>, new: &Cell<'_>) -> Self {
        let lost = old.live.iter().filter(|version| new.version(version.dot).is_none());
        let gained = new.live.iter().filter(|version| old.version(version.dot).is_none());
        Self {
            dropped: lost.map(VersionSummary::of).collect(),
            inserted: gained.map(VersionSummary::of).collect(),
            before: CellSummary::of(address, old),
            after: CellSummary::of(address, new),
            conflicts: NewConflicts::default(),
        }
    }

    /// Whether one version replaced another, and nothing else changed.
    pub(crate) fn is_overwrite(&self, from: VersionSummary, to: VersionSummary) -> bool {
        self.dropped[..] == [from]
            && self.inserted[..] == [to]
            && self.before.live
            && self.after.live
            && !self.before.gone
            && !self.after.gone
            && self.before.traits == self.after.traits
            && self.conflicts.is_nothing()
    }

    fn is_nothing(&self) -> bool {
        self.dropped.is_empty() && self.inserted.is_empty()
    }
}

impl Replica {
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
        self.time.note(new.newest());
        let edit = Edit::between(address, old, new);
        if edit.is_nothing() && old.gone == new.gone {
            return Ok(());
        }
        self.undo.note_row(address, old);
        let mut row = std::mem::take(&mut self.scratch.row);
        let mut group = std::mem::take(&mut self.scratch.group);
        encode_cell(new, &mut row);
        let key_hash = put_group(address.key, &mut group);
        let target = Target { address, key_hash, group: &group, row: &row };
        let done = self.commit_edit(store, &target, &edit);
        self.scratch.row = row;
        self.scratch.group = group;
        done
    }

    /// Writes the encoded row of a cell and everything derived from it.
    pub(crate) fn commit_edit(
        &mut self,
        store: &mut dyn Store,
        target: &Target<'_>,
        edit: &Edit,
    ) -> Result<(), ReplicaError> {
        let Target { address, key_hash, group, row } = *target;
        let at = Row { shard: self.rows, group, column: address.column };
        let did_exist = self.existence_before(store, address, group, edit)?;
        if edit.after.live || edit.after.gone {
            store.put(at, row)?;
        } else {
            store.delete(at)?;
        }
        let added = self.sum_edit(address, key_hash, edit);
        self.totals.note_bytes(address.key, edit.before.bytes, edit.after.bytes);
        self.conflict_log.note(&edit.conflicts);
        let is_counted = address.column != REGISTER && edit.before.live != edit.after.live;
        if is_counted || edit.before.traits != edit.after.traits {
            self.count_cell(store, target, (edit, is_counted), added)?;
        } else {
            self.add_to_sums(store, target, added)?;
        }
        if edit.before.score.map(f64::to_bits) != edit.after.score.map(f64::to_bits) {
            self.index_score(store, target, edit)?;
        }
        if edit.after.traits.has_spent() {
            self.races.note(address);
        }
        if let Some(did_exist) = did_exist {
            self.update_key_count(store, address, group, did_exist, edit.after)?;
        }
        self.index_edit(store, address, edit)
    }

    /// Returns what the edit has added.
    fn sum_edit(&mut self, address: CellAddress<'_>, key_hash: u64, edit: &Edit) -> ElementSums {
        let (cell, before) = ((address, CellHash::new(address)), self.state.digest);
        edit.dropped.iter().for_each(|version| self.subtract_version(cell, key_hash, *version));
        let gone = edit.after.gone_digest.wrapping_sub(edit.before.gone_digest);
        self.state.gone_digest = self.state.gone_digest.wrapping_add(gone);
        if let Some(resize) = &mut self.resize
            && let Some(digests) = resize.digests_with(address, key_hash)
        {
            digests.gone = digests.gone.wrapping_add(gone);
        }
        edit.inserted.iter().for_each(|version| self.add_version(cell, key_hash, *version));
        ElementSums {
            digest: self.state.digest.wrapping_sub(before),
            version_count: (edit.inserted.len() as u64).wrapping_sub(edit.dropped.len() as u64),
            bytes: edit.after.bytes.wrapping_sub(edit.before.bytes),
            written_until: edit.after.written_until,
        }
    }

    /// Removes a version from the hash tree, the digest and the element count.
    pub(crate) fn subtract_version(
        &mut self,
        (address, cell): (CellAddress<'_>, CellHash),
        key_hash: u64,
        version: VersionSummary,
    ) {
        let digest = element_digest(cell, version.dot, version.content);
        self.tree.subtract(key_hash, Digest(digest));
        if let Some(resize) = &mut self.resize
            && let Some(Digests { tree, .. }) = resize.digests_with(address, key_hash)
        {
            tree.subtract(key_hash, Digest(digest));
        }
        self.state.digest = self.state.digest.wrapping_sub(digest);
        // Saturating: corrupt rows can make the count wrong until a scrub detects it.
        self.state.element_count = self.state.element_count.saturating_sub(1);
    }

    /// Adds a version to the hash tree, the digest and the element count.
    pub(crate) fn add_version(
        &mut self,
        (address, cell): (CellAddress<'_>, CellHash),
        key_hash: u64,
        version: VersionSummary,
    ) {
        let digest = element_digest(cell, version.dot, version.content);
        self.tree.add(key_hash, Digest(digest));
        if let Some(resize) = &mut self.resize
            && let Some(Digests { tree, .. }) = resize.digests_with(address, key_hash)
        {
            tree.add(key_hash, Digest(digest));
        }
        self.state.digest = self.state.digest.wrapping_add(digest);
        self.state.element_count += 1;
    }

    /// Updates the key's metadata row: plain strings have none, so they cost one row. `is_counted`:
    /// the cell has come or gone, and is no string's.
    fn count_cell(
        &mut self,
        store: &mut dyn Store,
        &Target { address, group, .. }: &Target<'_>,
        (edit, is_counted): (&Edit, bool),
        added: ElementSums,
    ) -> Result<(), ReplicaError> {
        let mut metadata = self.read_metadata(store, group)?;
        let was_raced = metadata.raced_deadline();
        let mut noted = metadata.note_traits(edit.before.traits, edit.after.traits);
        if is_counted {
            let family = address.column.first().copied().unwrap_or_default();
            let listed = Listed::when(edit.after.live);
            self.totals.note_cell(address, listed);
            if family == Family::ListItem as u8 {
                self.ranks.follow(group, address.column, listed);
            }
            noted = noted.and(metadata.note(family, listed));
        }
        noted.map_err(|source| self.damaged("head", source))?;
        self.index_deadline(store, settings_of(address.key), was_raced, metadata.raced_deadline())?;
        if address.family().is_some_and(Family::is_collection) {
            let (count, count_min) = (metadata.summed_count(), self.settings.bulk_clear_min);
            match &mut metadata.sums {
                Some(_) if count <= count_min / 2 => metadata.sums = None,
                Some(sums) => sums.add(added),
                None if count == count_min => {
                    metadata.sums = Some(self.sum_elements(store, address.key, group)?);
                }
                None => {}
            }
        }
        self.write_metadata(store, group, &metadata)
    }

    /// Updates the sums of a large key, for a cell that has neither come nor gone.
    pub(crate) fn add_to_sums(
        &mut self,
        store: &mut dyn Store,
        &Target { address, group, .. }: &Target<'_>,
        added: ElementSums,
    ) -> Result<(), ReplicaError> {
        if !address.family().is_some_and(Family::is_collection) {
            return Ok(());
        }
        let row = store.get(Row { shard: self.rows, group, column: METADATA_COLUMN })?;
        let Some(row) = row.filter(|row| KeyMetadata::may_have_sums(row)) else { return Ok(()) };
        let mut metadata = self.decode_metadata(row)?;
        let Some(sums) = &mut metadata.sums else { return Ok(()) };
        sums.add(added);
        self.write_metadata(store, group, &metadata)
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

    fn index_edit(
        &mut self,
        store: &mut dyn Store,
        address: CellAddress<'_>,
        edit: &Edit,
    ) -> Result<(), ReplicaError> {
        self.index_deadline(store, address, edit.before.deadline, edit.after.deadline)?;
        for (versions, listed) in [(&edit.dropped, Listed::No), (&edit.inserted, Listed::Yes)] {
            for version in versions {
                self.index_expiry(store, address, *version, listed)?;
            }
        }
        if edit.before.gone != edit.after.gone {
            put_gone_column(address, &mut self.scratch.index);
            self.list(store, Index::Gone, Listed::when(edit.after.gone))?;
        }
        Ok(())
    }

    /// Adds a version to the index by expiry or removes it, if it has a fixed one.
    #[inline]
    pub(crate) fn index_expiry(
        &mut self,
        store: &mut dyn Store,
        address: CellAddress<'_>,
        VersionSummary { dot, expiry, .. }: VersionSummary,
        listed: Listed,
    ) -> Result<(), ReplicaError> {
        let Some(expiry) = expiry.filter(|_| address.has_fixed_expiry()) else { return Ok(()) };
        put_expiry_column(expiry, dot, address, &mut self.scratch.index);
        self.list(store, Index::Expiry, listed)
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
            Listed::Yes => store.put(at, &[])?,
            Listed::No => store.delete(at)?,
        }
        Ok(())
    }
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
