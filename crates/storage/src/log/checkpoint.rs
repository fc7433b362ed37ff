//! What a checkpoint says of the log.

use std::collections::BTreeMap;

use super::record::Position;

/// The log metadata stored in a checkpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    /// The rows contain everything logged before this position.
    pub(crate) position: Position,
    /// The segments that existed.
    pub(crate) segments: Vec<u32>,
    /// The discarded entries, by shard.
    pub(crate) shards: BTreeMap<u16, ShardMarks>,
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
