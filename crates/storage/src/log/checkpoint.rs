//! What a checkpoint says of the log.

use sorted::VecMap;

use super::record::Position;
use crate::proposals::EntryRange;
use crate::store::EntryId;

/// The log metadata stored in a checkpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    /// The rows contain everything logged before this position.
    pub(crate) position: Position,
    /// The segments that existed.
    pub(crate) segments: Vec<u32>,
    /// The discarded entries, by shard.
    pub(crate) shards: VecMap<u16, ShardMarks>,
    /// The void entries of the log and its history, in the order of their records.
    pub(crate) voids: Vec<Void>,
    pub(crate) notes: VecMap<u16, Vec<u8>>,
}

/// Entries before a position that do not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Void {
    pub(crate) shard: u16,
    pub(crate) range: EntryRange,
    pub(crate) before: Position,
}

impl Void {
    pub(super) fn covers(&self, shard: u16, id: EntryId, at: Position) -> bool {
        self.shard == shard && self.range.contains(id) && at < self.before
    }
}

/// Void entries by shard, for a reader of the log.
#[derive(Debug, Default)]
pub(super) struct Voids(VecMap<u16, Vec<Void>>);

impl Voids {
    /// Those that may lie at a position or after it.
    pub(super) fn since(all: &[Void], position: Position) -> Self {
        let mut voids = Self::default();
        for void in &all[all.partition_point(|void| void.before <= position)..] {
            voids.0.entry(void.shard).or_default().push(*void);
        }
        voids
    }

    pub(super) fn covers(&self, shard: u16, id: EntryId, at: Position) -> bool {
        self.0.get(&shard).is_some_and(|voids| voids.iter().any(|it| it.covers(shard, id, at)))
    }
}

/// Which earlier entries of a shard are discarded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShardMarks {
    /// Everything before this position is discarded.
    pub(crate) dropped: Position,
    pub(crate) forgotten: Vec<Forgotten>,
}

/// An actor's entries up to a counter and before a position are discarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Forgotten {
    pub(crate) actor: u64,
    pub(crate) through: u64,
    pub(crate) before: Position,
}

impl ShardMarks {
    pub(super) fn forget(&mut self, new: Forgotten) {
        let implies = |one: &Forgotten, other: &Forgotten| {
            one.actor == other.actor && one.through >= other.through && one.before >= other.before
        };
        if !self.forgotten.iter().any(|old| implies(old, &new)) {
            self.forgotten.retain(|old| !implies(&new, old));
            self.forgotten.push(new);
        }
    }

    /// Returns only the marks that can affect segments from `oldest` on.
    pub(super) fn since(&self, oldest: u32) -> Self {
        let start = Position::new(oldest, 0);
        let forgotten = self.forgotten.iter().filter(|mark| mark.before > start);
        let dropped = if self.dropped > start { self.dropped } else { Position::default() };
        Self { dropped, forgotten: forgotten.copied().collect() }
    }

    pub(super) fn discards(&self, actor: u64, counter: u64, at: Position) -> bool {
        let is_forgotten =
            |mark: &Forgotten| mark.actor == actor && counter <= mark.through && at < mark.before;
        at < self.dropped || self.forgotten.iter().any(is_forgotten)
    }
}
