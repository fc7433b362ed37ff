//! The HTTP endpoints that start and describe repairs.

use causality::Instant;
use http::documents::node::{AcceptedLosses, Descent, Progress, Repair, Repairs, State};
use http::{Problem, Response};
use node::{AcceptError, RepairError};
use sorted::VecSet;

use crate::shared::{Shared, checkpoint};

/// Starts a repair, which the node's next turn continues.
pub(crate) fn begin(shared: &Shared, shards: Option<&VecSet<u16>>) -> Response {
    let now = shared.platform.now();
    let begun = shared.node.borrow_mut().begin_repair(now, shards);
    match begun {
        Ok(repair) => {
            shared.inbox.push(node::Event::Woken);
            let at = format!("/v1/repairs/{}", repair.id);
            Response::json(202, &describe(shared, &repair, now)).with("Location", at)
        }
        Err(RepairError::UnderWay(id)) => Problem::repair_under_way(id).response(),
        Err(RepairError::NotOwned(shard)) => Problem::not_owned(shard).response(),
    }
}

/// Accepts the remaining rows of a damaged shard as correct, and persists that as soon as it can.
pub(crate) fn accept(shared: &Shared, shard: u16) -> Response {
    let mut node = shared.node.borrow_mut();
    if node.store_mut().is_in_transaction() {
        return Problem::from(api::CallError::HeldUp).response();
    }
    match node.accept_rows(shared.platform.now(), shard) {
        Ok(versions_left) => {
            // The change is not in the log, so only a checkpoint makes it durable.
            if node.store_mut().has_applied_proposals() {
                // It holds all output of the node until it can be made.
                shared.owes_checkpoint.set(true);
            } else if let Err(error) = checkpoint(&mut node) {
                return Problem::not_damaged(shard, error).response();
            }
            shared.inbox.push(node::Event::Woken);
            Response::json(200, &AcceptedLosses { shard, versions_left })
        }
        Err(AcceptError::NotOwned(shard)) => Problem::not_owned(shard).response(),
        Err(error) => Problem::not_damaged(shard, error).response(),
    }
}

/// Describes one repair.
pub(crate) fn get(shared: &Shared, id: u64) -> Response {
    let found = shared.node.borrow().repairs().find(|repair| repair.id == id);
    match found {
        Some(repair) => Response::json(200, &describe(shared, &repair, shared.platform.now())),
        None => Problem::no_such_repair("this node has no repair with this number").response(),
    }
}

/// Describes the last repairs.
pub(crate) fn list(shared: &Shared) -> Response {
    let (node, now) = (shared.node.borrow(), shared.platform.now());
    let repairs = node.repairs().map(|repair| describe(shared, &repair, now)).collect();
    let last_descent = node.last_descent().map(|it| Descent {
        shard: it.shard,
        peer: it.peer.0,
        leaves: it.leaves.clone(),
    });
    Response::json(200, &Repairs { repairs, last_descent })
}

fn describe(shared: &Shared, repair: &node::Repair, now: Instant) -> Repair {
    let until = repair.ended.unwrap_or(now);
    let took_ms = until.since(repair.began).max(1);
    let ends_in_ms = repair.ends_at(now).map(|ends| ends.since(now));
    Repair {
        id: repair.id,
        node: shared.config.node.me.0,
        progress: progress(shared, repair.began, repair.ended, ends_in_ms),
        is_clean: repair.is_clean(),
        shards_total: repair.shards_total,
        shards_done: repair.shards_done,
        shards_per_second: rate(repair.shards_done, took_ms),
        shards_damaged: repair.damaged,
        shards_unusable: repair.unusable,
        equal: repair.equal,
        different: repair.different,
        restored: repair.restored,
        offered: repair.offered,
        unrepaired: repair.unrepaired,
        skipped: repair.skipped,
        bytes: repair.bytes,
    }
}

pub(crate) fn progress(
    shared: &Shared,
    began: Instant,
    ended: Option<Instant>,
    ends_in_ms: Option<u64>,
) -> Progress {
    Progress {
        state: if ended.is_some() { State::Done } else { State::Running },
        began_ms: shared.platform.date(began).0,
        ended_ms: ended.map(|ended| shared.platform.date(ended).0),
        ends_in_ms,
    }
}

/// The rate per second, rounded to one decimal.
#[expect(clippy::cast_precision_loss, reason = "a rate that people read")]
pub(crate) fn rate(count: u64, took_ms: u64) -> f64 {
    (count as f64 * 10_000.0 / took_ms as f64).round() / 10.0
}
