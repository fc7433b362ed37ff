//! How much a replica holds: how many keys there are, by keyspace, and how many bytes.
//!
//! Both are updated on every change, saved with the state, and recomputed by a scrub.
//! The key count ignores expiry: expired keys that are still stored are found in the expiry indexes
//! and subtracted on request.

use std::collections::{BTreeMap, BTreeSet};

use causality::{Millis, SKEW_BOUND_MS};
use cells::types::deadline::{self, Deadline};
use cells::{Cell, CellAddress, Family, KeyAddress, Keyspace};
use codec::{Coded, DecodeError, Reader};
use sorted::VecMap;
use storage::{Opening, Row, Store};

use crate::error::ReplicaError;
use crate::format::layout::{METADATA_COLUMN, REGISTER};
use crate::format::{COUNTER_MAX, decode_cell};
use crate::index::expiry::Expiration;
use crate::index::key_metadata::{Existence, KeyMetadata, is_element};
use crate::open_key::Key;
use crate::replica::Replica;
use crate::write::edit::{CellSummary, Edit, Listed};

/// The most expired keys subtracted from a shard's key count. Further ones stay in the count until
/// their rows are removed, which takes seconds.
const EXPIRED_MAX: usize = 4_096;

/// Deleting a key costs about as much as reading so many.
const DELETION_COST: u64 = 6;

/// A replica's key, byte and cell counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    /// Every keyspace with a live version is listed, even if it has no keys.
    keys: VecMap<Keyspace, u64>,
    bytes: u64,
    /// The part of `bytes` that is in the cluster's own keyspace, by the stem of the key.
    own_bytes: BTreeMap<Vec<u8>, u64>,
    /// Cells that clears do not cover.
    unclearable: u64,
}

/// What the first rows of a key tell of its string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StringRow {
    Absent,
    Unread,
    /// The key has nothing else. `None`: the cell has no value either.
    Alone(Option<Deadline>),
}

impl StringRow {
    /// Whoever reads a malformed row finds the damage.
    fn alone(row: &[u8]) -> Self {
        match &decode_cell(row) {
            Ok(cell) if !cell.live.is_empty() => {
                Self::Alone(deadline::of_cell(Family::Register, cell))
            }
            _ => Self::Unread,
        }
    }
}

/// Computes [`Totals`] from a scan of all rows.
#[derive(Debug, Default)]
pub(crate) struct TotalsBuilder {
    totals: Totals,
    /// The current key.
    key: Option<(Keyspace, Vec<u8>)>,
    metadata: KeyMetadata,
    has_register: bool,
    /// Keys whose existence the metadata alone does not decide.
    unsure: Vec<(Keyspace, Vec<u8>)>,
}

impl Coded for Totals {
    fn put(&self, out: &mut Vec<u8>) {
        self.keys.put(out);
        self.own_bytes.put(out);
        [self.bytes, self.unclearable].iter().for_each(|count| count.put(out));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (keys, own_bytes) = (VecMap::read(reader)?, BTreeMap::read(reader)?);
        let (bytes, unclearable) = (reader.varint()?, reader.varint()?);
        let totals = Self { keys, bytes, own_bytes, unclearable };
        let counts = totals.keys.values().chain(totals.own_bytes.values());
        let sum = counts.chain(&[bytes, unclearable]).map(|it| u128::from(*it)).sum();
        if u128::from(COUNTER_MAX) < sum { Err(DecodeError::Limit("totals")) } else { Ok(totals) }
    }
}

impl Totals {
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn note_key(&mut self, keyspace: Keyspace, listed: Listed) {
        let count = self.keys.entry(keyspace).or_default();
        match listed {
            Listed::Yes => *count += 1,
            // Saturating: corrupt rows can make the count wrong until a scrub detects it.
            Listed::No => *count = count.saturating_sub(1),
        }
    }

    /// Records that a cell became live or empty.
    pub(crate) fn note_cell(&mut self, address: CellAddress<'_>, listed: Listed) {
        let Some(family) = address.family() else { return };
        if !is_element(family) {
            // Such a cell may be there without a key that exists.
            self.keys.entry(address.key.keyspace).or_default();
        }
        let unclearable = u64::from(!family.is_clearable());
        self.unclearable = match listed {
            Listed::Yes => self.unclearable + unclearable,
            Listed::No => self.unclearable.saturating_sub(unclearable),
        };
    }

    /// Whether no other keyspace has a live version.
    pub(crate) fn is_alone(&self, keyspace: Keyspace) -> bool {
        self.keys.keys().all(|other| *other == keyspace)
    }

    /// Whether reading all other keyspaces is cheaper than deleting each key of this one.
    pub(crate) fn is_large_part(&self, keyspace: Keyspace, count_min: u64) -> bool {
        let count = self.keys.get(&keyspace).copied().unwrap_or(0);
        count >= count_min && count * DELETION_COST >= self.keys.values().sum()
    }

