//! Plans a read: which owners to ask, and whether for the call's keys or the whole shard.
//!
//! A call waits only for what is missing on its keys. The owners name those operations, and a
//! stream brings them with their causes.
//!
//! No more owners are asked than the level needs, the nearest first. When one of them exceeds its
//! 99th percentile, or cannot answer, the others are asked as well: at once for a few percent of
//! calls, and for the others once that owner has been silent for a quarter of the request timeout.
//!
//! An owner that has the same versions of a key sends nothing. If other versions arrive here before
//! the call runs, that owner may have superseded them long ago, so it is asked again, this time for
//! every missing operation.
//!
//! A call fetches the whole shard if it scans the shard, or if its session has seen operations that
//! the replica may lack. Otherwise the session would treat the shard as caught up, and its next
//! read of another key could miss what it has seen.

use api::{Call, Operation};
use causality::NodeId;
use cells::KeyAddress;
use replica::Replica;
use smallvec::SmallVec;
use sorted::VecSet;
use wire::{Repair, RequestId};

use super::Calls;
use super::call::{ReadPlan, Scope};
use crate::cluster::levels::{Nodes, Owner, Requirement};
use crate::cluster::liveness::Liveness;
use crate::config::ReadRepair;
use crate::context::Context;
use crate::fetch::{Fetch, fetch_keys, fetch_shard};

/// The most keys requested individually; a batch with more fetches the whole shard.
pub(crate) const KEYS_MAX: usize = 64;

/// The hedge delay for an owner without latency samples.
const UNKNOWN_MS: u64 = 20;

/// The request timeout divided by this is the longest hedge delay, and how long one is postponed.
const LAST_RESORT_PART: u64 = 4;

impl Calls {
    /// Asks an owner for what a call needs, if the call still waits.
    pub(crate) fn request_read(&self, cx: &mut Context, fetch: Fetch) {
        let Some(read) = self.reading(fetch.request) else { return };
        let Some(replica) = cx.replicas.get(fetch.shard) else { return };
        let Some(keys) = keys_of(read.call).filter(|_| read.scope == Scope::Keys) else {
            return fetch_shard(cx, fetch);
        };
        let keys = if read.is_exact { Replica::key_names(keys) } else { replica.key_sums(keys) };
        let repair = repair(cx);
        fetch_keys(cx, fetch, keys, repair, read.deadline);
    }

    /// Chooses the owners to ask first: the nearest healthy ones, and no more than needed. A
    /// session that is behind asks all: any of them may have what it has seen.
    pub(crate) fn plan_read(
        &self,
        cx: &Context,
        shard: u16,
        scope: Scope,
        requirement: &Requirement,
    ) -> ReadPlan {
        let asked_at = cx.steady_time();
        let owners = cx.topology.owners(shard);
        let reachable = |owner: &&Owner| owner.node != cx.config.me && cx.is_reachable(owner.node);
        let mut reserve: SmallVec<Owner, 6> = owners.iter().filter(reachable).copied().collect();
        let turn = usize::try_from(cx.next_request % (reserve.len().max(1) as u64));
        reserve.rotate_left(turn.expect("less than a length"));
        if scope == Scope::Shard {
            let asked = reserve.into_iter().map(|owner| owner.node).collect();
            return ReadPlan { asked, asked_at, ..ReadPlan::default() };
        }
        let latencies = &self.latencies;
        let ranked = reserve.into_iter().map(|owner| {
            let is_up = cx.liveness(owner.node) == Liveness::Up;
            ((!is_up, !owner.is_local, latencies.median_bits(owner.node) / 2), owner.node)
        });
        let mut ranked: SmallVec<_, 6> = ranked.collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        let mut asked = Nodes::new();
        let is_enough = |asked: &[NodeId]| {
            requirement.can_be_met(|node| {
                (node == cx.config.me || asked.contains(&node))
                    && cx.is_witness(node, shard, requirement.level())
            })
        };
        for (_, node) in &ranked {
            if !is_enough(&asked) {
                asked.push(*node);
            }
        }
        // Drop the owners that the level does not need. The last one added is always needed.
        for at in (0..asked.len().saturating_sub(1)).rev() {
            let mut without = asked.clone();
            without.remove(at);
            if is_enough(&without) {
                asked = without;
            }
        }
        let reserve = ranked.into_iter().map(|(_, node)| node);
        let reserve: Nodes = reserve.filter(|node| !asked.contains(node)).collect();
        let slowest = asked.iter().map(|node| latencies.p99_ms(*node).unwrap_or(UNKNOWN_MS)).max();
        let timeout_ms = slowest.unwrap_or(0).min(last_resort_ms(cx));
        let hedge_at = (!reserve.is_empty()).then(|| cx.now.plus(timeout_ms));
        let first_count = asked.len();
        ReadPlan { asked, first_count, asked_at, reserve, hedge_at, ..ReadPlan::default() }
    }

