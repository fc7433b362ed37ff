//! Which peer is being asked what a shard lacks: one at a time.
//!
//! The answer only names operations, so asking another peer after a timeout sends no data twice. A
//! node that was down lacks operations in every shard. It asks for a few shards at a time, since
//! each answer may open a stream.
//!
//! Fetches begin in the order in which they were wanted. A shard with an undecided proposal differs
//! in every round, and must not keep out the shard that the decision waits for.

use std::collections::{BTreeSet, VecDeque};

use causality::{Instant, NodeId};
use sorted::VecMap;

/// After how long without an answer another peer may be asked.
const TIMEOUT_MS: u64 = 3_000;

/// How many shards are asked for at once.
const OPEN_COUNT_MAX: usize = 16;

/// The fetches in flight; at most one per shard.
#[derive(Debug, Default)]
pub(crate) struct OpenFetches {
    open: VecMap<u16, OpenFetch>,
    queue: VecDeque<Wanted>,
    /// The same, to find them.
    queued: BTreeSet<Wanted>,
}

/// A shard whose clock has differed from a peer's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Wanted {
    pub(super) shard: u16,
    pub(super) peer: NodeId,
}

/// The current time, and how long the current event has waited in the queue.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    pub(crate) now: Instant,
    pub(crate) waited_ms: u64,
}

#[derive(Debug)]
struct OpenFetch {
    peer: NodeId,
    since: Instant,
    deadline: Instant,
}

impl OpenFetches {
    /// Queues a fetch, unless it is queued or under way.
    pub(super) fn want(&mut self, wanted: Wanted, moment: Moment) {
        let is_same = |open: &OpenFetch| open.peer == wanted.peer && !open.is_silent(moment);
        if !self.open.get(&wanted.shard).is_some_and(is_same) && self.queued.insert(wanted) {
            self.queue.push_back(wanted);
        }
    }

    /// Opens the oldest fetch for which there is room.
    pub(super) fn begin_next(&mut self, moment: Moment) -> Option<Wanted> {
        self.open.retain(|_, fetch| !fetch.is_silent(moment));
        if self.open.len() >= OPEN_COUNT_MAX {
            return None;
        }
        let index = self.queue.iter().position(|it| !self.open.contains_key(&it.shard))?;
        let wanted = self.queue.remove(index)?;
        self.queued.remove(&wanted);
        let deadline = moment.now.plus(TIMEOUT_MS);
        self.open
            .insert(wanted.shard, OpenFetch { peer: wanted.peer, since: moment.now, deadline });
        Some(wanted)
    }

    /// Ends the fetch from a peer, if one is open.
    pub(super) fn end(&mut self, shard: u16, peer: NodeId) {
        self.open.retain(|open, fetch| (*open, fetch.peer) != (shard, peer));
    }

    /// Cancels a shard's fetch, because a snapshot sync replaces it.
    pub(crate) fn forget_shard(&mut self, shard: u16) {
        self.cancel(|wanted| wanted.shard == shard);
    }

    /// Forgets a peer whose link is gone.
    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.cancel(|wanted| wanted.peer == peer);
    }

    fn cancel(&mut self, is_meant: impl Fn(Wanted) -> bool) {
        self.open.retain(|shard, fetch| !is_meant(Wanted { shard: *shard, peer: fetch.peer }));
        self.queue.retain(|wanted| !is_meant(*wanted));
        self.queued.retain(|wanted| !is_meant(*wanted));
    }

    /// Returns when the open fetch of a shard from a peer began.
    pub(crate) fn open_since(&self, shard: u16, peer: NodeId) -> Option<Instant> {
        self.open.get(&shard).filter(|fetch| fetch.peer == peer).map(|fetch| fetch.since)
    }
}

impl OpenFetch {
    /// Whether the fetch has timed out. Time in the local queue does not count against the peer.
    fn is_silent(&self, Moment { now, waited_ms }: Moment) -> bool {
        self.deadline.plus(waited_ms) <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(now: u64) -> Moment {
        Moment { now: Instant(now), waited_ms: 0 }
    }

    const fn from(peer: u32, shard: u16) -> Wanted {
        Wanted { shard, peer: NodeId(peer) }
    }

    fn begin(
        fetches: &mut OpenFetches,
        wanted: impl IntoIterator<Item = Wanted>,
        moment: Moment,
    ) -> Vec<Wanted> {
        wanted.into_iter().for_each(|one| fetches.want(one, moment));
        std::iter::from_fn(|| fetches.begin_next(moment)).collect()
    }

    #[test]
    fn a_shard_is_fetched_from_one_peer_at_a_time() {
        let fetches = &mut OpenFetches::default();
        let wanted = [from(1, 1), from(1, 1), from(2, 1), from(2, 2)];
        assert_eq!(begin(fetches, wanted, at(10)), [from(1, 1), from(2, 2)]);
        fetches.end(1, NodeId(3));
        assert_eq!(begin(fetches, wanted, at(10)), []);
        fetches.end(1, NodeId(1));
        assert_eq!(begin(fetches, [], at(10)), [from(2, 1)]);
        fetches.end(1, NodeId(2));
        assert_eq!(begin(fetches, [], at(10)), []);
    }

    #[test]
    fn a_fetch_ends_on_timeout_or_link_loss() {
        let fetches = &mut OpenFetches::default();
        begin(fetches, [from(1, 1), from(2, 1), from(3, 1), from(4, 1)], at(10));
        assert_eq!(fetches.begin_next(at(9 + TIMEOUT_MS)), None);
        let late = at(10 + TIMEOUT_MS);
        assert_eq!(fetches.begin_next(Moment { waited_ms: 1, ..late }), None, "it may be queued");
        assert_eq!(fetches.begin_next(late), Some(from(2, 1)));
        fetches.forget(NodeId(2));
        assert_eq!(fetches.begin_next(late), Some(from(3, 1)));
        fetches.forget_shard(1);
        assert_eq!(fetches.begin_next(late), None);
    }

    #[test]
    fn shards_that_differ_in_every_round_starve_no_shard_and_no_peer() {
        let fetches = &mut OpenFetches::default();
        let all = Vec::from_iter((1..=2).flat_map(|peer| (0..320).map(move |it| from(peer, it))));
        let mut fetched = Vec::new();
        for _ in 0..all.len() / OPEN_COUNT_MAX {
            let begun = begin(fetches, all.clone(), at(10));
            assert_eq!(begun.len(), OPEN_COUNT_MAX);
            begun.iter().for_each(|it| fetches.end(it.shard, it.peer));
            fetched.extend(begun);
        }
        assert_eq!(fetched, all);
    }
}
