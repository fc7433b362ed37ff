//! The dots that a peer has named in answer to a fetch, until some stream brings them.

use causality::{Clock, Instant, NodeId};
use sorted::VecMap;
use wire::{RequestId, StreamId};

use super::incoming::{Incoming, Repairing, Want};
use super::wake_at;
use crate::context::Context;
use crate::effect::Effect;
use crate::fetch::{Fetch, Fetched, UNAWAITED, is_here};
use crate::order::AGAIN_MS;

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
        let mut awaited = Awaited { fetch, dots, named_at, repair_at, deadline: cx.deadline() };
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
    /// Those that it has named since get another repair at once.
    pub(crate) fn on_repaired(&mut self, cx: &mut Context, peer: NodeId, stream: StreamId) {
        for (_, all) in self.by_shard.range_mut(cx.scope(stream.shard.0)) {
            let is_over = |it: &mut Awaited| it.fetch.peer == peer && it.named_at < stream.request;
            all.extract_if(.., is_over).for_each(|awaited| awaited.end(cx));
            let is_near = cx.topology.is_near(peer);
            for awaited in all.iter_mut().filter(|it| is_near && it.fetch.peer == peer) {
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
        if request == UNAWAITED {
            // The exchange names them again in a later round.
            self.deadline = self.repair_at;
            let is_due = self.repair_at <= cx.now;
            if is_due {
                incoming.repair(cx, peer, shard, Want::Exchange);
            }
            return !is_due;
        }
        self.deadline = cx.due(self.deadline);
        let mut is_over = self.deadline <= cx.now;
        if !is_over && self.repair_at <= cx.now {
            self.repair_at = cx.now.plus(AGAIN_MS);
            is_over = incoming.repair(cx, peer, shard, Want::Read) == Repairing::Impossible;
        }
        if is_over {
            self.end(cx);
        }
        !is_over
    }

    fn end(&self, cx: &mut Context) {
        let fetch = self.fetch;
        let (fetched, count) = if is_here(cx, fetch.shard, &self.dots) {
            (Fetched::Completely { was_empty: false }, self.dots.dot_count())
        } else if cx.takes_in_order(fetch.shard) {
            (Fetched::Failed, 0)
        } else {
            // A snapshot sync has begun meanwhile. The next request is for cells.
            (Fetched::Partly, 0)
        };
        if fetch.request != UNAWAITED {
            cx.emit(Effect::Fetched { fetch, fetched, count });
        }
    }
}
