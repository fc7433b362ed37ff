//! The source's side of a snapshot sync: a pinned checkpoint, read page by page.
//!
//! Writes do not concern it. Its rows are not verified here: the receiver sums them anyway.

use std::collections::BTreeMap;

use storage::{Pin, Pinned, Row, RowKey, Store};

use crate::error::ReplicaError;
use crate::format::Saved;
use crate::format::page::PageWriter;
use crate::mutation::Mutation;
use crate::replica::Replica;

/// A page can be read again until this many later ones have been read.
const REPEATABLE_COUNT: usize = 128;

/// A shard as a checkpoint has it. Its pin must be ended by whatever holds it.
#[derive(Debug)]
pub struct Snapshot {
    pin: Pin,
    rows: u16,
    state: Vec<u8>,
    page_size: usize,
    /// The first row of the latest pages, and of the next.
    starts: BTreeMap<u64, RowKey>,
}

/// Consecutive rows of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The encoded rows.
    pub rows: Box<[u8]>,
    /// Whether no rows follow.
    pub is_last: bool,
}

impl Replica {
    /// Pins the next checkpoint, for [`Self::open_snapshot`].
    ///
    /// # Errors
    /// The rows are in doubt, or the store failed.
    pub fn pin_snapshot(&mut self, store: &mut dyn Store) -> Result<Pin, ReplicaError> {
        self.check_source()?;
        self.save_state(store)?;
        Ok(store.pin())
    }

    /// Returns the snapshot of a pin, with pages of about `page_size` bytes; `None` until its
    /// checkpoint is written.
    ///
    /// # Errors
    /// The rows are in doubt, or the pin is of no use.
    pub fn open_snapshot(
        &mut self,
        store: &dyn Store,
        pin: Pin,
        page_size: usize,
    ) -> Result<Option<Snapshot>, ReplicaError> {
        self.check_source()?;
        let blob = match store.pinned(pin, self.shard) {
            Pinned::Pending => return Ok(None),
            Pinned::State(blob) => blob,
            Pinned::Gone => return Err(ReplicaError::SnapshotGone),
        };
        let Saved { state, sums } =
            Saved::from_bytes(&blob).map_err(|source| self.damaged("state", source))?;
        // The replica may have been rebuilt since, or its horizon taken back.
        let is_past = self.covers(&state.whole_clock()) && state.horizon <= self.state.horizon;
        let has_losses = state.has_losses && !self.is_mutated(Mutation::SourceUnverified);
        if !is_past || has_losses || sums.is_none() {
            return Err(ReplicaError::SnapshotGone);
        }
        let (rows, starts) = (state.rows(self.shard, &self.settings), [Default::default()].into());
        Ok(Some(Snapshot { pin, rows, state: blob, page_size: page_size.max(1), starts }))
    }

    /// Absence in a snapshot is read as deletion, so a replica that has lost versions gives none.
    fn check_source(&self) -> Result<(), ReplicaError> {
        self.check_serving()?;
        match self.state.has_losses && !self.is_mutated(Mutation::SourceUnverified) {
            true => Err(ReplicaError::Quarantined),
            false => Ok(()),
        }
    }
}

impl Snapshot {
    /// The clock and the digests, for [`SnapshotState::decode`](crate::SnapshotState::decode).
    #[must_use]
    pub fn state(&self) -> &[u8] {
        &self.state
    }

    /// Reads a page, counted from 0. `None` unless the page before it was read lately and was not
    /// the last.
    ///
    /// # Errors
    /// The pin has ended, or the store failed.
    pub fn page(
        &mut self,
        store: &mut dyn Store,
        number: u64,
    ) -> Result<Option<Page>, ReplicaError> {
        let Some((group, column)) = self.starts.get(&number) else { return Ok(None) };
        let (from, mut page) = (Row { shard: self.rows, group, column }, PageWriter::default());
        let add = &mut |row: Row<'_>, value: &[u8]| page.add(row, value);
        let next = store.scan_pinned(self.pin, from, self.page_size, add)?;
        let is_last = next.is_none();
        self.starts.extend(next.map(|next| (number + 1, next)));
        if self.starts.len() > REPEATABLE_COUNT {
            self.starts.pop_first();
        }
        Ok(Some(Page { rows: page.bytes.into(), is_last }))
    }
}
