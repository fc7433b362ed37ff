//! Snapshot sync: a replica that is too far behind for the log copies a peer's checkpoint.
//!
//! ```text
//! Asked -> Copying -> Loading -> Replaying -> Committing -> installed
//!                                 |      ^
//!                                 Joining
//! ```
//!
//! The rows go into the spare shard of the store, as a second, *staged* replica that nothing else
//! sees. This replica serves and takes writes throughout. The staged one then gets what it lacks of
//! this one, from the log or else by a [`join`], and takes its place once a checkpoint has it.
//!
//! Invariants: every saved state names rows that are complete for it, and covers all that is logged
//! before its checkpoint; no clock is told that a crash could take back; rows that a saved state
//! may name are not dropped.

pub(crate) mod difference;
mod install;
mod join;
mod receiver;
pub(crate) mod restoring;
pub(crate) mod source;

use causality::{Clock, Millis, Sealed};
use storage::{Pin, Pinned, Store};
use wire::archive::Sum;

use crate::error::ReplicaError;
use crate::format::Saved;
use crate::mutation::Mutation;
use crate::replica::Replica;
use join::Joining;
use receiver::Copying;

/// What a row takes besides the key, the column and the values of its cell.
const ROW_SIZE: u64 = 40;

/// About how many bytes the rows of a replica take.
const fn rows_size(version_count: u64, data_bytes: u64) -> u64 {
    version_count.saturating_mul(ROW_SIZE).saturating_add(data_bytes)
}

/// A snapshot's description of itself.
#[derive(Debug)]
pub struct SnapshotState(Saved);

/// How far a snapshot sync has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncProgress {
    /// It waits for the source, or for a checkpoint.
    Waiting,
    /// It has worked, and there is more to do.
    Working,
    /// The snapshot is installed, and the sync is over.
    Installed,
    /// The sync is over, and has changed nothing.
    Abandoned,
}

/// The receiver's side of a snapshot sync.
#[derive(Debug)]
pub(crate) struct SnapshotSync {
    stage: Stage,
    /// The checkpoint that the stage waits for, or reads.
    pin: Option<Pin>,
    staged: Option<Replica>,
    /// How many dots the staged replica lacked after its last step.
    lacking_count: u64,
}

#[derive(Debug)]
enum Stage {
    Asked,
    Copying(Box<Copying>),
    /// The copied rows wait for a checkpoint to take them in.
    Loading,
    Replaying,
    /// `None` until the local checkpoint is pinned.
    Joining(Option<Box<Joining>>),
    /// Checkpoints get the staged state from now on.
    Committing,
    /// If a checkpoint may have got the staged state, a later one must replace it first.
    Aborted {
        may_be_saved: bool,
    },
    /// The staged rows wait for that checkpoint.
    Dropping,
}

impl SnapshotState {
    /// Decodes what [`Snapshot::state`](crate::Snapshot::state) gave; `None` if it is malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        Saved::from_bytes(bytes).ok().filter(|saved| saved.sums.is_some()).map(Self)
    }

    /// The snapshot's clock, without retired actors.
    #[must_use]
    pub const fn applied(&self) -> &Clock {
        &self.0.state.applied
    }

    /// How many versions it has.
    #[must_use]
    pub const fn version_count(&self) -> u64 {
        self.0.state.element_count
    }

    /// About how many bytes its pages have in all.
    #[must_use]
    pub fn size(&self) -> u64 {
        let data_bytes = self.0.sums.as_ref().map_or(0, |sums| sums.totals.bytes());
        rows_size(self.version_count(), data_bytes)
    }

    /// What its rows add up to.
    #[must_use]
    pub fn sum(&self) -> Option<Sum> {
        self.0.state.sum()
    }

    /// Its retired actors.
    #[must_use]
    pub const fn sealed(&self) -> &Sealed {
        &self.0.state.sealed
    }
}

impl SnapshotSync {
    pub(crate) fn unpin(mut self, store: &mut dyn Store) {
        self.repin(store, None);
    }

    /// Enters a stage that waits for the next checkpoint.
    fn await_checkpoint(&mut self, store: &mut dyn Store, stage: Stage) {
        let pin = store.pin();
        self.repin(store, Some(pin));
        self.stage = stage;
    }

    fn repin(&mut self, store: &mut dyn Store, pin: Option<Pin>) {
        std::mem::replace(&mut self.pin, pin).into_iter().for_each(|old| store.unpin(old));
    }

