//! The probes: whether the node lives, is ready, and takes writes.

use std::time::Duration;

use api::Keyspaces;
use http::documents::node::Verdict::{self, Pass, Warn};
use http::documents::node::{Check, Health};
use http::{Problem, Response};
use node::{ClockAgreement, ClockStatus};

use crate::shared::Shared;

/// Passes whenever the node can respond.
pub(super) fn live() -> Response {
    Response::json(200, &Health { status: Pass, checks: Vec::new() })
}

/// Passes when the node has caught up, so that another one may be taken down. Unreachable peers and
/// a nearly full disk are only warnings: the node still serves, and the affected calls fail
/// individually.
pub(super) fn ready(shared: &Shared, is_closing: bool) -> Response {
    if is_closing {
        return Problem::not_ready("the node is about to stop").response();
    }
    if let Some(ms) = shared.hung_flush_ms() {
        return Problem::not_ready(&format!("a flush of the log has hung for {ms} ms")).response();
    }
    let lag_max_ms = shared.config.ready_lag_max_ms;
    let behind = match shared.node.borrow().check_ready(shared.platform.now(), lag_max_ms) {
        Ok(behind) => behind,
        Err(error) => return Problem::not_ready(&error.to_string()).response(),
    };
    if !shared.metadata.is_loaded() {
        return Problem::not_ready("the node is fetching users and settings from its peers")
            .response();
    }
    let peers = shared.peer_reports();
    let (up, all) = (peers.iter().filter(|peer| peer.link == "up").count(), peers.len());
    let links = if up == all { Pass } else { Warn };
    let (disk, space) = disk(shared);
    let (time, clocks) = time(shared.node.borrow().clock_status());
    let diagnosis = shared.diagnose();
    let cluster = if diagnosis.problems.is_empty() { Pass } else { Warn };
    let status = if [links, disk, time, cluster] == [Pass; 4] { Pass } else { Warn };
    // Probes need no login, so they tell no more than a stranger may know.
    let is_open = shared.metadata.accounts.guard().anonymous_user().is_some();
    let check = |name, status, detail| Check {
        name,
        status,
        detail: if is_open { detail } else { String::new() },
    };
    let shards = format!("{} shards are open", shared.node.borrow().status().shard_count);
    let checks = vec![
        check("store", Pass, shards),
        check("disk", disk, space),
        check("clock", time, clocks),
        check("links", links, format!("{up} of {all} peers are linked")),
        check("lag", Pass, format!("at most {} ms behind reachable peers", behind.0)),
        check("cluster", cluster, diagnosis.headline),
    ];
    Response::json(200, &Health { status, checks })
}

/// Passes when the node is ready, and can write to at least one of some keyspaces.
pub(crate) fn serving(shared: &Shared, is_closing: bool, keyspaces: Keyspaces) -> Response {
    let unwritable = shared.hub.outage().unwritable;
    if keyspaces.iter().all(|keyspace| unwritable.contains(keyspace)) {
        return Problem::not_ready("the node has been unable to write for several seconds")
            .response();
    }
    ready(shared, is_closing)
}

/// Checks that the wall clock agrees with the majority, and that cluster time is certain.
fn time(status: ClockStatus) -> (Verdict, String) {
    let ClockStatus { agreement, ahead_ms, is_certain } = status;
    let seconds = Duration::from_millis(ahead_ms.unsigned_abs());
    let detail = match agreement {
        ClockAgreement::Wrong { .. } if ahead_ms > 0 => {
            format!("{seconds:?} ahead of most members")
        }
        ClockAgreement::Wrong { .. } => format!("{seconds:?} behind most members"),
        ClockAgreement::NoMajority => "no majority of the members agrees on the time".to_owned(),
        ClockAgreement::Unknown => "too few members are reachable to compare clocks".to_owned(),
        ClockAgreement::Right if !is_certain => {
            "cluster time is not confirmed yet: expired data is not removed".to_owned()
        }
        ClockAgreement::Right => "agrees with most members".to_owned(),
    };
    (if agreement == ClockAgreement::Right && is_certain { Pass } else { Warn }, detail)
}

/// Whether there is space for ordinary writes.
fn disk(shared: &Shared) -> (Verdict, String) {
    let (free, least) = (shared.usage().disk_free_bytes, shared.config.disk_free_min);
    if free < least {
        return (Warn, format!("{free} bytes are free, fewer than {least}: writes are refused"));
    }
    (Pass, format!("{free} bytes are free"))
}
