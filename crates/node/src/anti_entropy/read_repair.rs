//! Read repair: an owner that a read finds stale fetches what it lacks of the keys read.
//!
//! A key request carries the requester's clock and its hash sums around the keys. From these the
//! receiver sees whether it may be stale itself, and if so requests the keys in turn. What either
//! lacks comes with its causes, in the order of the other's log. Repairing before responding makes
//! quorum reads monotonic: a quorum has what one read returned, so the next read finds it through
//! any owner.
//!
//! A sample of single-owner reads also triggers a repair, in the background. It measures how
//! many of them are stale: those that lacked a write which some owner had by then. A read is fresh
//! only if every owner says so.

use std::collections::BTreeMap;

use causality::{HybridTime, Instant, NodeId};
use cells::KeyAddress;
use wire::shard::{KeySum, OpsRequest, OpsResponse};
use wire::{Repair, RequestId};

use super::Rpc;
use super::exchange::Exchange;
use super::snapshot_sync::SnapshotSyncs;
use crate::cluster::incarnations::detect_rollback;
use crate::context::Context;
use crate::effect::{Effect, SampledRead};
use crate::event::KeyOf;
use crate::fetch::{Fetch, Fetched, fetch_keys};
use crate::ledger::sample::{Question, Sample};
use crate::ledger::tracking::note_covered;

/// The most concurrent repairs; the rest is left to the exchange.
const REPAIRS_MAX: usize = 1_024;

/// The limit for repairs that a read waits for; further reads get no answer from this owner.
const BLOCKING_REPAIRS_MAX: usize = 16_384;

/// Statistics of read repair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairCounts {
    /// Single-owner reads that started a background comparison.
    pub sampled: u64,
    /// How often a peer's read suggested that this replica was stale.
    pub behind: u64,
    /// Operations that repairs have fetched.
    pub moved: u64,
}

/// The repairs under way.
#[derive(Debug, Default)]
pub(crate) struct ReadRepairs {
    open: BTreeMap<RequestId, OpenRepair>,
    /// Failed fetches of blocking repairs, to be retried.
    failed: Vec<Fetch>,
    pub(crate) counts: RepairCounts,
}

/// Keys that are being compared with other owners. No local call waits for it.
#[derive(Debug)]
struct OpenRepair {
    keys: Vec<KeyOf>,
    repair: Repair,
    /// How many peers have not answered yet.
    left: usize,
    deadline: Instant,
    /// The answer to a peer that waits for this repair.
    owed: Option<(Rpc, OpsResponse)>,
    sample: Option<Sample>,
}

/// A peer's request for some keys.
#[derive(Clone, Copy)]
pub(crate) struct KeyRequest<'a> {
    pub(crate) repair: Repair,
    pub(crate) timeout_ms: u64,
    pub(crate) keys: &'a [KeySum],
    pub(crate) query: &'a OpsRequest,
}

impl ReadRepairs {
    pub(crate) fn is_open(&self, request: RequestId) -> bool {
        self.open.contains_key(&request)
    }

    /// Whether a request belongs to a repair for which no read waits.
    pub(super) fn is_in_background(&self, request: RequestId) -> bool {
        self.open.get(&request).is_some_and(|open| open.owed.is_none())
    }

    /// Drops the repairs that have timed out.
    pub(crate) fn time_out(&mut self, cx: &mut Context) {
        let now = cx.now;
        let ended = self.open.extract_if(.., |_, open| open.deadline <= now);
        ended.filter_map(|(_, open)| open.sample).for_each(|sample| sample.end(cx));
    }

    /// Answers a peer whose read waits for some keys.
    pub(crate) fn on_key_ops_request(
        &mut self,
        cx: &mut Context,
        exchange: &mut Exchange,
        rpc: Rpc,
        asked: KeyRequest<'_>,
    ) {
        let Rpc { peer: from, shard, .. } = rpc;
        let KeyRequest { keys, query, .. } = asked;
        let Some(timeout_ms) = cx.time_left(asked.timeout_ms) else { return };
        // A read must not count an owner that is still bootstrapping.
        if cx.transfers.is_bootstrapping(shard.0) {
            return;
        }
        detect_rollback(cx, from, shard.0, &query.applied);
        note_covered(cx, from, shard.0, &query.applied);
        // Finding a key's operations would read the peer's whole backlog from the log.
        if exchange.offers_snapshot(cx, from, shard.0, query) {
            return rpc.send_ops(cx, OpsResponse::SnapshotOffered);
        }
        let Some(replica) = cx.replicas.get_mut(shard.0) else { return };
        let Ok(response) = replica.serve_key_dots(&mut cx.store, query, keys) else { return };
        let has_ops = matches!(response, OpsResponse::Dots { .. });
        let is_behind = has_ops && asked.repair != Repair::No && replica.is_behind(query, keys);
        let is_first = asked.repair == Repair::First;
        if !is_behind || !is_first && self.open.len() >= REPAIRS_MAX {
            return rpc.send_ops(cx, response);
        }
        if self.open.len() >= BLOCKING_REPAIRS_MAX {
            return;
        }
        self.counts.behind += 1;
        let owed = if is_first {
            marks::hit!(repaired_before_answering);
            Some((rpc, response))
        } else {
            rpc.send_ops(cx, response);
            None
        };
        let deadline = cx.now.plus(timeout_ms.min(cx.config.request_timeout_ms));
        let keys = keys.iter().map(|key| (key.keyspace, key.key.to_vec())).collect();
        let open = OpenRepair { keys, repair: Repair::No, left: 1, deadline, owed, sample: None };
        self.open_repair(cx, shard.0, &[from], open);
    }

