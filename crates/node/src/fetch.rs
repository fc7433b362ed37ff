//! Requests for the operations that a peer has and this node lacks.
//!
//! The exchange, reads of several owners, read repair and new primaries all send them. The answer
//! names the operations, which then come by a stream of a log. The component that asked learns how
//! far it got: [`Fetched`].

use causality::{Clock, Instant, NodeId};
use replica::SealedDetail;
use wire::shard::{KeySum, OpsRequest};
use wire::{Message, Repair, RequestId, ShardId};

use crate::context::Context;
use crate::shard_set::ShardSet;

/// The request id of messages whose answer no call waits for.
pub(crate) const UNAWAITED: RequestId = RequestId(0);

/// One request for missing operations.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fetch {
    pub(crate) peer: NodeId,
    pub(crate) shard: u16,
    pub(crate) request: RequestId,
    /// How the retired actors are sent: as a hash, until the request is repeated.
    pub(crate) sealed: SealedDetail,
}

impl Fetch {
    pub(crate) const fn new(peer: NodeId, shard: u16, request: RequestId) -> Self {
        Self { peer, shard, request, sealed: SealedDetail::Hash }
    }
}

/// The result of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fetched {
    /// It is not complete: the peer must be asked again, or a stream has more.
    Partly,
    /// Everything that the peer had is applied here.
    Completely { was_empty: bool },
    /// Some of it is not here.
    Missing,
    /// The peer offers a snapshot instead.
    SnapshotNeeded,
}

/// The shards of one scope in which a peer is ahead of this node.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// Those to take from its log.
    pub(crate) fetched: ShardSet,
    /// Those that await a snapshot, and lack too much for that.
    pub(crate) copied: ShardSet,
}

impl Backlog {
    /// Adds a shard, given the peer's clock.
    pub(crate) fn add(&mut self, cx: &Context, shard: u16, theirs: &Clock) {
        let count = theirs.count_beyond(cx.replicas[shard].clock());
        if cx.transfers.is_syncing(shard) && count > cx.config.coordination.ops_given_max {
            self.copied.insert(shard);
        } else {
            self.fetched.insert(shard);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.fetched.is_empty() && self.copied.is_empty()
    }
}

/// Asks a peer which operations of a shard are missing here.
pub(crate) fn fetch_shard(cx: &mut Context, fetch: Fetch) {
    let Fetch { peer, shard, request, .. } = fetch;
    let Some(query) = query_of(cx, fetch) else { return };
    cx.send(peer, Message::OpsRequest { shard: ShardId(shard), request, query });
}

/// The same for the operations on some keys; `repair` is what the peer does if it is stale.
pub(crate) fn fetch_keys(
    cx: &mut Context,
    fetch: Fetch,
    keys: Vec<KeySum>,
    repair: Repair,
    deadline: Instant,
) {
    let Fetch { peer, shard, request, .. } = fetch;
    let Some(query) = query_of(cx, fetch) else { return };
    let (shard, timeout_ms) = (ShardId(shard), deadline.since(cx.now));
    let message = Message::KeyOpsRequest { shard, request, repair, timeout_ms, keys, query };
    cx.send(peer, message);
}

fn query_of(cx: &Context, Fetch { shard, sealed, .. }: Fetch) -> Option<OpsRequest> {
    let query = cx.replicas.get(shard)?.ops_request(sealed);
    Some(OpsRequest { is_ordered: cx.takes_in_order(shard), ..query })
}

/// Whether a replica has the dots that a peer has named.
pub(crate) fn is_here(cx: &Context, shard: u16, dots: &Clock) -> bool {
    cx.replicas.get(shard).is_some_and(|replica| replica.covers_except_retired(dots))
}
