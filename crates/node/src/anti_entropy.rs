//! Anti-entropy: repairs what replication has missed.
//!
//! The [`exchange`] compares clocks every round, [`read_repair`] the keys that are read, and
//! [`verification`] the rows themselves. What is missing is fetched in the order of a peer's log
//! ([`log_fetches`]). A replica that is too far behind takes a snapshot ([`snapshot_sync`]).

pub(crate) mod exchange;
mod log_fetches;
mod log_pages;
pub(crate) mod read_repair;
pub(crate) mod snapshot_sync;
pub(crate) mod verification;

use causality::{Clock, Instant, Millis, NodeId};
use wire::shard::{OpsResponse, Remaining};
use wire::{LogPage, Message, RequestId, ShardDot, ShardId};

use crate::cluster::retired::learn_sealed;
use crate::context::Context;
use crate::effect::Effect;
use crate::fetch::{Backlog, Fetch, Fetched, UNAWAITED};
use crate::mutation::Mutation;
use crate::mutation::calls::taken_groups;
use crate::primaries::Primaries;
use exchange::{Exchange, on_root_digest};
use log_fetches::{LogFetches, is_here};
use read_repair::{KeyRequest, ReadRepairs};
use snapshot_sync::SnapshotSyncs;
use verification::Verification;
use verification::answering::on_tree_request;

/// A neighbour that catches up from afar says so in every round. It is believed for this many.
const BELIEVED_ROUNDS_COUNT: u64 = 6;