    /// Asks the owners that a call has not asked yet.
    pub(crate) fn request_from_reserve(&mut self, cx: &mut Context, request: RequestId) {
        let Some((shard, reserve)) = self.take_reserve(request) else { return };
        for node in reserve {
            self.request_read(cx, Fetch::new(node, shard, request));
        }
    }

    /// Hedges the reads whose first owners are slower than usual.
    pub(crate) fn hedge_reads(&mut self, cx: &mut Context) {
        let wait_ms = last_resort_ms(cx);
        while let Some((due, request)) = self.next_hedge().filter(|(due, _)| *due <= cx.now) {
            if self.budget.take() || !self.postpone_hedge(request, due, cx.steady_time(), wait_ms) {
                marks::hit!(read_hedged);
                self.request_from_reserve(cx, request);
            }
        }
    }

    /// Asks further owners for the reads that wait for an unreachable one.
    pub(crate) fn retry_reads_without(&mut self, cx: &mut Context, gone: NodeId) {
        for request in self.asking(gone) {
            self.request_from_reserve(cx, request);
        }
    }
}

/// Decides whether a call fetches its keys or the whole shard.
pub(crate) fn scope_of(call: &Call, is_session_ahead: bool) -> Scope {
    if is_session_ahead {
        marks::hit!(read_widened_to_shard);
        return Scope::Shard;
    }
    if keys_of(call).is_some() { Scope::Keys } else { Scope::Shard }
}

/// The local hash of the tree leaves that hold a call's keys.
pub(crate) fn leaf_hash(cx: &Context, shard: u16, call: &Call) -> u128 {
    let found = cx.replicas.get(shard).zip(keys_of(call));
    found.map_or(0, |(replica, keys)| replica.leaf_hash(keys))
}

/// For how long an owner may be silent; then all owners are asked, regardless of the hedge budget.
pub(crate) const fn last_resort_ms(cx: &Context) -> u64 {
    cx.config.request_timeout_ms / LAST_RESORT_PART
}

/// The read repair that this node's reads request of stale owners.
const fn repair(cx: &Context) -> Repair {
    match cx.config.coordination.read_repair {
        ReadRepair::Blocking => Repair::First,
        ReadRepair::Background => Repair::Later,
        ReadRepair::Off => Repair::No,
    }
}

/// A call's distinct keys; `None` if it needs the whole shard.
pub(crate) fn keys_of(call: &Call) -> Option<SmallVec<KeyAddress<'_>, 1>> {
    match &call.operation {
        Operation::OnShard { .. } => None,
        // Its receipt is another key of the shard.
        Operation::Batch(batch) if batch.idempotency_key.is_some() => None,
        Operation::Batch(batch) => {
            let checks = batch.checks.iter().map(|of| (of.keyspace, &of.key));
            let parts = batch.parts.iter().map(|of| (of.keyspace, &of.key));
            let named = checks.chain(parts).filter(|(_, key)| !key.is_empty());
            let keys: VecSet<KeyAddress<'_>> =
                named.map(|(keyspace, key)| KeyAddress { keyspace, key }).collect();
            (keys.len() <= KEYS_MAX).then(|| keys.into_iter().collect())
        }
        _ => Some(SmallVec::inline([call.address()])),
    }
}
