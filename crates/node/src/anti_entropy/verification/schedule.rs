//! Which shard is compared with which owner next.
//!
//! Invariant: every pair of a shard and another owner has exactly one due time. The node that
//! compared a pair is due again after three quarters of a period, the other side after a whole one:
//! so one of the two compares, and the other takes over when it does not.

use std::collections::{BTreeMap, BTreeSet};

use causality::{Instant, NodeId};
use sorted::VecSet;

/// A shard, and another owner of it.
pub(super) type Pair = (u16, NodeId);

/// A pair's scheduling state.
#[derive(Clone, Copy, Debug)]
struct Turn {
    due: Instant,
    /// When the pair was last verified, or else created.
    since: Instant,
    is_verified: bool,
}

/// The pairs by when they are due.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    turns: BTreeMap<Pair, Turn>,
    by_due: BTreeSet<(Instant, Pair)>,
    /// Shards with local losses.
    incomplete: VecSet<u16>,
}

impl Schedule {
    /// Adds new pairs and drops obsolete ones. New ones are spread over a period, differently at
    /// each node. Shards with new losses are compared at once.
    pub(super) fn follow(
        &mut self,
        now: Instant,
        me: NodeId,
        period_ms: u64,
        pairs: &BTreeSet<Pair>,
        has_losses: impl Fn(u16) -> bool,
    ) {
        for (pair, turn) in self.turns.extract_if(.., |pair, _| !pairs.contains(pair)) {
            self.by_due.remove(&(turn.due, pair));
        }
        for pair in pairs {
            if self.turns.contains_key(pair) {
                continue;
            }
            let wait = spread(me, *pair) % period_ms.max(1);
            let turn = Turn { due: now.plus(wait), since: now, is_verified: false };
            self.turns.insert(*pair, turn);
            self.by_due.insert((turn.due, *pair));
        }
        let incomplete: VecSet<u16> =
            pairs.iter().map(|(shard, _)| *shard).filter(|shard| has_losses(*shard)).collect();
        let before = std::mem::replace(&mut self.incomplete, incomplete);
        let lost: Vec<Pair> = self
            .turns
            .keys()
            .copied()
            .filter(|(shard, _)| self.incomplete.contains(shard) && !before.contains(shard))
            .collect();
        for pair in lost {
            self.reschedule(pair, now);
            self.turns.entry(pair).and_modify(|turn| turn.is_verified = false);
        }
    }

    /// The shards with losses that have since compared equal with every other owner, so that no
    /// owner has more to restore.
    pub(super) fn complete_again(&self) -> Vec<u16> {
        let is_equal = |shard: &u16| {
            let pairs = (*shard, NodeId(0))..=(*shard, NodeId(u32::MAX));
            self.turns.range(pairs).all(|(_, turn)| turn.is_verified)
        };
        self.incomplete.iter().copied().filter(is_equal).collect()
    }

    /// Whether a pair has been found equal after a time.
    pub(super) fn is_verified_since(&self, pair: Pair, time: Instant) -> bool {
        self.turns.get(&pair).is_some_and(|turn| turn.is_verified && turn.since > time)
    }

    /// The pair that is due first.
    pub(super) fn first(&self) -> Option<(Instant, Pair)> {
        self.by_due.first().copied()
    }

    /// The pairs that are due by now, earliest first.
    pub(super) fn due(&self, now: Instant) -> impl Iterator<Item = Pair> + '_ {
        self.by_due.iter().take_while(move |(due, _)| *due <= now).map(|(_, pair)| *pair)
    }

    /// Moves a pair to a later or an earlier time.
    pub(super) fn reschedule(&mut self, pair: Pair, due: Instant) {
        if let Some(turn) = self.turns.get_mut(&pair) {
            self.by_due.remove(&(turn.due, pair));
            turn.due = due;
            self.by_due.insert((due, pair));
        }
    }

    /// Notes that a pair is equal.
    pub(super) fn verified(&mut self, pair: Pair, now: Instant, due: Instant) {
        if let Some(turn) = self.turns.get_mut(&pair) {
            turn.since = now;
            turn.is_verified = true;
        }
        self.reschedule(pair, due);
    }

    /// How many pairs there are, how many were equal since the node started, and the oldest
    /// `since`.
    pub(super) fn tally(&self) -> (usize, usize, Option<Instant>) {
        let verified = self.turns.values().filter(|turn| turn.is_verified).count();
        (self.turns.len(), verified, self.turns.values().map(|turn| turn.since).min())
    }
}

/// A deterministic hash, for jitter.
fn spread(me: NodeId, (shard, peer): Pair) -> u64 {
    let mut bytes = [0; 10];
    bytes[..4].copy_from_slice(&me.0.to_le_bytes());
    bytes[4..8].copy_from_slice(&peer.0.to_le_bytes());
    bytes[8..].copy_from_slice(&shard.to_le_bytes());
    xxhash_rust::xxh3::xxh3_64(&bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_pairs_are_spread_over_the_period_and_removed_pairs_are_dropped() {
        let pairs: BTreeSet<Pair> = (0..100).map(|shard| (shard, NodeId(2))).collect();
        let mut schedule = Schedule::default();
        schedule.follow(Instant(50), NodeId(1), 1_000, &pairs, |shard| shard == 7);
        assert_eq!(schedule.first(), Some((Instant(50), (7, NodeId(2)))));
        let early = schedule.due(Instant(549)).count();
        assert!((30..70).contains(&early), "{early}");
        assert_eq!(schedule.due(Instant(1_050)).count(), 100);
        schedule.verified((7, NodeId(2)), Instant(60), Instant(900));
        assert_eq!(schedule.tally(), (100, 1, Some(Instant(50))));
        schedule.follow(Instant(70), NodeId(1), 1_000, &BTreeSet::from([(7, NodeId(2))]), |_| true);
        assert_eq!(schedule.first(), Some((Instant(900), (7, NodeId(2)))));
        assert_eq!(schedule.tally(), (1, 1, Some(Instant(60))));
    }
}
