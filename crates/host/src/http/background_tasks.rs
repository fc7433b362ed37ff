//! A node's background tasks, as JSON.

use causality::Instant;
use http::Response;
use http::documents::node::{Task, TaskKind, TaskUnit, Tasks};
use node::BackgroundTask;

use crate::http::repairs::{progress, rate};
use crate::shared::Shared;

/// Describes running and recently finished tasks, oldest first.
pub(crate) fn list(shared: &Shared) -> Response {
    let (node, now) = (shared.node.borrow(), shared.platform.now());
    let tasks = node.tasks().map(|task| describe(shared, &task, now)).collect();
    Response::json(
        200,
        &Tasks { node: shared.config.node.me.0, tasks, fetching: shared.fetching() },
    )
}

fn describe(shared: &Shared, task: &BackgroundTask, now: Instant) -> Task {
    let (kind, unit) = match task.kind {
        node::TaskKind::Fetching => (TaskKind::Fetching, TaskUnit::Shards),
        node::TaskKind::Exchange => (TaskKind::Exchange, TaskUnit::Shards),
        node::TaskKind::Backlog => (TaskKind::Backlog, TaskUnit::Operations),
        node::TaskKind::Hints => (TaskKind::Hints, TaskUnit::Operations),
    };
    let until = task.ended.unwrap_or(now);
    let ends = task.ends_at(now).filter(|_| task.ended.is_none());
    Task {
        id: task.id,
        kind,
        peer: task.peer.map(|peer| peer.0),
        progress: progress(shared, task.began, task.ended, ends.map(|at| at.since(now))),
        unit,
        total: task.total,
        done: task.done(),
        left: task.left,
        per_second: rate(task.done(), until.since(task.began).max(1)),
    }
}
