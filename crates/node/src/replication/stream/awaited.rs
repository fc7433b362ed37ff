//! The dots that a peer has named in answer to a fetch, until some stream brings them.

use causality::{Clock, Instant, Millis, NodeId};
use sorted::VecMap;
use wire::{RequestId, StreamId};

use super::incoming::{Incoming, Repairing, Want};
use super::wake_at;
use crate::context::Context;
use crate::effect::Effect;
use crate::fetch::{Fetch, Fetched, UNAWAITED, is_here};
use crate::order::AGAIN_MS;

/// For how long the dots that the exchange has found missing are waited for.
const EXCHANGE_MS: u64 = 30_000;

#[derive(Debug, Default)]
pub(crate) struct AwaitedDots {
    by_shard: VecMap<u16, Vec<Awaited>>,
    /// The earliest time at which one is due; it may have ended since.
    due: Option<Instant>,
}

/// A fetch of one shard that is complete when some dots are here.
#[derive(Debug)]
struct Awaited {
    fetch: Fetch,
    dots: Clock,
    /// Streams from this request on were opened after the peer had those dots.
    named_at: RequestId,
    /// As of this time the peer had nothing else that is missing here.
    as_of: Millis,
    /// Until then they are left to come by themselves.
    repair_at: Instant,
    deadline: Instant,
}

impl AwaitedDots {
    pub(crate) const fn next_deadline(&self) -> Option<Instant> {
        self.due
    }

    /// Waits for dots, and repairs them after `delay_ms`.
    pub(crate) fn insert(
        &mut self,
        cx: &mut Context,
        incoming: &mut Incoming,
        fetch: Fetch,
        dots: Clock,
        delay_ms: u64,
    ) {
        let all = self.by_shard.entry(fetch.shard).or_default();
        let is_same = |it: &Awaited| it.fetch.request == UNAWAITED && it.fetch.peer == fetch.peer;
        if fetch.request == UNAWAITED && all.iter().any(is_same) {
            return;
        }
        let named_at = cx.new_request();
        let repair_at = cx.now.plus(delay_ms);
        let as_of = cx.ledger.lag.moment(cx.time());
        let is_awaited = fetch.request != UNAWAITED;
        let deadline = if is_awaited { cx.deadline() } else { cx.now.plus(EXCHANGE_MS) };
        let mut awaited = Awaited { fetch, dots, named_at, as_of, repair_at, deadline };
        if awaited.goes_on(cx, incoming) {
            wake_at(&mut self.due, awaited.repair_at.min(awaited.deadline));
            all.push(awaited);
        }
    }

    /// Completes the fetches whose dots have arrived, in whatever way.
    #[inline]
    pub(crate) fn on_applied(&mut self, cx: &mut Context, shard: u16) {
        let Some(all) = self.by_shard.get_mut(&shard) else { return };
        let done = Vec::from_iter(all.extract_if(.., |it| is_here(cx, shard, &it.dots)));
        if all.is_empty() {
            self.by_shard.remove(&shard);
        }
        done.iter().for_each(|awaited| awaited.end(cx));
    }

    /// Ends the waits for dots that a peer has named before a repair, and has not sent with it.
    /// A read whose dots it has named since gets another repair at once.
    pub(crate) fn on_repaired(
        &mut self,
        cx: &mut Context,
        peer: NodeId,
        stream: StreamId,
        shards: &[u16],
    ) {
        for shard in shards {
            let Some(all) = self.by_shard.get_mut(shard) else { continue };
            let is_over = |it: &mut Awaited| it.fetch.peer == peer && it.named_at < stream.request;
            all.extract_if(.., is_over).for_each(|awaited| awaited.end(cx));
            let is_near = cx.topology.is_near(peer);
            let is_read = |it: &Awaited| it.fetch.peer == peer && it.fetch.request != UNAWAITED;
            for awaited in all.iter_mut().filter(|it| is_near && is_read(it)) {
                awaited.repair_at = cx.now;
                self.due = Some(cx.now);
            }
        }
    }

    pub(crate) fn time_out(&mut self, cx: &mut Context, incoming: &mut Incoming) {
        if self.due.take_if(|due| *due <= cx.now).is_none() {
            return;
        }
        self.by_shard.retain(|_, all| {
            all.retain_mut(|awaited| awaited.goes_on(cx, incoming));
            !all.is_empty()
        });
        self.due = self.by_shard.values().flatten().map(|it| it.repair_at.min(it.deadline)).min();
    }
}

impl Awaited {
    /// Does what is due; returns false if the wait has ended.
    fn goes_on(&mut self, cx: &mut Context, incoming: &mut Incoming) -> bool {
        let Fetch { peer, shard, request, .. } = self.fetch;
        let (want, again_ms) = if request == UNAWAITED {
            (Want::Exchange, cx.config.exchange_interval_ms)
        } else {
            (Want::Read, AGAIN_MS)
        };
        self.deadline = cx.due(self.deadline);
        let awaits_snapshot = request == UNAWAITED && cx.transfers.is_syncing(shard);
        let mut is_over = self.deadline <= cx.now || awaits_snapshot;
        if !is_over && self.repair_at <= cx.now {
            self.repair_at = cx.now.plus(again_ms);
            is_over = incoming.repair(cx, peer, shard, want) == Repairing::Impossible;
        }
        if is_over {
            self.end(cx);
        }
        !is_over
    }

    fn end(&self, cx: &mut Context) {
        let fetch = self.fetch;
        let has_all = is_here(cx, fetch.shard, &self.dots);
        if fetch.request != UNAWAITED {
            let (fetched, count) = if has_all {
                (Fetched::Completely { was_empty: false }, self.dots.dot_count())
            } else {
                (Fetched::Missing, 0)
            };
            cx.emit(Effect::Fetched { fetch, fetched, count });
        } else if has_all {
            let as_of = self.as_of.min(cx.time());
            cx.peers.entry(fetch.peer).and_modify(|it| it.note_caught_up(fetch.shard, as_of));
        }
    }
}
