//! The log's [proposals](crate::proposals), what is decided about them, and the shards' notes.
//!
//! Invariant: every proposal before a checkpoint's position is committed or void. So recovery looks
//! for undecided ones only after it, and a checkpoint logs the held ones again.

use super::Log;
use super::checkpoint::Void;
use super::record::{Body, COMMIT_BYTES};
use crate::disk::Disk;
use crate::proposals::{EntryRange, Proposal, Undecided};
use crate::store::{Entry, EntryId, StoreError};

impl Log {
    /// Appends a proposal to the buffer.
    pub(crate) fn propose(
        &mut self,
        disk: &mut dyn Disk,
        shard: u16,
        id: EntryId,
        record: &[u8],
        kind: Proposal,
    ) -> Result<(), StoreError> {
        self.make_room(disk)?;
        self.push_entry(shard, id, record, Some(kind));
        Ok(())
    }

    /// Commits an actor's proposals up to an entry. The record waits for the next mark: a reply
    /// that does not need it must not wait for one more flush.
    pub(crate) fn commit_proposals(&mut self, shard: u16, through: EntryId) {
        if self.shards.get_mut(shard).is_some_and(|held| held.undecided.commit(through)) {
            let mut commit = [0; COMMIT_BYTES];
            commit[..2].copy_from_slice(&shard.to_le_bytes());
            commit[2..10].copy_from_slice(&through.actor.to_le_bytes());
            commit[10..].copy_from_slice(&through.counter.to_le_bytes());
            self.unlogged_commits.extend_from_slice(&commit);
        }
    }

    pub(crate) const fn has_unlogged_commits(&self) -> bool {
        !self.unlogged_commits.is_empty()
    }

    /// Appends the record of the commits that have none yet.
    pub(crate) fn log_commits(&mut self) {
        if self.has_unlogged_commits() {
            let mut commits = std::mem::take(&mut self.unlogged_commits);
            self.push(0, Body::Commits(&commits));
            commits.clear();
            self.unlogged_commits = commits;
        }
    }

    /// Makes entries void.
    pub(crate) fn void(&mut self, shard: u16, range: EntryRange) {
        let void = Void { shard, range, before: self.end() };
        self.shards.get_or_default(shard).void(&void, &mut self.segments);
        self.voids.push(void);
        self.push(shard, Body::Void(range));
    }

    pub(crate) fn set_note(&mut self, shard: u16, note: &[u8]) {
        self.notes.insert(shard, note.to_vec());
        self.push(shard, Body::Note(note));
    }

    pub(crate) fn note(&self, shard: u16) -> &[u8] {
        self.notes.get(&shard).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn undecided(&self, shard: u16) -> Option<&Undecided> {
        self.shards.get(shard).map(|held| &held.undecided)
    }

    pub(crate) fn hold_proposals(&mut self, shard: u16) {
        self.shards.get_or_default(shard).undecided.hold_all();
    }

    pub(crate) fn is_undecided(&self, shard: u16, id: EntryId) -> bool {
        self.undecided(shard).is_some_and(|undecided| undecided.find(id).is_some())
    }

    /// The proposals of one kind, with their shards.
    pub(crate) fn proposals(&self, kind: Proposal) -> impl Iterator<Item = (u16, EntryRange)> {
        self.shards.iter().flat_map(move |(shard, held)| {
            held.undecided.ranges(kind).map(move |range| (shard, range))
        })
    }

    /// Reads the held proposals, in the order in which they were logged.
    pub(crate) fn read_held(&self, disk: &mut dyn Disk) -> Result<Vec<Entry>, StoreError> {
        let mut entries = Vec::new();
        for (shard, range) in self.proposals(Proposal::Held) {
            for id in range.ids() {
                let mut record = Vec::new();
                if self.entry(disk, shard, id, &mut record)? {
                    entries.push(Entry { shard, id, record });
                }
            }
        }
        entries.sort_by_cached_key(|entry| self.shards[entry.shard].index.find(entry.id));
        Ok(entries)
    }

    /// Moves the held proposals to the end of the log. No mark comes in between, so a crash finds
    /// them in one place or the other.
    pub(crate) fn carry_over(&mut self, held: &[Entry]) {
        for (shard, range) in Vec::from_iter(self.proposals(Proposal::Held)) {
            self.void(shard, range);
        }
        for Entry { shard, id, record } in held {
            self.push_entry(*shard, *id, record, Some(Proposal::Held));
        }
    }
}

/// The shard and the last committed entry of each commit in a record.
pub(super) fn commits_in(record: &[u8]) -> impl Iterator<Item = (u16, EntryId)> {
    let number = |bytes: &[u8]| u64::from_le_bytes(bytes.try_into().expect("it has eight bytes"));
    record.as_chunks::<COMMIT_BYTES>().0.iter().map(move |commit| {
        let through = EntryId { actor: number(&commit[2..10]), counter: number(&commit[10..]) };
        (u16::from_le_bytes([commit[0], commit[1]]), through)
    })
}
