//! Rewinding: some shards return to the last checkpoint, as if the process had crashed, while the
//! others go on.

use super::DurableStore;
use super::seek_cache::SeekCache;
use super::tombstone_runs::TombstoneRuns;

impl DurableStore {
    pub(super) fn rewind_shards(&mut self, shards: &[u16]) {
        // One that ends now shortens this replay and the next. One that fails, or has proposals,
        // is begun anew.
        while self.checkpointing.is_some() && !self.awaits_commits() {
            let _ = self.work(usize::MAX);
        }
        if self.checkpointing.is_some() {
            marks::hit!(checkpoint_aborted_by_rewind);
            self.abort_checkpoint();
        }
        let position = self.manifest.log.position;
        for &shard in shards {
            self.cancel_load(shard);
            self.memtable.drop_shard(shard);
            let state = self.manifest.states.get(&shard);
            self.states.remove(&shard);
            if self.log.is_dropped_since(shard, position) {
                self.range_tombstones.ranges.remove_shard(shard);
            } else {
                self.states.extend(state.map(|state| (shard, state.clone())));
                self.range_tombstones.ranges.restore(shard, &self.manifest.range_tombstones.ranges);
            }
            if self.tables_of(shard).next().is_some() {
                self.memtable.note_loaded(shard);
            }
        }
        // The replay needs the memory, and no turn ends before it does.
        while self.memtable.free_dropped() {}
        self.tombstone_runs = TombstoneRuns::default();
        self.seek_cache = SeekCache::default();
        self.dropped_bytes = None;
        self.replay = self.log.replay_since(position, shards);
        self.is_checkpoint_asked = true;
    }
}