    fn abort(&mut self) {
        self.stage = match self.stage {
            Stage::Aborted { .. } | Stage::Dropping => return,
            Stage::Committing => Stage::Aborted { may_be_saved: true },
            _ => Stage::Aborted { may_be_saved: false },
        };
    }
}

impl Replica {
    /// Begins a snapshot sync, before the source is asked: from now on the log forgets nothing.
    /// [`Self::advance_snapshot_sync`] must be called until it is over.
    ///
    /// # Errors
    /// The replica is not serving, or is in another sync.
    ///
    /// # Panics
    /// If it has no spare shard.
    pub fn expect_snapshot(&mut self) -> Result<(), ReplicaError> {
        self.check_serving()?;
        if self.sync.is_some() {
            return Err(ReplicaError::Syncing);
        }
        assert!(self.settings.spare_shard.is_some(), "a snapshot needs a place");
        let sync = SnapshotSync { stage: Stage::Asked, pin: None, staged: None, lacking_count: 0 };
        self.sync = Some(Box::new(sync));
        Ok(())
    }

    /// Gives a snapshot sync up, if there is one. The next steps clean up after it.
    pub fn abort_snapshot_sync(&mut self) {
        self.sync.iter_mut().for_each(|sync| sync.abort());
    }

    /// Takes the next step of a snapshot sync, apart from copying.
    ///
    /// # Errors
    /// The sync is aborted, and the steps that follow clean up. Damage is in this replica's rows.
    pub fn advance_snapshot_sync(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
    ) -> Result<SyncProgress, ReplicaError> {
        let Some(mut sync) = self.sync.take() else { return Ok(SyncProgress::Abandoned) };
        if self.check_serving().is_err() {
            sync.abort();
        }
        let progress = self.take_step(store, now, &mut sync).inspect_err(|_| sync.abort());
        match progress {
            Ok(SyncProgress::Installed | SyncProgress::Abandoned) => sync.unpin(store),
            _ => self.sync = Some(sync),
        }
        progress
    }

    /// Returns whether checkpoints get a snapshot's state, so that a crash may install it.
    #[must_use]
    pub fn is_installing(&self) -> bool {
        self.sync.as_ref().is_some_and(|sync| matches!(sync.stage, Stage::Committing))
    }

    /// Returns how many versions a snapshot sync has copied, and how many its snapshot has.
    #[must_use]
    pub fn copied_versions(&self) -> Option<(u64, u64)> {
        let sync = self.sync.as_ref()?;
        let total = sync.staged.as_ref()?.state.element_count;
        match &sync.stage {
            Stage::Copying(copying) => Some((copying.version_count().min(total), total)),
            Stage::Aborted { .. } | Stage::Dropping => None,
            _ => Some((total, total)),
        }
    }

    fn take_step(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        sync: &mut SnapshotSync,
    ) -> Result<SyncProgress, ReplicaError> {
        let pinned = sync.pin.map(|pin| store.pinned(pin, self.shard));
        match (&sync.stage, pinned) {
            (Stage::Aborted { may_be_saved: true }, _)
                if !self.is_mutated(Mutation::DroppedWhileSaved) =>
            {
                self.save_state(store)?;
                sync.await_checkpoint(store, Stage::Dropping);
            }
            (Stage::Asked | Stage::Copying(_), _)
            | (Stage::Loading | Stage::Joining(_) | Stage::Dropping, Some(Pinned::Pending)) => {
                return Ok(SyncProgress::Waiting);
            }
            (Stage::Aborted { .. } | Stage::Dropping, _) => {
                store.drop_rows(self.other_rows());
                return Ok(SyncProgress::Abandoned);
            }
            (Stage::Loading, _) => {
                sync.repin(store, None);
                sync.stage = Stage::Replaying;
            }
            (Stage::Replaying, _) => self.replay_step(store, now, sync)?,
            (Stage::Joining(_), Some(Pinned::State(blob))) => self.join_step(store, sync, &blob)?,
            (Stage::Joining(_), _) => return Err(ReplicaError::SnapshotGone),
            (Stage::Committing, pinned) => {
                self.catch_up(store, now, sync)?;
                // A pin ends only after its checkpoint is durable.
                if pinned == Some(Pinned::Pending) && !self.is_mutated(Mutation::InstalledUnsaved) {
                    return Ok(SyncProgress::Waiting);
                }
                self.install(store, sync.staged.take().expect("it has been copied"));
                return Ok(SyncProgress::Installed);
            }
        }
        Ok(SyncProgress::Working)
    }
}
