//! Anti-entropy: repairs what replication has missed.
//!
//! The [`exchange`] compares clocks every round, [`read_repair`] the keys that are read, and
//! [`verification`] the rows themselves. What is missing comes by a stream of a peer's log.
//! A replica that is too far behind takes a snapshot ([`snapshot_sync`]).

pub(crate) mod exchange;
pub(crate) mod read_repair;
pub(crate) mod snapshot_sync;
pub(crate) mod verification;

use causality::{Clock, Instant, Millis, NodeId};
use wire::shard::OpsResponse;
use wire::{Message, RequestId, ShardId};

use crate::cluster::retired::learn_sealed;
use crate::context::Context;
use crate::effect::Effect;
use crate::fetch::{Fetch, Fetched, UNAWAITED, is_here};
use crate::mutation::Mutation;
use exchange::{Exchange, on_root_digest};
use read_repair::{KeyRequest, ReadRepairs};
use snapshot_sync::SnapshotSyncs;
use verification::Verification;
use verification::answering::on_tree_request;

/// A neighbour that catches up from afar says so in every round. It is believed for this many.
const BELIEVED_ROUNDS_COUNT: u64 = 6;

/// For how long the exchange leaves what it finds missing from afar to a stream, or to a neighbour.
/// A repair of writes that are only queued on a busy link would make that queue longer.
const STREAMED_MS: u64 = 2_000;

/// By how much the answer to a fetch may overtake the stream that brings what it names.
const OVERTAKEN_MS: u64 = 20;

/// The comparisons and repairs under way.
#[derive(Debug, Default)]
pub(crate) struct AntiEntropy {
    pub(crate) exchange: Exchange,
    pub(crate) repairs: ReadRepairs,
    pub(crate) snapshot_syncs: SnapshotSyncs,
    pub(crate) verification: Verification,
}

/// Identifies one request between this node and a peer, and its response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rpc {
    peer: NodeId,
    shard: ShardId,
    request: RequestId,
}

impl Rpc {
    /// Answers a request for operations.
    fn send_ops(self, cx: &mut Context, response: OpsResponse) {
        let Self { peer, shard, request } = self;
        cx.send(peer, Message::OpsResponse { shard, request, response });
    }
}

impl AntiEntropy {
    /// Compares clocks with every peer, and cleans up finished and timed-out work.
    pub(crate) fn begin_round(&mut self, cx: &mut Context) {
        self.repairs.time_out(cx);
        exchange::begin_exchange(cx);
        self.snapshot_syncs.retry_or_time_out(cx);
        self.repairs.retry(cx, &self.snapshot_syncs);
    }

    /// Handles a message of the exchange, of read repair, of verification or of a snapshot sync.
    pub(crate) fn receive(&mut self, cx: &mut Context, from: NodeId, message: Message) {
        let Self { exchange, repairs, snapshot_syncs, verification, .. } = self;
        let rpc = |shard, request| Rpc { peer: from, shard, request };
        match message {
            Message::RootDigest { now: at, root, is_ordered } => {
                on_root_digest(cx, from, at, root, is_ordered);
            }
            Message::ShardDigests { now: at, shards } => {
                exchange.on_shard_digests(cx, snapshot_syncs, from, at, &shards);
            }
            Message::OpsRequest { shard, request, query } => {
                exchange.on_ops_request(cx, rpc(shard, request), &query);
            }
            Message::KeyOpsRequest { shard, request, repair, timeout_ms, keys, query } => {
                let (keys, query) = (&keys[..], &query);
                let asked = KeyRequest { repair, timeout_ms, keys, query };
                repairs.on_key_ops_request(cx, exchange, rpc(shard, request), asked);
            }
            Message::Summary { shard, request, summary } => {
                verification.on_summary(cx, snapshot_syncs, rpc(shard, request), &summary);
            }
            Message::SummaryResponse { shard, request, comparison } => {
                verification.on_summary_response(cx, rpc(shard, request), comparison);
            }
            Message::VersionList { shard, request, list } => {
                verification.on_version_list(cx, rpc(shard, request), &list);
            }
            Message::ReinstateRequest { shard, request, versions } => {
                verification.on_reinstate_request(cx, rpc(shard, request), &versions);
            }
            Message::Reinstate { shard, reinstate, .. } => {
                verification.on_reinstate(cx, from, shard.0, &reinstate);
            }
            Message::TreeRequest { shard, request, query } => {
                on_tree_request(cx, rpc(shard, request), &query);
            }
            Message::TreeResponse { shard, request, response } => {
                verification.on_tree_response(cx, rpc(shard, request), &response);
            }
            Message::CellsRequest { shard, request, query } => {
                verification.on_version_list_request(cx, rpc(shard, request), query);
            }
            other => snapshot_syncs.receive(cx, from, other),
        }
    }

