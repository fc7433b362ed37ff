//! A follower catches up with the clocks that its primary sends, and reports when it covers them.

use causality::{Clock, Instant, NodeId};
use wire::RequestId;

use super::claims::{Terms, by_shard};
use super::messages::PrimaryMessage;
use super::{CatchUpTarget, Primaries, Purpose, SILENCE_MS, send_message};
use crate::context::Context;
use crate::shard_set::ShardSet;

/// After how long an owner asks its primary again for what it lacks.
const ASK_AGAIN_MS: u64 = 300;

/// How long an answer may wait behind those for other shards, when much is fetched.
const QUEUED_MS: u64 = 5_000;

/// The clocks that a follower must cover, each with its shard.
pub(super) type Clocks = Vec<(u16, Clock)>;

impl Primaries {
    /// Handles the clocks of a claim. They may have been long on their way, so they are no sign
    /// of life.
    pub(super) fn on_clocks(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        number: RequestId,
        terms: &Terms,
        clocks: Clocks,
    ) {
        by_shard(from, terms).for_each(|(shard, term)| self.learn_term(cx, shard, term));
        if self.knows_own_votes(cx) {
            self.cover(cx, from, number, clocks);
        }
    }

    /// After how long without an answer a fetch from the primary is forgotten.
    pub(super) fn follow_timeout_ms(&self, now: Instant) -> u64 {
        if self.lag.is_fetching_much(now) { QUEUED_MS } else { SILENCE_MS }
    }

    /// Reports the shards in which this node covers the primary's clock, and fetches for the rest.
    fn cover(&mut self, cx: &mut Context, primary: NodeId, number: RequestId, clocks: Clocks) {
        let mut shards = ShardSet::default();
        for (shard, clock) in clocks {
            let follows = self.state(shard).is_some_and(|state| state.term.node == primary);
            let Some(replica) = cx.replicas.get(shard).filter(|_| follows) else { continue };
            if replica.covers(&clock) {
                self.covering.remove(&shard);
                shards.insert(shard);
                continue;
            }
            let target = self.covering.get(&shard).filter(|target| target.primary == primary);
            let asked_at = target.map(|target| target.asked_at);
            // A second fetch would bring the same operations over the same slow link.
            let is_queued = self.lag.is_fetching_much(cx.now)
                && self.fetches.values().any(|fetch| *fetch == (shard, Purpose::Follow));
            let is_due =
                asked_at.is_none_or(|asked| !is_queued && asked.plus(ASK_AGAIN_MS) <= cx.now);
            let asked_at = asked_at.filter(|_| !is_due).unwrap_or(cx.now);
            self.covering.insert(shard, CatchUpTarget { primary, number, clock, asked_at });
            if is_due {
                self.fetch_missing(cx, primary, shard, Purpose::Follow);
            }
        }
        send_message(cx, primary, &PrimaryMessage::Covered { number, shards });
    }

    /// Reports to the primary once the replica covers the clock of its claim.
    pub(crate) fn note_covered_primary(&mut self, cx: &mut Context, shard: u16) {
        let Some(CatchUpTarget { primary, number, clock, .. }) = self.covering.get(&shard) else {
            return;
        };
        if cx.replicas.get(shard).is_some_and(|replica| replica.covers(clock)) {
            let shards = ShardSet::from_iter([shard]);
            send_message(cx, *primary, &PrimaryMessage::Covered { number: *number, shards });
            self.covering.remove(&shard);
        }
    }
}
