//! The state of a group's agreement: one ordinary string, of which concurrent writes are siblings.
//!
//! Invariant: a write stores the merge of all versions that it supersedes, so what a replica has
//! never shrinks.

use api::Outcome;
use causality::{Actor, HybridTime};
use codec::{Coded, coded_struct};
use wire::HomeChoice;

/// Names one attempt to lead. A restarted node is another actor, so none is used twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ballot {
    pub(super) count: u64,
    pub(super) actor: Actor,
}

/// The end of the group's order, as a leader has proposed it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Proposal {
    pub(super) ballot: Ballot,
    /// A quorum has so many operations before these, as ordinary ones.
    pub(super) start: u64,
    pub(super) ops: Vec<Vec<u8>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Record {
    /// The choice that made the keyspace linearizable. A later one begins a new order.
    pub(super) choice: HomeChoice,
    pub(super) promised: Ballot,
    pub(super) accepted: Proposal,
    /// No later batch runs before this time, so a key that was seen expired stays so.
    pub(super) time: HybridTime,
    /// Makes each write a change.
    pub(super) nonce: u64,
}

coded_struct!(Ballot { count, actor });
coded_struct!(Proposal { ballot, start, ops });
coded_struct!(Record { choice, promised, accepted, time, nonce });

impl Proposal {
    pub(super) const fn end(&self) -> u64 {
        self.start + self.ops.len() as u64
    }
}

impl Record {
    /// Merges the versions that a read has found, as they count under a choice.
    pub(super) fn of(choice: &HomeChoice, read: &Outcome) -> Option<Self> {
        let Outcome::Siblings(siblings) = read else { return None };
        Self::of_values(choice, siblings.versions.iter().map(|version| &version.value[..]))
    }

    pub(super) fn of_values<'v>(
        choice: &HomeChoice,
        values: impl Iterator<Item = &'v [u8]>,
    ) -> Option<Self> {
        let mut merged = Self { choice: choice.clone(), ..Self::default() };
        for value in values {
            merged.merge(Self::from_bytes(value).ok()?);
        }
        Some(merged)
    }

    pub(super) fn merge(&mut self, other: Self) {
        let rank = |it: &Proposal| (it.ballot, it.end(), it.start);
        let time = self.time.max(other.time);
        if self.choice < other.choice {
            *self = other;
        } else if self.choice == other.choice {
            self.promised = self.promised.max(other.promised);
            if rank(&self.accepted) < rank(&other.accepted) {
                self.accepted = other.accepted;
            }
        }
        self.time = time;
    }
}
