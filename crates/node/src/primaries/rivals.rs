//! A primary that lives, but cannot do its work, gives way to an owner that can.
//!
//! A follower that has been strictly fitter ([`crate::cluster::fitness`]) for a while takes over.
//! The while doubles if that recurs, so a link or a disk that comes and goes does not move the
//! primary each time.

use causality::{Instant, NodeId};
use sorted::VecMap;
use wire::Fitness;

use crate::cluster::fitness::LASTING_MS;
use crate::context::Context;

/// How often the wait doubles at most, and after how long without a handover it starts anew.
const DOUBLINGS_MAX: u32 = 5;
const CALM_MS: u64 = 600_000;

/// How the followers compare with this node.
#[derive(Debug, Default)]
pub(super) struct Rivals {
    /// Those that are fitter, each with since when.
    fitter: VecMap<NodeId, Instant>,
    /// When this node last gave way, and how often it has in a row.
    gave_way: Option<(Instant, u32)>,
}

impl Rivals {
    /// Compares this node with a follower that has confirmed a claim.
    pub(super) fn note(&mut self, cx: &Context, follower: NodeId) {
        if cx.fitness_of(follower) > cx.fitness {
            self.fitter.entry(follower).or_insert(cx.now);
        } else {
            self.forget(follower);
        }
    }

    pub(super) fn forget(&mut self, follower: NodeId) {
        self.fitter.remove(&follower);
    }

    /// Notes that this node is primary of nothing; `successor` has taken its last shard.
    pub(super) fn end_term(&mut self, now: Instant, successor: Option<NodeId>) {
        if successor.is_some_and(|node| self.is_fitter(now, node)) {
            self.gave_way = Some((now, (self.doublings(now) + 1).min(DOUBLINGS_MAX)));
        }
        self.fitter.clear();
    }

    /// Notes that this node replaces a primary that has failed. That is no flapping, so a fitter
    /// owner need not wait longer than the first time.
    pub(super) const fn note_failover(&mut self) {
        self.gave_way = None;
    }

    /// Whether a follower has been fitter for long enough to take over.
    pub(super) fn is_fitter(&self, now: Instant, node: NodeId) -> bool {
        let since = self.fitter.get(&node);
        since.is_some_and(|since| since.plus(LASTING_MS << self.doublings(now)) <= now)
    }

    pub(super) fn has_fitter(&self, now: Instant) -> bool {
        self.fitter.keys().any(|node| self.is_fitter(now, *node))
    }

    /// The fitness by which a successor is chosen. An advantage counts only once it has lasted.
    pub(super) fn fitness_of(&self, cx: &Context, node: NodeId) -> Fitness {
        let fitness = cx.fitness_of(node);
        if self.is_fitter(cx.now, node) { fitness } else { fitness.min(cx.fitness) }
    }

    fn doublings(&self, now: Instant) -> u32 {
        self.gave_way.filter(|(at, _)| now < at.plus(CALM_MS)).map_or(0, |(_, count)| count)
    }
}
