//! A node's background tasks and recent conflicts, as JSON.

use api::KeyType;
use causality::{HybridTime, Instant};
use cells::Family;
use http::documents::node::{
    Conflict, ConflictingVersion, Conflicts, Task, TaskKind, TaskUnit, Tasks,
};
use http::{Response, text};
use node::BackgroundTask;

use crate::admin::trace::{element, place};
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

/// Describes the recent conflicts of concurrent writes, latest first.
pub(crate) fn conflicts(shared: &Shared) -> Response {
    let seen = shared.introspect();
    let last = shared.node.borrow().last_conflicts();
    let document = Conflicts {
        node: shared.config.node.me.0,
        met: seen.conflicts,
        losers_removed: seen.losers_removed,
        last: last.iter().map(conflict).collect(),
    };
    Response::json(200, &document)
}

fn describe(shared: &Shared, task: &BackgroundTask, now: Instant) -> Task {
    let (kind, unit) = match task.kind {
        node::TaskKind::Fetching => (TaskKind::Fetching, TaskUnit::Shards),
        node::TaskKind::Exchange => (TaskKind::Exchange, TaskUnit::Shards),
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

fn conflict(conflict: &replica::Conflict) -> Conflict {
    let version = |(dot, time): &(_, HybridTime)| ConflictingVersion {
        dot: text::dot(*dot),
        time_ms: time.millis().0,
    };
    let kind = match Family::of_column(&conflict.column) {
        Some(Family::MapField) => KeyType::Hash,
        Some(Family::ZsetMember) => KeyType::Zset,
        Some(Family::JsonRoot | Family::JsonValue) => KeyType::Json,
        _ => KeyType::String,
    };
    Conflict {
        keyspace: format!("db{}", conflict.keyspace.0.saturating_sub(1)),
        key: conflict.key.clone().into(),
        place: place(&conflict.column),
        r#type: kind.name(),
        element: element(&conflict.column).map(|name| name.to_vec().into()),
        versions: conflict.versions.iter().map(version).collect(),
    }
}
