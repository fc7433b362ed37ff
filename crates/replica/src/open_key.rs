//! An open key: hashed once, with metadata that is decoded once and written once, however many of
//! its cells a command or a replicated run of operations reads and changes.
//!
//! Invariant: while a key is open, its metadata row and its index by score change only through it.
//! Whatever reads them from the store meanwhile comes after [`Replica::save_key`].

use causality::Dot;
use cells::{Body, KeyAddress};
use codec::DecodeError;
use storage::{Row, Store};

use crate::error::ReplicaError;
use crate::format::layout::{METADATA_COLUMN, put_group};
use crate::index::key_metadata::KeyMetadata;
use crate::index::scores::ScoreChanges;
use crate::replica::Replica;
use crate::write::long_values::{LONG_SIZE_MIN, LongValue};

/// A key from [`Replica::open_key`] to [`Replica::mint_draft`] or [`Replica::release_key`]. The
/// replica must not be changed in between.
#[derive(Debug, Default)]
pub struct OpenKey(pub(crate) Box<Buffers>);

/// They serve one key after another.
#[derive(Debug, Default)]
pub(crate) struct Buffers {
    pub(crate) key: Key,
    /// The row of the cell that is being changed; empty if it has none.
    pub(crate) before: Vec<u8>,
    /// Those of a point operation.
    pub(crate) column: Vec<u8>,
    pub(crate) payload: Vec<u8>,
}

#[derive(Debug, Default)]
pub(crate) struct Key {
    pub(crate) group: Vec<u8>,
    pub(crate) hash: u64,
    pub(crate) metadata: KeyMetadata,
    pub(crate) state: MetadataState,
    pub(crate) scores: ScoreChanges,
    /// The row that is being written.
    pub(crate) encoded: Vec<u8>,
    /// What [`Replica::read_before`] has left in the store, until the operation is applied.
    pub(crate) long: Option<Box<LongValue>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MetadataState {
    #[default]
    Unread,
    Stored,
    Changed,
}

impl OpenKey {
    /// Returns [`KeyAddress::hash`].
    #[must_use]
    #[inline]
    pub fn hash(&self) -> u64 {
        self.0.key.hash
    }

    /// Points it to a key of which nothing has been read.
    #[inline]
    pub(crate) fn at(mut self, address: KeyAddress<'_>) -> Self {
        let key = &mut self.0.key;
        key.hash = put_group(address, &mut key.group);
        key.state = MetadataState::Unread;
        self
    }
}

impl Replica {
    /// Opens a key. That reads nothing yet.
    pub fn open_key(&mut self, address: KeyAddress<'_>) -> OpenKey {
        self.scratch.key.take().unwrap_or_else(new_buffers).at(address)
    }

    /// Takes back a key that was only read. Dropping it would cost the next one its buffers.
    #[inline]
    pub fn release_key(&mut self, open: OpenKey) {
        assert!(open.0.key.state != MetadataState::Changed, "its metadata is saved");
        self.scratch.key = Some(open);
    }

    /// Saves and releases a key. It follows also a change that has failed, for those before it.
    #[inline]
    pub(crate) fn close_key(
        &mut self,
        store: &mut dyn Store,
        mut open: OpenKey,
    ) -> Result<(), ReplicaError> {
        self.save_key(store, &mut open.0.key)?;
        self.release_key(open);
        Ok(())
    }

    /// Opens a key for `change`, and closes it.
    #[inline]
    pub(crate) fn with_key<T>(
        &mut self,
        store: &mut dyn Store,
        address: KeyAddress<'_>,
        change: impl FnOnce(&mut Self, &mut dyn Store, &mut Buffers) -> Result<T, ReplicaError>,
    ) -> Result<T, ReplicaError> {
        let mut open = self.open_key(address);
        let done = change(self, store, &mut open.0);
        self.close_key(store, open)?;
        done
    }

    /// Writes what has changed of a key's metadata and of its index by score.
    #[inline]
    pub(crate) fn save_key(
        &mut self,
        store: &mut dyn Store,
        key: &mut Key,
    ) -> Result<(), ReplicaError> {
        if !key.scores.is_unused() {
            self.save_scores(store, key).inspect_err(|error| self.stop_serving(error))?;
        }
        if key.state != MetadataState::Changed {
            return Ok(());
        }
        key.state = MetadataState::Stored;
        let done = self.write_metadata(store, &key.group, &key.metadata);
        done.inspect_err(|error| self.stop_serving(error))
    }

    /// Reads a key's metadata, unless that is done.
    #[inline]
    pub(crate) fn load_key(
        &self,
        store: &mut dyn Store,
        key: &mut Key,
    ) -> Result<(), ReplicaError> {
        if key.state == MetadataState::Unread { self.read_into(store, key) } else { Ok(()) }
    }

    #[inline(never)]
    fn read_into(&self, store: &mut dyn Store, key: &mut Key) -> Result<(), ReplicaError> {
        let row =
            store.get(Row { shard: self.rows, group: &key.group, column: METADATA_COLUMN })?;
        self.decode_into(row.unwrap_or_default(), key)
    }

    #[inline]
    pub(crate) fn decode_into(&self, row: &[u8], key: &mut Key) -> Result<(), ReplicaError> {
        key.metadata.replace(row).map_err(|source| self.damaged("head", source))?;
        key.state = MetadataState::Stored;
        Ok(())
    }

    /// Copies the row of a cell, so that its versions can be borrowed while the store changes.
    #[inline]
    pub(crate) fn read_before(
        &self,
        store: &mut dyn Store,
        Buffers { key, before, .. }: &mut Buffers,
        column: &[u8],
        (removed, body): (&[Dot], &Body<'_>),
    ) -> Result<(), ReplicaError> {
        before.clear();
        match store.get(Row { shard: self.rows, group: &key.group, column })? {
            Some([]) => return Err(self.damaged("row", DecodeError::Truncated)),
            Some(row) if row.len() >= LONG_SIZE_MIN => {
                key.long = LongValue::cut((column, row), removed, body, before);
                if key.long.is_none() {
                    before.extend_from_slice(row);
                }
            }
            Some(row) => before.extend_from_slice(row),
            None => {}
        }
        Ok(())
    }
}

#[cold]
fn new_buffers() -> OpenKey {
    OpenKey::default()
}
