//! Chooses the owner to forward a call to: the nearest that seems able to answer.
//!
//! Local levels go only to owners in this datacenter, if it has any. An owner with an overdue call
//! ranks lower, long before gossip suspects it. One that usually takes more than twice as long as
//! the fastest at the same distance ranks after the faster ones. Equally good owners take turns.

use api::{Call, Level};
use causality::NodeId;

use super::Forwards;
use crate::calls::Calls;
use crate::calls::call::IncomingCall;
use crate::cluster::levels::Owner;
use crate::cluster::liveness::Liveness;
use crate::context::Context;
use crate::ledger::histogram::Micros;

/// After how long without an answer the next calls are forwarded to other owners.
const SILENT_AFTER_MS: u64 = 50;

/// Ranks owners; the lowest is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Preference {
    liveness: Liveness,
    distance: u8,
    is_silent: bool,
    is_slow: bool,
    /// The bit length of its number of pending calls.
    load: u8,
    turn: u64,
}

impl Forwards {
    /// The best owner that has not been tried.
    pub(crate) fn next_owner(
        &self,
        cx: &Context,
        calls: &Calls,
        incoming: &IncomingCall,
        tried: &[NodeId],
    ) -> Option<NodeId> {
        let owners = cx.topology.owners(incoming.shard);
        let is_local = matches!(level_of(&incoming.call), Level::LocalOne | Level::LocalQuorum)
            && owners.iter().any(|owner| owner.is_local);
        let candidates = (0u64..).zip(owners.iter()).filter(|(_, owner)| {
            owner.node != cx.config.me
                && cx.is_reachable(owner.node)
                && !tried.contains(&owner.node)
                && (owner.is_local || !is_local)
        });
        let candidates: Vec<(u64, &Owner)> = candidates.collect();
        let latency = |owner: &Owner| self.latencies.median_bits(owner.node);
        let fastest = |is_local: bool| {
            let peers = candidates.iter().filter(|(_, owner)| owner.is_local == is_local);
            peers.map(|(_, owner)| latency(owner)).filter(|bits| *bits > 0).min().unwrap_or(0)
        };
        let (fastest_near, fastest_far) = (fastest(true), fastest(false));
        let count = owners.len() as u64;
        let preferred = candidates.iter().min_by_key(|(at, owner)| Preference {
            liveness: cx.liveness(owner.node),
            distance: u8::from(!owner.is_local),
            is_silent: is_silent(calls, owner.node, cx.steady_time()),
            is_slow: latency(owner) > 1 + if owner.is_local { fastest_near } else { fastest_far },
            load: cx.load(owner.node).unwrap_or(0),
            turn: (at + cx.next_request) % count,
        });
        preferred.map(|(_, owner)| owner.node)
    }
}

/// Returns the level that decides which owners may run a call.
pub(crate) fn level_of(call: &Call) -> Level {
    if call.operation.is_write() { call.write } else { call.read }
}

/// Whether an owner has left a call unanswered for longer than `SILENT_AFTER_MS`.
fn is_silent(calls: &Calls, owner: NodeId, now: Micros) -> bool {
    let oldest = calls.sent_to(owner).next().and_then(|request| calls.forwarded().get(request));
    let attempt =
        oldest.and_then(|forwarded| forwarded.attempts.iter().find(|(to, _)| *to == owner));
    attempt.is_some_and(|(_, sent)| now.since(*sent) > SILENT_AFTER_MS * 1_000)
}