    pub(crate) const fn has_unclearable(&self) -> bool {
        self.unclearable > 0
    }

    /// Records a change of the size of a cell.
    #[inline]
    pub(crate) fn note_bytes(&mut self, key: KeyAddress<'_>, before: u64, after: u64) {
        self.bytes = (self.bytes + after).saturating_sub(before);
        if key.keyspace == Keyspace::OWN {
            self.note_own_bytes(key.key, before, after);
        }
    }

    #[cold]
    fn note_own_bytes(&mut self, key: &[u8], before: u64, after: u64) {
        let stem = key.split(|byte| *byte == b'{').next().unwrap_or_default();
        let bytes = (self.own_bytes.remove(stem).unwrap_or(0) + after).saturating_sub(before);
        self.own_bytes.extend((bytes > 0).then(|| (stem.to_vec(), bytes)));
    }
}

/// The size of a cell's key, column and values; 0 without a live version.
pub(crate) fn bytes_of(address: CellAddress<'_>, cell: &Cell<'_>) -> u64 {
    if cell.live.is_empty() {
        return 0;
    }
    let values: usize = cell.live.iter().map(|version| version.payload.len()).sum();
    (address.key.key.len() + address.column.len() + values) as u64
}

impl TotalsBuilder {
    /// Counts the next cell, in store order.
    pub(crate) fn see(&mut self, address: CellAddress<'_>, cell: &Cell<'_>) {
        let CellAddress { key, column } = address;
        let is_same = self.key.as_ref().is_some_and(|(keyspace, other)| {
            *keyspace == key.keyspace && other.as_slice() == key.key
        });
        if !is_same {
            self.end_key();
            self.key = Some((key.keyspace, key.key.to_vec()));
        }
        if cell.live.is_empty() {
            return;
        }
        self.totals.note_bytes(key, 0, bytes_of(address, cell));
        self.has_register |= column == REGISTER;
        self.metadata.include(column, cell);
        self.totals.note_cell(address, Listed::Yes);
    }

    fn end_key(&mut self) {
        let (metadata, has_register) =
            (std::mem::take(&mut self.metadata), std::mem::take(&mut self.has_register));
        let Some(key) = self.key.take() else { return };
        match metadata.existence() {
            Existence::Unsure => self.unsure.push(key),
            Existence::Absent if !has_register => {}
            _ => self.totals.note_key(key.0, Listed::Yes),
        }
    }
}

impl Replica {
    pub(crate) fn finish_count(&self, store: &mut dyn Store, mut builder: TotalsBuilder) -> Totals {
        builder.end_key();
        let TotalsBuilder { mut totals, unsure, .. } = builder;
        for (keyspace, key) in unsure {
            if self.is_stored(store, KeyAddress { keyspace, key: &key }) {
                totals.note_key(keyspace, Listed::Yes);
            }
        }
        totals
    }

    /// Returns how many keys of a keyspace exist at `now`.
    ///
    /// # Errors
    /// The store failed, or rows are malformed.
    pub fn count_keys(
        &self,
        store: &mut dyn Store,
        keyspace: Keyspace,
        now: Millis,
    ) -> Result<u64, ReplicaError> {
        let stored = self.key_count_of(keyspace);
        // Settings without a value are listed by their timestamps, which may be ahead.
        let span = (Millis(0), now.plus(SKEW_BOUND_MS));
        let expirations = self.expirations(store, Some(keyspace), span, EXPIRED_MAX)?;
        let mut expired_count = 0;
        for key in expirations.iter().map(Expiration::key).collect::<BTreeSet<_>>() {
            let is_expired =
                self.exists(store, key, now) == Ok(false) && self.is_stored(store, key);
            expired_count += u64::from(is_expired);
        }
        Ok(stored.saturating_sub(expired_count))
    }

    /// Returns the number of keys in all keyspaces, including expired ones that are still stored.
    #[must_use]
    pub fn key_count(&self) -> u64 {
        self.totals.keys.values().sum()
    }

    /// Like [`Self::key_count`], for one keyspace.
    #[must_use]
    pub fn key_count_of(&self, keyspace: Keyspace) -> u64 {
        self.totals.keys.get(&keyspace).copied().unwrap_or_default()
    }

    /// Like [`Self::key_count_of`], for each keyspace that has keys.
    pub fn key_counts(&self) -> impl Iterator<Item = (Keyspace, u64)> {
        self.totals.keys.iter().map(|(keyspace, count)| (*keyspace, *count))
    }

    /// Returns how many bytes of keys, columns and values are stored.
    #[must_use]
    pub const fn data_bytes(&self) -> u64 {
        self.totals.bytes
    }

