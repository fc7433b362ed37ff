//! Which peer is being asked for a shard's missing operations: one at a time.
//!
//! Two peers asked at once would send the same operations twice. The second waits until the first
//! has sent everything, and is then asked with the updated clock.
//!
//! A node that was down lacks operations in every shard. It fetches a few shards at a time: the
//! responses share one queue with all other input, and new writes, client calls and liveness probes
//! must not wait behind the whole backlog.

use std::collections::BTreeMap;

use causality::{Instant, NodeId};

/// After how long without an answer another peer may be asked.
const TIMEOUT_MS: u64 = 3_000;

/// How many shards are asked for at once.
const OPEN_COUNT_MAX: usize = 16;

/// The fetches in flight; at most one per shard.
#[derive(Debug, Default)]
pub(crate) struct OpenFetches {
    open: BTreeMap<u16, OpenFetch>,
    /// Queued shards, each with the peer to fetch from.
    waiting: BTreeMap<u16, NodeId>,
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
    /// Another peer whose clock has differed meanwhile.
    next: Option<NodeId>,
}

impl OpenFetches {
    /// Notes that a shard differs from a peer's; returns whether to fetch now instead of queueing.
    pub(crate) fn begin(&mut self, shard: u16, peer: NodeId, moment: Moment) -> bool {
        self.open.retain(|_, fetch| !fetch.is_silent(moment));
        if let Some(fetch) = self.open.get_mut(&shard) {
            if fetch.peer != peer {
                fetch.next = Some(peer);
            }
            return false;
        }
        if self.open.len() >= OPEN_COUNT_MAX {
            self.waiting.insert(shard, peer);
            return false;
        }
        self.waiting.remove(&shard);
        let deadline = moment.now.plus(TIMEOUT_MS);
        self.open.insert(shard, OpenFetch { peer, since: moment.now, deadline, next: None });
        true
    }

    /// Extends the deadline, because the peer has more to send.
    pub(crate) fn extend_deadline(&mut self, shard: u16, peer: NodeId, now: Instant) {
        if let Some(fetch) = self.open.get_mut(&shard).filter(|fetch| fetch.peer == peer) {
            fetch.deadline = now.plus(TIMEOUT_MS);
        }
    }

    /// Ends the fetch from a peer; returns the shard and peer to fetch from next.
    pub(crate) fn end(
        &mut self,
        shard: u16,
        peer: NodeId,
        moment: Moment,
    ) -> Option<(u16, NodeId)> {
        let next = self.open.get(&shard).filter(|fetch| fetch.peer == peer)?.next;
        self.open.remove(&shard);
        let same = next.map(|next| (shard, next));
        let (shard, peer) = same.or_else(|| self.waiting.pop_first())?;
        self.begin(shard, peer, moment).then_some((shard, peer))
    }

    /// Cancels a shard's fetch, because a snapshot sync replaces it.
    pub(crate) fn forget_shard(&mut self, shard: u16) {
        self.open.remove(&shard);
        self.waiting.remove(&shard);
    }

    /// Forgets a peer whose link is gone.
    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.open.retain(|_, fetch| fetch.peer != peer);
        self.waiting.retain(|_, next| *next != peer);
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

    const PEERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

    const fn at(now: u64) -> Moment {
        Moment { now: Instant(now), waited_ms: 0 }
    }

    #[test]
    fn a_shard_is_fetched_from_one_peer_at_a_time() {
        let (mut fetches, now) = (OpenFetches::default(), at(10));
        assert!(fetches.begin(1, PEERS[0], now));
        assert!(!fetches.begin(1, PEERS[0], now));
        assert!(!fetches.begin(1, PEERS[1], now));
        assert!(fetches.begin(2, PEERS[1], now));
        assert_eq!(fetches.end(1, PEERS[2], now), None, "no fetch is open with this peer");
        assert_eq!(fetches.end(1, PEERS[0], now), Some((1, PEERS[1])));
        assert!(!fetches.begin(1, PEERS[2], now));
        assert_eq!(fetches.end(1, PEERS[1], now), Some((1, PEERS[2])));
        assert_eq!(fetches.end(1, PEERS[2], now), None);
        assert!(fetches.begin(1, PEERS[0], now));
    }

    #[test]
    fn a_fetch_ends_on_timeout_or_link_loss_and_responses_extend_it() {
        let mut fetches = OpenFetches::default();
        assert!(fetches.begin(1, PEERS[0], at(10)));
        fetches.extend_deadline(1, PEERS[0], Instant(11));
        assert!(!fetches.begin(1, PEERS[1], at(10 + TIMEOUT_MS)));
        let late = Instant(11 + TIMEOUT_MS);
        assert!(
            !fetches.begin(1, PEERS[1], Moment { now: late, waited_ms: 1 }),
            "the response may be queued"
        );
        assert!(fetches.begin(1, PEERS[1], at(late.0)));
        fetches.forget(PEERS[1]);
        assert!(fetches.begin(1, PEERS[2], at(late.0)));
    }

    #[test]
    fn fetches_above_the_limit_are_queued() {
        let mut fetches = OpenFetches::default();
        let room = u16::try_from(OPEN_COUNT_MAX).unwrap();
        let asked = |shard: &u16| fetches.begin(*shard, PEERS[0], at(10));
        assert_eq!((0..room + 3).filter(asked).count(), OPEN_COUNT_MAX);
        assert_eq!(fetches.end(5, PEERS[0], at(10)), Some((room, PEERS[0])));
        fetches.forget_shard(room + 1);
        assert_eq!(fetches.end(6, PEERS[0], at(10)), Some((room + 2, PEERS[0])));
        assert_eq!(fetches.end(7, PEERS[0], at(10)), None);
        assert!(fetches.begin(5, PEERS[1], at(10)));
        assert!(!fetches.begin(6, PEERS[1], at(10)));
        assert!(fetches.begin(6, PEERS[1], at(10 + TIMEOUT_MS)), "a timeout frees a slot");
    }
}
