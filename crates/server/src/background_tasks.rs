//! A node's background tasks and recent conflicts, as JSON.

use causality::{HybridTime, Instant};
use http::{Response, text};
use node::{Work, WorkKind};
use replica::Meeting;
use serde_json::{Value, json};

use crate::clock;
use crate::repairing::rate;
use crate::status::Describer;
use crate::tracing::place;

/// Describes running and recently finished tasks, oldest first.
pub(crate) fn list(describer: &Describer) -> Response {
    let (node, now) = (describer.node.borrow(), clock::now());
    let works: Vec<Value> = node.works().map(|work| describe(&work, now)).collect();
    Response::json(200, &json!({ "node": describer.config.me.0, "works": works }))
}

/// Describes where values met others that their writers had not seen, latest first.
pub(crate) fn conflicts(describer: &Describer) -> Response {
    let seen = describer.introspect();
    let last = describer.node.borrow().last_meetings();
    let document = json!({
        "node": describer.config.me.0,
        "met": seen.conflicts,
        "losers_removed": seen.losers_removed,
        "last": last.iter().map(meeting).collect::<Vec<_>>(),
    });
    Response::json(200, &document)
}

fn describe(work: &Work, now: Instant) -> Value {
    let (kind, unit) = match work.kind {
        WorkKind::Fetching => ("fetching", "shards"),
        WorkKind::Exchange => ("exchange", "shards"),
        WorkKind::Hints => ("hints", "operations"),
    };
    let until = work.ended.unwrap_or(now);
    let ends_in_ms = work.ends_at(now).filter(|_| work.ended.is_none());
    json!({
        "id": work.id,
        "kind": kind,
        "peer": work.peer.map(|peer| peer.0),
        "state": if work.ended.is_some() { "done" } else { "running" },
        "began_ms": clock::date(work.began).0,
        "ended_ms": work.ended.map(|ended| clock::date(ended).0),
        "unit": unit,
        "total": work.total,
        "done": work.done(),
        "left": work.left,
        "per_second": rate(work.done(), until.since(work.began).max(1)),
        "ends_in_ms": ends_in_ms.map(|at| at.since(now)),
    })
}

fn meeting(meeting: &Meeting) -> Value {
    let version =
        |(dot, time): &_| json!({ "dot": text::dot(*dot), "time_ms": HybridTime::millis(*time).0 });
    json!({
        "keyspace": format!("db{}", meeting.keyspace.0.saturating_sub(1)),
        "key": text::show(&meeting.key),
        "place": place(&meeting.column),
        "versions": meeting.versions.iter().map(version).collect::<Vec<_>>(),
    })
}
