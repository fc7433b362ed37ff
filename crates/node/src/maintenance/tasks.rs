//! The progress of background tasks, for operators: bootstraps, exchanges and pending hints.
//!
//! Tasks are sampled every round and control nothing. Bound: only the latest finished ones are
//! kept, and none that ended within two rounds, since a busy cluster has many of those.

use std::collections::{BTreeMap, VecDeque};

use causality::{Instant, NodeId};

const ENDED_COUNT_MAX: usize = 64;
const ROUNDS_MIN: u64 = 2;

/// What kind of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WorkKind {
    /// Shards that are fetched from their other owners.
    Fetching,
    /// Shards whose clocks differ from a peer's.
    Exchange,
    /// Operations that wait for an owner.
    Hints,
}

/// A running or finished background task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Work {
    /// Its number at this node, since it started.
    pub id: u64,
    /// What it is.
    pub kind: WorkKind,
    /// The peer concerned; `None` if there are several.
    pub peer: Option<NodeId>,
    /// When it was seen first.
    pub began: Instant,
    /// When nothing was left.
    pub ended: Option<Instant>,
    /// All there has been to do.
    pub total: u64,
    /// What is left to do.
    pub left: u64,
}

impl Work {
    /// What is done.
    #[must_use]
    pub const fn done(&self) -> u64 {
        self.total - self.left
    }

    /// Estimates when it ends, from its rate so far; `None` before any progress.
    #[must_use]
    pub const fn ends_at(&self, now: Instant) -> Option<Instant> {
        let took_ms = now.0.saturating_sub(self.began.0);
        match (self.ended, self.left.saturating_mul(took_ms).checked_div(self.done())) {
            (Some(ended), _) => Some(ended),
            (None, Some(left_ms)) => Some(now.plus(left_ms)),
            (None, None) => None,
        }
    }
}

/// The running and recently finished tasks.
#[derive(Debug, Default)]
pub(crate) struct Works {
    open: BTreeMap<(WorkKind, Option<NodeId>), Work>,
    /// Oldest first.
    ended: VecDeque<Work>,
    last_id: u64,
}

impl Works {
    /// Records how much is left of each task, and ends those that are not listed.
    pub(crate) fn note_all(
        &mut self,
        now: Instant,
        round_ms: u64,
        all: impl Iterator<Item = (WorkKind, Option<NodeId>, u64)>,
    ) {
        let mut before = std::mem::take(&mut self.open);
        for (kind, peer, left) in all.filter(|(_, _, left)| *left > 0) {
            let work = match before.remove(&(kind, peer)) {
                // New work adds to the total.
                Some(work) => {
                    Work { total: work.total + left.saturating_sub(work.left), left, ..work }
                }
                None => {
                    self.last_id += 1;
                    let id = self.last_id;
                    Work { id, kind, peer, began: now, ended: None, total: left, left }
                }
            };
            self.open.insert((kind, peer), work);
        }
        for work in before.into_values() {
            if now.0.saturating_sub(work.began.0) > ROUNDS_MIN * round_ms {
                self.ended.push_back(Work { ended: Some(now), left: 0, ..work });
            }
        }
        let excess = self.ended.len().saturating_sub(ENDED_COUNT_MAX);
        self.ended.drain(..excess);
    }

    /// The running and recently finished background tasks, oldest first.
    pub(crate) fn works(&self) -> impl Iterator<Item = Work> {
        self.ended.iter().chain(self.open.values()).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND_MS: u64 = 1000;
    const PEER: Option<NodeId> = Some(NodeId(2));

    fn note_round(works: &mut Works, at: u64, left: &[(WorkKind, u64)]) {
        let all = left.iter().map(|(kind, left)| (*kind, PEER, *left));
        works.note_all(Instant(at * ROUND_MS), ROUND_MS, all);
    }

    #[test]
    fn a_work_counts_what_comes_on_top_and_tells_when_it_will_end() {
        let mut works = Works::default();
        note_round(&mut works, 10, &[(WorkKind::Hints, 100)]);
        note_round(&mut works, 12, &[(WorkKind::Hints, 150)]);
        note_round(&mut works, 15, &[(WorkKind::Hints, 50), (WorkKind::Exchange, 3)]);
        let work = works.open[&(WorkKind::Hints, PEER)];
        assert_eq!((work.id, work.total, work.done(), work.left), (1, 150, 100, 50));
        assert_eq!(work.ends_at(Instant(15 * ROUND_MS)), Some(Instant(17_500)));
        note_round(&mut works, 16, &[(WorkKind::Exchange, 3)]);
        assert_eq!(works.open.len(), 1);
        let ended = works.ended[0];
        assert_eq!((ended.ended, ended.done()), (Some(Instant(16_000)), 150));
        assert_eq!(works.open[&(WorkKind::Exchange, PEER)].ends_at(Instant(17_000)), None);
    }

    #[test]
    fn what_is_over_at_once_is_not_kept_and_only_the_last_are() {
        let mut works = Works::default();
        note_round(&mut works, 1, &[(WorkKind::Exchange, 1)]);
        note_round(&mut works, 2, &[]);
        assert!(works.ended.is_empty());
        for round in 1..=ENDED_COUNT_MAX as u64 + 10 {
            note_round(&mut works, 10 * round, &[(WorkKind::Exchange, 1)]);
            note_round(&mut works, 10 * round + 5, &[]);
        }
        assert_eq!(works.ended.len(), ENDED_COUNT_MAX);
        assert_eq!(works.ended[0].began, Instant(110 * ROUND_MS));
    }
}
