//! Which owners are behind, and so should not become primary.
//!
//! The primary judges: an owner is behind if it lacks a part of any shard, or is slow to answer the
//! clocks that follow the writes over its link and through its log. Claims spread the verdict,
//! since it is needed when the primary is gone. A node that has heard no claim can still tell that
//! it fetches much.
//!
//! All this only chooses among candidates. The winner still fetches what a majority has.

use std::collections::{BTreeMap, BTreeSet};

use causality::{Instant, NodeId};
use wire::RequestId;

use super::covering::Clocks;
use super::{Primaries, ShardPrimary, near_peers};
use crate::context::Context;
use crate::fetch::Fetched;
use crate::mutation::Mutation;

/// The most clocks that one claim carries.
const CLOCKS_MAX: usize = 256;

/// An owner that has not covered a claim for this long does not keep up.
const LAG_MS: u64 = 500;

/// For how long after an answer that was cut short a node counts as catching up.
const FETCHING_MS: u64 = 3_000;

/// What is known of the lag of this node and of others.
#[derive(Debug, Default)]
pub(super) struct Lag {
    /// The followers of this node that are behind.
    pub(super) behind: BTreeSet<NodeId>,
    /// Whether a write has been replicated since the last claim.
    pub(super) has_written: bool,
    /// By follower, when the oldest claim was made that it has not covered.
    owing: BTreeMap<NodeId, Instant>,
    /// By primary, when its last claim came, and which owners were behind then.
    verdicts: BTreeMap<NodeId, (Instant, Vec<NodeId>)>,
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
    /// Notes the answer to any fetch, which has brought `count` new operations.
    pub(crate) fn note_fetched(&mut self, cx: &Context, peer: NodeId, how: Fetched, count: u64) {
        let is_much = how == Fetched::SnapshotNeeded || how == Fetched::Partly && count > 0;
        if is_much && cx.topology.is_near(peer) {
            self.lag.fetching_until = cx.now.plus(FETCHING_MS);
        }
    }

    /// Judges the followers for a claim. Returns those that must answer it, with their clocks.
    pub(super) fn clocks_to_cover(&mut self, cx: &Context) -> Vec<(NodeId, Clocks)> {
        let has_written = std::mem::take(&mut self.lag.has_written);
        let led = self.shards_where(ShardPrimary::is_primary);
        let mut asked = Vec::new();
        self.lag.behind.clear();
        for peer in near_peers(cx) {
            let mut owned = led.iter().filter(|at| cx.topology.is_owner(*at, peer)).peekable();
            if owned.peek().is_none() {
                self.lag.owing.remove(&peer);
                continue;
            }
            let lacking = owned.filter(|shard| !self.in_sync.contains(&(peer, *shard)));
            let clock = |shard| Some((shard, cx.finished_clock(shard, cx.replicas.get(shard)?)));
            let clocks: Clocks = lacking.take(CLOCKS_MAX).filter_map(clock).collect();
            let is_slow = self.lag.is_slow(cx.now, peer);
            if is_slow {
                self.degraded_at.insert(peer, cx.now);
            }
            if is_slow || !clocks.is_empty() {
                self.lag.behind.insert(peer);
            }
            if has_written || !clocks.is_empty() || self.lag.owing.contains_key(&peer) {
                self.lag.owing.entry(peer).or_insert(cx.now);
                asked.push((peer, clocks));
            }
        }
        asked
    }

    /// Notes that a follower has answered the clocks of a claim.
    pub(super) fn note_covered(&mut self, cx: &Context, follower: NodeId, claim: RequestId) {
        let lacks = |(shard, state): (u16, &ShardPrimary)| {
            state.is_primary()
                && cx.topology.is_owner(shard, follower)
                && !self.in_sync.contains(&(follower, shard))
        };
        if self.numbered().any(lacks) {
            return;
        }
        match self.claims.iter().find(|(number, _)| *number > claim) {
            Some((_, next)) => self.lag.owing.insert(follower, *next),
            None => self.lag.owing.remove(&follower),
        };
        if !self.lag.is_slow(cx.now, follower) {
            self.lag.behind.remove(&follower);
        }
    }

    /// Whether an owner seems to lack much of what a shard's last primary had.
    pub(super) fn is_behind(&self, cx: &Context, state: &ShardPrimary, owner: NodeId) -> bool {
        let verdict = self.lag.verdicts.get(&state.term.node).filter(|_| state.term.node != owner);
        let is_behind = verdict.is_some_and(|(_, behind)| behind.contains(&owner))
            || owner == cx.config.me && self.lag.is_fetching_much(cx.now);
        is_behind && !cx.is_mutated(Mutation::LaggardStands)
    }
}
