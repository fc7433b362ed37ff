//! Proposals: entries that are logged before it is known whether they take effect.
//!
//! ```text
//!            +-> committed: an entry like any other
//! undecided -+
//!            +-> void: no replay, archiver or peer finds it, and its id may be appended again
//! ```
//!
//! Invariant: no checkpoint has the effect of an entry that is undecided or void.

use crate::store::EntryId;

/// Consecutive entries of one actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryRange {
    /// Their actor.
    pub actor: u64,
    /// The counter of the first.
    pub first: u64,
    /// The counter of the last.
    pub last: u64,
}

/// Whether the rows have the effect of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proposal {
    /// They have: a checkpoint ends only once it is committed.
    Applied,
    /// They have not: a checkpoint carries it over.
    Held,
}

/// The undecided entries of a shard, oldest first.
#[derive(Clone, Debug, Default)]
pub struct Undecided(Vec<(EntryRange, Proposal)>);

impl EntryRange {
    /// Whether an entry is one of them.
    #[must_use]
    #[inline]
    pub const fn contains(self, id: EntryId) -> bool {
        self.actor == id.actor && self.first <= id.counter && id.counter <= self.last
    }

    /// Their ids, in order.
    pub fn ids(self) -> impl DoubleEndedIterator<Item = EntryId> {
        (self.first..=self.last).map(move |counter| EntryId { actor: self.actor, counter })
    }
}

impl Undecided {
    /// Adds the newest.
    #[inline]
    pub fn push(&mut self, id: EntryId, kind: Proposal) {
        match self.0.last_mut() {
            Some((range, of))
                if *of == kind
                    && range.actor == id.actor
                    && range.last.checked_add(1) == Some(id.counter) =>
            {
                range.last = id.counter;
            }
            _ => {
                let range = EntryRange { actor: id.actor, first: id.counter, last: id.counter };
                self.0.push((range, kind));
            }
        }
    }

    /// Removes an entry and the earlier ones of its actor. Returns whether there were any.
    pub fn commit(&mut self, through: EntryId) -> bool {
        let mut has_changed = false;
        self.0.retain_mut(|(range, _)| {
            if range.actor != through.actor || through.counter < range.first {
                return true;
            }
            has_changed = true;
            range.first = through.counter.saturating_add(1);
            through.counter < range.last
        });
        has_changed
    }

    /// Removes void entries, which are the last of their actor.
    pub fn void(&mut self, void: EntryRange) {
        self.0.retain_mut(|(range, _)| {
            if range.actor != void.actor || range.last < void.first || void.last < range.first {
                return true;
            }
            range.last = void.first.saturating_sub(1);
            range.first < void.first
        });
    }

    /// Notes that the rows have the effect of none any more.
    pub fn hold_all(&mut self) {
        self.0.iter_mut().for_each(|(_, kind)| *kind = Proposal::Held);
    }

    /// Whether there are none.
    #[must_use]
    #[inline]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether an entry is undecided, and of which kind.
    #[must_use]
    #[inline]
    pub fn find(&self, id: EntryId) -> Option<Proposal> {
        self.0.iter().find(|(range, _)| range.contains(id)).map(|(_, kind)| *kind)
    }

    /// Those of one kind.
    #[inline]
    pub fn ranges(&self, kind: Proposal) -> impl Iterator<Item = EntryRange> {
        self.0.iter().filter(move |(_, of)| *of == kind).map(|(range, _)| *range)
    }
}