    /// Has the dots fetched that a peer has named. Returns the result, unless that must wait.
    fn fetch_dots(
        &mut self,
        cx: &mut Context,
        fetch: Fetch,
        (dots, horizon): (Clock, Millis),
    ) -> Option<Fetched> {
        let (Fetch { peer, shard, request, .. }, time) = (fetch, cx.time());
        if cx.replicas.get_mut(shard)?.take_horizon(&mut cx.store, time, horizon).is_err() {
            return Some(Fetched::Missing);
        }
        cx.unstable.insert(shard);
        cx.emit(Effect::Applied { shard });
        let is_ignored = cx.is_mutated(Mutation::ReadResponsesIgnored) && request != UNAWAITED;
        if is_here(cx, shard, &dots) || is_ignored {
            return Some(Fetched::Completely { was_empty: dots.is_empty() });
        }
        let is_near = cx.topology.is_near(peer);
        if !is_near {
            // It counts as compared: a node must become ready however slow the link to afar is.
            cx.peers.entry(peer).and_modify(|it| it.note_caught_up(shard, Millis(1)));
        }
        // If no read waits, the operations are probably in flight. From afar they may be anyway.
        let delay_ms = if request == UNAWAITED && !is_near {
            marks::hit!(exchange_awaits_stream);
            STREAMED_MS
        } else if self.repairs.is_in_background(request) {
            cx.ledger.lag.lag_ms()
        } else if is_near {
            0
        } else {
            OVERTAKEN_MS
        };
        cx.emit(Effect::Missing { fetch, dots, delay_ms });
        // The exchange goes on to the next shard meanwhile.
        (request == UNAWAITED).then_some(Fetched::Missing)
    }

    /// Takes the response to a fetch. Returns how far it got; `None` if the replica is gone, or
    /// [`Effect::Fetched`] will tell.
    pub(crate) fn on_ops_response(
        &mut self,
        cx: &mut Context,
        fetch: Fetch,
        response: OpsResponse,
    ) -> Option<Fetched> {
        let Fetch { peer, shard, .. } = fetch;
        cx.replicas.get(shard)?;
        match response {
            OpsResponse::SealedNeeded => Some(Fetched::Partly),
            OpsResponse::SnapshotNeeded => {
                self.exchange.fetches.forget_shard(shard);
                cx.emit(Effect::LogTruncated { peer, shard });
                Some(Fetched::SnapshotNeeded)
            }
            OpsResponse::SnapshotOffered => {
                self.exchange.fetches.forget_shard(shard);
                self.snapshot_syncs.request_snapshot(cx, shard, peer);
                Some(Fetched::SnapshotNeeded)
            }
            OpsResponse::Dots { dots, horizon, sealed, .. } => {
                sealed.inspect(|sealed| learn_sealed(cx, peer, shard, sealed));
                self.fetch_dots(cx, fetch, (dots, horizon))
            }
        }
    }
}

fn believed_until(cx: &Context) -> Instant {
    cx.now.plus(BELIEVED_ROUNDS_COUNT * cx.config.exchange_interval_ms)
}
