//! A node's background tasks and recent conflicts, as JSON.

use causality::{HybridTime, Instant};
use http::{Response, text};
use node::{BackgroundTask, TaskKind};
use replica::Conflict;
use serde_json::{Value, json};

use crate::admin::trace::place;
use crate::clock;
use crate::http::repairs::rate;
use crate::shared::Shared;

/// Describes running and recently finished tasks, oldest first.
pub(crate) fn list(shared: &Shared) -> Response {
    let (node, now) = (shared.node.borrow(), clock::now());
    let tasks: Vec<Value> = node.tasks().map(|task| describe(&task, now)).collect();
    Response::json(200, &json!({ "node": shared.config.me.0, "tasks": tasks }))
}

/// Describes the recent conflicts of concurrent writes, latest first.
pub(crate) fn conflicts(shared: &Shared) -> Response {
    let seen = shared.introspect();
    let last = shared.node.borrow().last_conflicts();
    let document = json!({
        "node": shared.config.me.0,
        "met": seen.conflicts,
        "losers_removed": seen.losers_removed,
        "last": last.iter().map(conflict).collect::<Vec<_>>(),
    });
    Response::json(200, &document)
}

fn describe(task: &BackgroundTask, now: Instant) -> Value {
    let (kind, unit) = match task.kind {
        TaskKind::Fetching => ("fetching", "shards"),
        TaskKind::Exchange => ("exchange", "shards"),
        TaskKind::Hints => ("hints", "operations"),
    };
    let until = task.ended.unwrap_or(now);
    let ends_in_ms = task.ends_at(now).filter(|_| task.ended.is_none());
    json!({
        "id": task.id,
        "kind": kind,
        "peer": task.peer.map(|peer| peer.0),
        "state": if task.ended.is_some() { "done" } else { "running" },
        "began_ms": clock::date(task.began).0,
        "ended_ms": task.ended.map(|ended| clock::date(ended).0),
        "unit": unit,
        "total": task.total,
        "done": task.done(),
        "left": task.left,
        "per_second": rate(task.done(), until.since(task.began).max(1)),
        "ends_in_ms": ends_in_ms.map(|at| at.since(now)),
    })
}

fn conflict(conflict: &Conflict) -> Value {
    let version =
        |(dot, time): &_| json!({ "dot": text::dot(*dot), "time_ms": HybridTime::millis(*time).0 });
    json!({
        "keyspace": format!("db{}", conflict.keyspace.0.saturating_sub(1)),
        "key": text::show(&conflict.key),
        "place": place(&conflict.column),
        "versions": conflict.versions.iter().map(version).collect::<Vec<_>>(),
    })
}
