//! Bringing a copied snapshot up to date from the log, and putting it in the replica's place.

use causality::{Clock, Dots, Millis};
use storage::Store;

use super::receiver::check_counted;
use super::{SnapshotSync, Stage};
use crate::error::ReplicaError;
use crate::format::decode_record;
use crate::index::gaps::Gaps;
use crate::mutation::Mutation;
use crate::read::inspect::entry_id;
use crate::replica::Replica;

/// A large operation counts once more for each this many bytes.
const OP_SIZE: usize = 8 << 10;

/// What a replay has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Replayed {
    All,
    Some,
    /// An operation that is applied here but not in the log: it came with an earlier snapshot, or
    /// the source was restored from a backup.
    Unlogged,
}

impl Replica {
    /// Replays some operations, and as many more as have come since the last step: so it ends under
    /// any load.
    pub(super) fn replay_step(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        sync: &mut SnapshotSync,
    ) -> Result<(), ReplicaError> {
        let staged = sync.staged.as_mut().expect("it has been copied");
        let lacking_count = self.lacking_in(staged).dot_count();
        let new_count = match sync.lacking_count {
            0 => 0,
            before => lacking_count.saturating_sub(before),
        };
        let counts = (new_count, self.settings.sync_step_count);
        let replayed = self.replay_into(store, now, staged, counts)?;
        sync.lacking_count = self.lacking_in(staged).dot_count();
        match replayed {
            Replayed::Some => {}
            Replayed::Unlogged => {
                self.save_state(store)?;
                sync.lacking_count = 0;
                sync.await_checkpoint(store, Stage::Joining(None));
            }
            Replayed::All => {
                self.hand_over_state(store, staged)?;
                // A checkpoint saves it again. Whatever fails from here on, it may be saved.
                sync.stage = Stage::Committing;
                store.set_state(self.shard, &staged.state_blob())?;
                sync.await_checkpoint(store, Stage::Committing);
            }
        }
        Ok(())
    }

    /// Returns the staged state, up to date, if checkpoints are to get that.
    pub(crate) fn state_to_commit(&mut self, store: &mut dyn Store) -> Option<Vec<u8>> {
        let mut sync = self.sync.take_if(|sync| matches!(sync.stage, Stage::Committing))?;
        let now = self.time.last().millis();
        let is_ready = self.is_mutated(Mutation::SavedBehind)
            || self.check_serving().and_then(|()| self.catch_up(store, now, &mut sync)).is_ok();
        let blob = sync.staged.as_mut().filter(|_| is_ready).map(Self::state_blob);
        if !is_ready {
            sync.abort();
        }
        self.sync = Some(sync);
        blob
    }

    /// Gives the staged replica all that has happened here since the last step.
    pub(super) fn catch_up(
        &self,
        store: &mut dyn Store,
        now: Millis,
        sync: &mut SnapshotSync,
    ) -> Result<(), ReplicaError> {
        let staged = sync.staged.as_mut().expect("it has been copied");
        match self.replay_into(store, now, staged, (u64::MAX, 0))? {
            Replayed::All => self.hand_over_state(store, staged),
            Replayed::Some | Replayed::Unlogged => Err(ReplicaError::SnapshotGone),
        }
    }

    /// Puts a staged replica that has caught up in this one's place.
    pub(super) fn install(&mut self, store: &mut dyn Store, staged: Self) {
        store.drop_rows(self.rows);
        self.time.note(staged.time.newest());
        let Self { rows, state, tree, totals, ranks, races, .. } = staged;
        (self.rows, self.state, self.tree, self.totals) = (rows, state, tree, totals);
        self.ranks = ranks;
        self.gaps = Gaps::default();
        self.forget_expired_size();
        (self.resize, self.is_unverified, self.cached_hash) = (None, false, None);
        self.races.extend(races);
        self.drop_index();
        self.changes.note_any();
        if let Err(error) = self.forget_sealed(store) {
            self.stop_serving(&error);
        }
    }

    /// Does the sealing that the sync has put off.
    fn forget_sealed(&mut self, store: &mut dyn Store) -> Result<(), ReplicaError> {
        for (actor, counters) in self.state.sealed.iter() {
            self.state.floors.insert(actor, counters.highest());
            store.forget(self.shard, actor.bits(), counters.highest())?;
        }
        self.seal_completed(store)
    }

    fn lacking_in(&self, staged: &Self) -> Clock {
        self.whole_clock().difference(&staged.whole_clock())
    }

    /// Replays `count` operations of any size, and then `work` more, of which large ones count
    /// several times. Their order does not matter.
    fn replay_into(
        &self,
        store: &mut dyn Store,
        now: Millis,
        staged: &mut Self,
        (mut count, mut work): (u64, u64),
    ) -> Result<Replayed, ReplicaError> {
        check_counted(&self.state, &staged.state)?;
        staged.advance_horizon(store, self.state.horizon)?;
        let (mut record, mut removed) = (Vec::new(), Dots::new());
        for dot in self.lacking_in(staged).dots() {
            if count == 0 && work == 0 {
                return Ok(Replayed::Some);
            }
            let is_logged = store.entry(self.shard, entry_id(dot), &mut record).unwrap_or(false);
            match decode_record(dot, &record, &mut removed).ok().filter(|_| is_logged) {
                Some(_) if self.is_mutated(Mutation::NoReplay) => {
                    staged.state.applied.insert(dot);
                }
                None if self.is_mutated(Mutation::ReplacesAlways) => {
                    staged.state.applied.insert(dot);
                }
                Some(op) => staged.apply_logged(store, now, &op)?,
                None => {
                    marks::hit!(snapshot_needs_a_join);
                    return Ok(Replayed::Unlogged);
                }
            }
            match count.checked_sub(1) {
                Some(left) => count = left,
                None => work = work.saturating_sub(1 + (record.len() / OP_SIZE) as u64),
            }
        }
        Ok(Replayed::All)
    }

    /// Gives a staged replica that has all operations what else this one has promised or knows.
    fn hand_over_state(
        &self,
        store: &mut dyn Store,
        staged: &mut Self,
    ) -> Result<(), ReplicaError> {
        for (actor, counters) in self.state.sealed.iter() {
            staged.seal(store, actor, counters)?;
        }
        staged.retire_clears();
        staged.time.resume(self.time.last());
        let unlogged = staged.whole_clock().difference(&self.whole_clock());
        let (mine, state) = (&self.state, &mut staged.state);
        state.freezes.clone_from(&mine.freezes);
        state.freezes.retain(|actor, _| !state.sealed.is_retired(*actor));
        (state.floors, state.unconfirmed) = (mine.floors.clone(), mine.unconfirmed.clone());
        state.has_losses = mine.has_losses;
        for (actor, counters) in unlogged.iter() {
            // This node's own operations may come back, and other owners still lack them.
            if actor.node() == self.me.node() {
                state.unconfirmed.insert(actor, self.confirmed_through(actor));
            }
            if !self.is_mutated(Mutation::FloorsNotRaised) {
                state.raise_floor(actor, counters.highest());
            }
        }
        Ok(())
    }
}
