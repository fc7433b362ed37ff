//! The progress of background tasks, for operators: bootstraps, exchanges and handoffs.
//!
//! Tasks are sampled every round and control nothing. Bound: only the latest finished ones are
//! kept, and none that ended within two rounds, since a busy cluster has many of those.

use std::collections::VecDeque;

use causality::{Instant, NodeId};
use sorted::VecMap;

const ENDED_COUNT_MAX: usize = 64;
const ROUNDS_MIN: u64 = 2;

/// The kind of a background task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TaskKind {
    /// Shards that are fetched from their other owners.
    Fetching,
    /// Shards whose clocks differ from a peer's.
    Exchange,
    /// Operations that a fallback node holds for an owner.
    Hints,
    /// Operations that wait in the log for an owner that is away or far behind.
    Backlog,
}

/// A running or finished background task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackgroundTask {
    /// Its number, from 1 since the node started.
    pub id: u64,
    /// The kind of work.
    pub kind: TaskKind,
    /// The peer concerned; `None` if there are several.
    pub peer: Option<NodeId>,
    /// When it was first seen.
    pub began: Instant,
    /// When it was first seen finished; `None` while it runs.
    pub ended: Option<Instant>,
    /// The total amount of work.
    pub total: u64,
    /// The amount of work left.
    pub left: u64,
}

impl BackgroundTask {
    /// Returns the amount of work done.
    #[must_use]
    pub const fn done(&self) -> u64 {
        self.total - self.left
    }

    /// Estimates when it ends, from its rate so far; `None` before any progress.
    #[must_use]
    pub const fn ends_at(&self, now: Instant) -> Option<Instant> {
        let took_ms = now.since(self.began);
        match (self.ended, self.left.saturating_mul(took_ms).checked_div(self.done())) {
            (Some(ended), _) => Some(ended),
            (None, Some(left_ms)) => Some(now.plus(left_ms)),
            (None, None) => None,
        }
    }
}

/// The running and recently finished tasks.
#[derive(Debug, Default)]
pub(crate) struct BackgroundTasks {
    open: VecMap<(TaskKind, Option<NodeId>), BackgroundTask>,
    /// Oldest first.
    ended: VecDeque<BackgroundTask>,
    last_id: u64,
}

impl BackgroundTasks {
    /// Records how much is left of each task, and ends those that are not listed.
    pub(crate) fn note_all(
        &mut self,
        now: Instant,
        round_ms: u64,
        all: impl Iterator<Item = (TaskKind, Option<NodeId>, u64)>,
    ) {
        let mut before = std::mem::take(&mut self.open);
        for (kind, peer, left) in all.filter(|(_, _, left)| *left > 0) {
            let task = match before.remove(&(kind, peer)) {
                // New work adds to the total.
                Some(task) => BackgroundTask {
                    total: task.total + left.saturating_sub(task.left),
                    left,
                    ..task
                },
                None => {
                    self.last_id += 1;
                    let id = self.last_id;
                    BackgroundTask { id, kind, peer, began: now, ended: None, total: left, left }
                }
            };
            self.open.insert((kind, peer), task);
        }
        for task in before.into_values() {
            if now.since(task.began) > ROUNDS_MIN * round_ms {
                self.ended.push_back(BackgroundTask { ended: Some(now), left: 0, ..task });
            }
        }
        let excess = self.ended.len().saturating_sub(ENDED_COUNT_MAX);
        self.ended.drain(..excess);
    }

    /// The running and recently finished background tasks, oldest first.
    pub(crate) fn tasks(&self) -> impl Iterator<Item = BackgroundTask> {
        self.ended.iter().chain(self.open.values()).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND_MS: u64 = 1000;
    const PEER: Option<NodeId> = Some(NodeId(2));

    fn note_round(tasks: &mut BackgroundTasks, at: u64, left: &[(TaskKind, u64)]) {
        let all = left.iter().map(|(kind, left)| (*kind, PEER, *left));
        tasks.note_all(Instant(at * ROUND_MS), ROUND_MS, all);
    }

    #[test]
    fn a_task_counts_added_work_and_estimates_its_end() {
        let mut tasks = BackgroundTasks::default();
        note_round(&mut tasks, 10, &[(TaskKind::Hints, 100)]);
        note_round(&mut tasks, 12, &[(TaskKind::Hints, 150)]);
        note_round(&mut tasks, 15, &[(TaskKind::Hints, 50), (TaskKind::Exchange, 3)]);
        let task = tasks.open[&(TaskKind::Hints, PEER)];
        assert_eq!((task.id, task.total, task.done(), task.left), (1, 150, 100, 50));
        assert_eq!(task.ends_at(Instant(15 * ROUND_MS)), Some(Instant(17_500)));
        note_round(&mut tasks, 16, &[(TaskKind::Exchange, 3)]);
        assert_eq!(tasks.open.len(), 1);
        let ended = tasks.ended[0];
        assert_eq!((ended.ended, ended.done()), (Some(Instant(16_000)), 150));
        assert_eq!(tasks.open[&(TaskKind::Exchange, PEER)].ends_at(Instant(17_000)), None);
    }

    #[test]
    fn task_history_skips_short_tasks_and_is_bounded() {
        let mut tasks = BackgroundTasks::default();
        note_round(&mut tasks, 1, &[(TaskKind::Exchange, 1)]);
        note_round(&mut tasks, 2, &[]);
        assert!(tasks.ended.is_empty());
        for round in 1..=ENDED_COUNT_MAX as u64 + 10 {
            note_round(&mut tasks, 10 * round, &[(TaskKind::Exchange, 1)]);
            note_round(&mut tasks, 10 * round + 5, &[]);
        }
        assert_eq!(tasks.ended.len(), ENDED_COUNT_MAX);
        assert_eq!(tasks.ended[0].began, Instant(110 * ROUND_MS));
    }
}
