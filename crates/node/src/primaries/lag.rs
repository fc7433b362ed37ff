//! Which owners are behind, and so should not become primary.
//!
//! The primary judges: an owner is behind if it has not accepted its term, or is slow to answer the
//! probes that follow the writes over its link and through its log. Claims spread the verdict,
//! since it is needed when the primary is gone. A node that has heard no claim can still tell that
//! it fetches much.
//!
//! All this only chooses among candidates. The winner still fetches what a majority has.

use causality::{Instant, NodeId};
use sorted::{VecMap, VecSet};
use wire::RequestId;

use super::{Primaries, ShardPrimary, near_contacts};
use crate::context::Context;
use crate::fetch::Fetched;

/// An owner that has not answered a probe for this long does not keep up.
const LAG_MS: u64 = 500;

/// For how long after an answer that was cut short a node counts as catching up.
const FETCHING_MS: u64 = 3_000;

/// What is known of the lag of this node and of others.
#[derive(Debug, Default)]
pub(super) struct Lag {
    /// The followers of this node that are behind.
    pub(super) behind: VecSet<NodeId>,
    /// Whether a write has been replicated since the last claim.
    pub(super) has_written: bool,
    /// By follower, when the oldest probe was sent that it has not answered.
    owing: VecMap<NodeId, Instant>,
    /// By primary, when its last claim came, and which owners were behind then.
    verdicts: VecMap<NodeId, (Instant, Vec<NodeId>)>,
    fetching_until: Instant,
}

impl Lag {
    pub(super) fn note_claim(&mut self, now: Instant, primary: NodeId, behind: Vec<NodeId>) {
        self.verdicts.insert(primary, (now, behind));
    }

    /// Notes a primary that this node has only been told of: it has missed that one's writes.
    pub(super) fn note_missed(&mut self, primary: NodeId, me: NodeId) {
        self.verdicts.entry(primary).or_insert_with(|| (Instant(0), vec![me]));
    }

    pub(super) fn forget(&mut self, follower: NodeId) {
        self.owing.remove(&follower);
        self.behind.insert(follower);
    }

    pub(super) fn claimed_at(&self, primary: NodeId) -> Option<Instant> {
        self.verdicts.get(&primary).map(|(at, _)| *at)
    }

    pub(super) fn is_fetching_much(&self, now: Instant) -> bool {
        now < self.fetching_until
    }

    fn is_slow(&self, now: Instant, follower: NodeId) -> bool {
        self.owing.get(&follower).is_some_and(|since| since.plus(LAG_MS) <= now)
    }
}

impl Primaries {
    /// Notes the answer to a fetch, which has brought `count` new operations.
    pub(crate) fn note_fetched(&mut self, cx: &Context, peer: NodeId, how: Fetched, count: u64) {
        let is_much = how == Fetched::SnapshotNeeded || how == Fetched::Partly && count > 0;
        if is_much && cx.topology.is_near(peer) {
            self.lag.fetching_until = cx.now.plus(FETCHING_MS);
        }
    }

    /// Judges the followers for a claim. Returns those to probe.
    pub(super) fn judge_followers(&mut self, cx: &Context) -> Vec<NodeId> {
        let has_written = std::mem::take(&mut self.lag.has_written);
        let led = self.led();
        let mut probed = Vec::new();
        self.lag.behind.clear();
        for peer in near_contacts(cx) {
            if !led.iter().any(|shard| cx.topology.is_owner(shard, peer)) {
                self.lag.owing.remove(&peer);
                continue;
            }
            let is_slow = self.lag.is_slow(cx.now, peer);
            if is_slow {
                self.degraded_at.insert(peer, cx.now);
            }
            let is_catching_up = self.is_catching_up(cx, peer);
            if is_slow || is_catching_up {
                self.lag.behind.insert(peer);
            }
            if has_written || is_catching_up || self.lag.owing.contains_key(&peer) {
                self.lag.owing.entry(peer).or_insert(cx.now);
                probed.push(peer);
            }
        }
        probed
    }

    pub(super) fn on_probed(&mut self, cx: &Context, follower: NodeId, claim: RequestId) {
        if self.is_catching_up(cx, follower) {
            return;
        }
        match self.claims.iter().find(|next| next.number > claim) {
            Some(next) => self.lag.owing.insert(follower, next.made),
            None => self.lag.owing.remove(&follower),
        };
        if !self.lag.is_slow(cx.now, follower) {
            self.lag.behind.remove(&follower);
        }
    }

    fn is_catching_up(&self, cx: &Context, follower: NodeId) -> bool {
        self.own().any(|(shard, state)| {
            state.is_primary()
                && cx.topology.is_owner(shard, follower)
                && !self.is_in_sync(follower, shard)
        })
    }

    /// Whether an owner seems to lack much of what a shard's last primary had.
    pub(super) fn is_behind(&self, cx: &Context, state: &ShardPrimary, owner: NodeId) -> bool {
        let verdict = self.lag.verdicts.get(&state.term.node).filter(|_| state.term.node != owner);
        let is_behind = verdict.is_some_and(|(_, behind)| behind.contains(&owner))
            || owner == cx.config.me && self.lag.is_fetching_much(cx.now);
        if is_behind {
            marks::hit!(lagging_owner_stands_late);
        }
        is_behind
    }
}