/// The comparisons and repairs under way.
#[derive(Debug, Default)]
pub(crate) struct AntiEntropy {
    pub(crate) exchange: Exchange,
    pub(crate) log_fetches: LogFetches,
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
        self.log_fetches.announce_backlogs(cx);
        self.repairs.time_out(cx);
        exchange::begin_exchange(cx);
        self.snapshot_syncs.retry_or_time_out(cx);
        self.repairs.retry(cx, &self.snapshot_syncs);
    }

    /// Handles a message of the exchange, of read repair, of verification or of a snapshot sync.
    pub(crate) fn receive(
        &mut self,
        cx: &mut Context,
        primaries: &Primaries,
        from: NodeId,
        message: Message,
    ) {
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
            Message::LogRequest { request, shards } => {
                let page = log_pages::next_page(cx, &shards);
                cx.send(from, Message::LogResponse { request, page });
            }
            Message::FarFetch { shards } => {
                self.log_fetches.on_far_fetch(cx, primaries, from, &shards);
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

    /// Takes from a peer in this datacenter what a proposal or an election waits for.
    pub(crate) fn catch_up(&mut self, cx: &mut Context, peer: NodeId, backlog: Backlog) {
        self.log_fetches.fetch_needed(cx, peer, backlog.fetched);
        for shard in backlog.copied.iter() {
            self.snapshot_syncs.request_snapshot(cx, shard, peer);
        }
    }

    /// Takes a page of a peer's log.
    pub(crate) fn on_log_page(
        &mut self,
        cx: &mut Context,
        primaries: &mut Primaries,
        (peer, request): (NodeId, RequestId),
        page: LogPage,
    ) {
        // The exchange would find that out too, but writes are waiting.
        for ShardDot { shard, dot } in &page.skipped {
            let is_lacking = cx.replicas.get(shard.0).is_some_and(|it| !it.is_applied(*dot));
            if is_lacking && self.log_fetches.is_needed(cx, peer, shard.0) {
                self.snapshot_syncs.request_snapshot(cx, shard.0, peer);
            }
        }
        let counts = &mut self.exchange.counts;
        if self.log_fetches.on_page(cx, (primaries, counts), (peer, request), page) {
            primaries.note_fetched(cx, peer, Fetched::Partly, 1);
        }
    }

    /// Has the dots fetched that a peer has named. Returns the result, unless that must wait.
    fn fetch_dots(
        &mut self,
        cx: &mut Context,
        primaries: &Primaries,
        fetch: Fetch,
        (dots, horizon): (Clock, Millis),
    ) -> Option<Fetched> {
        let (Fetch { peer, shard, request, .. }, time) = (fetch, cx.time());
        // The horizon is the evidence for versions that the peer has logged as dead.
        if cx.replicas.get_mut(shard)?.apply_groups(&mut cx.store, time, horizon, &[]).is_err() {
            return Some(Fetched::Failed);
        }
        cx.unstable.insert(shard);
        cx.emit(Effect::Applied { shard });
        let is_ignored = cx.is_mutated(Mutation::ReadResponsesIgnored) && request != UNAWAITED;
        if is_here(cx, shard, &dots) || is_ignored {
            return Some(Fetched::Completely { was_empty: dots.is_empty() });
        }
        if !cx.takes_in_order(shard) {
            return Some(Fetched::Partly);
        }
        if request == UNAWAITED {
            self.log_fetches.fetch_unless_busy(cx, primaries, peer, shard);
            return Some(Fetched::Completely { was_empty: false });
        }
        // No read waits for a repair in the background, and its operations are probably in flight.
        let delay_ms =
            if self.repairs.is_in_background(request) { cx.ledger.lag.lag_ms() } else { 0 };
        self.log_fetches.await_dots(cx, fetch, dots, delay_ms);
        None
    }

    /// Applies the response to a fetch. Returns how far it got and how many operations were new;
    /// `None` if the replica is gone, or [`Effect::Fetched`] will tell.
    pub(crate) fn apply_ops_response(
        &mut self,
        cx: &mut Context,
        primaries: &Primaries,
        fetch: Fetch,
        response: OpsResponse,
    ) -> Option<(Fetched, u64)> {
        let Fetch { peer, shard, request, .. } = fetch;
        cx.replicas.get(shard)?;
        let (groups, remaining, horizon) = match response {
            OpsResponse::SealedNeeded => return Some((Fetched::Partly, 0)),
            OpsResponse::SnapshotNeeded => {
                self.exchange.fetches.forget_shard(shard);
                self.snapshot_syncs.request_snapshot(cx, shard, peer);
                return Some((Fetched::SnapshotNeeded, 0));
            }
            OpsResponse::Dots { dots, horizon, sealed, .. } => {
                sealed.inspect(|sealed| learn_sealed(cx, peer, shard, sealed));
                return Some((self.fetch_dots(cx, primaries, fetch, (dots, horizon))?, 0));
            }
            OpsResponse::Groups { groups, rest, horizon, sealed } => {
                if let Some(sealed) = &sealed {
                    learn_sealed(cx, peer, shard, sealed);
                }
                (taken_groups(cx, request, groups), rest, horizon)
            }
        };
        let time = cx.time();
        let result =
            cx.replicas.get_mut(shard)?.apply_groups(&mut cx.store, time, horizon, &groups);
        // A read must not count this peer if some of its operations were refused.
        let is_applied = result.as_ref().is_ok_and(|result| !result.is_refused);
        let is_mutated =
            [Mutation::FetchedByCell, Mutation::KeyFetchedEarly].map(|it| cx.is_mutated(it));
        if !groups.is_empty() && is_mutated == [false; 2] {
            cx.note_unordered();
        }
        let members = groups.iter().flat_map(|group| &group.members);
        for member in members.filter(|member| cx.replicas[shard].is_applied(member.dot)) {
            cx.order.note(shard, member.dot);
        }
        let result = result.unwrap_or_default();
        let count = result.applied.len() as u64;
        cx.counts.delivered.by_exchange += count;
        self.exchange.counts.applied += count;
        self.exchange.counts.duplicates += result.known_count as u64;
        cx.unstable.insert(shard);
        cx.emit(Effect::Applied { shard });
        // Operations that were known are progress too: another peer may have sent them meanwhile.
        let has_moved = count > 0 || result.known_count > 0;
        let is_more = remaining == Remaining::More;
        let fetched = if is_more && has_moved {
            self.exchange.fetches.extend_deadline(shard, peer, cx.now);
            Fetched::Partly
        } else if is_applied && !is_more {
            Fetched::Completely { was_empty: groups.is_empty() }
        } else {
            Fetched::Failed
        };
        Some((fetched, count))
    }
}

fn believed_until(cx: &Context) -> Instant {
    cx.now.plus(BELIEVED_ROUNDS_COUNT * cx.config.exchange_interval_ms)
}