    /// Like [`Self::data_bytes`], without the cluster's own keyspace.
    #[must_use]
    pub fn client_bytes(&self) -> u64 {
        self.totals.bytes.saturating_sub(self.totals.own_bytes.values().sum())
    }

    /// Like [`Self::data_bytes`], for the keys of the cluster's own keyspace that have this stem:
    /// what precedes the first `{`.
    #[must_use]
    pub fn own_bytes(&self, stem: &[u8]) -> u64 {
        self.totals.own_bytes.get(stem).copied().unwrap_or(0)
    }

    /// Returns whether a key exists before an edit; `None` if the edit cannot change that.
    #[inline]
    pub(crate) fn existence_before(
        &mut self,
        store: &mut dyn Store,
        key: &mut Key,
        Edit { address, before, after, .. }: &Edit<'_>,
    ) -> Result<Option<bool>, ReplicaError> {
        let may_matter =
            before.live != after.live || before.traits.has_spent() || after.traits.has_spent();
        if !may_matter || matches!(address.family(), None | Some(Family::Clear | Family::KeyExpiry))
        {
            return Ok(None);
        }
        self.is_counted(store, key, address, before).map(Some)
    }

    /// Updates the key count if an edit created or deleted the key.
    #[inline]
    pub(crate) fn update_key_count(
        &mut self,
        store: &mut dyn Store,
        key: &mut Key,
        edit: &Edit<'_>,
        did_exist: bool,
    ) -> Result<(), ReplicaError> {
        let exists = self.is_counted(store, key, &edit.address, edit.after)?;
        // A type of which only spent entries are left is stored, although it makes no key.
        if exists && did_exist || key.metadata.has_spent() {
            self.index_types(store, key, edit)?;
        }
        if exists != did_exist {
            self.totals.note_key(edit.address.key.keyspace, Listed::when(exists));
            if !exists {
                self.uses.forget(key.hash);
            }
        }
        Ok(())
    }

    /// Returns whether a key exists, ignoring expiry, given the state of one of its cells.
    fn is_counted(
        &mut self,
        store: &mut dyn Store,
        key: &mut Key,
        address: &CellAddress<'_>,
        presence: &CellSummary,
    ) -> Result<bool, ReplicaError> {
        let family = address.family();
        if presence.live && !presence.traits.has_spent() && family.is_some_and(is_element) {
            return Ok(true);
        }
        self.load_key(store, key)?;
        match key.metadata.existence() {
            Existence::Present => Ok(true),
            Existence::Absent if family == Some(Family::Register) => Ok(false),
            Existence::Absent => self.has_register(store, &key.group),
            Existence::Unsure => {
                self.save_key(store, key).map(|()| self.is_stored(store, address.key))
            }
        }
    }

    #[inline(never)]
    pub(crate) fn has_register(
        &self,
        store: &mut dyn Store,
        group: &[u8],
    ) -> Result<bool, ReplicaError> {
        let Some(bytes) = store.get(Row { shard: self.rows, group, column: REGISTER })? else {
            return Ok(false);
        };
        let cell = self.decode_row(bytes)?;
        Ok(!cell.live.is_empty())
    }

    /// Reads a key's metadata, and returns what is known of its string, which that does not count.
    #[inline]
    pub(crate) fn read_first_rows(
        &self,
        store: &mut dyn Store,
        key: &mut Key,
    ) -> Result<StringRow, ReplicaError> {
        let (metadata, string) = match store.opening(self.rows, &key.group) {
            Opening::Empty => (&[][..], StringRow::Absent),
            Opening::Row { column: REGISTER, value: row, .. } => (&[][..], StringRow::alone(row)),
            Opening::Row { column: METADATA_COLUMN, value: row, next_family }
                if next_family.is_none_or(|family| family > REGISTER[0]) =>
            {
                (row, StringRow::Absent)
            }
            _ => return self.look_up_first_rows(store, key),
        };
        self.decode_into(metadata, key).map(|()| string)
    }

    #[inline(never)]
    fn look_up_first_rows(
        &self,
        store: &mut dyn Store,
        key: &mut Key,
    ) -> Result<StringRow, ReplicaError> {
        self.load_key(store, key)?;
        Ok(match store.get(Row { shard: self.rows, group: &key.group, column: REGISTER })? {
            None => StringRow::Absent,
            Some(row) if key.metadata.is_empty() => StringRow::alone(row),
            Some(_) => StringRow::Unread,
        })
    }

    pub(crate) fn read_metadata(
        &self,
        store: &mut dyn Store,
        group: &[u8],
    ) -> Result<KeyMetadata, ReplicaError> {
        let at = Row { shard: self.rows, group, column: METADATA_COLUMN };
        let Some(bytes) = store.get(at)? else { return Ok(KeyMetadata::default()) };
        KeyMetadata::decode(bytes).map_err(|source| self.damaged("head", source))
    }
}