    /// Retries the failed fetches of blocking repairs, except in shards with a snapshot sync.
    pub(crate) fn retry(&mut self, cx: &mut Context, snapshot_syncs: &SnapshotSyncs) {
        self.failed.retain(|fetch| self.open.contains_key(&fetch.request));
        let due: Vec<Fetch> =
            self.failed.extract_if(.., |fetch| !snapshot_syncs.has(fetch.shard)).collect();
        due.into_iter().for_each(|fetch| self.request_repair(cx, fetch));
    }

    fn open_repair(&mut self, cx: &mut Context, shard: u16, peers: &[NodeId], open: OpenRepair) {
        let request = cx.new_request();
        self.open.insert(request, open);
        for peer in peers {
            self.request_repair(cx, Fetch::new(*peer, shard, request));
        }
    }

    fn request_repair(&self, cx: &mut Context, fetch: Fetch) {
        let Some(open) = self.open.get(&fetch.request) else { return };
        let Some(replica) = cx.replicas.get(fetch.shard) else { return };
        let keys = open.keys.iter().map(|(keyspace, key)| KeyAddress { keyspace: *keyspace, key });
        let mut keys = replica.key_sums(keys);
        if let ([only], Some(sample)) = (&mut keys[..], &open.sample) {
            only.read.clone_from(&sample.elements);
        }
        fetch_keys(cx, fetch, keys, open.repair, open.deadline);
    }

    /// Notes what an owner says that a sampled read has missed. It counts when all have answered.
    pub(crate) fn note_answer(
        &mut self,
        cx: &mut Context,
        (peer, request): (NodeId, RequestId),
        response: &OpsResponse,
    ) {
        let Some(OpenRepair { sample: open @ Some(_), .. }) = self.open.get_mut(&request) else {
            return;
        };
        let Some(sample) = open else { return };
        let oldest = match response {
            OpsResponse::Dots { dots, oldest, .. } if dots.is_empty() || oldest.is_some() => {
                *oldest
            }
            OpsResponse::SealedNeeded => return,
            _ => {
                sample.unsure.push(peer);
                None
            }
        };
        // Later writes were made while the question was on its way.
        let missed = oldest.map(HybridTime::millis).filter(|time| *time <= sample.read_at);
        sample.missed = sample.missed.into_iter().chain(missed).min();
        sample.silent.retain(|owner| *owner != peer);
        if let Some(sample) = open.take_if(|it| it.silent.is_empty() && !it.awaits_repair()) {
            sample.end(cx);
        }
    }

    /// Resumes a repair when a peer's answer has brought `count` operations.
    pub(crate) fn on_fetched(
        &mut self,
        cx: &mut Context,
        fetch: Fetch,
        fetched: Fetched,
        count: u64,
    ) {
        self.counts.moved += count;
        if fetched == Fetched::Partly {
            return self.request_repair(cx, fetch);
        }
        let request = fetch.request;
        let Some(open) = self.open.get_mut(&request) else { return };
        if open.owed.is_some() && !matches!(fetched, Fetched::Completely { .. }) {
            // This replica still lacks data that the read would return, so it must not answer yet.
            return self.failed.push(fetch);
        }
        if let Some(sample) = &mut open.sample
            && !matches!(fetched, Fetched::Completely { .. })
        {
            sample.question = None;
        }
        open.left -= 1;
        if open.left > 0 {
            return;
        }
        let open = self.open.remove(&request).expect("it was found just now");
        match open.sample {
            Some(sample) if sample.awaits_repair() => cx.emit(Effect::ReadRepaired(sample.into())),
            Some(sample) => sample.end(cx),
            None => {}
        }
        if let Some((rpc, response)) = open.owed {
            rpc.send_ops(cx, response);
        }
    }

    /// Compares what was read with all other owners, in the background.
    pub(crate) fn compare(
        &mut self,
        cx: &mut Context,
        SampledRead { shard, keys, elements, .. }: SampledRead,
        question: Option<Question>,
    ) {
        let silent = Vec::from_iter(cx.topology.other_readers(shard));
        let asked = Vec::from_iter(silent.iter().copied().filter(|node| cx.is_reachable(*node)));
        let sample = Sample {
            shard,
            elements,
            question,
            read_at: cx.time(),
            silent,
            unsure: Vec::new(),
            missed: None,
        };
        if asked.is_empty() || self.open.len() >= REPAIRS_MAX {
            return sample.end(cx);
        }
        self.counts.sampled += 1;
        let open = OpenRepair {
            keys,
            repair: Repair::Later,
            left: asked.len(),
            deadline: cx.deadline(),
            owed: None,
            sample: Some(sample),
        };
        self.open_repair(cx, shard, &asked, open);
    }
}
