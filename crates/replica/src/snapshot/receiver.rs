//! Copying a snapshot: its rows are loaded as they are, and summed to verify them.
//!
//! Absence in a snapshot is read as deletion. That is safe only because its rows add up to the
//! digests that were saved with its clock.

use causality::{Dot, Millis};
use cells::CellAddress;
use codec::Reader;
use storage::{Row, Store};

use super::rows_size;
use super::source::Page;
use super::{SnapshotState, SnapshotSync, Stage};
use crate::error::ReplicaError;
use crate::format::layout::{is_cell_column, split_group};
use crate::format::page::PageReader;
use crate::format::{Saved, decode_cell};
use crate::mutation::Mutation;
use crate::repair::scrub::{Digests, Scrubbed};
use crate::replica::Replica;
use crate::state::DurableState;

/// A copy under way.
#[derive(Debug)]
pub(super) struct Copying {
    reader: PageReader,
    digests: Digests,
}

impl Copying {
    /// Makes room for the rows of a replica that has only its state and totals.
    pub(super) fn begin(staged: &Replica, store: &mut dyn Store) -> Self {
        store.drop_rows(staged.rows);
        store.begin_load(staged.rows, rows_size(staged.state.element_count, staged.data_bytes()));
        Self { reader: PageReader::default(), digests: staged.empty_digests() }
    }

    /// Loads a page of rows.
    pub(super) fn copy(
        &mut self,
        staged: &mut Replica,
        store: &mut dyn Store,
        page: &Page,
    ) -> Result<(), ReplicaError> {
        let (Self { reader, digests }, mut rows) = (self, Reader::new(&page.rows));
        while !rows.is_empty() {
            let next = reader.next(&mut rows);
            let ((group, column), value) = next.map_err(|_| ReplicaError::Unexpected("page"))?;
            if let Some((key, key_hash)) = split_group(group).filter(|_| is_cell_column(column)) {
                let cell = decode_cell(value).map_err(|_| ReplicaError::SnapshotDamaged)?;
                digests.add(&staged.state, CellAddress { key, column }, key_hash, &cell);
            }
            store.load(Row { shard: staged.rows, group, column }, value)?;
        }
        if !page.is_last {
            return Ok(());
        }
        let is_sound = digests.judge(&staged.state) == Scrubbed::Sound;
        if !is_sound && !staged.is_mutated(Mutation::SourceUnverified) {
            return Err(ReplicaError::SnapshotDamaged);
        }
        staged.time.note(digests.newest);
        staged.tree = std::mem::take(&mut digests.tree);
        store.end_load(staged.rows)?;
        Ok(())
    }

    pub(super) const fn version_count(&self) -> u64 {
        self.digests.tree.count()
    }
}

impl Replica {
    /// Begins to copy the snapshot that [`Self::expect_snapshot`] has waited for.
    ///
    /// # Errors
    /// None is expected; its horizon lies in this node's future; or one side holds operations of an
    /// actor that was retired without them, which must be minted again first.
    pub fn begin_copying(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        SnapshotState(Saved { mut state, sums }): SnapshotState,
    ) -> Result<(), ReplicaError> {
        if !self.sync.as_ref().is_some_and(|sync| matches!(sync.stage, Stage::Asked)) {
            return Err(ReplicaError::SnapshotGone);
        }
        if state.horizon > self.state.horizon && state.horizon > now {
            return Err(ReplicaError::HorizonAhead(state.horizon));
        }
        check_counted(&self.state, &state)?;
        (state.is_in_spare, state.last_time) = (!self.state.is_in_spare, self.time.last());
        let mut staged = Self::new(self.shard, self.me, self.settings, state);
        staged.totals = sums.expect("a snapshot has them").totals;
        #[cfg(feature = "mutation")]
        staged.mutate(self.mutation);
        let copying = Copying::begin(&staged, store);
        let sync = self.sync.as_mut().expect("it was asked for");
        (sync.stage, sync.staged) = (Stage::Copying(Box::new(copying)), Some(staged));
        Ok(())
    }

    /// Copies the next page.
    ///
    /// # Errors
    /// The sync is aborted. `SnapshotDamaged`: the source has lost rows.
    pub fn copy_page(&mut self, store: &mut dyn Store, page: &Page) -> Result<(), ReplicaError> {
        let mut sync = self.sync.take().ok_or(ReplicaError::SnapshotGone)?;
        let copied = self.copy_rows(store, &mut sync, page).inspect_err(|_| sync.abort());
        self.sync = Some(sync);
        copied
    }

    fn copy_rows(
        &mut self,
        store: &mut dyn Store,
        sync: &mut SnapshotSync,
        page: &Page,
    ) -> Result<(), ReplicaError> {
        let (Stage::Copying(copying), Some(staged)) = (&mut sync.stage, &mut sync.staged) else {
            return Err(ReplicaError::SnapshotGone);
        };
        copying.copy(staged, store, page)?;
        if page.is_last {
            sync.await_checkpoint(store, Stage::Loading);
        }
        Ok(())
    }
}

/// Refuses two states if one has a dot although the other sealed its actor without it.
pub(super) fn check_counted(one: &DurableState, other: &DurableState) -> Result<(), ReplicaError> {
    for (sealer, holder) in [(one, other), (other, one)] {
        for (actor, sealed) in sealer.sealed.iter() {
            let extra = holder.counters(actor).difference(sealed);
            if let Some(counter) = extra.iter().next() {
                return Err(ReplicaError::Sealed { dot: Dot::new(actor, counter) });
            }
        }
    }
    Ok(())
}
